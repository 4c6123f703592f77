//! The catalog shard's side of a hand-over: it enlists the participant of a local transaction as a remote session.

use std::convert::Infallible;
use std::sync::Arc;

use cairn_base::fault;
use cairn_sql_exec::backend::Backend;
use cairn_sql_exec::transaction::handover::has_run_statement;
use cairn_txn::{Access, Timestamp};
use tokio::io::DuplexStream;

use crate::constraints::capture::CAPTURE_SETTING;
use crate::participant::connection::RemoteSession;
use crate::participant::pool::Participant;
use crate::participant::replica_sets;
use crate::state::RemoteStateExt;
use crate::transaction::deadlock;
use crate::transaction::pending_commits::RowSet;

/// The open participant of a local transaction, on its way to the catalog shard. Dropping it aborts the transaction.
#[derive(Debug)]
pub struct HandedOverParticipant {
    /// The name of its shard.
    pub shard: Arc<str>,
    /// The pipe on which it now speaks PostgreSQL's protocol.
    pub pipe: DuplexStream,
    /// Its process ID and the secret of its cancel requests.
    pub cancel_key: (i32, [u8; 4]),
    /// The settings that it has received.
    pub settings: Vec<(String, String)>,
    /// A timestamp of the catalog shard between the last DDL that it has seen and the next.
    pub joined_at: Timestamp,
    /// Whether it has changed or locked rows.
    pub has_work: bool,
}

/// Continues a local transaction as a distributed one. The backend must have restored its transaction.
pub fn adopt_transaction(backend: &mut Backend, handed: Option<HandedOverParticipant>) {
    backend.remote_state.get_mut().began_writable =
        has_run_statement(backend) && backend.transaction_modes().access == Access::ReadWrite;
    let Some(handed) = handed.filter(|_| !fault!(DropParticipant)) else { return };
    let HandedOverParticipant { shard, pipe, cancel_key, mut settings, joined_at, has_work } = handed;
    let out_of_band = replica_sets::out_of_band_sender(&backend.core, &shard);
    let mut remote = RemoteSession::resume_block(Box::new(pipe), cancel_key, out_of_band);
    remote.count_for(&backend.core, &shard);
    let mut participant = Participant::new(backend, &shard, remote, backend.core.removal_flag(&shard));
    participant.begin();
    settings.push((CAPTURE_SETTING.to_owned(), String::new()));
    (participant.settings, participant.newest, participant.has_work) = (settings, joined_at, has_work);
    let state = backend.remote_state.get_mut();
    if has_work {
        state.changed_rows = RowSet::any();
    }
    // Each hand-over brings a new remote session, so the idle ones would accumulate.
    state.participants.extend(state.returned.take());
    state.participants.retain(|idle| idle.replica_set != shard);
    state.participants.push(participant);
}

/// Detects the deadlocks of a session that runs on a coordinator, once it holds table locks on the catalog shard. Until
/// then, a cycle through it lies within its shard or contains a remote session, whose owner detects it.
pub async fn detect_local_deadlocks(backend: &Backend) -> Infallible {
    if let Some(offloaded) = backend.activity.offloaded() {
        offloaded.locks.wait_for_transfer().await;
        let participant = Vec::from_iter(offloaded.locks.participant());
        offloaded.locks.report_deadlock(Box::pin(deadlock::detect_distributed_deadlock(backend, &participant)).await);
        backend.activity.remote_blockers.take();
        backend.cancel.raise();
    }
    std::future::pending().await
}
