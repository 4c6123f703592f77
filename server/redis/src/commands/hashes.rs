//! Writes to hashes. `members` has the reads.

use bytes::Bytes;

use super::members;
use super::strings::{add_decimals, add_integers};
use crate::args::{Args, float, integer};
use crate::error::{Result, ensure, fail};
use crate::keyspace::{Entry, Keyspace, Kind};
use crate::reply::{OK, Reply};
use crate::sql::Row;

pub(super) fn value(row: Option<Row>) -> Reply {
    row.map(|row| row.bytes(1)).into()
}

pub(super) fn value_length(row: Option<Row>) -> Reply {
    row.map_or(0, |row| row.bytes(1).len()).into()
}

async fn put(db: &mut Keyspace, entry: &mut Entry, field: &Bytes, value: &Bytes) -> Result<()> {
    if !members::insert(db, entry, field, value).await? {
        let sql = "UPDATE @.hash SET value = $3 WHERE key = $1 AND field = $2";
        db.sql.queue(sql, &[&entry.key, &members::indexed(field), value]);
    }
    Ok(())
}

pub(super) async fn hset(db: &mut Keyspace, mut args: Args<'_>) -> Result<Reply> {
    let (key, pairs) = (args.next()?, args.pairs()?);
    let mut entry = db.find_or_create(key, Kind::Hash).await?;
    let before = entry.count;
    for [field, value] in pairs {
        put(db, &mut entry, field, value).await?;
    }
    db.save(&entry, "hset");
    Ok(if args.command == "hmset" { OK } else { (entry.count - before).into() })
}

pub(super) async fn hsetnx(db: &mut Keyspace, mut args: Args<'_>) -> Result<Reply> {
    let mut entry = db.find_or_create(args.next()?, Kind::Hash).await?;
    let is_new = members::insert(db, &mut entry, args.next()?, args.next()?).await?;
    if is_new {
        db.save(&entry, "hset");
    }
    Ok(is_new.into())
}

/// Returns the hash and the value of a counter. Adding to a new counter cannot fail, so no empty hash remains.
async fn counter(db: &mut Keyspace, key: &Bytes, field: &Bytes) -> Result<(Entry, Bytes)> {
    let entry = db.find_or_create(key, Kind::Hash).await?;
    let value = members::read(db, Some(&entry), field).await?.map_or("0".into(), |row| row.bytes(1));
    Ok((entry, value))
}

pub(super) async fn hincrby(db: &mut Keyspace, mut args: Args<'_>) -> Result<Reply> {
    let (key, field, amount) = (args.next()?, args.next()?, args.integer()?);
    let (mut entry, old) = counter(db, key, field).await?;
    let sum = add_integers(integer(&old).or_else(|_| fail("hash value is not an integer"))?, amount)?;
    put(db, &mut entry, field, &sum.to_string().into()).await?;
    db.save(&entry, "hincrby");
    Ok(sum.into())
}

pub(super) async fn hincrbyfloat(db: &mut Keyspace, mut args: Args<'_>) -> Result<Reply> {
    let (key, field, amount) = (args.next()?, args.next()?, args.next()?);
    ensure(float(amount)?.is_finite(), "value is NaN or Infinity")?;
    let (mut entry, old) = counter(db, key, field).await?;
    ensure(float(&old).is_ok(), "hash value is not a float")?;
    let sum = add_decimals(db, &old, amount).await?;
    put(db, &mut entry, field, &sum).await?;
    db.save(&entry, "hincrbyfloat");
    Ok(sum.into())
}
