//! The checks of row-level security policies on new rows. As in PostgreSQL, they follow the BEFORE triggers and precede
//! the constraints. They run outside the write's atomic step, because they may contain subqueries.

use std::sync::Arc;

use cairn_sql_types::Datum;

use super::change::Change;
use super::routing::PartitionWrite;
use super::row_writer::RowWriter;
use crate::api::Stop;
use crate::exec::Context;
use crate::exec::evaluator::{Evaluator, Expressions};
use crate::exec::register::RegisterId;

/// The plan of a write's policy checks. A check that fails raises its own error.
pub(crate) struct PolicyPlan {
    /// Receives the new row.
    pub(crate) row: RegisterId,
    pub(crate) on_insert: Expressions,
    pub(crate) on_update: Expressions,
}

/// The policy checks of one write.
pub(super) struct PolicyChecks {
    row: RegisterId,
    on_insert: Evaluator,
    on_update: Evaluator,
    /// Whether the register has the current row.
    is_loaded: bool,
    /// The partition that is being written, whose rows must be converted to the columns of its parent.
    pub(super) partition: Option<Arc<PartitionWrite>>,
}

impl PolicyChecks {
    pub(super) fn new(plan: &PolicyPlan) -> Box<Self> {
        let (on_insert, on_update) = (Evaluator::new(&plan.on_insert), Evaluator::new(&plan.on_update));
        Box::new(Self { row: plan.row, on_insert, on_update, is_loaded: false, partition: None })
    }
}

impl RowWriter {
    /// Checks a row that is proposed for insertion. A row that `is_moved` from another partition counts as updated.
    pub(super) fn check_inserted_row(
        &mut self,
        row: &[Datum],
        is_moved: bool,
        cx: &mut Context<'_, '_>,
    ) -> Result<(), Stop> {
        if self.policies.as_ref().is_some_and(|checks| !checks.is_loaded) {
            let mut row = row.to_vec();
            self.step(cx, |_, writer, _| Ok(writer.compute_generated(&mut row)?))?;
            self.load_row(row, cx);
        }
        match is_moved {
            true => self.run_checks(|checks| &mut checks.on_update, cx),
            false => self.run_checks(|checks| &mut checks.on_insert, cx),
        }
    }

    /// Locks the row of an update and checks its new version. Returns `false` if the row no longer exists.
    pub(super) fn check_updated_row(&mut self, change: &Change, cx: &mut Context<'_, '_>) -> Result<bool, Stop> {
        if self.policies.as_ref().is_some_and(|checks| !checks.is_loaded) {
            let row = self.step(cx, |_, writer, buffers| {
                let Some(mut row) = change.new_row(writer, buffers)? else { return Ok(None) };
                writer.compute_generated(&mut row)?;
                Ok(Some(row))
            })?;
            let Some(row) = row else { return Ok(false) };
            self.load_row(row, cx);
        }
        self.run_checks(|checks| &mut checks.on_update, cx).map(|()| true)
    }

    fn load_row(&mut self, row: Vec<Datum>, cx: &mut Context<'_, '_>) {
        if let Some(checks) = &mut self.policies {
            *cx.register(checks.row).values_mut() = match &checks.partition {
                Some(partition) => partition.map.to_parent(row),
                None => row,
            };
            checks.is_loaded = true;
        }
    }

    fn run_checks(
        &mut self,
        which: fn(&mut PolicyChecks) -> &mut Evaluator,
        cx: &mut Context<'_, '_>,
    ) -> Result<(), Stop> {
        if let Some(checks) = &mut self.policies {
            which(checks).holds(cx)?;
            checks.is_loaded = false;
        }
        Ok(())
    }
}
