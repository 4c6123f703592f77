//! Short-circuit evaluation of the conjuncts of filters and joins.
//!
//! DataFusion evaluates both operands of AND for a whole batch. This rule sorts the conjuncts by cost, and puts one that
//! can fail into a CASE, so that it sees only the rows that have passed the earlier ones. It runs after filter
//! pushdown, which moves conjuncts separately. Scans order their own conditions.

use datafusion::common::Result;
use datafusion::common::tree_node::Transformed;
use datafusion::logical_expr::utils::split_conjunction;
use datafusion::logical_expr::{Case, Expr, LogicalPlan, lit};
use datafusion::optimizer::{ApplyOrder, OptimizerConfig, OptimizerRule};

use crate::push_down::tree_of;

/// The optimizer rule.
#[derive(Debug)]
pub(crate) struct ShortCircuit;

impl OptimizerRule for ShortCircuit {
    fn name(&self) -> &str {
        "short_circuit"
    }

    fn apply_order(&self) -> Option<ApplyOrder> {
        Some(ApplyOrder::TopDown)
    }

    fn rewrite(&self, mut plan: LogicalPlan, _: &dyn OptimizerConfig) -> Result<Transformed<LogicalPlan>> {
        let condition = match &mut plan {
            LogicalPlan::Filter(filter) => Some(&mut filter.predicate),
            LogicalPlan::Join(join) => join.filter.as_mut(),
            _ => None,
        };
        if let Some(condition) = condition
            && let Some(lazy) = short_circuited(condition)
        {
            *condition = lazy;
            return Ok(Transformed::yes(plan));
        }
        Ok(Transformed::no(plan))
    }
}

/// Builds `CASE WHEN a IS NOT TRUE THEN false WHEN b IS NOT TRUE THEN false ELSE c END` from `a AND b AND c`. Returns
/// `None` if no conjunct needs a guard.
fn short_circuited(condition: &Expr) -> Option<Expr> {
    let mut conjuncts = split_conjunction(condition);
    conjuncts.sort_by_cached_key(|conjunct| cost(conjunct));
    if !conjuncts.iter().skip(1).any(|conjunct| can_fail(conjunct)) {
        return None;
    }
    let last = Box::new(conjuncts.pop()?.clone());
    let branch = |guard: &Expr| (Box::new(guard.clone().is_not_true()), Box::new(lit(false)));
    Some(Expr::Case(Case::new(None, conjuncts.into_iter().map(branch).collect(), Some(last))))
}

/// Returns the arguments of a call. They are calls themselves where a filter has moved below a projection.
fn arguments(expr: &Expr) -> &[Expr] {
    if let Expr::ScalarFunction(call) = expr { &call.args } else { &[] }
}

fn cost(expr: &Expr) -> usize {
    tree_of(expr).map_or(0, |tree| tree.condition_cost()) + arguments(expr).iter().map(cost).sum::<usize>()
}

fn can_fail(expr: &Expr) -> bool {
    tree_of(expr).is_some_and(|tree| tree.can_fail()) || arguments(expr).iter().any(can_fail)
}
