//! `FUNCTION` and `FCALL`. Libraries are rows, so they are durable and the same on all instances. Each call runs its
//! library's top level first, so a library keeps no state between calls.

use bytes::Bytes;

use super::scripting;
use crate::args::{Args, text};
use crate::error::{Result, ensure, fail};
use crate::glob;
use crate::keyspace::Keyspace;
use crate::lua::{Flags, Job, Script, Task};
use crate::reply::{OK, Reply};
use crate::sql::{Param, Row};

const NAME_BYTES_MAX: usize = 1024;

fn name(bytes: &[u8]) -> Result<&str> {
    let is_valid = (1..=NAME_BYTES_MAX).contains(&bytes.len())
        && bytes.iter().all(|byte| byte.is_ascii_alphanumeric() || *byte == b'_');
    match str::from_utf8(bytes) {
        Ok(name) if is_valid => Ok(name),
        _ => fail("Library and function names can only contain 1 to 1024 letters, numbers, or underscores(_)"),
    }
}

/// Before the first write there are no tables, and so no rows.
async fn query(db: &mut Keyspace, sql: &str, params: &[&dyn Param]) -> Result<Vec<Row>> {
    if db.has_database(0).await? { db.sql.query(sql, params).await } else { Ok(Vec::new()) }
}

pub(super) async fn fcall(db: &mut Keyspace, mut args: Args<'_>) -> Result<Reply> {
    let name = name(args.next()?).unwrap_or_default().to_ascii_lowercase();
    let found = query(db, "SELECT digest, flags FROM redis.functions WHERE name = $1", &[&name.as_str()]).await?;
    let Some(function) = found.first() else { return fail("Function not found") };
    let script = match db.server.scripts.libraries.find(&function.bytes(0)) {
        Some(script) => script,
        None => {
            let sql =
                "SELECT source FROM redis.libraries WHERE name = (SELECT library FROM redis.functions WHERE name = $1)";
            let source = db.sql.first(sql, &[&name.as_str()]).await?.map(|row| row.bytes(0)).unwrap_or_default();
            Script::new(&source, true).inspect(|script| db.server.scripts.libraries.add(script.clone()))?
        }
    };
    let flags =
        scripting::effective_flags(db, Flags::parse(&String::from_utf8_lossy(&function.bytes(1))).ok(), args.command)?;
    scripting::run(db, &Job { script, task: Task::Call(name), arguments: scripting::arguments(args)? }, flags).await
}

pub(super) async fn function(db: &mut Keyspace, mut args: Args<'_>) -> Result<Reply> {
    match (args.keyword().unwrap_or_default().as_str(), args.rest) {
        ("LOAD", [source]) => load(db, source, false).await,
        ("LOAD", [option, source]) => match args.accept("REPLACE") {
            true => load(db, source, true).await,
            false => fail(format!("Unknown option given: {}", text(option))),
        },
        ("DELETE", [library]) => ensure(delete(db, name(library)?).await?, "Library not found").map(|()| OK),
        ("FLUSH", modes @ ([] | [_])) => {
            ensure(
                modes.is_empty() || args.either("SYNC", "ASYNC").is_ok(),
                "FUNCTION FLUSH only supports SYNC|ASYNC option",
            )?;
            query(db, "DELETE FROM redis.functions", &[]).await?;
            query(db, "DELETE FROM redis.libraries", &[]).await.map(|_| OK)
        }
        ("LIST", _) => list(db, args).await,
        (other, _) => args.bad_subcommand(other, &["DELETE", "FLUSH", "LOAD"]),
    }
}

async fn delete(db: &mut Keyspace, library: &str) -> Result<bool> {
    query(db, "DELETE FROM redis.functions WHERE library = $1", &[&library]).await?;
    Ok(!query(db, "DELETE FROM redis.libraries WHERE name = $1 RETURNING name", &[&library]).await?.is_empty())
}

async fn load(db: &mut Keyspace, source: &Bytes, replaces: bool) -> Result<Reply> {
    let script = Script::new(source, true)?;
    let library = name(script.library.as_bytes())?;
    super::check_memory(&db.server)?;
    db.require_database(0)?;
    if !replaces && db.sql.first("SELECT name FROM redis.libraries WHERE name = $1", &[&library]).await?.is_some() {
        return fail(format!("Library '{library}' already exists"));
    }
    let registered = scripting::inspect(db, &script, Task::Register).await?;
    let (parts, mut functions) = (if let Reply::Array(parts) = registered { parts } else { Vec::new() }, Vec::new());
    for function in parts.chunks(3) {
        let [Reply::Bulk(given), Reply::Bulk(flags), description] = function else { continue };
        let (name, flags) = (name(given)?, String::from_utf8_lossy(flags));
        ensure(Flags::parse(&flags).is_ok(), "unknown flag given")?;
        let sql = "SELECT name FROM redis.functions WHERE name = $1 AND library <> $2";
        if db.sql.first(sql, &[&name, &library]).await?.is_some() {
            return fail(format!("Function {name} already exists"));
        }
        functions.push((name, flags, if let Reply::Bulk(text) = description { Some(text.clone()) } else { None }));
    }
    ensure(!functions.is_empty(), "No functions registered")?;
    delete(db, library).await?;
    db.sql.execute("INSERT INTO redis.libraries VALUES ($1, $2)", &[&library, source]).await?;
    for (name, flags, description) in functions {
        let params: [&dyn Param; 5] = [&name, &library, &script.sha.as_str(), &&*flags, &description];
        db.sql.execute("INSERT INTO redis.functions VALUES ($1, $2, $3, $4, $5)", &params).await?;
    }
    Ok(library.to_owned().into())
}

async fn list(db: &mut Keyspace, mut args: Args<'_>) -> Result<Reply> {
    let (mut pattern, mut with_code) = (Bytes::from("*"), false);
    while let Some(option) = args.keyword() {
        match option.as_str() {
            "WITHCODE" => with_code = true,
            "LIBRARYNAME" => pattern = args.next()?.clone(),
            _ => return fail(format!("Unknown argument {option}")),
        }
    }
    glob::check(&pattern)?;
    let libraries = query(db, "SELECT name, source FROM redis.libraries ORDER BY 1", &[]).await?;
    let functions = query(db, "SELECT name, description, flags, library FROM redis.functions ORDER BY 1", &[]).await?;
    let describe = |function: &Row| {
        let flags =
            text(&function.bytes(2)).split_terminator(',').map(|flag| Reply::Status(flag.to_owned().into())).collect();
        let description = Some(function.bytes(1)).filter(|text| !text.is_empty());
        Reply::map([
            ("name", function.bytes(0).into()),
            ("description", description.into()),
            ("flags", Reply::Set(flags)),
        ])
    };
    Ok(Reply::array(libraries.iter().filter(|library| glob::matches(&pattern, &library.bytes(0))).map(|library| {
        let own = Reply::array(functions.iter().filter(|function| function.bytes(3) == library.bytes(0)).map(describe));
        let fields = [("library_name", Reply::Bulk(library.bytes(0))), ("engine", "LUA".into()), ("functions", own)];
        Reply::map(fields.into_iter().chain(with_code.then(|| ("library_code", Reply::Bulk(library.bytes(1))))))
    })))
}
