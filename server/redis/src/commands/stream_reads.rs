//! `XRANGE`, `XREAD` and `XREADGROUP`.

use std::time::Duration;

use bytes::Bytes;

use super::groups::{self, Group, Pending};
use super::stream_id::{self, StreamId};
use super::streams::{Stream, entry_reply};
use crate::args::Args;
use crate::error::{Blocked, Error, Result, SYNTAX, ensure, fail};
use crate::keyspace::Keyspace;
use crate::reply::Reply;
use crate::store::{End, Member};

pub(super) async fn xrange(db: &mut Keyspace, mut args: Args<'_>, from: End) -> Result<Reply> {
    let (key, first, last, mut count) = (args.next()?, args.next()?, args.next()?, i64::MAX);
    let range = (stream_id::parse_start(from.choose(first, last))?, stream_id::parse_end(from.choose(last, first))?);
    while args.accept("COUNT") {
        count = args.integer()?;
    }
    args.end()?;
    Ok(match Stream::find(db, key).await? {
        None => Reply::Array(Vec::new()),
        Some(_) if count <= 0 => Reply::NullArray,
        Some(stream) => Reply::array(stream.read(db, range, from, count).await?.iter().map(entry_reply)),
    })
}

#[derive(Default)]
struct Read<'a> {
    count: i64,
    /// The milliseconds of `BLOCK`.
    block: Option<i64>,
    /// The group and the consumer.
    group: Option<(&'a Bytes, &'a Bytes)>,
    needs_no_ack: bool,
    keys: &'a [Bytes],
    ids: &'a [Bytes],
}

/// The streams that have something to return, with their entries.
type Found<'a> = Vec<(&'a Bytes, Reply)>;

impl<'a> Read<'a> {
    fn parse(mut args: Args<'a>) -> Result<Self> {
        let (mut read, has_group) = (Self { count: i64::MAX, ..Self::default() }, args.command == "xreadgroup");
        loop {
            match args.keyword().unwrap_or_default().as_str() {
                "COUNT" => read.count = Some(args.integer()?).filter(|count| *count > 0).unwrap_or(i64::MAX),
                "BLOCK" => read.block = Some(args.at_least(i64::MIN, "timeout is not an integer or out of range")?),
                "GROUP" if has_group => read.group = Some((args.next()?, args.next()?)),
                "NOACK" if has_group => read.needs_no_ack = true,
                "STREAMS" if !args.rest.is_empty() => break,
                _ => return fail(SYNTAX),
            }
            ensure(read.block.is_none_or(|milliseconds| milliseconds >= 0), "timeout is negative")?;
        }
        (read.keys, read.ids) = args.rest.split_at(args.rest.len() / 2);
        let unbalanced = "Unbalanced XREAD list of streams: for each stream key an ID or '$' must be specified.";
        ensure(read.keys.len() == read.ids.len(), unbalanced)?;
        ensure(has_group == read.group.is_some(), "Missing GROUP option for XREADGROUP").map(|()| read)
    }

    async fn entries_after(&self, db: &mut Keyspace, stream: &Stream, id: StreamId) -> Result<Vec<Member>> {
        match id < stream.last_id {
            true => stream.read(db, (id + 1, StreamId::MAX), End::Head, self.count).await,
            false => Ok(Vec::new()),
        }
    }

    /// Also returns the IDs with `$` resolved.
    async fn without_group(&self, db: &mut Keyspace) -> Result<(Found<'a>, Vec<Bytes>)> {
        let (mut found, mut resolved) = (Vec::new(), Vec::new());
        for (key, id) in self.keys.iter().zip(self.ids) {
            let stream = Stream::find(db, key).await?;
            ensure(
                id != ">",
                "The > ID can be specified only when calling XREADGROUP using the GROUP <group> <consumer> option.",
            )?;
            let id = if id == "$" { stream.as_ref().map_or(0, |stream| stream.last_id) } else { stream_id::parse(id)? };
            resolved.push(stream_id::format(id));
            let Some(stream) = stream else { continue };
            let entries = self.entries_after(db, &stream, id).await?;
            found.extend((!entries.is_empty()).then(|| (key, Reply::array(entries.iter().map(entry_reply)))));
        }
        Ok((found, resolved))
    }

