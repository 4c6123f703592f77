//! Execution of MERGE. Each input row has the key of the matched target row, followed by a record with the number of
//! the WHEN clause and its values.

use cairn_sql_types::{Datum, SqlError};
use cairn_txn::LockMode;

use super::find::encode_given;
use super::rows::Writer;
use super::turns::{Clock, Input, Turns};
use crate::api::{Done, ExecContext, Stop};
use crate::eval::{Frame, Source, SubqueryResults};
use crate::plan::{MergeAction, MergePlan};
use crate::scratch::WriteBuffers;

/// Applies MERGE to the rows of its row query.
pub(crate) fn merge(plan: &MergePlan, context: &mut ExecContext<'_>, rows: &[Vec<Datum>]) -> Result<Done, Stop> {
    let mut buffers = std::mem::take(&mut context.scratch.write);
    let rows_per_turn = context.limits.rows_per_turn;
    let mut turns = Turns::take(context)
        .unwrap_or_else(|| Turns::new(SubqueryResults::default(), Input::Given, rows_per_turn.is_some()));
    let done = turn(plan, context, rows, &mut buffers, (&mut turns, rows_per_turn));
    turns.put_aside(&done, context);
    context.scratch.write = buffers;
    done
}

/// Processes the rows of one turn.
fn turn(
    plan: &MergePlan,
    context: &mut ExecContext<'_>,
    rows: &[Vec<Datum>],
    buffers: &mut WriteBuffers,
    (turns, rows_per_turn): (&mut Turns, Option<usize>),
) -> Result<Done, Stop> {
    let range = turns.range(rows.len(), rows_per_turn);
    let mut upto = range.end;
    let clock = Clock::start(&context.limits);
    let writer = &mut Writer::new(context, &plan.schema);
    writer.events = std::mem::take(&mut turns.events);
    let mut written = Ok(());
    for at in range {
        written = one(plan, writer, &rows[at], buffers, turns);
        if written.is_err() {
            break;
        }
        if clock.is_over() {
            upto = at + 1;
            break;
        }
    }
    if written.is_ok() && upto == rows.len() {
        let settled = writer.process_events_from(turns.settled.clone(), buffers, &|| clock.is_over());
        written = settled.map(|settled| turns.settled = settled);
    }
    turns.events = std::mem::take(&mut writer.events);
    written.and_then(|()| turns.end(upto, rows.len())).map(|()| turns.done)
}

fn one(
    plan: &MergePlan,
    writer: &mut Writer<'_>,
    row: &[Datum],
    buffers: &mut WriteBuffers,
    turns: &mut Turns,
) -> Result<(), Stop> {
    let Some(Datum::Record(fields)) = row.last() else { return Ok(()) };
    let Some((Datum::Int4(clause), values)) = fields.split_first() else {
        return Err(SqlError::internal("input row of MERGE has no clause number").into());
    };
    let action = usize::try_from(*clause).ok().and_then(|clause| plan.actions.get(clause));
    let given = [Source::Values(values)];
    let frame = Frame::new(writer.context, writer.params, None).with_sources(&given);
    match action.ok_or_else(|| SqlError::internal("invalid clause number in input row of MERGE"))? {
        MergeAction::Nothing => return Ok(()),
        MergeAction::Insert { columns, defaults } => {
            let mut new = vec![Datum::Null; writer.shape(0).table.columns.len()];
            for (column, default) in defaults {
                new[*column] = default.eval(&frame)?;
            }
            for (column, value) in columns {
                new[*column] = value.eval(&frame)?;
            }
            writer.generate(0, &mut new)?;
            let not_null = writer.schema.tables[0].not_null.iter().copied();
            writer.constraints(0, not_null, &plan.checks, Source::Values(&new))?;
            writer.insert_row(0, &new, buffers)?;
        }
        MergeAction::Update { columns, lock } => {
            if !find(writer, row, *lock, buffers, turns)? {
                return Ok(());
            }
            let changes = columns.iter().map(|(column, value)| Ok((*column, value.eval(&frame)?)));
            let changes = changes.collect::<Result<Vec<(usize, Datum)>, SqlError>>()?;
            writer.update_row(0, &changes, &plan.checks, buffers)?;
        }
        MergeAction::Delete => {
            if !find(writer, row, LockMode::Update, buffers, turns)? {
                return Ok(());
            }
            writer.delete_row(0, buffers)?;
        }
    }
    turns.done.rows += 1;
    Ok(())
}

/// Locks and reads the matched target row. Raises 21000 if another source row has already affected it.
fn find(
    writer: &mut Writer<'_>,
    row: &[Datum],
    lock: LockMode,
    buffers: &mut WriteBuffers,
    turns: &mut Turns,
) -> Result<bool, Stop> {
    let shape = writer.shape(0);
    buffers.key.clear();
    encode_given(shape, row, &mut buffers.key)?;
    if !turns.met.insert(&buffers.key) {
        return Err(crate::distributed::merged_twice().into());
    }
    let space = shape.table.space;
    writer.lock_row(space, &buffers.key, lock)?;
    buffers.old.clear();
    Ok(writer.shard.get(writer.txn, space, &buffers.key, &mut buffers.old)?)
}
