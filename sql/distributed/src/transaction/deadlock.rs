//! Distributed deadlock detection. Each shard sees only its own part of the wait-for graph.
//!
//! While a session waits for a participant, it asks that shard once per second whether a lock blocks it. If so, it
//! collects the graph from all shards. Of the sessions in a cycle that wait on data shards, only the one whose wait began
//! last fails, so there is one victim although several coordinators search. The victim's waits end before it releases
//! any lock. Otherwise the survivor could reach a shard where the victim still waits for it, and close a second cycle.

use std::cell::RefCell;
use std::collections::{BTreeMap, BTreeSet};
use std::future::poll_fn;
use std::rc::Rc;
use std::sync::Arc;
use std::task::{Poll, ready};
use std::time::{Duration, Instant};

use cairn_sql_exec::backend::Backend;
use cairn_sql_exec::core::activity::SessionActivity;
use cairn_sql_exec::core::wait_graph::DEADLOCK_TIMEOUT;
use cairn_sql_exec::core::wait_graph::{self, LockWait};
use cairn_sql_exec::core::{Core, LocalFuture};
use cairn_sql_exec::lease::requests::{CatalogReply, CatalogRequest};
use cairn_sql_types::{SqlError, SqlState};
use futures::future::{join, join_all};

use crate::commit::resolver;
use crate::participant::connection::RowBatch;
use crate::participant::pool::Participant;
use crate::state::RemoteStateExt;
use crate::transaction::follower_reads;
use crate::transaction::lock_waits::{TIMEOUT, cancel_waits_on, waits_on};

/// The longest time by which the search for a deadlock starts late.
const SLOW_WAIT: Duration = Duration::from_millis(50);

/// Identifies a remote session by its replica set and its process id.
pub(crate) type RemoteSessionId = (Arc<str>, i32);

impl Participant {
    pub(crate) fn remote_id(&self) -> RemoteSessionId {
        (self.replica_set.clone(), self.remote.process)
    }
}

/// Tells a session's slow waits from the others with one timer. A timer for each wait would cost as much as a statement.
#[derive(Default)]
pub(crate) struct SlowWaits(RefCell<Option<LocalFuture<()>>>);

impl SlowWaits {
    /// Completes within [`SLOW_WAIT`], and for most calls not before the caller has given up.
    async fn until_slow(&self, core: &Core) {
        let mut is_first_poll = true;
        poll_fn(|context| {
            let (mut timer, mut is_new) = (self.0.borrow_mut(), std::mem::take(&mut is_first_poll));
            loop {
                ready!(timer.get_or_insert_with(|| core.sleep(SLOW_WAIT)).as_mut().poll(context));
                *timer = None;
                // The timer of an earlier wait may have expired before this one began.
                if !std::mem::take(&mut is_new) {
                    return Poll::Ready(());
                }
            }
        })
        .await;
    }
}

/// Returns the next batch of rows of a remote statement, with deadlock detection while it waits.
pub(crate) async fn receive_batch(
    backend: &Backend,
    participant: &mut Participant,
    deadline: Option<Instant>,
) -> Result<RowBatch, SqlError> {
    let batch = await_remote(backend, &[participant.remote_id()], deadline, participant.remote.next_batch()).await?;
    batch.map_err(|error| follower_reads::translate_error(&backend.core, error))
}

/// Runs a command on a remote session, with deadlock detection while it waits.
pub(crate) async fn run_remote_command(
    backend: &Backend,
    participant: &mut Participant,
    command: &str,
    deadline: Option<Instant>,
) -> Result<(), SqlError> {
    await_remote(backend, &[participant.remote_id()], deadline, participant.remote.command(command)).await?.map(drop)
}

