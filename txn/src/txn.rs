//! The transaction handle that a session holds, and the transaction's state.

use std::cell::{Cell, RefCell};
use std::fmt;
use std::rc::{Rc, Weak};
use std::sync::Arc;
use std::time::Duration;

use cairn_base::{EngineCode, LogIndex, SpaceId, Timestamp};
use cairn_engine_api::{Direction, KeyRange};
use smallvec::SmallVec;

use crate::bounds::OwnedRange;
use crate::fetch::Misses;
use crate::locks::{HeldLocks, Ticket, TxnId};
use crate::mode::{Access, Isolation};
use crate::readset::{Read, ReadMark, ReadSet};
use crate::shard::ReadView;
use crate::shard::stored_parts::StoredPart;
use crate::snapshots::Snapshot;
use crate::writeset::{Rewritten, WriteMark, WriteSet};

/// PostgreSQL's default `deadlock_timeout`. A cycle of waits that a shorter lock timeout breaks is not a deadlock.
const DEADLOCK_TIMEOUT: Duration = Duration::from_secs(1);

/// The estimated memory of one held lock, with its key.
const LOCK_BYTES: usize = 96;

/// One transaction, owned by its session. Every operation goes through the [`Shard`](crate::Shard) that began it.
///
/// End it with [`Shard::commit`](crate::Shard::commit) or [`Shard::abort`](crate::Shard::abort). If it is dropped
/// instead, the shard aborts it at its next [`begin`](crate::Shard::begin) or [`tick`](crate::Shard::tick).
#[must_use = "end it with commit or abort"]
pub struct Txn {
    state: Option<Box<State>>,
    /// The shard's list, which owns the state once the transaction is dropped.
    home: Weak<OrphanList>,
}

/// Transactions that were dropped without a commit or abort. The shard owns the list, and its transactions reference it
/// weakly.
pub(crate) type Orphans = Rc<OrphanList>;
type OrphanList = RefCell<Vec<Box<State>>>;

/// Maximum number of transaction states that are retained for reuse.
const IDLE_MAX: usize = 1_024;

/// The states of ended transactions, retained so that beginning a transaction does not allocate.
#[derive(Default)]
pub(crate) struct StatePool {
    #[expect(clippy::vec_box, reason = "the boxes move into transactions and back")]
    idle: Vec<Box<State>>,
}

impl StatePool {
    pub(crate) fn take(&mut self) -> Option<Box<State>> {
        self.idle.pop()
    }

    /// Clears the state of an ended transaction and retains it for reuse.
    pub(crate) fn recycle(&mut self, mut state: Box<State>) {
        state.clear();
        if self.idle.len() < IDLE_MAX {
            self.idle.push(state);
        }
    }
}

/// A savepoint inside a transaction.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
pub struct SavepointId(pub(crate) u64);

/// The set of open snapshots in which a transaction's snapshot is registered.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Registered {
    /// No snapshot is open.
    No,
    /// Taken at the newest commit. The window retains all later commits for validation.
    Tracked,
    /// Taken at the durable timestamp, or fixed for a READ ONLY transaction. The window does not reach back to it.
    Plain,
    /// Taken in the past, and pinned. It never changes.
    Past,
}

#[derive(Debug)]
pub(crate) struct Savepoint {
    pub(crate) id: SavepointId,
    pub(crate) writes: WriteMark,
    pub(crate) locks: usize,
    pub(crate) guards: usize,
    pub(crate) locked_reads: ReadMark,
}

/// A range that must not change until commit, whatever the isolation level.
#[derive(Debug)]
pub(crate) struct Guard {
    pub(crate) since: Timestamp,
    pub(crate) space: SpaceId,
    pub(crate) range: OwnedRange,
}

/// A row whose first eight bytes become the commit timestamp.
pub(crate) struct StampedRow {
    pub(crate) space: SpaceId,
    pub(crate) key: Vec<u8>,
    pub(crate) rest: Vec<u8>,
}

impl StampedRow {
    pub(crate) fn value(&self, at: Timestamp) -> Vec<u8> {
        [&at.0.to_be_bytes()[..], &self.rest[..]].concat()
    }
}

/// A point to which a statement can be rolled back.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Marks {
    pub(crate) reads: ReadMark,
    pub(crate) writes: WriteMark,
    pub(crate) guards: usize,
}

