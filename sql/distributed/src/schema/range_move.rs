//! One step of a rebalance: moves the rows of the next key range to their new replica sets.
//!
//! Key ranges are in the order of the key encoding, whatever the column's collation.

use std::collections::BTreeMap;
use std::sync::Arc;

use cairn_base::key::{KeyOrder, KeyReader, KeyWriter};
use cairn_sql_catalog::Catalog;
use cairn_sql_catalog::schema::Table;
use cairn_sql_catalog::sharding::{BucketMove, BucketPlacement};
use cairn_sql_exec::backend::Backend;
use cairn_sql_exec::failure::Failure;
use cairn_sql_exec::moved_rows::MovingRows;
use cairn_sql_router::sharding::{distribution_columns, parameter_rows, quoted_column_list, set_for_values};
use cairn_sql_types::functions::quote_ident;
use cairn_sql_types::info::TypeInfo;
use cairn_sql_types::key::{decode_key, encode_key};
use cairn_sql_types::{Datum, SqlError, TypeId};

use crate::dml::relocate;
use crate::participant::pool::quote_string;
use crate::query::gather::ROWS_MAX;
use crate::query::partial;
use crate::query::results::{self, BinaryValue};
use crate::schema::partitions::with_rows;
use crate::schema::progress::Scan;
use crate::schema::rebalancer::{sum_over_sets, update_placement};
use crate::schema::set_tier::{self, LoadTarget};
use crate::state::CoreStateExt;

/// Maximum number of rows per statement.
const BATCH_ROWS: usize = 500;

/// Records row counts for the tables that have none: at the start of a move, and after a restart.
pub(super) async fn estimate_rows_to_move(backend: &mut Backend, tables: &[Arc<Table>]) -> Result<(), Failure> {
    let (core, database) = (backend.core.clone(), backend.database.oid);
    for table in with_rows(tables) {
        let Some(BucketPlacement { moving: Some(moving), .. }) = &table.spread else { continue };
        if core.remote_state.get().rebalancer.scan(database, table.oid, moving).is_some() {
            continue;
        }
        let (name, (column, ty)) = (backend.qualified_table_name(table), range_column(&backend.catalog(), table));
        let all = format!("SELECT pg_stat_get_live_tuples({}::regclass::oid)", quote_string(&name));
        let rows_expected = sum_over_sets(backend, table, (&all, &[])).await?;
        let mut rows_scanned = 0;
        if let Some(last) = last_moved(ty, moving)? {
            let (filter, values) = key_range_filter(backend, &column, ty, (None, Some(&last)))?;
            rows_scanned =
                sum_over_sets(backend, table, (&format!("SELECT count(*) FROM {name}{filter}"), &values)).await?;
        }
        let scan = Scan { position: moving.clone(), rows_scanned, rows_expected };
        core.remote_state.get().rebalancer.record_scan(database, table.oid, Some(scan));
    }
    Ok(())
}

/// Moves the rows of the next key range.
pub(super) async fn move_next_range(backend: &mut Backend, tables: &[Arc<Table>]) -> Result<(), Failure> {
    let Some(BucketPlacement { moving: Some(moving), .. }) = &tables[0].spread else { return Ok(()) };
    let ty = tables[0].columns[distribution_columns(&tables[0])[0]].ty.id;
    let after = last_moved(ty, moving)?;
    let mut upto: Option<(Vec<u8>, Datum)> = None;
    for table in with_rows(tables) {
        for set in &table.clusters {
            if let Some(value) = find_range_end(backend, table, set, after.as_ref()).await? {
                let key = encode_key_value(ty, &value)?;
                if key <= moving.upto {
                    let message = format!("replica set \"{set}\" returned keys of \"{}\" out of order", table.name);
                    return Err(SqlError::internal(message).into());
                }
                if upto.as_ref().is_none_or(|(least, _)| key < *least) {
                    upto = Some((key, value));
                }
            }
        }
    }
    let spread = match &upto {
        Some((key, _)) => {
            let shares =
                tables[0].spread.as_ref().map_or_else(|| moving.shares.clone(), |spread| spread.shares.clone());
            BucketPlacement { shares, moving: Some(BucketMove { shares: moving.shares.clone(), upto: key.clone() }) }
        }
        None => BucketPlacement::at_rest(moving.shares.clone()),
    };
    for table in with_rows(tables) {
        let moved = Arc::new(Table { spread: Some(spread.clone()), ..(**table).clone() });
        let range = (after.as_ref(), upto.as_ref().map(|(_, value)| value));
        // Delete from all replica sets before inserting, so that a row that has just arrived is not scanned again.
        let (mut rows, mut scanned) = (Vec::new(), 0);
        for (at, set) in table.clusters.iter().enumerate() {
            rows.extend(extract_moving_rows(backend, &moved, at, set, range, &mut scanned).await?);
            if upto.is_none() && at != spread.shares.cluster(0) {
                rows.extend(relocate::extract_rows(backend, &moved, set, &[vec![Datum::Null]], None).await?);
            }
        }
        let load = LoadTarget::of(moved);
        for rows in rows.chunks(BATCH_ROWS) {
            set_tier::load_moved_rows(backend, &load, rows.to_vec(), None).await?;
        }
        let (rebalancer, database) = (&backend.core.remote_state.get().rebalancer, backend.database.oid);
        let scan = rebalancer.scan(database, table.oid, moving).zip(spread.moving.clone());
        let scan = scan.map(|(scan, position)| Scan { position, rows_scanned: scan.rows_scanned + scanned, ..scan });
        rebalancer.record_scan(database, table.oid, scan);
    }
    update_placement(backend, tables, |_| spread.clone(), &tables[0].clusters).await
}

