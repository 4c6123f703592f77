//! Makes a database read-only for all but subscriptions.
//!
//! Cairn has `cairn.read_only` for that. PostgreSQL's `default_transaction_read_only` yields to BEGIN READ WRITE, which
//! some drivers always send, so each table also gets a trigger. Sessions read these settings when they start, and are
//! therefore terminated. A user who is not a superuser may be unable to end some; the triggers stop their writes.

use cairn_client::{Result, quote_literal};

use crate::database::Database;
use crate::push;

/// The name of the triggers on PostgreSQL, and of their function's schema.
pub(crate) const NAME: &str = "cairn_read_only";

fn setting(database: &Database) -> &'static str {
    if database.is_cairn { "cairn.read_only" } else { "default_transaction_read_only" }
}

pub(crate) fn is_raised(database: &mut Database) -> Result<bool> {
    let cairn = "SELECT 1 FROM pg_db_role_setting JOIN pg_database d ON d.oid = setdatabase
        WHERE datname = current_database() AND setrole = 0 AND 'cairn.read_only=on' = ANY (setconfig)";
    let postgres = format!("SELECT 1 FROM pg_namespace WHERE nspname = '{NAME}'");
    Ok(!database.column(if database.is_cairn { cairn } else { &postgres }, &[])?.is_empty())
}

pub(crate) fn raise(database: &mut Database) -> Result<()> {
    let alter = format!("ALTER DATABASE {} SET {} = on", database.name, setting(database));
    if database.is_cairn {
        database.execute(&alter)?;
        return end_sessions(database);
    }
    let trigger = |table: &String| {
        let events = "INSERT OR UPDATE OR DELETE OR TRUNCATE";
        format!("CREATE OR REPLACE TRIGGER {NAME} BEFORE {events} ON {table} EXECUTE FUNCTION {NAME}.refuse();")
    };
    let triggers: String = database.relations_where("c.relkind IN ('r', 'p')")?.iter().map(trigger).collect();
    // The worker of `push` is an ordinary session of this user, and sets an origin.
    let pusher = quote_literal(&database.value("SELECT session_user", &[])?);
    let body = quote_literal(&format!(
        "BEGIN
            IF session_user = {pusher} AND current_setting('cairn.replication_origin', true) <> '' THEN RETURN NULL; END IF;
            RAISE read_only_sql_transaction USING MESSAGE = 'this database has moved to Cairn';
        END"
    ));
    database.execute(&format!(
        "{alter}; CREATE SCHEMA IF NOT EXISTS {NAME};
        CREATE OR REPLACE FUNCTION {NAME}.refuse() RETURNS trigger LANGUAGE plpgsql
            SET search_path = pg_catalog, pg_temp AS {body}"
    ))?;
    run_exclusively(database, &triggers)
}

/// Leaves DDL on a read-only PostgreSQL to superusers, until [`lift`].
pub(crate) fn forbid_ddl(database: &mut Database) -> Result<()> {
    database.execute(&format!(
        "DROP FUNCTION IF EXISTS {NAME}.refuse_ddl() CASCADE;
        CREATE FUNCTION {NAME}.refuse_ddl() RETURNS event_trigger LANGUAGE plpgsql
            SET search_path = pg_catalog, pg_temp AS $$ BEGIN
                IF NOT (SELECT rolsuper FROM pg_roles WHERE rolname = current_user) THEN
                    RAISE read_only_sql_transaction USING MESSAGE = 'this database has moved to Cairn',
                        HINT = 'Only a superuser can change its schema.';
                END IF;
            END $$;
        CREATE EVENT TRIGGER {NAME} ON ddl_command_start EXECUTE FUNCTION {NAME}.refuse_ddl();
        ALTER EVENT TRIGGER {NAME} ENABLE ALWAYS"
    ))?;
    // A transaction may have run its DDL already.
    end_sessions(database)
}

pub(crate) fn lift(database: &mut Database) -> Result<()> {
    if !is_raised(database)? {
        return Ok(());
    }
    let alter = format!("ALTER DATABASE {} RESET {}", database.name, setting(database));
    if !database.is_cairn {
        let restore = push::restoration(database)?;
        run_exclusively(database, &format!("{restore} DROP SCHEMA {NAME} CASCADE; {alter}"))?;
    } else {
        database.execute(&alter)?;
    }
    end_sessions(database)
}

/// Runs DDL on many tables of PostgreSQL, and ends the sessions that are in its way.
pub(crate) fn run_exclusively(database: &mut Database, statements: &str) -> Result<()> {
    // Only a superuser can shorten deadlock detection. Others give up their locks sooner, and more often.
    let (timeouts, mut attempts) = match database.is_superuser {
        true => ("SET LOCAL deadlock_timeout = 100; SET LOCAL lock_timeout = 500", 0..5),
        false => ("SET LOCAL lock_timeout = 100", 0..30),
    };
    loop {
        end_sessions(database)?;
        match database.execute(&format!("{timeouts}; {statements}")) {
            Err(error) if matches!(error.code(), "55P03" | "40P01") && attempts.next().is_some() => {}
            done => return done,
        }
    }
}

/// Whether a user who is not a superuser can terminate the sessions of role `r`.
pub(crate) const MAY_TERMINATE: &str =
    "NOT r.rolsuper AND (pg_has_role(r.oid, 'USAGE') OR pg_has_role('pg_signal_backend', 'USAGE'))";

fn end_sessions(database: &mut Database) -> Result<()> {
    let clients = match database.is_superuser {
        true => "backend_type = 'client backend'".to_owned(),
        // The type of another role's session may be hidden.
        false => format!(
            "coalesce(backend_type = 'client backend', pid NOT IN (SELECT pid FROM pg_stat_replication))
            AND usesysid IN (SELECT r.oid FROM pg_roles r WHERE {MAY_TERMINATE})"
        ),
    };
    // Cairn's first database has several names. The link's subscriptions ignore the setting anyway.
    let others = format!(
        "SELECT pid FROM pg_stat_activity WHERE {clients}
        AND datid = (SELECT oid FROM pg_database WHERE datname = current_database())
        AND application_name <> current_setting('application_name')
        AND NOT (usename = current_user AND application_name ~ '^(subscription )?cairn_(move|move_back|copy)$')"
    );
    let pids = format!("{{{}}}", database.column(&others, &[])?.join(","));
    let terminate = "SELECT pg_terminate_backend(pid) FROM pg_stat_activity WHERE pid = ANY ($1::int[])";
    database.wait_until_none("sessions that do not end", terminate, &[&pids])
}
