//! Ranges of a sorted set, by rank, score or member.

use std::ops::Range;

use bytes::Bytes;

use super::members;
use crate::args::{Args, float, index_range, integer};
use crate::error::{Result, SYNTAX, ensure, fail};
use crate::keyspace::{Entry, Keyspace, Kind};
use crate::reply::Reply;
use crate::store::{End, Member};

#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum By {
    Rank,
    Score,
    Member,
}

/// A position between two members.
enum Bound {
    Start,
    End,
    Score { score: f64, is_after: bool },
    BeforeName(Vec<u8>),
}

impl Bound {
    fn parse(by: By, text: &[u8], is_upper: bool) -> Result<Self> {
        let is_after = text.starts_with(b"(") != is_upper;
        Ok(match (by, text) {
            (By::Score, [b'(', score @ ..] | score) => {
                Self::Score { score: float(score).or_else(|_| fail("min or max is not a float"))?, is_after }
            }
            (_, b"-") => Self::Start,
            (_, b"+") => Self::End,
            (_, [b'(' | b'[', name @ ..]) => {
                Self::BeforeName(name.iter().copied().chain(is_after.then_some(0)).collect())
            }
            _ => return fail("min or max not valid string range item"),
        })
    }

    /// Counts the members before the position.
    async fn rank(&self, db: &mut Keyspace, entry: &Entry) -> Result<i64> {
        match self {
            Self::Start => Ok(0),
            Self::End => Ok(entry.count),
            Self::Score { score, is_after } => entry.rank_of_score(db, *score, *is_after).await,
            Self::BeforeName(name) => rank_of_name(db, entry, name).await,
        }
    }
}

/// Bisects the ranks. The result is meaningful if names ascend with them, as they do when all scores are equal.
async fn rank_of_name(db: &mut Keyspace, entry: &Entry, name: &[u8]) -> Result<i64> {
    let (mut low, mut high) = (0_i64, entry.count);
    while low < high {
        let middle = low.midpoint(high);
        match entry.range(db, middle..middle + 1).await?.pop() {
            Some(member) if member.name[..] < *name => low = middle + 1,
            _ => high = middle,
        }
    }
    Ok(low)
}

enum Bounds {
    Ranks(i64, i64),
    Between(Bound, Bound),
}

impl Bounds {
    fn parse(by: By, low: &Bytes, high: &Bytes) -> Result<Self> {
        Ok(match by {
            By::Rank => Self::Ranks(integer(low)?, integer(high)?),
            _ => Self::Between(Bound::parse(by, low, false)?, Bound::parse(by, high, true)?),
        })
    }

    /// Returns the selected ranks, counted from the lowest member. A range of ranks has no offset and limit.
    async fn ranks(
        &self,
        db: &mut Keyspace,
        entry: &Entry,
        from: End,
        (offset, limit): (i64, i64),
    ) -> Result<Range<i64>> {
        Ok(match self {
            Self::Ranks(start, stop) => {
                let range = index_range(*start, *stop, entry.count);
                window(0..entry.count, from, range.start, range.end - range.start)
            }
            Self::Between(..) if offset < 0 => 0..0,
            Self::Between(low, high) => {
                window(low.rank(db, entry).await?..high.rank(db, entry).await?, from, offset, limit)
            }
        })
    }
}

const NO_LIMIT: (i64, i64) = (0, -1);

/// Skips `offset` ranks at one end, and keeps the next `limit`. A negative limit keeps all.
pub(super) fn window(ranks: Range<i64>, from: End, offset: i64, limit: i64) -> Range<i64> {
    let length = (ranks.end - ranks.start).max(0);
    let near = offset.min(length);
    let far = if limit < 0 { length } else { near.saturating_add(limit).min(length) };
    from.choose(ranks.start + near..ranks.start + far, ranks.end - far..ranks.end - near)
}

/// Returns members in order from one end.
pub(super) async fn read(db: &mut Keyspace, entry: &Entry, ranks: Range<i64>, from: End) -> Result<Vec<Member>> {
    let mut members = entry.range(db, ranks).await?;
    if from == End::Tail {
        members.reverse();
    }
    Ok(members)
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
        Bounds::parse(by, last, first)
    } else {
        Bounds::parse(by, first, last)
    }?;
    let found = match db.find(key, Kind::SortedSet).await? {
        Some(entry) => {
            let ranks = range.ranks(db, &entry, from, limit).await?;
            read(db, &entry, ranks, from).await?
        }
        None => Vec::new(),
    };
    let Some(target) = target else { return Ok(members::reply(Kind::SortedSet, found, with_scores)) };
    let members = found.into_iter().map(|member| (member.name, member.score)).collect();
    members::store(db, Entry::new(target, Kind::SortedSet), members, args.command).await
}

pub(super) async fn count(db: &mut Keyspace, mut args: Args<'_>, by: By) -> Result<Reply> {
    let (key, range) = (args.next()?, Bounds::parse(by, args.next()?, args.next()?)?);
    let Some(entry) = db.find(key, Kind::SortedSet).await? else { return Ok(Reply::Integer(0)) };
    let ranks = range.ranks(db, &entry, End::Head, NO_LIMIT).await?;
    Ok((ranks.end - ranks.start).into())
}

pub(super) async fn remove(db: &mut Keyspace, mut args: Args<'_>, by: By) -> Result<Reply> {
    let (key, range) = (args.next()?, Bounds::parse(by, args.next()?, args.next()?)?);
    let Some(mut entry) = db.find(key, Kind::SortedSet).await? else { return Ok(Reply::Integer(0)) };
    let ranks = range.ranks(db, &entry, End::Head, NO_LIMIT).await?;
    if !ranks.is_empty() {
        entry.remove_range(db, ranks.clone()).await?;
        db.save(&entry, args.command);
    }
    Ok((ranks.end - ranks.start).into())
}
