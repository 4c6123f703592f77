//! Commands about the server and its clients.

use super::table::COMMANDS;
use crate::args::{Args, text};
use crate::error::{Result, ensure, fail, wrong_arity};
use crate::keyspace::{KEY_BYTES_MAX, Keyspace};
use crate::reply::{OK, Reply};
use crate::sql::Time;
use crate::transaction::unix_time;
use crate::{eviction, glob, schema, settings};

/// The version whose behaviour is implemented. Clients choose their commands by it.
pub(crate) const REDIS_VERSION: &str = "7.0.15";

/// The handler of the commands that the connection runs itself. Of these, `MULTI` queues only `UNWATCH`, for which
/// `EXEC` has left nothing to do.
pub(super) async fn of_connection(_: &mut Keyspace, _: Args<'_>) -> Result<Reply> {
    Ok(OK)
}

pub(super) async fn ping(_: &mut Keyspace, args: Args<'_>) -> Result<Reply> {
    match args.rest {
        [] => Ok(Reply::status("PONG")),
        [message] => Ok(message.into()),
        _ => wrong_arity(args.command),
    }
}

pub(super) async fn time(_: &mut Keyspace, _: Args<'_>) -> Result<Reply> {
    let now = unix_time();
    Ok(Reply::pair(now.as_secs().to_string(), now.subsec_micros().to_string()))
}

pub(super) async fn cluster(_: &mut Keyspace, _: Args<'_>) -> Result<Reply> {
    fail("This instance has cluster support disabled")
}

pub(super) async fn command(_: &mut Keyspace, mut args: Args<'_>) -> Result<Reply> {
    match (args.keyword().as_deref().unwrap_or("INFO"), args.rest) {
        ("COUNT", []) => Ok(COMMANDS.len().into()),
        ("LIST", []) => Ok(Reply::array(COMMANDS.iter().map(|command| command.name))),
        (other, _) => args.bad_subcommand(other, &["COUNT", "LIST"]),
    }
}

pub(super) async fn client(db: &mut Keyspace, mut args: Args<'_>) -> Result<Reply> {
    let client = &db.client;
    match (args.keyword().unwrap_or_default().as_str(), args.rest) {
        ("ID", []) => Ok(client.id.into()),
        ("SETNAME", [name]) => client.set_name(name).map(|()| OK),
        ("GETNAME", []) => Ok(Some(client.name.borrow().clone()).filter(|name| !name.is_empty()).into()),
        ("INFO", []) => Ok(client.describe().into()),
        ("LIST", []) => {
            Ok(db.server.clients.connected.borrow().values().map(|client| client.describe()).collect::<String>().into())
        }
        (other, _) => args.bad_subcommand(other, &["ID", "SETNAME", "GETNAME", "INFO", "LIST"]),
    }
}

pub(super) async fn config(db: &mut Keyspace, mut args: Args<'_>) -> Result<Reply> {
    let mut settings = settings::read(&mut db.sql).await?;
    match (args.keyword().unwrap_or_default().as_str(), args.pairs()) {
        ("GET", _) if !args.rest.is_empty() => {
            let is_wanted = |name: &str| {
                args.rest
                    .iter()
                    .any(|pattern| glob::matches(text(pattern).to_ascii_lowercase().as_bytes(), name.as_bytes()))
            };
            Ok(Reply::map(
                settings
                    .values()
                    .into_iter()
                    .filter(|(name, _)| is_wanted(name))
                    .map(|(name, value)| (name, value.into())),
            ))
        }
        ("SET", Ok(pairs)) => {
            let pairs = pairs.iter().map(|[name, value]| (text(name).to_ascii_lowercase(), text(value)));
            pairs.clone().try_for_each(|(name, value)| settings.set(&name, &value))?;
            for (name, value) in pairs {
                let sql = "INSERT INTO redis.settings VALUES ($1, $2) ON CONFLICT (name) DO UPDATE SET value = $2";
                db.sql.execute(sql, &[&&*name, &&*value]).await?;
            }
            db.transaction.settings = Some(settings);
            Ok(OK)
        }
        (other, _) => args.bad_subcommand(other, &["GET", "SET"]),
    }
}

