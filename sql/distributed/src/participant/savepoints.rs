//! Savepoints and SET CONSTRAINTS on participants.
//!
//! Before a participant runs a statement, its savepoints and constraint modes equal the coordinator's. The coordinator
//! sends them lazily: SAVEPOINT and RELEASE cost a participant nothing until it is used again, and a participant that
//! has not been used since a savepoint has nothing to roll back. SQL savepoints and PL/pgSQL blocks with an EXCEPTION
//! clause share this mechanism. On a participant, a savepoint is named after its position in the stack.

use std::sync::Arc;
use std::time::Instant;

use cairn_sql_catalog::Oid;
use cairn_sql_catalog::schema::Table;
use cairn_sql_exec::backend::Backend;
use cairn_sql_exec::layers::BoxFuture;
use cairn_sql_exec::layers::{RemoteSlot, Slot};
use cairn_sql_exec::transaction::deferred;
use cairn_sql_exec::transaction::state::{Savepoint, TransactionState};
use cairn_sql_router::placement::TableLocation;
use cairn_sql_types::SqlError;
use cairn_txn::SavepointId;
use serde::{Deserialize, Serialize};

use crate::participant::pool::{DistributedState, Participant};
use crate::participant::setup::Step;
use crate::state::RemoteStateExt;
use crate::transaction::deadlock;

/// A SET CONSTRAINTS command, and the replica sets that have the constraint. `None` means all of them.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct ConstraintModeChange {
    command: String,
    sets: Option<Vec<Arc<str>>>,
}

impl ConstraintModeChange {
    fn is_for(&self, replica_set: &Arc<str>) -> bool {
        self.sets.as_ref().is_none_or(|known| known.contains(replica_set))
    }
}

/// The savepoint and constraint state of one participant in the current transaction.
#[derive(Default)]
pub(crate) struct RemoteSavepoints {
    /// The savepoints that are open on it, outermost first. `None` is one that an earlier coordinator has released.
    open: Vec<Option<SavepointId>>,
    /// How many of the transaction's SET CONSTRAINTS commands are in effect on it.
    constraints: usize,
    /// It must still roll back to the last of `open`.
    needs_rollback: bool,
}

/// [`RemoteSavepoints`] without the IDs, which differ on each coordinator.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct SavepointsImage {
    open: usize,
    common: usize,
    constraints: usize,
    needs_rollback: bool,
}

impl SavepointsImage {
    pub(crate) fn restore(self, own: &[Savepoint]) -> RemoteSavepoints {
        let id = |at: usize| own.get(at).filter(|_| at < self.common).map(|savepoint| savepoint.id);
        RemoteSavepoints {
            open: (0..self.open).map(id).collect(),
            constraints: self.constraints,
            needs_rollback: self.needs_rollback,
        }
    }
}

impl RemoteSavepoints {
    /// Returns how many of the coordinator's savepoints the participant has.
    fn count_common(&self, own: &[Savepoint]) -> usize {
        self.open.iter().zip(own).take_while(|(open, own)| **open == Some(own.id)).count()
    }

    pub(crate) fn into_image(self, own: &[Savepoint]) -> SavepointsImage {
        let Self { constraints, needs_rollback, .. } = self;
        SavepointsImage { open: self.open.len(), common: self.count_common(own), constraints, needs_rollback }
    }

    /// Returns the pending ROLLBACK TO, and marks it as sent.
    fn take_rollback(&mut self) -> Option<Step> {
        std::mem::take(&mut self.needs_rollback).then(|| Step::RollbackTo(self.open.len() - 1))
    }

    /// Returns the commands that bring the participant to the coordinator's state, and marks them as sent.
    fn take_commands(
        &mut self,
        replica_set: &Arc<str>,
        wanted: &[Savepoint],
        constraints: &[ConstraintModeChange],
    ) -> Vec<Step> {
        let mut commands = Vec::from_iter(self.take_rollback());
        let common = self.count_common(wanted);
        if common < self.open.len() {
            commands.push(Step::Release(common));
            self.open.truncate(common);
        }
        let mut constrain_up_to = |end: usize, commands: &mut Vec<Step>| {
            let new = constraints.iter().take(end).skip(self.constraints);
            commands.extend(new.filter(|new| new.is_for(replica_set)).map(|new| Step::Command(new.command.clone())));
            self.constraints = self.constraints.max(end);
        };
        for savepoint in &wanted[common..] {
            constrain_up_to(savepoint.constraints, &mut commands);
            commands.push(Step::Savepoint(self.open.len()));
            self.open.push(Some(savepoint.id));
        }
        constrain_up_to(constraints.len(), &mut commands);
        commands
    }
}

impl DistributedState {
    /// Returns how many SET CONSTRAINTS commands are in effect, for a savepoint to record.
    pub(crate) fn count_constraints(&self) -> usize {
        self.constraints.len()
    }

