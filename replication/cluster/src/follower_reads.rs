//! Follower reads with bounded staleness, on `instance.pg.read_listen`. A follower sends a result only while its data
//! is at most `instance.pg.read_age_max` old. The follower of a shard serves the remote sessions of such reads in the
//! same way, without a read port.

use std::cell::{Cell, RefCell};
use std::rc::{Rc, Weak};
use std::time::Duration;

use cairn_sql_session::{Core, LocalFuture};
use cairn_sql_types::{SqlError, SqlState};
use cairn_sql_wire::{CancelRegistry, LeaderLease, Stream};
use cairn_txn::Shard;

use crate::Error;
use crate::endpoint::Endpoint;
use crate::handshake::{Answer, Incoming};
use crate::lease::POLL_INTERVAL;
use crate::replica::Replica;
use crate::roles::Roles;

/// How long a result waits for this instance to catch up before the connection is closed.
const CATCH_UP_WAIT: Duration = Duration::from_secs(10);

/// The shard of a follower.
pub(crate) enum FollowerShard {
    /// The shard only applies entries.
    Bare(Box<Shard>),
    /// A read-only core owns the shard and serves sessions from it.
    Read(Rc<Core>),
}

impl FollowerShard {
    /// Runs `work` on the shard.
    pub(crate) fn with<T>(&mut self, work: impl FnOnce(&mut Shard) -> T) -> T {
        match self {
            Self::Bare(shard) => work(shard),
            Self::Read(core) => core.with_shard(work),
        }
    }
}

/// Tracks the staleness of a follower's data. Times are nanoseconds of this instance's monotonic clock.
#[derive(Debug, Default)]
pub(crate) struct Freshness {
    /// Everything that the leader had committed at this time is applied.
    since: Cell<u64>,
    /// A commit index of the leader that is not applied yet, and the time at which it arrived.
    pending: Cell<Option<(u64, u64)>>,
}

impl Freshness {
    /// Records that the leader's commit index `committed` arrived at time `now`.
    pub(crate) fn record_leader_commit(&self, committed: u64, now: u64) {
        // Keeps the oldest pending index. Otherwise a follower under constant load would never reach one.
        if self.pending.get().is_none() {
            self.pending.set(Some((committed, now)));
        }
    }

    /// Records that all entries up to `applied` are applied.
    pub(crate) fn record_applied(&self, applied: u64) {
        if let Some((_, at)) = self.pending.get().filter(|(committed, _)| *committed <= applied) {
            self.since.set(at);
            self.pending.set(None);
        }
    }

    pub(crate) fn age(&self, now: u64) -> Duration {
        Duration::from_nanos(now.saturating_sub(self.since.get()))
    }
}

/// The endpoint for read-only sessions on a follower.
#[derive(Default)]
pub(crate) struct ReadEndpoint {
    endpoint: RefCell<Option<Rc<Endpoint>>>,
    cancels: RefCell<Option<CancelRegistry>>,
    /// The endpoint for remote sessions, which does not authenticate them.
    participants: RefCell<Option<Rc<Endpoint>>>,
    /// Whether another instance has asked for a remote session.
    pub(crate) is_requested: Cell<bool>,
}

impl ReadEndpoint {
    /// Returns `None` also while the replica is stale: its access rule and its roles may be outdated.
    pub(crate) fn endpoint(&self, replica: &Replica) -> Option<Rc<Endpoint>> {
        self.endpoint.borrow().clone().filter(|_| is_recent(replica))
    }

    /// Starts to accept read-only sessions on `core`.
    pub(crate) fn open(&self, replica: &Rc<Replica>, core: Rc<Core>, recent: Rc<dyn LeaderLease>) -> Result<(), Error> {
        let config = replica.config();
        let cancels = CancelRegistry::new(config.pg_connections_max);
        let endpoint = replica.node.follower_endpoint(core, cancels.clone(), recent, replica.access());
        let endpoint = endpoint.map_err(Error::Node)?;
        *self.participants.borrow_mut() = Some(endpoint.for_participants());
        *self.endpoint.borrow_mut() = Some(endpoint);
        *self.cancels.borrow_mut() = Some(cancels);
        Ok(())
    }

