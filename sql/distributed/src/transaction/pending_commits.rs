//! Pending commit notifications.
//!
//! A distributed transaction commits before its participants are notified. A statement sent to a replica set therefore
//! waits until that replica set has received all earlier commit decisions affecting the statement's rows. It waits for
//! all decisions if later statements of its transaction will reuse its snapshot.
//!
//! A statement may or may not see a transaction that commits while the statement is in flight. But it must not miss one
//! transaction and see a later one. Until the statement has taken its snapshot (`PendingReadGuard`), no commit on that
//! replica set may therefore overtake a pending notification about the statement's rows:
//!
//! ```text
//!   reader    has waited for all notifications ................. snapshot: sees neither, the first, or both
//!   first       commits, is acknowledged ..... set is notified
//!   second                      begins, waits ................ commits
//! ```

use std::cell::{Cell, RefCell};
use std::collections::{BTreeMap, BTreeSet};
use std::rc::Rc;
use std::sync::Arc;

use cairn_base::fault;
use cairn_sql_catalog::Oid;
use cairn_sql_exec::core::Core;
use cairn_sql_exec::core::gate::FastPathGate;
use tokio::sync::Notify;

use crate::participant::pool::Participant;
use crate::state::CoreStateExt;

/// A conservative set of the rows that a statement accesses or a transaction has changed. It holds key hashes per
/// table, where `None` means any row of that table.
#[derive(Clone, Default, Debug)]
pub(crate) struct RowSet {
    any: bool,
    tables: BTreeMap<Oid, Option<BTreeSet<u32>>>,
}

impl RowSet {
    /// Returns the set of all rows.
    pub(crate) fn any() -> Self {
        Self { any: true, tables: BTreeMap::new() }
    }

    /// Adds the row with this key, or all rows of the table if `key` is `None`.
    pub(crate) fn add(&mut self, table: Oid, key: Option<&[u8]>) {
        match (self.tables.entry(table).or_insert_with(|| Some(BTreeSet::new())), key) {
            (Some(keys), Some(key)) => drop(keys.insert(crc32c::crc32c(key))),
            (keys, None) => *keys = None,
            (None, _) => {}
        }
    }

    pub(crate) fn extend(&mut self, others: &Self) {
        self.any |= others.any;
        for (table, keys) in &others.tables {
            match (self.tables.entry(*table).or_insert_with(|| Some(BTreeSet::new())), keys) {
                (Some(own), Some(keys)) => own.extend(keys),
                (own, _) => *own = None,
            }
        }
    }

    /// Returns whether the set is a single row. A read of one row is always consistent.
    pub(crate) fn is_single_row(&self) -> bool {
        let is_one_key = |keys: &Option<BTreeSet<u32>>| keys.as_ref().is_some_and(|keys| keys.len() == 1);
        !self.any && self.tables.len() == 1 && self.tables.values().all(is_one_key)
    }

    fn intersects(&self, others: &Self) -> bool {
        let same = |(table, keys): (&Oid, &Option<BTreeSet<u32>>)| match (keys, others.tables.get(table)) {
            (_, None) => false,
            (Some(own), Some(Some(keys))) => own.intersection(keys).next().is_some(),
            (_, Some(_)) => true,
        };
        self.any || others.any || self.tables.iter().any(same)
    }
}

/// A committed transaction whose notification is pending.
struct PendingCommit {
    name: String,
    changed: Rc<RowSet>,
}

/// The commit decisions that replica sets have not acknowledged yet.
#[derive(Default)]
pub(crate) struct CommitNotifications {
    /// The pending notifications of each replica set, by commit sequence number.
    pending: RefCell<BTreeMap<Arc<str>, BTreeMap<u64, PendingCommit>>>,
    /// Number of distributed commits so far, which is also the last sequence number.
    pub(crate) count: Cell<u64>,
    /// Replica sets whose prepared transactions have been resolved since startup, or since the last failed rollback.
    resolved_sets: RefCell<BTreeSet<Arc<str>>>,
    /// Replica sets whose tables have been verified to belong to this database.
    verified_sets: RefCell<BTreeSet<Arc<str>>>,
    /// Statements in flight that have not taken their remote snapshot yet.
    pending_reads: RefCell<Vec<Rc<PendingRead>>>,
    pub(crate) change: Notify,
    /// The fast-path gate, which is open only while no notification is pending for a shard of this server.
    pub(crate) gate: Arc<FastPathGate>,
    /// Whether overlapping commits have kept the gate closed for longer than local transactions wait.
    pub(crate) is_gate_congested: Cell<bool>,
}

/// The rows that a statement in flight will read, and the commit sequence number at which it was sent.
struct PendingRead {
    replica_set: Arc<str>,
    rows: RowSet,
    upto: u64,
}

/// Registers a statement in flight. While this guard exists, the replica set may take the statement's snapshot at any
/// time.
pub(crate) struct PendingReadGuard {
    core: Rc<Core>,
    read: Rc<PendingRead>,
}

