//! The fallback plan for a query whose hash tables exceeded its memory: aggregates and joins sort their input, and
//! sorts can spill.
//!
//! Hash tables are faster while they fit, and their size is known only at run time. A query therefore runs with hash
//! tables first and restarts with this rule if it runs out of memory.

use std::sync::Arc;

use datafusion::common::Result;
use datafusion::common::config::ConfigOptions;
use datafusion::common::tree_node::{Transformed, TransformedResult, TreeNode};
use datafusion::physical_expr::{LexOrdering, PhysicalExpr, PhysicalSortExpr};
use datafusion::physical_optimizer::PhysicalOptimizerRule;
use datafusion::physical_plan::ExecutionPlan;
use datafusion::physical_plan::aggregates::AggregateExec;
use datafusion::physical_plan::execution_plan::{ChildrenPropertiesMode, ReplaceChildrenOptions};
use datafusion::physical_plan::joins::{HashJoinExec, SortMergeJoinExec};
use datafusion::physical_plan::sorts::sort::SortExec;

/// The optimizer rule.
#[derive(Debug)]
pub(crate) struct SortInstead;

impl PhysicalOptimizerRule for SortInstead {
    fn optimize(&self, plan: Arc<dyn ExecutionPlan>, _: &ConfigOptions) -> Result<Arc<dyn ExecutionPlan>> {
        plan.transform_up(|plan| match without_table(&plan)? {
            Some(sorting) => Ok(Transformed::yes(sorting)),
            None => Ok(Transformed::no(plan)),
        })
        .data()
    }

    fn name(&self) -> &str {
        "sort_instead"
    }

    fn schema_check(&self) -> bool {
        true
    }
}

/// Returns the sort-based equivalent of a hash join or hash aggregate.
fn without_table(plan: &Arc<dyn ExecutionPlan>) -> Result<Option<Arc<dyn ExecutionPlan>>> {
    if let Some(join) = plan.downcast_ref::<HashJoinExec>() {
        return merging(join);
    }
    let Some(groups) = plan.downcast_ref::<AggregateExec>() else { return Ok(None) };
    let keys = groups.group_expr().expr().iter().map(|(key, _)| key.clone());
    // With sorted input, the aggregate emits each group as soon as it is complete.
    let ordered = ReplaceChildrenOptions::new(ChildrenPropertiesMode::Recompute);
    sorted(groups.input(), keys).map(|input| plan.clone().replace_children(vec![input], ordered)).transpose()
}

fn merging(join: &HashJoinExec) -> Result<Option<Arc<dyn ExecutionPlan>>> {
    // Only the hash join supports the NULL handling of NOT IN and an embedded projection.
    if join.null_aware || join.contains_projection() {
        return Ok(None);
    }
    let left = sorted(join.left(), join.on().iter().map(|(left, _)| left.clone()));
    let right = sorted(join.right(), join.on().iter().map(|(_, right)| right.clone()));
    let (Some(left), Some(right)) = (left, right) else { return Ok(None) };
    let (on, filter) = (join.on().to_vec(), join.filter().cloned());
    let orders = vec![Default::default(); on.len()];
    let merging = SortMergeJoinExec::try_new(left, right, on, filter, *join.join_type(), orders, join.null_equality())?;
    Ok(Some(Arc::new(merging)))
}

/// Sorts the input by these keys. Returns `None` if there are none.
fn sorted(
    input: &Arc<dyn ExecutionPlan>,
    keys: impl Iterator<Item = Arc<dyn PhysicalExpr>>,
) -> Option<Arc<dyn ExecutionPlan>> {
    let order = LexOrdering::new(keys.map(PhysicalSortExpr::new_default))?;
    Some(Arc::new(SortExec::new(order, input.clone())))
}
