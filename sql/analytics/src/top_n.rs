//! Early filtering for `ORDER BY ... LIMIT n`.
//!
//! Each thread remembers the `n` best values of the first sort key that it has seen, and drops the rows that are
//! strictly worse than all of them. The sort above still decides the result, but receives few rows. If the key is a
//! column of a table, the scan filters before it decodes the other columns.

use std::sync::Arc;

use cairn_sql_types::TypeId;
use cairn_sql_types::compare::unpadded;
use datafusion::arrow::array::{Array, ArrayRef, AsArray, BooleanArray, RecordBatch};
use datafusion::arrow::buffer::BooleanBuffer;
use datafusion::arrow::compute::{SortOptions, filter_record_batch};
use datafusion::common::Result;
use datafusion::common::config::ConfigOptions;
use datafusion::common::tree_node::{Transformed, TransformedResult, TreeNode};
use datafusion::execution::TaskContext;
use datafusion::physical_expr::expressions::Column;
use datafusion::physical_expr::{PhysicalExpr, ScalarFunctionExpr};
use datafusion::physical_expr_common::physical_expr::is_volatile;
use datafusion::physical_optimizer::PhysicalOptimizerRule;
use datafusion::physical_plan::projection::ProjectionExec;
use datafusion::physical_plan::sorts::sort::SortExec;
use datafusion::physical_plan::stream::RecordBatchStreamAdapter;
use datafusion::physical_plan::{ExecutionPlan, SendableRecordBatchStream, replace_children_if_necessary};
use futures::StreamExt;

use crate::function::SortableKey;
use crate::leaf::LeafExec;
use crate::sort::prefix;
use crate::sortable::ordinals;
use crate::wrapper::WrapperExec;

/// Sorts with a larger limit are not filtered.
const ROWS_MAX: usize = 100_000;

/// The optimizer rule that adds the filter below each sort with a limit.
#[derive(Debug)]
pub(crate) struct FilterTopN;

impl PhysicalOptimizerRule for FilterTopN {
    fn optimize(&self, plan: Arc<dyn ExecutionPlan>, _: &ConfigOptions) -> Result<Arc<dyn ExecutionPlan>> {
        let filtered = |plan: Arc<dyn ExecutionPlan>| -> Result<Transformed<Arc<dyn ExecutionPlan>>> {
            let Some(sort) = plan.downcast_ref::<SortExec>() else { return Ok(Transformed::no(plan)) };
            let Some(top) = TopN::of(sort) else { return Ok(Transformed::no(plan)) };
            let input: Arc<dyn ExecutionPlan> = match in_scan(sort.input(), top.clone())? {
                Some(input) => input,
                None => Arc::new(WrapperExec::new(sort.input().clone(), move |input, partition, context| {
                    top.clone().filtered(input, partition, context)
                })),
            };
            replace_children_if_necessary(plan, vec![input]).map(Transformed::yes)
        };
        plan.transform_up(filtered).data()
    }

    fn name(&self) -> &str {
        "filter_top_n"
    }

    fn schema_check(&self) -> bool {
        true
    }
}

/// Moves the filter into the scan, if only projections lie between and the key is one of its columns.
fn in_scan(plan: &Arc<dyn ExecutionPlan>, top: TopN) -> Result<Option<Arc<dyn ExecutionPlan>>> {
    if let Some(leaf) = plan.downcast_ref::<LeafExec>() {
        return Ok(leaf.with_top(top).map(|leaf| Arc::new(leaf) as _));
    }
    let Some(projection) = plan.downcast_ref::<ProjectionExec>() else { return Ok(None) };
    let is_repeatable = !projection.expr().iter().any(|output| is_volatile(&output.expr));
    let Some(column) = projection.expr()[top.column].expr.downcast_ref::<Column>().filter(|_| is_repeatable) else {
        return Ok(None);
    };
    let below = in_scan(projection.input(), TopN { column: column.index(), ..top })?;
    below.map(|below| replace_children_if_necessary(plan.clone(), vec![below])).transpose()
}

