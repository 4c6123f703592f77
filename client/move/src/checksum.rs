//! Checksums of tables. They depend on the rows' text, and not on the order of rows or columns.

use cairn_client::Result;
use cairn_subscriber::sql;

use crate::database::{Database, relations};
use crate::owner_query;

/// The name of a table, and the list of its columns.
pub(crate) type Table = [String; 2];

pub(crate) fn tables(database: &mut Database) -> Result<Vec<Table>> {
    let query = format!(
        "SELECT c.name, string_agg(quote_ident(attname), ', ' ORDER BY attname) FROM {}
        LEFT JOIN pg_attribute ON attrelid = c.oid AND attnum > 0 AND NOT attisdropped
        WHERE c.relkind = 'r' GROUP BY 1 ORDER BY 1",
        relations()
    );
    database.rows(&query, &[])
}

/// Begins a transaction and takes its snapshot.
pub(crate) fn take_snapshot(database: &mut Database) -> Result<()> {
    let access = if database.is_cairn { "READ ONLY" } else { "READ WRITE" };
    database.execute(&format!("BEGIN ISOLATION LEVEL REPEATABLE READ {access}; SELECT pg_export_snapshot()"))
}

/// Keeps DDL away from the tables until the open transaction ends.
pub(crate) fn lock(database: &mut Database, tables: &[Table]) -> Result<()> {
    if !tables.is_empty() {
        database
            .execute(&format!("LOCK TABLE {} IN ACCESS SHARE MODE", sql::list(tables.iter().map(|[name, _]| name))))?;
    }
    Ok(())
}

/// Computes a checksum for each locked table in the open transaction, and ends it.
pub(crate) fn compute(database: &mut Database, tables: &[Table], progress: &dyn Fn(u64, u64)) -> Result<Vec<String>> {
    let mut sums = Vec::new();
    for [name, columns] in tables {
        progress(sums.len() as u64, tables.len() as u64);
        let hash = format!("('x' || left(md5(convert_to(ROW({columns})::text, 'UTF8')), 16))::bit(64)::bigint");
        let query = format!("SELECT count(*) || ' rows, sum ' || coalesce(sum({hash}), 0) FROM ONLY {name}");
        sums.push(owner_query::value(database, name, &query)?);
    }
    database.execute("COMMIT")?;
    Ok(sums)
}
