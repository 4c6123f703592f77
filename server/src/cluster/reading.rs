//! Queries answered by an instance that follows: on a port of their own, never older than they may be.

use std::cell::{Cell, RefCell};
use std::rc::Rc;
use std::time::Duration;

use cairn_sql_session::{Core, LocalFuture};
use cairn_sql_wire::{Cancels, Standing};
use cairn_txn::Shard;
use tokio::time::Instant;

use super::replica::Replica;
use crate::listener::{self, Door};

/// How long an answer waits for this instance to catch up, before the connection ends.
const PATIENCE: Duration = Duration::from_secs(10);

/// The shard of an instance that follows.
pub(super) enum Followed {
    /// Nobody reads.
    Alone(Box<Shard>),
    /// Sessions read beside what is applied.
    Read(Rc<Core>),
}

impl Followed {
    /// Works on the shard, whoever has it.
    pub(super) fn with<T>(&mut self, work: impl FnOnce(&mut Shard) -> T) -> T {
        match self {
            Self::Alone(shard) => work(shard),
            Self::Read(core) => core.with_shard(work),
        }
    }
}

/// How old the data here is.
#[derive(Debug, Default)]
pub(super) struct Freshness {
    /// Everything that the leader had committed at this moment is applied, in nanoseconds of this instance's clock.
    since: Cell<u64>,
    /// What the leader has said since: committed up to here, at this moment.
    heard: Cell<Option<(u64, u64)>>,
}

impl Freshness {
    /// The leader had committed everything up to `committed` when it said so, and it is `now`.
    pub(super) fn hear(&self, committed: u64, now: u64) {
        // The oldest word that is not fulfilled counts.
        if self.heard.get().is_none() {
            self.heard.set(Some((committed, now)));
        }
    }

    /// Everything up to `applied` is applied.
    pub(super) fn reach(&self, applied: u64) {
        if let Some((_, at)) = self.heard.get().filter(|(committed, _)| *committed <= applied) {
            self.since.set(at);
            self.heard.set(None);
        }
    }

    fn age(&self, now: u64) -> Duration {
        Duration::from_nanos(now.saturating_sub(self.since.get()))
    }
}

/// The way in for sessions that read here.
#[derive(Default)]
pub(super) struct ReadingRoom {
    door: RefCell<Option<Rc<Door>>>,
    cancels: RefCell<Option<Cancels>>,
}

impl ReadingRoom {
    /// `None` also while the replica is stale: its access rule and its roles may be outdated.
    pub(super) fn door(&self, replica: &Replica) -> Option<Rc<Door>> {
        self.door.borrow().clone().filter(|_| is_recent(replica))
    }

    /// Readers come in from now on.
    pub(super) fn open(&self, replica: &Rc<Replica>, core: Rc<Core>) -> Result<(), String> {
        let config = replica.config();
        let cancels = Cancels::new(config.pg_connections_max);
        let recent = Rc::new(Recent { replica: replica.clone(), core: core.clone() });
        let reception = listener::reception(config, core, cancels.clone(), Some(recent))?;
        let access = Some(replica.front.access.clone());
        *self.door.borrow_mut() = Some(Rc::new(Door::new(reception, access, config.pg_connections_max)));
        *self.cancels.borrow_mut() = Some(cancels);
        Ok(())
    }

    /// Readers have to go.
    pub(super) fn close(&self) {
        self.door.borrow_mut().take();
        if let Some(cancels) = self.cancels.borrow_mut().take() {
            cancels.terminate_all(cairn_sql_session::Termination::LeaderChange);
        }
    }
}

fn is_recent(replica: &Replica) -> bool {
    replica.freshness.age(replica.now()) <= replica.config().pg_read_age_max
}

/// What readers ask before their answers leave: is the data recent enough?
#[derive(Clone)]
struct Recent {
    replica: Rc<Replica>,
    core: Rc<Core>,
}

impl std::fmt::Debug for Recent {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Recent").field("freshness", &self.replica.freshness).finish_non_exhaustive()
    }
}

impl Standing for Recent {
    fn holds(&self) -> bool {
        !self.is_over() && is_recent(&self.replica)
    }

    fn regained(&self) -> LocalFuture<bool> {
        let recent = self.clone();
        Box::pin(async move {
            let deadline = Instant::now() + PATIENCE;
            while !recent.is_over() && Instant::now() < deadline {
                if recent.holds() {
                    return true;
                }
                tokio::time::sleep(Duration::from_millis(5)).await;
            }
            false
        })
    }

    fn is_over(&self) -> bool {
        !self.replica.is_read_through(&self.core)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn data_is_as_old_as_the_oldest_word_that_is_not_fulfilled() {
        let freshness = Freshness::default();
        freshness.hear(10, 1_000);
        freshness.hear(12, 2_000);
        freshness.reach(9);
        assert_eq!(freshness.age(3_000), Duration::from_nanos(3_000));
        freshness.reach(11);
        assert_eq!(freshness.age(3_000), Duration::from_nanos(2_000));
        freshness.hear(11, 4_000);
        freshness.reach(11);
        assert_eq!(freshness.age(4_000), Duration::ZERO);
    }
}
