//! The fast path for a write of one row: INSERT ... VALUES, and UPDATE or DELETE by primary key. It is never suspended:
//! after a wait or a fetch, the statement restarts.

use cairn_sql_catalog::cumulative::RelationCounter;
use cairn_sql_types::Datum;
use cairn_txn::LockMode;

use super::rows::Writer;
use crate::api::{Cells, Done, ExecContext, RowSink, RowView, Stop};
use crate::eval::{Frame, Source, holds};
use crate::exec::spans::encode_single;
use crate::plan::{Lookup, SingleChange, SingleWrite};
use crate::scratch::WriteBuffers;

/// Runs the write.
pub(crate) fn single_row(
    plan: &SingleWrite,
    context: &mut ExecContext<'_>,
    sink: &mut dyn RowSink,
) -> Result<Done, Stop> {
    let mut buffers = std::mem::take(&mut context.scratch.write);
    let done = write(plan, &mut Writer::new(context, &plan.schema), &mut buffers, sink);
    context.scratch.write = buffers;
    done.inspect(|done| count(plan, context, done.rows))
}

/// Counts a completed write. An attempt that restarts is not counted.
#[inline]
fn count(plan: &SingleWrite, context: &ExecContext<'_>, rows: u64) {
    let counters = plan.schema.tables[0].shape.counters(context);
    let (counter, lookup) = match &plan.change {
        SingleChange::Insert => return counters.table.add(RelationCounter::Inserted, rows),
        SingleChange::Update(lookup, _) => (RelationCounter::Updated, lookup),
        SingleChange::Delete(lookup) => (RelationCounter::Deleted, lookup),
    };
    counters.count_lookup(lookup.index, rows);
    counters.table.add(counter, rows);
}

fn write(
    plan: &SingleWrite,
    writer: &mut Writer<'_>,
    buffers: &mut WriteBuffers,
    sink: &mut dyn RowSink,
) -> Result<Done, Stop> {
    let (layout, frame) = (&*writer.shape(0).layout, Frame::new(writer.context, writer.params, None));
    match &plan.change {
        SingleChange::Insert => insert(plan, writer, buffers)?,
        SingleChange::Update(lookup, lock) => {
            if !find(lookup, *lock, writer, buffers)? {
                return Ok(Done::default());
            }
            let mut changes = std::mem::take(&mut buffers.changes);
            let sources = [Source::Row { layout, key: &buffers.key, row: &buffers.old }];
            for (column, value) in &plan.values {
                changes.push((*column, value.eval(&frame.with_sources(&sources))?));
            }
            writer.update_row(0, &changes, &plan.checks, buffers)?;
            buffers.changes = changes;
        }
        SingleChange::Delete(lookup) => {
            if !find(lookup, LockMode::Update, writer, buffers)? {
                return Ok(Done::default());
            }
            writer.delete_row(0, buffers)?;
            std::mem::swap(&mut buffers.old, &mut buffers.new);
        }
    }
    if !plan.returning.is_empty() {
        let sources = [Source::Row { layout, key: &buffers.key, row: &buffers.new }];
        let cells = Cells::Computed { targets: &plan.returning, frame: frame.with_sources(&sources) };
        sink.row(&RowView { cells })?;
    }
    if !writer.events.is_empty() {
        let events = std::mem::take(&mut writer.events);
        (0..events.len()).try_for_each(|at| writer.check(events.get(at), buffers))?;
    }
    Ok(Done { rows: 1 })
}

fn insert(plan: &SingleWrite, writer: &mut Writer<'_>, buffers: &mut WriteBuffers) -> Result<(), Stop> {
    let (mut row, frame) = (std::mem::take(&mut buffers.values), Frame::new(writer.context, writer.params, None));
    row.resize(writer.shape(0).table.columns.len(), Datum::Null);
    for (column, value) in &plan.values {
        row[*column] = value.eval(&frame)?;
    }
    writer.prepare_row(&mut row, &plan.checks)?;
    writer.insert_row(0, &row, buffers)?;
    buffers.values = row;
    Ok(())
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
    let sources = [Source::Row { layout: &shape.layout, key: &buffers.key, row: &buffers.old }];
    Ok(holds(&lookup.filter, &frame.with_sources(&sources))?)
}
