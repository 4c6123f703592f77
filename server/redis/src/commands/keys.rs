//! Commands for keys of any type, and for whole databases.

use std::collections::BTreeSet;

use bytes::Bytes;

use crate::args::{Args, integer};
use crate::error::{Result, SYNTAX, ensure, fail};
use crate::keyspace::Keyspace;
use crate::reply::{OK, Reply};
use crate::schema::DATABASES;
use crate::sql::Time;
use crate::{cluster, store, tracking};

const SAME_OBJECT: &str = "source and destination objects are the same";

pub(super) async fn del(db: &mut Keyspace, args: Args<'_>) -> Result<Reply> {
    args.rest.iter().try_for_each(|key| db.touch(key))?;
    let mut deleted = 0;
    for key in args.rest {
        if db.find_any(key).await?.is_some() {
            db.delete(key);
            db.event('g', "del", key);
            deleted += 1;
        }
    }
    Ok(Reply::Integer(deleted))
}

pub(super) async fn exists(db: &mut Keyspace, args: Args<'_>) -> Result<Reply> {
    let mut found = 0;
    for key in args.rest {
        if args.command == "touch" {
            db.touch(key)?;
        }
        found += i64::from(db.peek(key).await?.is_some());
        db.trim_cache().await?;
    }
    Ok(found.into())
}

pub(super) async fn type_name(db: &mut Keyspace, mut args: Args<'_>) -> Result<Reply> {
    Ok(Reply::status(db.peek(args.next()?).await?.map_or("none", |entry| entry.kind.name())))
}

pub(super) async fn rename(db: &mut Keyspace, mut args: Args<'_>) -> Result<Reply> {
    let (key, target, replaces) = (args.next()?, args.next()?, args.command == "rename");
    let Some(source) = db.find_any(key).await? else { return fail("no such key") };
    let is_renamed = key != target && vacate(db, (db.sql.database, target), replaces).await?;
    if is_renamed {
        store::transfer(db, source, (db.sql.database, target), true).await?;
        db.event('g', "rename_from", key);
        db.event('g', "rename_to", target);
    }
    Ok(if replaces { OK } else { is_renamed.into() })
}

pub(super) async fn copy(db: &mut Keyspace, mut args: Args<'_>) -> Result<Reply> {
    let (key, target, mut database, mut replaces) = (args.next()?, args.next()?, db.sql.database, false);
    while let Some(option) = args.keyword() {
        match option.as_str() {
            "REPLACE" => replaces = true,
            "DB" => database = database_number(&mut args)?,
            _ => return fail(SYNTAX),
        }
    }
    ensure((db.sql.database, key) != (database, target), SAME_OBJECT)?;
    let Some(source) = db.find_any(key).await? else { return Ok(false.into()) };
    let is_copied = vacate(db, (database, target), replaces).await?;
    if is_copied {
        store::transfer(db, source, (database, target), false).await?;
        event_in(db, database, "copy_to", target);
    }
    Ok(is_copied.into())
}

pub(super) async fn move_key(db: &mut Keyspace, mut args: Args<'_>) -> Result<Reply> {
    let (key, database) = (args.next()?, database_number(&mut args)?);
    ensure(database != db.sql.database, SAME_OBJECT)?;
    let Some(source) = db.find_any(key).await? else { return Ok(false.into()) };
    let is_moved = vacate(db, (database, key), false).await?;
    if is_moved {
        store::transfer(db, source, (database, key), true).await?;
        db.event('g', "move_from", key);
        event_in(db, database, "move_to", key);
    }
    Ok(is_moved.into())
}

fn event_in(db: &mut Keyspace, database: u8, event: &str, key: &[u8]) {
    let selected = std::mem::replace(&mut db.sql.database, database);
    db.event('g', event, key);
    db.sql.database = selected;
}

/// Makes room for a new key. Returns false if it exists and may not be replaced.
async fn vacate(db: &mut Keyspace, (database, key): (u8, &Bytes), replaces: bool) -> Result<bool> {
    db.touch(key)?;
    db.require_database(database)?;
    let selected = std::mem::replace(&mut db.sql.database, database);
    let is_allowed = db.find_any(key).await?.is_none() || replaces;
    if is_allowed {
        db.delete(key);
    }
    db.sql.database = selected;
    Ok(is_allowed)
}

