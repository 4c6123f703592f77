//! A plugin for the tests, which does what its caller says. `probe.wasm` is a committed build of it, so `make test`
//! needs no WebAssembly toolchain. `make plugin-examples` rebuilds it.

use std::hint::black_box;

use cairn_plugin::{Error, Host, HttpRequest, HttpResponse, Plugin, Result, Row, TableValues, Target, Value};
use serde::Deserialize;

/// The manifest and the migration, for linking the plugin into a server.
pub const FILES: &[(&str, &str)] =
    &[("manifest.yaml", include_str!("../manifest.yaml")), ("init.sql", include_str!("../init.sql"))];

#[derive(Deserialize)]
struct Config {
    label: String,
    size: i64,
    /// The instance on which the service fails.
    fail_on: String,
}

/// Registers the handlers.
pub fn register(plugin: &mut Plugin) {
    plugin.function("act", async |host, args| act(host, &args.get::<String>(0)?, &args.get::<String>(1)?).await);
    plugin.function("echo", async |_, args| args.get::<Value>(0));
    plugin.function("query", async |host, args| host.query(&args.get::<String>(0)?, &args.0[1..]).await);
    plugin.trigger("double", async |_, trigger| {
        let row = Row(trigger.new.or(trigger.old).unwrap_or_default());
        let text: String = row.get(1)?;
        Ok((!trigger.args.contains(&text)).then(|| vec![row.0[0].clone(), text.repeat(2).into()]))
    });
    plugin.check(
        "main",
        |config: Config| if config.size < 0 { Err(Error::new("22023", "negative size")) } else { Ok(()) },
    );
    plugin.service("main", async |host, event| {
        assert_ne!(host.config::<Config>("main").await?.fail_on, host.instance().await?.name, "told to fail");
        record(host, &format!("{event:?}")).await
    });
    for job in ["once", "each"] {
        plugin.job(job, async move |host| record(host, job).await);
    }
    plugin.http("main", async |host, request| {
        let body = act(host, &request.path()[1..], std::str::from_utf8(&request.body)?).await?;
        Ok(HttpResponse { status: 200, headers: vec![("x-url".to_owned(), request.url)], body: body.into() })
    });
    plugin.rpc("act", async |host, action| Ok(act(host, &String::from_utf8(action)?, "").await?.into()));
}
cairn_plugin::export!(register);

async fn record(host: &mut Host, event: &str) -> Result<()> {
    let row = [host.instance().await?.name, host.config::<Config>("main").await?.label, event.to_owned()];
    host.execute("INSERT INTO events (instance, label, event) VALUES ($1, $2, $3)", row.map(Value::from))
        .await
        .map(drop)
}

async fn act(host: &mut Host, action: &str, argument: &str) -> Result<String> {
    Ok(match action {
        "label" => host.config::<Config>("main").await?.label,
        "labels" => format!(
            "{} {}",
            host.config::<Config>("main").await?.label,
            show(host.query("SELECT probe('label')", []).await?)
        ),
        "instance" => host.instance().await?.name,
        "sql" => show(host.query(argument, []).await?),
        "ignore" => host.query(argument, []).await.is_ok().to_string(),
        "get" => show(host.get("kv", [argument.into()]).await?),
        "delete" => host.delete("kv", [argument.into()]).await?.to_string(),
        "scan" => show(host.scan("kv", Vec::from_iter(argument.parse::<i64>().map(Value::from)), 2).await?),
        "increment" | "commit_and_fail" => {
            let next =
                show(host.get("kv", [argument.into()]).await?).split(',').nth(1).map_or(Ok(0), str::parse::<i64>)? + 1;
            host.put("kv", [argument.into(), next.into()]).await?;
            host.count("increments", 1).await?;
            if action == "commit_and_fail" {
                host.commit().await?;
                host.execute("INSERT INTO kv VALUES (-1), (-1)", []).await?;
            }
            next.to_string()
        }
        "read_many" => {
            let mut found = 0;
            for key in 0..argument.parse::<i64>()? {
                found += host.get("kv", [(key % 1000).into()]).await?.iter().count();
            }
            found.to_string()
        }
        "fetch" => {
            let response = host.http(HttpRequest::get(argument)).await?;
            format!("{} {}", response.status, String::from_utf8(response.body)?)
        }
        "rpc" => String::from_utf8(host.rpc("main", "act", target(argument), "instance".into()).await?)?,
        "rpc_itself" => String::from_utf8(host.rpc("main", "act", Target::Any, action.into()).await?)?,
        "sql_itself" => show(host.query("SELECT probe('sql_itself')", []).await?),
        "loop" => loop {
            black_box(());
        },
        "ask_forever" => loop {
            host.random().await?;
        },
        "allocate" => black_box(vec![1_u8; argument.parse()?]).len().to_string(),
        "recurse" => recurse(0).to_string(),
        "panic" => panic!("{argument}"),
        code => return Err(Error::new(code, argument)),
    })
}

fn target(text: &str) -> Target {
    match text.split_once(' ') {
        Some((table, key)) => Target::Owner(TableValues { table: table.to_owned(), values: vec![key.into()] }),
        None if text == "leader" => Target::Leader,
        None => Target::Instance(text.to_owned()),
    }
}

fn recurse(depth: u64) -> u64 {
    if black_box(false) { depth } else { black_box(recurse(depth + 1)) }
}

fn show(rows: impl IntoIterator<Item = Row>) -> String {
    let value = |value| match value {
        Value::Text(text) => text,
        Value::Integer(number) => number.to_string(),
        other => format!("{other:?}"),
    };
    let rows = rows.into_iter().map(|row| row.0.into_iter().map(value).collect::<Vec<_>>().join(","));
    rows.collect::<Vec<_>>().join(";")
}