    /// Stops accepting read-only sessions and terminates the existing ones.
    pub(crate) fn close(&self) {
        self.endpoint.borrow_mut().take();
        self.participants.borrow_mut().take();
        if let Some(cancels) = self.cancels.borrow_mut().take() {
            cancels.terminate_all(cairn_sql_session::Termination::LeaderChange);
        }
    }
}

/// Serves a read-only remote session, if this instance is a follower of `set` and has recent data.
pub(crate) async fn serve_participant(replica: &Rc<Replica>, set: &str, mut incoming: Incoming) {
    let is_member = replica.router.cluster_name.ends_with(&format!(".{}", set.replace('/', ".")));
    if is_member {
        replica.read_endpoint.is_requested.set(true);
    }
    let can_serve = is_member && replica.open_for_reads().is_ok() && is_recent(replica);
    let Some(endpoint) = replica.read_endpoint.participants.borrow().clone().filter(|_| can_serve) else {
        return incoming.answer(Answer::Refused(format!("the instance is not a current follower of {set}"))).await;
    };
    incoming.answer(Answer::Welcome).await;
    endpoint.serve(Stream::Tcp(incoming.stream));
}

fn is_recent(replica: &Replica) -> bool {
    replica.roles.is_recent(replica.config().pg_read_age_max)
}

/// The staleness check that a read-only session passes before it sends a result.
#[derive(Clone)]
pub(crate) struct Recent {
    roles: Weak<Roles>,
    core: Weak<Core>,
    age_max: Duration,
}

impl Recent {
    pub(crate) fn new(roles: &Rc<Roles>, core: &Rc<Core>, age_max: Duration) -> Self {
        Self { roles: Rc::downgrade(roles), core: Rc::downgrade(core), age_max }
    }

    fn now(&self) -> Duration {
        Duration::from_nanos(self.roles.upgrade().map_or(0, |roles| roles.now()))
    }
}

impl std::fmt::Debug for Recent {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Recent").field("age_max", &self.age_max).finish_non_exhaustive()
    }
}

impl LeaderLease for Recent {
    fn holds(&self) -> bool {
        !self.is_over() && self.roles.upgrade().is_some_and(|roles| roles.is_recent(self.age_max))
    }

    fn regained(&self) -> LocalFuture<bool> {
        let recent = self.clone();
        Box::pin(async move {
            let deadline = recent.now() + CATCH_UP_WAIT;
            while !recent.is_over() && recent.now() < deadline {
                if recent.holds() {
                    return true;
                }
                let Some(pause) = recent.roles.upgrade().map(|roles| roles.sleep(POLL_INTERVAL)) else { break };
                pause.await;
            }
            false
        })
    }

    fn lapse_error(&self) -> Option<SqlError> {
        let message = "terminating connection because this follower is too far behind its leader";
        let mut error = SqlError::new(SqlState::SERIALIZATION_FAILURE, message)
            .hint("Connect to another instance, or raise instance.pg.read_age_max.");
        error.fields_mut().fatal = true;
        (!self.is_over()).then_some(error)
    }

    fn is_over(&self) -> bool {
        self.roles.upgrade().is_none_or(|roles| !roles.is_read_through(&self.core))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn age_counts_from_the_last_leader_commit_that_was_applied() {
        let freshness = Freshness::default();
        freshness.record_leader_commit(10, 1_000);
        freshness.record_leader_commit(12, 2_000);
        freshness.record_applied(9);
        assert_eq!(freshness.age(3_000), Duration::from_nanos(3_000));
        freshness.record_applied(11);
        assert_eq!(freshness.age(3_000), Duration::from_nanos(2_000));
        freshness.record_leader_commit(11, 4_000);
        freshness.record_applied(11);
        assert_eq!(freshness.age(4_000), Duration::ZERO);
    }
}