    /// Records that the coordinator has rolled back to the savepoint at this position. `roll_back_participants` sends
    /// the rollback.
    pub(crate) fn roll_back_to(&mut self, position: usize, savepoint: &Savepoint) {
        self.roll_back_deferred_checks(position, savepoint.remote_checks);
        self.constraints.truncate(savepoint.constraints);
        // The failed statement's row changes are undone, so no constraint may act on them.
        self.discard_change_reports();
        self.relocating_table = None;
        let was_used = |participant: &&mut Participant| {
            participant.is_enlisted && participant.savepoints.open.get(position) == Some(&Some(savepoint.id))
        };
        for participant in self.participants.iter_mut().filter(was_used) {
            participant.savepoints.open.truncate(position + 1);
            participant.savepoints.constraints = savepoint.constraints;
            participant.savepoints.needs_rollback = true;
            // The rollback may restore the setting that holds a snapshot.
            participant.holds_snapshot = true;
        }
    }
}

/// Waits briefly until the participants of an aborted transaction have released their row locks.
#[doc(hidden)]
pub async fn wait_for_rollbacks(state: &mut Slot<RemoteSlot>) {
    state.get_mut().wait_for_rollbacks().await;
}

/// Completes pending rollbacks, so that participants undo their writes and release their locks at once.
pub async fn roll_back_participants(backend: &mut Backend) -> Result<(), SqlError> {
    wait_for_rollbacks(&mut backend.remote_state).await;
    let mut done = Ok(());
    while let Some(at) =
        backend.remote_state.get().participants.iter().position(|participant| participant.savepoints.needs_rollback)
    {
        let mut participant = backend.remote_state.get_mut().participants.remove(at);
        participant.savepoints.take_rollback().into_iter().for_each(|step| participant.remote.defer(step));
        done = done
            .and(backend.interruptible(backend.statement_deadline(), participant.remote.send_steps()).await.flatten());
        backend.remote_state.get_mut().put_back(participant);
    }
    done
}

/// Gives a participant the coordinator's savepoints and constraint modes, with its next request.
pub(crate) fn sync_savepoints(state: &DistributedState, transaction: &TransactionState, participant: &mut Participant) {
    let wanted = transaction.active_ref().map_or(&[][..], |active| &active.savepoints);
    let steps = participant.savepoints.take_commands(&participant.replica_set, wanted, &state.constraints);
    steps.into_iter().for_each(|step| participant.remote.defer(step));
}

/// Runs SET CONSTRAINTS on the participants that have the constraints, and records it for later participants.
pub async fn set_remote_constraints(
    backend: &mut Backend,
    names: Option<&[Vec<String>]>,
    deferred: bool,
) -> Result<(), SqlError> {
    set_remote_constraints_future(backend, names, deferred).await
}

#[inline(never)]
fn set_remote_constraints_future<'a>(
    backend: &'a mut Backend,
    names: Option<&'a [Vec<String>]>,
    deferred: bool,
) -> BoxFuture<'a, Result<(), SqlError>> {
    Box::pin(async move {
        if !backend.core.has_remote_tiers() || !backend.in_block() {
            return Ok(());
        }
        let mode = if deferred { "DEFERRED" } else { "IMMEDIATE" };
        let new = match names {
            None => vec![ConstraintModeChange { command: format!("SET CONSTRAINTS ALL {mode}"), sets: None }],
            Some(names) => {
                let constraints = deferred::resolve_constraints(backend, names, deferred)?;
                constraints
                    .into_iter()
                    .filter_map(|constraint| set_constraints_command(backend, constraint, mode))
                    .collect()
            }
        };
        let deadline = backend.statement_deadline();
        let mut done = Ok(());
        for mut participant in std::mem::take(&mut backend.remote_state.get_mut().participants) {
            if participant.is_enlisted && done.is_ok() {
                done = send_set_constraints(backend, &mut participant, &new, deadline).await;
            }
            backend.remote_state.get_mut().put_back(participant);
        }
        backend.remote_state.get_mut().constraints.extend(new);
        done
    })
}

/// Sends SET CONSTRAINTS commands to one participant. They may raise a violation, so the savepoints that can undo
/// the error are sent first.
async fn send_set_constraints(
    backend: &Backend,
    participant: &mut Participant,
    new: &[ConstraintModeChange],
    deadline: Option<Instant>,
) -> Result<(), SqlError> {
    sync_savepoints(backend.remote_state.get(), &backend.state, participant);
    participant.savepoints.constraints += new.len();
    for constrain in new {
        if constrain.is_for(&participant.replica_set) {
            deadlock::run_remote_command(backend, participant, &constrain.command, deadline).await?;
        }
    }
    Ok(())
}

/// Returns the command for one constraint, if other replica sets enforce it.
fn set_constraints_command(backend: &Backend, constraint: Oid, mode: &str) -> Option<ConstraintModeChange> {
    let catalog = backend.catalog();
    let of = |table: &Arc<Table>| {
        let foreign =
            table.foreign_keys.iter().find(|key| key.oid == constraint && !key.apart && !table.is_partitioned());
        let unique = table.indexes.iter().find(|index| index.constraint == Some(constraint));
        let name = foreign.map(|key| &key.name).or(unique.map(|index| &index.name))?;
        Some((backend.qualified_name(table.schema, name), TableLocation::of_definition(table)?.sets))
    };
    let (name, replica_sets) = catalog.tables().find_map(of)?;
    Some(ConstraintModeChange { command: format!("SET CONSTRAINTS {name} {mode}"), sets: Some(replica_sets) })
}
