//! The result of a past query inside another statement. It streams into a buffer that spills, so it may have any size.

use std::sync::Arc;
use std::time::Instant;

use cairn_sql_parser::Notice;
use cairn_sql_parser::files::{FileRelation, FileRows};
use cairn_sql_types::kernel::EvalContext;
use cairn_sql_types::{Datum, SqlError, Type};

use crate::backend::Backend;
use crate::execute::row_buffer::RowBuffer;
use crate::execute::select;
use crate::failure::Failure;
use crate::plan::prepared::Prepared;

/// The number of values up to which a result becomes constants, which need no other thread.
const CONSTANTS_MAX: usize = 10_000;

#[derive(Debug)]
pub(super) struct PastRows {
    columns: Vec<(Arc<str>, Type)>,
    rows: RowBuffer,
}

impl PastRows {
    /// Runs a query to its end.
    pub(super) async fn read(
        backend: &mut Backend,
        query: &Prepared,
        params: &[Datum],
        deadline: Option<Instant>,
    ) -> Result<Self, Failure> {
        let mut rows = RowBuffer::default();
        if let Some(pending) = select::collect_on_core(backend, query, params, deadline).await? {
            rows.add(pending.rows.into(), backend, deadline).await?;
        } else {
            let mut running = select::start_analytics(backend, query, params, deadline).await?;
            while let Some(batch) = backend.interruptible(deadline, running.rows.next()).await? {
                rows.add(batch?, backend, deadline).await?;
            }
            select::finish_query(backend, &running);
        }
        let columns = query.columns().unwrap_or(&[]).iter().map(|column| (column.name.clone(), column.ty));
        Ok(Self { columns: columns.collect(), rows })
    }

    /// Returns the rows of a small result.
    pub(super) fn constants(&self) -> Option<&[Vec<Datum>]> {
        self.rows.in_memory().filter(|rows| rows.len() * self.columns.len() <= CONSTANTS_MAX)
    }
}

impl FileRelation for PastRows {
    fn function(&self) -> &'static str {
        "past rows"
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
        Ok(Box::new(Scan { result: self, position: 0 }))
    }
}

struct Scan {
    result: Arc<PastRows>,
    position: usize,
}

impl FileRows for Scan {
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