/// The running statement.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Statement {
    /// The point to which a restart returns.
    pub(crate) start: Marks,
    /// The point to which a resume returns.
    pub(crate) kept: Marks,
    /// Whether it took the transaction's snapshot.
    pub(crate) first: bool,
    /// Whether it was the first statement and read nothing, so that the next one takes the snapshot.
    pub(crate) passes_on: bool,
    /// Whether a lock found a version newer than the snapshot.
    pub(crate) stale: bool,
    /// Whether it waited for a lock.
    pub(crate) waited: bool,
    /// Whether some of its writes were [bulk-loaded](crate::shard::bulk_load), so that it cannot restart.
    pub(crate) is_final: bool,
}

/// The transaction's admission state for one engine.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Admitted {
    pub(crate) engine: EngineCode,
    /// The bytes written so far, including those that were rolled back.
    pub(crate) written: u64,
    /// The bytes that the running statement may write before it requests more.
    pub(crate) credit: u64,
}

/// The state of a transaction. It is boxed and reused, so that beginning a transaction does not allocate.
pub(crate) struct State {
    pub(crate) isolation: Isolation,
    pub(crate) access: Access,
    /// Whether reads are recorded, which they are for serializable read-write transactions.
    pub(crate) tracking: bool,
    /// Whether it began as READ ONLY, so that its snapshots are taken at the durable timestamp.
    pub(crate) durable_reads: bool,
    pub(crate) snapshot: Snapshot,
    pub(crate) registered: Registered,
    /// Whether it has imported a snapshot and not run a statement yet.
    pub(crate) imported: bool,
    /// The snapshot must not be older than this commit of the same session.
    pub(crate) after: LogIndex,
    pub(crate) statements: u64,
    pub(crate) statement: Statement,
    /// The view through which it reads, if that excludes some of its writes.
    pub(crate) view: Option<ReadView>,
    /// The pinned snapshot of the outermost suspended statement.
    pub(crate) retained_snapshot: Option<Timestamp>,
    /// Whether the running statement has read anything, so that its snapshot cannot advance without a restart.
    pub(crate) has_read: Cell<bool>,
    /// The newest commit that any result of this transaction depended on.
    pub(crate) newest_read: Cell<LogIndex>,
    pub(crate) reads: RefCell<ReadSet>,
    /// The reads under a savepoint that only a lock keeps true. A rollback releases it, and moves them to `reads`.
    pub(crate) locked_reads: RefCell<ReadSet>,
    pub(crate) misses: Misses,
    pub(crate) guards: RefCell<Vec<Guard>>,
    /// An earlier snapshot kept open for the guards.
    pub(crate) guard_hold: Option<Timestamp>,
    pub(crate) writes: WriteSet,
    /// Set once it has written a row, so that a new replication slot can wait for it.
    pub(crate) writer: Option<Arc<()>>,
    pub(crate) locks: HeldLocks,
    #[cfg(feature = "policies")]
    pub(crate) deferred_locks: Vec<crate::policy::deferred::DeferredLock>,
    pub(crate) lock_timeout_nanos: Option<u64>,
    pub(crate) savepoints: Vec<Savepoint>,
    pub(crate) last_savepoint: u64,
    /// Whether a reader still uses the current snapshot, so that a serializable transaction cannot advance it.
    pub(crate) pinned: bool,
    /// Whether its snapshot advanced while other transactions were prepared. It may then miss one that committed on
    /// another shard before commits that it sees.
    pub(crate) passed_undecided: bool,
    /// Whether its reads wait for the parts of distributed transactions, and add late commits.
    pub(crate) sees_parts: bool,
    /// Whether they never do, because it also follows the log.
    pub(crate) reads_log_order: bool,
    /// The snapshot must include the parts that were prepared up to this time, if they commit.
    pub(crate) began: Timestamp,
    /// Whether a read has found that the snapshot lacks such a part.
    pub(crate) missed_commit: Cell<bool>,
    /// Whether other shards read at the same snapshot, so that only a write may advance it.
    pub(crate) is_fixed: bool,
    /// Whether the next statements share the snapshot, even under READ COMMITTED.
    pub(crate) is_held: bool,
    /// The late commits of a snapshot in the past or on a follower.
    pub(crate) stored_parts: Vec<StoredPart>,
    /// The row that receives its commit timestamp.
    pub(crate) stamped_row: Option<Box<StampedRow>>,
    /// The admission state for each engine.
    pub(crate) admitted: SmallVec<[Admitted; 2]>,
}

