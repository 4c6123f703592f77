//! Fetched rows of a remote table, exposed as a relation. Large results spill to a file.

use std::sync::{Arc, Mutex, PoisonError};
use std::time::Instant;

use cairn_sql_analytics::Spool;
use cairn_sql_binder::ROW_ID_TYPE;
use cairn_sql_binder::tree::ROW_ID_COLUMN;
use cairn_sql_catalog::schema::Table;
use cairn_sql_exec::backend::Backend;
use cairn_sql_parser::Notice;
use cairn_sql_parser::files::{FileRelation, FileRows};
use cairn_sql_types::kernel::EvalContext;
use cairn_sql_types::{Datum, SqlError, Type};

/// Number of rows per read and per write of the spill file.
const BATCH_ROWS: usize = 4_096;

/// Number of rows at which the buffer spills.
const ROWS_IN_MEMORY: usize = 50_000;

/// A row buffer that spills to a file.
#[derive(Debug, Default)]
pub(crate) struct RowBuffer {
    /// The earliest rows, if the buffer has spilled.
    spool: Option<Arc<Mutex<Spool>>>,
    spooled: usize,
    rows: Vec<Vec<Datum>>,
}

impl RowBuffer {
    /// Appends rows, and spills them if the buffer is full.
    pub(crate) async fn add(
        &mut self,
        rows: Vec<Vec<Datum>>,
        backend: &Backend,
        deadline: Option<Instant>,
    ) -> Result<(), SqlError> {
        self.rows.extend(rows);
        if self.rows.len() < ROWS_IN_MEMORY {
            return Ok(());
        }
        let analytics = &backend.core.analytics;
        let spool = self.spool.get_or_insert_with(|| Arc::new(Mutex::new(analytics.spool()))).clone();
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
    pub(crate) fn batch_at(&self, first: usize) -> Result<Vec<Vec<Datum>>, SqlError> {
        match &self.spool {
            Some(spool) if first < self.spooled => {
                let rows = spool.lock().unwrap_or_else(PoisonError::into_inner).get(first, BATCH_ROWS)?;
                rows.ok_or_else(|| SqlError::internal("spilled rows are missing from the spill file"))
            }
            _ => Ok(self.rows[first - self.spooled..].iter().take(BATCH_ROWS).cloned().collect()),
        }
    }
}

/// The fetched rows of a table, with a subset of its columns.
#[derive(Debug)]
pub(crate) struct FetchedRows {
    /// All columns of the table, followed by its hidden row id.
    columns: Vec<(Arc<str>, Type)>,
    /// The positions in `columns` of the fetched values.
    read: Vec<usize>,
    rows: RowBuffer,
}

impl FetchedRows {
    /// Creates the relation for rows that contain the columns `read`.
    pub(crate) fn new(table: &Table, read: &[usize], rows: RowBuffer) -> Self {
        let own = table.columns.iter().map(|column| (column.name.clone(), column.ty));
        let columns = own.chain([("ctid".into(), ROW_ID_TYPE)]).collect();
        let place = |column: &usize| if *column == ROW_ID_COLUMN { table.columns.len() } else { *column };
        Self { columns, read: read.iter().map(place).collect(), rows }
    }

    /// Returns the values of a column, if it was fetched and no row has spilled.
    pub(crate) fn values(&self, column: usize) -> Option<impl Iterator<Item = &Datum>> {
        let place = self.read.iter().position(|read| *read == column).filter(|_| self.rows.spool.is_none())?;
        Some(self.rows.rows.iter().map(move |row| &row[place]))
    }
}

impl FileRelation for FetchedRows {
    fn function(&self) -> &'static str {
        "remote rows"
    }

    fn columns(&self) -> &[(Arc<str>, Type)] {
        &self.columns
    }

    fn rows_about(&self) -> usize {
        self.rows.spooled + self.rows.rows.len()
    }

    fn notices(&self) -> &[Notice] {
        &[]
    }

    fn open(self: Arc<Self>, _: &[usize], _: &EvalContext<'_>) -> Result<Box<dyn FileRows>, SqlError> {
        Ok(Box::new(FetchedRowsReader { fetched: self, at: 0 }))
    }
}

struct FetchedRowsReader {
    fetched: Arc<FetchedRows>,
    at: usize,
}

impl FileRows for FetchedRowsReader {
    fn next(
        &mut self,
        _: &EvalContext<'_>,
        _: &dyn Fn() -> Result<(), SqlError>,
    ) -> Result<Option<Vec<Vec<Datum>>>, SqlError> {
        let FetchedRows { columns, read, rows } = &*self.fetched;
        let rows = rows.batch_at(self.at)?;
        self.at += rows.len();
        let whole = |row: Vec<Datum>| {
            let mut whole = vec![Datum::Null; columns.len()];
            read.iter().zip(row).for_each(|(column, value)| whole[*column] = value);
            whole
        };
        Ok((!rows.is_empty()).then(|| rows.into_iter().map(whole).collect()))
    }
}
