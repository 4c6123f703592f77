//! Statement execution in a copy of a session, mostly on a coordinator. An admitted statement takes the same path as on the catalog shard.
//!
//! A statement fails with a move request only if it has had no effect and its output has been discarded. One that may
//! discover the need halfway, in a trigger or routine, therefore runs under a savepoint and holds its output back.

use std::rc::Rc;
use std::sync::Arc;

use cairn_sql_binder::utility::Utility;
use cairn_sql_distributed::query::admission::{Admission, admission, copy_locks, count_requests, shard_of};
use cairn_sql_exec::backend::Backend;
use cairn_sql_exec::client::{Client, NullClient};
use cairn_sql_exec::client_ref::ClientRef;
use cairn_sql_exec::execute::output;
use cairn_sql_exec::execute::statements::{Completed, ResultOptions, send_deferred_notices};
use cairn_sql_exec::failure::{Failure, serialization_failure};
use cairn_sql_exec::layers::{SessionSlot, Slot};
use cairn_sql_exec::pipeline::{self, StatementContext};
use cairn_sql_exec::plan::prepared::Prepared;
use cairn_sql_exec::plan::revalidate::{self, is_plan_current};
use cairn_sql_exec::settings::Settings;
use cairn_sql_exec::transaction::handover::is_move_request;
use cairn_sql_exec::transaction::state::TransactionState;
use cairn_sql_exec::transaction::{control, replay, savepoint, table_locks};
use cairn_sql_exec::worker::attempt::{self, OnWorker};
use cairn_sql_types::{Datum, SqlError};
use serde::{Deserialize, Serialize};

use crate::local::Movement;
use crate::local::moving::has_move_error;
use crate::portal;
use crate::state::{NamedObjects, SessionStateExt};

/// A connection follows its autocommit statements to another core after this many in a row.
pub(super) const AUTOCOMMITS_BEFORE_MOVE: u32 = 8;

/// The savepoint of an attempt. No client can name it.
const ATTEMPT: &str = "\0attempt";

/// What a session has done since it left the catalog shard. It moves with the session.
#[derive(Clone, Copy, Debug, Default, Serialize, Deserialize)]
pub(super) struct Progress {
    pub(super) has_committed: bool,
    /// The number of data statements in the open transaction.
    statements: u32,
    /// The last statement commits before it completes, so the commit cannot be handed over without it.
    ends_transaction: bool,
    /// The session has moved for the running statement, and does not follow it any further.
    has_followed: bool,
}

/// What a session has learned on one coordinator.
#[derive(Default)]
pub(super) struct History {
    /// The shard to which the last autocommit statements were sent, and their number.
    forwarded: Option<(Arc<str>, u32)>,
    /// A statement that needed the catalog shard when it was too late. Its retry is handed over.
    failed_text: Option<Rc<str>>,
}

fn movement(state: &mut Slot<SessionSlot>) -> &mut Movement {
    &mut state.get_mut().movement
}

/// Returns whether the statement is a transaction of its own.
pub(crate) fn is_autocommit(transaction: &TransactionState, options: ResultOptions<'_>) -> bool {
    options.alone && matches!(transaction, TransactionState::Idle)
}

/// Returns whether a coordinator would start a client's statement.
pub(crate) fn may_run(backend: &mut Backend, prepared: &Prepared) -> bool {
    let is_current = match prepared.utility() {
        Some(Utility::Prepare { name, .. }) if !portal::copy_may_store(backend, name) => return false,
        // Only the original session can show the name in `pg_stat_activity`.
        Some(Utility::Set { name, .. })
            if name == "application_name" && !movement(&mut backend.session_state).is_accepted =>
        {
            return false;
        }
        Some(_) if prepared.tables().is_empty() => true,
        _ => is_plan_current(backend, prepared),
    };
    is_current && admission(backend, prepared) != Admission::HandOver
}

/// Returns whether a coordinator may answer the statement's Parse. DDL may be changing the types of a closed table.
pub(crate) fn may_parse(backend: &mut Backend, prepared: &Prepared) -> bool {
    may_run(backend, prepared) && table_locks::are_open(backend, prepared)
}

