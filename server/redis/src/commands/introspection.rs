//! `COMMAND`, `OBJECT`, `MEMORY`, `SLOWLOG` and `LATENCY`.

use bytes::Bytes;

use super::table::COMMANDS;
use super::{Call, Command, GROW, NO_SCRIPT, WRITE, clients};
use crate::args::{Args, integer, text};
use crate::error::{Result, SYNTAX, ensure, fail};
use crate::glob;
use crate::keyspace::{Entry, Keyspace, Kind};
use crate::reply::{OK, Reply};

pub(super) async fn command(_: &mut Keyspace, mut args: Args<'_>) -> Result<Reply> {
    match (args.keyword().as_deref().unwrap_or("INFO"), args.rest) {
        ("COUNT", []) => Ok(COMMANDS.len().into()),
        ("INFO", []) => Ok(Reply::array(COMMANDS.iter().map(describe))),
        ("INFO", names) => {
            ensure(names.len() <= 4096, "COMMAND INFO takes at most 4096 names")?;
            Ok(Reply::array(names.iter().map(|name| Command::position(name).map(|index| describe(&COMMANDS[index])))))
        }
        ("LIST", _) => list(args),
        ("GETKEYS", words @ [name, ..]) => {
            ensure(Command::position(name).is_some(), "Invalid command specified")?;
            let call =
                Call::new(words.to_vec()).or_else(|_| fail("Invalid number of arguments specified for command"))?;
            let keys = call.keys();
            ensure(!keys.is_empty() || call.command.movable_keys().is_some(), "The command has no key arguments")?;
            Ok(Reply::array(keys))
        }
        (other, _) => args.bad_subcommand(other, &["COUNT", "GETKEYS"]),
    }
}

fn list(mut args: Args<'_>) -> Result<Reply> {
    let mut commands: Vec<&Command> = COMMANDS.iter().collect();
    if args.accept("FILTERBY") {
        match (args.keyword().as_deref(), text(args.next()?).to_ascii_lowercase()) {
            (Some("MODULE"), _) => commands.clear(),
            (Some("ACLCAT"), wanted) => commands.retain(|command| categories(command).contains(&wanted.as_str())),
            (Some("PATTERN"), pattern) => {
                commands.retain(|command| glob::matches(pattern.as_bytes(), command.name.as_bytes()))
            }
            _ => return fail(SYNTAX),
        }
    }
    args.end().map(|()| Reply::array(commands.iter().map(|command| command.name)))
}

fn categories(command: &Command) -> Vec<&'static str> {
    let access = command.uses_data().then_some(if command.has(WRITE) { "write" } else { "read" });
    access.into_iter().chain([command.group]).collect()
}

fn describe(command: &Command) -> Reply {
    let flags = [
        (if command.has(WRITE) { "write" } else { "readonly" }, command.uses_data()),
        ("denyoom", command.has(GROW)),
        ("pubsub", command.group == "pubsub"),
        ("noscript", command.has(NO_SCRIPT)),
        ("movablekeys", command.movable_keys().is_some()),
    ];
    let flags = flags.into_iter().filter(|(_, is_set)| *is_set).map(|(name, _)| Reply::status(name));
    let mut parts = vec![command.name.into(), Reply::Integer(command.arity as i64), Reply::Set(flags.collect())];
    parts.extend(command.fixed_keys().map(Reply::Integer));
    parts.push(Reply::Set(categories(command).iter().map(|name| Reply::Status(format!("@{name}").into())).collect()));
    // Tips, key specifications and subcommands are not described.
    parts.resize(10, Reply::Array(Vec::new()));
    Reply::Array(parts)
}

