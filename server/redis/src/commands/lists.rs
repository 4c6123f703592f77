//! Lists. Elements are ordered by positions with gaps, so that inserting or removing one renumbers no others.

use bytes::Bytes;

use crate::args::{Args, index_range, timeout};
use crate::error::{Error, Result, SYNTAX, ensure, fail, wrong_arity};
use crate::keyspace::{Entry, Keyspace, Kind};
use crate::reply::{OK, Reply};
use crate::store::{End, Member, PAGE_MEMBERS};

async fn read_index(db: &mut Keyspace, list: &Entry, index: i64) -> Result<Option<Member>> {
    Ok(list.range(db, index_range(index, index, list.count)).await?.pop())
}

/// Returns the indexes of the first `count` elements with this value, among the first `length` from one end.
async fn search(
    db: &mut Keyspace,
    list: &Entry,
    (end, length): (End, i64),
    value: &Bytes,
    count: i64,
) -> Result<Vec<i64>> {
    let (length, mut found) = (length.min(list.count), Vec::new());
    for near in (0..length).step_by(PAGE_MEMBERS as usize) {
        let far = length.min(near + PAGE_MEMBERS);
        let (page, before) = (end.choose(near..far, list.count - far..list.count - near), found.len());
        let values: Vec<Bytes> = list.values(db, page.clone()).await?;
        found.extend(page.zip(values).filter(|(_, element)| element == value).map(|(index, _)| index));
        if end == End::Tail {
            found[before..].reverse();
        }
        if found.len() as i64 >= count {
            break;
        }
    }
    found.truncate(count as usize);
    Ok(found)
}

/// Removes up to `count` elements from one end, and returns their values.
async fn take(db: &mut Keyspace, list: &mut Entry, end: End, count: i64) -> Result<Vec<Bytes>> {
    let ranks = end.choose(0..count, list.count - count..list.count);
    let mut values: Vec<Bytes> = list.values(db, ranks.clone()).await?;
    list.remove_range(db, ranks).await?;
    if end == End::Tail {
        values.reverse();
    }
    Ok(values)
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
    list.push(db, end, args.rest).await?;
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
    target.push(db, to, &values).await?;
    db.save(target, to.choose("lpush", "rpush"));
    db.save(&source, from.choose("lpop", "rpop"));
    Ok(values.pop().into())
}

pub(super) async fn lrange(db: &mut Keyspace, mut args: Args<'_>) -> Result<Reply> {
    let (key, start, stop) = (args.next()?, args.integer()?, args.integer()?);
    let Some(list) = db.find(key, Kind::List).await? else { return Ok(Reply::Array(Vec::new())) };
    list.packed_values(db, index_range(start, stop, list.count)).await
}

pub(super) async fn lindex(db: &mut Keyspace, mut args: Args<'_>) -> Result<Reply> {
    let Some(list) = db.find(args.next()?, Kind::List).await? else { return Ok(Reply::Null) };
    Ok(read_index(db, &list, args.integer()?).await?.map(|element| element.value).into())
}

pub(super) async fn lset(db: &mut Keyspace, mut args: Args<'_>) -> Result<Reply> {
    let Some(mut list) = db.find(args.next()?, Kind::List).await? else { return fail("no such key") };
    let Some(old) = read_index(db, &list, args.integer()?).await? else { return fail("index out of range") };
    list.put(db, &Member::field(&old.name, args.next()?)).await?;
    db.save(&list, "lset");
    Ok(OK)
}

pub(super) async fn ltrim(db: &mut Keyspace, mut args: Args<'_>) -> Result<Reply> {
    let (key, start, stop) = (args.next()?, args.integer()?, args.integer()?);
    let Some(mut list) = db.find(key, Kind::List).await? else { return Ok(OK) };
    let kept = index_range(start, stop, list.count);
    list.remove_range(db, kept.end..i64::MAX).await?;
    list.remove_range(db, 0..kept.start).await?;
    db.save(&list, "ltrim");
    Ok(OK)
}

pub(super) async fn lrem(db: &mut Keyspace, mut args: Args<'_>) -> Result<Reply> {
    let (key, count, value) = (args.next()?, args.integer()?, args.next()?);
    let Some(mut list) = db.find(key, Kind::List).await? else { return Ok(Reply::Integer(0)) };
    let (end, limit) = (End::head_if(count >= 0), if count == 0 { i64::MAX } else { count.saturating_abs() });
    let mut found = search(db, &list, (end, list.count), value, limit).await?;
    found.sort_unstable();
    for run in found.chunk_by(|index, next| index + 1 == *next).rev() {
        list.remove_range(db, run[0]..run[0] + run.len() as i64).await?;
    }
    if !found.is_empty() {
        db.save(&list, "lrem");
    }
    Ok(found.len().into())
}

pub(super) async fn linsert(db: &mut Keyspace, mut args: Args<'_>) -> Result<Reply> {
    let (key, is_before, pivot, value) = (args.next()?, args.either("BEFORE", "AFTER")?, args.next()?, args.next()?);
    let Some(mut list) = db.find(key, Kind::List).await? else { return Ok(Reply::Integer(0)) };
    let Some(pivot) = search(db, &list, (End::Head, list.count), pivot, 1).await?.pop() else {
        return Ok(Reply::Integer(-1));
    };
    let index = pivot + i64::from(!is_before);
    match &list.range(db, index - 1..index + 1).await?[..] {
        [left, right] if left.position().abs_diff(right.position()) > 1 => {
            list.put(db, &Member::element(left.position().midpoint(right.position()), value)).await?;
        }
        // There is no gap, so the elements on the shorter side are pushed again.
        _ => {
            let (side, count) = (End::head_if(index <= list.count - index), index.min(list.count - index));
            let mut values = take(db, &mut list, side, count).await?;
            values.push(value.clone());
            values.reverse();
            list.push(db, side, &values).await?;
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
        let wanted = skipped.saturating_add(count.map_or(1, unless_zero));
        let found = search(db, &list, (end, unless_zero(length_max)), value, wanted).await?;
        indexes.extend(found.into_iter().skip(skipped as usize));
    }
    Ok(if count.is_some() { Reply::array(indexes) } else { indexes.pop().into() })
}
