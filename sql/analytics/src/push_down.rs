//! DataFusion's rule that moves conditions towards the leaves, but never below a total, and never a volatile one.
//!
//! ```text
//! SELECT * FROM (SELECT 'sum' AS what, sum(n) FROM t) x WHERE what = 'rows'
//! ```
//! On its way down the condition becomes `'sum' = 'rows'`, which has no columns. Below an aggregate without groups it would
//! remove rows of `t`, and the total over nothing is still a row.
//!
//! `random() < 0.5` is asked for each row of the place where it stands. Below a join, groups or a set it would be asked for other rows.

use datafusion::common::Result;
use datafusion::common::tree_node::Transformed;
use datafusion::logical_expr::{Expr, LogicalPlan};
use datafusion::optimizer::push_down_filter::PushDownFilter;
use datafusion::optimizer::{ApplyOrder, OptimizerConfig, OptimizerRule};

/// The rule.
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

/// Conditions, one behind the other, and a total below them?
fn is_over_total(plan: &LogicalPlan) -> bool {
    let LogicalPlan::Filter(filter) = plan else { return false };
    match &*filter.input {
        LogicalPlan::Aggregate(aggregate) => aggregate.group_expr.is_empty(),
        below => is_over_total(below),
    }
}

/// Is one of the conditions that the rule would move together volatile? It takes those of a join below them along.
fn has_volatile(plan: &LogicalPlan) -> bool {
    match plan {
        LogicalPlan::Filter(filter) => filter.predicate.is_volatile() || has_volatile(&filter.input),
        LogicalPlan::Join(join) => join.filter.as_ref().is_some_and(Expr::is_volatile),
        _ => false,
    }
}
