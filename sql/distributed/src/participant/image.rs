//! The form in which a transaction's distributed state moves to another coordinator.

use std::rc::Rc;
use std::sync::Arc;

use cairn_sql_binder::utility::IsolationLevel;
use cairn_sql_exec::core::Core;
use cairn_sql_exec::transaction::state::{Savepoint, TransactionState};
use cairn_txn::Timestamp;
use serde::{Deserialize, Serialize};

use crate::constraints::foreign_keys::DeferredCheck;
use crate::participant::connection::RemoteSession;
use crate::participant::pool::{DistributedState, Participant};
use crate::participant::savepoints::{ConstraintModeChange, SavepointsImage};
use crate::participant::settings::Setting;
use crate::participant::setup::Step;

/// The state of a transaction apart from its participants and its snapshot.
#[derive(Debug, Default, Serialize, Deserialize)]
pub(crate) struct DistributedImage {
    lost_participant: bool,
    began_writable: bool,
    constraints: Vec<ConstraintModeChange>,
    deferred_checks: Vec<DeferredCheck>,
}

/// What a coordinator knows about an enlisted participant.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct ParticipantImage {
    pub(crate) shard: Arc<str>,
    standard_settings: Vec<Setting>,
    variable_settings: Vec<Setting>,
    savepoints: SavepointsImage,
    steps: Vec<Step>,
    newest: u64,
    has_work: bool,
    /// In a SERIALIZABLE block: it reads at the time of the block's queries.
    holds_snapshot: bool,
}

fn savepoints_of(state: &TransactionState) -> &[Savepoint] {
    match state {
        TransactionState::Implicit(active)
        | TransactionState::Block(active)
        | TransactionState::Failed(Some(active)) => &active.savepoints,
        TransactionState::Idle | TransactionState::Failed(None) => &[],
    }
}

fn is_serializable_block(state: &TransactionState) -> bool {
    matches!(state, TransactionState::Block(active) if active.isolation == IsolationLevel::Serializable)
}

/// Takes the distributed state out of a backend, which must still have its transaction.
pub(crate) fn take_image(
    core: &Rc<Core>,
    transaction: &TransactionState,
    state: &mut DistributedState,
) -> (DistributedImage, Vec<(ParticipantImage, RemoteSession)>) {
    let open = savepoints_of(transaction);
    let query_time = state.query_snapshot.at().filter(|_| is_serializable_block(transaction));
    let detach = |participant: Participant| {
        let is_at_query_time = query_time == Some(participant.read_at);
        let Participant { replica_set, mut remote, settings, savepoints, newest, has_work, holds_snapshot, .. } =
            participant;
        let image = ParticipantImage {
            shard: replica_set,
            standard_settings: settings.standard.to_vec(),
            variable_settings: settings.variable,
            savepoints: savepoints.into_image(open),
            steps: remote.take_steps(),
            newest: newest.0,
            has_work,
            holds_snapshot: holds_snapshot || is_at_query_time,
        };
        (image, *remote)
    };
    let participants = state.participants.extract_if(.., |participant| participant.is_enlisted).map(detach).collect();
    let image = DistributedImage {
        lost_participant: state.lost_participant,
        began_writable: state.began_writable,
        constraints: std::mem::take(&mut state.constraints),
        deferred_checks: std::mem::take(&mut state.deferred_checks),
    };
    state.abort_participants(core);
    (image, participants)
}

/// Continues a transaction in a backend that has restored its savepoints.
pub(crate) fn restore_image(
    core: &Core,
    transaction: &TransactionState,
    state: &mut DistributedState,
    image: DistributedImage,
    participants: Vec<(ParticipantImage, RemoteSession)>,
) {
    for (image, remote) in participants {
        let mut participant =
            Participant::new(&image.shard, Box::new(remote), core.removal_flag(&image.shard), Box::default());
        participant.begin();
        image.steps.into_iter().for_each(|step| participant.remote.defer(step));
        (participant.settings.standard, participant.settings.variable) =
            (image.standard_settings.into(), image.variable_settings);
        participant.savepoints = image.savepoints.restore(savepoints_of(transaction));
        (participant.newest, participant.has_work) = (Timestamp(image.newest), image.has_work);
        match is_serializable_block(transaction) {
            true => state.query_snapshot.adopt(&mut participant, image.holds_snapshot),
            false => participant.holds_snapshot = image.holds_snapshot,
        }
        state.participants.push(participant);
    }
    (state.lost_participant, state.began_writable) = (image.lost_participant, image.began_writable);
    (state.constraints, state.deferred_checks) = (image.constraints, image.deferred_checks);
}
