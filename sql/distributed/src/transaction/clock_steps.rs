//! The requests about time that a coordinator sends to a shard, and the shard's side of them.
//!
//! They travel as setup steps. The shard replies with a ParameterStatus that holds its clock and the step's answer.

use std::sync::Arc;

use cairn_base::fault;
use cairn_sql_catalog::cluster_version::ClusterVersion;
use cairn_sql_exec::backend::Backend;
use cairn_sql_exec::core::Core;
use cairn_sql_exec::failure::{serialization_failure, txn_error};
use cairn_sql_exec::time_travel::settings::{ShardLimits, store_shard_limits};
use cairn_sql_exec::time_travel::shards;
use cairn_sql_exec::transaction::state::TransactionState;
use cairn_sql_exec::transaction::timestamps::{self, CLOCK_PARAMETER, VERSION_PREFIX};
use cairn_sql_types::{SqlError, SqlState};
use cairn_txn::{Isolation, Parts, SharedClock, Timestamp};
use serde::{Deserialize, Serialize};

use crate::participant::connection::RemoteSession;
use crate::participant::setup::Step;
use crate::state::RemoteStateExt;

/// A request about time. The numbers are timestamps, unless stated otherwise. A hand-over encodes a variant by its
/// position, so new ones come last.
#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub(crate) enum ClockStep {
    /// Carries the sender's clock.
    Observe(u64),
    /// Replaces the session's pin.
    Pin(Option<u64>),
    /// Waits for the prepared parts. Answers the time up to which parts may remain undecided.
    AwaitParts,
    /// Waits until the ceiling is durably above a snapshot.
    RaiseCeiling(u64),
    /// Fixes the block's snapshot: see [`Parts::read_at`]. Under READ COMMITTED it lasts until `Release`.
    ReadAt {
        at: u64,
        began: u64,
    },
    /// Fixes the snapshot of a block that uses no other shard.
    ReadNewest,
    Release,
    /// Answers the timestamp and the log index of the newest record in a snapshot.
    Position(u64),
    /// Answers the wall-clock time in microseconds.
    WallClock,
    /// Sets the commit wait, in microseconds.
    CommitWait(u64),
    /// Makes the block a transaction in the past.
    ReadPast(u64),
    /// Like `ReadAt`, on a follower whose newest record must have reached `needs`.
    ReadOnFollower {
        at: u64,
        needs: u64,
    },
    /// Waits until a follower has a record at or above this time.
    AwaitRecord(u64),
    /// Sets the limits of the shard's history.
    RetainHistory(ShardLimits),
    /// Like `ReadAt`, after validating the block's reads: see [`Parts::advance_to`].
    AdvanceTo {
        at: u64,
        began: u64,
    },
    /// Raises the [meeting time](SharedClock::raise_meeting_time), and answers it.
    MeetingTime(u64),
}

impl ClockStep {
    pub(crate) fn may_wait(self) -> bool {
        matches!(
            self,
            Self::AwaitParts
                | Self::RaiseCeiling(_)
                | Self::ReadNewest
                | Self::ReadPast(_)
                | Self::ReadOnFollower { .. }
                | Self::AwaitRecord(_)
                | Self::RetainHistory(_)
        )
    }

    /// Applies a step that cannot wait.
    pub(crate) fn apply(self, backend: &mut Backend) -> Result<(), SqlError> {
        match self {
            Self::Observe(at) => {
                observe(&backend.core, at);
                timestamps::report_clock(backend, "");
            }
            Self::Pin(from) => {
                let pin = from.map(|from| backend.core.shared_clock().pin_from(Timestamp(from)));
                backend.remote_state.get_mut().pin = pin;
            }
            Self::ReadAt { at, began } => read_at(backend, Timestamp(at), Timestamp(began))?,
            Self::AdvanceTo { at, began } => {
                advance_snapshot(&backend.core, &mut backend.state, Timestamp(at), Timestamp(began))?;
            }
            Self::Release => {
                if let Some(active) = backend.state.active() {
                    active.txn.hold_snapshot(false);
                }
            }
            Self::Position(at) => {
                let found = backend.core.with_shard(|shard| Parts::position_at(shard, Timestamp(at)));
                let found = found.ok_or_else(snapshot_lost_error)?;
                timestamps::report_clock(backend, &format!("{} {}", found.at.0, found.index.0));
            }
            Self::WallClock => {
                let now = cairn_sql_exec::core::from_postgres_micros(backend.core.now());
                timestamps::report_clock(backend, &now.to_string());
            }
            Self::MeetingTime(micros) => {
                let raised = backend.core.shared_clock().raise_meeting_time(micros);
                timestamps::report_clock(backend, &raised.to_string());
            }
            Self::CommitWait(micros) => timestamps::set_commit_wait(&backend.core, micros),
            Self::AwaitParts
            | Self::RaiseCeiling(_)
            | Self::ReadNewest
            | Self::ReadPast(_)
            | Self::ReadOnFollower { .. }
            | Self::AwaitRecord(_)
            | Self::RetainHistory(_) => {
                return Err(SqlError::internal("a clock request was applied without waiting"));
            }
        }
        Ok(())
    }

