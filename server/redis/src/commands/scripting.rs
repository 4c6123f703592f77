//! `EVAL` and `SCRIPT`. The connection's task runs the commands that a script calls, in the script's transaction.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;

use super::{Call, NO_SCRIPT, WRITE, check_memory};
use crate::args::Args;
use crate::error::{Error, Result, ensure, fail};
use crate::keyspace::Keyspace;
use crate::lua::{Execution, Flags, Job, Script, Step, Task};
use crate::reply::{OK, Reply};
use crate::tracking;

pub(super) async fn eval(db: &mut Keyspace, mut args: Args<'_>) -> Result<Reply> {
    let (text, arguments) = (args.next()?, arguments(args)?);
    let script = if args.command.starts_with("evalsha") {
        db.server.scripts.cache.find(text)
    } else {
        Some(load(db, text).await?)
    };
    let script = script.ok_or_else(|| Error::Command("NOSCRIPT No matching script. Please use EVAL.".to_owned()))?;
    let flags = effective_flags(db, script.flags, args.command)?;
    run(db, &Job { script, task: Task::Evaluate, arguments }, flags).await
}

/// Splits the words after a count into keys and other arguments.
pub(super) fn arguments(mut args: Args<'_>) -> Result<[Vec<Bytes>; 2]> {
    let count = args.integer()?;
    ensure(count <= args.rest.len() as i64, "Number of keys can't be greater than number of args")?;
    ensure(count >= 0, "Number of keys can't be negative")?;
    Ok([args.take(count as usize)?.to_vec(), args.rest.to_vec()])
}

/// A script that declares flags is refused before it starts. Any other is refused at its first write.
pub(super) fn effective_flags(db: &Keyspace, declared: Option<Flags>, command: &str) -> Result<Flags> {
    let is_read_only = command.ends_with("_ro");
    let Some(flags) = declared else { return Ok(Flags { is_read_only, ignores_memory_limit: false }) };
    ensure(flags.is_read_only || !is_read_only, "Can not execute a script with write flag using *_ro command.")?;
    if !flags.is_read_only && !flags.ignores_memory_limit {
        check_memory(&db.server)?;
    }
    Ok(Flags { ignores_memory_limit: true, ..flags })
}

/// Adds a script to the cache if it compiles.
async fn load(db: &mut Keyspace, source: &[u8]) -> Result<Arc<Script>> {
    let script = Script::new(source, false)?;
    if let Some(cached) = db.server.scripts.cache.find(script.sha.as_bytes()) {
        return Ok(cached);
    }
    inspect(db, &script, Task::Compile).await?;
    db.server.scripts.cache.add(script.clone());
    Ok(script)
}

/// Runs a task that calls no commands.
pub(super) async fn inspect(db: &mut Keyspace, script: &Arc<Script>, task: Task) -> Result<Reply> {
    match run(db, &Job { script: script.clone(), task, arguments: Default::default() }, Flags::default()).await? {
        Reply::Error(message) => Err(Error::Command(message)),
        reply => Ok(reply),
    }
}

pub(super) async fn run(db: &mut Keyspace, job: &Job, flags: Flags) -> Result<Reply> {
    let (server, selected) = (db.server.clone(), db.sql.database);
    let time_limit = Duration::from_millis(server.settings.get().script_millis.into());
    loop {
        let is_on_core = !db.client.needs_worker.get() && job.script.tries_core();
        let execution = server.scripts.interpreters.start(job, is_on_core, time_limit, &db.sql.quota)?;
        db.transaction.in_script = true;
        let outcome = serve(db, execution, job, flags).await;
        (db.sql.database, db.transaction.in_script) = (selected, false);
        if let Some(reply) = outcome? {
            return Ok(reply);
        }
    }
}

/// Answers the commands of a script. Returns `None` if it has written nothing, and must start again on a worker.
async fn serve(db: &mut Keyspace, mut execution: Execution<'_>, job: &Job, flags: Flags) -> Result<Option<Reply>> {
    let (mut answer, mut has_written, mut counted) = (None, false, None::<String>);
    loop {
        let words = match execution.next(answer).await? {
            Step::Call { words, uses_resp3 } => {
                db.client.script_uses_resp3.set(uses_resp3);
                words
            }
            Step::Return(reply) => {
                // An error that the script passes on from its last command has been counted.
                if let Reply::Error(text) = &reply
                    && !counted.is_some_and(|counted| text.starts_with(&counted))
                {
                    db.server.stats.borrow_mut().count_error(text);
                }
                return Ok(Some(reply));
            }
            Step::NeedsWorker => {
                job.script.avoid_core();
                if !has_written {
                    return Ok(None);
                }
                db.client.needs_worker.set(true);
                return Err(Error::Restart);
            }
        };
        // A script that has written may finish above the memory limit, because an error would leave half its work.
        let reply = match admit(
            db,
            words,
            Flags { ignores_memory_limit: flags.ignores_memory_limit || has_written, ..flags },
        ) {
            Ok(call) => {
                has_written |= call.command.has(WRITE);
                if call.command.only_reads_data() {
                    tracking::note_reads(db, || job.arguments[0].iter().collect());
                }
                call.run_nested(db).await?
            }
            Err(error) => error.into_reply()?,
        };
        counted = if let Reply::Error(text) = &reply { Some(text.clone()) } else { None };
        answer = Some(reply);
    }
}

fn admit(db: &Keyspace, words: Option<Vec<Bytes>>, flags: Flags) -> Result<Call> {
    let Some(words) = words else { return fail("Lua redis lib command arguments must be strings or integers") };
    ensure(!words.is_empty(), "Please specify at least one argument for this redis lib call")?;
    let check = |call: Call| {
        ensure(!call.command.has(NO_SCRIPT), "This Redis command is not allowed from script")?;
        ensure(
            !(flags.is_read_only && call.command.has(WRITE)),
            "Write commands are not allowed from read-only scripts.",
        )?;
        if flags.ignores_memory_limit { Ok(call) } else { call.check_memory(&db.server).map(|()| call) }
    };
    Call::admit(words, &db.server, check).or_else(|error| match &error {
        Error::Command(text) if text.starts_with("ERR unknown") => fail("Unknown Redis command called from script"),
        Error::Command(text) if text.starts_with("ERR wrong") => {
            fail("Wrong number of args calling Redis command from script")
        }
        _ => Err(error),
    })
}

pub(super) async fn script(db: &mut Keyspace, mut args: Args<'_>) -> Result<Reply> {
    match (args.keyword().unwrap_or_default().as_str(), args.rest) {
        ("LOAD", [source]) => Ok(load(db, source).await?.sha.clone().into()),
        ("EXISTS", digests @ [_, ..]) => {
            Ok(Reply::array(digests.iter().map(|sha| db.server.scripts.cache.find(sha).is_some())))
        }
        ("FLUSH", modes @ ([] | [_])) => {
            ensure(
                modes.is_empty() || args.either("SYNC", "ASYNC").is_ok(),
                "SCRIPT FLUSH only support SYNC|ASYNC option",
            )?;
            db.server.scripts.cache.clear();
            db.server.scripts.interpreters.clear();
            Ok(OK)
        }
        (other, _) => args.bad_subcommand(other, &["LOAD", "EXISTS", "FLUSH"]),
    }
}
