//! The pending entries of a consumer group: listing, acknowledging and claiming them.

use bytes::Bytes;

use super::groups::{Group, Pending};
use super::stream_id::{self, StreamId};
use super::streams::entry_reply;
use crate::args::Args;
use crate::error::{Result, SYNTAX, ensure, fail};
use crate::keyspace::Keyspace;
use crate::reply::Reply;
use crate::store::Member;
use crate::store::stored_key;

pub(super) async fn xack(db: &mut Keyspace, mut args: Args<'_>) -> Result<Reply> {
    let mut acknowledged = 0;
    if let Some(group) = Group::find(db, args.next()?, args.next()?).await? {
        for id in args.rest.iter().map(|id| stream_id::parse(id)).collect::<Result<Vec<_>>>()? {
            acknowledged += group.acknowledge(db, id).await?;
        }
    }
    Ok(acknowledged.into())
}

pub(super) async fn xpending(db: &mut Keyspace, mut args: Args<'_>) -> Result<Reply> {
    let (key, name) = (args.next()?, args.next()?);
    if args.rest.is_empty() {
        return summarize(db, key, name).await;
    }
    let idle = if args.accept("IDLE") { args.integer()? } else { 0 };
    let (start, end, count, consumer) = (args.next()?, args.next()?, args.integer()?.max(0), args.optional());
    let range = (stream_id::parse_start(start)?, stream_id::parse_end(end)?);
    args.end()?;
    let pending = Group::require(db, key, name).await?.pending(db, range, consumer, idle, count).await?;
    Ok(Reply::array(pending.into_iter().map(|Pending { id, consumer, delivered_at, deliveries }| {
        let idle = (db.now() - delivered_at).max(0);
        Reply::Array(vec![stream_id::format(id).into(), consumer.into(), idle.into(), deliveries.into()])
    })))
}

async fn summarize(db: &mut Keyspace, key: &Bytes, name: &Bytes) -> Result<Reply> {
    Group::require(db, key, name).await?;
    let from = "FROM @.stream_pending WHERE key = $1 AND group_name = $2";
    let counts = db
        .sql
        .query(&format!("SELECT consumer, count(*) {from} GROUP BY 1 ORDER BY 1"), &[&*stored_key(key), name])
        .await?;
    let mut summary = vec![Reply::Integer(counts.iter().map(|row| row.integer(1)).sum())];
    for order in ["ASC", "DESC"] {
        let row =
            db.sql.first(&format!("SELECT id {from} ORDER BY id {order} LIMIT 1"), &[&*stored_key(key), name]).await?;
        summary.push(row.map(|row| stream_id::format(row.stream_id(0))).into());
    }
    let consumers = counts.iter().map(|row| Reply::pair(row.bytes(0), row.integer(1).to_string()));
    summary.push(if counts.is_empty() { Reply::NullArray } else { Reply::array(consumers) });
    Ok(Reply::Array(summary))
}

/// How entries change their owner.
struct Claim<'a> {
    consumer: &'a Bytes,
    idle_min: i64,
    delivered_at: i64,
    deliveries: Option<i64>,
    returns_only_ids: bool,
}

impl<'a> Claim<'a> {
    fn parse(args: &mut Args<'a>, now: i64) -> Result<Self> {
        let invalid = format!("Invalid min-idle-time argument for {}", args.command.to_ascii_uppercase());
        let (consumer, idle_min) = (args.next()?, args.at_least(i64::MIN, &invalid)?);
        Ok(Self { consumer, idle_min, delivered_at: now, deliveries: None, returns_only_ids: false })
    }

    fn is_due(&self, pending: &Pending, now: i64) -> bool {
        (now - pending.delivered_at).max(0) >= self.idle_min
    }

    /// Gives an entry, which has had `deliveries` deliveries, to the consumer.
    async fn apply(&self, db: &mut Keyspace, group: &Group, entry: &Member, deliveries: i64) -> Result<Reply> {
        let (id, consumer) = (entry.id(), self.consumer.clone());
        let deliveries = self.deliveries.unwrap_or(deliveries.saturating_add(i64::from(!self.returns_only_ids)));
        group.see_consumer(db, &consumer).await?;
        group.save_pending(db, &Pending { id, consumer, delivered_at: self.delivered_at, deliveries }).await?;
        Ok(if self.returns_only_ids { stream_id::format(id).into() } else { entry_reply(entry) })
    }
}

