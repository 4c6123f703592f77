//! Opening the fast-path gate.
//!
//! A statement on the primary core waits for pending commit notifications and consistent snapshots only before it is
//! sent. The gate therefore opens when none of these exist and no sharded table is locked exclusively.

use std::time::Duration;

use cairn_sql_catalog::spaces::table_lock_key;
use cairn_sql_exec::core::Core;
use cairn_sql_exec::core::gate::is_fast_path_table;
use cairn_txn::{Access, Isolation, Lock, LockMode, Shard, Txn, Wait};

use crate::state::CoreStateExt;
use crate::transaction::pending_commits::{DeliveryState, RowSet};

/// How long a local transaction waits for a closed gate before it is handed over. A distributed commit closes the gate
/// for about one WAL write, which costs less than handing over every local transaction.
pub const GATE_WAIT: Duration = Duration::from_millis(100);

/// The interval at which the conditions that send no signal are checked.
const RECHECK_INTERVAL: Duration = Duration::from_millis(1);

/// Opens the gate whenever local transactions wait for it. Never returns.
pub async fn open_gate_on_demand(core: &Core) {
    loop {
        core.fast_path_gate.wait_for_demand().await;
        let end = core.instant() + GATE_WAIT;
        let notifications = &core.remote_state.get().notifications;
        while will_open_soon(core) && !core.fast_path_gate.is_open() {
            let _ = core.timeout(RECHECK_INTERVAL, notifications.change.notified()).await;
            notifications.is_gate_congested.set(core.instant() >= end && !core.fast_path_gate.is_open());
        }
        if !core.fast_path_gate.is_open() {
            core.fast_path_gate.refuse();
        }
    }
}

/// Returns whether the gate is open, or is closed only for the duration of a commit or a snapshot.
pub fn will_open_soon(core: &Core) -> bool {
    let is_congested = core.remote_state.get().notifications.is_gate_congested.get();
    try_open_fast_path(core) || !is_congested && core.in_doubt.is_empty() && fast_path_tables_are_unlocked(core)
}

/// Opens the gate, unless a statement would currently have to wait. Returns whether it is open.
pub(crate) fn try_open_fast_path(core: &Core) -> bool {
    if !core.fast_path_gate.is_open() && shards_are_up_to_date(core) && fast_path_tables_are_unlocked(core) {
        core.fast_path_gate.open();
        core.remote_state.get().notifications.is_gate_congested.set(false);
    }
    core.fast_path_gate.is_open()
}

fn shards_are_up_to_date(core: &Core) -> bool {
    let (coordinator, tiers) = (&core.remote_state.get(), core.remote_tiers());
    let (notifications, running) = (&coordinator.notifications, coordinator.running.borrow());
    let mut shards = tiers.iter().flat_map(|tier| &tier.clusters).filter(|(name, _)| core.services.has_shard(name));
    core.in_doubt.is_empty()
        && coordinator.snapshot_lock.try_write().is_ok()
        && coordinator.last_seen_by_snapshot.get() <= core.waits.durable_index()
        && shards.all(|(name, _)| {
            notifications.delivery_state(name, notifications.count.get(), &RowSet::any(), &running)
                == DeliveryState::Delivered
        })
}

/// Returns whether a statement could lock, without waiting, every table that the fast path can access.
fn fast_path_tables_are_unlocked(core: &Core) -> bool {
    let databases = core.databases.borrow();
    let are_free = |shard: &mut Shard, txn: &mut Txn| {
        databases.values().all(|database| {
            database.catalog().tables().filter(|table| is_fast_path_table(table)).all(|table| {
                let (space, key) = (database.catalog_spaces.objects, table_lock_key(table.oid));
                matches!(shard.lock_constraint(txn, space, &key, LockMode::KeyShare, Wait::NoWait), Ok(Lock::Granted))
            })
        })
    };
    core.with_shard(|shard| {
        let Ok(mut txn) = shard.begin(Isolation::ReadCommitted, Access::ReadWrite) else { return false };
        let free = shard.begin_statement(&mut txn).is_ok() && are_free(shard, &mut txn);
        shard.abort(txn);
        free
    })
}

#[cfg(test)]
mod tests {
    use futures::FutureExt;

    use cairn_sql_exec::core::gate::FastPathGate;

    use super::*;
    use crate::transaction::pending_commits::CommitNotifications;

    #[test]
    fn closing_the_gate_invalidates_permits() {
        let gate = FastPathGate::default();
        assert!(gate.try_permit(false).is_none());
        gate.open();
        let permit = gate.try_permit(false).expect("it is given");
        gate.open();
        assert!(permit.is_valid());
        gate.close();
        gate.close();
        assert!(gate.try_permit(true).is_none());
        gate.open();
        assert!(!permit.is_valid());
    }

    #[test]
    fn a_pending_notification_closes_the_gate() {
        let notifications = CommitNotifications::default();
        notifications.gate.open();
        notifications.enqueue(&[], "committed", RowSet::any());
        assert!(notifications.gate.try_permit(false).is_none());
        notifications.gate.open();
        notifications.mark_unresolved("cores/1");
        assert!(notifications.gate.try_permit(false).is_none());
    }

    #[test]
    fn the_primary_core_waits_for_writes_but_not_reads() {
        let gate = FastPathGate::default();
        gate.open();
        let (_read, change) = (gate.try_permit(false), gate.try_permit(true));
        gate.close();
        let mut quiet = Box::pin(gate.wait_for_writes());
        assert!(quiet.as_mut().now_or_never().is_none());
        drop(change);
        assert!(quiet.now_or_never().is_some());
    }
}
