//! Filters that joins hand to the leaves while they run: once a join has read its smaller side, it knows which keys can have a match.
//!
//! A leaf may use such a filter or not; the join looks at every row again. So it is asked only where it spares reading the other columns.

use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::sync::{Arc, OnceLock};

use cairn_sql_types::SqlError;
use datafusion::arrow::array::{ArrayRef, AsArray, RecordBatch, RecordBatchOptions};
use datafusion::arrow::buffer::BooleanBuffer;
use datafusion::arrow::datatypes::SchemaRef;
use datafusion::physical_expr::PhysicalExpr;
use datafusion::physical_expr::expressions::Literal;
use datafusion::physical_expr::utils::{collect_columns, reassign_expr_columns};
use datafusion::physical_expr_common::physical_expr::snapshot_physical_expr;

use super::sieve::{Sieve, Span};
use crate::columns::where_valid;
use crate::context::Run;
use crate::error;

/// Fewer rows say nothing about a filter's worth.
const ROWS_MIN: usize = 1024;
/// A sieve is made when the filter has been asked about so many rows for each of its numbers: at worst that adds a half to the work.
const ROWS_PER_NUMBER: usize = 2;

/// One of them.
#[derive(Clone, Debug)]
pub(super) struct Offered {
    filter: Arc<dyn PhysicalExpr>,
    /// A join says it once.
    said: Arc<OnceLock<Said>>,
}

/// A filter whose join has read its smaller side.
#[derive(Debug)]
struct Said {
    /// Over the leaf's columns at `places`, whose schema is this.
    filter: Arc<dyn PhysicalExpr>,
    places: Vec<usize>,
    schema: SchemaRef,
    /// Nearly all rows passed: it costs more than it spares.
    is_idle: AtomicBool,
    /// Rows that it was asked about without a sieve.
    asked: AtomicUsize,
    span: Option<Span>,
    sieve: OnceLock<Sieve>,
}

impl Offered {
    pub(super) fn new(filter: Arc<dyn PhysicalExpr>) -> Self {
        Self { filter, said: Arc::default() }
    }

    pub(super) fn filter(&self) -> &Arc<dyn PhysicalExpr> {
        &self.filter
    }

    /// Keeps the rows that can have a match. `column` gives a column of the leaf's output for these rows.
    pub(super) fn retain(
        &self,
        schema: &SchemaRef,
        rows: &mut Vec<u32>,
        column: impl Fn(usize, &[u32]) -> Result<ArrayRef, SqlError>,
        run: &Run,
    ) -> Result<(), SqlError> {
        let Some(said) = self.said(schema)? else { return Ok(()) };
        if rows.is_empty() || said.is_idle.load(Ordering::Relaxed) {
            return Ok(());
        }
        let arrays = said.places.iter().map(|place| column(*place, rows)).collect::<Result<Vec<_>, _>>()?;
        let before = rows.len();
        let passed = match said.sieve.get() {
            Some(sieve) => sieve.test(&arrays[0]),
            None => said.test(arrays, before)?,
        };
        *rows = passed.set_indices().map(|row| rows[row]).collect();
        if before >= ROWS_MIN && rows.len() > before / 4 * 3 {
            said.is_idle.store(true, Ordering::Relaxed);
            return Ok(());
        }
        said.count(before, run)
    }

    /// `None`: it says nothing yet.
    fn said(&self, schema: &SchemaRef) -> Result<Option<&Said>, SqlError> {
        if let Some(said) = self.said.get() {
            return Ok(Some(said));
        }
        let filter = snapshot_physical_expr(self.filter.clone()).map_err(error::unwrap)?;
        if filter.is::<Literal>() {
            return Ok(None);
        }
        let said = Said::new(filter, schema)?;
        Ok(Some(self.said.get_or_init(|| said)))
    }
}

impl Said {
    fn new(filter: Arc<dyn PhysicalExpr>, schema: &SchemaRef) -> Result<Self, SqlError> {
        let mut places: Vec<usize> = collect_columns(&filter).iter().map(|column| column.index()).collect();
        places.sort_unstable();
        places.dedup();
        let schema = Arc::new(schema.project(&places).map_err(|error| error::unwrap(error.into()))?);
        let filter = reassign_expr_columns(filter, &schema).map_err(error::unwrap)?;
        let span = Span::of(&filter).filter(|_| places.len() == 1);
        Ok(Self { filter, places, schema, is_idle: false.into(), asked: 0.into(), span, sieve: OnceLock::new() })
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

    /// It has been asked about so many more rows. The thread with whose rows a sieve begins to pay makes it; others go on without.
    fn count(&self, rows: usize, run: &Run) -> Result<(), SqlError> {
        let Some(span) = self.span.as_ref().filter(|_| self.sieve.get().is_none()) else { return Ok(()) };
        let before = self.asked.fetch_add(rows, Ordering::Relaxed);
        if (before..before + rows).contains(&(span.len() * ROWS_PER_NUMBER)) {
            let sieve = span.sieve(|numbers| {
                run.between_batches()?;
                let rows = numbers.len();
                self.test(vec![numbers], rows)
            })?;
            self.sieve.get_or_init(|| sieve);
        }
        Ok(())
    }
}
