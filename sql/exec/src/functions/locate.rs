//! `cairn_locate(table, key...)`: the shard that owns a distribution key, and where its leader accepts clients.

use std::sync::Arc;

use cairn_sql_catalog::schema::Table;
use cairn_sql_catalog::{Catalog, Oid};
use cairn_sql_router::sharding::{distribution_columns, set_for_values};
use cairn_sql_types::kernel::EvalContext;
use cairn_sql_types::{Array, Datum, SqlError, SqlState, TypeId, io};

use crate::core::activity::ActivitySnapshot;

/// Returns the function's one row, as an array of records. The binder has converted the key to text.
pub(super) fn locate(
    catalog: &Catalog,
    activity: Option<&ActivitySnapshot>,
    context: &EvalContext<'_>,
    args: &[Datum],
) -> Result<Datum, SqlError> {
    let endpoints = activity.map_or(&[][..], |activity| &activity.endpoints);
    let ([Datum::Oid(oid), key @ ..], Some(primary)) = (args, endpoints.first()) else {
        return Err(SqlError::unsupported("cairn_locate() outside a query"));
    };
    let table = catalog
        .table(Oid(*oid))
        .ok_or_else(|| SqlError::new(SqlState::WRONG_OBJECT_TYPE, format!("relation with OID {oid} is not a table")))?;
    let shard = table.clusters.get(shard_position(table, key, context)?).map_or(&*primary.0, |shard| &**shard);
    let (replica_set, address) = match endpoints.iter().find(|(name, _)| name == shard) {
        // A per-core shard has no listener of its own.
        Some((_, Some(address))) if address.is_empty() || Some(address) == primary.1.as_ref() => {
            (&*primary.0, primary.1.as_deref())
        }
        found => (shard, found.and_then(|(_, address)| address.as_deref())),
    };
    let fields = vec![Datum::text(shard), Datum::text(replica_set), address.map_or(Datum::Null, Datum::text)];
    let elements = vec![Datum::record([TypeId::TEXT; 3], fields)];
    Ok(Datum::Array(Arc::new(Array { element: TypeId::RECORD, dimensions: vec![(1, 1)], elements })))
}

fn shard_position(table: &Table, key: &[Datum], context: &EvalContext<'_>) -> Result<usize, SqlError> {
    if table.spread.is_none() {
        return Ok(0);
    }
    let columns = distribution_columns(table);
    if columns.len() != key.len() {
        let names: Vec<&str> = columns.iter().map(|column| &*table.columns[*column].name).collect();
        let message = format!("wrong number of key values for table \"{}\"", table.name);
        let detail = format!("The table is distributed by ({}).", names.join(", "));
        return Err(SqlError::new(SqlState::INVALID_PARAMETER_VALUE, message).detail(detail));
    }
    let parse = |(column, value): (&usize, &Datum)| match value {
        Datum::Text(text) => io::input(context, table.columns[*column].ty, text),
        other => Ok(other.clone()),
    };
    set_for_values(table, &columns.iter().zip(key).map(parse).collect::<Result<Vec<_>, _>>()?)
}
