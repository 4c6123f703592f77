//! Moving a session between the instance that has accepted it and its delegate on the catalog leader.

use cairn_sql_distributed::transaction::handover::{ParticipantConnections, count_participants};
use cairn_sql_exec::cancel::CancelFlag;
use cairn_sql_exec::core::cluster_sessions::{self, CollectReports, InstanceReport, SessionReport, SignalSender};
use cairn_sql_exec::transaction::handover::Mobility;
use cairn_sql_exec::transaction::replay::MovingLog;
use cairn_sql_exec::transaction::table_locks::{LockList, MovingLocks};
use cairn_sql_types::SqlError;
use cairn_txn::Timestamp;
use serde::{Deserialize, Serialize};

use crate::core::Core;
use crate::local::coordinator::ShardCoordinator;
use crate::local::departure;
use crate::local::moving::MovingState;
use crate::local::object_sources::ObjectSources;
use crate::session::Session;

/// A session on its way to another instance.
#[derive(Debug, Serialize, Deserialize)]
pub struct SessionImage {
    clock: u64,
    activity: SessionReport,
    state: MovingState,
    objects: ObjectSources,
    locks: LockList,
    /// It is encoded after the message that contains the image, where earlier releases ignore it.
    #[doc(hidden)]
    #[serde(skip)]
    pub replay_log: Option<MovingLog>,
}

#[doc(hidden)]
impl Core {
    /// Sleeps by the core's clock, which a simulation controls.
    pub fn sleep(&self, time: std::time::Duration) -> crate::LocalFuture<()> {
        self.inner.sleep(time)
    }

    /// Returns the commit wait of this core's shard.
    pub fn commit_wait(&self) -> std::time::Duration {
        std::time::Duration::from_micros(cairn_sql_exec::transaction::timestamps::commit_wait_micros(&self.inner))
    }

    /// Returns the statistics of the instance.
    pub fn instance_statistics(&self) -> &crate::CumulativeStatistics {
        self.inner.cumulative.instance()
    }

    /// Returns a random number, which a simulation can repeat.
    pub fn next_random(&self) -> u64 {
        self.inner.next_random()
    }

    /// Lets the catalog shard list and signal the sessions of other instances.
    pub fn connect_instances(&self, collect: CollectReports, signals: SignalSender) {
        self.inner.sessions.connect_instances(collect, signals);
    }
}

#[doc(hidden)]
impl ShardCoordinator {
    /// Describes the coordinator's sessions, for the catalog leader.
    pub fn report(&self) -> InstanceReport {
        InstanceReport::of(&self.core)
    }
}

#[doc(hidden)]
impl Session {
    /// Marks a session that has logged in on the core of an instance's coordinator.
    pub fn mark_accepted(&mut self) {
        self.backend.mobility = Mobility::OnCoordinator;
        self.movement().is_accepted = true;
    }

    /// Describes the session, for [`Self::open_delegate`].
    pub fn report(&self) -> SessionReport {
        SessionReport::of(&self.backend.activity)
    }

    /// Opens the delegate of another instance's session on the catalog shard.
    pub fn open_delegate(core: &Core, report: SessionReport, cancel: CancelFlag) -> Result<Self, SqlError> {
        let mut session = Self { backend: report.open_delegate(&core.inner, cancel)? };
        session.movement().is_delegate = true;
        Ok(session)
    }

    /// Makes this delegate keep its session.
    pub fn disable_moves(&mut self) {
        self.backend.mobility = Mobility::Fixed;
    }

    /// Records that this delegate's session runs on its own instance.
    pub fn suspend_delegate(&self) {
        cluster_sessions::suspend_delegate(&self.backend);
    }

    /// Records that the session's next hand-over goes to a new delegate.
    pub fn forget_delegate(&mut self) {
        self.movement().shared_statements = None;
    }

    /// Returns whether this idle delegate should give its session back now.
    pub fn should_return(&self) -> bool {
        departure::should_return(&self.backend)
    }

    /// Returns whether the session's role or database has a connection limit.
    pub fn has_connection_limit(&self) -> bool {
        cluster_sessions::has_connection_limit(&self.backend)
    }

    /// Fails with 53300 if this new session on the catalog shard exceeds a connection limit across the cluster.
    pub async fn check_connection_limits(&self) -> Result<(), SqlError> {
        cluster_sessions::check_connection_limits(&self.backend).await
    }

    /// Awaits `work` unless the statement is canceled or times out first.
    pub async fn interruptible<T>(&self, work: impl Future<Output = T>) -> Result<T, SqlError> {
        self.backend.interruptible(self.backend.statement_deadline(), work).await
    }

    /// Returns the number of participants that would depart with the session.
    pub fn count_participants(&self) -> usize {
        count_participants(&self.backend)
    }

    /// Like [`Self::depart`]. The caller keeps the locks until the other instance has restored the session.
    pub fn depart_to_instance(&mut self) -> (SessionImage, MovingLocks) {
        let (activity, backend) = (self.report(), &mut self.backend);
        let replay_log = MovingLog::take_for_instance(backend);
        let (objects, (state, locks)) = (ObjectSources::take(backend), MovingState::take(backend));
        let clock = backend.core.shared_clock().now().0;
        (SessionImage { clock, activity, state, objects, locks: locks.list(), replay_log }, locks)
    }

    /// Like [`Self::arrive`].
    pub fn arrive_from_instance(
        &mut self,
        image: SessionImage,
        participants: ParticipantConnections,
    ) -> Result<(), SqlError> {
        let (SessionImage { clock, activity, state, objects, locks, replay_log }, backend) = (image, &mut self.backend);
        backend.core.shared_clock().observe(Timestamp(clock));
        activity.resume_in(backend);
        state.restore(backend, participants, |backend| objects.restore(backend), |backend| locks.restore(backend))?;
        if let Some(log) = replay_log {
            log.restore(backend);
        }
        Ok(())
    }
}
