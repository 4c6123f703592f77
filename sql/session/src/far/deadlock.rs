//! Circles of waits that go through other tiers. Each tier sees only its own part.
//!
//! A session that waits for its branch asks the tier, after a second and then every second, for whom the branch waits. The branches of other
//! sessions here stand for these sessions; whoever they wait for is known here.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::pin::pin;
use std::rc::Rc;
use std::sync::Arc;
use std::time::{Duration, Instant};

use cairn_sql_types::SqlError;

use super::branch::Portion;
use super::join::Joined;
use super::settle::Undertakings;
use crate::session::Session;

/// As PostgreSQL's `deadlock_timeout`.
const PATIENCE: Duration = Duration::from_secs(1);

/// Which session here a branch speaks for: by tier and process there.
pub(super) type Speakers = Rc<RefCell<BTreeMap<(Arc<str>, i32), i32>>>;

/// One of them, as long as it does.
pub(super) struct Speaks {
    speakers: Speakers,
    branch: (Arc<str>, i32),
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

impl Session {
    /// The next rows of a branch's statement, however long it has to wait for others.
    pub(super) async fn hear(&self, joined: &mut Joined, deadline: Option<Instant>) -> Result<Portion, SqlError> {
        self.hear_of((&joined.tier, joined.branch.process), joined.branch.next(), deadline).await
    }

    /// The same for any answer of the branch that is this process of a tier.
    pub(super) async fn hear_of<T>(
        &self,
        (tier, process): (&Arc<str>, i32),
        news: impl Future<Output = Result<T, SqlError>>,
        deadline: Option<Instant>,
    ) -> Result<T, SqlError> {
        let mut news = pin!(news);
        let heard = loop {
            match self.interruptible(deadline, self.core.within(PATIENCE, &mut news)).await {
                Ok(Ok(news)) => break news,
                Ok(Err(_)) => {}
                Err(error) => break Err(error),
            }
            // Who cannot be asked now is asked in a second.
            let Ok(blockers) = self.blockers_there(tier, process).await else { continue };
            *self.presence.waits_there_for.borrow_mut() = blockers;
            if let Some(deadlock) = self.core.deadlock(self.process) {
                break Err(deadlock);
            }
        };
        self.presence.waits_there_for.borrow_mut().clear();
        heard
    }

    /// The sessions here whose branches block a branch.
    async fn blockers_there(&self, tier: &Arc<str>, process: i32) -> Result<Vec<i32>, SqlError> {
        let mut asked = self.core.speak_to(tier, &self.core.config.database).await?;
        let rows = asked.command(&format!("SELECT unnest(pg_blocking_pids({process}))")).await?;
        let blockers = rows.iter().flatten().flatten().filter_map(|blocker| blocker.parse().ok());
        let speakers = self.core.undertakings.speakers.borrow();
        Ok(blockers.filter_map(|blocker| speakers.get(&(tier.clone(), blocker)).copied()).collect())
    }
}
