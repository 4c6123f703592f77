//! Writes to hashes. `members` has the reads.

use bytes::Bytes;

use super::strings::{add_decimals, add_integers};
use crate::args::{Args, float, integer};
use crate::error::{Result, ensure, fail};
use crate::keyspace::{Entry, Keyspace, Kind};
use crate::reply::{OK, Reply};
use crate::store::Member;

pub(super) fn value(member: Option<Member>) -> Reply {
    member.map(|member| member.value).into()
}

pub(super) fn value_length(member: Option<Member>) -> Reply {
    member.map_or(0, |member| member.value.len()).into()
}

pub(super) async fn hset(db: &mut Keyspace, mut args: Args<'_>) -> Result<Reply> {
    let (key, pairs) = (args.next()?, args.pairs()?);
    let mut entry = db.find_or_create(key, Kind::Hash).await?;
    let before = entry.count;
    for [field, value] in pairs {
        entry.put(db, &Member::field(field, value)).await?;
    }
    db.save(&entry, "hset");
    Ok(if args.command == "hmset" { OK } else { (entry.count - before).into() })
}

pub(super) async fn hsetnx(db: &mut Keyspace, mut args: Args<'_>) -> Result<Reply> {
    let mut entry = db.find_or_create(args.next()?, Kind::Hash).await?;
    let member = Member::field(args.next()?, args.next()?);
    let is_new = entry.get(db, &member.name).await?.is_none() && entry.put(db, &member).await?;
    if is_new {
        db.save(&entry, "hset");
    }
    Ok(is_new.into())
}

/// Returns the hash and the value of a counter. Adding to a new counter cannot fail, so no empty hash remains.
async fn counter(db: &mut Keyspace, key: &Bytes, field: &Bytes) -> Result<(Entry, Bytes)> {
    let entry = db.find_or_create(key, Kind::Hash).await?;
    let value = entry.get(db, field).await?.map_or("0".into(), |member| member.value);
    Ok((entry, value))
}

pub(super) async fn hincrby(db: &mut Keyspace, mut args: Args<'_>) -> Result<Reply> {
    let (key, field, amount) = (args.next()?, args.next()?, args.integer()?);
    let (mut entry, old) = counter(db, key, field).await?;
    let sum = add_integers(integer(&old).or_else(|_| fail("hash value is not an integer"))?, amount)?;
    entry.put(db, &Member::field(field, &sum.to_string().into())).await?;
    db.save(&entry, "hincrby");
    Ok(sum.into())
}

pub(super) async fn hincrbyfloat(db: &mut Keyspace, mut args: Args<'_>) -> Result<Reply> {
    let (key, field, amount) = (args.next()?, args.next()?, args.next()?);
    ensure(float(amount)?.is_finite(), "value is NaN or Infinity")?;
    let (mut entry, old) = counter(db, key, field).await?;
    ensure(float(&old).is_ok(), "hash value is not a float")?;
    let sum = add_decimals(db, &old, amount).await?;
    entry.put(db, &Member::field(field, &sum)).await?;
    db.save(&entry, "hincrbyfloat");
    Ok(sum.into())
}
