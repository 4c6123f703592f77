//! Lookups in system relations by OID or name. The rows of a whole relation take too long to compute on the core, so a
//! query without such a condition runs on the analytics executor.

use std::rc::Rc;

use cairn_sql_binder::tree::{Expr, RelId};
use cairn_sql_catalog::schema::SystemRelation;
use cairn_sql_catalog::system::keys::{SystemKey, is_small};
use cairn_sql_types::TypeId;
use cairn_sql_types::comparison::Comparison;

use super::conjunct::{Conjunct, equality, relations};
use super::cost::Cost;

/// The assumed rows and microseconds of one object, and of a whole relation. The latter make the join search prefer
/// any order in which every relation has a key.
const OBJECT: (f64, f64) = (10.0, 10.0);
const RELATION: (f64, f64) = (1_000.0, 1e7);

/// The columns whose values need the storage engines or the sequence counters.
const ANALYTICS_COLUMNS: [&str; 2] = ["reltuples", "last_value"];

/// The way to read a system relation. All conjuncts are rechecked.
pub(crate) struct SystemLookup {
    pub(crate) rel: RelId,
    pub(crate) relation: &'static SystemRelation,
    /// The key and its operands, each a value or an array of values.
    pub(crate) key: Option<(SystemKey, Vec<Expr>)>,
}

/// Plans the scan of a relation that has keys or is small. `columns` are those that the query level reads.
pub(super) fn lookup(
    rel: RelId,
    relation: &'static SystemRelation,
    conjuncts: &[Rc<Conjunct>],
    columns: &[(RelId, usize)],
) -> Option<(SystemLookup, Cost)> {
    let has_keys = (0..relation.columns.len()).any(|column| SystemKey::of(relation, column).is_some());
    let mut read = columns.iter().filter(|(of, _)| *of == rel).filter_map(|(_, column)| relation.columns.get(*column));
    if !(has_keys || is_small(relation)) || read.any(|(name, _)| ANALYTICS_COLUMNS.contains(name)) {
        return None;
    }
    let steady = conjuncts.iter().filter(|conjunct| !conjunct.is_volatile);
    // Many schemas can have an object of the same name.
    let key = steady
        .filter_map(|conjunct| key_of(rel, relation, &conjunct.expr))
        .min_by_key(|(_, operands)| (operands.iter().any(|operand| !is_oid(operand.ty().id)), operands.len()));
    let (rows, total) = if key.is_some() || is_small(relation) { OBJECT } else { RELATION };
    Some((SystemLookup { rel, relation, key }, Cost { startup: total, total, ..Cost::of_rows(rows) }))
}

/// Matches `column = value`, `column IN (values)` and `column = ANY (array)`.
fn key_of(rel: RelId, relation: &SystemRelation, condition: &Expr) -> Option<(SystemKey, Vec<Expr>)> {
    let matched = |column: &Expr, operands: &[Expr]| {
        let key = SystemKey::of(relation, column_of(rel, column)?)?;
        let is_usable = |operand: &Expr| {
            let ty = operand.ty().id;
            is_key_type(ty.element().unwrap_or(ty))
                && !relations(operand).contains(&rel)
                && !operand.any(Expr::needs_core)
        };
        operands.iter().all(is_usable).then(|| (key, operands.to_vec()))
    };
    match condition {
        Expr::InList { arg, list, equal, negated: false } if Comparison::of(equal) == Some(Comparison::Equal) => {
            matched(arg, list)
        }
        Expr::Quantified { array, test, all: false } => match equality(test)? {
            [column, Expr::Element(_)] => matched(column, std::slice::from_ref(&**array)),
            _ => None,
        },
        _ => {
            let [left, right] = equality(condition)?;
            matched(left, std::slice::from_ref(right)).or_else(|| matched(right, std::slice::from_ref(left)))
        }
    }
}

fn column_of(rel: RelId, expr: &Expr) -> Option<usize> {
    match expr {
        Expr::Column(of, column, _) if *of == rel => Some(*column),
        Expr::Relabel(arg, _) if is_key_type(expr.ty().id) => column_of(rel, arg),
        _ => None,
    }
}

fn is_oid(ty: TypeId) -> bool {
    ty == TypeId::OID || ty.is_oid_alias()
}

/// Returns whether values of this type are OIDs, or names that compare bytewise.
fn is_key_type(ty: TypeId) -> bool {
    is_oid(ty) || matches!(ty, TypeId::NAME | TypeId::TEXT | TypeId::VARCHAR)
}
