//! `pg_get_statisticsobjdef` and related functions for extended statistics.

use std::sync::Arc;

use cairn_sql_types::functions::quote_ident;
use cairn_sql_types::{Array, Datum, TypeId};

use super::names::relation_name;
use super::{Answer, Call};
use crate::notes::Statistics;
use crate::schema::{Oid, Table};

impl Call<'_> {
    pub(super) fn statistics(&self, name: &str) -> Answer {
        let found = || self.catalog.statistics().find(|(_, own)| own.oid == self.oid(0).0);
        let answer = match name {
            "pg_get_statisticsobjdef" => found().map(|(table, own)| Datum::text(self.create_statistics(table, own))),
            "pg_get_statisticsobjdef_columns" => {
                found().map(|(table, own)| Datum::text(self.shown_text(&own.shown_columns(table))))
            }
            "pg_get_statisticsobjdef_expressions" => {
                found().filter(|(_, own)| !own.expressions.is_empty()).map(|(_, own)| {
                    let elements: Vec<Datum> =
                        own.expressions.iter().map(|text| Datum::text(self.shown_text(text))).collect();
                    let dimensions = vec![(elements.len() as i32, 1)];
                    Datum::Array(Arc::new(Array { element: TypeId::TEXT, dimensions, elements }))
                })
            }
            "pg_statistics_obj_is_visible" => found().map(|(_, own)| {
                let named = |schema: &Oid| self.catalog.statistics_named(*schema, &own.name);
                let first = self.facts.search_path.iter().find_map(named);
                Datum::Bool(first.is_some_and(|(_, first)| first.oid == own.oid))
            }),
            _ => return None,
        };
        Some(Ok(answer.unwrap_or(Datum::Null)))
    }

    fn create_statistics(&self, table: &Table, own: &Statistics) -> String {
        let schema = self.catalog.schema_by_oid(Oid(own.schema)).map(|schema| schema.name.clone()).unwrap_or_default();
        let kind = |letter| match letter {
            'd' => "ndistinct",
            'f' => "dependencies",
            _ => "mcv",
        };
        let kinds: Vec<&str> = own.kinds.chars().map(kind).collect();
        // The list is omitted for all kinds, and for statistics on a single expression.
        let kinds = if matches!(kinds.len(), 0 | 3) { String::new() } else { format!(" ({})", kinds.join(", ")) };
        let of = relation_name(self.catalog, self.facts, table.oid).unwrap_or_default();
        let name = format!("{}.{}", quote_ident(&schema), quote_ident(&own.name));
        format!("CREATE STATISTICS {name}{kinds} ON {} FROM {of}", self.shown_text(&own.shown_columns(table)))
    }
}
