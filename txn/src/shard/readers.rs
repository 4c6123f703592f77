//! The primary core's side of transactions on reader cores.
//!
//! While any session is on a reader core, the window retains the commits above the read watermark, so a transaction can
//! arrive with its snapshot and read set and be validated like any other. Before an exclusive request for a table, the
//! listed locks of its users become ordinary locks of their *proxies*. The request then waits, times out or deadlocks
//! as usual.

use std::collections::BTreeMap;
use std::sync::Arc;

use cairn_base::{LogIndex, SpaceId, Timestamp};
use rustc_hash::FxHashSet;

use super::Shard;
use crate::event::Event;
use crate::locks::{Acquired, LockManager, LockMode, Request, TxnId, Wait};
use crate::mode::{Access, Isolation};
use crate::reader_transaction::{ClosedTables, OpenSnapshot, ReaderTransaction, TableLockKey};
use crate::snapshots::Snapshot;
use crate::txn::{Registered, State, Txn};

/// The number of log records for which the window stays complete after a session has asked to leave.
const RETAINED_RECORDS: u64 = 4_096;

/// The sessions whose transactions run on reader cores.
#[derive(Default)]
pub struct Readers {
    /// By process ID.
    sessions: BTreeMap<i32, ReaderSession>,
    /// The spaces of table locks, and the first bytes of their keys.
    lock_spaces: FxHashSet<SpaceId>,
    key_prefix: [u8; 2],
    closed: Arc<ClosedTables>,
    /// The window stays complete up to this index even without sessions.
    retained_until: LogIndex,
}

struct ReaderSession {
    shared: Arc<ReaderTransaction>,
    /// Has no snapshot, and no locks until the session is recalled.
    proxy: Txn,
}

impl Readers {
    /// Declares which locks are table locks, and closes exactly the tables that a shared request would wait for.
    pub fn watch_tables(shard: &mut Shard, spaces: impl Iterator<Item = SpaceId>, key_prefix: [u8; 2]) {
        let known = std::mem::replace(&mut shard.readers.lock_spaces, spaces.collect());
        shard.readers.key_prefix = key_prefix;
        let readers = &shard.readers;
        if !readers.lock_spaces.is_subset(&known) {
            // A recovered prepared transaction already has its locks.
            let locks = shard.locks.seen(|space| readers.lock_spaces.contains(&space)).each;
            let tables = locks.iter().filter_map(|lock| Some((lock.space, readers.table_of(lock.space, &lock.key)?)));
            readers.closed.update(|closed| closed.extend(tables));
        }
        Self::reopen_tables(shard);
    }

    /// Makes the window retain new commits. Returns whether it reaches back to the read watermark, so that a session
    /// can leave. Otherwise it will, once the commits so far are durable.
    pub fn prepare(shard: &mut Shard) -> bool {
        shard.readers.retained_until = LogIndex(shard.last.index.0 + RETAINED_RECORDS);
        Self::update_horizon(shard);
        shard.store.window.reaches(shard.durable.at)
    }

    /// Registers a session that leaves after [`Self::prepare`], and whose table locks are in `space`. Returns its
    /// record and the ID of its proxy.
    pub fn register(shard: &mut Shard, process: i32, space: SpaceId) -> Option<(Arc<ReaderTransaction>, TxnId)> {
        let watermark = shard.read_watermark.clone().filter(|_| shard.readers.lock_spaces.contains(&space))?;
        let proxy = shard.begin(Isolation::ReadCommitted, Access::ReadOnly).ok()?;
        Self::reopen_tables(shard);
        let (shared, id) =
            (Arc::new(ReaderTransaction::new(watermark, shard.readers.closed.clone(), space)), proxy.id());
        shard.readers.sessions.insert(process, ReaderSession { shared: shared.clone(), proxy });
        Some((shared, id))
    }

    /// Gives the snapshot, reads and locks of a session that has returned to `txn`, which has the same modes and has
    /// not run a statement. `txn` gets the ID of the proxy, for which other transactions may be waiting.
    pub fn adopt(shard: &mut Shard, process: i32, txn: &mut Txn) {
        let Some(session) = shard.readers.sessions.get_mut(&process) else { return };
        let (shared, state) = (session.shared.clone(), txn.state_mut());
        let mut progress = shared.progress();
        let Some(reads) = progress.reads.take() else { return };
        lock_shared(&mut shard.locks, &mut shard.events, session, &progress.tables);
        std::mem::swap(&mut state.locks, &mut session.proxy.state_mut().locks);
        *state.reads.get_mut() = reads;
        resume_at(shard, state, progress.snapshot);
    }

