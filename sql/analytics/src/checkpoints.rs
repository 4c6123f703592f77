//! Checkpoints in DataFusion's planner.
//!
//! A short query can have a huge plan: a `CUBE` of 12 columns has 4,096 aggregations. Planning therefore runs in a
//! [guard], which tests for cancellation and for the role's memory limit at each node of a logical rule, at each scan,
//! and between physical rules.

use std::pin::pin;
use std::sync::Arc;
use std::task::Poll;

use cairn_sql_types::{SqlError, guard};
use datafusion::common::Result;
use datafusion::common::config::ConfigOptions;
use datafusion::common::tree_node::Transformed;
use datafusion::logical_expr::LogicalPlan;
use datafusion::optimizer::{ApplyOrder, OptimizerConfig, OptimizerRule};
use datafusion::physical_optimizer::PhysicalOptimizerRule;
use datafusion::physical_plan::ExecutionPlan;

use crate::context::Run;

/// A checkpoint for the planning of one node. It unwinds, so it also leaves code that cannot return an error.
pub(crate) fn checkpoint() {
    guard::work(10_000);
}

/// Runs a future under the session's limits.
pub(crate) async fn guarded<T>(run: &Run, work: impl Future<Output = Result<T, SqlError>>) -> Result<T, SqlError> {
    let mut work = pin!(work);
    std::future::poll_fn(|context| {
        run.guarded(|| Ok(work.as_mut().poll(context))).unwrap_or_else(|error| Poll::Ready(Err(error)))
    })
    .await
}

/// An optimizer rule with a checkpoint before each of its calls.
#[derive(Debug)]
pub(crate) struct Interruptible<R: ?Sized>(pub(crate) Arc<R>);

impl OptimizerRule for Interruptible<dyn OptimizerRule + Send + Sync> {
    fn name(&self) -> &str {
        self.0.name()
    }

    fn apply_order(&self) -> Option<ApplyOrder> {
        self.0.apply_order()
    }

    fn rewrite(&self, plan: LogicalPlan, config: &dyn OptimizerConfig) -> Result<Transformed<LogicalPlan>> {
        checkpoint();
        self.0.rewrite(plan, config)
    }
}

impl PhysicalOptimizerRule for Interruptible<dyn PhysicalOptimizerRule + Send + Sync> {
    fn optimize(&self, plan: Arc<dyn ExecutionPlan>, config: &ConfigOptions) -> Result<Arc<dyn ExecutionPlan>> {
        // A rule visits the whole plan.
        guard::work(1 << 20);
        self.0.optimize(plan, config)
    }

    fn name(&self) -> &str {
        self.0.name()
    }

    fn schema_check(&self) -> bool {
        self.0.schema_check()
    }
}
