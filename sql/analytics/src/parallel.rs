//! Parallel query plans.
//!
//! ```text
//!   merge <- gather <- sort <- final aggregate <- exchange <- partial aggregate <- join <- scan
//!                                                                                   '- build side
//! ```
//! Each partition runs on one thread, from the scan to the gather. The threads share the scan of a large table, each
//! taking the next part when it is free. Filters, projections, hash join probes and mergeable aggregates run per
//! partition. [`ExchangeExec`] repartitions the partial groups, and [`GatherExec`] combines the partitions into one
//! stream.
//!
//! Threads reorder rows, so a scan is parallel only below a sort or an order-insensitive aggregate. Rows that go
//! directly to the client keep their key order, also under LIMIT. Volatile expressions are evaluated by one thread.
//!
//! `max_parallel_workers_per_gather = 0` disables parallelism, and `force_parallel_mode = on` enables it for small
//! tables too (see [`Parallel`]).

use std::sync::Arc;

use datafusion::common::Result;
use datafusion::common::config::ConfigOptions;
use datafusion::common::tree_node::TreeNodeRecursion;
use datafusion::physical_expr_common::physical_expr::is_volatile;
use datafusion::physical_optimizer::PhysicalOptimizerRule;
use datafusion::physical_plan::aggregates::{AggregateExec, AggregateMode};
use datafusion::physical_plan::execution_plan::ExecutionPlanProperties;
use datafusion::physical_plan::filter::FilterExec;
use datafusion::physical_plan::joins::{CrossJoinExec, HashJoinExec, NestedLoopJoinExec};
use datafusion::physical_plan::projection::ProjectionExec;
use datafusion::physical_plan::sorts::sort::SortExec;
use datafusion::physical_plan::sorts::sort_preserving_merge::SortPreservingMergeExec;
use datafusion::physical_plan::{ExecutionPlan, replace_children_if_necessary};

use crate::aggregate::{ignores_order, is_mergeable};
use crate::append::AppendExec;
use crate::clustered::{is_clustered, with_small_pool};
use crate::exchange::ExchangeExec;
use crate::gather::GatherExec;
use crate::leaf::LeafExec;
use crate::outer_join::OuterJoinFenceExec;
use crate::slices::in_slices;
use crate::wrapper::WrapperExec;

/// The parallelism of one query.
#[derive(Clone, Copy, Debug)]
pub struct Threads {
    /// The maximum number of threads.
    pub count: usize,
    /// Tables with fewer rows are scanned by one thread.
    pub table_rows_min: u64,
}

/// Whether a query may use several threads.
#[derive(Clone, Copy, PartialEq, Eq, Default, Debug)]
pub enum Parallel {
    /// Never.
    Off,
    /// If it scans a large table.
    #[default]
    Large,
    /// Regardless of table size, for tests.
    Forced,
}

impl Threads {
    /// Applies a session's parallelism setting.
    pub(crate) fn wanted(self, parallel: Parallel) -> Self {
        match parallel {
            Parallel::Off => Self::ONE,
            Parallel::Large => self,
            Parallel::Forced => Self { count: self.count.max(3), table_rows_min: 0 },
        }
    }

    /// Reduces the thread count when several queries run. Together they get about twice the processors, because some
    /// threads wait.
    pub(crate) fn among(self, queries: usize) -> Self {
        Self { count: (2 * self.count / queries.max(1)).clamp(1, self.count), ..self }
    }

    /// No parallelism.
    pub(crate) const ONE: Self = Self { count: 1, table_rows_min: 0 };

    /// Returns one thread per available processor.
    pub fn of_machine() -> Self {
        let count = std::thread::available_parallelism().map_or(1, usize::from);
        Self { count, table_rows_min: 100_000 }
    }
}

/// The optimizer rule that parallelizes a plan.
#[derive(Debug)]
pub(crate) struct Parallelize;

impl PhysicalOptimizerRule for Parallelize {
    fn optimize(&self, plan: Arc<dyn ExecutionPlan>, _: &ConfigOptions) -> Result<Arc<dyn ExecutionPlan>> {
        parallelized(plan, false).map(gathered)
    }

    fn name(&self) -> &str {
        "parallelize"
    }

    fn schema_check(&self) -> bool {
        true
    }
}

/// Parallelizes a plan whose consumer accepts its rows in any order, unless the plan sorts them.
pub(crate) fn in_any_order(plan: Arc<dyn ExecutionPlan>) -> Result<Arc<dyn ExecutionPlan>> {
    parallelized(plan, true).map(gathered)
}

/// What an operator accepts from one of its inputs.
#[derive(Clone, Copy)]
struct Input {
    /// Whether the rows may come in any order.
    any_order: bool,
    /// Whether the operator processes each partition separately.
    partitioned: bool,
}

/// Gathers a plan into one partition.
fn gathered(plan: Arc<dyn ExecutionPlan>) -> Arc<dyn ExecutionPlan> {
    match plan.output_partitioning().partition_count() {
        1 => plan,
        _ => Arc::new(GatherExec::new(plan)),
    }
}

