//! Partial aggregation of input that is ordered by a group key, such as line items by order.
//!
//! With millions of groups, every hash table lookup misses the CPU cache, although the group is nearly always that of
//! the previous row. The partial aggregate therefore emits its groups whenever they outgrow the cache, and the final
//! aggregate merges them. DataFusion emits early under memory pressure, so this module gives it a small memory pool.

use std::fmt;
use std::sync::Arc;

use datafusion::common::{DataFusionError, Result};
use datafusion::execution::TaskContext;
use datafusion::execution::memory_pool::{MemoryConsumer, MemoryLimit, MemoryPool, MemoryReservation};
use datafusion::execution::runtime_env::RuntimeEnvBuilder;
use datafusion::physical_expr::PhysicalExpr;
use datafusion::physical_expr::expressions::Column;
use datafusion::physical_plan::aggregates::AggregateExec;
use datafusion::physical_plan::projection::ProjectionExec;
use datafusion::physical_plan::{ExecutionPlan, SendableRecordBatchStream};

use crate::leaf::LeafExec;

/// Size of a hash table that fits into the CPU cache.
const BYTES_MAX: usize = 1 << 20;

/// Returns whether the rows of each group are close together in the input.
pub(crate) fn is_clustered(groups: &AggregateExec) -> bool {
    let keys = groups.group_expr().input_exprs();
    keys.iter().any(|key| is_first_of_key(key, groups.input()))
}

/// Returns whether `value` is the first primary key column of a scanned table.
fn is_first_of_key(value: &Arc<dyn PhysicalExpr>, plan: &Arc<dyn ExecutionPlan>) -> bool {
    let Some(column) = value.downcast_ref::<Column>() else { return false };
    if let Some(projection) = plan.downcast_ref::<ProjectionExec>() {
        let below = projection.expr().get(column.index());
        return below.is_some_and(|below| is_first_of_key(&below.expr, projection.input()));
    }
    plan.downcast_ref::<LeafExec>().is_some_and(|leaf| leaf.is_ordered_by(column.index()))
}

/// Executes one partition of a partial aggregate with a small memory limit.
pub(crate) fn with_small_pool(
    groups: &Arc<dyn ExecutionPlan>,
    partition: usize,
    context: Arc<TaskContext>,
) -> Result<SendableRecordBatchStream> {
    let memory = SmallGroupPool(context.memory_pool().clone());
    let runtime = RuntimeEnvBuilder::from_runtime_env(&context.runtime_env()).with_memory_pool(Arc::new(memory));
    let context =
        TaskContext::default().with_session_config(context.session_config().clone()).with_runtime(runtime.build_arc()?);
    groups.execute(partition, Arc::new(context))
}

/// Wraps the query's memory pool and limits partial aggregates to [`BYTES_MAX`].
#[derive(Debug)]
struct SmallGroupPool(Arc<dyn MemoryPool>);

impl fmt::Display for SmallGroupPool {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("partial aggregate pool")
    }
}

impl MemoryPool for SmallGroupPool {
    fn name(&self) -> &str {
        "partial aggregate pool"
    }

    fn register(&self, consumer: &MemoryConsumer) {
        self.0.register(consumer);
    }

    fn unregister(&self, consumer: &MemoryConsumer) {
        self.0.unregister(consumer);
    }

    fn grow(&self, reservation: &MemoryReservation, additional: usize) {
        self.0.grow(reservation, additional);
    }

    fn shrink(&self, reservation: &MemoryReservation, shrink: usize) {
        self.0.shrink(reservation, shrink);
    }

    fn try_grow(&self, reservation: &MemoryReservation, additional: usize) -> Result<()> {
        let is_groups = reservation.consumer().name().starts_with("PartialHashAggregateStream");
        match is_groups && reservation.size() + additional > BYTES_MAX {
            true => Err(DataFusionError::ResourcesExhausted("partial aggregate exceeds its memory limit".to_owned())),
            false => self.0.try_grow(reservation, additional),
        }
    }

    fn reserved(&self) -> usize {
        self.0.reserved()
    }

    fn memory_limit(&self) -> MemoryLimit {
        self.0.memory_limit()
    }
}
