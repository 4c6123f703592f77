//! Streams: their header, and the commands that add and remove entries.

use bytes::Bytes;

use super::lists::End;
use super::stream_id::{self, StreamId};
use crate::args::Args;
use crate::error::{Result, ensure, fail, wrong_arity};
use crate::keyspace::{Entry, Keyspace, Kind};
use crate::notifications;
use crate::reply::Reply;
use crate::sql::Row;

const ENTRIES: &str = "FROM @.stream WHERE key = $1 AND id >= $2 AND id <= $3";

/// A key with its header decoded.
pub(super) struct Stream {
    pub(super) entry: Entry,
    /// No entry has a lower ID. Scans start here, after the dead rows of trimmed entries.
    floor: StreamId,
    pub(super) last_id: StreamId,
    pub(super) max_deleted_id: StreamId,
    pub(super) entries_added: u128,
}

impl Stream {
    pub(super) fn of(entry: Entry) -> Self {
        let field = |index: usize| entry.value.as_chunks().0.get(index).copied().map_or(0, u128::from_be_bytes);
        Self { floor: field(0), last_id: field(1), max_deleted_id: field(2), entries_added: field(3), entry }
    }

    pub(super) async fn find(db: &mut Keyspace, key: &Bytes) -> Result<Option<Self>> {
        Ok(db.find(key, Kind::Stream).await?.map(Self::of))
    }

    fn save(mut self, db: &mut Keyspace, event: &str) {
        let fields = [self.floor, self.last_id, self.max_deleted_id, self.entries_added];
        self.entry.value = fields.map(u128::to_be_bytes).concat().into();
        db.save(&self.entry, event);
    }

    /// Returns the IDs and fields of up to `limit` entries between two IDs, inclusive.
    pub(super) async fn read(
        &self,
        db: &mut Keyspace,
        (low, high): (StreamId, StreamId),
        from: End,
        limit: i64,
    ) -> Result<Vec<Row>> {
        let sql = format!("SELECT id, fields {ENTRIES} ORDER BY id {} LIMIT $4", from.order());
        db.sql.query(&sql, &[&self.entry.key, &low.max(self.floor), &high, &limit]).await
    }

    pub(super) async fn read_one(&self, db: &mut Keyspace, id: StreamId) -> Result<Option<Row>> {
        Ok(self.read(db, (id, id), End::Head, 1).await?.pop())
    }

    /// Returns the number of removed entries.
    async fn trim(&mut self, db: &mut Keyspace, trim: &Trim) -> Result<i64> {
        let (high, count) = match trim.threshold {
            Some(Threshold::Length(length)) if self.entry.count > length => (StreamId::MAX, self.entry.count - length),
            Some(Threshold::Id(id)) if id > 0 => (id - 1, i64::MAX),
            _ => return Ok(0),
        };
        let (key, count) = (&self.entry.key, count.min(trim.limit.filter(|limit| *limit > 0).unwrap_or(count)));
        let sql = format!("SELECT id FROM (SELECT id {ENTRIES} ORDER BY id LIMIT $4) oldest ORDER BY id DESC LIMIT 1");
        let Some(last) = db.sql.first(&sql, &[key, &self.floor, &high, &count]).await? else { return Ok(0) };
        let removed = db.sql.execute(&format!("DELETE {ENTRIES}"), &[key, &self.floor, &last.stream_id(0)]).await?;
        self.floor = last.stream_id(0);
        self.entry.count -= removed;
        Ok(removed)
    }
}

/// Converts a row of [`Stream::read`].
pub(super) fn entry_reply(row: &Row) -> Reply {
    Reply::pair(stream_id::format(row.stream_id(0)), Reply::array(row.array(1)))
}

enum Threshold {
    Length(i64),
    Id(StreamId),
}

/// The options of `XTRIM` and `XADD`. Trimming is always exact, which `~` allows.
#[derive(Default)]
struct Trim {
    threshold: Option<Threshold>,
    limit: Option<i64>,
    must_exist: bool,
}

