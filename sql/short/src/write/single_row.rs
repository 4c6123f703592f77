//! The fast path for a write of one row: INSERT ... VALUES with or without ON CONFLICT, and UPDATE or DELETE by primary
//! key. It is never suspended: after a wait or a fetch, the statement restarts.

use cairn_sql_catalog::cumulative::RelationCounter;
use cairn_sql_types::Datum;
use cairn_txn::{Blocks, LockMode, ReadView};

use super::conflict;
use super::rows::{Writer, split_checks};
use crate::api::{Cells, Done, ExecContext, RowSink, RowView, Stop};
use crate::eval::{Frame, Source, holds};
use crate::exec::spans::encode_single;
use crate::long_values::{self, reads};
use crate::plan::{Lookup, ShortPlan, SingleChange, SingleConflictUpdate, SingleWrite};
use crate::scratch::WriteBuffers;
use crate::shape::IndexRef;

impl ShortPlan {
    /// Returns whether [`Self::execute_single_row`] may be called.
    #[doc(hidden)]
    #[inline]
    pub fn has_single_row_form(&self) -> bool {
        self.is_single_row() || self.without_triggers.is_some()
    }

    /// Executes the statement without operators. Returns `None` without any effect if a trigger is switched on.
    #[doc(hidden)]
    pub fn execute_single_row(
        &self,
        context: &mut ExecContext<'_>,
        sink: &mut dyn RowSink,
    ) -> Result<Option<Done>, Stop> {
        let Some(plan) = &self.without_triggers else { return self.execute_with_rows(context, &[], sink).map(Some) };
        let (switches, frame) =
            (&plan.schema.tables[0].trigger_switches, Frame::new(context.eval, context.params, None));
        if plan.switches.iter().any(|at| switches[*at].1.test(&frame).unwrap_or(true)) {
            return Ok(None);
        }
        self.repeat_single_row(context, sink).map(Some)
    }

    /// Executes the statement with further parameters, after [`Self::execute_single_row`] has found its triggers off.
    #[doc(hidden)]
    pub fn repeat_single_row(&self, context: &mut ExecContext<'_>, sink: &mut dyn RowSink) -> Result<Done, Stop> {
        let Some(plan) = &self.without_triggers else { return self.execute_with_rows(context, &[], sink) };
        let done = single_row(plan, context, sink);
        context.scratch.reset();
        done
    }
}

/// Runs the write.
pub(crate) fn single_row(
    plan: &SingleWrite,
    context: &mut ExecContext<'_>,
    sink: &mut dyn RowSink,
) -> Result<Done, Stop> {
    let (view, mut events) = (context.scratch.view, Blocks::default());
    let (mut writer, buffers) = Writer::new(context, &plan.schema, &mut events);
    let done = write(plan, view, &mut writer, buffers, sink);
    done.map(|written| count(plan, context, written))
}

/// Counts a completed write. An attempt that restarts is not counted.
#[inline]
fn count(plan: &SingleWrite, context: &ExecContext<'_>, written: Option<RelationCounter>) -> Done {
    let (counters, rows) = (plan.schema.tables[0].shape.counters(context), u64::from(written.is_some()));
    if let SingleChange::Update(lookup, _) | SingleChange::Delete(lookup) = &plan.change {
        counters.count_lookup(lookup.index, rows);
    }
    if let Some(counter) = written {
        counters.table.add(counter, 1);
    }
    Done { rows }
}

/// Returns the counter for the written row, if there is one. `view` is that of the statement whose stage this is.
fn write(
    plan: &SingleWrite,
    view: Option<ReadView>,
    writer: &mut Writer<'_>,
    buffers: &mut WriteBuffers,
    sink: &mut dyn RowSink,
) -> Result<Option<RelationCounter>, Stop> {
    let (layout, frame) = (&*writer.shape(0).layout, Frame::new(writer.context, writer.params, None));
    let written = match &plan.change {
        SingleChange::Insert | SingleChange::Upsert(..) => insert(plan, view, writer, buffers)?,
        SingleChange::Update(lookup, lock) => {
            if !find(lookup, *lock, writer, buffers)? {
                return Ok(None);
            }
            writer.fetch_old(0, buffers, &|column| plan.values.iter().any(|(_, code)| reads(code, column)))?;
            let mut changes = std::mem::take(&mut buffers.changes);
            let sources = [Source::Row { layout, key: &buffers.key, row: &buffers.old }];
            for (column, value) in &plan.values {
                changes.push((*column, value.eval(&frame.with_sources(&sources))?));
            }
            writer.update_row(0, &changes, &plan.checks, buffers)?;
            buffers.changes = changes;
            Some(RelationCounter::Updated)
        }
        SingleChange::Delete(lookup) => {
            if !find(lookup, LockMode::Update, writer, buffers)? {
                return Ok(None);
            }
            writer.delete_row(0, buffers)?;
            std::mem::swap(&mut buffers.old, &mut buffers.new);
            Some(RelationCounter::Deleted)
        }
    };
    if written.is_some() && !plan.returning.is_empty() {
        let is_returned = |column| plan.returning.iter().any(|code| reads(code, column));
        long_values::fetch((writer.shard, writer.txn), layout, (&buffers.key, &mut buffers.new), &is_returned)?;
        let sources = [Source::Row { layout, key: &buffers.key, row: &buffers.new }];
        let cells = Cells::Computed { targets: &plan.returning, frame: frame.with_sources(&sources) };
        sink.row(&RowView { cells })?;
    }
    if !writer.events.is_empty() {
        let events = std::mem::take(writer.events);
        (0..events.len()).try_for_each(|at| writer.check(events.get(at), buffers))?;
    }
    Ok(written)
}

