//! The queries with which a coordinator searches a shard's index of an EXCLUDE or deferrable unique constraint.

use cairn_sql_types::functions::quote_ident;
use cairn_sql_types::{Type, TypeId};

use super::RemoteSchema;
use crate::functions::index_definition::column_list;
use crate::index::IndexKey;
use crate::schema::{Index, Table};

/// A search for one row per *probe*, which has a value for each element of the constraint.
pub struct ConflictSearch<'a> {
    /// The table to search.
    pub table: &'a Table,
    /// The constraint's index.
    pub index: &'a Index,
    /// The columns to return after the probe's position.
    pub columns: &'a [usize],
    /// For each element, whether it is NULL in all probes.
    pub nulls: &'a [bool],
    /// Finds rows that have the probe's values, instead of rows that conflict with them.
    pub is_exact: bool,
}

/// Returns the types of an index's columns and expressions.
pub fn element_types(table: &Table, index: &Index) -> Vec<TypeId> {
    let types = index.columns.iter().map(|element| match &element.key {
        IndexKey::Column(at) => table.columns[*at].ty.id,
        IndexKey::Expression(expression) => expression.ty.id,
    });
    types.collect()
}

impl ConflictSearch<'_> {
    /// Builds the query. Its parameters are the values of this many probes.
    pub fn to_sql(&self, schema: RemoteSchema<'_>, probes: usize) -> String {
        let types = element_types(self.table, self.index);
        let types = Vec::from_iter(types.into_iter().map(|ty| schema.type_text(Type::plain(ty), None)));
        let probes = (0..probes).map(|probe| {
            let values = types.iter().zip(probe * types.len() + 1..).map(|(ty, number)| format!("${number}::{ty}"));
            format!("({probe}, {})", Vec::from_iter(values).join(", "))
        });
        let predicate = self.index.predicate.iter().map(|text| format!("({})", schema.text(text)));
        let conditions = (0..types.len()).map(|at| self.condition(schema, at)).chain(predicate);
        format!(
            "SELECT \"cairn probe\".column1, found.* FROM (VALUES {}) \"cairn probe\", \
             LATERAL (SELECT {} FROM {} WHERE {} LIMIT 1) found",
            Vec::from_iter(probes).join(", "),
            column_list(self.table, self.columns),
            schema.name(self.table),
            Vec::from_iter(conditions).join(" AND ")
        )
    }

    fn condition(&self, schema: RemoteSchema<'_>, at: usize) -> String {
        let element = match &self.index.columns[at].key {
            IndexKey::Column(column) => quote_ident(&self.table.columns[*column].name),
            IndexKey::Expression(expression) => format!("({})", schema.text(&expression.text)),
        };
        let value = format!("\"cairn probe\".column{}", at + 2);
        let operator = self.index.exclusion.get(at).map_or("=", |operator| &**operator);
        // Some types have no equality operator. A value that overlaps any other also overlaps itself.
        match operator {
            _ if self.nulls[at] => format!("{element} IS NULL"),
            "&&" if self.is_exact => format!("{element} && {value} AND {element}::text = {value}::text"),
            _ if self.is_exact && operator != "=" => format!("{element}::text = {value}::text"),
            _ => format!("{element} {operator} {value}"),
        }
    }
}
