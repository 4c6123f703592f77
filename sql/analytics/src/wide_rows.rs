//! Smaller batches for joins over wide rows.
//!
//! A join copies an array or a `bytea` for each match, and DataFusion reserves no memory for an output batch. The
//! inputs of such a join are therefore watched. If a batch of their widest row would be too large, the query restarts
//! with fewer rows per batch, unless it has already sent rows.

use std::sync::{Arc, OnceLock};

use datafusion::arrow::array::{ArrayRef, AsArray, RecordBatch};
use datafusion::arrow::datatypes::DataType;
use datafusion::common::config::ConfigOptions;
use datafusion::common::tree_node::{Transformed, TransformedResult, TreeNode};
use datafusion::common::{DataFusionError, Result};
use datafusion::execution::TaskContext;
use datafusion::physical_optimizer::PhysicalOptimizerRule;
use datafusion::physical_plan::joins::{CrossJoinExec, HashJoinExec, NestedLoopJoinExec, SortMergeJoinExec};
use datafusion::physical_plan::stream::RecordBatchStreamAdapter;
use datafusion::physical_plan::{ExecutionPlan, SendableRecordBatchStream, replace_children_if_necessary};
use futures::{StreamExt, TryStreamExt};

use crate::wrapper::WrapperExec;

/// The batch size of one attempt of a query.
#[derive(Clone, Debug)]
pub(crate) struct BatchSize {
    pub(crate) rows: usize,
    /// The rows per batch of the next attempt, or `None` if this attempt is the last. The first decision holds.
    next: Arc<OnceLock<Option<usize>>>,
}

impl BatchSize {
    pub(crate) fn new(rows: usize) -> Self {
        Self { rows, next: Arc::default() }
    }

    /// Returns the rows per batch with which the query must restart. After `None`, no join can ask for a restart.
    pub(crate) fn decide_restart(&self) -> Option<usize> {
        *self.next.get_or_init(|| None)
    }
}

/// The optimizer rule.
#[derive(Clone, Debug)]
pub(crate) struct WatchJoinInputs {
    size: BatchSize,
    batch_bytes_max: usize,
    /// A join shares strings, but a later sort copies them. Only queries with a quota pay for watching them.
    watches_strings: bool,
}

impl WatchJoinInputs {
    pub(crate) fn new(size: &BatchSize, query_bytes_max: usize, has_quota: bool) -> Self {
        Self {
            size: size.clone(),
            batch_bytes_max: (query_bytes_max / 2).clamp(8 << 20, 256 << 20),
            watches_strings: has_quota,
        }
    }

    fn watches(&self, ty: &DataType) -> bool {
        *ty == DataType::Binary || (self.watches_strings && *ty == DataType::Utf8View)
    }

    /// `cuts` is for the second input of a nested loop, whose output batches have the size of that input's.
    fn watched(&self, input: &Arc<dyn ExecutionPlan>, cuts: bool) -> Arc<dyn ExecutionPlan> {
        let rule = self.clone();
        Arc::new(WrapperExec::new(input.clone(), move |input, partition, context| {
            rule.execute(input, cuts, partition, context)
        }))
    }

    fn execute(
        &self,
        input: &Arc<dyn ExecutionPlan>,
        cuts: bool,
        partition: usize,
        context: Arc<TaskContext>,
    ) -> Result<SendableRecordBatchStream> {
        let rule = self.clone();
        let pieces = input
            .execute(partition, context)?
            .map(move |batch| batch.and_then(|batch| rule.split(batch, cuts)).map(futures::stream::iter));
        Ok(Box::pin(RecordBatchStreamAdapter::new(input.schema(), pieces.try_flatten())))
    }

    /// Checks the width of a batch and cuts it to the batch size if asked.
    fn split(&self, batch: RecordBatch, cuts: bool) -> Result<Vec<Result<RecordBatch>>> {
        let width: usize =
            batch.columns().iter().filter(|column| self.watches(column.data_type())).filter_map(widest).sum();
        let (rows, fitting) = (self.size.rows, (self.batch_bytes_max / width.max(1)).max(1));
        // The margin bounds the number of restarts.
        if fitting < rows && self.size.next.get_or_init(|| Some(fitting.div_ceil(4))).is_some() {
            return Err(DataFusionError::ResourcesExhausted("The rows of a join are too wide for one batch.".into()));
        }
        if !cuts {
            return Ok(vec![Ok(batch)]);
        }
        let all = batch.num_rows();
        Ok((0..all).step_by(rows).map(|from| Ok(batch.slice(from, rows.min(all - from)))).collect())
    }
}

impl PhysicalOptimizerRule for WatchJoinInputs {
    fn optimize(&self, plan: Arc<dyn ExecutionPlan>, _: &ConfigOptions) -> Result<Arc<dyn ExecutionPlan>> {
        let watch = |plan: Arc<dyn ExecutionPlan>| -> Result<Transformed<Arc<dyn ExecutionPlan>>> {
            let is_loop = plan.is::<CrossJoinExec>() || plan.is::<NestedLoopJoinExec>();
            let is_join = is_loop || plan.is::<HashJoinExec>() || plan.is::<SortMergeJoinExec>();
            let has_copied_column = |input: &Arc<dyn ExecutionPlan>| {
                input.schema().fields().iter().any(|field| self.watches(field.data_type()))
            };
            if !is_join || !plan.children().into_iter().any(has_copied_column) {
                return Ok(Transformed::no(plan));
            }
            let inputs = plan
                .children()
                .into_iter()
                .enumerate()
                .map(|(place, input)| self.watched(input, is_loop && place == 1))
                .collect();
            replace_children_if_necessary(plan, inputs).map(Transformed::yes)
        };
        plan.transform_up(watch).data()
    }

    fn name(&self) -> &str {
        "watch_join_inputs"
    }

    fn schema_check(&self) -> bool {
        true
    }
}

/// Returns the length of a column's longest value.
fn widest(column: &ArrayRef) -> Option<usize> {
    match column.as_binary_opt::<i32>() {
        Some(values) => values.offsets().lengths().max(),
        None => column.as_string_view_opt()?.views().iter().map(|view| *view as u32 as usize).max(),
    }
}
