//! Queries over a user's table that run none of its code as the superuser.
//!
//! PostgreSQL's planner calls the immutable functions of a table's indexes, statistics and constraints as the current
//! user. The query is therefore planned inside a SECURITY DEFINER function of the table's owner, where the role cannot
//! be changed. It reads through a view of the superuser, so neither policies nor revoked privileges hide a row.

use cairn_client::Result;

use crate::database::Database;

const ORDINARY_OWNER: &str = "SELECT relowner::regrole FROM pg_class c JOIN pg_roles r ON r.oid = relowner
    WHERE c.oid = $1::text::regclass AND NOT rolsuper AND rolname <> current_user";

/// Returns the one text value of a query over `table`, or the empty string. A transaction must be open, and on
/// PostgreSQL it must not be read-only.
pub(crate) fn value(database: &mut Database, table: &str, query: &str) -> Result<String> {
    let owner = if database.is_cairn { String::new() } else { database.value(ORDINARY_OWNER, &[table])? };
    if owner.is_empty() {
        return database.value(query, &[]);
    }
    // The owner's code cannot alter its function while the transaction is read-only. The rollback undoes its settings.
    let statements = format!(
        "SAVEPOINT as_owner;
        CREATE TEMP VIEW cairn_move AS {query};
        GRANT SELECT ON pg_temp.cairn_move TO {owner};
        CREATE FUNCTION pg_temp.cairn_move() RETURNS SETOF text SECURITY DEFINER LANGUAGE plpgsql
            AS 'BEGIN RETURN QUERY TABLE pg_temp.cairn_move; END';
        ALTER FUNCTION pg_temp.cairn_move OWNER TO {owner};
        SET LOCAL transaction_read_only = on;
        SELECT pg_temp.cairn_move();
        ROLLBACK TO as_owner; RELEASE as_owner"
    );
    database.value(&statements, &[])
}

/// Returns whether a table has a row. No transaction may be open.
pub(crate) fn has_rows(database: &mut Database, table: &str) -> Result<bool> {
    database.execute("BEGIN")?;
    let found = value(database, table, &format!("SELECT 'found'::text FROM ONLY {table} LIMIT 1"));
    database.connection.rollback();
    Ok(!found?.is_empty())
}