/// The filter of one thread.
#[derive(Clone, Debug)]
pub(crate) struct TopN {
    /// The position of the first sort key in the input.
    pub(crate) column: usize,
    /// The key's type, or `None` if its Arrow representation has the right order.
    ty: Option<TypeId>,
    options: SortOptions,
    limit: usize,
    /// The codes of at most `limit` rows. A better row never has a greater code.
    best: Vec<i64>,
    /// The greatest code in `best`, once it is full.
    worst: i64,
    /// The scale of numeric codes. Batches with another scale are not filtered.
    scale: Option<u8>,
}

impl TopN {
    fn of(sort: &SortExec) -> Option<Self> {
        let (key, limit) = (sort.expr().first(), sort.fetch().filter(|limit| (1..=ROWS_MAX).contains(limit))?);
        let (value, ty): (&Arc<dyn PhysicalExpr>, _) = match key.expr.downcast_ref::<ScalarFunctionExpr>() {
            Some(call) => (call.args().first()?, Some(call.fun().inner().downcast_ref::<SortableKey>()?.ty)),
            None => (&key.expr, None),
        };
        let column = value.downcast_ref::<Column>()?.index();
        matches!(ty, None | Some(TypeId::NUMERIC | TypeId::FLOAT4 | TypeId::FLOAT8 | TypeId::BPCHAR)).then(|| Self {
            column,
            ty,
            options: key.options,
            limit,
            best: Vec::new(),
            worst: i64::MAX,
            scale: None,
        })
    }

    /// Returns the rows that may be among the best, or `None` if all may be.
    pub(crate) fn candidates(&mut self, keys: &ArrayRef) -> Option<BooleanBuffer> {
        let codes = self.codes(keys)?;
        let worst = self.worst;
        let kept = self.best.len();
        self.best.extend(codes.iter().filter(|code| **code < worst));
        if self.best.len() > kept && self.best.len() >= self.limit {
            self.worst = *self.best.select_nth_unstable(self.limit - 1).1;
            self.best.truncate(self.limit);
        }
        Some(BooleanBuffer::collect_bool(codes.len(), |row| codes[row] <= self.worst))
    }

    fn codes(&mut self, keys: &ArrayRef) -> Option<Vec<i64>> {
        let flip = if self.options.descending { -1 } else { 0 };
        let mut codes: Vec<i64> = match keys.as_string_view_opt() {
            Some(texts) => {
                let text = |row| if self.ty.is_some() { unpadded(texts.value(row)) } else { texts.value(row) };
                (0..texts.len()).map(|row| prefix(text(row)) ^ flip).collect()
            }
            None if keys.null_count() == keys.len() => vec![0; keys.len()],
            None => {
                let (values, scale) = ordinals(keys, self.ty.unwrap_or(TypeId::INT8))?;
                (*self.scale.get_or_insert(scale) == scale)
                    .then(|| values.iter().map(|value| value ^ flip).collect())?
            }
        };
        if let Some(nulls) = keys.nulls() {
            let null = if self.options.nulls_first { i64::MIN } else { i64::MAX };
            codes.iter_mut().zip(nulls).filter(|(_, is_valid)| !is_valid).for_each(|(code, _)| *code = null);
        }
        Some(codes)
    }

    fn filtered(
        mut self,
        input: &Arc<dyn ExecutionPlan>,
        partition: usize,
        context: Arc<TaskContext>,
    ) -> Result<SendableRecordBatchStream> {
        let batches = input.execute(partition, context)?.map(move |batch| -> Result<RecordBatch> {
            let batch = batch?;
            match self.candidates(batch.column(self.column)) {
                Some(kept) => Ok(filter_record_batch(&batch, &BooleanArray::new(kept, None))?),
                None => Ok(batch),
            }
        });
        Ok(Box::pin(RecordBatchStreamAdapter::new(input.schema(), batches)))
    }
}
