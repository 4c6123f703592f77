//! Lists. Elements are ordered by positions with gaps, so that inserting or removing one renumbers no others.
//!
//! Every scan is bounded by the key's `head` and `tail`, so a queue does not revisit the dead rows of its past.

use std::ops::Range;

use bytes::Bytes;

use crate::args::{Args, index_range, timeout};
use crate::error::{Error, Result, SYNTAX, ensure, fail, wrong_arity};
use crate::keyspace::{Entry, Keyspace, Kind};
use crate::reply::{OK, Reply};
use crate::sql::Row;

/// The distance between pushed elements. `push` in `schema.sql` uses it too.
const STEP: i64 = 1 << 16;
const ELEMENTS: &str = "FROM @.list WHERE key = $1 AND position >= $2 AND position <= $3";
const INSERT: &str = "INSERT INTO @.list VALUES ($1, $2, $3)";

/// The end of a list, a sorted set or a stream at which a command starts.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum End {
    Head,
    Tail,
}

impl End {
    pub(super) fn head_if(is_head: bool) -> Self {
        if is_head { Self::Head } else { Self::Tail }
    }

    pub(super) fn choose<T>(self, at_head: T, at_tail: T) -> T {
        if self == Self::Head { at_head } else { at_tail }
    }

    /// Returns the direction for `ORDER BY`.
    pub(super) fn order(self) -> &'static str {
        self.choose("ASC", "DESC")
    }

    /// Returns the end that is nearer to a range of indexes, and the range's distance from it.
    pub(super) fn nearest(range: &Range<i64>, length: i64) -> (Self, i64) {
        let after = length - range.end;
        (Self::head_if(range.start <= after), range.start.min(after))
    }
}

/// Returns the positions and values of some elements, counted from one end.
async fn read(db: &mut Keyspace, list: &Entry, end: End, offset: i64, count: i64) -> Result<Vec<Row>> {
    let sql = format!("SELECT position, value {ELEMENTS} ORDER BY position {} OFFSET $4 LIMIT $5", end.order());
    db.sql.query(&sql, &[&list.key, &list.head, &list.tail, &offset, &count]).await
}

async fn read_range(db: &mut Keyspace, list: &Entry, range: Range<i64>) -> Result<Vec<Row>> {
    let (end, offset) = End::nearest(&range, list.count);
    let mut rows = read(db, list, end, offset, range.end - range.start).await?;
    if end == End::Tail {
        rows.reverse();
    }
    Ok(rows)
}

async fn read_index(db: &mut Keyspace, list: &Entry, index: i64) -> Result<Option<Row>> {
    Ok(read_range(db, list, index_range(index, index, list.count)).await?.pop())
}

/// Returns the positions of the first `count` elements with this value, from one end.
async fn search(db: &mut Keyspace, list: &Entry, end: End, value: &Bytes, count: i64) -> Result<Vec<i64>> {
    let sql = format!("SELECT position {ELEMENTS} AND value = $4 ORDER BY position {} LIMIT $5", end.order());
    let rows = db.sql.query(&sql, &[&list.key, &list.head, &list.tail, value, &count]).await?;
    Ok(rows.iter().map(|row| row.integer(0)).collect())
}

async fn append(db: &mut Keyspace, list: &mut Entry, end: End, values: &[Bytes]) -> Result<()> {
    for value in values {
        let bound = end.choose(&mut list.head, &mut list.tail);
        *bound += end.choose(-STEP, STEP);
        db.sql.queue(INSERT, &[&list.key, bound, value]);
        db.sql.flush_if_full().await?;
    }
    list.count += values.len() as i64;
    Ok(())
}

/// Removes up to `count` elements from one end, and returns their values.
async fn take(db: &mut Keyspace, list: &mut Entry, end: End, count: i64) -> Result<Vec<Bytes>> {
    let rows = if count > 0 { read(db, list, end, 0, count).await? } else { Vec::new() };
    if let Some(last) = rows.last().map(|row| row.integer(0)) {
        let (low, high) = end.choose((list.head, last), (last, list.tail));
        db.sql.queue(&format!("DELETE {ELEMENTS}"), &[&list.key, &low, &high]);
        *end.choose(&mut list.head, &mut list.tail) = last;
        list.count -= rows.len() as i64;
    }
    Ok(rows.iter().map(|row| row.bytes(1)).collect())
}

/// Pops from the first of the keys that exists. Returns that key and the values.
async fn pop_first(db: &mut Keyspace, keys: &[Bytes], end: End, count: i64) -> Result<Option<(Bytes, Vec<Bytes>)>> {
    let Some(mut list) = db.find_first(keys, Kind::List).await? else { return Ok(None) };
    let values = take(db, &mut list, end, count).await?;
    if !values.is_empty() {
        db.save(&list, end.choose("lpop", "rpop"));
    }
    Ok(Some((list.key, values)))
}