    async fn for_consumer(&self, db: &mut Keyspace, name: &Bytes, consumer: &Bytes) -> Result<Found<'a>> {
        let (mut found, mut ids) = (Vec::new(), Vec::new());
        for (key, id) in self.keys.iter().zip(self.ids) {
            Group::find(db, key, name)
                .await?
                .ok_or_else(|| groups::missing(key, name, " in XREADGROUP with GROUP option"))?;
            ids.push((id != ">").then(|| stream_id::parse(id)).transpose()?);
        }
        for (key, id) in self.keys.iter().zip(ids) {
            let group = Group::require(db, key, name).await?;
            if let Some(id) = id {
                group.see_consumer(db, consumer).await?;
                found.push((key, self.deliver_again(db, &group, consumer, id).await?));
                continue;
            }
            let entries = self.entries_after(db, &group.stream, group.last_id).await?;
            let Some(last) = entries.last() else { continue };
            group.see_consumer(db, consumer).await?;
            let first_id = group.stream.first_id(db).await?;
            let entries_read = entries.iter().fold(group.entries_read, |read, entry| {
                group.stream.entries_up_to(entry.id(), first_id, read.map(|read| read.saturating_add(1)))
            });
            group.set_position(db, last.id(), entries_read);
            for entry in entries.iter().filter(|_| !self.needs_no_ack) {
                let pending =
                    Pending { id: entry.id(), consumer: consumer.clone(), delivered_at: db.now(), deliveries: 1 };
                group.save_pending(db, &pending).await?;
            }
            found.push((key, Reply::array(entries.iter().map(entry_reply))));
        }
        Ok(found)
    }

    /// Returns the consumer's unacknowledged entries after an ID.
    async fn deliver_again(&self, db: &mut Keyspace, group: &Group, consumer: &Bytes, id: StreamId) -> Result<Reply> {
        let mut entries = Vec::new();
        for old in group.pending(db, (id.saturating_add(1), StreamId::MAX), Some(consumer), 0, self.count).await? {
            let Some(entry) = group.stream.read_one(db, old.id).await? else {
                entries.push(Reply::pair(stream_id::format(old.id), Reply::NullArray));
                continue;
            };
            let pending = Pending { delivered_at: db.now(), deliveries: old.deliveries.saturating_add(1), ..old };
            group.save_pending(db, &pending).await?;
            entries.push(entry_reply(&entry));
        }
        Ok(Reply::Array(entries))
    }
}

pub(super) async fn xread(db: &mut Keyspace, args: Args<'_>) -> Result<Reply> {
    let read = Read::parse(args)?;
    let (found, stream_ids) = match read.group {
        Some((group, consumer)) => (read.for_consumer(db, group, consumer).await?, read.ids.to_vec()),
        None => read.without_group(db).await?,
    };
    if found.is_empty() {
        let Some(milliseconds) = read.block else { return Ok(Reply::NullArray) };
        let timeout = (milliseconds > 0).then(|| Duration::from_millis(milliseconds as u64));
        return Err(Error::Blocked(Box::new(Blocked {
            keys: read.keys.to_vec(),
            timeout,
            stream_ids,
            immediate: Reply::NullArray,
        })));
    }
    let is_resp3 = if db.transaction.in_script { &db.client.script_uses_resp3 } else { &db.client.is_resp3 };
    Ok(match is_resp3.get() {
        true => Reply::Map(found.into_iter().flat_map(|(key, entries)| [key.into(), entries]).collect()),
        false => Reply::array(found.into_iter().map(|(key, entries)| Reply::pair(key, entries))),
    })
}
