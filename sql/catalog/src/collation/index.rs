//! The collations of index keys.
//!
//! A non-unique B-tree index stores sort keys for columns with a linguistic collation. All other indexes store the
//! values, so that no constraint depends on the ICU version.

use std::sync::Arc;

use cairn_sql_types::collation::VERSION;
use serde::{Deserialize, Serialize};

use crate::schema::{Index, IndexColumn, Method, Table};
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
        self.sort_keys.as_ref().is_some_and(|keys| keys.version != VERSION)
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
        if index.method != Method::Btree || index.unique || index.is_exclusion() {
            return None;
        }
        let locale = |key: &IndexColumn| {
            let is_bytewise = key.class.is_some_and(|class| class.name.ends_with("_pattern_ops"));
            let is_collatable = key.own_collation(table) != 0;
            self.sort_locale(self.key_collation(table, key)).filter(|_| is_collatable && !is_bytewise)
        };
        let locales: Vec<_> = index.columns.iter().map(locale).collect();
        locales.iter().any(Option::is_some).then(|| SortKeys { version: VERSION.into(), locales })
    }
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
