//! Beginning a distributed transaction again after its commit has failed.
//!
//! A participant that fails validation aborts, and so do the other parts. The log outlives that abort, and a new
//! transaction takes over the modes and `now()`. This happens only after 40001, which means that no part has committed.

use std::cell::OnceCell;
use std::time::Instant;

use cairn_base::LogIndex;
use cairn_sql_types::SqlError;

use super::answer::{Output, Recorder};
use super::log::{begin_execution, end_execution};
use super::repeat::Replays;
use super::{Execute, REPLAYS_MAX, can_replay, is_conflict};
use crate::backend::Backend;
use crate::client::Client;
use crate::client_ref::ClientRef;
use crate::failure::Failure;
use crate::layers::BoxFuture;
use crate::transaction::conflicts::{self, NoReplay};
use crate::transaction::control::{abort_transaction, begin_with};
use crate::transaction::state::{Characteristics, TransactionState};

/// What a transaction needs to begin again. While this exists, the end of the transaction leaves the log in place.
#[must_use]
pub(super) struct RestartPoint {
    modes: Characteristics,
    is_block: bool,
    chained: bool,
    /// The value of `now()`.
    began: i64,
    timer: OnceCell<Instant>,
    /// The reservation of the logged sequence values.
    durable_index: LogIndex,
}

impl RestartPoint {
    /// Must directly precede a commit. Returns `None` if the transaction cannot begin again.
    pub(super) fn before_commit(backend: &mut Backend) -> Option<Self> {
        if !can_replay(backend) || backend.dispatcher.has_cursors(backend) {
            return None;
        }
        // The abort releases every lock, and the client may have relied on an explicit one outside the database.
        if backend.transaction.replay.has_explicit_locks || !backend.transaction_locks.is_empty() {
            backend.transaction.conflicts.explain_no_replay(NoReplay::Lock);
            return None;
        }
        let (active, began) = (backend.state.active_ref()?, backend.settings.decoded().eval.transaction_start);
        let (modes, chained, timer) = (active.characteristics(), active.chained, active.timer.clone());
        let (is_block, durable_index) = (backend.in_block(), active.durable_index);
        backend.transaction.replay.outlives_transaction = true;
        Some(Self { modes, is_block, chained, began, timer, durable_index })
    }

    /// Must follow the commit. If `failure` is a conflict, begins the transaction again and returns it. The caller then
    /// replays the log, or aborts.
    pub(super) fn after_commit(self, backend: &mut Backend, failure: Option<&Failure>) -> Option<SqlError> {
        backend.transaction.replay.outlives_transaction = false;
        let can_begin = backend.transaction.replay.is_complete && matches!(backend.state, TransactionState::Idle);
        if let Some(Failure::Sql(error)) = failure
            && is_conflict(error)
            && can_begin
            && self.begin_again(backend, error).is_ok()
        {
            return Some(error.clone());
        }
        backend.transaction.replay.end_transaction();
        None
    }

    fn begin_again(self, backend: &mut Backend, conflict: &SqlError) -> Result<(), SqlError> {
        // The shard has recorded the conflict under the old transaction's ID.
        conflicts::begin_replay(backend, conflict);
        backend.transaction.conflicts.expect_restart();
        let mut active = begin_with(backend, self.modes)?;
        (active.chained, active.timer, active.durable_index) = (self.chained, self.timer, self.durable_index);
        backend.settings.eval_mut().transaction_start = self.began;
        backend.activity.transaction_began.set(self.began);
        backend.state =
            if self.is_block { TransactionState::Block(active) } else { TransactionState::Implicit(active) };
        backend.transaction.replay.is_restarted = true;
        Ok(())
    }
}

/// Commits the implicit transaction of a database with shards, and replays it after a conflict.
#[inline]
pub async fn commit_implicit<E: Execute>(backend: &mut Backend, client: &mut impl Client) -> Result<(), Failure> {
    match can_replay(backend) {
        true => commit_with_replays::<E>(backend, ClientRef::new(client)).await,
        false => E::commit(backend, client).await,
    }
}

#[inline(never)]
fn commit_with_replays<'a, E: Execute>(
    backend: &'a mut Backend,
    mut client: ClientRef<'a>,
) -> BoxFuture<'a, Result<(), Failure>> {
    Box::pin(async move {
        let (deadline, mark, mut replays) = (backend.statement_deadline(), client.mark(), None::<Replays>);
        let _deadline = backend.share_deadline(deadline);
        while replays.as_ref().is_none_or(|replays| replays.left() > 0)
            && let Some(restart) = RestartPoint::before_commit(backend)
        {
            // Deferred triggers and checks run statements, which the next commit repeats.
            begin_execution(backend, &[]);
            let mut recorder = Recorder::new(&mut client, Output::Unrecorded);
            let done = E::commit(backend, &mut recorder).await;
            end_execution(backend);
            let failure = done.as_ref().err().filter(|_| !recorder.has_flushed());
            let Some(conflict) = restart.after_commit(backend, failure) else { return done };
            client.rewind(mark);
            let replays = replays.get_or_insert_with(|| Replays::new(REPLAYS_MAX, deadline, conflict));
            replays.run(backend, &mut client).await.inspect_err(|_| abort_transaction(backend, &mut client))?;
        }
        E::commit(backend, &mut client).await
    })
}
