//! `pg_index_column_has_property`. The answers describe the index's declared access method, as PostgreSQL's do.

use cairn_sql_types::Datum;

use super::Call;
use crate::index::Method;
use crate::schema::{IndexColumn, Relation};
use crate::system::fixed::{has_ordering_operator, has_support_function};

/// The numbers of the support functions that store a key in another form, and that restore it.
const GIST_COMPRESS: i16 = 3;
const GIST_FETCH: i16 = 9;
const SPGIST_COMPRESS: i16 = 6;

impl Call<'_> {
    /// Returns `None` for an unknown index, column or property, and if an INCLUDE column cannot have the property.
    pub(super) fn index_column_property(&self) -> Option<bool> {
        let &Datum::Int4(number) = self.args.get(1)? else { return None };
        let at = usize::try_from(number).ok()?.checked_sub(1)?;
        let (table, method, key) = match self.catalog.relation_by_oid(self.oid(0))? {
            Relation::Index(table, index) if at < index.columns.len() + index.include.len() => {
                (table, index.method, index.columns.get(at).cloned())
            }
            Relation::PrimaryKey(table) => {
                (table, Method::Btree, Some(IndexColumn::ascending(*table.primary_key().get(at)?)))
            }
            _ => return None,
        };
        let family = key.as_ref().and_then(|key| key.operator_class(table, method)).map(|class| class.family);
        let has_function = |number| family.is_some_and(|family| has_support_function(self.catalog, family, number));
        let is_btree = method == Method::Btree;
        let is_search_tree = matches!(method, Method::Btree | Method::Gist | Method::Spgist);
        Some(match self.text(2).to_ascii_lowercase().as_str() {
            "asc" => !key?.descending && is_btree,
            "desc" => key?.descending && is_btree,
            "nulls_first" => key?.nulls_first && is_btree,
            "nulls_last" => !key?.nulls_first && is_btree,
            "orderable" => key.is_some() && is_btree,
            "distance_orderable" => {
                key.is_some() && matches!(method, Method::Hnsw | Method::Ivfflat)
                    || family.is_some_and(|family| has_ordering_operator(self.catalog, family))
            }
            "returnable" => match method {
                Method::Gist => !has_function(GIST_COMPRESS) || has_function(GIST_FETCH),
                Method::Spgist => !has_function(SPGIST_COMPRESS),
                _ => is_btree,
            },
            "search_array" => key.map(|_| is_btree)?,
            "search_nulls" => key.map(|_| is_search_tree || method == Method::Brin)?,
            _ => return None,
        })
    }
}
