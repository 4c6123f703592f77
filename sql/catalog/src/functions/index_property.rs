//! `pg_index_column_has_property`. The answers describe the index's declared access method, as PostgreSQL's do.

use cairn_sql_types::Datum;

use super::Call;
use crate::index::Method;
use crate::schema::{IndexColumn, Relation};

impl Call<'_> {
    /// Returns `None` for an unknown index, column or property, and if an INCLUDE column cannot have the property.
    pub(super) fn index_column_property(&self) -> Option<bool> {
        let &Datum::Int4(number) = self.args.get(1)? else { return None };
        let at = usize::try_from(number).ok()?.checked_sub(1)?;
        let (method, key) = match self.catalog.relation_by_oid(self.oid(0))? {
            Relation::Index(_, index) if at < index.columns.len() + index.include.len() => {
                (index.method, index.columns.get(at).cloned())
            }
            Relation::PrimaryKey(table) => (Method::Btree, Some(IndexColumn::ascending(*table.primary_key().get(at)?))),
            _ => return None,
        };
        let is_btree = method == Method::Btree;
        let is_search_tree = matches!(method, Method::Btree | Method::Gist | Method::Spgist);
        Some(match self.text(2).to_ascii_lowercase().as_str() {
            "asc" => !key?.descending && is_btree,
            "desc" => key?.descending && is_btree,
            "nulls_first" => key?.nulls_first && is_btree,
            "nulls_last" => !key?.nulls_first && is_btree,
            "orderable" => key.is_some() && is_btree,
            "distance_orderable" => key.is_some() && matches!(method, Method::Hnsw | Method::Ivfflat),
            "returnable" => is_search_tree,
            "search_array" => key.map(|_| is_btree)?,
            "search_nulls" => key.map(|_| is_search_tree || method == Method::Brin)?,
            _ => return None,
        })
    }
}
