//! Restricts scans of system catalogs by conditions such as `attrelid = 16390` or `relname = 'account'`, so that rows
//! are generated only for the matching relations.
//!
//! Like index ranges, this only narrows the scan. Every condition is rechecked on every row.

use cairn_sql_binder::tree::Expr as Tree;
use cairn_sql_catalog::Catalog;
use cairn_sql_catalog::schema::{Oid, SystemRelation};
use cairn_sql_types::Datum;
use cairn_sql_types::comparison::Comparison;

use super::condition::Condition;
use super::key::{column, constant};
use crate::context::Run;

/// How a catalog column identifies a relation.
#[derive(Clone, Copy)]
enum Named {
    ByNumber,
    ByName,
}

/// Returns how the column identifies the relation that a row describes, if it does. In these catalogs, each row is
/// generated from that relation alone.
fn naming(relation: &SystemRelation, column: usize) -> Option<Named> {
    let (column, _) = relation.columns.get(column)?;
    match (relation.name, *column) {
        ("pg_class", "oid")
        | ("pg_attribute", "attrelid")
        | ("pg_index", "indrelid" | "indexrelid")
        | ("pg_constraint", "conrelid")
        | ("pg_attrdef", "adrelid")
        | ("pg_sequence", "seqrelid") => Some(Named::ByNumber),
        ("pg_class", "relname")
        | ("pg_tables" | "pg_indexes", "tablename")
        | ("pg_views", "viewname")
        | ("pg_sequences", "sequencename")
        | ("tables" | "columns" | "views" | "table_constraints" | "key_column_usage", "table_name") => {
            Some(Named::ByName)
        }
        _ => None,
    }
}

/// Returns the relations that can satisfy the conditions, or `None` if any can.
pub(super) fn relations(relation: &SystemRelation, conditions: &[Condition], run: &Run) -> Option<Vec<Oid>> {
    conditions.iter().find_map(|condition| of_tree(relation, &condition.tree, run))
}

fn of_tree(relation: &SystemRelation, tree: &Tree, run: &Run) -> Option<Vec<Oid>> {
    let (place, values) = match tree {
        Tree::And(args) => return args.iter().find_map(|arg| of_tree(relation, arg, run)),
        Tree::Call { function, args, .. } if Comparison::of(function) == Some(Comparison::Equal) => {
            match args.as_slice() {
                [left, right] => match (column(left), column(right)) {
                    (Some(place), None) => (place, vec![constant(right, run)?]),
                    (None, Some(place)) => (place, vec![constant(left, run)?]),
                    _ => return None,
                },
                _ => return None,
            }
        }
        Tree::InList { arg, list, equal, negated: false } if Comparison::of(equal) == Some(Comparison::Equal) => {
            (column(arg)?, list.iter().map(|value| constant(value, run)).collect::<Option<Vec<_>>>()?)
        }
        _ => return None,
    };
    let named = naming(relation, place)?;
    let mut found = Vec::new();
    for value in values {
        match (named, value) {
            (_, Datum::Null) => {}
            (Named::ByNumber, Datum::Oid(oid)) => found.push(Oid(oid)),
            (Named::ByName, Datum::Text(name)) => found.extend(run.catalog.named(&name)),
            _ => return None,
        }
    }
    Some(with_indexes(&run.catalog, found))
}

/// Adds the indexes of each table, because their rows also describe the table.
fn with_indexes(catalog: &Catalog, mut relations: Vec<Oid>) -> Vec<Oid> {
    let indexes = relations.iter().filter_map(|oid| catalog.table(*oid)).flat_map(|table| table.index_oids());
    let indexes: Vec<Oid> = indexes.collect();
    relations.extend(indexes);
    relations.sort_unstable();
    relations.dedup();
    relations
}