pub(super) async fn xclaim(db: &mut Keyspace, mut args: Args<'_>) -> Result<Reply> {
    let (group, now) = (Group::require(db, args.next()?, args.next()?).await?, db.now());
    let (mut claim, mut forces, mut last_id) = (Claim::parse(&mut args, now)?, false, 0);
    let ids: Vec<StreamId> = args.rest.iter().map_while(|id| stream_id::parse(id).ok()).collect();
    args.take(ids.len())?;
    while let Some(word) = args.optional() {
        let (option, has_value) = (crate::args::text(word).to_ascii_uppercase(), !args.rest.is_empty());
        let mut number = || args.at_least(i64::MIN, &format!("Invalid {option} option argument for XCLAIM"));
        match option.as_str() {
            "FORCE" => forces = true,
            "JUSTID" => claim.returns_only_ids = true,
            "IDLE" if has_value => claim.delivered_at = now.saturating_sub(number()?),
            "TIME" if has_value => claim.delivered_at = number()?,
            "RETRYCOUNT" if has_value => claim.deliveries = Some(number()?).filter(|count| *count >= 0),
            "LASTID" if has_value => last_id = stream_id::parse(args.next()?)?,
            _ => return fail(format!("Unrecognized XCLAIM option '{}'", crate::args::text(word))),
        }
    }
    if !(0..=now).contains(&claim.delivered_at) {
        claim.delivered_at = now;
    }
    if last_id > group.last_id {
        group.set_position(db, last_id, group.entries_read);
    }
    let mut claimed = Vec::new();
    for id in ids {
        let Some(entry) = group.stream.read_one(db, id).await? else {
            group.acknowledge(db, id).await?;
            continue;
        };
        match group.pending(db, (id, id), None, 0, 1).await?.pop() {
            Some(old) if claim.is_due(&old, now) => {
                claimed.push(claim.apply(db, &group, &entry, old.deliveries).await?)
            }
            None if forces => claimed.push(claim.apply(db, &group, &entry, 1).await?),
            _ => {}
        }
    }
    Ok(Reply::Array(claimed))
}

pub(super) async fn xautoclaim(db: &mut Keyspace, mut args: Args<'_>) -> Result<Reply> {
    let (key, name, mut claim) = (args.next()?, args.next()?, Claim::parse(&mut args, db.now())?);
    let (start, mut count) = (stream_id::parse_start(args.next()?)?, 100);
    while let Some(option) = args.keyword() {
        match option.as_str() {
            "COUNT" => count = args.at_least(1, "COUNT must be > 0")?,
            "JUSTID" => claim.returns_only_ids = true,
            _ => return fail(SYNTAX),
        }
    }
    ensure(count <= i64::MAX / 16, "COUNT must be > 0")?;
    // Like Redis, this examines at most ten entries for each one that it may claim.
    let (group, examined_max) = (Group::require(db, key, name).await?, 10 * count);
    claim.delivered_at = db.now();
    let (mut claimed, mut deleted, mut next) = (Vec::new(), Vec::new(), 0);
    for (examined, old) in (0..).zip(group.pending(db, (start, StreamId::MAX), None, 0, examined_max + 1).await?) {
        if examined == examined_max || claimed.len() + deleted.len() == count as usize {
            next = old.id;
            break;
        }
        match group.stream.read_one(db, old.id).await? {
            Some(entry) if claim.is_due(&old, db.now()) => {
                claimed.push(claim.apply(db, &group, &entry, old.deliveries).await?)
            }
            Some(_) => {}
            None => {
                group.acknowledge(db, old.id).await?;
                deleted.push(stream_id::format(old.id));
            }
        }
    }
    Ok(Reply::Array(vec![stream_id::format(next).into(), Reply::Array(claimed), Reply::array(deleted)]))
}