impl State {
    pub(crate) fn new(reads_bytes_max: usize) -> Self {
        Self {
            isolation: Isolation::Serializable,
            access: Access::ReadWrite,
            tracking: false,
            durable_reads: false,
            snapshot: Snapshot::default(),
            registered: Registered::No,
            imported: false,
            after: LogIndex::ZERO,
            statements: 0,
            statement: Statement::default(),
            view: None,
            retained_snapshot: None,
            has_read: Cell::new(false),
            newest_read: Cell::new(LogIndex::ZERO),
            reads: RefCell::new(ReadSet::new(reads_bytes_max)),
            locked_reads: RefCell::new(ReadSet::new(reads_bytes_max)),
            misses: Misses::default(),
            guards: RefCell::default(),
            guard_hold: None,
            writes: WriteSet::default(),
            writer: None,
            locks: HeldLocks::default(),
            #[cfg(feature = "policies")]
            deferred_locks: Vec::new(),
            lock_timeout_nanos: None,
            savepoints: Vec::new(),
            pinned: false,
            passed_undecided: false,
            sees_parts: false,
            reads_log_order: false,
            began: Timestamp::ZERO,
            missed_commit: Cell::new(false),
            is_fixed: false,
            is_held: false,
            stored_parts: Vec::new(),
            stamped_row: None,
            last_savepoint: 0,
            admitted: SmallVec::new(),
        }
    }

    /// Reinitializes the state of an ended transaction for a new one.
    pub(crate) fn reset(&mut self, id: TxnId, isolation: Isolation, access: Access, after: LogIndex) {
        debug_assert_eq!(self.registered, Registered::No);
        self.locks.reset(id);
        self.isolation = isolation;
        self.access = access;
        self.tracking = false;
        self.durable_reads = false;
        self.imported = false;
        self.snapshot = Snapshot::default();
        self.after = after;
        self.statements = 0;
        self.statement = Statement::default();
        self.view = None;
        self.has_read.set(false);
        self.newest_read.set(LogIndex::ZERO);
        self.lock_timeout_nanos = None;
        self.last_savepoint = 0;
        self.pinned = false;
        self.passed_undecided = false;
        self.reads_log_order = false;
        (self.sees_parts, self.is_fixed, self.is_held, self.began) = (false, false, false, Timestamp::ZERO);
    }

    /// Records a read that relies on a lock, if a rollback could release that lock before the commit.
    #[inline]
    pub(crate) fn remember_locked_read(&self, space: SpaceId, read: Read<'_>) {
        if !self.savepoints.is_empty() && self.tracking && !self.writes.created(space) {
            self.locked_reads.borrow_mut().append(space, read);
        }
    }

    /// Discards the reads, writes and savepoints.
    pub(crate) fn clear(&mut self) {
        self.reads.get_mut().clear();
        self.locked_reads.get_mut().clear();
        self.misses = Misses::default();
        self.guards.get_mut().clear();
        self.writes.clear();
        self.writer = None;
        self.savepoints.clear();
        self.admitted.clear();
        #[cfg(feature = "policies")]
        {
            self.deferred_locks.clear();
            self.deferred_locks.shrink_to(256);
        }
        self.stamped_row = None;
        if !self.stored_parts.is_empty() {
            self.stored_parts.clear();
        }
    }

    /// Returns the number of locks that a policy has deferred to the commit.
    #[inline]
    pub(crate) fn deferred_lock_count(&self) -> usize {
        #[cfg(feature = "policies")]
        return self.deferred_locks.len();
        #[cfg(not(feature = "policies"))]
        0
    }

    /// Returns the current point for a later rollback.
    #[inline]
    pub(crate) fn marks(&mut self) -> Marks {
        Marks { reads: self.reads.get_mut().mark(), writes: self.writes.mark(), guards: self.guards.get_mut().len() }
    }

    /// Undoes the writes and discards the reads since `marks`. Locks remain.
    pub(crate) fn take_back(&mut self, marks: Marks) {
        self.reads.get_mut().truncate(marks.reads);
        self.writes.rollback(marks.writes);
        self.guards.get_mut().truncate(marks.guards);
    }

    /// Records a range that must not change between `since` and the commit.
    pub(crate) fn remember_guard(&self, space: SpaceId, range: KeyRange<'_>, since: Timestamp) {
        let range = OwnedRange::copy(range);
        self.guards.borrow_mut().push(Guard { since, space, range });
    }

