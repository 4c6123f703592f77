//! Streams: their header, and the commands that add and remove entries.

use bytes::Bytes;

use super::ranges;
use super::stream_id::{self, StreamId};
use crate::args::Args;
use crate::error::{Result, SYNTAX, ensure, fail, wrong_arity};
use crate::keyspace::{Entry, Keyspace, Kind};
use crate::reply::{OK, Reply};
use crate::store::{End, Member};

/// A key with its header decoded.
pub(super) struct Stream {
    pub(super) entry: Entry,
    pub(super) last_id: StreamId,
    pub(super) max_deleted_id: StreamId,
    pub(super) entries_added: u128,
}

impl Stream {
    pub(super) fn of(entry: Entry) -> Self {
        let field = |index: usize| entry.value.as_chunks().0.get(index).copied().map_or(0, u128::from_be_bytes);
        Self { last_id: field(1), max_deleted_id: field(2), entries_added: field(3), entry }
    }

    pub(super) async fn find(db: &mut Keyspace, key: &Bytes) -> Result<Option<Self>> {
        Ok(db.find(key, Kind::Stream).await?.map(Self::of))
    }

    fn save(mut self, db: &mut Keyspace, event: &str) {
        let fields = [0, self.last_id, self.max_deleted_id, self.entries_added];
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
    ) -> Result<Vec<Member>> {
        let ranks = self.entry.rank_of_id(db, low, false).await?..self.entry.rank_of_id(db, high, true).await?;
        ranges::read(db, &self.entry, ranges::window(ranks, from, 0, limit), from).await
    }

    /// Returns the first or the last entry.
    pub(super) async fn edge(&self, db: &mut Keyspace, end: End) -> Result<Option<Member>> {
        Ok(self.entry.range(db, ranges::window(0..self.entry.count, end, 0, 1)).await?.pop())
    }

    /// Returns zero for an empty stream.
    pub(super) async fn first_id(&self, db: &mut Keyspace) -> Result<StreamId> {
        Ok(self.edge(db, End::Head).await?.map_or(0, |first| first.id()))
    }

    /// Returns how many entries were ever added up to `id`, unless deletions hide that. `counted` is a group's own
    /// count, which holds while no later entry has been deleted.
    pub(super) fn entries_up_to(&self, id: StreamId, first_id: StreamId, counted: Option<i64>) -> Option<i64> {
        let (added, length) = (self.entries_added as i64, self.entry.count);
        let has_gaps = length > 0 && self.max_deleted_id >= first_id;
        match counted {
            _ if added == 0 => Some(0),
            Some(_) if !has_gaps || id > self.max_deleted_id => counted,
            _ if id == self.last_id || length == 0 && id < self.last_id => Some(added),
            _ => (!has_gaps && id <= first_id).then(|| added - length + i64::from(id == first_id)),
        }
    }

    pub(super) async fn read_one(&self, db: &mut Keyspace, id: StreamId) -> Result<Option<Member>> {
        self.entry.get(db, &id.to_be_bytes()).await
    }

    /// Returns the number of removed entries.
    async fn trim(&mut self, db: &mut Keyspace, trim: &Trim) -> Result<i64> {
        let excess = match trim.threshold {
            Some(Threshold::Length(length)) => self.entry.count - length,
            Some(Threshold::Id(id)) => self.entry.rank_of_id(db, id, false).await?,
            None => 0,
        };
        let removed = excess.clamp(0, trim.limit.filter(|limit| *limit > 0).unwrap_or(i64::MAX));
        if removed > 0 {
            self.entry.remove_range(db, 0..removed).await?;
        }
        Ok(removed)
    }
}

pub(super) fn entry_reply(member: &Member) -> Reply {
    Reply::pair(stream_id::format(member.id()), Reply::array(member.fields()))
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
    stream.entry.put(db, &Member::stream_entry(id, args.rest)).await?;
    db.signal_ready(key);
    stream.last_id = id;
    stream.entries_added += 1;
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
    let (key, mut removed) = (args.next()?, 0_i64);
    let Some(mut stream) = Stream::find(db, key).await? else { return Ok(Reply::Integer(0)) };
    for id in args.rest.iter().map(|id| stream_id::parse(id)).collect::<Result<Vec<_>>>()? {
        if stream.entry.remove(db, &id.to_be_bytes()).await? {
            stream.max_deleted_id = stream.max_deleted_id.max(id);
            removed += 1;
        }
    }
    if removed > 0 {
        stream.save(db, "xdel");
    }
    Ok(removed.into())
}

pub(super) async fn xsetid(db: &mut Keyspace, mut args: Args<'_>) -> Result<Reply> {
    let (key, id, mut added, mut deleted) = (args.next()?, stream_id::parse(args.next()?)?, None, None);
    while let Some(option) = args.keyword() {
        match option.as_str() {
            "ENTRIESADDED" => added = Some(args.integer()?),
            "MAXDELETEDID" => deleted = Some(stream_id::parse(args.next()?)?),
            _ => return fail(SYNTAX),
        }
    }
    ensure(added.unwrap_or(0) >= 0, "entries_added must be positive")?;
    ensure(deleted <= Some(id), "The ID specified in XSETID is smaller than the provided max_deleted_entry_id")?;
    let Some(mut stream) = Stream::find(db, key).await? else { return fail("no such key") };
    let top = stream.edge(db, End::Tail).await?.map_or(0, |last| last.id());
    ensure(id >= top, "The ID specified in XSETID is smaller than the target stream top item")?;
    ensure(
        added.is_none_or(|added| added >= stream.entry.count),
        "The entries_added specified in XSETID is smaller than the target stream length",
    )?;
    stream.last_id = id;
    stream.entries_added = added.map_or(stream.entries_added, |added| added as u128);
    stream.max_deleted_id = deleted.unwrap_or(stream.max_deleted_id.min(id));
    stream.save(db, "xsetid");
    Ok(OK)
}
