//! Topology changes: defines tiers, sets weights, and adds and removes instances and replica sets. Each change commits
//! to the catalog before the core reloads its topology.

use std::rc::Rc;
use std::sync::Arc;

use cairn_sql_catalog::replica_sets::{self, JoiningInstance, NamedTier, Release, ReplicaSet, SetAssignment};
use cairn_sql_catalog::{CatalogError, edit};
use cairn_sql_exec::core::Core;
use cairn_sql_exec::core::replica_sets::Topology;
use cairn_sql_exec::failure::catalog_error;
use cairn_sql_types::{SqlError, SqlState};
use cairn_txn::{Access, Isolation, Lock, Shard, Txn, TxnError};
use tokio::io::AsyncWriteExt;

use crate::participant::connection::OutOfBandSender;
use crate::state::CoreStateExt;
use crate::transaction::recovery;
use crate::transaction::snapshot_placement::snapshot_readers;

/// Creates or changes a tier. `copies` is its replication factor. If `keeps_rows` is `None`, that setting stays
/// unchanged.
pub async fn define_tier(core: &Core, name: &str, copies: u32, keeps_rows: Option<bool>) -> Result<(), SqlError> {
    let tiers = core.remote_tiers();
    let known = tiers.iter().find(|tier| tier.name == name);
    let is_used = known.is_some_and(|tier| tier.clusters.iter().any(|(replica_set, _)| core.is_used(replica_set)));
    if is_used && keeps_rows == Some(false) {
        let error = SqlError::new(
            SqlState::OBJECT_IN_USE,
            format!("cannot disable row storage for tier \"{name}\" because it stores rows"),
        );
        return Err(error.hint("Move its tables with ALTER TABLE ... SET TIER."));
    }
    let keeps_rows = keeps_rows.or(known.map(|tier| tier.keeps_rows)).unwrap_or(true);
    let tier = NamedTier { name: name.to_owned(), copies, keeps_rows };
    core.in_catalog_transaction(|shard, txn| replica_sets::put_tier(shard, txn, tier)).await?;
    reload_topology(core).await
}

/// Sets a replica set's rebalancing weight. The default is 1.
pub async fn set_replica_set_weight(core: &Core, name: &str, weight: u32) -> Result<(), SqlError> {
    update_replica_sets(core, |sets| match sets.iter_mut().find(|set| set.name() == name) {
        Some(set) => {
            set.weight = Some(weight);
            Ok(())
        }
        None => Err(SqlError::new(SqlState::UNDEFINED_OBJECT, format!("replica set \"{name}\" does not exist"))
            .hint("See the view cairn_replicaset. For replica sets in cluster.tiers, set cluster.weights.")),
    })
    .await
}

/// Assigns a new instance of a remote tier to a replica set.
pub async fn place_instance(
    core: &Core,
    tier: &str,
    copies: u32,
    new: JoiningInstance<'_>,
) -> Result<SetAssignment, SqlError> {
    place_instance_replacing(core, tier, copies, new, &[]).await
}

/// Places a new instance, preferably in a replica set that has an instance at one of the addresses in `down`.
pub async fn place_instance_replacing(
    core: &Core,
    tier: &str,
    copies: u32,
    new: JoiningInstance<'_>,
    down: &[String],
) -> Result<SetAssignment, SqlError> {
    if let Some(configured) = core.config.far_tiers.iter().find(|configured| configured.name == tier) {
        core.in_catalog_transaction(|shard, txn| replica_sets::set_keeps_rows(shard, txn, tier, configured.keeps_rows))
            .await?;
    }
    update_replica_sets(core, |sets| {
        // A hosted shard, at `HOST:PORT/N`, gets its members from its hosts. Placement skips it like a set that leaves.
        let leaves = Vec::from_iter(sets.iter().map(|set| set.leaves));
        sets.iter_mut().for_each(|set| set.leaves |= set.instances.first().is_some_and(|it| it.address.contains('/')));
        let assignment = replica_sets::place_replacing(sets, tier, copies, new, down);
        sets.iter_mut().zip(leaves).for_each(|(set, leaves)| set.leaves = leaves);
        Ok(assignment)
    })
    .await
}

/// Renames the instance at `address`, which has been placed and has not started yet.
pub async fn rename_instance(core: &Core, address: &str, name: &str) -> Result<(), SqlError> {
    update_replica_sets(core, |sets| {
        let instances = sets.iter_mut().flat_map(|set| &mut set.instances);
        instances.filter(|one| one.address == address).for_each(|one| name.clone_into(&mut one.name));
        Ok(())
    })
    .await
}

/// Registers an instance that has restored the data of a replica set, in a cluster restored from a backup.
pub async fn register_restored_instance(
    core: &Core,
    set: &str,
    copies: u32,
    new: JoiningInstance<'_>,
) -> Result<Option<SetAssignment>, SqlError> {
    update_replica_sets(core, |sets| Ok(replica_sets::take_back(sets, set, copies, new))).await
}

