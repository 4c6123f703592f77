//! The transaction as its session holds it.

use std::cell::{Cell, RefCell};
use std::fmt;
use std::rc::{Rc, Weak};
use std::time::Duration;

use cairn_base::{EngineCode, LogIndex, SpaceId, Timestamp};
use cairn_engine_api::{Direction, KeyRange};
use smallvec::SmallVec;

use crate::bounds::OwnedRange;
use crate::locks::{HeldLocks, Ticket, TxnId};
use crate::mode::{Access, Isolation};
use crate::readset::{ReadMark, ReadSet};
use crate::snapshots::Snapshot;
use crate::writeset::{Rewritten, WriteMark, WriteSet};

/// Circles of waits that last so long are deadlocks: PostgreSQL's `deadlock_timeout`.
const DEADLOCK_TIMEOUT: Duration = Duration::from_secs(1);

/// One transaction, owned by its session. Every operation goes through the [`Shard`](crate::Shard) that began it.
///
/// Ends with [`Shard::commit`](crate::Shard::commit) or [`Shard::abort`](crate::Shard::abort). One that is dropped
/// instead is aborted by the shard at its next [`begin`](crate::Shard::begin) or [`tick`](crate::Shard::tick).
#[must_use = "end it with commit or abort"]
pub struct Txn {
    state: Option<Box<State>>,
}

/// Transactions dropped without an end. The shard owns the list, its transactions know it.
pub(crate) type Orphans = Rc<OrphanList>;
type OrphanList = RefCell<Vec<Box<State>>>;

/// A savepoint inside a transaction.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
pub struct SavepointId(pub(crate) u64);

/// Which class of snapshots a transaction's snapshot is registered in.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Registered {
    /// No snapshot is open.
    No,
    /// Taken at the newest commit; the window reaches back to it.
    Tracked,
    /// Taken at the durable timestamp.
    Plain,
}

#[derive(Debug)]
pub(crate) struct Savepoint {
    pub(crate) id: SavepointId,
    pub(crate) writes: WriteMark,
    pub(crate) locks: usize,
    pub(crate) guards: usize,
}

/// A range that must not change until commit, whatever the isolation level.
#[derive(Debug)]
pub(crate) struct Guard {
    pub(crate) since: Timestamp,
    pub(crate) space: SpaceId,
    pub(crate) range: OwnedRange,
}

/// A place that a statement can be taken back to.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Marks {
    pub(crate) reads: ReadMark,
    pub(crate) writes: WriteMark,
    pub(crate) guards: usize,
}

/// The running statement.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Statement {
    /// Where it began.
    pub(crate) start: Marks,
    /// What it has done up to here need not be done again.
    pub(crate) kept: Marks,
    /// It is the one that took the transaction's snapshot.
    pub(crate) first: bool,
    /// It was the first one and has read nothing: the next one takes the snapshot.
    pub(crate) passes_on: bool,
    /// A lock found a version newer than the snapshot.
    pub(crate) stale: bool,
    /// It queued for a lock.
    pub(crate) waited: bool,
    /// Some of what it has done has gone [ahead](crate::shard::ahead): it cannot begin again.
    pub(crate) is_final: bool,
}

/// What an engine that limits writes has let this transaction write.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Admitted {
    pub(crate) engine: EngineCode,
    /// Written so far, rolled back bytes included.
    pub(crate) written: u64,
    /// What the running statement may still write without asking.
    pub(crate) credit: u64,
}