impl PendingReadGuard {
    pub(crate) fn begin(core: &Rc<Core>, replica_set: &Arc<str>, rows: RowSet) -> Self {
        let notifications = &core.remote_state.get().notifications;
        let read = Rc::new(PendingRead { replica_set: replica_set.clone(), rows, upto: notifications.count.get() });
        notifications.pending_reads.borrow_mut().push(read.clone());
        Self { core: core.clone(), read }
    }
}

impl Drop for PendingReadGuard {
    fn drop(&mut self) {
        let notifications = &self.core.remote_state.get().notifications;
        notifications.pending_reads.borrow_mut().retain(|read| !Rc::ptr_eq(read, &self.read));
        if notifications.count.get() > self.read.upto {
            notifications.wake_waiters();
        }
    }
}

/// Whether a replica set has received the commit decisions that a statement needs.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum DeliveryState {
    Delivered,
    /// The missing notifications are being delivered.
    InProgress,
    /// No task is delivering the missing notifications, or the replica set's state is unknown. The resolver must run.
    NeedsResolver,
}

impl CommitNotifications {
    /// Queues the notifications for a transaction that is about to commit. Returns the number of earlier commits.
    pub(crate) fn enqueue(&self, parts: &[Participant], name: &str, changed: RowSet) -> u64 {
        self.gate.close();
        let before = self.count.replace(self.count.get() + 1);
        let mut pending = self.pending.borrow_mut();
        let changed = Rc::new(changed);
        for part in parts {
            let committed = PendingCommit { name: name.to_owned(), changed: changed.clone() };
            pending.entry(part.replica_set.clone()).or_default().insert(self.count.get(), committed);
        }
        before
    }

    /// Waits until a commit that follows the first `upto` may apply on a replica set, because no reader could see it
    /// and miss one of those.
    pub(crate) async fn wait_for_turn(&self, replica_set: &str, upto: u64) {
        loop {
            let change = self.change.notified();
            if fault!(OvertakeNews) || !self.may_be_missed(replica_set, upto) {
                return;
            }
            change.await;
        }
    }

    /// Returns whether a statement in flight to a replica set could miss one of the first `upto` commits.
    fn may_be_missed(&self, replica_set: &str, upto: u64) -> bool {
        let pending = self.pending.borrow();
        let Some(pending) = pending.get(replica_set) else { return false };
        let misses = |read: &Rc<PendingRead>| {
            *read.replica_set == *replica_set
                && read.upto < upto
                && pending.range(read.upto + 1..=upto).any(|(_, committed)| committed.changed.intersects(&read.rows))
        };
        self.pending_reads.borrow().iter().any(misses)
    }

    /// Cancels the notifications of a transaction that did not commit after all.
    pub(crate) fn cancel(&self, name: &str) {
        self.pending.borrow_mut().values_mut().for_each(|names| names.retain(|_, pending| pending.name != name));
        self.wake_waiters();
    }

    pub(crate) fn acknowledge(&self, replica_set: &str, name: &str) {
        if let Some(names) = self.pending.borrow_mut().get_mut(replica_set) {
            names.retain(|_, pending| pending.name != name);
        }
        self.wake_waiters();
    }

    pub(crate) fn wake_waiters(&self) {
        self.change.notify_waiters();
    }

    /// Returns whether a replica set's tables have been verified to belong to this database.
    pub(crate) fn is_verified(&self, replica_set: &str) -> bool {
        self.verified_sets.borrow().contains(replica_set)
    }

    /// Records that a replica set's tables belong to this database.
    pub(crate) fn mark_verified(&self, replica_set: &Arc<str>) {
        self.verified_sets.borrow_mut().insert(replica_set.clone());
    }

    /// Records that a replica set may have a prepared transaction that the coordinator no longer tracks.
    pub(crate) fn mark_unresolved(&self, replica_set: &str) {
        self.gate.close();
        self.resolved_sets.borrow_mut().remove(replica_set);
    }

    /// Records that the resolver has delivered all decisions up to `upto` to a replica set, except those of `running`
    /// transactions.
    pub(crate) fn mark_resolved(&self, replica_set: &Arc<str>, upto: u64, running: &BTreeSet<String>) {
        if let Some(names) = self.pending.borrow_mut().get_mut(replica_set) {
            names.retain(|number, pending| *number > upto || running.contains(&pending.name));
        }
        self.resolved_sets.borrow_mut().insert(replica_set.clone());
        self.wake_waiters();
    }

    /// Returns whether a replica set has received all decisions up to `upto` that affect these rows.
    pub(crate) fn delivery_state(
        &self,
        replica_set: &str,
        upto: u64,
        rows: &RowSet,
        running: &BTreeSet<String>,
    ) -> DeliveryState {
        if !self.resolved_sets.borrow().contains(replica_set) {
            return DeliveryState::NeedsResolver;
        }
        let pending = self.pending.borrow();
        let pending = pending
            .get(replica_set)
            .into_iter()
            .flat_map(|pending| pending.range(..=upto))
            .map(|(_, committed)| committed);
        let mut names = pending.filter(|committed| committed.changed.intersects(rows)).map(|committed| &committed.name);
        match names.next() {
            None => DeliveryState::Delivered,
            Some(first) if running.contains(first) && names.all(|name| running.contains(name)) => {
                DeliveryState::InProgress
            }
            Some(_) => DeliveryState::NeedsResolver,
        }
    }
}
