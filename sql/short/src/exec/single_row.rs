//! The fast path for a query that reads one row by a unique key. It allocates nothing and is never suspended: after a
//! wait or a fetch, it runs again.
//!
//! A locked row is locked before it is read, so a statement that waited reads the newest version without a restart.

use super::basic::limit_of;
use super::lock::lock_for_read;
use super::scan::look_up;
use super::spans::encode_single;
use crate::api::{Cells, Done, ExecContext, RowSink, RowView, Stop};
use crate::eval::{Frame, Source, holds};
use crate::long_values;
use crate::plan::SingleRead;

/// Runs the query.
pub(super) fn read(plan: &SingleRead, context: &mut ExecContext<'_>, sink: &mut dyn RowSink) -> Result<Done, Stop> {
    if context.scratch.view.is_none() {
        return read_in_view(plan, context, sink);
    }
    context.txn.set_view(context.scratch.view);
    let done = read_in_view(plan, context, sink);
    context.txn.set_view(None);
    done
}

fn read_in_view(plan: &SingleRead, context: &mut ExecContext<'_>, sink: &mut dyn RowSink) -> Result<Done, Stop> {
    let SingleRead { lookup, targets, limit, lock, columns } = plan;
    let (shape, frame) = (&*lookup.shape, Frame::new(context.eval, context.params, None));
    if let Some(limit) = limit
        && limit_of(&limit.eval(&frame)?)? == Some(0)
    {
        return Ok(Done::default());
    }
    let (key, row) = (&mut context.scratch.write.key, &mut context.scratch.write.old);
    if !encode_single(shape.parts(lookup.index), lookup.key.iter().map(|code| code.eval(&frame)), key)? {
        return Ok(Done::default());
    }
    if let Some(lock) = lock
        && !lock.acquire(context.shard, context.txn, key)?
    {
        return Ok(Done::default());
    }
    lock_for_read(context.shard, context.txn, shape.space(lookup.index), key)?;
    let is_found = look_up((context.shard, context.txn), shape, lookup.index, columns.as_ref(), key, row)?;
    shape.counters(context).count_lookup(lookup.index, is_found.into());
    if !is_found {
        return Ok(Done::default());
    }
    if shape.layout.has_references(&context.scratch.write.old) {
        fetch_values(plan, context)?;
    }
    let (key, row) = (&context.scratch.write.key, &context.scratch.write.old);
    let sources = [Source::Row { layout: &shape.layout, key, row }];
    let frame = frame.with_sources(&sources);
    if !holds(&lookup.filter, &frame)? {
        return Ok(Done::default());
    }
    sink.row(&RowView { cells: Cells::Computed { targets, frame } })?;
    Ok(Done { rows: 1 })
}

/// Fetches the long values that the query reads of its row.
#[inline(never)]
fn fetch_values(plan: &SingleRead, context: &mut ExecContext<'_>) -> Result<(), Stop> {
    let is_read = |column| plan.lookup.filter.iter().chain(&plan.targets).any(|code| long_values::reads(code, column));
    let (buffers, layout) = (&mut context.scratch.write, &plan.lookup.shape.layout);
    long_values::fetch((context.shard, context.txn), layout, (&buffers.key, &mut buffers.old), &is_read)
}
