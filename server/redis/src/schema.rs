//! The schemas that hold the Redis databases. Each is created by its first write.

use std::cell::Cell;

use crate::error::{Error, Result, fail};
use crate::keyspace::Keyspace;
use crate::sql::Session;

/// The number of Redis databases.
pub(crate) const DATABASES: u8 = 16;

/// The tables that only database 0 has.
const SERVER_TABLES: &str = "
    CREATE TABLE IF NOT EXISTS redis.settings (name text PRIMARY KEY, value text NOT NULL);
    CREATE TABLE redis.libraries (name text PRIMARY KEY, source bytea NOT NULL);
    CREATE TABLE redis.functions (
        name text PRIMARY KEY, library text NOT NULL, digest text NOT NULL, flags text NOT NULL, description bytea
    );
    GRANT SELECT, INSERT, UPDATE, DELETE ON redis.libraries, redis.functions TO redis_user;";
const LOCK: &str = "SELECT pg_advisory_lock(hashtext('redis'), 1)";

/// Returns the schema of a Redis database.
pub(crate) fn name(database: u8) -> String {
    if database == 0 { "redis".to_owned() } else { format!("redis_{database}") }
}

/// Returns the databases that exist. Maintenance runs as a superuser, so a schema that another role owns, and could
/// give triggers, does not count.
pub(crate) async fn existing(session: &mut Session) -> Result<Vec<u8>> {
    let version = session.inner.schema_version();
    if let Some((_, databases)) = session.existing.as_ref().filter(|(known, _)| Some(*known) == version) {
        return Ok(databases.clone());
    }
    let sql = "SELECT nspname::text FROM pg_namespace n WHERE CASE WHEN nspname LIKE 'redis%' \
               THEN obj_description(n.oid, 'pg_namespace') IN ('Redis keyspace, format 1', 'Redis keyspace, format 2') \
               AND (SELECT rolsuper FROM pg_roles WHERE oid = nspowner) END";
    let rows = session.query(sql, &[]).await?;
    let databases: Vec<_> =
        (0..DATABASES).filter(|database| rows.iter().any(|row| row.bytes(0) == name(*database))).collect();
    session.existing = version.map(|version| (version, databases.clone()));
    Ok(databases)
}

/// Returns whether some schema has the name of a database.
pub(crate) async fn is_taken(session: &mut Session, database: u8) -> Result<bool> {
    Ok(session.integer("SELECT to_regnamespace($1) IS NOT NULL", &[&name(database).as_str()]).await? != 0)
}

/// Returns whether the keys of some database are in another tier.
pub(crate) async fn is_distributed(session: &mut Session) -> Result<bool> {
    if session.inner.pipelines_commits() {
        return Ok(false);
    }
    let sql = "SELECT count(*) FROM cairn_table WHERE tablename = 'keys' AND schemaname ~ '^redis(_[0-9]+)?$' AND tier <> 'default'";
    Ok(session.integer(sql, &[]).await? > 0)
}

pub(crate) async fn has_role(session: &mut Session) -> Result<bool> {
    Ok(session.integer("SELECT to_regrole('redis_user') IS NOT NULL", &[]).await? != 0)
}

/// Creates the role `redis_user` unless it exists. The caller closes `admin` afterwards, which releases the lock.
pub(crate) async fn create_role(admin: &mut Session) -> Result<()> {
    admin.script(LOCK).await?;
    if !has_role(admin).await? {
        admin.script("CREATE ROLE redis_user").await?;
    }
    admin.confirm().await
}

/// Creates a database, or upgrades one of an earlier release. The caller closes `admin` afterwards.
pub(crate) async fn create(admin: &mut Session, database: u8) -> Result<()> {
    create_role(admin).await?;
    admin.database = database;
    let (name, encoding) = (name(database), include_str!("encoding.sql"));
    let server_tables = if database == 0 { SERVER_TABLES } else { "" };
    let functions = include_str!("key_functions.sql");
    let common = [include_str!("members.sql"), include_str!("sql_writes.sql"), functions, server_tables].concat();
    let script = if !is_taken(admin, database).await? {
        let grant = if database == 0 { "GRANT SELECT, INSERT, UPDATE ON redis.settings TO redis_user;" } else { "" };
        [include_str!("schema.sql"), encoding, &common, grant, "CALL @.set_format(2)"].concat()
    } else if !existing(admin).await?.contains(&database) {
        return fail(format!(
            "schema \"{name}\" is not a Redis keyspace that a superuser owns: rename it or set instance.redis.database"
        ));
    } else if !is_complete(admin).await? {
        return Err(Error::Command(format!(
            "LOADING schema \"{name}\" lacks a foreign key: wait for its restore to end"
        )));
    } else if admin.integer("SELECT to_regclass('@.nodes') IS NOT NULL", &[]).await? != 0 {
        if admin.integer("SELECT to_regproc('@.stored_key') IS NOT NULL", &[]).await? != 0 {
            return Ok(());
        }
        ["SET TRANSACTION ISOLATION LEVEL READ COMMITTED;", functions].concat()
    } else {
        // Members that are on disk may not fit into memory.
        let engine = "SET TRANSACTION ISOLATION LEVEL READ COMMITTED;
                      LOCK TABLE @.keys, @.hash, @.list, @.set, @.zset, @.stream;
                      SELECT set_config('default_table_access_method', 'vinyl', true) FROM cairn_table
                      WHERE schemaname = '@' AND engine = 'vinyl';";
        let triggers =
            ["hash", "list", "set", "zset", "stream"].map(|table| format!("CALL @.create_triggers('{table}', false);"));
        [engine, encoding, include_str!("upgrade.sql"), &common, &triggers.concat()].concat()
    };
    admin.begin(false);
    admin.script(&script.replace('@', &name)).await?;
    admin.commit().await?;
    admin.confirm().await
}

