//! The schemas that hold the Redis databases. Each is created when a client first uses it.

use crate::error::{Result, fail};
use crate::keyspace::Kind;
use crate::sql::Session;

/// The number of Redis databases.
pub(crate) const DATABASES: u8 = 16;

/// The tables below `keys`, parents first, each with the type of key that uses it and its columns after `key`.
pub(crate) const MEMBER_TABLES: [(&str, Kind, &str); 8] = [
    ("hash", Kind::Hash, "field, long_field, value"),
    ("list", Kind::List, "position, value"),
    ("set", Kind::Set, "member, long_member, shuffle"),
    ("zset", Kind::SortedSet, "member, long_member, score"),
    ("stream", Kind::Stream, "id, fields"),
    ("stream_group", Kind::Stream, "group_name, last_id"),
    ("stream_consumer", Kind::Stream, "group_name, consumer, seen_at"),
    ("stream_pending", Kind::Stream, "group_name, id, consumer, delivered_at, deliveries"),
];

/// The comment of a schema that this crate has created.
const FORMAT: &str = "Redis keyspace, format 1";

/// Returns the schema of a Redis database.
pub(crate) fn name(database: u8) -> String {
    if database == 0 { "redis".to_owned() } else { format!("redis_{database}") }
}

/// Returns the databases that exist. Maintenance runs as a superuser, so a schema that another role owns, and could
/// give triggers, does not count.
pub(crate) async fn existing(session: &mut Session) -> Result<Vec<u8>> {
    let sql = "SELECT nspname::text FROM pg_namespace n WHERE CASE WHEN nspname LIKE 'redis%' \
               THEN obj_description(n.oid, 'pg_namespace') = $1 AND (SELECT rolsuper FROM pg_roles WHERE oid = nspowner) END";
    let rows = session.query(sql, &[&FORMAT]).await?;
    Ok((0..DATABASES).filter(|database| rows.iter().any(|row| row.bytes(0) == name(*database))).collect())
}

/// Returns whether an existing database has the objects of `sql_writes.sql`, which earlier releases did not create.
pub(crate) async fn is_current(session: &mut Session, database: u8) -> Result<bool> {
    let table = format!("{}.changed_keys", name(database));
    Ok(session.first("SELECT 1 WHERE to_regclass($1) IS NOT NULL", &[&table.as_str()]).await?.is_some())
}

/// Creates or upgrades a database. The caller closes `admin` afterwards, which releases the lock.
pub(crate) async fn create(admin: &mut Session, database: u8) -> Result<()> {
    admin.script("SELECT pg_advisory_lock(hashtext('redis'), 1)").await?;
    let sql_writes = include_str!("sql_writes.sql").replace('@', &name(database));
    if existing(admin).await?.contains(&database) {
        return if is_current(admin, database).await? { Ok(()) } else { admin.script(&sql_writes).await };
    }
    let (name, mut script) = (name(database), String::new());
    if admin.first("SELECT 1 FROM pg_namespace WHERE nspname::text = $1", &[&name.as_str()]).await?.is_some() {
        return fail(format!(
            "schema \"{name}\" is not a Redis keyspace that a superuser owns: rename it or set instance.redis.database"
        ));
    }
    if admin.first("SELECT 1 FROM pg_roles WHERE rolname = 'redis_user'", &[]).await?.is_none() {
        script += "CREATE ROLE redis_user;\n";
    }
    script += &include_str!("schema.sql").replace('@', &name);
    script += &sql_writes;
    if database == 0 {
        script += "CREATE TABLE redis.settings (name text PRIMARY KEY, value text NOT NULL);
                   GRANT SELECT, INSERT, UPDATE ON redis.settings TO redis_user;";
    }
    admin.script(&format!("{script} COMMENT ON SCHEMA {name} IS '{FORMAT}'")).await
}
