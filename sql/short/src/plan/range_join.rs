//! What a join by an index costs in the analytics executor. That joins only by equalities, and tests all other
//! conditions on every pair of rows, so a range of keys that depends on an outer row can make it quadratic. So can a
//! semi-join with such a condition, because it does not stop at the first match.

use std::rc::Rc;

use cairn_sql_binder::tree::{Expr, RelId};

use super::Planner;
use super::access::{Access, AccessPlanner, Method, Restrictions};
use super::conjunct::{Conjunct, equality, relations};
use super::input::{Input, Source};

/// The microseconds in which the analytics executor tests one pair of rows.
const PAIR: f64 = 0.01;

/// With fewer pairs for each outer row, the analytics executor is about as fast as an index.
const PAIRS_MIN: f64 = 1_000.0;

/// With fewer rows for each key, testing all of them takes about as long as the first match does on the core.
const EQUAL_KEYS_MIN: f64 = 100.0;

/// Returns the microseconds that the analytics executor needs for each outer row of a semi-join or anti-join that has a
/// condition besides its keys, if so many rows have the same keys that this matters.
pub(super) fn semi_join_micros(rows_per_key: f64) -> Option<f64> {
    (rows_per_key >= EQUAL_KEYS_MIN).then_some(rows_per_key * PAIR)
}

impl Planner<'_> {
    /// Returns the microseconds that the analytics executor would need for each execution of an input, if the input
    /// uses an index for a join that the analytics executor cannot hash.
    pub(crate) fn range_join_micros(&self, input: &Input) -> Option<f64> {
        let (rel, table, access, used, enforced) = match &input.source {
            Source::Table(rel, shape, access, used) => (*rel, &shape.table, access, used, &input.enforced),
            Source::Partitions(scan) => (scan.rel, &scan.sample.0, &scan.sample.1, &scan.sample.2, &scan.pushed),
            _ => return None,
        };
        let is_join = |conjunct: &Conjunct| conjunct.relations.iter().any(|own| *own != rel);
        let is_tested_on_pairs = |conjunct: &Rc<Conjunct>| is_join(conjunct) && !is_hashed(&conjunct.expr, access);
        if !used.iter().any(is_tested_on_pairs) && !is_nearest_join(access, rel) {
            return None;
        }
        let others = enforced.iter().chain(&input.filter).filter(|own| !own.is_implied && !is_tested_on_pairs(own));
        let conjuncts: Vec<&Expr> = others.map(|own| &own.expr).filter(|own| !own.any(Expr::is_subquery)).collect();
        let (shape, statistics) = (self.shape(table), self.statistics(table));
        let given = Restrictions { conjuncts: &conjuncts, set_sizes: &[] };
        let fraction =
            AccessPlanner::new(&shape, rel, &statistics).fraction(given, &Vec::from_iter(0..conjuncts.len()));
        let tables = match &input.source {
            Source::Partitions(scan) => self.catalog.descendants(&scan.table).len().max(1),
            _ => 1,
        };
        let pairs = tables as f64 * statistics.rows() * fraction;
        (pairs >= PAIRS_MIN).then_some(pairs * PAIR)
    }
}

/// Returns whether a condition compares one column with a value, or with each of a set of values.
fn is_hashed(condition: &Expr, access: &Access) -> bool {
    let is_set = matches!(
        condition,
        Expr::InList { .. } | Expr::Quantified { .. } | Expr::QuantifiedSubquery { .. } | Expr::Or(_)
    );
    equality(condition).is_some() || is_set && matches!(access.method, Method::Index(_))
}

fn is_nearest_join(access: &Access, rel: RelId) -> bool {
    let Method::Inverted(_, operands) = &access.method else { return false };
    access.is_nearest() && operands.iter().flat_map(relations).any(|own| own != rel)
}
