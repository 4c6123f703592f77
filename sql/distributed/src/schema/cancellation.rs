//! Cancellation of rebalancing. No catalog row records it: a move counts as cancelled for as long as the weights no
//! longer want it, so every catalog leader comes to the same conclusion, and new weights resume the move.

use std::collections::BTreeMap;
use std::sync::Arc;

use cairn_sql_binder::RemoteTier;
use cairn_sql_catalog::replica_sets::ReplicaSet;
use cairn_sql_catalog::schema::Table;
use cairn_sql_catalog::sharding::BucketMap;
use cairn_sql_exec::core::Core;
use cairn_sql_exec::layers::BoxFuture;
use cairn_sql_types::{SqlError, SqlState};

use crate::participant::replica_sets::update_replica_sets;
use crate::schema::rebalancer::wanted_shares;

/// The greatest weight that `cairn weight` accepts.
const WEIGHT_MAX: u32 = 1_000;

/// Returns whether a table is in a move whose rows should return: its tier wants the old shares, or wants no rows on
/// one of the destinations.
pub(super) fn is_cancelled(table: &Table, tiers: &[RemoteTier]) -> bool {
    let tier = tiers.iter().find(|tier| Some(tier.name.as_str()) == table.tier.as_deref());
    let (Some(spread), Some(tier)) = (&table.spread, tier) else { return false };
    if spread.moving.is_none() || tier.clusters.iter().all(|(_, weight)| *weight == 0) {
        return false;
    }
    spread.destinations().into_values().flatten().any(|at| tier.weight(&table.clusters[at]) == 0)
        || wanted_shares(spread, &table.clusters, tier).1 == spread.shares
}

/// Gives each tier that is rebalancing, or only the named one, the weights of the placement that its rows are leaving.
/// Returns the replica sets of those tiers with their weights.
#[doc(hidden)]
pub fn cancel_rebalancing<'a>(
    core: &'a Core,
    only: Option<&'a str>,
) -> BoxFuture<'a, Result<BTreeMap<Arc<str>, u32>, SqlError>> {
    Box::pin(async move {
        let (tiers, mut weights) = (core.remote_tiers(), BTreeMap::new());
        let only = only.map(|name| find_tier(core, &tiers, name)).transpose()?;
        let mut changes: Vec<(Arc<str>, u32)> = Vec::new();
        for tier in tiers.iter().filter(|tier| only.is_none_or(|only| only.name == tier.name)) {
            let Some(table) = rebalancing_table(core, tier) else { continue };
            let old = old_weights(&table, tier)?;
            changes.extend(old.iter().filter(|(set, weight)| tier.weight(set) != *weight).cloned());
            weights.extend(old);
        }
        if !changes.is_empty() {
            update_replica_sets(core, |sets| changes.iter().try_for_each(|(set, to)| set_weight(sets, set, *to)))
                .await?;
        }
        Ok(weights)
    })
}

/// Returns the tier that a user means by `name`.
fn find_tier<'a>(core: &Core, tiers: &'a [RemoteTier], name: &str) -> Result<&'a RemoteTier, SqlError> {
    let stored = if name == "default" { RemoteTier::DEFAULT_SHARDS } else { name };
    tiers.iter().find(|tier| tier.name == stored).ok_or_else(|| {
        match stored == RemoteTier::DEFAULT_SHARDS || name == core.config.tier {
            true => refusal(&format!("tier \"{name}\" is not sharded")),
            false => SqlError::new(SqlState::UNDEFINED_OBJECT, format!("tier \"{name}\" has no replica sets")),
        }
    })
}

/// Returns a table of this tier whose buckets are moving, or else one whose buckets are due to move.
fn rebalancing_table(core: &Core, tier: &RemoteTier) -> Option<Arc<Table>> {
    let catalogs = Vec::from_iter(core.databases.borrow().values().map(|database| database.catalog()));
    let tables = catalogs.iter().flat_map(|catalog| catalog.tables());
    let unbalanced = tables.filter(|table| table.tier.as_deref() == Some(tier.name.as_str())).filter_map(|table| {
        let spread = table.spread.as_ref()?;
        let is_moving = spread.moving.is_some();
        (is_moving || wanted_shares(spread, &table.clusters, tier).1 != spread.shares).then_some((is_moving, table))
    });
    unbalanced.max_by_key(|(is_moving, _)| *is_moving).map(|(_, table)| table.clone())
}

/// Returns weights for all replica sets of the tier under which the table keeps its old shares.
fn old_weights(table: &Table, tier: &RemoteTier) -> Result<Vec<(Arc<str>, u32)>, SqlError> {
    let Some(spread) = &table.spread else { return Ok(Vec::new()) };
    let mut owners = spread.shares.ranges().map(|(_, at)| &table.clusters[at]);
    if owners.any(|owner| tier.clusters.iter().all(|(set, _)| set != owner)) {
        let reason = format!("table \"{}\" is arriving from another tier: use ALTER TABLE ... SET TIER", table.name);
        return Err(refusal(&reason));
    }
    let current = Vec::from_iter(table.clusters.iter().map(|set| tier.weight(set)));
    let weights = weights_for(&spread.shares, &current).ok_or_else(|| {
        refusal(&format!("no weights match the old placement of table \"{}\": use `cairn weight`", table.name))
    })?;
    let weight_of = |set: &Arc<str>| table.clusters.iter().position(|own| own == set).map_or(0, |at| weights[at]);
    Ok(tier.clusters.iter().map(|(set, _)| (set.clone(), weight_of(set))).collect())
}

/// Returns the weights that match `shares` and differ from `current` for the fewest replica sets.
fn weights_for(shares: &BucketMap, current: &[u32]) -> Option<Vec<u32>> {
    let sizes = Vec::from_iter(shares.sizes(current.len()).into_iter().map(u32::from));
    let (largest, buckets) = (*sizes.iter().max()?, u32::from(shares.count()));
    let scaled = |greatest: u32| Vec::from_iter(sizes.iter().map(|size| (size * greatest + largest / 2) / largest));
    // The exact test visits every bucket.
    let is_close = |weights: &Vec<u32>| {
        let total: u32 = weights.iter().sum();
        weights.iter().zip(&sizes).all(|(weight, size)| (weight * buckets / total).abs_diff(*size) <= 2)
    };
    let mut candidates = Vec::from_iter((1..=WEIGHT_MAX).map(scaled).filter(is_close));
    candidates.sort_by_cached_key(|weights| weights.iter().zip(current).filter(|(new, old)| new != old).count());
    candidates.into_iter().find(|weights| shares.toward(weights) == *shares)
}

fn set_weight(sets: &mut [ReplicaSet], name: &str, weight: u32) -> Result<(), SqlError> {
    match sets.iter_mut().find(|set| set.name() == name) {
        None => Err(refusal(&format!("replica set \"{name}\" is configured: set cluster.weights to {name}={weight}"))),
        Some(set) if set.leaves => Err(refusal(&format!("replica set \"{name}\" is expelled, so its rows must move"))),
        Some(set) => {
            set.weight = Some(weight);
            Ok(())
        }
    }
}

fn refusal(reason: &str) -> SqlError {
    SqlError::new(SqlState::OBJECT_NOT_IN_PREREQUISITE_STATE, format!("cannot cancel rebalancing because {reason}"))
}
