//! Hash sharding: maps rows to buckets and replica sets. Also has helpers that build SQL text for remote statements.
//!
//! For a table that is `DISTRIBUTED BY (k)`, the hash of `k` selects a bucket.
//! [`cairn_sql_catalog::spread`] assigns the buckets to replica sets.

use cairn_base::key::{KeyOrder, KeyReader, KeyWriter};
use cairn_sql_catalog::schema::{Distribution, Table};
use cairn_sql_types::functions::quote_ident;
use cairn_sql_types::functions::row_address::UPDATE_COUNT_NAME;
use cairn_sql_types::key::{decode_key, encode_key};
use cairn_sql_types::row::UPDATES_COLUMN;
use cairn_sql_types::{Datum, SqlError, TypeId};

use crate::bucket::bucket_of;
use crate::moving::LockedCursors;

/// Maximum number of parameter values per remote statement.
const VALUES_MAX: usize = 20_000;

/// A new row, preceded by the position of its replica set in the table's list.
pub type RoutedRow = (usize, Vec<Datum>);

/// Encodes the values of some of a table's columns as one key.
pub fn encode_as_key<'a>(
    table: &Table,
    columns: &[usize],
    values: impl IntoIterator<Item = &'a Datum>,
) -> Result<Vec<u8>, SqlError> {
    let mut key = Vec::new();
    for (column, value) in columns.iter().zip(values) {
        encode_key(value, table.columns[*column].ty.id, KeyOrder::ASC, &mut KeyWriter::new(&mut key))?;
    }
    Ok(key)
}

/// Builds a table row with these values, and NULL in all other columns.
pub fn expand_row(table: &Table, columns: &[usize], values: impl IntoIterator<Item = Datum>) -> Vec<Datum> {
    let mut row = vec![Datum::Null; table.columns.len()];
    let values = columns.iter().zip(values).filter(|(column, _)| **column != UPDATES_COLUMN);
    values.for_each(|(column, value)| row[*column] = value);
    row
}

/// Returns the position of the replica set that owns these distribution key values.
pub fn set_for_values(table: &Table, values: &[Datum]) -> Result<usize, SqlError> {
    set_for_key(table, &encode_as_key(table, distribution_columns(table), values)?)
}

/// Returns the bucket of these distribution key values.
#[doc(hidden)]
pub fn bucket_for_values(table: &Table, values: &[Datum]) -> Result<u16, SqlError> {
    Ok(bucket_of(table, &encode_distribution_key(table, values.iter())?)? / table.bucket_stride())
}

/// Returns the position of the replica set to which clients should connect for these distribution key values. During
/// a move with cursors, it may no longer store them.
#[doc(hidden)]
pub fn advertised_set(table: &Table, values: &[Datum]) -> Result<usize, SqlError> {
    set_in_catalog(table, &encode_as_key(table, distribution_columns(table), values)?)
}

/// Encodes the distribution key of a row. All keys that contain NULL are empty, and so belong to bucket 0.
#[doc(hidden)]
pub fn encode_distribution_key<'a>(
    table: &Table,
    values: impl Iterator<Item = &'a Datum> + Clone,
) -> Result<Vec<u8>, SqlError> {
    match values.clone().any(Datum::is_null) {
        true => Ok(Vec::new()),
        false => encode_as_key(table, distribution_columns(table), values),
    }
}

/// Returns the position of the replica set that owns an encoded distribution key. Fails if only the cursor of a move
/// determines it.
pub fn set_for_key(table: &Table, key: &[u8]) -> Result<usize, SqlError> {
    match table.move_id() {
        None => set_in_catalog(table, key),
        Some(_) => LockedCursors::default().set_for_key(table, key),
    }
}

pub(crate) fn set_in_catalog(table: &Table, key: &[u8]) -> Result<usize, SqlError> {
    let Some(spread) = &table.spread else { return Ok(0) };
    if key.is_empty() {
        // Keys with NULL move in the last step of a rebalance.
        return Ok(spread.shares.cluster(0));
    }
    let bucket: u16 = bucket_of(table, key)?;
    Ok(match spread.moving {
        None => spread.shares.cluster(bucket),
        Some(_) => spread.cluster(bucket, first_column(table, key)?),
    })
}

