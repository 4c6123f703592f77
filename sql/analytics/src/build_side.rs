//! Chooses the smaller input of each join as its build side.
//!
//! DataFusion's own rule assumes that a row has at most one match, so it underestimates a large table joined to a small
//! one. This rule tracks both the rows of each plan and the selectivity of its filters:
//!
//! ```text
//! orders (1,500,000, unfiltered) join customer (300 of 150,000)    3,000 rows, selectivity 1/500
//! ```

use std::sync::Arc;

use datafusion::common::Result;
use datafusion::common::config::ConfigOptions;
use datafusion::common::tree_node::{Transformed, TransformedResult, TreeNode};
use datafusion::logical_expr::JoinType;
use datafusion::physical_optimizer::PhysicalOptimizerRule;
use datafusion::physical_plan::ExecutionPlan;
use datafusion::physical_plan::aggregates::AggregateExec;
use datafusion::physical_plan::filter::FilterExec;
use datafusion::physical_plan::joins::{CrossJoinExec, HashJoinExec, NestedLoopJoinExec, PartitionMode};

use crate::append::AppendExec;
use crate::leaf::LeafExec;
use crate::materialize::MaterializeExec;

/// The optimizer rule.
#[derive(Debug)]
pub(crate) struct ChooseBuildSide;

impl PhysicalOptimizerRule for ChooseBuildSide {
    fn optimize(&self, plan: Arc<dyn ExecutionPlan>, _: &ConfigOptions) -> Result<Arc<dyn ExecutionPlan>> {
        plan.transform_up(|plan| Ok(swapped(&plan)?.map_or_else(|| Transformed::no(plan), Transformed::yes))).data()
    }

    fn name(&self) -> &str {
        "choose_build_side"
    }

    fn schema_check(&self) -> bool {
        true
    }
}

/// Returns the join with its inputs swapped, if the right one is smaller.
fn swapped(plan: &Arc<dyn ExecutionPlan>) -> Result<Option<Arc<dyn ExecutionPlan>>> {
    let is_better = |left: &Arc<dyn ExecutionPlan>, right: &Arc<dyn ExecutionPlan>| {
        Estimate::of(left).rows > Estimate::of(right).rows
    };
    if let Some(join) = plan.downcast_ref::<HashJoinExec>() {
        let may = join.join_type().supports_swap() && !join.null_aware;
        return (may && is_better(join.left(), join.right()))
            .then(|| join.swap_inputs(PartitionMode::CollectLeft))
            .transpose();
    }
    if let Some(join) = plan.downcast_ref::<NestedLoopJoinExec>() {
        let may = join.join_type().supports_swap();
        return (may && is_better(join.left(), join.right())).then(|| join.swap_inputs()).transpose();
    }
    match plan.downcast_ref::<CrossJoinExec>() {
        Some(join) if is_better(join.left(), join.right()) => join.swap_inputs().map(Some),
        _ => Ok(None),
    }
}

/// The estimated size of a plan's output.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Estimate {
    pub(crate) rows: f64,
    /// The combined selectivity of its filters.
    share: f64,
}

/// Assumed rows of a plan without an estimate.
const UNKNOWN: f64 = 1000.0;
/// Assumed selectivity of a filter that was not pushed into a scan.
const PASSING: f64 = 0.33;
/// Assumed rows per group.
const ROWS_PER_GROUP: f64 = 5.0;

impl Estimate {
    fn all(rows: f64) -> Self {
        Self { rows, share: 1.0 }
    }

    fn part(self, share: f64) -> Self {
        Self { rows: self.rows * share, share: self.share * share }
    }

    pub(crate) fn of(plan: &Arc<dyn ExecutionPlan>) -> Self {
        if let Some(leaf) = plan.downcast_ref::<LeafExec>() {
            let (rows, all) = leaf.expected();
            return Self { rows: rows as f64, share: rows as f64 / (all as f64).max(1.0) };
        }
        if let Some(materialized) = plan.downcast_ref::<MaterializeExec>() {
            return materialized.materialized().expected().unwrap_or(Self::all(UNKNOWN));
        }
        let inputs: Vec<Self> = plan.children().into_iter().map(Self::of).collect();
        let own = match inputs.as_slice() {
            [] => Self::all(UNKNOWN),
            [input] if plan.is::<FilterExec>() => input.part(PASSING),
            [input] => match plan.downcast_ref::<AggregateExec>() {
                Some(groups) if groups.group_expr().is_empty() => Self::all(1.0),
                Some(_) => Self { rows: input.rows / ROWS_PER_GROUP, ..*input },
                None => *input,
            },
            [left, right] if !plan.is::<AppendExec>() => match plan.downcast_ref::<HashJoinExec>() {
                Some(join) => joined(*join.join_type(), *left, *right),
                None => Self::all(left.rows * right.rows),
            },
            _ => Self::all(inputs.iter().map(|input| input.rows).sum()),
        };
        let limit = plan.fetch().map_or(f64::INFINITY, |limit| limit as f64);
        Self { rows: own.rows.min(limit).max(1.0), ..own }
    }
}

/// Estimates a hash join, assuming that each row of the larger unfiltered side has one match.
fn joined(kind: JoinType, left: Estimate, right: Estimate) -> Estimate {
    let whole = |side: Estimate| side.rows / side.share;
    let (many, few) = if whole(left) >= whole(right) { (left, right) } else { (right, left) };
    let inner = many.part(few.share);
    let at_least = |side: Estimate| if side.rows > inner.rows { side } else { inner };
    match kind {
        JoinType::Left => at_least(left),
        JoinType::Right => at_least(right),
        JoinType::Full => at_least(if left.rows > right.rows { left } else { right }),
        JoinType::LeftSemi | JoinType::LeftAnti => left.part(0.5),
        JoinType::RightSemi | JoinType::RightAnti => right.part(0.5),
        JoinType::LeftMark => left,
        JoinType::RightMark => right,
        JoinType::Inner => inner,
    }
}
