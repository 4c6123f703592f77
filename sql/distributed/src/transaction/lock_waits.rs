//! Lock waits on data shards, for deadlock detection, `pg_stat_activity`, `pg_locks` and `pg_blocking_pids`.
//!
//! A session does not know whether its participant is working or waiting for a lock, so the shards are asked.

use std::rc::Rc;
use std::time::Duration;

use cairn_sql_exec::core::activity::{ActivityState, RemoteWait, SessionActivity};
use cairn_sql_exec::core::wait_graph::LockWait;
use cairn_sql_exec::core::{Core, cluster_sessions};
use futures::future::join_all;

use crate::commit::messages::{self, Request};
use crate::commit::resolver;

/// The waits on a shard that does not answer within this time are left out.
pub(crate) const TIMEOUT: Duration = Duration::from_secs(1);

/// Collects the lock waits on all data shards, unless no session but `asker` runs a statement.
pub(crate) async fn remote_waits(core: &Rc<Core>, asker: i32) -> Vec<RemoteWait> {
    let may_wait = |session: &Rc<SessionActivity>| {
        session.read_offloaded_activity();
        session.process != asker && session.state.get() == ActivityState::Active && session.wait_event.get().is_none()
    };
    cluster_sessions::refresh(core).await;
    if !core.sessions.all_in_cluster().iter().any(may_wait) {
        return Vec::new();
    }
    let describe = |LockWait { process, blockers, is_for_table, .. }| RemoteWait {
        process,
        event: if is_for_table { "relation" } else { "transactionid" },
        blockers,
    };
    waits_on(core, &resolver::all_shards(core)).await.into_iter().map(describe).collect()
}

/// Collects the lock waits on these data shards.
pub(crate) async fn waits_on(core: &Rc<Core>, shards: &[String]) -> Vec<LockWait> {
    let request = Request::Waits;
    let asked = shards.iter().map(|shard| core.timeout(TIMEOUT, messages::ask::<Vec<LockWait>>(core, shard, &request)));
    join_all(asked).await.into_iter().filter_map(|answer| answer.ok()?.ok()).flatten().collect()
}

/// Ends a client's lock waits on these data shards. Unlike a CancelRequest, the request has a reply.
pub(crate) async fn cancel_waits_on(core: &Rc<Core>, shards: &[String], process: i32) {
    let request = Request::CancelWaits(process);
    // A silent shard still gets the CancelRequest of the discarded remote session.
    join_all(shards.iter().map(|shard| core.timeout(TIMEOUT, messages::ask::<()>(core, shard, &request)))).await;
}
