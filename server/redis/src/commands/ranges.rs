//! Ranges of a sorted set, by rank, score or member.

use bytes::Bytes;

use super::lists::End;
use super::members;
use crate::args::{Args, float, index_range, integer};
use crate::error::{Result, SYNTAX, ensure, fail};
use crate::keyspace::{Entry, Keyspace, Kind};
use crate::reply::Reply;
use crate::sql::{Param, Row};

#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum By {
    Rank,
    Score,
    Member,
}

enum Range {
    Ranks(i64, i64),
    /// A SQL condition with the bounds as `$2` and `$3`.
    Between {
        by: By,
        condition: String,
        low: Box<dyn Param>,
        high: Box<dyn Param>,
    },
}

impl Range {
    fn parse(by: By, low: &Bytes, high: &Bytes) -> Result<Self> {
        if by == By::Rank {
            return Ok(Self::Ranks(integer(low)?, integer(high)?));
        }
        let column = if by == By::Score { "score" } else { "member" };
        // `-` is below the empty member, so it excludes that member as an upper bound.
        let above = if low.starts_with(b"(") { ">" } else { ">=" };
        let below = if high.starts_with(b"(") || high == "-" { "<" } else { "<=" };
        let condition = format!("{column} {above} $2 AND {column} {below} $3");
        Ok(Self::Between { by, condition, low: bound(by, low)?, high: bound(by, high)? })
    }

    /// Returns the members in order from one end. A range of ranks has no offset and limit.
    async fn read(&self, db: &mut Keyspace, entry: &Entry, from: End, (offset, limit): (i64, i64)) -> Result<Vec<Row>> {
        match self {
            Self::Ranks(start, stop) => {
                let range = index_range(*start, *stop, entry.count);
                let (nearest, offset) = End::nearest(&range, entry.count);
                let mut rows =
                    read_ranks(db, &entry.key, End::head_if(nearest == from), offset, range.end - range.start).await?;
                if nearest == End::Tail {
                    rows.reverse();
                }
                Ok(rows)
            }
            Self::Between { .. } if offset < 0 => Ok(Vec::new()),
            Self::Between { by, condition, low, high } => {
                let (select, order) = (members::select(Kind::SortedSet), from.order());
                let scores = if *by == By::Score { format!("score {order}, ") } else { String::new() };
                let sql = format!("{select} AND {condition} ORDER BY {scores}member {order} OFFSET $4 LIMIT $5");
                db.sql.query(&sql, &[&entry.key, &**low, &**high, &offset, &(limit >= 0).then_some(limit)]).await
            }
        }
    }
}

const NO_LIMIT: (i64, i64) = (0, -1);

fn bound(by: By, text: &Bytes) -> Result<Box<dyn Param>> {
    /// Greater than the indexed form of any member.
    static HIGHEST: [u8; 1100] = [0xFF; 1100];
    Ok(match (by, &text[..]) {
        (By::Score, [b'(', score @ ..] | score) => {
            Box::new(float(score).or_else(|_| fail("min or max is not a float"))?)
        }
        (_, b"-") => Box::new(Bytes::new()),
        (_, b"+") => Box::new(Bytes::from_static(&HIGHEST)),
        (_, [b'(' | b'[', ..]) => Box::new(members::indexed(&text.slice(1..))),
        _ => return fail("min or max not valid string range item"),
    })
}

pub(super) async fn read_ranks(db: &mut Keyspace, key: &Bytes, from: End, offset: i64, count: i64) -> Result<Vec<Row>> {
    let (select, order) = (members::select(Kind::SortedSet), from.order());
    db.sql
        .query(&format!("{select} ORDER BY score {order}, member {order} OFFSET $2 LIMIT $3"), &[key, &offset, &count])
        .await
}

/// `by` and `from` are `None` if the command takes them as options.
pub(super) async fn range(
    db: &mut Keyspace,
    mut args: Args<'_>,
    mut by: Option<By>,
    mut from: Option<End>,
) -> Result<Reply> {
    let target = if args.command == "zrangestore" { args.optional() } else { None };
    let (key, first, last, mut with_scores, mut limit) = (args.next()?, args.next()?, args.next()?, false, NO_LIMIT);
    while let Some(option) = args.keyword() {
        match option.as_str() {
            "WITHSCORES" if target.is_none() => with_scores = true,
            "LIMIT" if args.rest.len() >= 2 => limit = (args.integer()?, args.integer()?),
            "REV" if from.is_none() => from = Some(End::Tail),
            "BYSCORE" if by.is_none() => by = Some(By::Score),
            "BYLEX" if by.is_none() => by = Some(By::Member),
            _ => return fail(SYNTAX),
        }
    }
    let (by, from) = (by.unwrap_or(By::Rank), from.unwrap_or(End::Head));
    ensure(
        by != By::Rank || limit.1 == NO_LIMIT.1,
        "syntax error, LIMIT is only supported in combination with either BYSCORE or BYLEX",
    )?;
    ensure(by != By::Member || !with_scores, "syntax error, WITHSCORES not supported in combination with BYLEX")?;
    let range = if by != By::Rank && from == End::Tail {
        Range::parse(by, last, first)
    } else {
        Range::parse(by, first, last)
    }?;
    let rows = match db.find(key, Kind::SortedSet).await? {
        Some(entry) => range.read(db, &entry, from, limit).await?,
        None => Vec::new(),
    };
    let Some(target) = target else { return Ok(members::reply(Kind::SortedSet, &rows, with_scores)) };
    let members = rows.iter().map(|row| (row.bytes(0), row.float(1))).collect();
    members::store(db, Entry::new(target, Kind::SortedSet), members, args.command).await
}

pub(super) async fn count(db: &mut Keyspace, mut args: Args<'_>, by: By) -> Result<Reply> {
    let (key, range) = (args.next()?, Range::parse(by, args.next()?, args.next()?)?);
    let (Some(_), Range::Between { condition, low, high, .. }) = (db.find(key, Kind::SortedSet).await?, range) else {
        return Ok(Reply::Integer(0));
    };
    let sql = format!("SELECT count(*) FROM @.zset WHERE key = $1 AND {condition}");
    Ok(db.sql.integer(&sql, &[key, &*low, &*high]).await?.into())
}

pub(super) async fn remove(db: &mut Keyspace, mut args: Args<'_>, by: By) -> Result<Reply> {
    let (key, range) = (args.next()?, Range::parse(by, args.next()?, args.next()?)?);
    let Some(entry) = db.find(key, Kind::SortedSet).await? else { return Ok(Reply::Integer(0)) };
    let rows = range.read(db, &entry, End::Head, NO_LIMIT).await?;
    Ok(members::delete_all(db, entry, rows.iter().map(|row| row.bytes(0)), args.command).await?.into())
}