/// Everything about a transaction. Boxed and reused, so that beginning one allocates nothing.
pub(crate) struct State {
    pub(crate) isolation: Isolation,
    pub(crate) access: Access,
    /// Serializable and writing: reads are remembered.
    pub(crate) tracking: bool,
    /// Began READ ONLY: its snapshots are taken at the durable timestamp.
    pub(crate) durable_reads: bool,
    pub(crate) snapshot: Snapshot,
    pub(crate) registered: Registered,
    /// The snapshot was another transaction's, and no statement has run yet.
    pub(crate) imported: bool,
    /// The snapshot must not be older than this commit of the same session.
    pub(crate) after: LogIndex,
    pub(crate) statements: u64,
    pub(crate) statement: Statement,
    /// Has the running statement read anything? Then its snapshot cannot move under it.
    pub(crate) has_read: Cell<bool>,
    /// Newest commit that an answer to this transaction depended on.
    pub(crate) newest_read: Cell<LogIndex>,
    pub(crate) reads: RefCell<ReadSet>,
    pub(crate) guards: RefCell<Vec<Guard>>,
    /// An earlier snapshot kept open for the guards.
    pub(crate) guard_hold: Option<Timestamp>,
    pub(crate) writes: WriteSet,
    pub(crate) locks: HeldLocks,
    pub(crate) lock_timeout_nanos: Option<u64>,
    pub(crate) savepoints: Vec<Savepoint>,
    pub(crate) last_savepoint: u64,
    /// Something reads on at the present snapshot: a serializable one cannot move.
    pub(crate) pinned: bool,
    /// Its snapshot has moved on while others were prepared, and may lack one that has committed elsewhere before what it shows.
    pub(crate) passed_undecided: bool,
    /// What each engine has been asked for.
    pub(crate) admitted: SmallVec<[Admitted; 2]>,
    /// The shard's list, which owns this state once the transaction is dropped.
    pub(crate) home: Weak<OrphanList>,
}

impl State {
    pub(crate) fn new(reads_bytes_max: usize, home: &Orphans) -> Self {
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
            has_read: Cell::new(false),
            newest_read: Cell::new(LogIndex::ZERO),
            reads: RefCell::new(ReadSet::new(reads_bytes_max)),
            guards: RefCell::default(),
            guard_hold: None,
            writes: WriteSet::default(),
            locks: HeldLocks::default(),
            lock_timeout_nanos: None,
            savepoints: Vec::new(),
            pinned: false,
            passed_undecided: false,
            last_savepoint: 0,
            admitted: SmallVec::new(),
            home: Rc::downgrade(home),
        }
    }

    /// Makes an ended transaction a new one.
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
        self.has_read.set(false);
        self.newest_read.set(LogIndex::ZERO);
        self.lock_timeout_nanos = None;
        self.last_savepoint = 0;
        self.pinned = false;
        self.passed_undecided = false;
    }

    /// Gives up what the transaction collected.
    pub(crate) fn clear(&mut self) {
        self.reads.get_mut().clear();
        self.guards.get_mut().clear();
        self.writes.clear();
        self.savepoints.clear();
        self.admitted.clear();
    }

    /// The present.
    pub(crate) fn marks(&mut self) -> Marks {
        Marks { reads: self.reads.get_mut().mark(), writes: self.writes.mark(), guards: self.guards.get_mut().len() }
    }

    /// Undoes the writes and forgets the reads since `marks`. Locks stay.
    pub(crate) fn take_back(&mut self, marks: Marks) {
        self.reads.get_mut().truncate(marks.reads);
        self.writes.rollback(marks.writes);
        self.guards.get_mut().truncate(marks.guards);
    }

    /// The next write asks its engine again.
    pub(crate) fn drop_credit(&mut self) {
        self.admitted.iter_mut().for_each(|admitted| admitted.credit = 0);
    }

    /// The moment at which it reads a space.
    pub(crate) fn moment(&self, space: SpaceId) -> Timestamp {
        self.writes.moment(space, self.snapshot.at)
    }

    /// Remembers that an answer depended on the commit at `index`.
    pub(crate) fn depends_on(&self, index: LogIndex) {
        self.newest_read.set(self.newest_read.get().max(index));
    }
}

impl Txn {
    pub(crate) fn new(state: Box<State>) -> Self {
        Self { state: Some(state) }
    }

    pub(crate) fn state(&self) -> &State {
        self.state.as_ref().expect("a transaction has a state until it ends")
    }

    pub(crate) fn state_mut(&mut self) -> &mut State {
        self.state.as_mut().expect("a transaction has a state until it ends")
    }

    pub(crate) fn into_state(mut self) -> Box<State> {
        self.state.take().expect("a transaction has a state until it ends")
    }

    /// Identity in the shard.
    pub fn id(&self) -> TxnId {
        self.state().locks.txn
    }

    /// Isolation level.
    pub fn isolation(&self) -> Isolation {
        self.state().isolation
    }

