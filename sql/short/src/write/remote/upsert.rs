//! INSERT ... ON CONFLICT on a remote table.
//!
//! The shards resolve the conflicts if they can, for all rows at once unless nested statements may look at them.
//! Otherwise each row is sent with DO NOTHING, and the operator updates the row with which it conflicts.

use cairn_sql_types::{Datum, SqlError, SqlState};

use super::request::{RemoteRequest, RowFilter};
use super::{ask, charge, set_update_count, state};
use crate::api::Stop;
use crate::exec::Context;
use crate::exec::register::bytes_of;
use crate::write::conflict;
use crate::write::operator::WritePlan;
use crate::write::routing::Router;
use crate::write::row_writer::RowWriter;
use crate::write::rows::{Writer, split_checks};

/// The number of attempts for a row whose conflicting row disappears before it is locked.
const ATTEMPTS_MAX: u32 = 20;

/// Proposed rows on their way to the shards.
pub(in crate::write) struct Upsert {
    rows: Vec<Vec<Datum>>,
    stage: Stage,
    attempts: u32,
    /// Whether the operator's input has ended.
    pub(in crate::write) is_last: bool,
}

enum Stage {
    Send,
    LockConflict,
    /// Returning the rows that the shards have written.
    Written(std::vec::IntoIter<Vec<Datum>>),
}

/// The result of [`Upsert::advance`].
pub(in crate::write) enum Upserted {
    /// The target register has a written row.
    Row,
    /// The registers have the conflicting row and the proposed one.
    Conflict,
    Done,
}

/// Returns the key with which a row can conflict under DO UPDATE.
pub(super) fn arbiter_key(plan: &WritePlan, writer: &Writer<'_>, row: &[Datum]) -> Result<Option<Vec<u8>>, SqlError> {
    let arbiter = plan.conflict.as_ref().filter(|own| own.update.is_some()).and_then(|own| own.arbiters.first());
    let (Some(arbiter), mut key) = (arbiter, Vec::new()) else { return Ok(None) };
    // The shard rejects a primary key with NULL.
    let has_key = !writer.shape(0).table.primary_key().iter().any(|column| row[*column].is_null());
    let has_key = has_key && conflict::encode(writer, *arbiter, row, &mut key)?;
    // The writes of an interleaved plan share one set of keys.
    key.extend(plan.remote.iter().filter_map(|own| own.interleaved).flat_map(|rel| rel.0.to_be_bytes()));
    Ok(has_key.then_some(key))
}

/// Names the INSERT that makes a request, if the statement may have several.
fn of_insert(plan: &WritePlan, request: RemoteRequest) -> RemoteRequest {
    match plan.remote.as_ref().and_then(|own| own.interleaved) {
        Some(rel) => RemoteRequest::OfInsert(rel, Box::new(request)),
        None => request,
    }
}

/// Returns whether the operator runs DO UPDATE.
fn operator_updates(plan: &WritePlan, cx: &mut Context<'_, '_>) -> bool {
    let (remote, table) = (state(cx), &plan.schema.tables[0].shape.table);
    // The session needs the old rows to check the references of a table to itself.
    let needs_old_rows =
        remote.is_observed && remote.has_several_rows && table.foreign_keys.iter().any(|key| key.target == table.oid);
    plan.conflict_update().is_some() && (needs_old_rows || !plan.remote.as_ref().is_some_and(|own| own.shards_update))
}

impl Upsert {
    /// Adds a proposed row. Returns `None` if it waits for the others.
    pub(in crate::write) fn propose(
        row: &mut Vec<Datum>,
        writer: &mut RowWriter,
        cx: &mut Context<'_, '_>,
    ) -> Result<Option<Box<Self>>, Stop> {
        let key = writer.step(cx, |plan, writer, _| {
            writer.prepare_remote_row(0, row, split_checks(&plan.checks).0)?;
            Ok(arbiter_key(plan, writer, row)?)
        })?;
        if key.is_some_and(|key| state(cx).affected.contains(&key)) {
            return Err(crate::distributed::affects_row_twice().into());
        }
        charge(bytes_of(row), cx)?;
        state(cx).proposed.push(std::mem::take(row));
        // The next row may belong to another partition.
        let is_routed = writer.plan.remote.as_ref().is_some_and(|own| own.is_routed);
        Ok(if is_routed || state(cx).is_observed || operator_updates(&writer.plan, cx) {
            Self::take(false, cx)
        } else {
            None
        })
    }

