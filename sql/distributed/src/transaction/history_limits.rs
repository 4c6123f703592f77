//! Propagation of the history limits. The catalog leader sends them to a shard when they change, and before the shard
//! receives its first rows. External replica sets keep their own.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::rc::Rc;
use std::sync::Arc;

use cairn_sql_exec::core::Core;
use cairn_sql_exec::core::replica_sets::RemovalFlag;
use cairn_sql_exec::layers::BoxFuture;
use cairn_sql_exec::time_travel::settings::{ShardLimits, shard_limits};
use cairn_sql_types::SqlError;
use cairn_txn::History;
use futures::future::join_all;
use tokio::sync::Mutex;

use crate::commit::messages::REQUEST_TIMEOUT;
use crate::participant::pool::unreachable_error;
use crate::state::CoreStateExt;
use crate::transaction::clock_steps::ClockStep;
use crate::transaction::recovery;
use crate::transaction::snapshot_time::leads_catalog_shard;

/// What a shard has acknowledged. The lock keeps its requests in order.
type Acknowledged = Rc<Mutex<Option<(ShardLimits, RemovalFlag)>>>;

/// The limits that this leader has sent, by shard.
#[derive(Default)]
pub(crate) struct SentLimits(RefCell<BTreeMap<Arc<str>, Acknowledged>>);

/// Sends the limits to all shards that lack them. The catalog leader also calls this periodically.
pub async fn share(core: &Rc<Core>) -> Result<(), SqlError> {
    share_future(core).await
}

#[inline(never)]
fn share_future(core: &Rc<Core>) -> BoxFuture<'_, Result<(), SqlError>> {
    Box::pin(async move {
        let tiers = core.remote_tiers();
        let sent = tiers.iter().flat_map(|tier| &tier.clusters).map(|(shard, _)| send(core, shard));
        let sent: Result<(), SqlError> = join_all(sent).await.into_iter().collect();
        // Without limits, no query depends on the request.
        if shard_limits(core) == ShardLimits::default() { Ok(()) } else { sent }
    })
}

/// Turns history on for a shard that the catalog leader is about to use.
pub(crate) async fn share_before_use(core: &Core, shard: &Arc<str>) {
    if leads_catalog_shard(core) && core.with_shard(|own| History::is_on(own)) {
        // After a failure, the shard's history starts with a later attempt.
        let _ = Box::pin(send(core, shard)).await;
    }
}

async fn send(core: &Core, shard: &Arc<str>) -> Result<(), SqlError> {
    if !core.coordinators_reach(shard) {
        return Ok(());
    }
    let known = core.remote_state.get().history_limits.0.borrow_mut().entry(shard.clone()).or_default().clone();
    let mut known = known.lock().await;
    let (limits, removal) = (shard_limits(core), core.removal_flag(shard));
    if !known.take().is_some_and(|(sent, removal)| sent == limits && !removal.is_set()) {
        let request = async {
            let mut remote = recovery::open_admin_session(core, shard, &core.config.database).await?;
            ClockStep::RetainHistory(limits).ask::<0>(&mut remote).await
        };
        core.timeout(REQUEST_TIMEOUT, request).await.map_err(|_| unreachable_error(shard, "it does not respond"))??;
    }
    *known = Some((limits, removal));
    Ok(())
}
