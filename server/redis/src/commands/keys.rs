//! Commands for keys of any type, and for whole databases.

use bytes::Bytes;

use crate::args::Args;
use crate::error::{Result, SYNTAX, ensure, fail};
use crate::keyspace::{Entry, Keyspace};
use crate::reply::{OK, Reply};
use crate::schema::{self, DATABASES, MEMBER_TABLES};
use crate::sql::Time;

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
        found += i64::from(db.find_any(key).await?.is_some());
    }
    Ok(found.into())
}

pub(super) async fn type_name(db: &mut Keyspace, mut args: Args<'_>) -> Result<Reply> {
    Ok(Reply::status(db.find_any(args.next()?).await?.map_or("none", |entry| entry.kind.name())))
}

pub(super) async fn rename(db: &mut Keyspace, mut args: Args<'_>) -> Result<Reply> {
    let (key, target, replaces) = (args.next()?, args.next()?, args.command == "rename");
    let Some(source) = db.find_any(key).await? else { return fail("no such key") };
    let is_renamed = key != target && duplicate(db, source, (db.sql.database, target), replaces).await?;
    if is_renamed {
        db.delete(key);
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
    let is_copied = duplicate(db, source, (database, target), replaces).await?;
    if is_copied {
        event_in(db, database, "copy_to", target);
    }
    Ok(is_copied.into())
}

pub(super) async fn move_key(db: &mut Keyspace, mut args: Args<'_>) -> Result<Reply> {
    let (key, database) = (args.next()?, database_number(&mut args)?);
    ensure(database != db.sql.database, SAME_OBJECT)?;
    let Some(source) = db.find_any(key).await? else { return Ok(false.into()) };
    let is_moved = duplicate(db, source, (database, key), false).await?;
    if is_moved {
        db.delete(key);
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

/// Copies a key with its members and its expiry. Returns false if the target exists and may not be replaced.
async fn duplicate(db: &mut Keyspace, source: Entry, (database, target): (u8, &Bytes), replaces: bool) -> Result<bool> {
    let selected = db.sql.database;
    db.touch(target)?;
    db.select(database)?;
    let is_allowed = db.find_any(target).await?.is_none() || replaces;
    if is_allowed {
        db.delete(target);
        db.create(Entry { key: target.clone(), ..source.clone() });
        for (table, _, columns) in MEMBER_TABLES.iter().filter(|(_, kind, _)| *kind == source.kind) {
            let schema = schema::name(selected);
            let sql = format!("INSERT INTO @.{table} SELECT $2, {columns} FROM {schema}.{table} WHERE key = $1");
            db.sql.queue(&sql, &[&source.key, target]);
        }
    }
    db.sql.database = selected;
    Ok(is_allowed)
}

fn database_number(args: &mut Args<'_>) -> Result<u8> {
    match u8::try_from(args.integer()?) {
        Ok(number @ ..DATABASES) => Ok(number),
        _ => fail("DB index is out of range"),
    }
}

pub(super) async fn select(db: &mut Keyspace, mut args: Args<'_>) -> Result<Reply> {
    db.select(database_number(&mut args)?).map(|()| OK)
}

async fn count_keys(db: &mut Keyspace) -> Result<i64> {
    db.sql.integer("SELECT count(*) FROM @.keys WHERE (expires_at < $1) IS NOT TRUE", &[&Time(db.now())]).await
}

pub(super) async fn dbsize(db: &mut Keyspace, _: Args<'_>) -> Result<Reply> {
    Ok(count_keys(db).await?.into())
}

pub(super) async fn randomkey(db: &mut Keyspace, _: Args<'_>) -> Result<Reply> {
    let offset = rand::random_range(0..count_keys(db).await?.max(1));
    let sql = "SELECT key FROM @.keys WHERE (expires_at < $1) IS NOT TRUE OFFSET $2 LIMIT 1";
    Ok(db.sql.first(sql, &[&Time(db.now()), &offset]).await?.map(|row| row.bytes(0)).into())
}

pub(super) async fn flush(db: &mut Keyspace, mut args: Args<'_>) -> Result<Reply> {
    // Both modes are satisfied: the keys vanish at commit, and their memory is freed in the background.
    let _ = args.accept("ASYNC") || args.accept("SYNC");
    args.end()?;
    let databases =
        if args.command == "flushall" { schema::existing(&mut db.sql).await? } else { vec![db.sql.database] };
    for schema in databases.into_iter().map(schema::name) {
        let members = MEMBER_TABLES.map(|(table, ..)| format!("{schema}.{table}")).join(", ");
        db.sql.queue(&format!("TRUNCATE {schema}.keys, {members}"), &[]);
    }
    Ok(OK)
}