/// Exchanges the keys one by one, because SQL objects refer to the schemas by name.
pub(super) async fn swapdb(db: &mut Keyspace, mut args: Args<'_>) -> Result<Reply> {
    for (word, which) in args.rest.iter().zip(["first", "second"]) {
        ensure(integer(word).is_ok(), &format!("invalid {which} DB index"))?;
    }
    let (first, second) = (database_number(&mut args)?, database_number(&mut args)?);
    let (selected, mut keys) = (db.sql.database, BTreeSet::new());
    for database in [first, second] {
        db.sql.database = database;
        if first != second && can_query(db).await? {
            for row in db.sql.query("SELECT key FROM @.keys", &[]).await? {
                keys.insert(store::whole_key(db, row.bytes(0)).await?);
            }
        }
    }
    let spare = (first, &Bytes::copy_from_slice(&rand::random::<[u8; 32]>()));
    for key in &keys {
        for (from, to) in [((first, key), spare), ((second, key), (first, key)), (spare, (second, key))] {
            db.sql.database = from.0;
            if let Some(source) = db.peek(from.1).await? {
                vacate(db, to, true).await?;
                store::transfer(db, source, to, true).await?;
            }
        }
        db.trim_cache().await?;
    }
    db.sql.database = selected;
    Ok(OK)
}

/// Prepares a query of the table `keys`. Returns false if the selected database has no schema.
pub(super) async fn can_query(db: &mut Keyspace) -> Result<bool> {
    db.write_changes().await?;
    db.sql.send_queued().await?;
    db.has_database(db.sql.database).await
}

fn database_number(args: &mut Args<'_>) -> Result<u8> {
    match u8::try_from(args.integer()?) {
        Ok(number @ ..DATABASES) => Ok(number),
        _ => fail("DB index is out of range"),
    }
}

pub(super) async fn select(db: &mut Keyspace, mut args: Args<'_>) -> Result<Reply> {
    db.sql.database = database_number(&mut args)?;
    Ok(OK)
}

async fn count_keys(db: &mut Keyspace) -> Result<i64> {
    if !can_query(db).await? {
        return Ok(0);
    }
    db.sql.integer("SELECT count(*) FROM @.keys WHERE (expires_at < $1) IS NOT TRUE", &[&Time(db.now())]).await
}

pub(super) async fn dbsize(db: &mut Keyspace, _: Args<'_>) -> Result<Reply> {
    if cluster::divides(&db.server, db.sql.database) {
        return super::scan::count_own_keys(db).await.map(Reply::from);
    }
    Ok(count_keys(db).await?.into())
}

pub(super) async fn randomkey(db: &mut Keyspace, _: Args<'_>) -> Result<Reply> {
    let count @ 1.. = count_keys(db).await? else { return Ok(Reply::Null) };
    let offset: i64 = rand::random_range(0..count);
    let sql = "SELECT coalesce(long_key, key) FROM @.keys WHERE (expires_at < $1) IS NOT TRUE OFFSET $2 LIMIT 1";
    Ok(db.sql.first(sql, &[&Time(db.now()), &offset]).await?.map(|row| row.bytes(0)).into())
}

pub(super) async fn flush(db: &mut Keyspace, mut args: Args<'_>) -> Result<Reply> {
    // Both modes are satisfied: the keys vanish at commit, and their memory is freed in the background.
    let _ = args.accept("ASYNC") || args.accept("SYNC");
    args.end()?;
    let selected = db.sql.database;
    for database in if args.command == "flushall" { 0..DATABASES } else { selected..selected + 1 } {
        db.sql.database = database;
        if can_query(db).await? {
            // TRUNCATE would also delete the keys that policies hide.
            if db.sql.integer("SELECT row_security_active('@.keys')::int::bigint", &[]).await? == 1 {
                db.sql.database = selected;
                let message = "a role under row-level security cannot flush the keys".to_owned();
                return Err(crate::error::Error::Sql { state: "42501".into(), message });
            }
            db.sql.execute("SELECT @.flush() IS NULL", &[]).await?;
            db.cache.clear();
            db.server.waiters.group_keys(database).iter().for_each(|key| db.signal_ready(key));
        }
    }
    (db.sql.database, db.transaction.has_flushed) = (selected, true);
    tracking::note_flush(db);
    Ok(OK)
}
