//! Hash repartitioning of rows among the threads of a query.
//!
//! ```text
//!   partial aggregate 0 --.  .--> final aggregate 0        thread 0 runs both of these,
//!                          \/
//!                          /\
//!   partial aggregate 1 --'  '--> final aggregate 1        and thread 1 these
//! ```
//! Each thread first distributes all of its input and then receives its rows from the others. The operator thus needs
//! no threads of its own, but suits only inputs that are blocking anyway. Buffered rows count against the query's
//! memory and are passed on in [slices](crate::slices).

use std::fmt;
use std::sync::{Arc, Mutex, PoisonError};

use cairn_sql_types::SqlError;
use datafusion::common::tree_node::TreeNodeRecursion;
use datafusion::common::{DataFusionError, Result};
use datafusion::execution::TaskContext;
use datafusion::execution::memory_pool::MemoryConsumer;
use datafusion::physical_expr::{EquivalenceProperties, PhysicalExpr};
use datafusion::physical_plan::execution_plan::{Boundedness, EmissionType, ExecutionPlanProperties};
use datafusion::physical_plan::metrics::Time;
use datafusion::physical_plan::repartition::BatchPartitioner;
use datafusion::physical_plan::stream::RecordBatchStreamAdapter;
use datafusion::physical_plan::{
    DisplayAs, DisplayFormatType, ExecutionPlan, Partitioning, PlanProperties, SendableRecordBatchStream,
};
use futures::{StreamExt, TryStreamExt};
use tokio::sync::mpsc::{UnboundedReceiver, UnboundedSender, unbounded_channel};

use crate::error::{unwrap, wrap};
use crate::memory::bytes_of;
use crate::slices::{Held, Slices};

/// A batch with its memory reservation, `None` at the end of a thread's input, or the error that has stopped it.
type Message = Result<Option<Held>, SqlError>;

/// The repartitioning operator.
pub(crate) struct ExchangeExec {
    input: Arc<dyn ExecutionPlan>,
    keys: Vec<Arc<dyn PhysicalExpr>>,
    properties: Arc<PlanProperties>,
    /// The channel ends of each thread, created when the first thread starts.
    ends: Mutex<Vec<Option<End>>>,
}

/// One thread's senders and receiver.
struct End {
    others: Vec<UnboundedSender<Message>>,
    own: UnboundedReceiver<Message>,
}

impl ExchangeExec {
    /// Creates an operator that puts rows with equal keys into the same partition.
    pub(crate) fn new(input: Arc<dyn ExecutionPlan>, keys: Vec<Arc<dyn PhysicalExpr>>) -> Self {
        let partitions = Partitioning::Hash(keys.clone(), input.output_partitioning().partition_count());
        let equivalences = EquivalenceProperties::new(input.schema());
        let properties = PlanProperties::new(equivalences, partitions, EmissionType::Final, Boundedness::Bounded);
        Self { input, keys, properties: Arc::new(properties), ends: Mutex::default() }
    }

    /// Takes the channel ends of a partition. Each partition may call this once.
    fn end(&self, partition: usize) -> Result<End, SqlError> {
        let mut ends = self.ends.lock().unwrap_or_else(PoisonError::into_inner);
        if ends.is_empty() {
            let threads = self.input.output_partitioning().partition_count();
            let (others, own): (Vec<_>, Vec<_>) = (0..threads).map(|_| unbounded_channel()).unzip();
            ends.extend(own.into_iter().map(|own| Some(End { others: others.clone(), own })));
        }
        ends[partition].take().ok_or_else(|| SqlError::internal("exchange partition was executed twice"))
    }
}

impl fmt::Debug for ExchangeExec {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("ExchangeExec").field("keys", &self.keys).finish_non_exhaustive()
    }
}

impl DisplayAs for ExchangeExec {
    fn fmt_as(&self, _: DisplayFormatType, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("ExchangeExec")
    }
}

impl ExecutionPlan for ExchangeExec {
    fn name(&self) -> &str {
        "ExchangeExec"
    }

    fn properties(&self) -> &Arc<PlanProperties> {
        &self.properties
    }

    fn children(&self) -> Vec<&Arc<dyn ExecutionPlan>> {
        vec![&self.input]
    }

    fn with_new_children(self: Arc<Self>, children: Vec<Arc<dyn ExecutionPlan>>) -> Result<Arc<dyn ExecutionPlan>> {
        let input = children.into_iter().next().unwrap_or_else(|| self.input.clone());
        Ok(Arc::new(Self::new(input, self.keys.clone())))
    }

    fn apply_expressions(
        &self,
        _: &mut dyn FnMut(&Arc<dyn PhysicalExpr>) -> Result<TreeNodeRecursion>,
    ) -> Result<TreeNodeRecursion> {
        Ok(TreeNodeRecursion::Continue)
    }

    fn execute(&self, partition: usize, context: Arc<TaskContext>) -> Result<SendableRecordBatchStream> {
        let slices = context.session_config().get_extension::<Slices>();
        let slices = slices.ok_or_else(|| wrap(SqlError::internal("exchange has no consumer for its slices")))?;
        let stream = |rows: Vec<Held>| futures::stream::iter(rows).map(|(batch, _)| Ok(batch));
        if let Some(rows) = slices.next() {
            return Ok(Box::pin(RecordBatchStreamAdapter::new(self.schema(), stream(rows))));
        }
        let End { others, own } = self.end(partition).map_err(wrap)?;
        let (threads, keys) = (others.len(), self.keys.clone());
        let mut sorter = BatchPartitioner::new_hash_partitioner(keys.clone(), threads, Time::default())?;
        let input = self.input.execute(partition, context.clone());
        let hand_out = async move {
            let send_input = async {
                let mut input = input?;
                while let Some(batch) = input.next().await {
                    sorter.partition(batch?, |thread, batch| {
                        let memory = MemoryConsumer::new("exchange").register(context.memory_pool());
                        memory.try_grow(bytes_of(&batch)?)?;
                        // A receiver is gone only if the query is stopping, so a failed send can be ignored.
                        let _ = others[thread].send(Ok(Some((batch, Arc::new(memory)))));
                        Ok(())
                    })?;
                }
                Ok(None)
            };
            // The client gets the error of whichever thread reports first, so all threads must report this one.
            let last: Message = send_input.await.map_err(unwrap);
            others.into_iter().for_each(|other| drop(other.send(last.clone())));
            last.map_err(wrap)?;
            slices.fill(received(own, threads).await?, &keys, threads)?;
            // If there is no slice, this thread received no rows.
            Ok::<_, DataFusionError>(stream(slices.next().unwrap_or_default()))
        };
        let stream = futures::stream::once(hand_out).try_flatten();
        Ok(Box::pin(RecordBatchStreamAdapter::new(self.schema(), stream)))
    }
}

/// Receives batches until `left` senders have finished.
async fn received(mut own: UnboundedReceiver<Message>, mut left: usize) -> Result<Vec<Held>> {
    let mut rows = Vec::new();
    while left > 0 {
        match own.recv().await.transpose().map_err(wrap)? {
            Some(Some(held)) => rows.push(held),
            Some(None) => left -= 1,
            // Another thread has panicked, or the query is stopping.
            None => return Err(wrap(SqlError::internal("parallel worker exited before sending all rows"))),
        }
    }
    Ok(rows)
}
