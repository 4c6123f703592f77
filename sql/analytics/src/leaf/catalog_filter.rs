//! Restricts scans of system catalogs by conditions such as `attrelid = 16390` or `relname = 'account'`, so that rows
//! are generated only for the matching objects.
//!
//! Like index ranges, this only narrows the scan. Every condition is rechecked on every row.

use cairn_sql_binder::tree::Expr as Tree;
use cairn_sql_catalog::schema::{Oid, SystemRelation};
use cairn_sql_catalog::system::keys::SystemKey;
use cairn_sql_types::Datum;
use cairn_sql_types::comparison::Comparison;

use super::condition::Condition;
use super::key::{column, constant};
use crate::context::Run;

/// Returns the objects that can satisfy the conditions, or `None` if any can.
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
    let key = SystemKey::of(relation, place)?;
    let is_key = |value: &Datum| matches!(value, Datum::Null | Datum::Oid(_) | Datum::Text(_));
    values.iter().all(is_key).then(|| key.objects(&run.catalog, &values))?
}