    /// Keeps a snapshot that is being replaced open, because the window must reach back to the oldest guard.
    #[inline]
    pub(crate) fn hold_guards(&mut self) {
        if self.registered == Registered::Tracked && self.guard_hold.is_none() && !self.guards.get_mut().is_empty() {
            self.guard_hold = Some(self.snapshot.at);
            self.registered = Registered::No;
        }
    }

    /// Makes the next write request admission again.
    #[inline]
    pub(crate) fn drop_credit(&mut self) {
        self.admitted.iter_mut().for_each(|admitted| admitted.credit = 0);
    }

    /// Returns the timestamp at which the transaction reads `space`.
    #[inline]
    pub(crate) fn read_timestamp(&self, space: SpaceId) -> Timestamp {
        self.writes.read_timestamp(space, self.view_snapshot())
    }

    /// Returns the snapshot of the current view.
    pub(crate) fn view_snapshot(&self) -> Timestamp {
        self.view.as_ref().and_then(|view| view.snapshot).unwrap_or(self.snapshot.at)
    }

    /// Returns the position in the write set after which the current view sees no writes.
    pub(crate) fn view_mark(&self) -> Option<&WriteMark> {
        self.view.as_ref().map(|view| &view.writes)
    }

    /// Returns whether reads through the current view enter the read set.
    pub(crate) fn records_reads(&self) -> bool {
        self.tracking && self.view.as_ref().is_none_or(|view| view.recorded)
    }

    /// Records that a result depended on the commit at `index`.
    pub(crate) fn depends_on(&self, index: LogIndex) {
        self.newest_read.set(self.newest_read.get().max(index));
    }
}

impl Txn {
    pub(crate) fn new(state: Box<State>, home: &Orphans) -> Self {
        Self { state: Some(state), home: Rc::downgrade(home) }
    }

    #[inline]
    pub(crate) fn state(&self) -> &State {
        self.state.as_ref().expect("a transaction has a state until it ends")
    }

    #[inline]
    pub(crate) fn state_mut(&mut self) -> &mut State {
        self.state.as_mut().expect("a transaction has a state until it ends")
    }

    pub(crate) fn into_state(mut self) -> Box<State> {
        self.take_state()
    }

    /// Leaves a handle that can only be dropped.
    pub(crate) fn take_state(&mut self) -> Box<State> {
        self.state.take().expect("a transaction has a state until it ends")
    }

    /// Returns the transaction's id within its shard.
    #[inline]
    pub fn id(&self) -> TxnId {
        self.state().locks.txn
    }

    /// Returns the isolation level.
    #[inline]
    pub fn isolation(&self) -> Isolation {
        self.state().isolation
    }

    /// Returns the access mode.
    #[inline]
    pub fn access(&self) -> Access {
        self.state().access
    }

    /// Returns the snapshot timestamp, up to which all commits are visible. It is [`Timestamp::ZERO`] before the first
    /// statement.
    #[inline]
    pub fn snapshot(&self) -> Timestamp {
        self.state().snapshot.at
    }

    /// Returns whether the first statement has begun.
    pub fn has_started(&self) -> bool {
        self.state().statements > 0
    }

    /// Returns whether its commit has reads to validate.
    pub fn has_reads(&self) -> bool {
        let state = self.state();
        state.reads.borrow().iter().next().is_some() || !state.guards.borrow().is_empty()
    }

    /// Returns whether its snapshot may advance between two statements, after validating at most `reads_max` reads.
    #[doc(hidden)]
    pub fn may_renew_snapshot(&self, reads_max: usize) -> bool {
        let state = self.state();
        state.tracking && !(state.pinned || state.is_fixed || state.is_held) && state.reads.borrow().len() <= reads_max
    }

    /// Returns whether it has buffered any write.
    #[inline]
    pub fn has_writes(&self) -> bool {
        !self.state().writes.is_empty() || self.state().writes.changes.len() > 0
    }

    /// Returns whether this transaction created `space`. Others cannot see such a space, so it needs no locks.
    pub fn created(&self, space: SpaceId) -> bool {
        self.state().writes.created(space)
    }

    /// Returns whether rows of `space` were [bulk-loaded](crate::Shard::draft_bulk_load), so that [`Self::written`] does
    /// not return all of them.
    pub fn is_bulk_loaded(&self, space: SpaceId) -> bool {
        self.state().writes.is_bulk_loaded(space)
    }