pub(super) async fn push(db: &mut Keyspace, mut args: Args<'_>, end: End) -> Result<Reply> {
    let mut list = db.find_or_create(args.next()?, Kind::List).await?;
    append(db, &mut list, end, args.rest).await?;
    db.save(&list, end.choose("lpush", "rpush"));
    Ok(list.count.into())
}

pub(super) async fn push_if_exists(db: &mut Keyspace, args: Args<'_>, end: End) -> Result<Reply> {
    match db.find(&args.rest[0], Kind::List).await? {
        Some(_) => push(db, args, end).await,
        None => Ok(Reply::Integer(0)),
    }
}

pub(super) async fn pop(db: &mut Keyspace, mut args: Args<'_>, end: End) -> Result<Reply> {
    if args.rest.len() > 2 {
        return wrong_arity(args.command);
    }
    let (key, count) = (args.take(1)?, args.pop_count()?);
    let values = pop_first(db, key, end, count.unwrap_or(1)).await?.map(|(_, values)| values);
    Ok(match count {
        Some(_) => values.map_or(Reply::NullArray, Reply::array),
        None => values.and_then(|mut values| values.pop()).into(),
    })
}

pub(super) async fn blocking_pop(db: &mut Keyspace, mut args: Args<'_>, end: End) -> Result<Reply> {
    let (keys, timeout) = (args.take(args.rest.len() - 1)?, timeout(args.next()?)?);
    let popped = pop_first(db, keys, end, 1).await?.map(|(key, mut values)| Reply::pair(key, values.pop()));
    popped.ok_or_else(|| Error::blocked(keys, timeout, Reply::NullArray))
}

pub(super) async fn lmpop(db: &mut Keyspace, mut args: Args<'_>) -> Result<Reply> {
    let seconds = if args.command == "blmpop" { args.optional() } else { None };
    let (keys, is_head, count) = args.multi_pop("LEFT", "RIGHT")?;
    let blocks = seconds.map(|seconds| timeout(seconds)).transpose()?;
    match (pop_first(db, keys, End::head_if(is_head), count).await?, blocks) {
        (Some((key, values)), _) => Ok(Reply::pair(key, Reply::array(values))),
        (None, Some(timeout)) => Err(Error::blocked(keys, timeout, Reply::NullArray)),
        (None, None) => Ok(Reply::NullArray),
    }
}

pub(super) async fn lmove(db: &mut Keyspace, mut args: Args<'_>) -> Result<Reply> {
    let (key, target) = (args.take(1)?, args.next()?);
    let [from, to] = match args.command.ends_with("lmove") {
        true => [args.either("LEFT", "RIGHT")?, args.either("LEFT", "RIGHT")?].map(End::head_if),
        false => [End::Tail, End::Head],
    };
    let blocks = args.optional().map(|seconds| timeout(seconds)).transpose()?;
    let Some(mut source) = db.find_first(key, Kind::List).await? else {
        return blocks.map_or(Ok(Reply::Null), |timeout| Err(Error::blocked(key, timeout, Reply::Null)));
    };
    let mut other = if source.key == target { None } else { Some(db.find_or_create(target, Kind::List).await?) };
    let mut values = take(db, &mut source, from, 1).await?;
    let target = other.as_mut().unwrap_or(&mut source);
    append(db, target, to, &values).await?;
    db.save(target, to.choose("lpush", "rpush"));
    db.save(&source, from.choose("lpop", "rpop"));
    Ok(values.pop().into())
}

pub(super) async fn lrange(db: &mut Keyspace, mut args: Args<'_>) -> Result<Reply> {
    let (key, start, stop) = (args.next()?, args.integer()?, args.integer()?);
    let Some(list) = db.find(key, Kind::List).await? else { return Ok(Reply::Array(Vec::new())) };
    Ok(Reply::array(read_range(db, &list, index_range(start, stop, list.count)).await?.iter().map(|row| row.bytes(1))))
}

pub(super) async fn lindex(db: &mut Keyspace, mut args: Args<'_>) -> Result<Reply> {
    let Some(list) = db.find(args.next()?, Kind::List).await? else { return Ok(Reply::Null) };
    Ok(read_index(db, &list, args.integer()?).await?.map(|row| row.bytes(1)).into())
}

pub(super) async fn lset(db: &mut Keyspace, mut args: Args<'_>) -> Result<Reply> {
    let Some(list) = db.find(args.next()?, Kind::List).await? else { return fail("no such key") };
    let Some(row) = read_index(db, &list, args.integer()?).await? else { return fail("index out of range") };
    db.sql.queue(
        "UPDATE @.list SET value = $3 WHERE key = $1 AND position = $2",
        &[&list.key, &row.integer(0), args.next()?],
    );
    db.save(&list, "lset");
    Ok(OK)
}