    /// May it write?
    pub fn access(&self) -> Access {
        self.state().access
    }

    /// Everything committed up to here is visible. [`Timestamp::ZERO`] before the first statement.
    pub fn snapshot(&self) -> Timestamp {
        self.state().snapshot.at
    }

    /// Has a first statement begun?
    pub fn has_started(&self) -> bool {
        self.state().statements > 0
    }

    /// Does its commit depend on anything that it has read?
    pub fn has_reads(&self) -> bool {
        let state = self.state();
        state.reads.borrow().iter().next().is_some() || !state.guards.borrow().is_empty()
    }

    /// Has it buffered any write?
    pub fn has_writes(&self) -> bool {
        !self.state().writes.is_empty()
    }

    /// Did this transaction itself create `space`, unseen by others? Then no lock is needed in it.
    pub fn created(&self, space: SpaceId) -> bool {
        self.state().writes.created(space)
    }

    /// Has this transaction sent rows of `space` [ahead](crate::Shard::draft_ahead)? Then it has not only what it [has written](Self::written).
    pub fn is_ahead(&self, space: SpaceId) -> bool {
        self.state().writes.is_ahead(space)
    }

    /// The key of the note that names what has gone ahead.
    pub fn ahead_note(&self) -> Option<&[u8]> {
        self.state().writes.ahead().map(|ahead| ahead.note.1.as_slice())
    }

    /// Can it be taken back to some place?
    pub fn has_savepoints(&self) -> bool {
        !self.state().savepoints.is_empty()
    }

    /// The log's place of what has gone ahead last.
    pub fn ahead_index(&self) -> LogIndex {
        self.state().writes.ahead().map_or(LogIndex::ZERO, |ahead| ahead.index)
    }

    /// What has gone ahead.
    pub fn ahead(&self) -> &[SpaceId] {
        self.state().writes.ahead().map_or(&[], |ahead| &ahead.spaces)
    }

    /// What this transaction has written to a range and not taken back, in key order: rows, and `None` where it deleted.
    pub fn written(&self, space: SpaceId, range: KeyRange<'_>) -> impl Iterator<Item = (&[u8], Option<&[u8]>)> {
        self.state().writes.scan(space, range, Direction::Forward)
    }

    /// How far its writes have come.
    pub fn write_mark(&self) -> WriteMark {
        self.state().writes.mark()
    }

    /// The keys that it has written since a mark, each once. Nothing behind the mark was taken back since.
    pub fn written_since(&self, mark: WriteMark) -> impl Iterator<Item = Rewritten<'_>> {
        self.state().writes.since(mark)
    }

    /// Bytes of keys and rows written so far.
    pub fn write_bytes(&self) -> usize {
        self.state().writes.bytes()
    }

    /// The lock it waits for.
    pub fn waits_for(&self) -> Option<Ticket> {
        self.state().locks.pending()
    }

    /// How long [`Wait::Wait`](crate::Wait::Wait) waits at most; `None` (the default) for ever.
    pub fn set_lock_timeout(&mut self, timeout: Option<Duration>) {
        let state = self.state_mut();
        state.locks.is_impatient = timeout.is_some_and(|timeout| timeout < DEADLOCK_TIMEOUT);
        state.lock_timeout_nanos = timeout.map(|timeout| timeout.as_nanos().min(u128::from(u64::MAX)) as u64);
    }

    /// The newest commit that its answers so far depend on. The log may not have it yet.
    pub fn newest_read(&self) -> LogIndex {
        self.state().newest_read.get()
    }

    /// Whatever it meets, it sees no newer state from now on: it fails instead. (READ COMMITTED goes on with the next statement.)
    pub fn keep_snapshot(&mut self) {
        self.state_mut().pinned = true;
    }

    /// From now on refuses writes; what was written stays (`SET TRANSACTION READ ONLY` in the middle).
    pub fn forbid_writes(&mut self) {
        self.state_mut().access = Access::ReadOnly;
    }
}

impl Drop for Txn {
    fn drop(&mut self) {
        if let Some(state) = self.state.take() {
            // Without a shard there is nothing left to take back.
            if let Some(home) = state.home.upgrade() {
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
