//! One replica's part of a distributed snapshot in the past or on followers: its late commits and its catalog.

use std::cell::Cell;
use std::sync::Arc;
use std::time::Duration;

use cairn_base::Timestamp;
use cairn_sql_catalog::Catalog;
use cairn_sql_catalog::late_commits::{self, LateCommit};
use cairn_sql_types::SqlError;
use cairn_txn::{Access, Isolation, Parts, Shard, Txn};

use super::snapshot;
use crate::backend::Backend;
use crate::core::Core;
use crate::core::database::Database;
use crate::failure::{catalog_error, serialization_failure, txn_error};
use crate::transaction::state::{ActiveTransaction, TransactionState};
use crate::transaction::timestamps;

/// How long a snapshot waits for the outcomes of the transactions that were prepared at its time.
const DECISION_WAIT: Duration = Duration::from_secs(3);
/// The interval at which a replica checks for new records.
const POLL_INTERVAL: Duration = Duration::from_millis(1);

/// The times of the last changes that a follower has applied.
pub struct FollowedChanges {
    /// Of any catalog.
    pub catalogs: Cell<Timestamp>,
    /// Of any catalog or table.
    pub tables: Cell<Timestamp>,
}

/// Returns the times of a follower's last changes.
pub fn followed_changes(core: &Core) -> &FollowedChanges {
    &core.history.followed
}

/// Waits until the replica has a record at or above `at`.
pub async fn wait_for_record(core: &Core, at: Timestamp) -> Result<(), SqlError> {
    while core.with_shard(|shard| shard.newest()) < at {
        if core.has_failed() {
            return Err(serialization_failure("could not take a snapshot because the leader has changed"));
        }
        core.sleep(POLL_INTERVAL).await;
    }
    Ok(())
}

/// Adds the late commits whose outcome is known to a transaction's snapshot.
pub(super) fn add_decided_commits(shard: &Shard, txn: &mut Txn) -> Result<(), SqlError> {
    let found = late_commits::find(shard, txn).map_err(catalog_error)?;
    found.iter().filter(|part| part.is_decided).try_for_each(|part| part.add_to(txn)).map_err(catalog_error)
}

/// Adds all late commits to a transaction's snapshot. The rows of those that stay undecided cannot be read.
pub(super) async fn add_late_commits(core: &Core, txn: &mut Txn) -> Result<(), SqlError> {
    Parts::clear_stored(txn);
    let find = || core.with_shard(|shard| late_commits::find(shard, txn)).map_err(catalog_error);
    let (mut found, end) = (find()?, core.instant() + DECISION_WAIT);
    let is_undecided = |part: &LateCommit| !part.is_decided;
    while found.iter().any(is_undecided) {
        let next = wait_for_record(core, core.with_shard(|shard| shard.newest()).next());
        let Ok(arrived) = core.timeout(end.saturating_duration_since(core.instant()), next).await else { break };
        found = arrived.and_then(|()| find())?;
    }
    if found.iter().any(|part| part.has_ddl && is_undecided(part)) {
        return Err(serialization_failure("could not take a snapshot because a schema change is undecided"));
    }
    found.iter().try_for_each(|part| part.add_to(txn)).map_err(catalog_error)
}

/// Replaces a participant's new transaction by one in the past.
pub async fn read_in_past(backend: &mut Backend, at: Timestamp) -> Result<(), SqlError> {
    backend.core.shared_clock().observe(at);
    timestamps::raise_ceiling(&backend.core, at).await?;
    let active = snapshot::begin_past(backend, at, None).await?;
    backend.activity.txn.set(active.txn.id());
    if let Some(unused) = std::mem::replace(&mut backend.state, TransactionState::Block(active)).take() {
        backend.core.with_shard(|shard| shard.commit(unused.txn)).map_err(txn_error)?;
    }
    Ok(())
}

/// Completes a follower's snapshot, which has just been fixed. Returns the catalog of that time.
pub async fn complete_on_follower(
    core: &Core,
    database: &Database,
    active: &mut ActiveTransaction,
) -> Result<Arc<Catalog>, SqlError> {
    add_late_commits(core, &mut active.txn).await?;
    let (at, current) = (active.txn.snapshot(), database.catalog());
    if followed_changes(core).catalogs.get() <= at {
        return Ok(current);
    }
    let txn = core.with_shard(|shard| {
        let mut txn = shard.begin(Isolation::RepeatableRead, Access::ReadOnly)?;
        Parts::read_at(shard, &mut txn, at, Timestamp::ZERO).map(|()| txn)
    });
    let catalog = snapshot::load_catalog(core, txn.map_err(txn_error)?, &current)?;
    catalog.ok_or_else(|| serialization_failure("the database was created after the snapshot"))
}

/// Like [`complete_on_follower`], for a participant. It binds its statements to the catalog of the snapshot.
pub async fn complete_for_participant(
    core: &Core,
    database: &Database,
    active: &mut ActiveTransaction,
) -> Result<(), SqlError> {
    let catalog = complete_on_follower(core, database, active).await?;
    active.past = (!Arc::ptr_eq(&catalog, &database.catalog())).then_some(catalog);
    Ok(())
}
