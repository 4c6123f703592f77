//! Writes to sets. `members` has the reads.

use bytes::Bytes;

use super::members;
use crate::args::Args;
use crate::error::{Result, SYNTAX, ensure};
use crate::keyspace::{Keyspace, Kind};
use crate::reply::Reply;
use crate::store::Member;

async fn add(db: &mut Keyspace, key: &Bytes, names: &[Bytes]) -> Result<i64> {
    let (mut entry, mut added) = (db.find_or_create(key, Kind::Set).await?, 0);
    for name in names {
        added += i64::from(entry.put(db, &Member::scored(name, 0.0)).await?);
    }
    if added > 0 {
        db.save(&entry, "sadd");
    }
    Ok(added)
}

pub(super) async fn sadd(db: &mut Keyspace, mut args: Args<'_>) -> Result<Reply> {
    Ok(add(db, args.next()?, args.rest).await?.into())
}

pub(super) async fn smove(db: &mut Keyspace, mut args: Args<'_>) -> Result<Reply> {
    let (key, target) = (args.next()?, args.next()?);
    let Some(source) = db.find(key, Kind::Set).await? else { return Ok(false.into()) };
    db.find(target, Kind::Set).await?;
    if key == target {
        return Ok(source.get(db, args.next()?).await?.is_some().into());
    }
    let moved = members::delete_all(db, source, args.rest.iter().cloned(), "srem").await?;
    if moved > 0 {
        add(db, target, args.rest).await?;
    }
    Ok(moved.into())
}

pub(super) async fn spop(db: &mut Keyspace, mut args: Args<'_>) -> Result<Reply> {
    ensure(args.rest.len() <= 2, SYNTAX)?;
    let (key, count, mut popped) = (args.next()?, args.pop_count()?, Vec::new());
    if let Some(entry) = db.find(key, Kind::Set).await? {
        popped.extend(members::sample(db, &entry, count.unwrap_or(1)).await?.into_iter().map(|member| member.name));
        members::delete_all(db, entry, popped.iter().cloned(), "spop").await?;
    }
    Ok(if count.is_some() { Reply::Set(popped.into_iter().map(Reply::Bulk).collect()) } else { popped.pop().into() })
}
