//! A buffer for rows that a statement reads later, which spills to a file.

use std::sync::{Arc, Mutex, PoisonError};
use std::time::Instant;

use cairn_sql_analytics::Spool;
use cairn_sql_binder::tree::OutputColumn;
use cairn_sql_parser::Notice;
use cairn_sql_parser::files::{FileRelation, FileRows};
use cairn_sql_types::kernel::EvalContext;
use cairn_sql_types::{Datum, SqlError, Type};

use crate::backend::Backend;
use crate::execute::sinks::row_bytes;

/// Number of rows per read and per write of the spill file.
const BATCH_ROWS: usize = 4_096;

/// Number of rows at which the buffer spills.
const ROWS_IN_MEMORY: usize = 50_000;

/// Size at which the buffer spills.
const BYTES_IN_MEMORY: usize = 16 << 20;

/// A row buffer that spills to a file.
#[derive(Debug, Default)]
pub struct RowBuffer {
    /// The earliest rows, if the buffer has spilled.
    spool: Option<Arc<Mutex<Spool>>>,
    spooled: usize,
    rows: Vec<Vec<Datum>>,
    /// The size of `rows`.
    bytes: usize,
}

impl RowBuffer {
    /// Returns the number of rows.
    pub fn count(&self) -> usize {
        self.spooled + self.rows.len()
    }

    /// Returns all rows, unless some have spilled.
    pub fn in_memory(&self) -> Option<&[Vec<Datum>]> {
        self.spool.is_none().then_some(&self.rows[..])
    }

    /// Appends rows, and spills them if the buffer is full.
    pub async fn add(
        &mut self,
        rows: Vec<Vec<Datum>>,
        backend: &Backend,
        deadline: Option<Instant>,
    ) -> Result<(), SqlError> {
        self.bytes += rows.iter().map(|row| row_bytes(row)).sum::<usize>();
        self.rows.extend(rows);
        if self.rows.len() < ROWS_IN_MEMORY && self.bytes < BYTES_IN_MEMORY {
            return Ok(());
        }
        let analytics = &backend.core.analytics;
        let spool = self.spool.get_or_insert_with(|| Arc::new(Mutex::new(analytics.spool()))).clone();
        self.bytes = 0;
        self.spooled += self.rows.len();
        let mut rows = std::mem::take(&mut self.rows).into_iter();
        let write = move || {
            let mut spool = spool.lock().unwrap_or_else(PoisonError::into_inner);
            while rows.len() > 0 {
                spool.push(rows.by_ref().take(BATCH_ROWS).collect())?;
            }
            Ok(())
        };
        backend.interruptible(deadline, analytics.compute(write)).await??
    }

    /// Returns a batch of rows starting at `first`, which is empty at the end. May block on file I/O.
    pub fn batch_at(&self, first: usize) -> Result<Vec<Vec<Datum>>, SqlError> {
        match &self.spool {
            Some(spool) if first < self.spooled => {
                let rows = spool.lock().unwrap_or_else(PoisonError::into_inner).get(first, BATCH_ROWS)?;
                rows.ok_or_else(|| SqlError::internal("spilled rows are missing from the spill file"))
            }
            _ => Ok(self.rows[first - self.spooled..].iter().take(BATCH_ROWS).cloned().collect()),
        }
    }
}

/// A query's buffered result, as a relation that another query can scan.
#[doc(hidden)]
#[derive(Debug)]
pub struct BufferedResult {
    name: &'static str,
    columns: Vec<(Arc<str>, Type)>,
    pub(crate) rows: RowBuffer,
}

impl BufferedResult {
    /// Creates a relation that EXPLAIN shows under `name`.
    pub fn new(name: &'static str, columns: &[OutputColumn], rows: RowBuffer) -> Self {
        Self { name, columns: columns.iter().map(|column| (column.name.clone(), column.ty)).collect(), rows }
    }
}

impl FileRelation for BufferedResult {
    fn function(&self) -> &'static str {
        self.name
    }

    fn columns(&self) -> &[(Arc<str>, Type)] {
        &self.columns
    }

    fn rows_about(&self) -> usize {
        self.rows.count()
    }

    fn notices(&self) -> &[Notice] {
        &[]
    }

    fn open(self: Arc<Self>, _: &[usize], _: &EvalContext<'_>) -> Result<Box<dyn FileRows>, SqlError> {
        Ok(Box::new(ResultReader { result: self, position: 0 }))
    }
}

struct ResultReader {
    result: Arc<BufferedResult>,
    position: usize,
}

impl FileRows for ResultReader {
    fn next(
        &mut self,
        _: &EvalContext<'_>,
        check: &dyn Fn() -> Result<(), SqlError>,
    ) -> Result<Option<Vec<Vec<Datum>>>, SqlError> {
        check()?;
        let rows = self.result.rows.batch_at(self.position)?;
        self.position += rows.len();
        Ok((!rows.is_empty()).then_some(rows))
    }
}
