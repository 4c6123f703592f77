//! Final checks after the faults have stopped: no prepared transaction remains, and every row is on the right replica
//! set.

use std::collections::BTreeMap;
use std::rc::Rc;

use crate::client::{Client, ClientError};
use crate::time::{MILLI, SECOND};
use crate::txn::TxnContext;
use crate::workload::{PLACES, Workload, has};
use crate::world::{COORDINATOR, World, words};

/// Waits until rebalancing has finished, then runs all final checks.
pub async fn all(world: Rc<World>) -> Result<(), ClientError> {
    let mut home = world.session().await?;
    // An instance may have been expelled just now, so wait for rebalancing to start.
    world.time.sleep(2 * world.swarm.moves + SECOND).await;
    let mut said = Vec::new();
    loop {
        let shares = home.ask("select buckets, buckets_wanted, cluster, state from cairn_share").await?;
        if is_balanced(&shares) {
            break;
        }
        if shares != said {
            world.trace(format_args!("current and target buckets: {}", words(&shares)));
            said = shares;
        }
        world.time.sleep(SECOND).await;
    }
    for cluster in clusters(&mut home).await? {
        let looked = nothing_is_prepared(&world, &cluster).await;
        // An expelled replica set may have been removed in the meantime.
        if looked.is_err() && clusters(&mut home).await?.contains(&cluster) {
            looked?;
        }
    }
    let mut client = Some(home);
    for (workload, _) in world.swarm.workloads.iter().filter(|(_, weight)| *weight > 0) {
        loop {
            let removed_sets = world.removed_sets.get();
            if workload.check(TxnContext { world: &world, who: 0, client: &mut client, allowed: "" }).await.is_some() {
                break;
            }
            // The removal of an expelled replica set fails the transactions that have a snapshot there.
            if world.removed_sets.get() == removed_sets {
                world.violate("live", format!("{workload:?} cannot be checked"));
                break;
            }
        }
    }
    Ok(())
}

/// Traces the active sessions of these replica sets and their blockers.
pub async fn trace_busy_sessions(world: Rc<World>, clusters: Vec<String>) {
    let busy = "select pid, state, wait_event, pg_blocking_pids(pid), query from pg_stat_activity where state <> 'idle' and pid <> pg_backend_pid()";
    for cluster in clusters {
        let Ok(mut client) = Client::connect(&world.net, &cluster).await else { continue };
        for session in client.ask(busy).await.unwrap_or_default() {
            world.trace(format_args!("at {cluster}: {}", words(&vec![session])));
        }
    }
}

/// Returns whether every replica set has its target number of buckets.
fn is_balanced(shares: &[Vec<Option<String>>]) -> bool {
    // A replica set without buckets is about to be removed.
    let is_final = |share: &Vec<Option<String>>| share[0] == share[1] && share[0].as_deref() != Some("0");
    shares.iter().all(|share| is_final(share) && share[3].as_deref() == Some("balanced"))
}

/// Returns the names of all replica sets that store a table, and the primary one.
async fn clusters(home: &mut Client) -> Result<Vec<String>, ClientError> {
    let rows = home.ask("select distinct unnest(clusters) from cairn_table order by 1").await?;
    Ok(rows.into_iter().flatten().flatten().chain([COORDINATOR.to_owned()]).collect())
}

async fn nothing_is_prepared(world: &World, cluster: &str) -> Result<(), ClientError> {
    let mut client = Client::connect(&world.net, cluster).await?;
    let mut left = Vec::new();
    for _ in 0..100 {
        left = client.ask("select gid from pg_prepared_xacts").await?;
        if left.is_empty() {
            return Ok(());
        }
        world.time.sleep(100 * MILLI).await;
    }
    world.violate("quiet", format!("prepared at {cluster}: {}", words(&left)));
    Ok(())
}

/// Checks that every row of a table exists exactly once and can be found by its key.
pub async fn is_found(txn: &mut TxnContext<'_>, table: &str) -> Option<()> {
    let mut all: BTreeMap<String, usize> = BTreeMap::new();
    for id in txn.ask(&format!("select id from {table}")).await?.into_iter().flatten().flatten() {
        *all.entry(id).or_default() += 1;
    }
    for (id, count) in all {
        let found = txn.ask(&format!("select id from {table} where id = {id}")).await?.len();
        if (count, found) != (1, 1) {
            txn.world.violate(
                "place",
                format!("row {id} of {table} occurs {count} times in a scan and {found} times in a key lookup"),
            );
        }
    }
    Some(())
}

/// Applies [`is_found`] to those tables of a workload whose rows may be on several replica sets.
pub async fn are_found(txn: &mut TxnContext<'_>, tables: &str) -> Option<()> {
    let travels = has(txn.world, Workload::Travel) || has(txn.world, Workload::Migrate);
    for (place, _) in PLACES.iter().filter(|(place, _)| travels || *place == "hot") {
        is_found(txn, &format!("{tables}_{place}")).await?;
    }
    Some(())
}
