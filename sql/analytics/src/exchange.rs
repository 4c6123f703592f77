//! Rows that several threads have computed, given to each other by their keys.
//!
//! ```text
//!   groups (partial) 0 --.  .--> groups (final) 0        thread 0 computes both of its sides,
//!                         \/
//!                         /\
//!   groups (partial) 1 --'  '--> groups (final) 1        thread 1 these
//! ```
//! Each thread first computes all of its own input and hands the rows out, then takes what the others have for it. So it needs no thread of its own,
//! and is only for inputs that say nothing before their end anyhow. What waits is counted against the query's memory, and is given on in [slices](crate::slices).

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

use crate::error::wrap;
use crate::memory::bytes_of;
use crate::slices::{Held, Slices};

/// Rows on their way and the memory they take, or the end of a thread's input.
type Message = Option<Held>;

/// The operator.
pub(crate) struct ExchangeExec {
    input: Arc<dyn ExecutionPlan>,
    keys: Vec<Arc<dyn PhysicalExpr>>,
    properties: Arc<PlanProperties>,
    /// What each thread takes when it begins; none before the first.
    ends: Mutex<Vec<Option<End>>>,
}

/// One thread's end of all channels.
struct End {
    others: Vec<UnboundedSender<Message>>,
    own: UnboundedReceiver<Message>,
}

impl ExchangeExec {
    /// The input's rows, those with the same keys in the same partition.
    pub(crate) fn new(input: Arc<dyn ExecutionPlan>, keys: Vec<Arc<dyn PhysicalExpr>>) -> Self {
        let partitions = Partitioning::Hash(keys.clone(), input.output_partitioning().partition_count());
        let equivalences = EquivalenceProperties::new(input.schema());
        let properties = PlanProperties::new(equivalences, partitions, EmissionType::Final, Boundedness::Bounded);
        Self { input, keys, properties: Arc::new(properties), ends: Mutex::default() }
    }

    /// Each thread comes once.
    fn end(&self, partition: usize) -> Result<End, SqlError> {
        let mut ends = self.ends.lock().unwrap_or_else(PoisonError::into_inner);
        if ends.is_empty() {
            let threads = self.input.output_partitioning().partition_count();
            let (others, own): (Vec<_>, Vec<_>) = (0..threads).map(|_| unbounded_channel()).unzip();
            ends.extend(own.into_iter().map(|own| Some(End { others: others.clone(), own })));
        }
        ends[partition].take().ok_or_else(|| SqlError::internal("rows were exchanged twice"))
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
        let slices = slices.ok_or_else(|| wrap(SqlError::internal("nobody takes the slices of an exchange")))?;
        let stream = |rows: Vec<Held>| futures::stream::iter(rows).map(|(batch, _)| Ok(batch));
        if let Some(rows) = slices.next() {
            return Ok(Box::pin(RecordBatchStreamAdapter::new(self.schema(), stream(rows))));
        }
        let End { others, own } = self.end(partition).map_err(wrap)?;
        let (threads, keys) = (others.len(), self.keys.clone());
        let mut sorter = BatchPartitioner::new_hash_partitioner(keys.clone(), threads, Time::default())?;
        let mut input = self.input.execute(partition, context.clone())?;
        let hand_out = async move {
            while let Some(batch) = input.next().await {
                sorter.partition(batch?, |thread, batch| {
                    let memory = MemoryConsumer::new("exchange").register(context.memory_pool());
                    memory.try_grow(bytes_of(&batch)?)?;
                    // Who does not want its rows any more is stopped, and so are all others.
                    let _ = others[thread].send(Some((batch, Arc::new(memory))));
                    Ok(())
                })?;
            }
            others.iter().for_each(|other| drop(other.send(None)));
            drop((others, input));
            slices.fill(received(own, threads).await?, &keys, threads)?;
            // Without a slice there are no rows for this thread.
            Ok::<_, DataFusionError>(stream(slices.next().unwrap_or_default()))
        };
        let stream = futures::stream::once(hand_out).try_flatten();
        Ok(Box::pin(RecordBatchStreamAdapter::new(self.schema(), stream)))
    }
}

/// All rows for this thread, of so many.
async fn received(mut own: UnboundedReceiver<Message>, mut left: usize) -> Result<Vec<Held>> {
    let mut rows = Vec::new();
    while left > 0 {
        match own.recv().await {
            Some(Some(held)) => rows.push(held),
            Some(None) => left -= 1,
            // Another thread ended before its input did. Its own error, if it is one, comes first.
            None => return Err(wrap(SqlError::internal("a thread of the query left others without their rows"))),
        }
    }
    Ok(rows)
}