    /// Returns the key of the bulk-load marker row.
    pub fn bulk_load_marker(&self) -> Option<&[u8]> {
        self.state().writes.bulk_load().map(|bulk_load| bulk_load.note.1.as_slice())
    }

    /// Returns whether it has an open savepoint.
    pub fn has_savepoints(&self) -> bool {
        !self.state().savepoints.is_empty()
    }

    /// Returns the log index of the last bulk-load record, or zero.
    pub fn bulk_load_index(&self) -> LogIndex {
        self.state().writes.bulk_load().map_or(LogIndex::ZERO, |bulk_load| bulk_load.index)
    }

    /// Returns the spaces that were bulk-loaded.
    #[inline]
    pub fn bulk_loaded_spaces(&self) -> &[SpaceId] {
        self.state().writes.bulk_load().map_or(&[], |bulk_load| &bulk_load.spaces)
    }

    /// Iterates over the buffered writes in a range, in key order. `None` is a deletion.
    pub fn written(&self, space: SpaceId, range: KeyRange<'_>) -> impl Iterator<Item = (&[u8], Option<&[u8]>)> {
        self.state().writes.scan(space, range, Direction::Forward)
    }

    /// Returns the current position in its write set.
    pub fn write_mark(&self) -> WriteMark {
        self.state().writes.mark()
    }

    /// Iterates over the keys written since `mark`, each once. The write set must not have been rolled back past
    /// `mark`.
    pub fn written_since(&self, mark: WriteMark) -> impl Iterator<Item = Rewritten<'_>> {
        self.state().writes.since(mark)
    }

    /// Iterates over the keys that were deleted and then written again, both since `mark`. A key may repeat.
    pub fn reinserted_since(&self, mark: WriteMark) -> impl Iterator<Item = (SpaceId, &[u8])> {
        self.state().writes.reinserted_since(mark)
    }

    /// Returns the bytes of keys and rows written so far.
    pub fn write_bytes(&self) -> usize {
        self.state().writes.bytes() + self.state().writes.changes.memory_bytes()
    }

    /// Estimates the memory of its write set, read set and locks.
    #[inline]
    pub fn memory_bytes(&self) -> usize {
        let state = self.state();
        let locks = state.locks.mark() + state.deferred_lock_count();
        let reads = state.reads.borrow().memory_bytes() + state.locked_reads.borrow().memory_bytes();
        state.writes.memory_bytes() + reads + locks * LOCK_BYTES
    }

    /// Returns the ticket of its pending lock request.
    pub fn waits_for(&self) -> Option<Ticket> {
        self.state().locks.pending()
    }

    /// Sets the timeout for [`Wait::Wait`](crate::Wait::Wait). `None`, the default, waits indefinitely.
    pub fn set_lock_timeout(&mut self, timeout: Option<Duration>) {
        let state = self.state_mut();
        state.locks.has_short_timeout = timeout.is_some_and(|timeout| timeout < DEADLOCK_TIMEOUT);
        state.lock_timeout_nanos = timeout.map(|timeout| timeout.as_nanos().min(u128::from(u64::MAX)) as u64);
    }

    /// Returns the newest commit that its results depend on, which may not be durable yet.
    pub fn newest_read(&self) -> LogIndex {
        self.state().newest_read.get()
    }

    /// Prevents the snapshot from advancing: the transaction fails instead. READ COMMITTED still takes a new snapshot
    /// for each statement.
    pub fn keep_snapshot(&mut self) {
        self.state_mut().pinned = true;
    }

    /// Rejects further writes and retains earlier ones (`SET TRANSACTION READ ONLY` in a running transaction).
    pub fn forbid_writes(&mut self) {
        self.state_mut().access = Access::ReadOnly;
    }
}

impl Drop for Txn {
    fn drop(&mut self) {
        if let Some(state) = self.state.take() {
            // If the shard has been dropped, there is nothing to release.
            if let Some(home) = self.home.upgrade() {
                home.borrow_mut().push(state);
            }
        }
    }
}

impl fmt::Debug for Txn {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let state = self.state();
        f.debug_struct("Txn")
            .field("id", &self.id())
            .field("isolation", &state.isolation)
            .field("access", &state.access)
            .field("snapshot", &state.snapshot)
            .field("reads", &state.reads.borrow().len())
            .field("writes", &state.writes.len())
            .finish_non_exhaustive()
    }
}