    /// Takes the rows that have been proposed, if there are any.
    pub(in crate::write) fn take(is_last: bool, cx: &mut Context<'_, '_>) -> Option<Box<Self>> {
        let remote = cx.state.remote.as_mut().filter(|remote| !remote.proposed.is_empty())?;
        remote.memory.release();
        Some(Box::new(Self { rows: std::mem::take(&mut remote.proposed), stage: Stage::Send, attempts: 0, is_last }))
    }

    /// Sends the rows, and returns one result with each call.
    pub(in crate::write) fn advance(
        &mut self,
        writer: &mut RowWriter,
        router: Option<&mut Router>,
        cx: &mut Context<'_, '_>,
    ) -> Result<Upserted, Stop> {
        let plan = writer.plan.clone();
        let by_operator = operator_updates(&plan, cx);
        while self.attempts < ATTEMPTS_MAX {
            self.stage = match &mut self.stage {
                Stage::Send => {
                    let is_partial = !self.is_last && state(cx).has_several_rows;
                    let written = ask(cx, || {
                        let rows = if by_operator { self.rows.clone() } else { std::mem::take(&mut self.rows) };
                        let table = plan.schema.tables[0].shape.table.clone();
                        of_insert(&plan, RemoteRequest::Upsert { table, rows, updates: !by_operator, is_partial })
                    })?;
                    if by_operator && written.is_empty() {
                        Stage::LockConflict
                    } else {
                        Stage::Written(written.into_iter())
                    }
                }
                Stage::LockConflict => {
                    let (table, row) = (&plan.schema.tables[0].shape.table, &mut self.rows[0]);
                    let request = || RemoteRequest::Lock(table.clone(), RowFilter::Conflicting(row.clone()));
                    let found = ask(cx, || of_insert(&plan, request()))?.pop();
                    if let Some((mut found, update)) = found.zip(plan.conflict_update()) {
                        let count = found.pop().unwrap_or(Datum::Null);
                        set_update_count(&plan, |_| count, cx);
                        if writer.interleaved_key(&found).is_some_and(|key| cx.state.changed.contains(&key)) {
                            return Err(crate::distributed::affects_row_twice().into());
                        }
                        *cx.register(plan.target).values_mut() = found;
                        router.map_or(Ok(()), |router| router.conflicted(row, cx))?;
                        cx.register(update.excluded).values_mut().append(row);
                        return Ok(Upserted::Conflict);
                    }
                    self.attempts += 1;
                    Stage::Send
                }
                Stage::Written(rows) => {
                    let Some(row) = rows.as_mut_slice().first_mut() else { return Ok(Upserted::Done) };
                    finish_row(row, writer, cx)?;
                    rows.next();
                    router.map_or(Ok(()), |router| router.inserted(cx))?;
                    return Ok(Upserted::Row);
                }
            };
        }
        Err(SqlError::new(SqlState::SERIALIZATION_FAILURE, "could not serialize access due to concurrent update")
            .into())
    }
}

/// Checks a row that a shard has written, queues its triggers and moves it to the target register.
fn finish_row(row: &mut Vec<Datum>, writer: &mut RowWriter, cx: &mut Context<'_, '_>) -> Result<(), Stop> {
    let key = writer.step(cx, |plan, writer, _| {
        writer.prepare_remote_row(0, row, split_checks(&plan.checks).1)?;
        Ok(arbiter_key(plan, writer, row)?)
    })?;
    state(cx).affected.extend(key);
    let is_update = !matches!(row.pop(), Some(Datum::Oid(0)));
    if !is_update {
        cx.state.changed.extend(writer.interleaved_key(row));
        writer.queue_after_insert(row, cx);
    }
    // The operator runs DO UPDATE itself if the statement reads the count.
    set_update_count(&writer.plan, |_| Datum::Int8(0), cx);
    writer.plan.set_xmax(is_update, cx);
    cx.register(writer.plan.target).values_mut().append(row);
    Ok(())
}
