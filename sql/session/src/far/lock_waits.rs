//! Lock waits on other replica sets, for `pg_stat_activity`, `pg_locks` and `pg_blocking_pids`.
//!
//! A session does not know whether its remote session is working or waiting for a lock. A statement that shows waits
//! therefore queries the replica sets, and maps the returned process ids to those of the coordinator's sessions.

use std::collections::{BTreeMap, BTreeSet};
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

use cairn_sql_catalog::system::activity::{HeldLock, Locked};
use cairn_sql_types::SqlError;
use futures::future::join_all;

use crate::core::Core;
use crate::sessions::{Doing, Presence};

/// The waits on a replica set that does not answer within this time are not shown.
const TIMEOUT: Duration = Duration::from_secs(1);

const WAITING: &str = "SELECT pid, wait_event, array_to_string(pg_blocking_pids(pid), ' ') \
                       FROM pg_stat_activity WHERE wait_event_type = 'Lock'";

/// A session whose remote session waits for a lock.
#[derive(Clone, Debug)]
pub(crate) struct RemoteWait {
    pub(crate) process: i32,
    /// Its `wait_event`.
    pub(crate) event: &'static str,
    /// The coordinator's sessions that it waits for.
    pub(crate) blockers: Vec<i32>,
}

impl RemoteWait {
    /// Returns the rows that PostgreSQL shows in `pg_locks` for such a wait: the waiter requests a lock on the
    /// blocker's transaction, which the blocker holds. Transaction 0 represents a blocker that is not a session of the
    /// coordinator.
    pub(crate) fn locks(&self, sessions: &[Rc<Presence>]) -> Vec<HeldLock> {
        let find = |process: &i32| sessions.iter().find(|session| session.process == *process);
        let Some(waiter) = find(&self.process) else { return Vec::new() };
        let lock = |session: &Presence, what, mode, waits_since| HeldLock {
            what,
            database: session.database.oid,
            process: session.process,
            mode,
            waits_since,
        };
        let since = Some(waiter.statement_began.get());
        let Some(blocker) = self.blockers.iter().find_map(find) else {
            return vec![lock(waiter, Locked::Transaction(0), "ShareLock", since)];
        };
        let transaction = Locked::Transaction(blocker.txn.get().0 as u32);
        vec![lock(blocker, transaction, "ExclusiveLock", None), lock(waiter, transaction, "ShareLock", since)]
    }
}

/// Collects the lock waits from the replica sets on which running statements have remote sessions. Ignores the session
/// `asker`.
pub(super) async fn remote_waits(core: &Core, asker: i32) -> Vec<RemoteWait> {
    let sessions = core.sessions.all();
    let may_wait = |session: &&Rc<Presence>| session.doing.get() == Doing::Active && session.waits_for.get().is_none();
    let mut active: BTreeSet<i32> = sessions.iter().filter(may_wait).map(|session| session.process).collect();
    active.remove(&asker);
    let sets: BTreeSet<Arc<str>> = {
        let owners = core.undertakings.speakers.borrow();
        owners.iter().filter(|(_, owner)| active.contains(*owner)).map(|((set, _), _)| set.clone()).collect()
    };
    let answers = join_all(sets.iter().map(|set| core.within(TIMEOUT, waits_on(core, set)))).await;
    answers.into_iter().filter_map(|answer| answer.ok()?.ok()).flatten().collect()
}

async fn waits_on(core: &Core, set: &Arc<str>) -> Result<Vec<RemoteWait>, SqlError> {
    let rows = core.speak_to(set, &core.config.database).await?.command(WAITING).await?;
    let mut waiting: BTreeMap<i32, (&'static str, Vec<i32>)> = BTreeMap::new();
    for row in &rows {
        let [Some(process), Some(event), Some(blockers)] = row.as_slice() else { continue };
        let Ok(process) = process.parse() else { continue };
        let event = if event == "relation" { "relation" } else { "transactionid" };
        waiting.insert(process, (event, blockers.split(' ').filter_map(|blocker| blocker.parse().ok()).collect()));
    }
    let owners = core.undertakings.speakers.borrow();
    let owner = |remote: i32| owners.get(&(set.clone(), remote)).copied();
    let mut waits = Vec::new();
    for (remote, (event, direct)) in &waiting {
        let Some(process) = owner(*remote) else { continue };
        // A blocker that is the replica set's own client may in turn wait for a session of the coordinator.
        let (mut open, mut seen, mut blockers) = (direct.clone(), BTreeSet::new(), Vec::new());
        while let Some(blocker) = open.pop() {
            match (owner(blocker), waiting.get(&blocker)) {
                (Some(session), _) => blockers.push(session),
                (None, Some((_, next))) if seen.insert(blocker) => open.extend(next),
                (None, _) => {}
            }
        }
        waits.push(RemoteWait { process, event, blockers });
    }
    Ok(waits)
}