/// Commits participants that have changed nothing, concurrently. A failure leaves no outcome in doubt.
pub(crate) async fn commit_readers(
    backend: &Backend,
    parts: &mut [Participant],
    deadline: Option<Instant>,
) -> Result<(), SqlError> {
    let remotes: Vec<RemoteSessionId> = parts.iter().map(Participant::remote_id).collect();
    let answers = join_all(parts.iter_mut().map(|part| part.remote.commit()));
    await_remote(backend, &remotes, deadline, answers).await?.into_iter().collect()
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
        deadlock = async {
            backend.remote_state.get().slow_waits.until_slow(&backend.core).await;
            Box::pin(detect_distributed_deadlock(&backend.core, backend.process, &backend.activity, remotes)).await
        } => Err(deadlock),
    };
    let was_blocked = !backend.activity.remote_blockers.take().is_empty();
    if was_blocked && let Err(error) = &response {
        // A deadlock may run through a request that the statement has sent to another shard and does not await yet.
        let is_victim = error.state() == SqlState::DEADLOCK_DETECTED;
        let shards = if is_victim { resolver::all_shards(&backend.core) } else { shard_names(remotes) };
        Box::pin(cancel_waits_on(&backend.core, &shards, backend.process)).await;
    }
    response
}

fn shard_names(remotes: &[RemoteSessionId]) -> Vec<String> {
    remotes.iter().map(|(shard, _)| shard.to_string()).collect()
}

/// Polls the wait-for graph, and returns only when it finds a deadlock.
pub(crate) async fn detect_distributed_deadlock(
    core: &Rc<Core>,
    process: i32,
    activity: &SessionActivity,
    remotes: &[RemoteSessionId],
) -> SqlError {
    loop {
        core.sleep(DEADLOCK_TIMEOUT).await;
        let own = waits_on(core, &shard_names(remotes)).await.into_iter().filter(|wait| wait.process == process);
        let blockers: Vec<i32> = own.flat_map(|wait| wait.blockers).collect();
        activity.remote_blockers.borrow_mut().clone_from(&blockers);
        // The shards answer at different times, so a cycle counts only if it is still there.
        if !blockers.is_empty()
            && let Some(cycle) = search(core, process).await
            && search(core, process).await.is_some()
        {
            return deadlock_error(&cycle);
        }
    }
}

async fn search(core: &Rc<Core>, process: i32) -> Option<Vec<i32>> {
    let (on_data_shards, on_catalog) = join(waits_on(core, &resolver::all_shards(core)), catalog_waits(core)).await;
    cycle_with_victim(process, &on_data_shards, &on_catalog)
}

async fn catalog_waits(core: &Rc<Core>) -> Vec<LockWait> {
    if !core.is_coordinator() {
        return wait_graph::catalog_waits(core);
    }
    match core.timeout(TIMEOUT, core.ask_catalog_shard(CatalogRequest::LockWaits)).await {
        Ok(Ok(CatalogReply::LockWaits(waits))) => waits,
        _ => Vec::new(),
    }
}

/// Returns a cycle that starts at `victim` and contains no later wait on a data shard.
fn cycle_with_victim(victim: i32, on_data_shards: &[LockWait], on_catalog: &[LockWait]) -> Option<Vec<i32>> {
    let rank = |wait: &LockWait| (wait.since, wait.process);
    let own = on_data_shards.iter().filter(|wait| wait.process == victim).map(rank).max()?;
    let later: BTreeSet<i32> = on_data_shards.iter().filter(|wait| rank(wait) > own).map(|wait| wait.process).collect();
    let mut edges: BTreeMap<i32, Vec<i32>> = BTreeMap::new();
    for wait in on_data_shards.iter().chain(on_catalog).filter(|wait| !later.contains(&wait.process)) {
        edges.entry(wait.process).or_default().extend(&wait.blockers);
    }
    let mut path = Vec::from_iter(edges.remove_entry(&victim));
    loop {
        match path.last_mut()?.1.pop() {
            Some(next) if next == victim => return Some(path.iter().map(|(process, _)| *process).collect()),
            Some(next) => path.extend(edges.remove_entry(&next)),
            None => drop(path.pop()),
        }
    }
}

fn deadlock_error(cycle: &[i32]) -> SqlError {
    let line = |(process, blocker)| format!("Process {process} waits for a lock; blocked by process {blocker}.");
    let lines: Vec<String> = cycle.iter().zip(cycle.iter().cycle().skip(1)).map(line).collect();
    SqlError::new(SqlState::DEADLOCK_DETECTED, "deadlock detected")
        .detail(lines.join("\n"))
        .hint("The transaction might succeed if retried.")
}
