//! The released items for handing over a transaction with one participant.

use std::convert::Infallible;
use std::sync::Arc;

use cairn_sql_exec::backend::Backend;
use cairn_sql_exec::transaction::handover::has_run_statement;
use cairn_txn::{Access, Timestamp};
use tokio::io::DuplexStream;

use crate::participant::pool::Participant;
use crate::state::RemoteStateExt;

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
#[deprecated(note = "use `Session::arrive`")]
pub fn adopt_transaction(backend: &mut Backend, handed: Option<HandedOverParticipant>) {
    backend.remote_state.get_mut().began_writable =
        has_run_statement(backend) && backend.transaction_modes().access == Access::ReadWrite;
    let Some(handed) = handed else { return };
    let HandedOverParticipant { shard, pipe, cancel_key, settings, joined_at, has_work } = handed;
    let remote = super::resume(&backend.core, &shard, Box::new(pipe), cancel_key);
    let mut participant = Participant::new(&shard, Box::new(remote), backend.core.removal_flag(&shard), Box::default());
    participant.begin();
    (participant.settings.standard, participant.newest, participant.has_work) = (settings.into(), joined_at, has_work);
    let state = backend.remote_state.get_mut();
    // Each hand-over brings a new remote session, so the idle ones would accumulate.
    state.participants.retain(|idle| idle.replica_set != shard);
    state.participants.push(participant);
}

/// Never completes.
#[deprecated(note = "a coordinator detects the deadlocks of its own sessions")]
pub async fn detect_local_deadlocks(_: &Backend) -> Infallible {
    std::future::pending().await
}
