//! Rows that several threads compute, as one stream, or as one for each thread where their order counts.
//!
//! ```text
//!   partition 0 -- thread --.                                         partition 0 -- thread --> a channel --.
//!   partition 1 -- thread --+--> a channel --> whoever reads it       partition 1 -- thread --> a channel --+--> a merge
//! ```
//! Each thread has the priority of the one that started it, so the operating system puts all of them behind short statements.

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

/// Batches of each thread that wait for their reader.
const AHEAD: usize = 4;

/// What a thread sends: batches, then `None`. One that was torn down ends without it.
type Message = Option<Result<RecordBatch>>;

/// The operator.
#[derive(Debug)]
pub(crate) struct GatherExec {
    input: Arc<dyn ExecutionPlan>,
    /// Streams stay apart.
    apart: bool,
    properties: Arc<PlanProperties>,
}

impl GatherExec {
    /// All partitions of a plan.
    pub(crate) fn new(input: Arc<dyn ExecutionPlan>) -> Self {
        let properties = properties(input.schema(), input.pipeline_behavior());
        Self { input, apart: false, properties }
    }

    /// The same partitions, each computed by a thread of its own.
    pub(crate) fn apart(input: Arc<dyn ExecutionPlan>) -> Self {
        let properties = input.properties().clone();
        Self { input, apart: true, properties }
    }

    pub(crate) fn is_apart(&self) -> bool {
        self.apart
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
        Ok(Arc::new(if self.apart { Self::apart(input) } else { Self::new(input) }))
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

    /// The threads start when somebody asks for rows: before that, a join above may still find out which ones it can use.
    fn execute(&self, partition: usize, context: Arc<TaskContext>) -> Result<SendableRecordBatchStream> {
        let input = self.input.clone();
        let partitions = match self.apart {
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

/// The next batch of any thread, while some are at work.
async fn next(
    (mut batches, mut left): (mpsc::Receiver<Message>, usize),
) -> Result<Option<(RecordBatch, (mpsc::Receiver<Message>, usize))>> {
    while left > 0 {
        match batches.recv().await {
            Some(Some(batch)) => return Ok(Some((batch?, (batches, left)))),
            Some(None) => left -= 1,
            None => return Err(wrap(SqlError::internal("a thread of the query was cut off by an internal error"))),
        }
    }
    Ok(None)
}

/// Computes one partition on a thread of its own, until nobody wants its rows.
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