/// Runs a client's statement, or fails with a move request.
pub(crate) async fn run(
    backend: &mut Backend,
    statement: &StatementContext<'_>,
    client: &mut impl Client,
) -> Result<Completed, Failure> {
    if backend.repeats_failures() {
        attempt::admit(backend, statement)?;
        super::contention::begin_statement(backend, statement.prepared);
        let done = replay::run::<OnWorker>(backend, statement, client).await;
        backend.consecutive_reads = backend.consecutive_reads.saturating_add(u32::from(done.is_ok()));
        return done;
    }
    let StatementContext { prepared, params, options, .. } = *statement;
    admit(backend, prepared, params, options)?;
    let done = replay::run::<OnCoordinator>(backend, statement, client).await;
    if !matches!(done, Err(Failure::Move)) {
        let (progress, utility) = (&mut movement(&mut backend.session_state).progress, prepared.utility());
        progress.statements = progress.statements.saturating_add(u32::from(utility.is_none()));
        (progress.ends_transaction, progress.has_followed) = (options.alone, false);
        progress.has_committed |= done.is_ok() && matches!(utility, Some(Utility::Commit { .. }));
    }
    done
}

/// The execution of an admitted statement on a coordinator.
struct OnCoordinator;

impl replay::Execute for OnCoordinator {
    async fn run(
        backend: &mut Backend,
        statement: &StatementContext<'_>,
        client: &mut impl Client,
    ) -> Result<Completed, Failure> {
        let (prepared, mark, requests) = (statement.prepared, client.mark(), count_requests(backend));
        let is_attempt = !backend.is_failed() && admission(backend, prepared) == Admission::Attempt;
        if is_attempt {
            begin_attempt(backend)?;
        }
        backend.output_control().was_flushed.set(false);
        let done = pipeline::run(backend, statement, client).await;
        if matches!(done, Err(Failure::Move)) {
            let has_begun = count_requests(backend) != requests || backend.output_control().was_flushed.get();
            if is_attempt {
                Box::pin(roll_back_attempt(backend)).await?;
            } else if prepared.utility().is_some() || has_begun {
                movement(&mut backend.session_state).history.failed_text = Some(prepared.text.clone());
                return Err(too_late_error().into());
            } else {
                backend.undo_side_effects();
            }
            client.rewind(mark);
            return done;
        }
        let ended = if is_attempt { end_attempt(backend) } else { Ok(()) };
        done.and_then(|completed| Ok(ended.map(|()| completed)?))
    }

    async fn commit(backend: &mut Backend, client: &mut impl Client) -> Result<(), Failure> {
        let done = control::commit_transaction_boxed(backend, ClientRef::new(client)).await;
        movement(&mut backend.session_state).progress.has_committed |= done.is_ok();
        done.map_err(|error| Failure::from(if is_move_request(&error) { too_late_error() } else { error }))
    }
}

/// Fails with a move request if a client's statement must start on another core.
fn admit(
    backend: &mut Backend,
    prepared: &Prepared,
    params: &[Datum],
    options: ResultOptions<'_>,
) -> Result<(), Failure> {
    if has_move_error(backend.session_state.get(), &backend.state)
        && matches!(prepared.utility(), Some(Utility::Commit { .. } | Utility::Rollback { .. }))
    {
        return Ok(());
    }
    if !backend.core.is_coordinator() || !backend.core.refresh_catalog() || !may_run(backend, prepared) {
        return Err(Failure::Move);
    }
    if matches!(backend.state, TransactionState::Idle) {
        movement(&mut backend.session_state).progress.statements = 0;
    }
    let is_refused = match prepared.utility() {
        None | Some(Utility::Commit { .. } | Utility::Rollback { .. }) => {
            is_handover_forced(&backend.settings, backend.session_state.get())
        }
        Some(_) => prepared.non_transactional_command().is_some() && !options.alone,
    };
    if is_refused
        || movement(&mut backend.session_state).history.failed_text.take_if(|text| *text == prepared.text).is_some()
    {
        return Err(Failure::Move);
    }
    if let Some(Utility::Copy(copy)) = prepared.utility().filter(|_| !backend.is_failed()) {
        table_locks::lock_statement(backend, prepared)?;
        let locks = copy_locks(&backend.catalog(), copy);
        table_locks::list(backend, locks.into_iter())?;
        // COPY cannot be repeated, so the session must not follow the statements of its triggers.
        movement(&mut backend.session_state).progress.has_followed = true;
    }
    let forwarded = movement(&mut backend.session_state).history.forwarded.take();
    let Some(shard) = sibling_with_rows(backend, prepared, params) else { return Ok(()) };
    let count = 1 + forwarded.filter(|(last, _)| last == shard).map_or(0, |(_, count)| count);
    if is_autocommit(&backend.state, options)
        && count < AUTOCOMMITS_BEFORE_MOVE
        && admission(backend, prepared) == Admission::Run
    {
        movement(&mut backend.session_state).history.forwarded = Some((shard.clone(), count));
        return Ok(());
    }
    Err(follow(backend.session_state.get_mut(), shard))
}

