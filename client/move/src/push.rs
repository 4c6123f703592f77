//! The way back to a PostgreSQL on which the user is not a superuser.
//!
//! Such a user can neither create a subscription nor set `session_replication_role`. A subscription on Cairn therefore
//! *pushes*: its worker reads Cairn's slot and writes to PostgreSQL in an ordinary session. That session would fire
//! triggers, rules and foreign keys, whose effects Cairn sends too, so they are suspended meanwhile. PostgreSQL keeps the
//! statements that restore them, and the worker's position, in the schema of the [`fence`].

use cairn_client::{Error, Result, format_conninfo, quote_identifier, quote_literal};
use cairn_subscriber::{PUSHED_PROGRESS, sql};

use crate::database::{Database, relations};
use crate::fence::{self, NAME as SCHEMA};
use crate::{Kind, Link, apply_role, owner_query, refused};

/// The name of the subscription.
pub(crate) const NAME: &str = "cairn_move_back";

/// Returns whether the way back is a push. One that exists stays a push, even if a superuser runs the next phase.
pub(crate) fn is_needed(postgres: &mut Database, cairn: &mut Database) -> Result<bool> {
    Ok(cairn.subscription(NAME)?.is_some()
        || is_suspended(postgres)?
        || !postgres.is_superuser && postgres.subscription(Kind::Move.name())?.is_none())
}

/// Describes the code of other roles that the worker would run with the user's privileges.
pub(crate) fn problems(postgres: &mut Database) -> Result<Vec<String>> {
    let mut problems = Vec::new();
    let user = quote_identifier(&postgres.endpoint.config.user);
    for [object, function, role, _] in apply_role::user_code(postgres)? {
        if postgres.value("SELECT pg_has_role($1::text::regrole::oid, current_user, 'MEMBER')", &[&role])? != "t" {
            problems.push(format!(
                "{object} calls {function}, which role {role} controls, and after the switch PostgreSQL would run it as \
                 {user}: move as {role}, or give {object} and its functions to {user}"
            ));
        }
    }
    Ok(problems)
}

fn is_suspended(postgres: &mut Database) -> Result<bool> {
    let query = format!(
        "SELECT 1 FROM pg_class c JOIN pg_namespace n ON n.oid = relnamespace
        WHERE nspname = '{SCHEMA}' AND relname = 'suspended'"
    );
    Ok(!postgres.is_cairn && postgres.value(&query, &[])? == "1")
}

/// Disables the triggers and rules, and drops the foreign keys, whose triggers only a superuser could disable.
fn suspend(postgres: &mut Database, subscription: &str) -> Result<()> {
    let (relations, version) = (relations(), sql::major_version(&postgres.connection));
    // NOT VALID keeps the pause of a switch short. A partitioned table allows it since PostgreSQL 18.
    let query = format!(
        "SELECT format('ALTER TABLE %s DISABLE TRIGGER %I;', c.name, tgname),
                format('ALTER TABLE %s ENABLE TRIGGER %I;', c.name, tgname)
            FROM {relations} JOIN pg_trigger ON tgrelid = c.oid
            WHERE c.relkind = 'r' AND tgenabled = 'O' AND NOT tgisinternal AND tgname <> '{SCHEMA}'
        UNION ALL SELECT format('ALTER TABLE %s DISABLE RULE %I;', c.name, rulename),
                format('ALTER TABLE %s ENABLE RULE %I;', c.name, rulename)
            FROM {relations} JOIN pg_rewrite ON ev_class = c.oid WHERE c.relkind = 'r' AND ev_enabled = 'O'
        UNION ALL SELECT format('ALTER TABLE %s DROP CONSTRAINT %I;', c.name, conname),
                format('ALTER TABLE %s ADD CONSTRAINT %I %s%s; COMMENT ON CONSTRAINT %2$I ON %1$s IS %5$L;', c.name, conname,
                    pg_get_constraintdef(k.oid),
                    CASE WHEN convalidated AND (c.relkind = 'r' OR {version} >= 18) THEN ' NOT VALID' END,
                    obj_description(k.oid, 'pg_constraint'))
            FROM {relations} JOIN pg_constraint k ON conrelid = c.oid WHERE contype = 'f' AND conparentid = 0"
    );
    // The function also serves a user who has lost Cairn.
    let mut statements = format!(
        "CREATE TABLE IF NOT EXISTS {PUSHED_PROGRESS} (id oid PRIMARY KEY, worker bigint NOT NULL, position text NOT NULL);
        INSERT INTO {PUSHED_PROGRESS} VALUES ({subscription}, 0, '') ON CONFLICT DO NOTHING;
        CREATE TABLE IF NOT EXISTS {SCHEMA}.suspended (statement text NOT NULL);
        CREATE OR REPLACE FUNCTION {SCHEMA}.restore() RETURNS void LANGUAGE plpgsql SET search_path = '' AS $$ BEGIN
            DROP TABLE {PUSHED_PROGRESS};
            EXECUTE (SELECT coalesce(string_agg(statement, ' '), '') FROM {SCHEMA}.suspended);
            DROP TABLE {SCHEMA}.suspended;
        END $$;"
    );
    for [suspension, restoration] in postgres.rows(&query, &[])? {
        statements += &format!("{suspension} INSERT INTO {SCHEMA}.suspended VALUES ({});", quote_literal(&restoration));
    }
    fence::run_exclusively(postgres, &statements)
}

