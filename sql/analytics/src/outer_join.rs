//! Workaround for a DataFusion bug with constant columns below outer joins.
//!
//! DataFusion 55 still considers such a column (a literal, or an ungrouped aggregate) constant after the join has
//! null-extended it. A grouping or sort by that column then assumes sorted input, which yields duplicate groups and
//! unsorted rows. This module hides the join's equivalence properties from the operators above it.

use std::fmt;
use std::sync::Arc;

use datafusion::common::Result;
use datafusion::common::config::ConfigOptions;
use datafusion::common::tree_node::{Transformed, TransformedResult, TreeNode, TreeNodeRecursion};
use datafusion::execution::TaskContext;
use datafusion::logical_expr::JoinType;
use datafusion::physical_expr::{EquivalenceProperties, PhysicalExpr};
use datafusion::physical_optimizer::PhysicalOptimizerRule;
use datafusion::physical_plan::execution_plan::ExecutionPlanProperties;
use datafusion::physical_plan::filter_pushdown::{FilterDescription, FilterPushdownPhase};
use datafusion::physical_plan::joins::{HashJoinExec, NestedLoopJoinExec};
use datafusion::physical_plan::{
    DisplayAs, DisplayFormatType, ExecutionPlan, PlanProperties, SendableRecordBatchStream,
};

/// The optimizer rule. It must run after the build sides are chosen.
#[derive(Debug)]
pub(crate) struct HideOuterJoinConstants;

impl PhysicalOptimizerRule for HideOuterJoinConstants {
    fn optimize(&self, plan: Arc<dyn ExecutionPlan>, _: &ConfigOptions) -> Result<Arc<dyn ExecutionPlan>> {
        let covered = |plan: Arc<dyn ExecutionPlan>| -> Result<Transformed<Arc<dyn ExecutionPlan>>> {
            Ok(match is_outer(&plan) && !plan.equivalence_properties().constants().is_empty() {
                true => Transformed::yes(Arc::new(OuterJoinFenceExec::new(plan))),
                false => Transformed::no(plan),
            })
        };
        plan.transform_up(covered).data()
    }

    fn name(&self) -> &str {
        "hide_outer_join_constants"
    }

    fn schema_check(&self) -> bool {
        true
    }
}

fn is_outer(plan: &Arc<dyn ExecutionPlan>) -> bool {
    let hashed = plan.downcast_ref::<HashJoinExec>().map(HashJoinExec::join_type);
    let kind = hashed.or_else(|| plan.downcast_ref::<NestedLoopJoinExec>().map(NestedLoopJoinExec::join_type));
    matches!(kind, Some(JoinType::Left | JoinType::Right | JoinType::Full))
}

/// Passes a join's rows through without its equivalence properties.
#[derive(Debug)]
pub(crate) struct OuterJoinFenceExec {
    join: Arc<dyn ExecutionPlan>,
    properties: Arc<PlanProperties>,
}

impl OuterJoinFenceExec {
    fn new(join: Arc<dyn ExecutionPlan>) -> Self {
        let properties = PlanProperties::new(
            EquivalenceProperties::new(join.schema()),
            join.output_partitioning().clone(),
            join.pipeline_behavior(),
            join.boundedness(),
        );
        Self { join, properties: Arc::new(properties) }
    }
}

impl DisplayAs for OuterJoinFenceExec {
    fn fmt_as(&self, _: DisplayFormatType, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("OuterJoinFenceExec")
    }
}

impl ExecutionPlan for OuterJoinFenceExec {
    fn name(&self) -> &str {
        "OuterJoinFenceExec"
    }

    fn properties(&self) -> &Arc<PlanProperties> {
        &self.properties
    }

    fn maintains_input_order(&self) -> Vec<bool> {
        vec![true]
    }

    fn children(&self) -> Vec<&Arc<dyn ExecutionPlan>> {
        vec![&self.join]
    }

    fn with_new_children(self: Arc<Self>, children: Vec<Arc<dyn ExecutionPlan>>) -> Result<Arc<dyn ExecutionPlan>> {
        Ok(Arc::new(Self::new(children.into_iter().next().unwrap_or_else(|| self.join.clone()))))
    }

    fn apply_expressions(
        &self,
        _: &mut dyn FnMut(&Arc<dyn PhysicalExpr>) -> Result<TreeNodeRecursion>,
    ) -> Result<TreeNodeRecursion> {
        Ok(TreeNodeRecursion::Continue)
    }

    fn gather_filters_for_pushdown(
        &self,
        _: FilterPushdownPhase,
        filters: Vec<Arc<dyn PhysicalExpr>>,
        _: &ConfigOptions,
    ) -> Result<FilterDescription> {
        FilterDescription::from_children(filters, &self.children())
    }

    fn execute(&self, partition: usize, context: Arc<TaskContext>) -> Result<SendableRecordBatchStream> {
        self.join.execute(partition, context)
    }
}
