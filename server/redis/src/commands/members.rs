//! What hashes, sets and sorted sets share. Each member is a row with a name and a value, which for a set is a random
//! number. Rows are returned with these two columns.

use bytes::Bytes;
use rand::seq::{IndexedRandom, SliceRandom};
use sha2::{Digest, Sha256};

use crate::args::Args;
use crate::error::{Result, ensure};
use crate::keyspace::{Entry, Keyspace, Kind};
use crate::reply::Reply;
use crate::sql::{Param, Row};

/// A collection of up to this size is read whole for a scan or a random choice.
pub(super) const SMALL_COUNT: i64 = 128;
const INDEXED_BYTES: usize = 1024;
const REPEATED_CHOICES_MAX: i64 = 1 << 20;

/// Returns the form of a name in the primary key. Index keys are limited, so a long name ends in its digest.
pub(super) fn indexed(name: &Bytes) -> Bytes {
    match name.len() {
        ..=INDEXED_BYTES => name.clone(),
        _ => [&name[..INDEXED_BYTES], &Sha256::digest(name)[..]].concat().into(),
    }
}

pub(super) fn name_column(kind: Kind) -> &'static str {
    if kind == Kind::Hash { "field" } else { "member" }
}

/// Returns the query for all members of the key `$1`.
pub(super) fn select(kind: Kind) -> &'static str {
    match kind {
        Kind::Hash => "SELECT coalesce(long_field, field), value FROM @.hash WHERE key = $1",
        Kind::Set => "SELECT coalesce(long_member, member), shuffle FROM @.set WHERE key = $1",
        _ => "SELECT coalesce(long_member, member), score FROM @.zset WHERE key = $1",
    }
}

pub(super) async fn read_all(db: &mut Keyspace, entry: &Entry) -> Result<Vec<Row>> {
    db.sql.query(&format!("{} ORDER BY {}", select(entry.kind), name_column(entry.kind)), &[&entry.key]).await
}

pub(super) async fn read(db: &mut Keyspace, entry: Option<&Entry>, name: &Bytes) -> Result<Option<Row>> {
    let Some(entry) = entry.filter(|entry| entry.count > 0) else { return Ok(None) };
    db.sql
        .first(&format!("{} AND {} = $2", select(entry.kind), name_column(entry.kind)), &[&entry.key, &indexed(name)])
        .await
}

/// Adds a member unless it exists, and returns whether it is new.
pub(super) async fn insert(db: &mut Keyspace, entry: &mut Entry, name: &Bytes, value: &dyn Param) -> Result<bool> {
    let sql = format!("INSERT INTO @.{} VALUES ($1, $2, $3, $4) ON CONFLICT DO NOTHING", entry.kind.name());
    let long_name = (name.len() > INDEXED_BYTES).then(|| name.clone());
    let inserted = db.sql.execute(&sql, &[&entry.key, &indexed(name), &long_name, value]).await?;
    entry.count += inserted;
    Ok(inserted > 0)
}

/// Removes a member, and returns whether it existed.
pub(super) async fn delete(db: &mut Keyspace, entry: &mut Entry, name: &Bytes) -> Result<bool> {
    let sql = format!("DELETE FROM @.{} WHERE key = $1 AND {} = $2", entry.kind.name(), name_column(entry.kind));
    let deleted = db.sql.execute(&sql, &[&entry.key, &indexed(name)]).await?;
    entry.count -= deleted;
    Ok(deleted > 0)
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
        delete(db, &mut entry, &name).await?;
    }
    if entry.count < before {
        db.save(&entry, event);
    }
    Ok(before - entry.count)
}

/// Replaces a key of any type with a set or a sorted set. Returns the number of members.
pub(super) async fn store(db: &mut Keyspace, target: Entry, members: Vec<(Bytes, f64)>, event: &str) -> Result<Reply> {
    if db.find_any(&target.key).await?.is_some() {
        db.delete(&target.key);
        if members.is_empty() {
            db.event('g', "del", &target.key);
        }
    }
    if !members.is_empty() {
        let mut entry = db.create(target);
        for (name, score) in &members {
            let value = if entry.kind == Kind::Set { rand::random() } else { *score };
            insert(db, &mut entry, name, &value).await?;
        }
        db.save(&entry, event);
    }
    Ok(members.len().into())
}

