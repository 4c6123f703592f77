//! Rows of a table that have come from elsewhere, as a relation.

use std::sync::Arc;

use cairn_sql_catalog::schema::Table;
use cairn_sql_types::kernel::EvalContext;
use cairn_sql_types::{Datum, SqlError, Type};

use crate::files::{FileRelation, FileRows};
use crate::notice::Notice;

/// Rows that are read at a time.
const ROWS_AT_ONCE: usize = 4_096;

/// The rows, with some of the table's columns.
#[derive(Debug)]
pub struct Fetched {
    columns: Vec<(Arc<str>, Type)>,
    /// Which columns they have.
    read: Vec<usize>,
    rows: Vec<Vec<Datum>>,
}

impl Fetched {
    /// Rows of a table that have these columns.
    #[must_use]
    pub fn new(table: &Table, read: Vec<usize>, rows: Vec<Vec<Datum>>) -> Self {
        let columns = table.columns.iter().map(|column| (column.name.clone(), column.ty)).collect();
        Self { columns, read, rows }
    }

    /// The values of a column, if it is there.
    pub fn values(&self, column: usize) -> Option<impl Iterator<Item = &Datum>> {
        let place = self.read.iter().position(|read| *read == column)?;
        Some(self.rows.iter().map(move |row| &row[place]))
    }
}

impl FileRelation for Fetched {
    fn function(&self) -> &'static str {
        "other clusters"
    }

    fn columns(&self) -> &[(Arc<str>, Type)] {
        &self.columns
    }

    fn rows_about(&self) -> usize {
        self.rows.len()
    }

    fn notices(&self) -> &[Notice] {
        &[]
    }

    fn open(self: Arc<Self>, _: &[usize], _: &EvalContext<'_>) -> Result<Box<dyn FileRows>, SqlError> {
        Ok(Box::new(Reading { fetched: self, at: 0 }))
    }
}

struct Reading {
    fetched: Arc<Fetched>,
    at: usize,
}

impl FileRows for Reading {
    fn next(
        &mut self,
        _: &EvalContext<'_>,
        _: &dyn Fn() -> Result<(), SqlError>,
    ) -> Result<Option<Vec<Vec<Datum>>>, SqlError> {
        let Fetched { columns, read, rows } = &*self.fetched;
        let rows = &rows[self.at..rows.len().min(self.at + ROWS_AT_ONCE)];
        self.at += rows.len();
        let whole = |row: &Vec<Datum>| {
            let mut whole = vec![Datum::Null; columns.len()];
            read.iter().zip(row).for_each(|(column, value)| whole[*column] = value.clone());
            whole
        };
        Ok((!rows.is_empty()).then(|| rows.iter().map(whole).collect()))
    }
}
