//! Distributed deadlock detection. Each replica set sees only its own part of the wait-for graph.
//!
//! While a session waits for its remote session, it asks the replica set once per second for that session's blockers.
//! It maps blockers that are remote sessions of this coordinator to their owners, whose waits are known locally. For
//! any other blocker it follows the graph on the replica set. Such a blocker is a direct client of the replica set, or
//! an abandoned remote session that has not ended yet.

use std::cell::RefCell;
use std::collections::{BTreeMap, BTreeSet};
use std::rc::Rc;
use std::sync::Arc;
use std::time::{Duration, Instant};

use cairn_sql_exec::backend::Backend;
use cairn_sql_types::SqlError;
use futures::future::join_all;

use crate::participant::connection::RowBatch;
use crate::participant::pool::Participant;
use crate::state::CoreStateExt;
use crate::transaction::recovery::{self, Coordinator};

/// The interval between checks, equal to PostgreSQL's default `deadlock_timeout`.
const DEADLOCK_TIMEOUT: Duration = Duration::from_secs(1);

/// Identifies a remote session by its replica set and its process id.
pub(crate) type RemoteSessionId = (Arc<str>, i32);

/// Maps each remote session to the process id of the coordinator session that owns it.
pub(crate) type SessionOwners = Rc<RefCell<BTreeMap<RemoteSessionId, i32>>>;

/// An entry of [`SessionOwners`], which is removed on drop.
pub(crate) struct OwnerRegistration {
    owners: SessionOwners,
    remote: RemoteSessionId,
}

impl Drop for OwnerRegistration {
    fn drop(&mut self) {
        self.owners.borrow_mut().remove(&self.remote);
    }
}

impl Coordinator {
    pub(crate) fn register_owner(&self, replica_set: &Arc<str>, remote: i32, process: i32) -> OwnerRegistration {
        let remote = (replica_set.clone(), remote);
        self.session_owners.borrow_mut().insert(remote.clone(), process);
        OwnerRegistration { owners: self.session_owners.clone(), remote }
    }
}

impl Participant {
    pub(crate) fn remote_id(&self) -> RemoteSessionId {
        (self.replica_set.clone(), self.remote.process)
    }
}

/// Returns the next batch of rows of a remote statement, with deadlock detection while it waits.
pub(crate) async fn receive_batch(
    backend: &Backend,
    participant: &mut Participant,
    deadline: Option<Instant>,
) -> Result<RowBatch, SqlError> {
    await_remote(backend, &[participant.remote_id()], deadline, participant.remote.next_batch()).await?
}

/// Runs a command on a remote session, with deadlock detection while it waits.
pub(crate) async fn run_remote_command(
    backend: &Backend,
    participant: &mut Participant,
    command: &str,
    deadline: Option<Instant>,
) -> Result<(), SqlError> {
    run_remote_command_on_all(backend, std::slice::from_mut(participant), command, deadline).await
}

/// Runs a command on several remote sessions in parallel. Returns the first error after all have responded.
pub(crate) async fn run_remote_command_on_all(
    backend: &Backend,
    parts: &mut [Participant],
    command: &str,
    deadline: Option<Instant>,
) -> Result<(), SqlError> {
    let remotes: Vec<RemoteSessionId> = parts.iter().map(Participant::remote_id).collect();
    let answers = join_all(parts.iter_mut().map(|part| part.remote.command(command)));
    await_remote(backend, &remotes, deadline, answers).await?.into_iter().try_for_each(|answer| answer.map(drop))
}

/// Awaits a response that may be blocked by a lock wait in these remote sessions. Fails on cancellation, on
/// timeout, or if the wait is part of a deadlock.
pub(crate) async fn await_remote<T>(
    backend: &Backend,
    remotes: &[RemoteSessionId],
    deadline: Option<Instant>,
    response_future: impl Future<Output = T>,
) -> Result<T, SqlError> {
    let response = tokio::select! {
        biased;
        response = backend.interruptible(deadline, response_future) => response,
        deadlock = async { Box::pin(detect_distributed_deadlock(backend, remotes)).await } => Err(deadlock),
    };
    backend.activity.remote_blockers.borrow_mut().clear();
    response
}

/// Polls the wait-for graph, and returns only when it finds a deadlock.
pub(crate) async fn detect_distributed_deadlock(backend: &Backend, remotes: &[RemoteSessionId]) -> SqlError {
    loop {
        backend.core.sleep(DEADLOCK_TIMEOUT).await;
        let mut blockers = Vec::new();
        for (replica_set, process) in remotes {
            // An unreachable replica set is asked again in the next round.
            blockers.extend(remote_blockers(backend, replica_set, *process).await.unwrap_or_default());
        }
        *backend.activity.remote_blockers.borrow_mut() = blockers;
        if let Some(deadlock) = backend.core.detect_deadlock(backend.process) {
            return deadlock;
        }
    }
}

/// Returns the coordinator sessions whose remote sessions block this one, directly or through other sessions of the
/// replica set.
async fn remote_blockers(backend: &Backend, replica_set: &Arc<str>, process: i32) -> Result<Vec<i32>, SqlError> {
    let mut asked = recovery::open_admin_session(&backend.core, replica_set, &backend.core.config.database).await?;
    let (mut waiting, mut seen, mut sessions) = (vec![process], BTreeSet::from([process]), Vec::new());
    while let Some(process) = waiting.pop() {
        let rows = asked.command(&format!("SELECT unnest(pg_blocking_pids({process}))")).await?;
        let owners = backend.core.remote_state.get().session_owners.borrow();
        for blocker in rows.iter().flatten().flatten().filter_map(|blocker| blocker.parse().ok()) {
            match owners.get(&(replica_set.clone(), blocker)) {
                Some(session) => sessions.push(*session),
                None => waiting.extend(seen.insert(blocker).then_some(blocker)),
            }
        }
    }
    Ok(sessions)
}
