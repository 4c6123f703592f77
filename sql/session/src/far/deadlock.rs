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

use cairn_sql_types::SqlError;
use futures::future::join_all;

use super::branch::Portion;
use super::join::Joined;
use super::settle::Undertakings;
use crate::session::Session;

/// The interval between checks, equal to PostgreSQL's default `deadlock_timeout`.
const PATIENCE: Duration = Duration::from_secs(1);

/// Identifies a remote session by its replica set and its process id.
pub(super) type Whereabouts = (Arc<str>, i32);

/// Maps each remote session to the process id of the coordinator session that owns it.
pub(super) type Speakers = Rc<RefCell<BTreeMap<Whereabouts, i32>>>;

/// An entry of [`Speakers`], which is removed on drop.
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
    /// Returns the next batch of rows of a remote statement, with deadlock detection while it waits.
    pub(super) async fn hear(&self, joined: &mut Joined, deadline: Option<Instant>) -> Result<Portion, SqlError> {
        self.hear_of(&[joined.whereabouts()], deadline, joined.branch.next()).await?
    }

    /// Runs a command on a remote session, with deadlock detection while it waits.
    pub(super) async fn order(
        &self,
        joined: &mut Joined,
        command: &str,
        deadline: Option<Instant>,
    ) -> Result<(), SqlError> {
        self.order_all(std::slice::from_mut(joined), command, deadline).await
    }

    /// Runs a command on several remote sessions in parallel. Returns the first error after all have responded.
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

    /// Awaits a response that may be blocked by a lock wait in these remote sessions. Fails on cancellation, on
    /// timeout, or if the wait is part of a deadlock.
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

    /// Polls the wait-for graph, and returns only when it finds a deadlock.
    async fn circle_through(&self, branches: &[Whereabouts]) -> SqlError {
        loop {
            self.core.pause(PATIENCE).await;
            let mut blockers = Vec::new();
            for (tier, process) in branches {
                // An unreachable replica set is asked again in the next round.
                blockers.extend(self.blockers_there(tier, *process).await.unwrap_or_default());
            }
            *self.presence.waits_there_for.borrow_mut() = blockers;
            if let Some(deadlock) = self.core.deadlock(self.process) {
                return deadlock;
            }
        }
    }

    /// Returns the coordinator sessions whose remote sessions block this one, directly or through other sessions of the
    /// replica set.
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