fn insert(
    plan: &SingleWrite,
    view: Option<ReadView>,
    writer: &mut Writer<'_>,
    buffers: &mut WriteBuffers,
) -> Result<Option<RelationCounter>, Stop> {
    let (mut row, frame) = (std::mem::take(&mut buffers.values), Frame::new(writer.context, writer.params, None));
    row.resize_with(writer.shape(0).table.columns.len(), || Datum::Null);
    for (column, value) in &plan.values {
        row[*column] = value.eval(&frame)?;
    }
    let (constraints, options) = split_checks(&plan.checks);
    writer.prepare_row(&mut row, constraints)?;
    let written = match &plan.change {
        SingleChange::Upsert(arbiters, update) if conflicts(arbiters, update.as_ref(), &row, writer, buffers)? => {
            let space = writer.shape(0).table.space;
            if update.is_some() && view.is_some_and(|view| writer.txn.has_written_since(&view, space, &buffers.key)) {
                return Err(crate::distributed::affects_row_twice().into());
            }
            update.as_ref().map_or(Ok(None), |update| update_conflicting(plan, update, &row, writer, buffers))?
        }
        _ => writer.insert_proposed_row(&row, options, buffers).map(|()| Some(RelationCounter::Inserted))?,
    };
    buffers.values = row;
    Ok(written)
}

/// Returns whether a live row conflicts with the proposed one. For DO UPDATE that row is then locked and in the buffers.
fn conflicts(
    arbiters: &[IndexRef],
    update: Option<&SingleConflictUpdate>,
    proposed: &[Datum],
    writer: &mut Writer<'_>,
    buffers: &mut WriteBuffers,
) -> Result<bool, Stop> {
    let expires = writer.shape(0).expiry_column.is_some();
    for which in arbiters.iter().copied() {
        let exists = match update {
            _ if !conflict::encode(writer, which, proposed, &mut buffers.entry)? => false,
            Some(update) => conflict::lock_and_look(writer, which, update.lock, buffers)?,
            None => conflict::look(writer, which, buffers)?,
        };
        let may_have_expired = exists && expires && (update.is_none() || writer.has_expired(0, buffers)?);
        if exists && !(may_have_expired && writer.remove_if_expired(0, which, &buffers.entry)?) {
            return Ok(true);
        }
    }
    Ok(false)
}

/// Applies DO UPDATE to the row in the buffers, if it satisfies the condition.
fn update_conflicting(
    plan: &SingleWrite,
    update: &SingleConflictUpdate,
    proposed: &[Datum],
    writer: &mut Writer<'_>,
    buffers: &mut WriteBuffers,
) -> Result<Option<RelationCounter>, Stop> {
    writer
        .fetch_old(0, buffers, &|column| update.filter.iter().chain(&update.values).any(|code| reads(code, column)))?;
    let existing = Source::Row { layout: &writer.shape(0).layout, key: &buffers.key, row: &buffers.old };
    let sources = [existing, Source::Values(proposed)];
    let frame = Frame::new(writer.context, writer.params, None).with_sources(&sources);
    if !holds(&update.filter, &frame)? {
        return Ok(None);
    }
    let mut changes = std::mem::take(&mut buffers.changes);
    for (column, value) in update.columns.iter().zip(&update.values) {
        changes.push((*column, value.eval(&frame)?));
    }
    writer.update_row(0, &changes, &plan.checks, buffers)?;
    buffers.changes = changes;
    Ok(Some(RelationCounter::Updated))
}

/// Locks and reads the row. Returns `false` if it does not exist or does not satisfy the filter.
#[inline]
fn find(lookup: &Lookup, lock: LockMode, writer: &mut Writer<'_>, buffers: &mut WriteBuffers) -> Result<bool, Stop> {
    let (shape, frame) = (&*lookup.shape, Frame::new(writer.context, writer.params, None));
    let key = lookup.key.iter().map(|code| code.eval(&frame));
    if !encode_single(shape.parts(lookup.index), key, &mut buffers.key)? {
        return Ok(false);
    }
    writer.lock_row(shape.table.space, &buffers.key, lock)?;
    buffers.old.clear();
    if !writer.shard.get(writer.txn, shape.table.space, &buffers.key, &mut buffers.old)? {
        return Ok(false);
    }
    writer.fetch_old(0, buffers, &|column| lookup.filter.iter().any(|code| reads(code, column)))?;
    let sources = [Source::Row { layout: &shape.layout, key: &buffers.key, row: &buffers.old }];
    Ok(holds(&lookup.filter, &frame.with_sources(&sources))?)
}
