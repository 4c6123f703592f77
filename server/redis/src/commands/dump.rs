//! `DUMP` and `RESTORE`, with Redis's payloads.

use bytes::Bytes;
use cairn_rdb::Value;

use super::streams::Stream;
use super::{Call, compute, stream_info};
use crate::args::{Args, integer};
use crate::error::{Error, Result, SYNTAX, ensure, fail};
use crate::keyspace::{Entry, Keyspace, Kind};
use crate::reply::{OK, Reply};
use crate::request::VALUE_BYTES_MAX;
use crate::sql::Time;

const BAD_FORMAT: &str = "Bad data format";
/// Decoding a byte of a compressed payload takes up to this many steps.
const DECODING_COST: usize = 64;

pub(super) async fn dump(db: &mut Keyspace, mut args: Args<'_>) -> Result<Reply> {
    let Some(entry) = db.find_any(args.next()?).await? else { return Ok(Reply::Null) };
    let size = entry.size() as usize;
    let value = match entry.kind {
        Kind::String => Value::String(entry.value),
        Kind::List => Value::List(entry.all(db).await?.into_iter().map(|member| member.value).collect()),
        Kind::Set => Value::Set(entry.all(db).await?.into_iter().map(|member| member.name).collect()),
        Kind::Hash => {
            Value::Hash(entry.all(db).await?.into_iter().flat_map(|member| [member.name, member.value]).collect())
        }
        Kind::SortedSet => {
            Value::SortedSet(entry.all(db).await?.into_iter().map(|member| (member.name, member.score)).collect())
        }
        Kind::Stream => Value::Stream(stream_info::export(db, Stream::of(entry)).await?),
    };
    compute(size, move || Reply::Bulk(cairn_rdb::write_payload(&value).into())).await
}

pub(super) async fn restore(db: &mut Keyspace, mut args: Args<'_>) -> Result<Reply> {
    let (key, ttl, payload) = (args.next()?, args.next()?, args.next()?);
    let (mut replaces, mut is_absolute, mut idle, mut frequency) = (false, false, None::<i64>, None::<i64>);
    while let Some(option) = args.keyword() {
        match option.as_str() {
            "REPLACE" => replaces = true,
            "ABSTTL" => is_absolute = true,
            "IDLETIME" if frequency.is_none() => idle = Some(args.integer()?),
            "FREQ" if idle.is_none() => frequency = Some(args.integer()?),
            _ => return fail(SYNTAX),
        }
    }
    ensure(idle.unwrap_or(0) >= 0, "Invalid IDLETIME value, must be >= 0")?;
    ensure((0..=255).contains(&frequency.unwrap_or(0)), "Invalid FREQ value, must be >= 0 and <= 255")?;
    let exists = db.find_any(key).await?.is_some();
    if exists && !replaces {
        return Err(Error::Command("BUSYKEY Target key name already exists.".to_owned()));
    }
    let ttl = integer(ttl)?;
    ensure(ttl >= 0, "Invalid TTL value, must be >= 0")?;
    let (name, payload, bytes_max) = (key.clone(), payload.clone(), db.sql.quota.bytes_max);
    let commands = compute(payload.len() * DECODING_COST, move || decode(&name, &payload, bytes_max)).await??;
    if exists {
        db.delete(key);
    }
    let expires_at = (ttl > 0).then(|| ttl.saturating_add(if is_absolute { 0 } else { db.now() }).min(Time::MAX));
    if expires_at.is_some_and(|time| time <= db.now()) {
        if exists {
            db.event('g', "del", key);
        }
        return Ok(OK);
    }
    replay(db, commands).await?;
    if let Some(entry) = db.find_any(key).await? {
        db.update(&Entry { expires_at, ..entry });
    }
    db.server.memory.set_use(db.sql.database, key, db.now(), idle, frequency);
    db.event('g', "restore", key);
    Ok(OK)
}

fn decode(key: &Bytes, payload: &[u8], bytes_max: usize) -> Result<Vec<Vec<Bytes>>> {
    let commands = match cairn_rdb::read_payload(payload, bytes_max as u64 / 2) {
        Ok(value) => value.commands(key),
        Err(cairn_rdb::Error::Checksum) => return fail("DUMP payload version or checksum are wrong"),
        Err(cairn_rdb::Error::Damaged(_)) => return fail(BAD_FORMAT),
        Err(error) => return fail(error),
    };
    ensure(commands.iter().flatten().all(|word| word.len() <= VALUE_BYTES_MAX), "an element is longer than 32 MiB")?;
    ensure(!commands.is_empty(), BAD_FORMAT).map(|()| commands)
}

/// Runs commands without their keyspace events. An error aborts the transaction, so no part of the key remains.
async fn replay(db: &mut Keyspace, commands: Vec<Vec<Bytes>>) -> Result<()> {
    let published = db.transaction.outbox.position();
    for words in commands {
        db.trim_cache().await?;
        let call = Call::new(words)?;
        match (call.command.handler)(db, call.args()).await {
            Err(Error::Command(text)) => return Err(Error::Aborted(text)),
            result => result?,
        };
        db.transaction.outbox.discard_after(published);
        tokio::task::coop::consume_budget().await;
    }
    Ok(())
}
