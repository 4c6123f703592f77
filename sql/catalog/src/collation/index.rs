//! The collations of index keys.
//!
//! A non-unique B-tree index stores sort keys for columns with a linguistic collation. Other indexes store the
//! values, so that no constraint depends on the ICU version, unless the collation is nondeterministic. A hash index stores
//! digests as if they were sort keys.

use std::sync::Arc;

use cairn_sql_types::collation::{DIGEST, NONDETERMINISTIC, VERSION};
use cairn_sql_types::{SqlError, TypeId};
use serde::{Deserialize, Serialize};

use crate::schema::{Distribution, Index, IndexColumn, Method, Table};
use crate::snapshot::Catalog;

/// How the sort keys in an index's entries were computed.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct SortKeys {
    /// [`VERSION`] when the index was built.
    pub version: String,
    /// The locale of each index column, or `None` for a column whose values are stored.
    pub locales: Vec<Option<Arc<str>>>,
}

impl Index {
    /// Returns the locale of the sort keys that the index stores for the column at this position.
    pub fn sort_locale(&self, at: usize) -> Option<&Arc<str>> {
        self.sort_keys.as_ref()?.locales.get(at)?.as_ref()
    }

    /// Returns whether another ICU version built the index. It is then only a definition until REINDEX.
    pub fn has_outdated_sort_keys(&self) -> bool {
        // A unique index must go on enforcing its constraint.
        !self.unique && self.sort_keys.as_ref().is_some_and(|keys| keys.version != VERSION && keys.version != DIGEST)
    }
}

impl Catalog {
    /// Returns the OID of an index or partition key's collation, or 0 if the key is not collatable.
    pub fn key_collation(&self, table: &Table, key: &IndexColumn) -> u32 {
        let of_column = || self.column_type(&table.columns[key.column()?]).said.collation.oid();
        key.collation.or_else(of_column).unwrap_or_else(|| key.own_collation(table))
    }

    /// Returns the sort keys that an index gets when it is built.
    pub fn sort_keys_for(&self, table: &Table, index: &Index) -> Option<SortKeys> {
        if !index.method.has_entries() || index.is_exclusion() {
            return None;
        }
        let is_for_order = index.method == Method::Btree && !index.unique;
        let locale = |key: &IndexColumn| {
            key_locale(self, table, key).filter(|locale| {
                is_for_order || locale.starts_with(NONDETERMINISTIC) && key.ty(table).id != TypeId::CITEXT
            })
        };
        let locales: Vec<_> = index.columns.iter().map(locale).collect();
        if index.stores_digests() && locales == [None] {
            return Some(SortKeys { version: DIGEST.into(), locales: vec![Some(DIGEST.into())] });
        }
        locales.iter().any(Option::is_some).then(|| SortKeys { version: VERSION.into(), locales })
    }
}

/// Returns the locale that sorts an index or partition key, or `None` for byte order.
pub fn key_locale(catalog: &Catalog, table: &Table, key: &IndexColumn) -> Option<Arc<str>> {
    let is_bytewise = key.class.is_some_and(|class| class.name.ends_with("_pattern_ops"));
    catalog.sort_locale(catalog.key_collation(table, key)).filter(|_| key.own_collation(table) != 0 && !is_bytewise)
}

/// Fails with 0A000 if a distribution key starts with `jsonb` under a default collation. The rebalancer reads rows in
/// byte order, which no COLLATE clause can request for that type.
pub fn check_distribution_order(catalog: &Catalog) -> Result<(), SqlError> {
    let starts_with_jsonb = |table: &Arc<Table>| match (&table.spread, &table.distribution) {
        (Some(_), Distribution::By(columns)) => columns
            .first()
            .map(|at| table.columns[*at].ty.id)
            .is_some_and(|ty| ty.element().unwrap_or(ty) == TypeId::JSONB),
        _ => false,
    };
    match catalog.sort_locale(super::DEFAULT).is_some() && catalog.tables().any(starts_with_jsonb) {
        true => Err(SqlError::unsupported("a jsonb distribution key in a database with a linguistic collation")),
        false => Ok(()),
    }
}

/// Fails with 0A000 if a key that is compared by its bytes has a nondeterministic collation.
pub fn check_nondeterministic_keys(catalog: &Catalog) -> Result<(), SqlError> {
    if !catalog.user_collations().any(|own| own.nondeterministic) {
        return Ok(());
    }
    let check = |table: &Table, keys: &[IndexColumn], what: &str| {
        let mut collations = keys.iter().filter_map(|key| catalog.collation(catalog.key_collation(table, key)));
        match collations.any(|own| own.nondeterministic) {
            true => {
                Err(SqlError::unsupported_message(format!("nondeterministic collations are not supported for {what}")))
            }
            false => Ok(()),
        }
    };
    let keys = |columns: &[usize]| Vec::from_iter(columns.iter().copied().map(IndexColumn::ascending));
    for table in catalog.tables() {
        check(table, &keys(table.primary_key()), "primary keys")
            .map_err(|error| error.hint("Drop the primary key, and add it again with the new collation."))?;
        table.partition_key().map_or(Ok(()), |key| check(table, &key.columns, "partition keys"))?;
        // Under the key's own collation, values that a unique index considers equal could be in different partitions.
        if let Some(key) = table.partition_key().filter(|_| table.indexes.iter().any(|index| index.unique)) {
            let columns = Vec::from_iter(key.columns.iter().filter_map(IndexColumn::column));
            check(table, &keys(&columns), "unique partition keys")?;
        }
        if let (Distribution::By(columns), false) = (&table.distribution, table.clusters.is_empty()) {
            check(table, &keys(columns), "distribution keys")?;
        }
        for key in &table.foreign_keys {
            check(table, &keys(&key.columns), "foreign keys")?;
            catalog
                .table(key.target)
                .map_or(Ok(()), |target| check(target, &keys(&key.target_columns), "foreign keys"))?;
        }
        for index in &table.indexes {
            for key in index.columns.chunks(1) {
                match key[0].class.filter(|class| class.name.ends_with("_pattern_ops")) {
                    Some(class) => check(table, key, &format!("operator class \"{}\"", class.name))?,
                    None if index.is_exclusion() => check(table, key, "exclusion constraints")?,
                    None => {}
                }
            }
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_index_of_another_version_is_neither_read_nor_maintained() {
        for (version, is_used) in [(VERSION, true), ("icu4x-1.0.0", false)] {
            let sort_keys = Some(SortKeys { version: version.into(), locales: vec![Some("de".into())] });
            let index = Index { sort_keys, ..Index::default() };
            assert_eq!((index.has_entries(), index.is_total()), (is_used, is_used));
        }
    }
}