/// Returns the value of the first distribution column that ends one step's worth of rows on a replica set, or
/// `None` if fewer rows remain.
async fn find_range_end(
    backend: &mut Backend,
    table: &Table,
    set: &Arc<str>,
    after: Option<&Datum>,
) -> Result<Option<Datum>, Failure> {
    let (column, ty) = range_column(&backend.catalog(), table);
    let (filter, values) = key_range_filter(backend, &column, ty, (after, None))?;
    let skipped = backend.core.config.rows_moved - 1;
    let text = format!(
        "SELECT {column} FROM {}{filter} ORDER BY {column} LIMIT 1 OFFSET {skipped}",
        backend.qualified_table_name(table)
    );
    let found = partial::collect_remote_rows(backend, set, (&text, &values), &[ty], 1, None).await?;
    // NULL sorts last, and belongs to no range.
    Ok(found.into_iter().flatten().find(|value| !value.is_null()))
}

/// Deletes and returns the rows in a key range that now belong to another replica set. Adds the number of rows in
/// the range to `scanned`.
async fn extract_moving_rows(
    backend: &mut Backend,
    table: &Table,
    at: usize,
    set: &Arc<str>,
    range: (Option<&Datum>, Option<&Datum>),
    scanned: &mut u64,
) -> Result<Vec<Vec<Datum>>, Failure> {
    let (column, ty) = range_column(&backend.catalog(), table);
    let (filter, values) = key_range_filter(backend, &column, ty, range)?;
    let (name, key) = (backend.qualified_table_name(table), distribution_columns(table));
    let types = |columns: &[usize]| columns.iter().map(|column| table.columns[*column].ty.id).collect::<Vec<TypeId>>();
    let text = format!("SELECT {} FROM {name}{filter}", quoted_column_list(table, key));
    let mut leave: BTreeMap<Vec<u8>, Vec<Datum>> = BTreeMap::new();
    for row in partial::collect_remote_rows(backend, set, (&text, &values), &types(key), ROWS_MAX, None).await? {
        *scanned += 1;
        // A row with NULL in its key moves in the last step.
        if !row.iter().any(Datum::is_null) && set_for_values(table, &row)? != at {
            let bytes = row.iter().zip(types(key)).map(|(value, ty)| encode_key_value(ty, value));
            leave.insert(bytes.collect::<Result<Vec<_>, _>>()?.concat(), row);
        }
    }
    let _moving = MovingRows::begin(&backend.activity);
    let all = LoadTarget::columns_of(table);
    let and = if filter.is_empty() { " WHERE" } else { " AND" };
    let mut rows = Vec::new();
    let keys: Vec<Vec<Datum>> = leave.into_values().collect();
    for keys in keys.chunks(BATCH_ROWS) {
        let text = format!(
            "DELETE FROM {name}{filter}{and} ({}) IN ({}) RETURNING {}",
            quoted_column_list(table, key),
            parameter_rows(keys.len(), key.len(), values.len()),
            quoted_column_list(table, &all)
        );
        let mut values = values.clone();
        for key_values in keys {
            values.extend(results::encode_values(backend, types(key).into_iter().zip(key_values))?);
        }
        rows.extend(
            partial::collect_remote_rows(backend, set, (&text, &values), &types(&all), ROWS_MAX - rows.len(), None)
                .await?,
        );
    }
    Ok(rows)
}

/// Builds a WHERE clause for the range `(after, upto]` of a column, with its parameters.
fn key_range_filter(
    backend: &Backend,
    column: &str,
    ty: TypeId,
    (after, upto): (Option<&Datum>, Option<&Datum>),
) -> Result<(String, Vec<BinaryValue>), SqlError> {
    let bounds = [(">", after), ("<=", upto)];
    let given: Vec<(&str, &Datum)> = bounds.into_iter().filter_map(|(sign, value)| Some((sign, value?))).collect();
    let text = given.iter().zip(1..).map(|((sign, _), at)| format!("{column} {sign} ${at}"));
    let text = text.collect::<Vec<_>>().join(" AND ");
    let values = results::encode_values(backend, given.iter().map(|(_, value)| (ty, *value)))?;
    Ok((if text.is_empty() { text } else { format!(" WHERE {text}") }, values))
}

/// Returns SQL for the first column of a table's distribution key that sorts like its key encoding, and its type.
fn range_column(catalog: &Catalog, table: &Table) -> (String, TypeId) {
    let column = &table.columns[distribution_columns(table)[0]];
    let is_linguistic = catalog.column_type(column).said.collation.oid().is_some_and(|oid| catalog.has_locale(oid));
    let collation = if is_linguistic { " COLLATE pg_catalog.\"C\"" } else { "" };
    (format!("{}{collation}", quote_ident(&column.name)), column.ty.id)
}

/// Returns whether the type of the first distribution column can have a collation.
pub(super) fn has_collatable_key(table: &Table) -> bool {
    let ty = table.columns[distribution_columns(table)[0]].ty.id;
    TypeInfo::of(ty).is_some_and(|info| info.collation != 0)
}

/// Returns the greatest value of the first distribution column whose rows have moved.
fn last_moved(ty: TypeId, moving: &BucketMove) -> Result<Option<Datum>, SqlError> {
    match moving.upto.as_slice() {
        [] => Ok(None),
        key => Ok(Some(decode_key(ty, KeyOrder::ASC, &mut KeyReader::new(key))?)),
    }
}

fn encode_key_value(ty: TypeId, value: &Datum) -> Result<Vec<u8>, SqlError> {
    let mut key = Vec::new();
    encode_key(value, ty, KeyOrder::ASC, &mut KeyWriter::new(&mut key))?;
    Ok(key)
}
