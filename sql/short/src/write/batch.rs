//! Writes in batches: many rows are read and evaluated first, and then written in one step.
//!
//! This is possible if nothing can observe the order of reads and writes: the write has no triggers, and its input has no
//! side effects. If the step must wait, it is undone and the batch continues row by row, so no row is written more than
//! twice.

use cairn_sql_catalog::cumulative::RelationCounter;
use cairn_sql_catalog::trigger::Event;
use cairn_sql_types::{Datum, SqlError};

use super::change::Change;
use super::operator::WritePlan;
use super::row_writer::{CREDIT_UNITS, RowWriter, STEP_UNITS};
use crate::api::Stop;
use crate::eval::Source;
use crate::exec::evaluator::Evaluator;
use crate::exec::register::bytes_of;
use crate::exec::{Context, Operator};

/// The rows and index entries of one batch. The step cannot yield, so it must be much shorter than a time slice.
const ENTRIES_MAX: usize = 256;

/// The bytes of rows after which a batch is full.
const BYTES_MAX: usize = 32 << 10;

/// The rows that have been read ahead.
#[derive(Default)]
pub(super) struct Batch {
    /// The first `len` are the batch. The others keep their memory for the next one.
    rows: Vec<Row>,
    len: usize,
    bytes: usize,
    /// The number of rows that have been written or skipped.
    done: usize,
    /// The number of written rows that the operator has not yet returned.
    unreported: usize,
    stage: Stage,
    /// How the input has ended. An error waits for the preceding rows, whose own errors come first.
    end: Option<Result<(), SqlError>>,
}

#[derive(Default)]
struct Row {
    /// The row to insert.
    values: Vec<Datum>,
    /// The update or deletion, and the stored row if the scan has read it.
    change: Option<Change>,
    old: Vec<u8>,
}

#[derive(Clone, Copy, Default, PartialEq, Eq)]
enum Stage {
    #[default]
    Fetch,
    Evaluate,
    WriteAll,
    WriteEach,
}

impl Batch {
    /// Returns `true` once for each written row, and `false` at the end.
    #[inline]
    pub(super) fn next(
        &mut self,
        plan: &WritePlan,
        input: &mut dyn Operator,
        values: &mut Evaluator,
        writer: &mut RowWriter,
        cx: &mut Context<'_, '_>,
    ) -> Result<bool, Stop> {
        while self.unreported == 0 {
            match self.stage {
                Stage::Fetch | Stage::Evaluate => {
                    if let Some(end) = &self.end {
                        return Ok(end.clone().map(|()| false)?);
                    }
                    match self.fill(plan, input, values, cx) {
                        Err(Stop::Error(error)) => self.end = Some(Err(error)),
                        filled => filled?,
                    }
                    self.stage = if self.len > 1 { Stage::WriteAll } else { Stage::WriteEach };
                }
                Stage::WriteAll => self.write_all(plan, writer, cx)?,
                Stage::WriteEach if self.done < self.len => {
                    let Row { values, change, .. } = &mut self.rows[self.done];
                    let is_written = match change {
                        Some(change) => writer.change(change, cx)?,
                        None => writer.insert(values, cx).map(|_| true)?,
                    };
                    (self.done, self.unreported) = (self.done + 1, usize::from(is_written));
                }
                Stage::WriteEach => (self.len, self.bytes, self.done, self.stage) = (0, 0, 0, Stage::Fetch),
            }
        }
        self.unreported -= 1;
        Ok(true)
    }

    /// Reads and evaluates rows until the batch is full or the input ends.
    fn fill(
        &mut self,
        plan: &WritePlan,
        input: &mut dyn Operator,
        evaluator: &mut Evaluator,
        cx: &mut Context<'_, '_>,
    ) -> Result<(), Stop> {
        let (action, rows_max) = (&plan.actions[0], ENTRIES_MAX / (1 + plan.schema.tables[0].shape.indexes.len()));
        while self.len < rows_max.max(1) && self.bytes < BYTES_MAX {
            if self.stage == Stage::Fetch && !input.next(cx)? {
                self.end = Some(Ok(()));
                break;
            }
            self.stage = Stage::Evaluate;
            let values = evaluator.values(cx)?;
            self.stage = Stage::Fetch;
            if self.len == self.rows.len() {
                self.rows.push(Row::default());
            }
            let row = &mut self.rows[self.len];
            self.bytes += bytes_of(values);
            if action.event == Event::Insert {
                plan.take_new_row(action, values, &mut row.values);
            } else {
                plan.begin_change(action, values, &mut row.change, cx)?;
                row.old.clear();
                if let Some(Source::Row { row: old, .. }) = plan.scanned.map(|at| cx.state.registers[at].source()) {
                    row.old.extend_from_slice(old);
                }
                self.bytes += row.old.len();
            }
            self.len += 1;
            // Otherwise reading ahead would count as a scan that writes nothing, and could make the statement escalate.
            cx.work.allow(CREDIT_UNITS);
        }
        Ok(())
    }

    /// Writes the rows in one step, up to the first that needs more care.
    fn write_all(&mut self, plan: &WritePlan, writer: &mut RowWriter, cx: &mut Context<'_, '_>) -> Result<(), Stop> {
        let (rows, stage, view) = (&mut self.rows[..self.len], &mut self.stage, cx.state.view);
        let (shape, read_at) = (&plan.schema.tables[0].shape, writer.input_snapshot);
        let written = writer.step(cx, |plan, writer, buffers| {
            // A pause before this point has not used the attempt.
            *stage = Stage::WriteEach;
            for (at, Row { values, change, old }) in rows.iter_mut().enumerate() {
                let Some(change) = change else {
                    writer.prepare_row(values, &plan.checks)?;
                    writer.insert_row(0, values, buffers)?;
                    continue;
                };
                let txn = &*writer.txn;
                let is_as_scanned = txn.bulk_loaded_spaces().is_empty()
                    && !txn.is_ahead_of(&view)
                    && !txn.has_written_since(&view, shape.table.space, &change.key);
                let read_at = read_at.filter(|_| !old.is_empty());
                std::mem::swap(&mut buffers.old, old);
                if !is_as_scanned || !change.apply(read_at, &plan.checks, writer, buffers)? {
                    return Ok(at);
                }
            }
            Ok(rows.len())
        })?;
        let counter = match plan.actions[0].event {
            Event::Insert => RelationCounter::Inserted,
            Event::Update => RelationCounter::Updated,
            _ => RelationCounter::Deleted,
        };
        shape.counters(cx.exec).table.add(counter, written as u64);
        cx.work.spend(STEP_UNITS * written as u64);
        (self.done, self.unreported) = (written, written);
        Ok(())
    }
}