    /// Applies any step.
    pub(crate) async fn run(self, backend: &mut Backend) -> Result<(), SqlError> {
        let core = backend.core.clone();
        match self {
            Self::AwaitParts => {
                let began = timestamps::await_prepared_parts(&core).await;
                timestamps::report_clock(backend, &began.0.to_string());
                Ok(())
            }
            Self::RaiseCeiling(at) => {
                backend.interruptible(None, timestamps::raise_ceiling(&core, Timestamp(at))).await?
            }
            Self::ReadNewest => {
                let began = timestamps::await_prepared_parts(&core).await;
                read_at(backend, core.with_shard(|shard| shard.newest()), began)
            }
            Self::ReadPast(at) => Box::pin(shards::read_in_past(backend, Timestamp(at))).await,
            Self::ReadOnFollower { needs, .. } if core.with_shard(|shard| shard.newest()).0 < needs => {
                Err(snapshot_lost_error())
            }
            Self::ReadOnFollower { at, .. } => {
                read_at(backend, Timestamp(at), Timestamp::ZERO)?;
                let active = backend.state.active().expect("the transaction has a snapshot");
                shards::complete_for_participant(&core, &backend.database, active).await
            }
            Self::AwaitRecord(at) => backend.interruptible(None, shards::wait_for_record(&core, Timestamp(at))).await?,
            Self::RetainHistory(limits) => store_shard_limits(&core, limits).await,
            step => step.apply(backend),
        }
    }

    /// Sends the step to a session that carries clocks, and returns the numbers of its answer.
    pub(crate) async fn ask<const N: usize>(self, remote: &mut RemoteSession) -> Result<[u64; N], SqlError> {
        remote.defer(Step::Clock(self));
        remote.send_steps().await?;
        let answer = remote.clock.as_mut().map(|clock| std::mem::take(&mut clock.answer)).unwrap_or_default();
        let invalid = |_| SqlError::new(SqlState::PROTOCOL_VIOLATION, "invalid clock report from a replica set");
        answer.try_into().map_err(invalid)
    }
}

/// Raises a shard's clock to that of a coordinator.
pub(crate) fn observe(core: &Core, at: u64) {
    if !fault!(SnapshotIsNotObserved) {
        core.shared_clock().observe(Timestamp(at));
    }
}

/// Fixes a participant's snapshot.
fn read_at(backend: &mut Backend, at: Timestamp, began: Timestamp) -> Result<(), SqlError> {
    fix_snapshot(&backend.core, &mut backend.state, at, began)?;
    backend.with_txn(|_, txn| txn.hold_snapshot(txn.isolation() == Isolation::ReadCommitted));
    Ok(())
}

/// Makes the backend's transaction read its own shard at `at`.
pub(super) fn fix_snapshot(
    core: &Core,
    transaction: &mut TransactionState,
    at: Timestamp,
    began: Timestamp,
) -> Result<(), SqlError> {
    let active = transaction.active().ok_or_else(|| SqlError::internal("no transaction for a snapshot"))?;
    core.with_shard(|shard| {
        Parts::position_at(shard, at).ok_or_else(snapshot_lost_error)?;
        Parts::read_at(shard, &mut active.txn, at, began).map_err(txn_error)
    })
}

/// Like [`fix_snapshot`], for a serializable transaction that may have read already.
pub(super) fn advance_snapshot(
    core: &Core,
    transaction: &mut TransactionState,
    at: Timestamp,
    began: Timestamp,
) -> Result<(), SqlError> {
    let active = transaction.active().ok_or_else(|| SqlError::internal("no transaction for a snapshot"))?;
    core.with_shard(|shard| {
        Parts::position_at(shard, at).ok_or_else(snapshot_lost_error)?;
        Parts::advance_to(shard, &mut active.txn, at, began).map_err(txn_error)
    })
}

fn snapshot_lost_error() -> SqlError {
    serialization_failure("a replica set no longer has the transaction's snapshot")
        .detail("Its leader has changed, or the connection to it was lost.")
}

/// The clock that a remote session's requests carry, and that its replies raise.
pub(crate) struct CarriedClock {
    own: Arc<SharedClock>,
    answer: Vec<u64>,
    /// The version of the shard's release, once it has reported its clock.
    pub(crate) version: Option<ClusterVersion>,
}

impl CarriedClock {
    pub(crate) fn new(own: Arc<SharedClock>) -> Self {
        Self { own, answer: Vec::new(), version: None }
    }

    /// Returns the step that precedes a request.
    pub(crate) fn step(&self) -> Step {
        Step::Clock(ClockStep::Observe(self.now()))
    }

    pub(crate) fn now(&self) -> u64 {
        self.own.now().0
    }

    /// Handles the body of the FunctionCallResponse to a forwarded request.
    pub(crate) fn receive_forwarded(&self, body: &[u8]) {
        self.own.observe(Timestamp(body.last_chunk().map_or(0, |clock| u64::from_be_bytes(*clock))));
    }

    /// Handles the body of a ParameterStatus.
    pub(crate) fn receive(&mut self, body: &[u8]) {
        let value = body.strip_prefix(CLOCK_PARAMETER.as_bytes()).and_then(|rest| rest.strip_prefix(&[0]));
        let Some(value) = value.and_then(|value| std::str::from_utf8(value).ok()) else { return };
        let words = || value.split([' ', '\0']);
        let version: Option<u32> = words().find_map(|word| word.strip_prefix(VERSION_PREFIX)?.parse().ok());
        self.version = Some(ClusterVersion(version.unwrap_or(0)));
        let mut numbers = words().filter_map(|word| word.parse::<u64>().ok());
        self.own.observe(Timestamp(numbers.next().unwrap_or(0)));
        self.answer = numbers.collect();
    }
}
