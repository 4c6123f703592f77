//! FOR loops over queries. The machine iterates over one batch of rows, and then asks for the next.
//!
//! The batches have PostgreSQL's sizes, so a loop that exits early has the same side effects and locks.

use std::sync::Arc;

use cairn_sql_binder::plpgsql::{Shape, VariableId};
use cairn_sql_exec::backend::Backend;
use cairn_sql_exec::execute::on_demand;
use cairn_sql_exec::execute::suspended::PendingRows;
use cairn_sql_exec::failure::Failure;
use cairn_sql_types::{Array, Datum, TypeId};

use crate::interpreter::Driver;

const FIRST_BATCH_ROWS: usize = 10;
const BATCH_ROWS: usize = 50;

/// The query of a running loop.
pub(crate) struct QueryLoop {
    /// The variable with the current batch.
    variable: VariableId,
    shape: Arc<Shape>,
    pending: PendingRows,
    /// The number of EXCEPTION clauses around the loop.
    pub(crate) handler_depth: usize,
}

impl Driver<'_> {
    /// Returns the size of a batch. A body that may commit fetches single rows.
    pub(crate) fn batch_rows(&self, is_first: bool) -> usize {
        match is_first {
            _ if self.may_commit => 1,
            true => FIRST_BATCH_ROWS,
            false => BATCH_ROWS,
        }
    }

    /// Starts a loop over the last statement, which has sent `rows`.
    pub(crate) fn open_loop(&mut self, variable: VariableId, rows: Vec<Vec<Datum>>, shape: Arc<Shape>) {
        let pending = self.frame.result.pending.take();
        let pending = pending.unwrap_or_else(|| PendingRows { rows: rows.into(), ..PendingRows::default() });
        self.loops.push(QueryLoop { variable, shape, pending, handler_depth: self.machine.handler_depth() });
        self.store_batch();
    }

    /// Returns whether the variable is that of the innermost loop.
    pub(crate) fn is_loop(&self, variable: VariableId) -> bool {
        self.loops.last().is_some_and(|innermost| innermost.variable == variable)
    }

    /// Stores a row of NULLs if the loop that has just started has no rows. Returns whether it did.
    pub(crate) fn store_nulls_if_empty(&mut self, row: VariableId) -> bool {
        let Some(QueryLoop { variable, shape, .. }) = self.loops.last() else { return false };
        let is_empty = matches!(&self.machine.values[*variable], Datum::Array(batch) if batch.elements.is_empty());
        if is_empty {
            let shape = shape.clone();
            self.store_row(row, None, &shape);
        }
        is_empty
    }

    /// Stores the next batch of the innermost loop. Returns whether there is one.
    pub(crate) async fn next_batch(&mut self, backend: &mut Backend) -> Result<bool, Failure> {
        let rows = self.batch_rows(false);
        if let Some(innermost) = self.loops.last_mut().filter(|innermost| innermost.pending.more.is_some()) {
            on_demand::fetch(backend, &mut innermost.pending, rows, self.deadline).await?;
            on_demand::end_fetch(backend, self.deadline, &mut *self.frame).await?;
            self.routines.until_check.set(0);
        }
        Ok(self.store_batch())
    }

    fn store_batch(&mut self) -> bool {
        let Some(QueryLoop { variable, shape, pending, .. }) = self.loops.last_mut() else { return false };
        let has_rows = !pending.rows.is_empty();
        let rows = pending.rows.drain(..).map(|row| Datum::record(shape.field_types.clone(), row)).collect();
        let rows = Datum::Array(Arc::new(Array::from_elements(TypeId::RECORD, rows)));
        self.machine.store(*variable, rows, &shape.array());
        has_rows
    }

    /// Computes the remaining rows of all loops, because the transaction may end.
    pub(crate) async fn complete_loops(&mut self, backend: &mut Backend) -> Result<(), Failure> {
        for QueryLoop { pending, .. } in &mut self.loops {
            let mut rows = std::mem::take(&mut pending.rows);
            while pending.more.is_some() {
                on_demand::fetch(backend, pending, usize::MAX, self.deadline).await?;
                on_demand::end_fetch(backend, self.deadline, &mut *self.frame).await?;
                rows.append(&mut pending.rows);
                backend.yield_and_check(self.deadline).await?;
            }
            pending.rows = rows;
        }
        Ok(())
    }
}