/// Returns the first column of an encoded distribution key.
pub(crate) fn first_column<'k>(table: &Table, key: &'k [u8]) -> Result<&'k [u8], SqlError> {
    let mut reader = KeyReader::new(key);
    if let Some(column) = distribution_columns(table).first() {
        decode_key(table.columns[*column].ty.id, KeyOrder::ASC, &mut reader)?;
    }
    Ok(&key[..key.len() - reader.rest().len()])
}

/// Returns the maximum number of rows per remote statement for this number of columns.
pub fn rows_per_statement(columns: usize) -> usize {
    (VALUES_MAX / columns.max(1)).max(1)
}

/// Returns the types of some of a table's columns.
pub fn types_of(table: &Table, columns: &[usize]) -> Vec<TypeId> {
    let ty = |column: &usize| if *column == UPDATES_COLUMN { TypeId::INT8 } else { table.columns[*column].ty.id };
    columns.iter().map(ty).collect()
}

/// Returns the columns of a table's distribution key.
pub fn distribution_columns(table: &Table) -> &[usize] {
    match &table.distribution {
        Distribution::By(columns) => columns,
        Distribution::Globally => &[],
    }
}

/// Pairs each new row with the replica set that owns it. `into` must include the generated columns of the key.
pub fn route_rows(table: &Table, into: &[usize], rows: Vec<Vec<Datum>>) -> Result<Vec<RoutedRow>, SqlError> {
    if table.clusters.len() < 2 {
        return Ok(rows.into_iter().map(|row| (0, row)).collect());
    }
    let keys = keys_of_rows(table, into, &rows)?;
    keys.iter().zip(rows).map(|(key, row)| set_for_key(table, key).map(|set| (set, row))).collect()
}

/// Returns the encoded distribution key of each new row.
#[doc(hidden)]
pub fn keys_of_rows(table: &Table, into: &[usize], rows: &[Vec<Datum>]) -> Result<Vec<Vec<u8>>, SqlError> {
    let place = |column: &usize| match into.iter().position(|given| given == column) {
        None if table.columns[*column].generated => Err(SqlError::internal("generated distribution key is missing")),
        place => Ok(place),
    };
    let places = distribution_columns(table).iter().map(place).collect::<Result<Vec<_>, _>>()?;
    let key = |row: &Vec<Datum>| {
        encode_distribution_key(table, places.iter().map(|place| place.map_or(&Datum::Null, |place| &row[place])))
    };
    rows.iter().map(key).collect()
}

/// Returns the quoted names of columns, separated by commas.
pub fn quoted_column_list(table: &Table, columns: &[usize]) -> String {
    let name = |column: usize| if column == UPDATES_COLUMN { UPDATE_COUNT_NAME } else { &*table.columns[column].name };
    let names: Vec<String> = columns.iter().map(|column| quote_ident(name(*column))).collect();
    names.join(", ")
}

/// Builds parameter rows such as `($4, $5), ($6, $7)`, numbered after the first `taken` parameters.
pub fn parameter_rows(rows: usize, width: usize, taken: usize) -> String {
    let row = |at: usize| {
        let values: Vec<String> = (1..=width).map(|column| format!("${}", taken + at * width + column)).collect();
        format!("({})", values.join(", "))
    };
    (0..rows).map(row).collect::<Vec<_>>().join(", ")
}

/// Builds the part of an INSERT that follows the table name, with parameter rows numbered after the first `taken`
/// parameters.
pub fn insert_values_clause(table: &Table, into: &[usize], rows: usize, taken: usize) -> String {
    match into {
        [] => format!("SELECT FROM generate_series(1, {rows})"),
        _ => format!(
            "({}) OVERRIDING SYSTEM VALUE VALUES {}",
            quoted_column_list(table, into),
            parameter_rows(rows, into.len(), taken)
        ),
    }
}
