//! The sole participant of a transaction. While one shard has run all statements, it has the transaction's only snapshot.
//!
//! A further statement there needs no snapshot stage, and neither a search for a remote session nor its enlistment. The
//! coordinator lists the tables, hashes the key and passes the statement on, also for a trigger or a routine.
//!
//! This is derived from the transaction's state each time, so nothing has to end it. Once the transaction uses a second shard
//! or a common snapshot, or the catalog changes, [`shard`] finds none, and statements pass all stages again.

use std::sync::Arc;

use cairn_sql_binder::utility::IsolationLevel;
use cairn_sql_exec::backend::Backend;
use cairn_sql_types::SqlError;

use crate::participant::pool::{self, Participant};
use crate::state::RemoteStateExt;
use crate::transaction::query_snapshot;
use crate::transaction::snapshot::SnapshotMode;

/// Returns the shard of the sole participant, if the transaction's statements can go straight to it.
#[inline]
pub(crate) fn shard(backend: &Backend) -> Option<&Arc<str>> {
    let state = backend.remote_state.get();
    let ([only], Some(active)) = (&state.participants[..], backend.state.active_ref()) else { return None };
    let is_usable = only.is_enlisted && !(only.holds_snapshot || only.removal.is_set() || state.lost_participant);
    // REPEATABLE READ and READ ONLY transactions need a distributed snapshot.
    let has_only_snapshot = state.began_writable
        && active.isolation != IsolationLevel::RepeatableRead
        && !(state.has_snapshot || active.txn.is_in_past())
        && state.snapshot_mode == SnapshotMode::Ordinary
        && state.query_snapshot.is_unused();
    // A table that was moved or rewritten after either snapshot must fail the statement or advance that snapshot.
    let knows_catalog = || backend.core.with_shard(|shard| shard.newest()) <= only.newest.min(active.txn.snapshot());
    let is_allowed = backend.core.is_coordinator() && backend.settings.decoded().uses_fast_paths;
    (is_allowed && is_usable && has_only_snapshot && knows_catalog()).then_some(&only.replica_set)
}

/// Takes the sole participant for one statement, like `acquire_participant`. [`shard`] must have found one.
#[inline]
pub(crate) fn take(backend: &mut Backend) -> Result<Participant, SqlError> {
    debug_assert!(
        shard(backend).is_some_and(|shard| !query_snapshot::is_needed(backend, std::slice::from_ref(shard))),
        "the statement needs a common snapshot"
    );
    let state = backend.remote_state.get_mut();
    if !state.only_reads {
        state.query_snapshot.begin_write();
    }
    let participant: Participant = state.participants.pop().expect("the transaction has a participant");
    let mut participant: Participant = pool::synchronize(backend, participant)?;
    backend.remote_state.get_mut().count_request(&mut participant);
    Ok(participant)
}
