//! Runs each partition of a plan on its own thread. The output is one stream, or one stream per partition if a merge
//! needs their order.
//!
//! ```text
//!   partition 0 -- thread --.                            partition 0 -- thread --> channel --.
//!   partition 1 -- thread --+--> channel --> consumer    partition 1 -- thread --> channel --+--> merge
//! ```
//! The threads inherit the low priority of the pool thread that starts them, so the operating system prefers short
//! statements.

use std::fmt;
use std::sync::Arc;

use cairn_sql_types::SqlError;
use datafusion::arrow::array::RecordBatch;
use datafusion::common::config::ConfigOptions;
use datafusion::common::tree_node::TreeNodeRecursion;
use datafusion::common::{DataFusionError, Result};
use datafusion::execution::TaskContext;
use datafusion::physical_expr::PhysicalExpr;
use datafusion::physical_plan::execution_plan::ExecutionPlanProperties;
use datafusion::physical_plan::filter_pushdown::{FilterDescription, FilterPushdownPhase};
use datafusion::physical_plan::stream::RecordBatchStreamAdapter;
use datafusion::physical_plan::{
    DisplayAs, DisplayFormatType, ExecutionPlan, PlanProperties, SendableRecordBatchStream,
};
use futures::{StreamExt, TryStreamExt};
use tokio::sync::mpsc;

use crate::error::wrap;
use crate::leaf::properties;
use crate::pool::STACK_BYTES;
use crate::{no_thread, start_detached};

/// Batches buffered per thread.
const AHEAD: usize = 4;

/// A batch, or `None` at the end. A thread that panics sends no `None`.
type Message = Option<Result<RecordBatch>>;

/// The gather operator.
#[derive(Debug)]
pub(crate) struct GatherExec {
    input: Arc<dyn ExecutionPlan>,
    /// Whether each partition keeps its own output stream.
    partitioned: bool,
    properties: Arc<PlanProperties>,
}

impl GatherExec {
    /// Gathers all partitions into one stream.
    pub(crate) fn new(input: Arc<dyn ExecutionPlan>) -> Self {
        let properties = properties(input.schema(), input.pipeline_behavior());
        Self { input, partitioned: false, properties }
    }

    /// Keeps the partitions, but runs each on its own thread.
    pub(crate) fn partitioned(input: Arc<dyn ExecutionPlan>) -> Self {
        let properties = input.properties().clone();
        Self { input, partitioned: true, properties }
    }

    pub(crate) fn is_partitioned(&self) -> bool {
        self.partitioned
    }
}

impl DisplayAs for GatherExec {
    fn fmt_as(&self, _: DisplayFormatType, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("GatherExec")
    }
}

impl ExecutionPlan for GatherExec {
    fn name(&self) -> &str {
        "GatherExec"
    }

    fn properties(&self) -> &Arc<PlanProperties> {
        &self.properties
    }

    fn children(&self) -> Vec<&Arc<dyn ExecutionPlan>> {
        vec![&self.input]
    }

    fn with_new_children(self: Arc<Self>, children: Vec<Arc<dyn ExecutionPlan>>) -> Result<Arc<dyn ExecutionPlan>> {
        let input = children.into_iter().next().unwrap_or_else(|| self.input.clone());
        Ok(Arc::new(if self.partitioned { Self::partitioned(input) } else { Self::new(input) }))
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

    /// Starts the threads only on the first poll, so that a join above can compute its dynamic filter first.
    fn execute(&self, partition: usize, context: Arc<TaskContext>) -> Result<SendableRecordBatchStream> {
        let input = self.input.clone();
        let partitions = match self.partitioned {
            true => partition..partition + 1,
            false => 0..input.output_partitioning().partition_count(),
        };
        let begun = async move {
            let threads = partitions.len();
            let (out, batches) = mpsc::channel(AHEAD * threads);
            for partition in partitions {
                start(input.clone(), partition, context.clone(), out.clone())?;
            }
            Ok::<_, DataFusionError>(futures::stream::try_unfold((batches, threads), next))
        };
        let stream = futures::stream::once(begun).try_flatten();
        Ok(Box::pin(RecordBatchStreamAdapter::new(self.schema(), stream)))
    }
}

/// Returns the next batch from any thread, until all have finished.
async fn next(
    (mut batches, mut left): (mpsc::Receiver<Message>, usize),
) -> Result<Option<(RecordBatch, (mpsc::Receiver<Message>, usize))>> {
    while left > 0 {
        match batches.recv().await {
            Some(Some(batch)) => return Ok(Some((batch?, (batches, left)))),
            Some(None) => left -= 1,
            None => return Err(wrap(SqlError::internal("parallel worker terminated unexpectedly"))),
        }
    }
    Ok(None)
}

/// Runs one partition on a new thread, until it ends or the consumer is dropped.
fn start(
    input: Arc<dyn ExecutionPlan>,
    partition: usize,
    context: Arc<TaskContext>,
    out: mpsc::Sender<Message>,
) -> Result<()> {
    let no_thread = |error| wrap(no_thread(error));
    let runtime = tokio::runtime::Builder::new_current_thread().build().map_err(no_thread)?;
    let work = move || {
        runtime.block_on(async {
            let send = async {
                let mut batches = match input.execute(partition, context) {
                    Ok(batches) => batches,
                    Err(error) => return drop(out.send(Some(Err(error))).await),
                };
                while let Some(batch) = batches.next().await {
                    if out.send(Some(batch)).await.is_err() {
                        return;
                    }
                }
                drop(out.send(None).await);
            };
            tokio::select! {
                () = out.closed() => {}
                () = send => {}
            }
        });
    };
    let thread = std::thread::Builder::new().name("analytics".to_owned()).stack_size(STACK_BYTES);
    start_detached(thread, work).map_err(no_thread)
}
