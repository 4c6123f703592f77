//! Circles of waits that go through other tiers. Each tier sees only its own part.
//!
//! A session that waits for its branch asks the tier, after a second and then every second, for whom the branch waits. The branches of other
//! sessions here stand for these sessions; whoever they wait for is known here. For a stranger the tier is asked again: one of its own clients, or a
//! branch that was given up and does not know yet.

use std::cell::RefCell;
use std::collections::{BTreeMap, BTreeSet};
use std::rc::Rc;
use std::sync::Arc;
use std::time::{Duration, Instant};

use cairn_sql_types::SqlError;
use futures::future::join_all;

use super::branch::Portion;
use super::join::Joined;
use super::settle::Undertakings;
use crate::session::Session;

/// As PostgreSQL's `deadlock_timeout`.
const PATIENCE: Duration = Duration::from_secs(1);

/// A branch, by its cluster and its process there.
pub(super) type Whereabouts = (Arc<str>, i32);

/// Which session here a branch speaks for.
pub(super) type Speakers = Rc<RefCell<BTreeMap<Whereabouts, i32>>>;

/// One of them, as long as it does.
pub(super) struct Speaks {
    speakers: Speakers,
    branch: Whereabouts,
}

impl Drop for Speaks {
    fn drop(&mut self) {
        self.speakers.borrow_mut().remove(&self.branch);
    }
}

impl Undertakings {
    pub(super) fn speaks(&self, tier: &Arc<str>, branch: i32, process: i32) -> Speaks {
        let branch = (tier.clone(), branch);
        self.speakers.borrow_mut().insert(branch.clone(), process);
        Speaks { speakers: self.speakers.clone(), branch }
    }
}

impl Joined {
    pub(super) fn whereabouts(&self) -> Whereabouts {
        (self.tier.clone(), self.branch.process)
    }
}

impl Session {
    /// The next rows of a branch's statement, however long it has to wait for others.
    pub(super) async fn hear(&self, joined: &mut Joined, deadline: Option<Instant>) -> Result<Portion, SqlError> {
        self.hear_of(&[joined.whereabouts()], deadline, joined.branch.next()).await?
    }

    /// Has a branch carry out a command that may have to wait for others.
    pub(super) async fn order(
        &self,
        joined: &mut Joined,
        command: &str,
        deadline: Option<Instant>,
    ) -> Result<(), SqlError> {
        self.order_all(std::slice::from_mut(joined), command, deadline).await
    }

    /// The same for all at once. The first error comes back when all have answered.
    pub(super) async fn order_all(
        &self,
        parts: &mut [Joined],
        command: &str,
        deadline: Option<Instant>,
    ) -> Result<(), SqlError> {
        let branches: Vec<Whereabouts> = parts.iter().map(Joined::whereabouts).collect();
        let answers = join_all(parts.iter_mut().map(|part| part.branch.command(command)));
        self.hear_of(&branches, deadline, answers).await?.into_iter().try_for_each(|answer| answer.map(drop))
    }

    /// [`Self::interruptible`] for whatever may wait for a lock in these branches: it also ends when that closes a circle.
    pub(super) async fn hear_of<T>(
        &self,
        branches: &[Whereabouts],
        deadline: Option<Instant>,
        news: impl Future<Output = T>,
    ) -> Result<T, SqlError> {
        let heard = tokio::select! {
            biased;
            heard = self.interruptible(deadline, news) => heard,
            deadlock = async { Box::pin(self.circle_through(branches)).await } => Err(deadlock),
        };
        self.presence.waits_there_for.borrow_mut().clear();
        heard
    }

    /// Ends only when there is one.
    async fn circle_through(&self, branches: &[Whereabouts]) -> SqlError {
        loop {
            self.core.pause(PATIENCE).await;
            let mut blockers = Vec::new();
            for (tier, process) in branches {
                // Who cannot be asked now is asked in a second.
                blockers.extend(self.blockers_there(tier, *process).await.unwrap_or_default());
            }
            *self.presence.waits_there_for.borrow_mut() = blockers;
            if let Some(deadlock) = self.core.deadlock(self.process) {
                return deadlock;
            }
        }
    }

    /// The sessions here whose branches block a branch, or block the strangers that it waits for.
    async fn blockers_there(&self, tier: &Arc<str>, process: i32) -> Result<Vec<i32>, SqlError> {
        let mut asked = self.core.speak_to(tier, &self.core.config.database).await?;
        let (mut waiting, mut seen, mut sessions) = (vec![process], BTreeSet::from([process]), Vec::new());
        while let Some(process) = waiting.pop() {
            let rows = asked.command(&format!("SELECT unnest(pg_blocking_pids({process}))")).await?;
            let speakers = self.core.undertakings.speakers.borrow();
            for blocker in rows.iter().flatten().flatten().filter_map(|blocker| blocker.parse().ok()) {
                match speakers.get(&(tier.clone(), blocker)) {
                    Some(session) => sessions.push(*session),
                    None => waiting.extend(seen.insert(blocker).then_some(blocker)),
                }
            }
        }
        Ok(sessions)
    }
}