pub(super) async fn object(db: &mut Keyspace, mut args: Args<'_>) -> Result<Reply> {
    const SUBCOMMANDS: &[&str] = &["ENCODING", "FREQ", "IDLETIME", "REFCOUNT"];
    let action = args.keyword().unwrap_or_default();
    let ([key], true) = (args.rest, SUBCOMMANDS.contains(&action.as_str())) else {
        return args.bad_subcommand(&action, SUBCOMMANDS);
    };
    let Some(entry) = db.peek(key).await? else { return Ok(Reply::Null) };
    let counts_frequency = db.server.settings.get().policy.ends_with("lfu");
    match (action.as_str(), counts_frequency) {
        ("ENCODING", _) => Ok(encoding(db, &entry).await?.into()),
        ("FREQ", true) => Ok(db.server.memory.frequency(db.sql.database, key, db.now()).into()),
        ("FREQ", false) => fail("An LFU maxmemory policy is not selected, access frequency not tracked."),
        ("IDLETIME", false) => Ok(db.server.memory.idle_seconds(db.sql.database, key, db.now()).into()),
        ("IDLETIME", true) => fail("An LFU maxmemory policy is selected, idle time not tracked."),
        // Keys never share a value.
        _ => Ok(Reply::Integer(1)),
    }
}

/// Returns the encoding that Redis would choose for the value with its default settings.
async fn encoding(db: &mut Keyspace, entry: &Entry) -> Result<&'static str> {
    let (count_max, small, large) = match entry.kind {
        Kind::String if integer(&entry.value).is_ok() => return Ok("int"),
        Kind::String => return Ok(if entry.value.len() <= 44 { "embstr" } else { "raw" }),
        Kind::List => return Ok("quicklist"),
        Kind::Stream => return Ok("stream"),
        Kind::Hash => (512, "listpack", "hashtable"),
        Kind::Set => (512, "intset", "hashtable"),
        Kind::SortedSet => (128, "listpack", "skiplist"),
    };
    let fits = |name: &Bytes, value: &Bytes| {
        if entry.kind == Kind::Set { integer(name).is_ok() } else { name.len().max(value.len()) <= 64 }
    };
    let is_small =
        entry.count <= count_max && entry.all(db).await?.iter().all(|member| fits(&member.name, &member.value));
    Ok(if is_small { small } else { large })
}

pub(super) async fn memory(db: &mut Keyspace, mut args: Args<'_>) -> Result<Reply> {
    match (args.keyword().unwrap_or_default().as_str(), args.optional()) {
        ("USAGE", Some(key)) => {
            // The size covers all members, which satisfies any number of samples.
            if args.accept("SAMPLES") {
                args.at_least(0, SYNTAX)?;
            }
            args.end()?;
            Ok(db.peek(key).await?.map(|entry| entry.size()).into())
        }
        (other, _) => args.bad_subcommand(other, &["USAGE"]),
    }
}

pub(super) async fn slowlog(db: &mut Keyspace, mut args: Args<'_>) -> Result<Reply> {
    let entries = &mut db.server.slow_log.borrow_mut().entries;
    let is_visible = |entry: &&(String, Reply)| clients::controls(db, &entry.0);
    match (args.keyword().unwrap_or_default().as_str(), args.rest.len()) {
        ("LEN", 0) => Ok(entries.iter().filter(is_visible).count().into()),
        ("GET", given @ (0 | 1)) => {
            let count = if given == 0 { 10 } else { args.at_least(-1, "count should be greater than or equal to -1")? };
            let newest = entries.iter().filter(is_visible).take(usize::try_from(count).unwrap_or(usize::MAX));
            Ok(Reply::array(newest.map(|(_, entry)| entry.clone())))
        }
        ("RESET", 0) => {
            entries.retain(|entry| !is_visible(&entry));
            Ok(OK)
        }
        (other, _) => args.bad_subcommand(other, &["GET", "LEN", "RESET"]),
    }
}

/// `latency-monitor-threshold` is always zero, so there are no latency events.
pub(super) async fn latency(_: &mut Keyspace, mut args: Args<'_>) -> Result<Reply> {
    match (args.keyword().unwrap_or_default().as_str(), args.rest) {
        ("LATEST", []) | ("HISTORY", [_]) => Ok(Reply::Array(Vec::new())),
        (other, _) => args.bad_subcommand(other, &["HISTORY", "LATEST"]),
    }
}