/// Expels an instance of a remote tier. Returns `None` if no instance has this name.
pub async fn release_instance(core: &Core, name: &str) -> Result<Option<Release>, SqlError> {
    update_replica_sets(core, |sets| {
        let release = replica_sets::release(sets, name);
        let leaving = sets.iter().find(|set| set.leaves && set.instances.iter().any(|one| one.name == name));
        let Some(leaving) = leaving else { return Ok(release) };
        let stays = |other: &ReplicaSet| other.tier == leaving.tier && !other.leaves && other.is_complete();
        if sets.iter().any(stays) || !core.is_used(&leaving.name()) {
            return Ok(release);
        }
        let message = format!(
            "cannot expel instance \"{name}\" because it is the last of tier \"{}\", which stores rows",
            leaving.tier
        );
        let error = SqlError::new(SqlState::OBJECT_IN_USE, message);
        Err(error.hint("Start another instance in this tier, or move the tables with ALTER TABLE ... SET TIER."))
    })
    .await
}

/// Removes the expelled replica sets that have no rows and no READ ONLY snapshots any more.
pub(crate) async fn remove_drained_sets(core: &Rc<Core>) -> Result<(), SqlError> {
    for set in core.replica_sets().iter().filter(|set| set.leaves) {
        let name = set.name();
        if !core.is_used(&name) && snapshot_readers(core, |snapshot| snapshot.is_open_on(&name)).is_empty() {
            if !recovery::resolve_before_removal(core, &name).await? {
                continue;
            }
            match remove_replica_set(core, &name).await {
                Err(error) if error.fields().state == SqlState::LOCK_NOT_AVAILABLE => {}
                forgotten => forgotten?,
            }
        }
    }
    Ok(())
}

/// Removes a replica set from the catalog. Fails with 55P03 during DDL, which might place a table on it. The
/// catalog lock is held until the change is durable, because only then do statements see the removal. The replica
/// set stays while a prepared transaction names it as a participant, because recovery would have to query it.
async fn remove_replica_set(core: &Core, name: &str) -> Result<(), SqlError> {
    let locked = core.with_shard(try_lock_catalog).map_err(catalog_error)?;
    let forget = |sets: &mut Vec<ReplicaSet>| {
        sets.retain(|other| !(other.leaves && other.name() == name));
        Ok(())
    };
    let is_participant =
        core.prepared.table().values().any(|one| one.clusters.iter().any(|replica_set| replica_set == name));
    let mut done = Ok(());
    if !is_participant && !core.is_used(name) {
        // Set the flag first: no transaction may prepare with this replica set from now on, and its name can be
        // reused before the topology is reloaded.
        core.removal_flag(name).mark();
        done = update_replica_sets(core, forget).await;
        core.mark_set_removed(name);
    }
    core.with_shard(|shard| shard.abort(locked));
    done
}

/// Returns whether a replica set stores no rows, and no transaction that could involve it is committing or
/// prepared.
pub fn can_remove_replica_set(core: &Core, replica_set: &str) -> bool {
    !core.is_used(replica_set)
        && core.prepared.table().is_empty()
        && core.remote_state.get().running.borrow().is_empty()
}

/// Returns a function that sends packets to a replica set, each on a new connection.
pub(crate) fn out_of_band_sender(core: &Rc<Core>, replica_set: &Arc<str>) -> OutOfBandSender {
    let (core, replica_set) = (Rc::downgrade(core), replica_set.clone());
    Box::new(move |packet| {
        let Some(core) = core.upgrade() else { return };
        let reached = core.connect_to_set(&replica_set);
        tokio::task::spawn_local(async move {
            if let Ok(mut line) = reached.await {
                // If the cancel request is lost, the statement runs to its end.
                let _ = line.write_all(&packet).await;
            }
        });
    })
}

/// Changes the list of replica sets in one transaction.
#[doc(hidden)]
pub async fn update_replica_sets<T>(
    core: &Core,
    change: impl FnOnce(&mut Vec<ReplicaSet>) -> Result<T, SqlError>,
) -> Result<T, SqlError> {
    let answer = core.in_catalog_transaction(|shard, txn| {
        let mut sets = replica_sets::read(shard, txn)?;
        let answer = change(&mut sets);
        if answer.is_ok() {
            replica_sets::write(shard, txn, &sets)?;
        }
        Ok(answer)
    });
    let answer = answer.await??;
    reload_topology(core).await?;
    Ok(answer)
}

/// Reloads the topology from the catalog. A caller cannot install its own version, because a later change may
/// already have been installed.
async fn reload_topology(core: &Core) -> Result<(), SqlError> {
    let is_used = |replica_set: &str| core.is_used(replica_set);
    core.install_topology(
        core.in_catalog_transaction(|shard, txn| Topology::read(&core.config, shard, txn, is_used)).await?,
    );
    Ok(())
}

/// Begins a transaction that holds the catalog lock, which blocks DDL. Fails if the lock is not free.
fn try_lock_catalog(shard: &mut Shard) -> Result<Txn, CatalogError> {
    let mut txn = shard.begin(Isolation::ReadCommitted, Access::ReadWrite)?;
    shard.begin_statement(&mut txn)?;
    if let Lock::Queued(_) = edit::lock(shard, &mut txn)? {
        shard.abort(txn);
        return Err(TxnError::LockNotAvailable.into());
    }
    Ok(txn)
}
