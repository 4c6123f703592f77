//! EXPLAIN ANALYZE output of physical plans. Unlike plain EXPLAIN, it shows the parallel operators.

use std::sync::Arc;

use datafusion::physical_plan::ExecutionPlan;
use datafusion::physical_plan::aggregates::{AggregateExec, AggregateMode};
use datafusion::physical_plan::coop::CooperativeExec;
use datafusion::physical_plan::joins::{HashJoinExec, NestedLoopJoinExec, SortMergeJoinExec};
use datafusion::physical_plan::projection::ProjectionExec;

use crate::explain::{join_title, placed};
use crate::gather::GatherExec;
use crate::instrument::{InstrumentedExec, PlanLine};
use crate::leaf::LeafExec;
use crate::materialize::{MaterializeExec, Materialized};
use crate::outer_join::OuterJoinFenceExec;
use crate::wrapper::WrapperExec;

/// Returns the lines of an instrumented plan. A materialized subplan is shown at its first reader.
pub(crate) fn lines(plan: &Arc<dyn ExecutionPlan>) -> Vec<PlanLine> {
    let mut printer = Printer { lines: Vec::new(), shown: Vec::new() };
    printer.node(plan, 0);
    printer.lines
}

struct Printer {
    lines: Vec<PlanLine>,
    shown: Vec<*const Materialized>,
}

impl Printer {
    fn node(&mut self, plan: &Arc<dyn ExecutionPlan>, depth: usize) {
        let (plan, actual) = match plan.downcast_ref::<InstrumentedExec>() {
            Some(watched) => (&watched.plan, Some(watched.actual())),
            None => (plan, None),
        };
        let below = match describe(plan) {
            // PostgreSQL shows no nodes for projections and pass-through operators.
            None => depth,
            Some((title, details)) => {
                let begun = self.lines.len();
                self.lines.extend(placed(title, details, depth).map(|text| PlanLine { text, actual: None }));
                self.lines[begun].actual = actual;
                depth + 1
            }
        };
        plan.children().into_iter().for_each(|child| self.node(child, below));
        let materialized = plan.downcast_ref::<MaterializeExec>().map(MaterializeExec::materialized);
        if let Some(materialized) = materialized.filter(|materialized| !self.shown.contains(&Arc::as_ptr(materialized)))
        {
            self.shown.push(Arc::as_ptr(materialized));
            if let Some(plan) = materialized.physical() {
                self.node(plan, below);
            }
        }
    }
}

fn describe(plan: &Arc<dyn ExecutionPlan>) -> Option<(String, Vec<String>)> {
    let is_merged_above = plan.downcast_ref::<GatherExec>().is_some_and(GatherExec::is_partitioned);
    let passes_on = plan.is::<CooperativeExec>() || plan.is::<WrapperExec>() || plan.is::<OuterJoinFenceExec>();
    if plan.is::<ProjectionExec>() || passes_on || is_merged_above {
        return None;
    }
    if let Some(leaf) = plan.downcast_ref::<LeafExec>() {
        return Some(leaf.described());
    }
    let title = if let Some(join) = plan.downcast_ref::<HashJoinExec>() {
        join_title("Hash", join.join_type)
    } else if let Some(join) = plan.downcast_ref::<SortMergeJoinExec>() {
        join_title("Merge", join.join_type())
    } else if let Some(join) = plan.downcast_ref::<NestedLoopJoinExec>() {
        join_title("Nested Loop", *join.join_type())
    } else if let Some(groups) = plan.downcast_ref::<AggregateExec>() {
        groups_title(groups)
    } else if let Some(materialized) = plan.downcast_ref::<MaterializeExec>() {
        materialized.materialized().title()
    } else {
        named(plan.name())
    };
    Some((title, Vec::new()))
}

fn named(operator: &str) -> String {
    let title = match operator {
        "CrossJoinExec" => "Nested Loop",
        "GlobalLimitExec" | "LocalLimitExec" => "Limit",
        "EmptyExec" | "PlaceholderRowExec" => "Result",
        "ExchangeExec" => "Redistribute",
        "SortPreservingMergeExec" => "Gather Merge",
        "RecursiveQueryExec" => "Recursive Union",
        "WorkTableExec" => "WorkTable Scan",
        // Drop "Exec" and any implementation detail after it.
        name => name.split("Exec").next().unwrap_or(name),
    };
    title.to_owned()
}

fn groups_title(groups: &AggregateExec) -> String {
    let stage = match groups.mode() {
        AggregateMode::Partial => "Partial ",
        AggregateMode::Final | AggregateMode::FinalPartitioned => "Finalize ",
        _ => "",
    };
    format!("{stage}{}", if groups.group_expr().is_empty() { "Aggregate" } else { "HashAggregate" })
}