/// Returns up to `count` distinct members at random.
pub(super) async fn sample(db: &mut Keyspace, entry: &Entry, count: i64) -> Result<Vec<Row>> {
    let (select, key, is_large) = (select(entry.kind), &entry.key, entry.count > SMALL_COUNT);
    let mut rows = if is_large && entry.kind == Kind::Set {
        // The gaps between the random numbers differ. Choosing among several neighbours evens that out.
        let (start, wanted) = (rand::random::<f64>(), count.max(16));
        let after = format!("{select} AND shuffle >= $2 ORDER BY shuffle LIMIT $3");
        let before = format!("{select} AND shuffle < $2 ORDER BY shuffle LIMIT $3");
        let mut rows = db.sql.query(&after, &[key, &start, &wanted]).await?;
        rows.extend(db.sql.query(&before, &[key, &start, &(wanted - rows.len() as i64)]).await?);
        rows
    } else if is_large {
        db.sql.query(&format!("{select} ORDER BY random() LIMIT $2"), &[key, &count]).await?
    } else {
        read_all(db, entry).await?
    };
    rows.shuffle(&mut rand::rng());
    rows.truncate(count as usize);
    Ok(rows)
}

/// Returns the names of the rows, or pairs of names and values.
pub(super) fn reply(kind: Kind, rows: &[Row], with_values: bool) -> Reply {
    let value = |row: &Row| if kind == Kind::Hash { row.bytes(1).into() } else { row.float(1).into() };
    match with_values {
        true => Reply::Pairs(rows.iter().flat_map(|row| [row.bytes(0).into(), value(row)]).collect()),
        false => Reply::array(rows.iter().map(|row| row.bytes(0))),
    }
}

pub(super) async fn count(db: &mut Keyspace, mut args: Args<'_>, kind: Kind) -> Result<Reply> {
    Ok(db.find(args.next()?, kind).await?.map_or(0, |entry| entry.count).into())
}

pub(super) async fn get(
    db: &mut Keyspace,
    mut args: Args<'_>,
    kind: Kind,
    show: fn(Option<Row>) -> Reply,
) -> Result<Reply> {
    let entry = db.find(args.next()?, kind).await?;
    read(db, entry.as_ref(), args.next()?).await.map(show)
}

pub(super) async fn get_many(
    db: &mut Keyspace,
    mut args: Args<'_>,
    kind: Kind,
    show: fn(Option<Row>) -> Reply,
) -> Result<Reply> {
    let (entry, mut replies) = (db.find(args.next()?, kind).await?, Vec::new());
    for name in args.rest {
        replies.push(show(read(db, entry.as_ref(), name).await?));
    }
    Ok(Reply::Array(replies))
}

pub(super) async fn list(
    db: &mut Keyspace,
    mut args: Args<'_>,
    kind: Kind,
    columns: &[usize],
    wrap: fn(Vec<Reply>) -> Reply,
) -> Result<Reply> {
    let Some(entry) = db.find(args.next()?, kind).await? else { return Ok(wrap(Vec::new())) };
    let rows = read_all(db, &entry).await?;
    Ok(wrap(rows.iter().flat_map(|row| columns.iter().map(|column| row.bytes(*column).into())).collect()))
}

pub(super) async fn remove(db: &mut Keyspace, mut args: Args<'_>, kind: Kind) -> Result<Reply> {
    let Some(entry) = db.find(args.next()?, kind).await? else { return Ok(Reply::Integer(0)) };
    Ok(delete_all(db, entry, args.rest.iter().cloned(), args.command).await?.into())
}

pub(super) async fn random(db: &mut Keyspace, mut args: Args<'_>, kind: Kind) -> Result<Reply> {
    let key = args.next()?;
    if args.rest.is_empty() {
        let Some(entry) = db.find(key, kind).await? else { return Ok(Reply::Null) };
        return Ok(sample(db, &entry, 1).await?.pop().map(|row| row.bytes(0)).into());
    }
    let count = args.integer()?;
    let with_values =
        kind == Kind::Hash && args.accept("WITHVALUES") || kind == Kind::SortedSet && args.accept("WITHSCORES");
    args.end()?;
    ensure(count >= -REPEATED_CHOICES_MAX, "value is out of range")?;
    let rows = match db.find(key, kind).await? {
        None => Vec::new(),
        Some(entry) if count >= 0 => sample(db, &entry, count).await?,
        Some(entry) => {
            let all = read_all(db, &entry).await?;
            (count..0).filter_map(|_| all.choose(&mut rand::rng()).cloned()).collect()
        }
    };
    Ok(reply(kind, &rows, with_values))
}