    /// Forgets a session that has returned or ended, and releases what no transaction has adopted.
    pub fn unregister(shard: &mut Shard, process: i32) {
        let Some(ReaderSession { shared, proxy }) = shard.readers.sessions.remove(&process) else { return };
        shared.release();
        shard.finish(proxy.into_state());
        Self::reopen_tables(shard);
    }

    /// Returns the process ID and the table of each lock that is only listed.
    pub fn listed_locks(shard: &Shard) -> Vec<(i32, TableLockKey)> {
        let mut locks = Vec::new();
        for (process, session) in shard.readers.sessions.iter().filter(|(_, it)| !it.shared.is_recalled()) {
            locks.extend(session.shared.progress().tables.iter().map(|table| (*process, *table)));
        }
        locks
    }

    /// Returns the key if its lock is a table's lock.
    #[inline]
    pub(super) fn table_of(&self, space: SpaceId, key: &[u8]) -> Option<TableLockKey> {
        let table = TableLockKey::try_from(key).ok()?;
        (table.starts_with(&self.key_prefix) && self.lock_spaces.contains(&space)).then_some(table)
    }

    /// Must precede an exclusive request for a table.
    #[cold]
    pub(super) fn close_table(shard: &mut Shard, space: SpaceId, table: TableLockKey) {
        let Shard { readers, locks, events, .. } = shard;
        readers.closed.update(|closed| {
            if closed.len() == closed.capacity() {
                retain_contended(closed, locks);
                closed.reserve(closed.len());
            }
            closed.insert((space, table));
        });
        for session in readers.sessions.values_mut().filter(|session| session.shared.space == space) {
            let tables = session.shared.recall_for(table);
            lock_shared(locks, events, session, &tables);
        }
    }

    fn reopen_tables(shard: &Shard) {
        if !shard.readers.closed.is_empty() {
            shard.readers.closed.update(|closed| retain_contended(closed, &shard.locks));
        }
    }

    /// Tells the window which commits the reader cores need.
    pub(super) fn update_horizon(shard: &mut Shard) {
        let Some(watermark) = &shard.read_watermark else { return };
        let is_needed = !shard.readers.sessions.is_empty() || shard.last.index < shard.readers.retained_until;
        let horizon = if is_needed { watermark.window_horizon(shard.durable.at) } else { Timestamp::MAX };
        if shard.store.window.set_reader_horizon(horizon) {
            shard.store.window.retain_for(&shard.tracked, &shard.shared_clock);
        }
    }
}

fn retain_contended(closed: &mut FxHashSet<(SpaceId, TableLockKey)>, locks: &LockManager) {
    closed.retain(|(space, table)| locks.would_wait(None, *space, table, LockMode::KeyShare));
}

/// Turns listed locks into locks of the session's proxy.
fn lock_shared(locks: &mut LockManager, events: &mut Vec<Event>, session: &mut ReaderSession, tables: &[TableLockKey]) {
    let (space, held) = (session.shared.space, &mut session.proxy.state_mut().locks);
    for key in tables {
        let request = Request { space, key, mode: LockMode::KeyShare, wait: Wait::NoWait, deadline: None };
        let acquired = locks.acquire(held, request, events);
        debug_assert!(
            matches!(acquired, Acquired::Now | Acquired::Before),
            "no exclusive request passes a listed lock"
        );
    }
}

/// Puts a new transaction into the state that it would have after running its statements on this shard.
fn resume_at(shard: &mut Shard, state: &mut State, snapshot: Option<OpenSnapshot>) {
    state.statements = 1;
    state.durable_reads = state.access == Access::ReadOnly;
    state.tracking = state.isolation == Isolation::Serializable && !state.durable_reads;
    let marks = state.marks();
    (state.statement.start, state.statement.kept) = (marks, marks);
    match snapshot {
        None => shard.take_snapshot(state),
        Some(OpenSnapshot { guard, is_tracked, .. }) => {
            let (open, registered) = match is_tracked {
                true => (&mut shard.tracked, Registered::Tracked),
                false => (&mut shard.plain, Registered::Plain),
            };
            open.add(guard.at);
            // The index only has to show that the snapshot is durable.
            (state.snapshot, state.registered) = (Snapshot { at: guard.at, index: shard.durable.index }, registered);
        }
    }
    state.began = state.snapshot.at;
}