impl Trim {
    fn parse(args: &mut Args<'_>) -> Result<Self> {
        let (mut trim, mut is_approximate) = (Self::default(), false);
        while args.rest.len() > 1 {
            let by_length = args.accept("MAXLEN");
            if by_length || args.accept("MINID") {
                ensure(
                    trim.threshold.is_none(),
                    "syntax error, MAXLEN and MINID options at the same time are not compatible",
                )?;
                is_approximate = args.rest.len() > 1 && !args.accept("=") && args.accept("~");
                trim.threshold = Some(match by_length {
                    true => Threshold::Length(not_negative(args, "MAXLEN")?),
                    false => Threshold::Id(stream_id::parse(args.next()?)?),
                });
            } else if args.accept("LIMIT") {
                trim.limit = Some(not_negative(args, "LIMIT")?);
            } else if args.command == "xadd" && args.accept("NOMKSTREAM") {
                trim.must_exist = true;
            } else {
                break;
            }
        }
        if trim.limit.is_some() {
            ensure(
                trim.threshold.is_some(),
                "syntax error, LIMIT cannot be used without specifying a trimming strategy",
            )?;
            ensure(is_approximate, "syntax error, LIMIT cannot be used without the special ~ option")?;
        }
        Ok(trim)
    }
}

fn not_negative(args: &mut Args<'_>, option: &str) -> Result<i64> {
    let number = args.integer()?;
    if number >= 0 { Ok(number) } else { fail(format!("The {option} argument must be >= 0.")) }
}

pub(super) async fn xadd(db: &mut Keyspace, mut args: Args<'_>) -> Result<Reply> {
    let (key, trim) = (args.next()?, Trim::parse(&mut args)?);
    // The entry gets the lowest unused ID in this range.
    let (low, high) = match args.optional().map(|id| &id[..]) {
        None => return wrong_arity(args.command),
        Some(b"*") => (stream_id::new(db.now() as u64, 0), StreamId::MAX),
        Some([milliseconds @ .., b'-', b'*']) if !milliseconds.contains(&b'-') => {
            (stream_id::parse(milliseconds)?, stream_id::parse_end(milliseconds)?)
        }
        Some(id) => stream_id::parse(id).map(|id| (id, id))?,
    };
    args.pairs()?;
    ensure(high > 0, "The ID specified in XADD must be greater than 0-0")?;
    let mut stream = match Stream::find(db, key).await? {
        Some(stream) => stream,
        None if trim.must_exist => return Ok(Reply::Null),
        None => Stream::of(db.create(Entry::new(key, Kind::Stream))),
    };
    ensure(stream.last_id < StreamId::MAX, "The stream has exhausted the last possible ID, unable to add more items")?;
    let id = low.max(stream.last_id + 1);
    ensure(id <= high, "The ID specified in XADD is equal or smaller than the target stream top item")?;
    db.sql.queue("INSERT INTO @.stream VALUES ($1, $2, $3)", &[key, &id, &args.rest]);
    notifications::signal_ready(&mut db.sql, key);
    stream.last_id = id;
    stream.entries_added += 1;
    stream.entry.count += 1;
    let removed = stream.trim(db, &trim).await?;
    stream.save(db, "xadd");
    if removed > 0 {
        db.event('t', "xtrim", key);
    }
    Ok(stream_id::format(id).into())
}

pub(super) async fn xtrim(db: &mut Keyspace, mut args: Args<'_>) -> Result<Reply> {
    let (key, trim) = (args.next()?, Trim::parse(&mut args)?);
    args.end()?;
    let Some(mut stream) = Stream::find(db, key).await? else { return Ok(Reply::Integer(0)) };
    let removed = stream.trim(db, &trim).await?;
    if removed > 0 {
        stream.save(db, "xtrim");
    }
    Ok(removed.into())
}

pub(super) async fn xdel(db: &mut Keyspace, mut args: Args<'_>) -> Result<Reply> {
    let (key, mut removed) = (args.next()?, 0);
    let Some(mut stream) = Stream::find(db, key).await? else { return Ok(Reply::Integer(0)) };
    for id in args.rest.iter().map(|id| stream_id::parse(id)).collect::<Result<Vec<_>>>()? {
        if db.sql.execute("DELETE FROM @.stream WHERE key = $1 AND id = $2", &[key, &id]).await? > 0 {
            stream.max_deleted_id = stream.max_deleted_id.max(id);
            removed += 1;
        }
    }
    if removed > 0 {
        stream.entry.count -= removed;
        stream.save(db, "xdel");
    }
    Ok(removed.into())
}