pub(super) async fn memory(db: &mut Keyspace, mut args: Args<'_>) -> Result<Reply> {
    match (args.keyword().unwrap_or_default().as_str(), args.rest) {
        ("USAGE", [key]) if db.find_any(key).await?.is_none() => Ok(Reply::Null),
        ("USAGE", [key]) => Ok(eviction::size(&mut db.sql, Some(key)).await?.into()),
        (other, _) => args.bad_subcommand(other, &["USAGE"]),
    }
}

pub(super) async fn publish(db: &mut Keyspace, mut args: Args<'_>) -> Result<Reply> {
    let channel = args.next()?;
    ensure(channel.len() <= KEY_BYTES_MAX, "the channel is longer than 2048 bytes")?;
    db.transaction.outbox.publish(channel, args.next()?);
    db.transaction.outbox.check_size()?;
    Ok(db.server.subscriptions.receivers(channel).into())
}

pub(super) async fn pubsub(db: &mut Keyspace, mut args: Args<'_>) -> Result<Reply> {
    let channels = &db.server.subscriptions.channels;
    match (args.keyword().unwrap_or_default().as_str(), args.rest) {
        ("CHANNELS", []) => Ok(Reply::array(channels.names())),
        ("CHANNELS", [pattern]) => {
            glob::check(pattern)?;
            Ok(Reply::array(channels.names().iter().filter(|name| glob::matches(pattern, name))))
        }
        ("NUMSUB", names) => {
            Ok(Reply::Array(names.iter().flat_map(|name| [name.into(), channels.subscribers(name).into()]).collect()))
        }
        ("NUMPAT", []) => Ok(db.server.subscriptions.patterns.names().len().into()),
        (other, _) => args.bad_subcommand(other, &["CHANNELS", "NUMPAT"]),
    }
}

pub(super) async fn info(db: &mut Keyspace, args: Args<'_>) -> Result<Reply> {
    let is_named = |name: &str| args.rest.iter().any(|word| word.eq_ignore_ascii_case(name.as_bytes()));
    let (is_all, is_default) = (is_named("all") || is_named("everything"), args.rest.is_empty() || is_named("default"));
    let (server, settings) = (db.server.clone(), db.server.settings.get().clone());
    let (version, process, uptime) =
        (env!("CARGO_PKG_VERSION"), std::process::id(), server.started.elapsed().as_secs());
    let identity = format!("redis_version:{REDIS_VERSION}\ncairn_version:{version}\nredis_mode:standalone\n");
    let used = server.memory.used.get().map(|used| format!("used_memory:{used}\n")).unwrap_or_default();
    let mut sections = vec![
        ("Server", format!("{identity}process_id:{process}\nuptime_in_seconds:{uptime}\n")),
        (
            "Clients",
            format!(
                "connected_clients:{}\nblocked_clients:{}\n",
                server.clients.connected.borrow().len(),
                server.waiters.count()
            ),
        ),
        ("Memory", format!("{used}maxmemory:{}\nmaxmemory_policy:{}\n", settings.memory_max, settings.policy)),
        ("Persistence", "loading:0\n".to_owned()),
        ("Stats", format!("total_connections_received:{}\n", server.clients.last_id.get())),
        ("Replication", "role:master\n".to_owned()),
        ("Cluster", "cluster_enabled:0\n".to_owned()),
    ];
    sections.retain(|(name, _)| is_all || is_default || is_named(name));
    // Many clients send a plain INFO when they connect, which must not count all keys.
    if is_all || is_named("keyspace") {
        sections.push(("Keyspace", count_keys(db).await?));
    }
    let sections: Vec<String> = sections.iter().map(|(name, lines)| format!("# {name}\n{lines}")).collect();
    Ok(sections.join("\n").replace('\n', "\r\n").into())
}

async fn count_keys(db: &mut Keyspace) -> Result<String> {
    let mut lines = String::new();
    for database in schema::existing(&mut db.sql).await? {
        let schema = schema::name(database);
        let sql = format!("SELECT count(*), count(expires_at) FROM {schema}.keys WHERE (expires_at < $1) IS NOT TRUE");
        if let Some(row) = db.sql.first(&sql, &[&Time(db.now())]).await?.filter(|row| row.integer(0) > 0) {
            lines += &format!("db{database}:keys={},expires={}\n", row.integer(0), row.integer(1));
        }
    }
    Ok(lines)
}
