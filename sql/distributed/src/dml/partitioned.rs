//! The rows of remote partitioned tables. The coordinator identifies one by two hidden columns: the OID of its
//! partition, and its key there as [`RowKey::bytes`] encodes it. Requests for such rows go to their partitions.

use std::collections::BTreeMap;
use std::sync::Arc;

use cairn_base::key::{KeyOrder, KeyReader};
use cairn_sql_catalog::schema::Table;
use cairn_sql_catalog::{Catalog, Oid};
use cairn_sql_types::key::decode_key;
use cairn_sql_types::{Datum, SqlError};

use crate::dml::keyed::RowKey;

/// Keys of rows in a table that is not partitioned.
pub(crate) struct PartitionKeys<'c> {
    pub(crate) table: &'c Table,
    pub(crate) keys: Vec<Vec<Datum>>,
    /// What precedes such a key in the encoding of the table that the statement names.
    prefix: Vec<u8>,
}

impl<'c> PartitionKeys<'c> {
    /// Groups rows that begin with their keys by partition. Any other table is its own only partition.
    pub(crate) fn split(catalog: &'c Catalog, table: &'c Table, rows: &[&[Datum]]) -> Result<Vec<Self>, SqlError> {
        if !table.is_partitioned() {
            let keys = rows.iter().map(|row| row[..RowKey(table).len()].to_vec()).collect();
            return Ok(vec![Self { table, keys, prefix: Vec::new() }]);
        }
        let mut groups = BTreeMap::new();
        for row in rows {
            let (table, key) = locate(catalog, row)?;
            let empty = || Self { table, keys: Vec::new(), prefix: table.oid.0.to_be_bytes().to_vec() };
            groups.entry(table.oid).or_insert_with(empty).keys.push(key);
        }
        Ok(groups.into_values().collect())
    }

    /// Encodes the key of a partition's row for the table that the statement names.
    pub(crate) fn bytes(&self, row: &[Datum]) -> Result<Vec<u8>, SqlError> {
        Ok([self.prefix.clone(), RowKey(self.table).bytes(row)?].concat())
    }
}

/// Returns the partition of a row that begins with its hidden columns, and its key there.
pub(super) fn locate<'c>(catalog: &'c Catalog, row: &[Datum]) -> Result<(&'c Arc<Table>, Vec<Datum>), SqlError> {
    let invalid = || SqlError::internal("remote row belongs to no partition");
    let [Datum::Oid(partition), Datum::Bytea(bytes), ..] = row else { return Err(invalid()) };
    let table = catalog.table(Oid(*partition)).ok_or_else(invalid)?;
    if table.primary_key().is_empty() {
        return Ok((table, vec![Datum::Int8(i64::from_be_bytes(bytes[..].try_into().map_err(|_| invalid())?))]));
    }
    let (mut reader, mut key) = (KeyReader::new(bytes), Vec::new());
    for ty in RowKey(table).types() {
        key.push(decode_key(ty, KeyOrder::ASC, &mut reader)?);
    }
    Ok((table, key))
}

/// Returns a partition's positions of these live columns of an ancestor.
pub(crate) fn positions_in(partition: &Table, ancestor: &Table, columns: &[usize]) -> Vec<usize> {
    columns.iter().filter_map(|at| Some(partition.column(&ancestor.columns.get(*at)?.name)?.0)).collect()
}
