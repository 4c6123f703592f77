//! Row movement after an update of the distribution key.
//!
//! The statement updates the rows in place, and their replica set reports the changes. The coordinator then moves the
//! rows to their new owners in the same transaction.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Instant;

use cairn_sql_catalog::Oid;
use cairn_sql_catalog::schema::Table;
use cairn_sql_exec::backend::Backend;
use cairn_sql_exec::failure::Failure;
use cairn_sql_exec::moved_rows::MovingRows;
use cairn_sql_router::sharding::{distribution_columns, parameter_rows, quoted_column_list};
use cairn_sql_types::{Datum, SqlError, TypeId};

use crate::execute::unsupported;
use crate::query::gather::ROWS_MAX;
use crate::query::{partial, results};
use crate::schema::set_tier::{self, LoadTarget};
use crate::state::RemoteStateExt;

/// Maximum number of rows per DELETE.
const BATCH_ROWS: usize = 500;

/// The distribution keys of misplaced rows, by table and current replica set.
pub(crate) type MisplacedRows = BTreeMap<(Oid, Arc<str>), Vec<Vec<Datum>>>;

/// Fails with 0A000 if changing a table's distribution key could break a foreign key that its replica sets enforce
/// locally.
pub(crate) fn check_distribution_key_update(table: &Table, backend: &Backend) -> Result<(), SqlError> {
    let catalog = backend.catalog();
    let refers = |(other, key): &(Oid, Oid)| {
        catalog.table(*other).is_some_and(|other| other.foreign_keys.iter().any(|own| own.oid == *key && !own.apart))
    };
    let to_rows_there = |target: Oid| catalog.table(target).is_some_and(|target| target.copies.is_empty());
    match table.foreign_keys.iter().any(|key| !key.apart && to_rows_there(key.target))
        || table.referenced_by.iter().any(refers)
    {
        true => Err(unsupported("changing a DISTRIBUTED BY column that is part of a foreign key")
            .hint("Delete the rows and insert them again.")),
        false => Ok(()),
    }
}

/// Moves misplaced rows to the replica sets that own them.
pub(crate) async fn relocate_rows(
    backend: &mut Backend,
    misplaced: MisplacedRows,
    deadline: Option<Instant>,
) -> Result<(), Failure> {
    // Delete all rows before inserting any, because one may take the key that another had.
    let mut loads = Vec::new();
    for ((table, replica_set), keys) in misplaced {
        let Some(table) = backend.catalog().table(table).cloned() else { continue };
        check_distribution_key_update(&table, backend)?;
        let _moving = MovingRows::begin(&backend.activity);
        let by = distribution_columns(&table);
        let all = LoadTarget::columns_of(&table);
        let types =
            |columns: &[usize]| -> Vec<TypeId> { columns.iter().map(|column| table.columns[*column].ty.id).collect() };
        for keys in keys.chunks(BATCH_ROWS) {
            let text = format!(
                "DELETE FROM {} WHERE ({}) IN ({}) RETURNING {}",
                backend.qualified_table_name(&table),
                quoted_column_list(&table, by),
                parameter_rows(keys.len(), by.len(), 0),
                quoted_column_list(&table, &all)
            );
            let key_types = types(by).into_iter().cycle();
            let values = results::encode_values(backend, key_types.zip(keys.iter().flatten()))?;
            let rows =
                partial::collect_remote_rows(backend, &replica_set, (&text, &values), &types(&all), ROWS_MAX, deadline)
                    .await?;
            loads.push((LoadTarget::of(table.clone()), rows));
        }
    }
    for (load, rows) in loads {
        set_tier::load_moved_rows(backend, &load, rows, deadline).await?;
    }
    // Moving rows needs no constraint checks.
    backend.remote_state.get_mut().change_reports.clear();
    Ok(())
}