/// Admits a statement that runs within an attempt, and returns it as bound to the current catalog.
pub(crate) async fn admit_nested(
    backend: &mut Backend,
    mut prepared: Rc<Prepared>,
    params: &[Datum],
) -> Result<Rc<Prepared>, Failure> {
    if !is_plan_current(backend, &prepared) {
        prepared = Box::pin(revalidate::rebind(backend, &prepared)).await?;
    }
    if !matches!(admission(backend, &prepared), Admission::Run | Admission::Attempt) {
        return Err(Failure::Move);
    }
    match sibling_with_rows(backend, &prepared, params) {
        Some(shard) => Err(follow(backend.session_state.get_mut(), shard)),
        None => Ok(prepared),
    }
}

/// Fails with a move request unless a coordinator can run the statement.
pub(crate) fn check_admitted(backend: &mut Backend, prepared: &Prepared) -> Result<(), Failure> {
    if admission(backend, prepared) == Admission::HandOver { Err(Failure::Move) } else { Ok(()) }
}

/// Returns the other core of this server that has the rows of a transaction's first statement on a shard.
pub(crate) fn sibling_with_rows<'p>(
    backend: &Backend,
    prepared: &'p Prepared,
    params: &[Datum],
) -> Option<&'p Arc<str>> {
    let movement = &backend.session_state.get().movement;
    if movement.is_accepted
        || movement.progress.has_followed
        || backend.is_failed()
        || backend.remote.has_participants(backend)
    {
        return None;
    }
    let shard = shard_of(backend, prepared, params)?;
    (backend.core.own_shard()?.0 != *shard && backend.core.services.has_shard(shard)).then_some(shard)
}

fn follow(objects: &mut NamedObjects, shard: &Arc<str>) -> Failure {
    let movement = &mut objects.movement;
    (movement.destination, movement.progress.has_followed) = (Some(shard.clone()), true);
    Failure::Move
}

/// Returns whether a test has asked for a hand-over before the next statement.
fn is_handover_forced(settings: &Settings, objects: &NamedObjects) -> bool {
    settings.decoded().handover_position.checked_sub(1) == Some(objects.movement.progress.statements)
}

/// Runs a savepoint command, which needs a transaction block.
fn in_block(backend: &mut Backend, command: impl FnOnce(&mut Backend) -> Result<(), SqlError>) -> Result<(), SqlError> {
    let implicit = control::enter_implicit_block(backend);
    let done = command(backend);
    control::leave_implicit_block(backend, implicit);
    done
}

fn begin_attempt(backend: &mut Backend) -> Result<(), SqlError> {
    backend.ensure_transaction(None)?;
    in_block(backend, |backend| savepoint::define_savepoint(backend, ATTEMPT.to_owned()))?;
    output::set_attempt(backend, true);
    Ok(())
}

fn end_attempt(backend: &mut Backend) -> Result<(), SqlError> {
    output::set_attempt(backend, false);
    let access = backend.transaction_modes().access;
    in_block(backend, |backend| savepoint::release_savepoint(backend, ATTEMPT))?;
    // RELEASE would undo a routine's switch to READ ONLY.
    if let Some(active) = backend.state.active() {
        active.access = access;
    }
    Ok(())
}

async fn roll_back_attempt(backend: &mut Backend) -> Result<(), SqlError> {
    send_deferred_notices(backend, &mut NullClient);
    output::return_sequence_values(backend);
    let undone = in_block(backend, |backend| {
        backend.statement_failed();
        savepoint::rollback_to_savepoint(backend, ATTEMPT, &mut NullClient)
    });
    undone.and(backend.remote.roll_back_participants(backend).await).and(end_attempt(backend))
}

/// Commits the implicit transaction, or fails with a move request.
pub(crate) async fn commit_implicit(backend: &mut Backend, client: &mut impl Client) -> Result<(), Failure> {
    if is_handover_forced(&backend.settings, backend.session_state.get())
        && !movement(&mut backend.session_state).progress.ends_transaction
    {
        return Err(Failure::Move);
    }
    replay::commit_implicit::<OnCoordinator>(backend, client).await
}

pub(crate) fn too_late_error() -> SqlError {
    serialization_failure("could not hand the transaction over to the catalog shard").detail(
        "The statement needed the catalog shard, or had to wait for a schema change, after it had begun to run.",
    )
}