/// Parallelizes a plan where possible. The result may have several partitions.
fn parallelized(plan: Arc<dyn ExecutionPlan>, any_order: bool) -> Result<Arc<dyn ExecutionPlan>> {
    if let Some(leaf) = plan.downcast_ref::<LeafExec>() {
        return Ok(match leaf.parallelized().filter(|_| any_order) {
            Some(leaf) => Arc::new(leaf),
            None => plan,
        });
    }
    let children = plan.children().into_iter().cloned().enumerate();
    let children = children.map(|(place, child)| {
        let Input { any_order, partitioned } = input(&plan, place, any_order)?;
        let child = parallelized(child, any_order)?;
        Ok(if partitioned { child } else { gathered(child) })
    });
    let children = children.collect::<Result<Vec<_>>>()?;
    if let [input] = children.as_slice()
        && input.output_partitioning().partition_count() > 1
    {
        if let Some(sort) = plan.downcast_ref::<SortExec>() {
            return Ok(sorted(sort, input.clone()));
        }
        if let Some(groups) = plan.downcast_ref::<AggregateExec>().filter(|groups| is_final(groups)) {
            return merged(groups, input.clone());
        }
    }
    replace_children_if_necessary(plan, children)
}

/// Sorts each partition on its own thread and merges the results.
fn sorted(sort: &SortExec, input: Arc<dyn ExecutionPlan>) -> Arc<dyn ExecutionPlan> {
    let parts = SortExec::new(sort.expr().clone(), input).with_fetch(sort.fetch()).with_preserve_partitioning(true);
    let parts = Arc::new(GatherExec::partitioned(Arc::new(parts)));
    Arc::new(SortPreservingMergeExec::new(sort.expr().clone(), parts).with_fetch(sort.fetch()))
}

fn is_final(groups: &AggregateExec) -> bool {
    *groups.mode() == AggregateMode::Final
}

/// Repartitions the partial groups by key, so that all threads share the final aggregation.
fn merged(groups: &AggregateExec, input: Arc<dyn ExecutionPlan>) -> Result<Arc<dyn ExecutionPlan>> {
    let input: Arc<dyn ExecutionPlan> = match input.downcast_ref::<AggregateExec>() {
        Some(partial) if is_clustered(partial) => Arc::new(WrapperExec::new(input, with_small_pool)),
        _ => input,
    };
    let keys = groups.group_expr().input_exprs();
    let merged = AggregateExec::try_new(
        AggregateMode::FinalPartitioned,
        groups.group_expr().clone(),
        groups.aggr_expr().to_vec(),
        groups.filter_expr().to_vec(),
        Arc::new(ExchangeExec::new(input, keys)),
        groups.input_schema(),
    )?;
    Ok(Arc::new(WrapperExec::new(Arc::new(merged.with_limit_options(groups.limit_options())), in_slices)))
}

/// Returns what an operator accepts from its input at `place`. `any_order` applies to the operator's own output.
fn input(plan: &Arc<dyn ExecutionPlan>, place: usize, any_order: bool) -> Result<Input> {
    if plan.is::<SortExec>() {
        return Ok(Input { any_order: true, partitioned: true });
    }
    if let Some(groups) = plan.downcast_ref::<AggregateExec>() {
        let all = |holds: fn(&_) -> bool| groups.aggr_expr().iter().all(|call| holds(call.fun()));
        let partitioned = match groups.mode() {
            AggregateMode::Partial => all(is_mergeable),
            // Without GROUP BY, the final aggregate merges one row from each thread and must see all of them.
            _ => is_final(groups) && !groups.group_expr().is_empty(),
        };
        return Ok(Input { any_order: all(ignores_order), partitioned });
    }
    let join = plan.downcast_ref::<HashJoinExec>();
    let is_join = join.is_some() || plan.is::<NestedLoopJoinExec>() || plan.is::<CrossJoinExec>();
    let partitioned = match is_join {
        // One thread builds the hash table from the first input. NOT IN must see all of the second input to detect
        // NULLs.
        true => place == 1 && !join.is_some_and(|join| join.null_aware),
        false => {
            plan.is::<FilterExec>()
                || plan.is::<ProjectionExec>()
                || plan.is::<AppendExec>()
                || plan.is::<OuterJoinFenceExec>()
        }
    };
    let hands_on = is_join || partitioned;
    Ok(Input { any_order: any_order && hands_on && plan.fetch().is_none() && !has_volatile(plan)?, partitioned })
}

/// Returns whether the operator evaluates a volatile expression.
fn has_volatile(plan: &Arc<dyn ExecutionPlan>) -> Result<bool> {
    let mut found = false;
    plan.apply_expressions(&mut |expression| {
        found |= is_volatile(expression);
        Ok(if found { TreeNodeRecursion::Stop } else { TreeNodeRecursion::Continue })
    })?;
    Ok(found)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn queries_share_the_processors() {
        let threads = Threads { count: 8, table_rows_min: 0 };
        let counts = [0, 1, 2, 4, 16, 100].map(|queries| threads.among(queries).count);
        assert_eq!(counts, [8, 8, 8, 4, 1, 1]);
        assert_eq!(Threads::ONE.among(1).count, 1);
    }
}
