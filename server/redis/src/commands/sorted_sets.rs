//! Sorted sets: adding, ranking and popping. `ranges` has the commands on ranges.

use bytes::Bytes;

use super::ranges;
use crate::args::{Args, float, timeout};
use crate::error::{Error, Result, SYNTAX, ensure, fail};
use crate::keyspace::{Entry, Keyspace, Kind};
use crate::reply::Reply;
use crate::store::{End, Member};

pub(super) fn score(member: Option<Member>) -> Reply {
    member.map(|member| member.score).into()
}

pub(super) async fn zadd(db: &mut Keyspace, mut args: Args<'_>) -> Result<Reply> {
    let key = args.next()?;
    let [nx, xx, gt, lt, counts_changes, incr] = args.flags(["NX", "XX", "GT", "LT", "CH", "INCR"]);
    let (increments, pairs) = (incr || args.command == "zincrby", args.pairs().or_else(|_| fail(SYNTAX))?);
    ensure(!(nx && xx), "XX and NX options at the same time are not compatible")?;
    ensure(
        u8::from(gt) + u8::from(lt) + u8::from(nx) <= 1,
        "GT, LT, and/or NX options at the same time are not compatible",
    )?;
    ensure(!increments || pairs.len() == 1, "INCR option supports a single increment-element pair")?;
    let pairs = pairs.iter().map(|[score, name]| Ok((float(score)?, name))).collect::<Result<Vec<_>>>()?;
    let mut entry = match db.find(key, Kind::SortedSet).await? {
        Some(entry) => entry,
        None if xx => return Ok(if increments { Reply::Null } else { Reply::Integer(0) }),
        None => db.create(Entry::new(key, Kind::SortedSet)),
    };
    let (mut added, mut updated, mut last_score) = (0, 0, None);
    for (mut score, name) in pairs {
        match entry.get(db, name).await?.map(|member| member.score) {
            None if xx => continue,
            None => added += i64::from(entry.put(db, &Member::scored(name, score)).await?),
            Some(_) if nx => continue,
            Some(old) => {
                score = if increments { old + score } else { score };
                ensure(!score.is_nan(), "resulting score is not a number (NaN)")?;
                if gt && score <= old || lt && score >= old {
                    continue;
                }
                if score != old {
                    entry.put(db, &Member::scored(name, score)).await?;
                    updated += 1;
                }
            }
        }
        last_score = Some(score);
    }
    if added + updated > 0 {
        db.save(&entry, if increments { "zincr" } else { "zadd" });
    }
    Ok(if increments { last_score.into() } else { (added + i64::from(counts_changes) * updated).into() })
}

pub(super) async fn rank(db: &mut Keyspace, mut args: Args<'_>, from: End) -> Result<Reply> {
    let (key, name) = (args.next()?, args.next()?);
    let Some(entry) = db.find(key, Kind::SortedSet).await? else { return Ok(Reply::Null) };
    let Some(member) = entry.get(db, name).await? else { return Ok(Reply::Null) };
    let rank = entry.rank(db, member.score, name).await?;
    Ok(from.choose(rank, entry.count - 1 - rank).into())
}

/// Pops from the first of the keys that exists. Returns that key and the members.
async fn pop_first(db: &mut Keyspace, keys: &[Bytes], end: End, count: i64) -> Result<Option<(Bytes, Vec<Member>)>> {
    let Some(mut entry) = db.find_first(keys, Kind::SortedSet).await? else { return Ok(None) };
    let ranks = ranges::window(0..entry.count, end, 0, count);
    let popped = ranges::read(db, &entry, ranks, end).await?;
    if !popped.is_empty() {
        for member in &popped {
            entry.remove(db, &member.name).await?;
        }
        db.save(&entry, end.choose("zpopmin", "zpopmax"));
    }
    Ok(Some((entry.key, popped)))
}

fn flatten(members: &[Member]) -> impl Iterator<Item = Reply> {
    members.iter().flat_map(|member| [member.name.clone().into(), member.score.into()])
}

pub(super) async fn pop(db: &mut Keyspace, mut args: Args<'_>, end: End) -> Result<Reply> {
    ensure(args.rest.len() <= 2, SYNTAX)?;
    let (key, count) = (args.take(1)?, args.pop_count()?);
    let (_, members) = pop_first(db, key, end, count.unwrap_or(1)).await?.unwrap_or_default();
    Ok(if count.is_some() { Reply::Pairs(flatten(&members).collect()) } else { Reply::array(flatten(&members)) })
}

pub(super) async fn blocking_pop(db: &mut Keyspace, mut args: Args<'_>, end: End) -> Result<Reply> {
    let (keys, timeout) = (args.take(args.rest.len() - 1)?, timeout(args.next()?)?);
    let (key, members) =
        pop_first(db, keys, end, 1).await?.ok_or_else(|| Error::blocked(keys, timeout, Reply::NullArray))?;
    Ok(Reply::array([Reply::Bulk(key)].into_iter().chain(flatten(&members))))
}

pub(super) async fn zmpop(db: &mut Keyspace, mut args: Args<'_>) -> Result<Reply> {
    let seconds = if args.command == "bzmpop" { args.optional() } else { None };
    let (keys, is_lowest, count) = args.multi_pop("MIN", "MAX")?;
    let blocks = seconds.map(|seconds| timeout(seconds)).transpose()?;
    let Some((key, members)) = pop_first(db, keys, End::head_if(is_lowest), count).await? else {
        return blocks.map_or(Ok(Reply::NullArray), |timeout| Err(Error::blocked(keys, timeout, Reply::NullArray)));
    };
    Ok(Reply::pair(key, Reply::array(members.iter().map(|member| Reply::pair(member.name.clone(), member.score)))))
}