/// Returns the statement that fences the worker and restores what was suspended, if anything was.
pub(crate) fn restoration(postgres: &mut Database) -> Result<String> {
    Ok(if is_suspended(postgres)? { format!("SELECT {SCHEMA}.restore();") } else { String::new() })
}

/// Restores what was suspended on a PostgreSQL that stays read-only.
pub(crate) fn end(postgres: &mut Database) -> Result<()> {
    let statement = restoration(postgres)?;
    if statement.is_empty() { Ok(()) } else { fence::run_exclusively(postgres, &statement) }
}

/// The source of these methods is Cairn, and their target is PostgreSQL.
impl Link {
    /// Creates the subscription, disabled.
    pub(crate) fn create_pusher(&mut self, slot: &str) -> Result<()> {
        // A subscription of PostgreSQL would notice this itself.
        let present = self.target.tables()?;
        if let Some(table) = self.source.tables()?.iter().find(|table| !present.contains(table)) {
            return Err(refused(
                format!("{} lacks table {table}", self.target),
                "Create it there, or drop it in Cairn.",
            ));
        }
        let (connection, slot) =
            (quote_literal(&format_conninfo(&self.target.endpoint.options)), quote_identifier(slot));
        self.source.execute(&format!(
            "CREATE SUBSCRIPTION {NAME} CONNECTION {connection} PUBLICATION {slot}
            WITH (push = true, connect = false, slot_name = {slot})"
        ))
    }

    /// Prepares PostgreSQL and enables the subscription, if there is one.
    pub(crate) fn start_pusher(&mut self) -> Result<()> {
        let Some(subscription) = self.subscription()? else { return Ok(()) };
        suspend(&mut self.target, &subscription.oid)?;
        self.print(format!(
            "The triggers and foreign keys of {} are suspended while it follows Cairn. If Cairn is lost, restore them \
             there with SELECT {SCHEMA}.restore().",
            self.target
        ));
        self.source.execute(&format!("ALTER SUBSCRIPTION {NAME} ENABLE"))
    }

    /// Copies and publishes the tables that both sides have gained. Their writers wait meanwhile.
    pub(crate) fn push_new_tables(&mut self, tables: &[String]) -> Result<()> {
        let subscription = self.require_subscription()?;
        for table in tables {
            if owner_query::has_rows(&mut self.target, table)? {
                return Err(refused(format!("new table {table} already has rows on {}", self.target), "Empty it."));
            }
        }
        fence::raise(&mut self.target)?;
        suspend(&mut self.target, &subscription.oid)?;
        self.source.execute(&format!("BEGIN; LOCK TABLE {} IN SHARE MODE", sql::list(tables)))?;
        self.target.execute("BEGIN; SET LOCAL cairn.replication_origin = 'copy'")?;
        let stored = "SELECT quote_ident(attname) FROM pg_attribute
            WHERE attrelid = $1::text::regclass AND attnum > 0 AND NOT attisdropped AND attgenerated = ''";
        for table in tables {
            let names = self.source.column(stored, &[table])?;
            let columns = if names.is_empty() { String::new() } else { format!("({})", sql::list(names)) };
            let (source, target) = (&mut self.source.connection, &mut self.target.connection);
            let (reader, writer) = std::io::pipe().map_err(|error| Error::new("58030", error.to_string()))?;
            std::thread::scope(|scope| {
                let (copy_out, copy_in) =
                    (format!("COPY {table} {columns} TO STDOUT"), format!("COPY {table} {columns} FROM STDIN"));
                let read = scope.spawn(move || source.copy_out(&copy_out, writer));
                let written = target.copy_in(&copy_in, reader);
                written.and(read.join().unwrap_or_else(|panic| std::panic::resume_unwind(panic)))
            })?;
        }
        // The rows must be there before their first change arrives.
        self.target.execute("COMMIT")?;
        self.publish()?;
        self.source.execute("COMMIT")
    }

    /// Validates the restored foreign keys that are valid in Cairn. Writers do not wait for that.
    pub(crate) fn validate_foreign_keys(&mut self) -> Result<()> {
        if !self.is_pushed() {
            return Ok(());
        }
        let query = format!(
            "SELECT format('ALTER TABLE %s VALIDATE CONSTRAINT %I', c.name, conname) FROM {}
            JOIN pg_constraint ON conrelid = c.oid WHERE contype = 'f' AND conparentid = 0 AND convalidated = $1",
            relations()
        );
        let valid = self.source.column(&query, &["t"])?;
        for statement in self.target.column(&query, &["f"])?.iter().filter(|statement| valid.contains(statement)) {
            if let Err(error) = self.target.execute(statement) {
                self.print(format!("warning: {statement} fails on {}: {error}", self.target));
            }
        }
        Ok(())
    }
}