/// A dump restores foreign keys after the rows and triggers, in the order of their tables' names.
async fn is_complete(admin: &mut Session) -> Result<bool> {
    let sql = "SELECT count(*) FROM pg_constraint WHERE contype = 'f' AND conrelid = \
               to_regclass(CASE WHEN to_regclass('@.zset_pkey') IS NULL THEN '@.stream_pending' ELSE '@.zset' END)";
    Ok(admin.integer(sql, &[]).await? > 0)
}

/// Whether a schema has format 1.
const HAS_MEMBER_TABLES: &str = "SELECT to_regclass('@.list_pkey') IS NOT NULL";
/// Whether `keys` has more than its own three constraints, five triggers and one unique index.
const HAS_USER_RULES: &str = "SELECT relrowsecurity \
    OR (SELECT count(*) FROM pg_constraint WHERE conrelid = c.oid) > 3 \
    OR (SELECT count(*) FROM pg_trigger WHERE tgrelid = c.oid AND NOT tgisinternal) > 5 \
    OR (SELECT count(*) FROM pg_index WHERE indrelid = c.oid AND indisunique) > 1 \
    FROM pg_class c WHERE oid = to_regclass('@.keys')";

/// What a transaction has read about the schemas.
#[derive(Default)]
pub(crate) struct CatalogCache {
    /// The set of databases that are missing.
    missing: u16,
    /// On a follower, which knows no schema version, answers hold only for the transaction.
    answers: Option<Box<Answers>>,
}

/// For each database, the answers to the two queries above, each with the schema version for which it holds.
pub(crate) type Answers = [[Cell<Option<(u64, bool)>>; 2]; DATABASES as usize];

impl CatalogCache {
    pub(crate) fn is_missing(&self, database: u8) -> bool {
        self.missing & (1 << database) != 0
    }
}

impl Keyspace {
    /// Returns whether a database has its schema. One without a schema is empty.
    pub(crate) async fn has_database(&mut self, database: u8) -> Result<bool> {
        if !self.catalog.is_missing(database) && !self.server.has_schema[usize::from(database)].get() {
            if Box::pin(is_taken(&mut self.sql, database)).await? {
                return Err(Error::MissingDatabase(database));
            }
            self.catalog.missing |= 1 << database;
        }
        Ok(!self.catalog.is_missing(database))
    }

    /// Repeats the transaction after creating a database's schema, unless it exists.
    pub(crate) fn require_database(&self, database: u8) -> Result<()> {
        let exists = self.server.has_schema[usize::from(database)].get() && !self.catalog.is_missing(database);
        if exists { Ok(()) } else { Err(Error::MissingDatabase(database)) }
    }

    /// Returns whether the selected database has format 1. The format cannot change once a key is locked.
    pub(crate) async fn has_member_tables(&mut self) -> Result<bool> {
        self.ask_catalog(0, HAS_MEMBER_TABLES).await
    }

    /// Returns whether a user's constraint, trigger or policy must see every version of a key. On a follower, asking
    /// would cost more than assuming so.
    pub(crate) async fn has_user_rules(&mut self) -> Result<bool> {
        Ok(!self.sql.inner.is_direct() || self.ask_catalog(1, HAS_USER_RULES).await?)
    }

    async fn ask_catalog(&mut self, index: usize, sql: &str) -> Result<bool> {
        let (version, answers) = match self.sql.inner.schema_version() {
            Some(version) => (version, &self.server.catalog_answers),
            None => (0, &**self.catalog.answers.get_or_insert_default()),
        };
        let cached = &answers[usize::from(self.sql.database)][index];
        if let Some((_, answer)) = cached.get().filter(|(known, _)| *known == version) {
            return Ok(answer);
        }
        let answer = Box::pin(self.sql.integer(sql, &[])).await? != 0;
        cached.set(Some((version, answer)));
        Ok(answer)
    }
}
