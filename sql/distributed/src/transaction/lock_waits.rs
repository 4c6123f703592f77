//! Lock waits on other replica sets, for `pg_stat_activity`, `pg_locks` and `pg_blocking_pids`.
//!
//! A session does not know whether its remote session is working or waiting for a lock. A statement that shows waits
//! therefore queries the replica sets, and maps the returned process ids to those of the coordinator's sessions.

use std::collections::{BTreeMap, BTreeSet};
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

use cairn_sql_exec::core::Core;
use cairn_sql_exec::core::activity::{ActivityState, RemoteWait, SessionActivity};
use cairn_sql_types::SqlError;
use futures::future::join_all;

use crate::state::CoreStateExt;
use crate::transaction::deadlock::RemoteSessionId;
use crate::transaction::recovery;

/// The waits on a replica set that does not answer within this time are not shown.
const TIMEOUT: Duration = Duration::from_secs(1);

const WAITING: &str = "SELECT pid, wait_event, array_to_string(pg_blocking_pids(pid), ' ') \
                       FROM pg_stat_activity WHERE wait_event_type = 'Lock'";

/// Collects the lock waits from the replica sets on which running statements have remote sessions. Ignores the session
/// `asker`.
pub(crate) async fn remote_waits(core: &Core, asker: i32) -> Vec<RemoteWait> {
    let sessions = core.sessions.all();
    let may_wait = |session: &&Rc<SessionActivity>| {
        session.read_offloaded_activity();
        session.state.get() == ActivityState::Active && session.wait_event.get().is_none()
    };
    let mut active: BTreeSet<i32> = sessions.iter().filter(may_wait).map(|session| session.process).collect();
    active.remove(&asker);
    let sets: BTreeSet<Arc<str>> = participant_owners(core)
        .into_iter()
        .filter(|(_, owner)| active.contains(owner))
        .map(|((set, _), _)| set)
        .collect();
    let answers = join_all(sets.iter().map(|set| core.timeout(TIMEOUT, waits_on(core, set)))).await;
    answers.into_iter().filter_map(|answer| answer.ok()?.ok()).flatten().collect()
}

/// Maps the remote sessions and the participants of local transactions to their clients' sessions.
fn participant_owners(core: &Core) -> BTreeMap<RemoteSessionId, i32> {
    let mut owners = core.remote_state.get().session_owners.borrow().clone();
    let local = |session: Rc<SessionActivity>| Some((session.offloaded()?.locks.participant()?, session.process));
    owners.extend(core.sessions.all().into_iter().filter_map(local));
    owners
}

async fn waits_on(core: &Core, set: &Arc<str>) -> Result<Vec<RemoteWait>, SqlError> {
    let rows = recovery::open_admin_session(core, set, &core.config.database).await?.command(WAITING).await?;
    let mut waiting: BTreeMap<i32, (&'static str, Vec<i32>)> = BTreeMap::new();
    for row in &rows {
        let [Some(process), Some(event), Some(blockers)] = row.as_slice() else { continue };
        let Ok(process) = process.parse() else { continue };
        let event = if event == "relation" { "relation" } else { "transactionid" };
        waiting.insert(process, (event, blockers.split(' ').filter_map(|blocker| blocker.parse().ok()).collect()));
    }
    let owners = participant_owners(core);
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
