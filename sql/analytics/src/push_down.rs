//! DataFusion's filter pushdown, with two restrictions.
//!
//! A filter never moves below an aggregate without GROUP BY:
//!
//! ```text
//! SELECT * FROM (SELECT 'sum' AS what, sum(n) FROM t) x WHERE what = 'rows'
//! ```
//! Pushed down, the condition becomes `'sum' = 'rows'`, which has no columns. Below the aggregate it would remove the
//! rows of `t`, but the aggregate would still return a row.
//!
//! A volatile filter such as `random() < 0.5` never moves. Below a join, an aggregate or a set-returning function, it
//! would be evaluated for different rows.

use datafusion::common::Result;
use datafusion::common::tree_node::Transformed;
use datafusion::logical_expr::{Expr, LogicalPlan};
use datafusion::optimizer::push_down_filter::PushDownFilter;
use datafusion::optimizer::{ApplyOrder, OptimizerConfig, OptimizerRule};

/// The optimizer rule.
#[derive(Debug, Default)]
pub(crate) struct PushDownConditions(PushDownFilter);

impl OptimizerRule for PushDownConditions {
    fn name(&self) -> &str {
        "push_down_conditions"
    }

    fn apply_order(&self) -> Option<ApplyOrder> {
        self.0.apply_order()
    }

    fn supports_rewrite(&self) -> bool {
        true
    }

    fn rewrite(&self, plan: LogicalPlan, config: &dyn OptimizerConfig) -> Result<Transformed<LogicalPlan>> {
        match is_over_total(&plan) || has_volatile(&plan) {
            true => Ok(Transformed::no(plan)),
            false => self.0.rewrite(plan, config),
        }
    }
}

/// Returns whether the plan is a chain of filters above an aggregate without GROUP BY.
fn is_over_total(plan: &LogicalPlan) -> bool {
    let LogicalPlan::Filter(filter) = plan else { return false };
    match &*filter.input {
        LogicalPlan::Aggregate(aggregate) => aggregate.group_expr.is_empty(),
        below => is_over_total(below),
    }
}

/// Returns whether any condition that the rule would move is volatile. That includes the filter of a join directly
/// below.
fn has_volatile(plan: &LogicalPlan) -> bool {
    match plan {
        LogicalPlan::Filter(filter) => filter.predicate.is_volatile() || has_volatile(&filter.input),
        LogicalPlan::Join(join) => join.filter.as_ref().is_some_and(Expr::is_volatile),
        _ => false,
    }
}
