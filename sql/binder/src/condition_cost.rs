//! The order in which both executors test the conjuncts of a condition: the cheapest first, and otherwise as written.
//!
//! PostgreSQL does the same, and queries rely on it: `10 / n > 2 AND n <> 0` does not divide by zero. Costs are
//! therefore counted in PostgreSQL's unit of one operator call, not in time.

use cairn_sql_types::functions::pure_call::is_pure_call;
use cairn_sql_types::kernel::Volatility;

use crate::sort_key::is_key_function;
use crate::tree::Expr;

/// The default COST of a user-defined function.
const ROUTINE: usize = 100;
const CORRELATED_SUBQUERY: usize = 1000;

impl Expr {
    /// Returns the key by which conjuncts are sorted. A condition that cannot fail counts as one call at most, so that
    /// it never moves behind one that it guards.
    #[doc(hidden)]
    pub fn condition_cost(&self) -> usize {
        match cost(self).unwrap_or(0) {
            2..ROUTINE if !self.can_fail() => 1,
            cost => cost,
        }
    }

    /// Returns whether the expression may raise an error for some rows.
    #[doc(hidden)]
    pub fn can_fail(&self) -> bool {
        let is_computed = |part: &Expr| matches!(part, Expr::Group(..) | Expr::Aggregate(..) | Expr::Window(..));
        !self.is_leakproof(None) || self.any(is_computed) || self.is_volatile()
    }
}

/// Returns the positions of the conjuncts that guard the one at `guarded`, in the order of their tests: those that
/// precede it, and those that cannot fail. An outer join must test them before it computes a key of that conjunct.
#[doc(hidden)]
pub fn guards_of(conjuncts: &[&Expr], guarded: usize) -> Vec<usize> {
    let rank = |at: usize| (conjuncts[at].condition_cost(), at);
    let guards = |at: &usize| {
        let own = conjuncts[*at];
        *at != guarded && !own.is_volatile() && (!own.can_fail() || rank(*at) < rank(guarded))
    };
    let mut found: Vec<usize> = (0..conjuncts.len()).filter(guards).collect();
    found.sort_by_cached_key(|at| rank(*at));
    found
}

/// Returns the cost for one row, or `None` for a constant.
fn cost(expr: &Expr) -> Option<usize> {
    let mut children: Option<usize> = None;
    expr.for_each_child(&mut |child| {
        if let Some(own) = cost(child) {
            children = Some(children.unwrap_or(0) + own);
        }
    });
    let own = match expr {
        Expr::Column(..) | Expr::RowId(_) | Expr::Group(..) | Expr::Aggregate(..) | Expr::Window(..) => 0,
        _ if expr.subquery().is_some_and(|inner| !inner.outer.is_empty()) => CORRELATED_SUBQUERY,
        _ if expr.is_subquery() => 0,
        Expr::Call { function, .. } if expr.needs_query() || is_pure_call(function) => ROUTINE,
        Expr::Call { function, .. } if function.volatility == Volatility::Volatile => 1,
        _ if children.is_none() => return None,
        Expr::Call { function, .. } => usize::from(!is_key_function(function)),
        Expr::Length { .. } | Expr::Distinct { .. } | Expr::Extreme { .. } => 1,
        Expr::InList { .. } | Expr::Quantified { .. } | Expr::ArrayCast { .. } => 1,
        Expr::ViaText(..) => 2,
        _ => 0,
    };
    Some(children.unwrap_or(0) + own)
}
