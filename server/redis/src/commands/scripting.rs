//! `EVAL` and `SCRIPT`. The connection's task runs the commands that a script calls, in the script's transaction.

use std::time::Duration;

use bytes::Bytes;

use super::{Call, NO_SCRIPT, WRITE};
use crate::args::Args;
use crate::error::{Error, Result, ensure, fail};
use crate::keyspace::Keyspace;
use crate::lua::{Job, Script, Step};
use crate::reply::{OK, Reply};

pub(super) async fn eval(db: &mut Keyspace, mut args: Args<'_>) -> Result<Reply> {
    let (text, count) = (args.next()?, args.integer()?);
    ensure(count <= args.rest.len() as i64, "Number of keys can't be greater than number of args")?;
    ensure(count >= 0, "Number of keys can't be negative")?;
    let script = match args.command.starts_with("evalsha") {
        true => db
            .server
            .scripts
            .find(text)
            .ok_or_else(|| Error::Command("NOSCRIPT No matching script. Please use EVAL.".to_owned()))?,
        false => load(db, text).await?,
    };
    let arguments = Some([args.take(count as usize)?.to_vec(), args.rest.to_vec()]);
    let selected = db.sql.database;
    db.transaction.in_script = true;
    let result = run(db, Job { script, arguments }, args.command.ends_with("_ro")).await;
    (db.sql.database, db.transaction.in_script) = (selected, false);
    result
}

/// Adds a script to the cache if it compiles.
async fn load(db: &mut Keyspace, source: &[u8]) -> Result<Script> {
    let script = Script::new(source)?;
    if db.server.scripts.find(script.sha.as_bytes()).is_none() {
        if let Reply::Error(message) = run(db, Job { script: script.clone(), arguments: None }, true).await? {
            return Err(Error::Command(message));
        }
        db.server.scripts.add(script.clone());
    }
    Ok(script)
}

async fn run(db: &mut Keyspace, job: Job, is_read_only: bool) -> Result<Reply> {
    let (server, mut has_written) = (db.server.clone(), false);
    let time_limit = Duration::from_millis(server.settings.get().script_millis.into());
    let mut execution = server.scripts.start(job, time_limit, &db.sql.quota)?;
    loop {
        let words = match execution.next().await? {
            Step::Return(reply) => return Ok(reply),
            Step::Call(words) => words,
        };
        // A script that has written may finish above the memory limit, because an error would leave half its work.
        let call = admit(words, is_read_only)
            .and_then(|call| if has_written { Ok(call) } else { call.check_memory(&server).map(|()| call) });
        execution.answer(match call {
            Ok(call) => {
                has_written |= call.command.has(WRITE);
                call.run_nested(db).await?
            }
            Err(error) => error.into_reply()?,
        });
    }
}

fn admit(words: Vec<Bytes>, is_read_only: bool) -> Result<Call> {
    ensure(!words.is_empty(), "Please specify at least one argument for this redis lib call")?;
    let call = Call::new(words).or_else(|error| match &error {
        Error::Command(text) if text.starts_with("ERR unknown") => fail("Unknown Redis command called from script"),
        Error::Command(text) if text.starts_with("ERR wrong") => {
            fail("Wrong number of args calling Redis command from script")
        }
        _ => Err(error),
    })?;
    ensure(!call.command.has(NO_SCRIPT), "This Redis command is not allowed from script")?;
    ensure(!(is_read_only && call.command.has(WRITE)), "Write commands are not allowed from read-only scripts.")?;
    Ok(call)
}

pub(super) async fn script(db: &mut Keyspace, mut args: Args<'_>) -> Result<Reply> {
    match (args.keyword().unwrap_or_default().as_str(), args.rest) {
        ("LOAD", [source]) => Ok(load(db, source).await?.sha.into()),
        ("EXISTS", digests @ [_, ..]) => {
            Ok(Reply::array(digests.iter().map(|sha| db.server.scripts.find(sha).is_some())))
        }
        ("FLUSH", modes @ ([] | [_])) => {
            ensure(
                modes.is_empty() || args.either("SYNC", "ASYNC").is_ok(),
                "SCRIPT FLUSH only support SYNC|ASYNC option",
            )?;
            db.server.scripts.clear();
            Ok(OK)
        }
        (other, _) => args.bad_subcommand(other, &["LOAD", "EXISTS", "FLUSH"]),
    }
}
