//! What hashes, sets and sorted sets share.

use bytes::Bytes;

use crate::args::Args;
use crate::error::{Result, ensure};
use crate::keyspace::{Entry, Keyspace, Kind};
use crate::reply::Reply;
use crate::store::Member;

/// How many members of a scan cost as much as one lookup.
pub(super) const LOOKUP_COST: i64 = 16;
const REPEATED_CHOICES_MAX: i64 = 1 << 20;

pub(super) async fn read(db: &mut Keyspace, entry: Option<&Entry>, name: &[u8]) -> Result<Option<Member>> {
    let Some(entry) = entry else { return Ok(None) };
    entry.get(db, name).await
}

/// Removes members and saves the key. Returns how many existed.
pub(super) async fn delete_all(
    db: &mut Keyspace,
    mut entry: Entry,
    names: impl Iterator<Item = Bytes>,
    event: &str,
) -> Result<i64> {
    let before = entry.count;
    for name in names {
        entry.remove(db, &name).await?;
    }
    if entry.count < before {
        db.save(&entry, event);
    }
    Ok(before - entry.count)
}

/// Deletes the target of a command that stores `count` members. Returns the new key, unless it would be empty.
pub(super) async fn replace(db: &mut Keyspace, target: Entry, count: usize) -> Result<Option<Entry>> {
    if db.find_any(&target.key).await?.is_some() {
        db.delete(&target.key);
        if count == 0 {
            db.event('g', "del", &target.key);
        }
    }
    Ok((count > 0).then(|| db.create(target)))
}

/// Replaces a key of any type with a set or a sorted set. Returns the number of members.
pub(super) async fn store(db: &mut Keyspace, target: Entry, members: Vec<(Bytes, f64)>, event: &str) -> Result<Reply> {
    if let Some(mut entry) = replace(db, target, members.len()).await? {
        for (name, score) in &members {
            entry.put(db, &Member::scored(name, *score)).await?;
            tokio::task::coop::consume_budget().await;
        }
        db.save(&entry, event);
    }
    Ok(members.len().into())
}

/// Returns up to `count` distinct members at random. A negative count allows repetitions.
pub(super) async fn sample(db: &mut Keyspace, entry: &Entry, count: i64) -> Result<Vec<Member>> {
    let ranks: Vec<usize> = match entry.count as usize {
        0 => return Ok(Vec::new()),
        _ if count >= entry.count => return entry.all(db).await,
        length if count < 0 => (count..0).map(|_| rand::random_range(0..length)).collect(),
        length => rand::seq::index::sample(&mut rand::rng(), length, count as usize).into_vec(),
    };
    if ranks.len() as i64 * LOOKUP_COST > entry.count {
        let all = entry.all(db).await?;
        return Ok(ranks.iter().filter_map(|rank| all.get(*rank).cloned()).collect());
    }
    let mut chosen = Vec::new();
    for rank in ranks {
        chosen.extend(entry.range(db, rank as i64..rank as i64 + 1).await?);
    }
    Ok(chosen)
}

/// Returns the names of the members, or pairs of names and values.
pub(super) fn reply(kind: Kind, members: Vec<Member>, with_values: bool) -> Reply {
    let pair = |Member { name, value, score }| {
        [Reply::Bulk(name), if kind == Kind::Hash { Reply::Bulk(value) } else { Reply::Double(score) }]
    };
    match with_values {
        true => Reply::Pairs(members.into_iter().flat_map(pair).collect()),
        false => Reply::array(members.into_iter().map(|member| member.name)),
    }
}

pub(super) async fn count(db: &mut Keyspace, mut args: Args<'_>, kind: Kind) -> Result<Reply> {
    Ok(db.find(args.next()?, kind).await?.map_or(0, |entry| entry.count).into())
}

pub(super) async fn get(
    db: &mut Keyspace,
    mut args: Args<'_>,
    kind: Kind,
    show: fn(Option<Member>) -> Reply,
) -> Result<Reply> {
    let entry = db.find(args.next()?, kind).await?;
    read(db, entry.as_ref(), args.next()?).await.map(show)
}

pub(super) async fn get_many(
    db: &mut Keyspace,
    mut args: Args<'_>,
    kind: Kind,
    show: fn(Option<Member>) -> Reply,
) -> Result<Reply> {
    let (entry, mut replies) = (db.find(args.next()?, kind).await?, Vec::new());
    for name in args.rest {
        replies.push(show(read(db, entry.as_ref(), name).await?));
    }
    Ok(Reply::Array(replies))
}

pub(super) async fn list<const N: usize>(
    db: &mut Keyspace,
    mut args: Args<'_>,
    kind: Kind,
    parts: fn(Member) -> [Bytes; N],
    wrap: fn(Vec<Reply>) -> Reply,
) -> Result<Reply> {
    let Some(entry) = db.find(args.next()?, kind).await? else { return Ok(wrap(Vec::new())) };
    Ok(wrap(entry.all(db).await?.into_iter().flat_map(parts).map(Reply::Bulk).collect()))
}

pub(super) async fn remove(db: &mut Keyspace, mut args: Args<'_>, kind: Kind) -> Result<Reply> {
    let Some(entry) = db.find(args.next()?, kind).await? else { return Ok(Reply::Integer(0)) };
    Ok(delete_all(db, entry, args.rest.iter().cloned(), args.command).await?.into())
}

pub(super) async fn random(db: &mut Keyspace, mut args: Args<'_>, kind: Kind) -> Result<Reply> {
    let key = args.next()?;
    if args.rest.is_empty() {
        let Some(entry) = db.find(key, kind).await? else { return Ok(Reply::Null) };
        return Ok(sample(db, &entry, 1).await?.pop().map(|member| member.name).into());
    }
    let count = args.integer()?;
    let with_values =
        kind == Kind::Hash && args.accept("WITHVALUES") || kind == Kind::SortedSet && args.accept("WITHSCORES");
    args.end()?;
    ensure(count >= -REPEATED_CHOICES_MAX, "value is out of range")?;
    let Some(entry) = db.find(key, kind).await? else { return Ok(Reply::Array(Vec::new())) };
    Ok(reply(kind, sample(db, &entry, count).await?, with_values))
}
