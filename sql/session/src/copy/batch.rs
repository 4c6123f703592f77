//! Batched inserts for COPY FROM.

use std::ops::Range;
use std::time::Instant;

use cairn_sql_catalog::trigger::Event;
use cairn_sql_short::Stop;
use cairn_sql_types::{Datum, SqlError, SqlState};

use super::{Target, excerpt};
use crate::failure::Failure;
use crate::session::Session;

/// Rows that are inserted together, with the number and byte range of each input line.
#[derive(Default)]
pub(super) struct Batch {
    pub(super) rows: Vec<Vec<Datum>>,
    pub(super) lines: Vec<(u64, Range<usize>)>,
}

impl Session {
    /// Inserts a batch. Each batch restarts separately, so that a wait does not lose earlier lines. `text` returns an
    /// input line for error messages.
    pub(super) async fn insert_batch(
        &mut self,
        target: &mut Target,
        batch: &Batch,
        text: impl Fn(&Range<usize>) -> Option<String>,
        deadline: Option<Instant>,
    ) -> Result<(), Failure> {
        if batch.rows.is_empty() {
            return Ok(());
        }
        self.begin_statement()?;
        if target.table.calls_triggers(Event::Insert) {
            let written =
                self.insert_with_triggers(&target.table, target.plan.columns(), &batch.rows, deadline).await?;
            target.left_out += (batch.rows.len() - written) as u64;
            return Ok(());
        }
        if self.copied_far(&target.table, target.plan.columns(), &batch.rows, deadline).await? {
            return Ok(());
        }
        loop {
            let done = self.on_core(|exec, _| target.plan.insert(exec, &batch.rows), &[]);
            match done {
                Ok(_) => break,
                Err(Stop::Error(error)) => return Err(self.place_error(error, target, batch, text).into()),
                Err(stop) => self.pause(stop, deadline).await?,
            }
        }
        self.find_room(target, deadline).await?;
        Ok(self.send_ahead(deadline).await?)
    }

    /// Adds the offending input line to a constraint error. Finds it by inserting the batch again, row by row.
    fn place_error(
        &mut self,
        error: SqlError,
        target: &Target,
        batch: &Batch,
        text: impl Fn(&Range<usize>) -> Option<String>,
    ) -> SqlError {
        // Foreign keys are checked after all rows are inserted, so their errors have no line.
        let of_a_row = matches!(&error.state().0, b"23502" | b"23505" | b"23514" | b"22001" | b"54000");
        if !of_a_row || self.restart_statement().is_err() {
            return error;
        }
        for (row, (line, place)) in batch.rows.iter().zip(&batch.lines) {
            let done = self.on_core(|exec, _| target.plan.insert(exec, std::slice::from_ref(row)), &[]);
            let Err(Stop::Error(error)) = done else { continue };
            // The line's text is omitted for a unique violation.
            let text = text(place).filter(|_| error.state() != SqlState::UNIQUE_VIOLATION);
            return error.context(|| match text {
                Some(text) => format!("{}: \"{}\"", target.place(*line), excerpt(&text)),
                None => target.place(*line),
            });
        }
        error
    }
}
