//! Final aggregation of many groups, one hash slice at a time.
//!
//! ```text
//!   one thread's rows from the exchange --hash--> slice 0 --> final aggregate --> rows
//!                                                 slice 1 --> final aggregate, restarted --> more rows
//! ```
//! A table with millions of groups misses the CPU cache on every lookup, and needs as much memory again as its buffered
//! input. The table of one slice fits into the cache. Rows with equal keys are always in the same slice.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, PoisonError};

use datafusion::arrow::array::RecordBatch;
use datafusion::arrow::compute::concat_batches;
use datafusion::common::{DataFusionError, Result};
use datafusion::execution::TaskContext;
use datafusion::execution::memory_pool::MemoryReservation;
use datafusion::physical_expr::PhysicalExpr;
use datafusion::physical_plan::metrics::Time;
use datafusion::physical_plan::repartition::BatchPartitioner;
use datafusion::physical_plan::stream::RecordBatchStreamAdapter;
use datafusion::physical_plan::{ExecutionPlan, SendableRecordBatchStream};
use futures::TryStreamExt;

/// The target size of a slice. At most `SLICES_MAX` slices are made, and none if there would be fewer than
/// `SLICES_MIN`.
const SLICE_BYTES: usize = 2 << 20;
const SLICES_MAX: usize = 128;
const SLICES_MIN: usize = 8;
/// Bytes of batches that are concatenated before partitioning, so that each slice gets a reasonably large batch.
const CUT_BYTES: usize = 8 << 20;

/// A batch and its memory reservation, which other batches may share.
pub(crate) type Held = (RecordBatch, Arc<MemoryReservation>);

/// The remaining slices of one thread. The exchange operator finds them in the task's session configuration.
#[derive(Default)]
pub(crate) struct Slices(Mutex<Vec<Vec<Held>>>);

impl Slices {
    /// Partitions one thread's rows into slices by `keys`. `threads` is the number of threads in the exchange.
    pub(crate) fn fill(&self, rows: Vec<Held>, keys: &[Arc<dyn PhysicalExpr>], threads: usize) -> Result<()> {
        let bytes: usize = rows.iter().map(|(_, memory)| memory.size()).sum();
        let slices = match (bytes / SLICE_BYTES).min(SLICES_MAX) {
            ..SLICES_MIN => vec![rows],
            // The same hash chose the thread, so only one in `threads` of these partitions gets rows.
            slices => cut(rows, BatchPartitioner::new_hash_partitioner(keys.to_vec(), threads * slices, Time::new())?)?,
        };
        *self.0.lock().unwrap_or_else(PoisonError::into_inner) = slices;
        Ok(())
    }

    pub(crate) fn next(&self) -> Option<Vec<Held>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner).pop()
    }

    fn is_empty(&self) -> bool {
        self.0.lock().unwrap_or_else(PoisonError::into_inner).is_empty()
    }
}

fn cut(rows: Vec<Held>, mut partitioner: BatchPartitioner) -> Result<Vec<Vec<Held>>> {
    let mut slices = BTreeMap::<usize, Vec<Held>>::new();
    let mut rows = rows.into_iter();
    while let Some((first, held)) = rows.next() {
        let (schema, memory) = (first.schema(), Arc::new(held.new_empty()));
        let mut batches = Vec::new();
        for (batch, held) in std::iter::once((first, held)).chain(&mut rows) {
            memory.grow(held.free());
            batches.push(batch);
            if memory.size() >= CUT_BYTES {
                break;
            }
        }
        partitioner.partition(concat_batches(&schema, &batches)?, |slice, batch| {
            slices.entry(slice).or_default().push((batch, memory.clone()));
            Ok(())
        })?;
    }
    Ok(slices.into_values().collect())
}

/// Executes a final aggregate above an exchange once per slice.
pub(crate) fn in_slices(
    groups: &Arc<dyn ExecutionPlan>,
    partition: usize,
    context: Arc<TaskContext>,
) -> Result<SendableRecordBatchStream> {
    let slices = Arc::<Slices>::default();
    let config = context.session_config().clone().with_extension(slices.clone());
    let context = Arc::new(TaskContext::default().with_session_config(config).with_runtime(context.runtime_env()));
    // Start the first execution immediately, because that registers the thread with the exchange.
    let first = groups.execute(partition, context.clone())?;
    let (schema, groups) = (groups.schema(), groups.clone());
    let others = std::iter::from_fn(move || (!slices.is_empty()).then(|| groups.execute(partition, context.clone())));
    let all = futures::stream::iter(std::iter::once(Ok::<_, DataFusionError>(first)).chain(others));
    Ok(Box::pin(RecordBatchStreamAdapter::new(schema, all.try_flatten())))
}

#[cfg(test)]
mod tests {
    use datafusion::arrow::array::{ArrayRef, AsArray, Int64Array};
    use datafusion::arrow::datatypes::Int64Type;
    use datafusion::execution::memory_pool::{MemoryConsumer, MemoryPool, UnboundedMemoryPool};
    use datafusion::physical_expr::expressions::Column;

    use super::*;

    #[test]
    fn a_key_is_in_one_slice_and_memory_counts_until_the_last() {
        const KEYS: usize = 1000;
        let pool: Arc<dyn MemoryPool> = Arc::new(UnboundedMemoryPool::default());
        let held = |_| {
            let keys: ArrayRef = Arc::new(Int64Array::from_iter_values(0..KEYS as i64));
            let memory = MemoryConsumer::new("rows").register(&pool);
            memory.grow(SLICE_BYTES);
            (RecordBatch::try_from_iter([("key", keys)]).unwrap(), Arc::new(memory))
        };
        let slices = Slices::default();
        slices.fill((0..10).map(held).collect(), &[Arc::new(Column::new("key", 0))], 1).unwrap();
        let (mut rows, mut count) = ([0; KEYS], 0);
        while let Some(slice) = slices.next() {
            assert_eq!(pool.reserved(), 10 * SLICE_BYTES);
            let keys = slice.iter().flat_map(|(batch, _)| batch.column(0).as_primitive::<Int64Type>().values());
            keys.for_each(|key| rows[*key as usize] += 1);
            assert!(rows.iter().all(|rows| [0, 10].contains(rows)));
            count += 1;
        }
        assert_eq!((rows, count, pool.reserved()), ([10; KEYS], 10, 0));
    }
}