pub(super) async fn ltrim(db: &mut Keyspace, mut args: Args<'_>) -> Result<Reply> {
    let (key, start, stop) = (args.next()?, args.integer()?, args.integer()?);
    let Some(mut list) = db.find(key, Kind::List).await? else { return Ok(OK) };
    let kept = index_range(start, stop, list.count);
    for (end, count) in [(End::Head, kept.start), (End::Tail, list.count - kept.end)] {
        take(db, &mut list, end, count).await?;
    }
    db.save(&list, "ltrim");
    Ok(OK)
}

pub(super) async fn lrem(db: &mut Keyspace, mut args: Args<'_>) -> Result<Reply> {
    let (key, count, value) = (args.next()?, args.integer()?, args.next()?);
    let Some(mut list) = db.find(key, Kind::List).await? else { return Ok(Reply::Integer(0)) };
    let (end, limit) = (End::head_if(count >= 0), if count == 0 { i64::MAX } else { count.saturating_abs() });
    let found = search(db, &list, end, value, limit).await?;
    if let (Some(low), Some(high)) = (found.iter().min(), found.iter().max()) {
        db.sql.queue(&format!("DELETE {ELEMENTS} AND value = $4"), &[key, low, high, value]);
        list.count -= found.len() as i64;
        // A list of running jobs shrinks only by this command, so it must tighten the bounds too.
        for end in [End::Head, End::Tail] {
            if let Some(row) = read(db, &list, end, 0, 1).await?.pop() {
                *end.choose(&mut list.head, &mut list.tail) = row.integer(0);
            }
        }
        db.save(&list, "lrem");
    }
    Ok(found.len().into())
}

pub(super) async fn linsert(db: &mut Keyspace, mut args: Args<'_>) -> Result<Reply> {
    let (key, is_before, pivot, value) = (args.next()?, args.either("BEFORE", "AFTER")?, args.next()?, args.next()?);
    let Some(mut list) = db.find(key, Kind::List).await? else { return Ok(Reply::Integer(0)) };
    let Some(pivot) = search(db, &list, End::Head, pivot, 1).await?.pop() else { return Ok(Reply::Integer(-1)) };
    let side = End::head_if(is_before);
    let beyond = side.choose(Entry { tail: pivot - 1, ..list.clone() }, Entry { head: pivot + 1, ..list.clone() });
    let inward = End::head_if(!is_before);
    match read(db, &beyond, inward, 0, 1).await?.pop().map(|neighbour| neighbour.integer(0)) {
        Some(neighbour) if neighbour.abs_diff(pivot) > 1 => {
            db.sql.queue(INSERT, &[key, &neighbour.midpoint(pivot), value]);
            list.count += 1;
        }
        // There is no gap, so the elements on that side are pushed again.
        _ => {
            let count =
                db.sql.integer(&format!("SELECT count(*) {ELEMENTS}"), &[key, &beyond.head, &beyond.tail]).await?;
            let mut values = take(db, &mut list, side, count).await?;
            values.push(value.clone());
            values.reverse();
            append(db, &mut list, side, &values).await?;
        }
    }
    db.save(&list, "linsert");
    Ok(list.count.into())
}

pub(super) async fn lpos(db: &mut Keyspace, mut args: Args<'_>) -> Result<Reply> {
    let (key, value, mut rank, mut count, mut length_max) = (args.next()?, args.next()?, 1, None, 0);
    while let Some(option) = args.keyword() {
        match option.as_str() {
            "RANK" => rank = args.integer()?,
            "COUNT" => count = Some(args.at_least(0, "COUNT can't be negative")?),
            "MAXLEN" => length_max = args.at_least(0, "MAXLEN can't be negative")?,
            _ => return fail(SYNTAX),
        }
        let zero = "RANK can't be zero: use 1 to start from the first match, 2 from the second ... or use negative to \
                    start from the end of the list";
        ensure(rank != 0, zero)?;
    }
    let (end, mut indexes) = (End::head_if(rank > 0), Vec::new());
    if let Some(list) = db.find(key, Kind::List).await? {
        let unless_zero = |limit| if limit == 0 { i64::MAX } else { limit };
        let skipped = rank.saturating_abs() - 1;
        let found = search(db, &list, end, value, skipped.saturating_add(count.map_or(1, unless_zero))).await?;
        let (mut from, mut distance) = (end.choose(list.head, list.tail), 0);
        for position in found.into_iter().skip(skipped as usize) {
            let (low, high) = (from.min(position), from.max(position));
            distance += db.sql.integer(&format!("SELECT count(*) {ELEMENTS}"), &[key, &low, &high]).await? - 1;
            if distance >= unless_zero(length_max) {
                break;
            }
            indexes.push(end.choose(distance, list.count - 1 - distance));
            from = position;
        }
    }
    Ok(if count.is_some() { Reply::array(indexes) } else { indexes.pop().into() })
}
