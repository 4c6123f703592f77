//! Tables whose rows several clusters keep together.
//!
//! ```text
//!   DISTRIBUTED BY (k)    bucket of a row = hash of k, one of 3000;    which cluster has it: `cairn_sql_catalog::spread`
//! ```
//! Which of them a statement goes to is in `route`.

use cairn_base::key::{KeyOrder, KeyReader, KeyWriter};
use cairn_sql_catalog::schema::{Distribution, Table};
use cairn_sql_catalog::spread::BUCKETS;
use cairn_sql_types::functions::quote_ident;
use cairn_sql_types::key::{decode_key, encode_key};
use cairn_sql_types::{Datum, SqlError, SqlState, TypeId};

/// Values of one INSERT on its way.
const VALUES_MAX: usize = 20_000;

/// A new row, and which of its table's clusters it goes to.
pub(super) type Placed = (usize, Vec<Datum>);

/// Values of some of a table's columns, as one key.
pub(super) fn as_key<'a>(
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

/// A row of a table with these values; the other columns are NULL.
pub(super) fn whole_row(table: &Table, columns: &[usize], values: impl IntoIterator<Item = Datum>) -> Vec<Datum> {
    let mut row = vec![Datum::Null; table.columns.len()];
    columns.iter().zip(values).for_each(|(column, value)| row[*column] = value);
    row
}

/// Which of its clusters has the row with these values in the distribution's columns.
pub(super) fn set_of(table: &Table, values: &[Datum]) -> Result<usize, SqlError> {
    set_at(table, &as_key(table, columns(table), values)?)
}

/// Which of its clusters has the row whose values in the distribution's columns make up this key.
pub(super) fn set_at(table: &Table, place: &[u8]) -> Result<usize, SqlError> {
    let Some(spread) = &table.spread else { return Ok(0) };
    let mut reader = KeyReader::new(place);
    if let Some(column) = columns(table).first() {
        decode_key(table.columns[*column].ty.id, KeyOrder::ASC, &mut reader)?;
    }
    let first = place.len() - reader.rest().len();
    Ok(spread.cluster(bucket_of(place), &place[..first]))
}

/// The bucket of that row.
pub(super) fn bucket_of(place: &[u8]) -> u16 {
    (crc32c::crc32c(place) % u32::from(BUCKETS)) as u16
}

/// Rows of so many columns that one statement takes along.
pub(super) fn rows_at_once(columns: usize) -> usize {
    (VALUES_MAX / columns.max(1)).max(1)
}

/// The types of some of a table's columns.
pub(super) fn types_of(table: &Table, columns: &[usize]) -> Vec<TypeId> {
    columns.iter().map(|column| table.columns[*column].ty.id).collect()
}

/// The columns that decide where a row is.
pub(super) fn columns(table: &Table) -> &[usize] {
    match &table.distribution {
        Distribution::By(columns) => columns,
        Distribution::Globally => &[],
    }
}

/// Rows with the clusters that they belong to.
pub(super) fn with_places(table: &Table, into: &[usize], rows: Vec<Vec<Datum>>) -> Result<Vec<Placed>, SqlError> {
    let places: Vec<Option<usize>> =
        columns(table).iter().map(|column| into.iter().position(|given| given == column)).collect();
    let placed = |row: Vec<Datum>| {
        // Any of them refuses it in the usual words.
        let lacks = |(place, column): (&Option<usize>, &usize)| {
            table.columns[*column].not_null
                && place.is_none_or(|place| row[place].is_null())
                && !table.columns[*column].generated
        };
        let set = if table.clusters.len() < 2 || places.iter().zip(columns(table)).any(lacks) {
            0
        } else {
            set_of(table, &key_of(table, &row, &places)?)?
        };
        Ok((set, row))
    };
    rows.into_iter().map(placed).collect()
}

/// Names of columns, as a list.
pub(super) fn names(table: &Table, columns: &[usize]) -> String {
    let names: Vec<String> = columns.iter().map(|column| quote_ident(&table.columns[*column].name)).collect();
    names.join(", ")
}

/// `($4, $5), ($6, $7)`: rows of parameters behind those that are taken.
pub(super) fn parameters(rows: usize, width: usize, taken: usize) -> String {
    let row = |at: usize| {
        let values: Vec<String> = (1..=width).map(|column| format!("${}", taken + at * width + column)).collect();
        format!("({})", values.join(", "))
    };
    (0..rows).map(row).collect::<Vec<_>>().join(", ")
}

/// What follows the table's name in an INSERT of so many rows of parameters, behind those that are taken.
pub(super) fn new_rows(table: &Table, into: &[usize], rows: usize, taken: usize) -> String {
    match into {
        [] => format!("SELECT FROM generate_series(1, {rows})"),
        _ => format!("({}) OVERRIDING SYSTEM VALUE VALUES {}", names(table, into), parameters(rows, into.len(), taken)),
    }
}

/// The values that decide where a row is.
fn key_of(table: &Table, row: &[Datum], places: &[Option<usize>]) -> Result<Vec<Datum>, SqlError> {
    let value = |(place, column): (&Option<usize>, &usize)| match place.map(|place| &row[place]) {
        Some(value) if !matches!(value, Datum::Null) => Ok(value.clone()),
        _ => {
            let name = &table.columns[*column].name;
            let message = format!("column \"{name}\" of DISTRIBUTED BY needs a value");
            Err(SqlError::new(SqlState::NOT_NULL_VIOLATION, message))
        }
    };
    places.iter().zip(columns(table)).map(value).collect()
}
