//! Sorted sets: adding, ranking and popping. `ranges` has the commands on ranges.

use bytes::Bytes;

use super::lists::End;
use super::{members, ranges};
use crate::args::{Args, float, timeout};
use crate::error::{Error, Result, SYNTAX, ensure, fail};
use crate::keyspace::{Entry, Keyspace, Kind};
use crate::reply::Reply;
use crate::sql::Row;

pub(super) fn score(row: Option<Row>) -> Reply {
    row.map(|row| row.float(1)).into()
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
        match members::read(db, Some(&entry), name).await?.map(|row| row.float(1)) {
            None if xx => continue,
            None => added += i64::from(members::insert(db, &mut entry, name, &score).await?),
            Some(_) if nx => continue,
            Some(old) => {
                score = if increments { old + score } else { score };
                ensure(!score.is_nan(), "resulting score is not a number (NaN)")?;
                if gt && score <= old || lt && score >= old {
                    continue;
                }
                if score != old {
                    let sql = "UPDATE @.zset SET score = $3 WHERE key = $1 AND member = $2";
                    db.sql.queue(sql, &[key, &members::indexed(name), &score]);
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
    let entry = db.find(key, Kind::SortedSet).await?;
    let Some(row) = members::read(db, entry.as_ref(), name).await? else { return Ok(Reply::Null) };
    let sign = from.choose("<", ">");
    let sql =
        format!("SELECT count(*) FROM @.zset WHERE key = $1 AND score {sign}= $2 AND (score, member) {sign} ($2, $3)");
    Ok(db.sql.integer(&sql, &[key, &row.float(1), &members::indexed(name)]).await?.into())
}

/// Pops from the first of the keys that exists. Returns that key and the members.
async fn pop_first(db: &mut Keyspace, keys: &[Bytes], end: End, count: i64) -> Result<Option<(Bytes, Vec<Row>)>> {
    let Some(entry) = db.find_first(keys, Kind::SortedSet).await? else { return Ok(None) };
    let (key, rows) = (entry.key.clone(), ranges::read_ranks(db, &entry.key, end, 0, count).await?);
    members::delete_all(db, entry, rows.iter().map(|row| row.bytes(0)), end.choose("zpopmin", "zpopmax")).await?;
    Ok(Some((key, rows)))
}

fn flatten(rows: &[Row]) -> impl Iterator<Item = Reply> {
    rows.iter().flat_map(|row| [row.bytes(0).into(), row.float(1).into()])
}

pub(super) async fn pop(db: &mut Keyspace, mut args: Args<'_>, end: End) -> Result<Reply> {
    ensure(args.rest.len() <= 2, SYNTAX)?;
    let (key, count) = (args.take(1)?, args.pop_count()?);
    let (_, rows) = pop_first(db, key, end, count.unwrap_or(1)).await?.unwrap_or_default();
    Ok(if count.is_some() { Reply::Pairs(flatten(&rows).collect()) } else { Reply::array(flatten(&rows)) })
}

pub(super) async fn blocking_pop(db: &mut Keyspace, mut args: Args<'_>, end: End) -> Result<Reply> {
    let (keys, timeout) = (args.take(args.rest.len() - 1)?, timeout(args.next()?)?);
    let (key, rows) =
        pop_first(db, keys, end, 1).await?.ok_or_else(|| Error::blocked(keys, timeout, Reply::NullArray))?;
    Ok(Reply::array([Reply::Bulk(key)].into_iter().chain(flatten(&rows))))
}

pub(super) async fn zmpop(db: &mut Keyspace, mut args: Args<'_>) -> Result<Reply> {
    let seconds = if args.command == "bzmpop" { args.optional() } else { None };
    let (keys, is_lowest, count) = args.multi_pop("MIN", "MAX")?;
    let blocks = seconds.map(|seconds| timeout(seconds)).transpose()?;
    let Some((key, rows)) = pop_first(db, keys, End::head_if(is_lowest), count).await? else {
        return blocks.map_or(Ok(Reply::NullArray), |timeout| Err(Error::blocked(keys, timeout, Reply::NullArray)));
    };
    Ok(Reply::pair(key, Reply::array(rows.iter().map(|row| Reply::pair(row.bytes(0), row.float(1))))))
}
