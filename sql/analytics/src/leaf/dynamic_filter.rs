//! Dynamic filters: once a hash join has read its build side, it passes a filter on the join keys to the probe-side
//! scan.
//!
//! Applying the filter is optional, because the join checks every row. The scan applies it only while it saves decoding
//! the other columns.
//!
//! The filter passes the operators between the join and the scan, including security barriers. A scan therefore takes
//! none whose keys can fail: it would compute them for rows that a policy or a condition removes later.

use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::sync::{Arc, OnceLock};

use cairn_sql_types::SqlError;
use datafusion::arrow::array::{ArrayRef, AsArray, RecordBatch, RecordBatchOptions};
use datafusion::arrow::buffer::BooleanBuffer;
use datafusion::arrow::datatypes::SchemaRef;
use datafusion::common::tree_node::TreeNode;
use datafusion::physical_expr::expressions::Literal;
use datafusion::physical_expr::utils::{collect_columns, reassign_expr_columns};
use datafusion::physical_expr::{PhysicalExpr, ScalarFunctionExpr};
use datafusion::physical_expr_common::physical_expr::snapshot_physical_expr;

use super::bitmap::{KeyBitmap, KeySpan};
use crate::columns::where_valid;
use crate::context::Run;
use crate::error;
use crate::function::Eval;

/// Minimum batch size for judging a filter's selectivity.
const ROWS_MIN: usize = 1024;
/// The bitmap is built once the filter has tested this many rows per value of its key range, which adds at most 50% to
/// the work.
const ROWS_PER_NUMBER: usize = 2;

/// A dynamic filter that a join has pushed into a scan.
#[derive(Clone, Debug)]
pub(super) struct DynamicFilter {
    filter: Arc<dyn PhysicalExpr>,
    /// Set once the join has computed the filter.
    ready: Arc<OnceLock<ReadyFilter>>,
}

/// A dynamic filter whose join has read its build side.
#[derive(Debug)]
struct ReadyFilter {
    /// The filter, on the output columns at `places`, which `schema` describes.
    filter: Arc<dyn PhysicalExpr>,
    places: Vec<usize>,
    schema: SchemaRef,
    /// Set if most rows passed, so that the filter costs more than it saves.
    is_disabled: AtomicBool,
    /// The number of rows tested without a bitmap.
    tested_rows: AtomicUsize,
    span: Option<KeySpan>,
    bitmap: OnceLock<KeyBitmap>,
}

impl DynamicFilter {
    /// Returns `None` if a key of the filter can fail.
    pub(super) fn new(filter: &Arc<dyn PhysicalExpr>) -> Option<Self> {
        let can_fail = |part: &Arc<dyn PhysicalExpr>| {
            let call = part.downcast_ref::<ScalarFunctionExpr>();
            let eval = call.and_then(|call| call.fun().inner().downcast_ref::<Eval>());
            Ok(eval.is_some_and(|eval| eval.tree.can_fail()))
        };
        matches!(filter.exists(can_fail), Ok(false)).then(|| Self { filter: filter.clone(), ready: Arc::default() })
    }

    pub(super) fn filter(&self) -> &Arc<dyn PhysicalExpr> {
        &self.filter
    }

    /// Keeps the rows that can have a match. `column` decodes an output column for the given rows.
    pub(super) fn retain(
        &self,
        schema: &SchemaRef,
        rows: &mut Vec<u32>,
        column: impl Fn(usize, &[u32]) -> Result<ArrayRef, SqlError>,
        run: &Run,
    ) -> Result<(), SqlError> {
        let Some(ready) = self.ready(schema)? else { return Ok(()) };
        if rows.is_empty() || ready.is_disabled.load(Ordering::Relaxed) {
            return Ok(());
        }
        let arrays = ready.places.iter().map(|place| column(*place, rows)).collect::<Result<Vec<_>, _>>()?;
        let before = rows.len();
        let passed = match ready.bitmap.get() {
            Some(bitmap) => bitmap.test(&arrays[0]),
            None => ready.test(arrays, before)?,
        };
        *rows = passed.set_indices().map(|row| rows[row]).collect();
        if before >= ROWS_MIN && rows.len() > before / 4 * 3 {
            ready.is_disabled.store(true, Ordering::Relaxed);
            return Ok(());
        }
        ready.count(before, run)
    }

    /// Returns the filter, or `None` if the join has not computed it yet.
    fn ready(&self, schema: &SchemaRef) -> Result<Option<&ReadyFilter>, SqlError> {
        if let Some(ready) = self.ready.get() {
            return Ok(Some(ready));
        }
        let filter = snapshot_physical_expr(self.filter.clone()).map_err(error::unwrap)?;
        if filter.is::<Literal>() {
            return Ok(None);
        }
        let ready = ReadyFilter::new(filter, schema)?;
        Ok(Some(self.ready.get_or_init(|| ready)))
    }
}

impl ReadyFilter {
    fn new(filter: Arc<dyn PhysicalExpr>, schema: &SchemaRef) -> Result<Self, SqlError> {
        let mut places: Vec<usize> = collect_columns(&filter).iter().map(|column| column.index()).collect();
        places.sort_unstable();
        places.dedup();
        let schema = Arc::new(schema.project(&places).map_err(|error| error::unwrap(error.into()))?);
        let filter = reassign_expr_columns(filter, &schema).map_err(error::unwrap)?;
        let span = KeySpan::of(&filter).filter(|_| places.len() == 1);
        Ok(Self {
            filter,
            places,
            schema,
            is_disabled: false.into(),
            tested_rows: 0.into(),
            span,
            bitmap: OnceLock::new(),
        })
    }

    fn test(&self, arrays: Vec<ArrayRef>, rows: usize) -> Result<BooleanBuffer, SqlError> {
        let options = RecordBatchOptions::new().with_row_count(Some(rows));
        let passed = RecordBatch::try_new_with_options(self.schema.clone(), arrays, &options)
            .map_err(Into::into)
            .and_then(|batch| self.filter.evaluate(&batch)?.into_array(rows))
            .map_err(error::unwrap)?;
        let passed = passed.as_boolean();
        Ok(where_valid(passed.values(), passed))
    }

    /// Counts tested rows. The thread that crosses the threshold builds the bitmap, while the others continue without
    /// it.
    fn count(&self, rows: usize, run: &Run) -> Result<(), SqlError> {
        let Some(span) = self.span.as_ref().filter(|_| self.bitmap.get().is_none()) else { return Ok(()) };
        let before = self.tested_rows.fetch_add(rows, Ordering::Relaxed);
        if (before..before + rows).contains(&(span.len() * ROWS_PER_NUMBER)) {
            let bitmap = span.bitmap(|numbers| {
                run.between_batches()?;
                let rows = numbers.len();
                self.test(vec![numbers], rows)
            })?;
            self.bitmap.get_or_init(|| bitmap);
        }
        Ok(())
    }
}
