//! The configured tiers, and the background tasks of a database with remote replica sets.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

use cairn_cluster::RemoteSets;
use cairn_config::Config;
use cairn_sql_session::{Core, RemoteTier};
use cairn_sql_types::SqlError;

use crate::Error;
use crate::ticker::Ticker;

/// Returns the tiers that the configuration names. In `cluster.tiers`, `hot/1` and `hot/2` are two replica sets of tier
/// `hot`. Replica sets that form by placement are not included: the catalog lists them.
pub(crate) fn of(config: &Config) -> Vec<RemoteTier> {
    // The catalog decides when the shards of the default tier receive rows.
    let keeps_rows = |name: &str| {
        name != cairn_config::DEFAULT_SHARDS && config.own_tiers.iter().any(|tier| tier.name == name && tier.keeps_rows)
    };
    let own = |(name, _): (&str, u32)| RemoteTier { keeps_rows: keeps_rows(name), ..RemoteTier::named(name) };
    let mut tiers: Vec<RemoteTier> = config.other_tiers().map(own).collect();
    for (set, _) in &config.tiers {
        let name = set.split_once('/').map_or(set.as_str(), |(name, _)| name);
        let set: (Arc<str>, u32) = (set.as_str().into(), config.weight_of(set));
        let tier = RemoteTier::find_or_insert(&mut tiers, name);
        if !tier.clusters.contains(&set) {
            tier.clusters.push(set);
        }
    }
    tiers
}

/// Rows that rebalancing moves in one transaction, for each table and replica set.
pub(crate) const ROWS_MOVED: usize = 500;

/// Interval of the background tasks.
const INTERVAL: Duration = Duration::from_secs(2);

/// Starts the tasks that resolve in-doubt transactions, measure clocks, share the history limits and rebalance rows.
/// They run while `core` leads.
pub(crate) fn start_maintenance(remote: &RemoteSets, core: &Rc<Core>) -> Result<(), Error> {
    remote.set_core(core);
    let reported = Rc::new(RefCell::new(BTreeMap::new()));
    let unsettled = "cannot resolve in-doubt distributed transactions; retrying";
    repeat(core, unsettled, reported.clone(), async |core| core.resolve_in_doubt().await)?;
    let skewed = "commits are delayed or out of real-time order; synchronize the clocks";
    repeat(core, skewed, reported.clone(), async |core| core.measure_clocks().await)?;
    let unshared = "cannot send the history limits to a replica set; retrying";
    repeat(core, unshared, reported.clone(), async |core| core.share_history_limits().await)?;
    let misplaced = "rebalancing failed; retrying";
    repeat(core, misplaced, reported, async |core| core.rebalance_tiers().await)
}

/// Runs `work` periodically. `reported` holds each task's current error, so that a common cause is logged once.
fn repeat(
    core: &Rc<Core>,
    message: &'static str,
    reported: Rc<RefCell<BTreeMap<&'static str, String>>>,
    work: impl AsyncFn(&Rc<Core>) -> Result<(), SqlError> + 'static,
) -> Result<(), Error> {
    let core = Rc::downgrade(core);
    let ticker = Ticker::start(INTERVAL, || {})
        .map_err(|error| Error::io("cannot start the ticker for tier maintenance", error))?;
    tokio::task::spawn_local(async move {
        loop {
            ticker.next().await;
            let Some(core) = core.upgrade().filter(|core| !core.has_failed()) else { return };
            let has_others = core.has_remote_tiers() || !core.replica_sets().is_empty();
            let done = if has_others { work(&core).await } else { Ok(()) };
            let reason = done.err().map(|error| error.fields().message.clone()).unwrap_or_default();
            if !reason.is_empty() && !reported.borrow().values().any(|known| *known == reason) {
                tracing::warn!(%reason, "{message}");
            }
            reported.borrow_mut().insert(message, reason);
        }
    });
    Ok(())
}
