//! EXPLAIN ANALYZE output of physical plans. Unlike plain EXPLAIN, it shows the parallel operators.

use std::sync::Arc;

use cairn_sql_binder::plan_tree::{AggregateStrategy, JoinMethod, NodeKind, PlanNode, PlanTree};
use datafusion::physical_plan::ExecutionPlan;
use datafusion::physical_plan::aggregates::{AggregateExec, AggregateMode};
use datafusion::physical_plan::coop::CooperativeExec;
use datafusion::physical_plan::joins::{HashJoinExec, NestedLoopJoinExec, SortMergeJoinExec};
use datafusion::physical_plan::projection::ProjectionExec;

use crate::distributed::BoundaryExec;
use crate::explain::{join_kind, materialized_kind, tree_of};
use crate::gather::GatherExec;
use crate::instrument::InstrumentedExec;
use crate::leaf::LeafExec;
use crate::materialize::{MaterializeExec, Materialized};
use crate::outer_join::OuterJoinFenceExec;
use crate::wrapper::WrapperExec;

/// Describes an instrumented plan. A materialized subplan is shown at its first reader.
pub(crate) fn tree(plan: &Arc<dyn ExecutionPlan>) -> PlanTree {
    tree_of(nodes(plan, &mut Vec::new()))
}

/// Describes an operator, or its inputs if PostgreSQL has no such node.
fn nodes(plan: &Arc<dyn ExecutionPlan>, shown: &mut Vec<*const Materialized>) -> Vec<PlanNode> {
    let (plan, actual) = match plan.downcast_ref::<InstrumentedExec>() {
        Some(watched) => (&watched.plan, Some(watched.actual())),
        None => (plan, None),
    };
    if let Some(stages) = plan.downcast_ref::<BoundaryExec>().and_then(|boundary| boundary.explained.clone()) {
        return vec![PlanNode { actual, ..stages }];
    }
    let mut children = Vec::new();
    for child in plan.children() {
        children.extend(nodes(child, shown));
    }
    let materialized = plan.downcast_ref::<MaterializeExec>().map(MaterializeExec::materialized);
    if let Some(materialized) = materialized.filter(|materialized| !shown.contains(&Arc::as_ptr(materialized))) {
        shown.push(Arc::as_ptr(materialized));
        if let Some(plan) = materialized.physical() {
            children.extend(nodes(plan, shown));
        }
    }
    match describe(plan) {
        Some(node) => vec![PlanNode { actual, children, ..node }],
        None => children,
    }
}

/// Describes one operator, unless EXPLAIN omits it.
pub(crate) fn describe(plan: &Arc<dyn ExecutionPlan>) -> Option<PlanNode> {
    let is_merged_above = plan.downcast_ref::<GatherExec>().is_some_and(GatherExec::is_partitioned);
    let passes_on = plan.is::<CooperativeExec>() || plan.is::<WrapperExec>() || plan.is::<OuterJoinFenceExec>();
    if plan.is::<ProjectionExec>() || passes_on || is_merged_above {
        return None;
    }
    if let Some(leaf) = plan.downcast_ref::<LeafExec>() {
        return Some(leaf.described());
    }
    let kind = if let Some(join) = plan.downcast_ref::<HashJoinExec>() {
        join_kind(JoinMethod::Hash, join.join_type)
    } else if let Some(join) = plan.downcast_ref::<SortMergeJoinExec>() {
        join_kind(JoinMethod::Merge, join.join_type())
    } else if let Some(join) = plan.downcast_ref::<NestedLoopJoinExec>() {
        join_kind(JoinMethod::NestedLoop, *join.join_type())
    } else if let Some(groups) = plan.downcast_ref::<AggregateExec>() {
        aggregate_kind(groups)
    } else if let Some(materialized) = plan.downcast_ref::<MaterializeExec>() {
        materialized_kind(materialized.materialized())
    } else {
        named(plan.name())
    };
    Some(PlanNode::new(kind))
}

fn named(operator: &str) -> NodeKind {
    let title = match operator {
        "CrossJoinExec" => return NodeKind::Join(JoinMethod::NestedLoop, None),
        "GlobalLimitExec" | "LocalLimitExec" => "Limit",
        "EmptyExec" | "PlaceholderRowExec" => "Result",
        "ExchangeExec" => "Redistribute",
        "SortPreservingMergeExec" => "Gather Merge",
        "RecursiveQueryExec" => "Recursive Union",
        "WorkTableExec" => "WorkTable Scan",
        // Drop "Exec" and any implementation detail after it.
        name => name.split("Exec").next().unwrap_or(name),
    };
    title.into()
}

fn aggregate_kind(groups: &AggregateExec) -> NodeKind {
    let stage = match groups.mode() {
        AggregateMode::Partial => Some("Partial"),
        AggregateMode::Final | AggregateMode::FinalPartitioned => Some("Finalize"),
        _ => None,
    };
    let strategy = if groups.group_expr().is_empty() { AggregateStrategy::Plain } else { AggregateStrategy::Hashed };
    NodeKind::Aggregate(strategy, stage)
}
