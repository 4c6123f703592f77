//! Simulated client transactions. They call the shard as the SQL layer does, one call per step, and check every result
//! against the oracle.

use std::collections::BTreeMap;
use std::rc::Rc;
use std::time::Duration;

use cairn_base::seam::Clock;
use cairn_base::seam::sim::SimRng;
use cairn_base::{LogIndex, SpaceId, Timestamp};
use cairn_txn::{
    Access, Direction, EngineError, Isolation, Lock, LockMode, ReadTask, SavepointId, SnapshotView, SpaceOptions,
    Ticket, Txn, TxnError, Wait as LockWait, policy,
};

use crate::check::reads::{self, Seen};
use crate::oracle::{Committed, Range, Rows, Write};
use crate::two_phase;
use crate::world::{Wait, World};
use cairn_serial::{Observed, Operation, UNANSWERED};

/// Maximum number of attempts per statement.
const RESTARTS_MAX: u32 = 30;

/// A client.
#[derive(Debug)]
pub struct Client {
    /// The shared simulation state.
    pub world: Rc<World>,
    /// The client's own random generator.
    pub rng: SimRng,
    /// Its number.
    pub id: usize,
}

/// The reason why a statement did not complete.
#[derive(Debug)]
pub enum Stop {
    /// The statement must restart after this event.
    Again(Again),
    /// It failed with this SQLSTATE.
    Failed(&'static str),
    /// The workload abandoned the transaction.
    GivenUp,
}

/// The event that a statement waits for before it restarts.
#[derive(Debug)]
pub enum Again {
    /// The statement restarts immediately.
    AtOnce,
    /// A lock is granted.
    Lock(Ticket),
    /// A read that missed the cache completes.
    Fetch(Box<ReadTask>),
    /// A throttling engine catches up.
    Busy,
}

/// The characteristics of a transaction.
#[derive(Clone, Copy, Debug)]
pub struct Mode {
    /// Isolation level.
    pub isolation: Isolation,
    /// Read-only or read-write.
    pub access: Access,
}

impl Mode {
    /// SERIALIZABLE READ WRITE.
    pub const SERIALIZABLE: Self = Self { isolation: Isolation::Serializable, access: Access::ReadWrite };
    /// SERIALIZABLE READ ONLY, which reads at a durable snapshot.
    pub const READ_ONLY: Self = Self { isolation: Isolation::Serializable, access: Access::ReadOnly };
}

/// What a transaction has written so far.
#[derive(Clone, Debug, Default)]
pub(crate) struct Own {
    pub(crate) keys: BTreeMap<(SpaceId, Vec<u8>), Option<Vec<u8>>>,
    created: Vec<SpaceId>,
    dropped: Vec<SpaceId>,
}

impl Own {
    pub(crate) fn writes(&self) -> Vec<Write> {
        let created =
            self.created.iter().filter(|space| !self.dropped.contains(space)).map(|space| Write::Create(*space));
        let keys = self.keys.iter().filter(|((space, _), _)| !self.dropped.contains(space));
        let keys = keys.map(|((space, key), row)| Write::Key(*space, key.clone(), row.clone()));
        let dropped =
            self.dropped.iter().filter(|space| !self.created.contains(space)).map(|space| Write::Drop(*space));
        created.chain(keys).chain(dropped).collect()
    }
}

/// A savepoint and what was written before it.
#[derive(Debug)]
pub struct Savepoint {
    id: SavepointId,
    own: Own,
    seen: usize,
}

/// One transaction.
#[derive(Debug)]
pub struct Tx<'w> {
    pub(crate) world: &'w World,
    pub(crate) txn: Option<Txn>,
    /// Set while it runs on a worker.
    pub(crate) visit: Option<crate::workers::Visit>,
    pub(crate) mode: Mode,
    pub(crate) number: u64,
    pub(crate) began: u64,
    statements: u32,
    pub(crate) own: Own,
    own_before: Own,
    pub(crate) seen: Vec<Seen>,
    seen_before: usize,
    pub(crate) operations: Vec<Operation>,
    operations_before: usize,
}

impl Client {
    /// Begins a transaction.
    pub async fn begin(&self, mode: Mode) -> Result<Tx<'_>, Stop> {
        let world = self.world.as_ref();
        world.turn().await;
        let number = world.fresh_number();
        let began = world.with_trace(|trace| trace.lines());
        let visit = world.begin_visit(number);
        let txn = world.with_core(visit.as_ref(), true, |shard| shard.begin(mode.isolation, mode.access));
        let txn = txn.map_err(|error| stop(world, error))?;
        world.trace(format_args!("c{} t{number} begin {:?} {:?}", self.id, mode.isolation, mode.access));
        Ok(Tx {
            world,
            txn: Some(txn),
            visit,
            mode,
            number,
            began,
            statements: 0,
            own: Own::default(),
            own_before: Own::default(),
            seen: Vec::new(),
            seen_before: 0,
            operations: Vec::new(),
            operations_before: 0,
        })
    }

    /// Sleeps in simulated time.
    pub async fn pause(&self, nanos: u64) {
        self.world.wait(Wait::Until(self.world.clock.monotonic_nanos() + nanos)).await;
    }
}

/// Handles an error as the SQL layer does. An error that should never reach a client is a violation.
pub(crate) fn stop(world: &World, error: TxnError) -> Stop {
    match error {
        TxnError::Restart => Stop::Again(Again::AtOnce),
        TxnError::NotResident(task) => Stop::Again(Again::Fetch(task)),
        TxnError::EngineBusy(_) => Stop::Again(Again::Busy),
        TxnError::Poisoned { .. } if world.is_poisoned() => Stop::Failed(error.sqlstate()),
        TxnError::Serialization(_)
        | TxnError::Deadlock(_)
        | TxnError::LockNotAvailable
        | TxnError::LockTimeout
        | TxnError::ReadOnly => Stop::Failed(error.sqlstate()),
        TxnError::LogFull { .. } if world.swarm.faults.full => Stop::Failed(error.sqlstate()),
        other => {
            world.violate(
                "errors",
                format_args!("a client received the unexpected error {}: {other}", other.sqlstate()),
            );
            Stop::Failed(other.sqlstate())
        }
    }
}

impl<'w> Tx<'w> {
    /// Its number in the run.
    pub fn number(&self) -> u64 {
        self.number
    }

    /// Returns the shared simulation state.
    pub fn world(&self) -> &'w World {
        self.world
    }

    /// Returns the isolation level and access mode.
    pub fn mode(&self) -> Mode {
        self.mode
    }

    /// Returns the snapshot timestamp.
    pub fn snapshot(&self) -> Timestamp {
        self.txn().snapshot()
    }

    fn txn(&self) -> &Txn {
        self.txn.as_ref().expect("the transaction is open")
    }

    pub(crate) fn with<T>(&mut self, work: impl FnOnce(&mut cairn_txn::Shard, &mut Txn) -> T) -> T {
        let txn = self.txn.as_mut().expect("the transaction is open");
        let result = self.world.with_core(self.visit.as_ref(), false, |shard| work(shard, txn));
        self.note_snapshot();
        result
    }

    /// Like [`Self::with`], after a worker has caught up with its owner.
    fn with_newest<T>(&mut self, work: impl FnOnce(&mut cairn_txn::Shard, &mut Txn) -> T) -> T {
        self.world.with_core(self.visit.as_ref(), true, |_| ());
        self.with(work)
    }

    pub(crate) fn note_snapshot(&self) {
        let at = self.snapshot();
        if at != Timestamp::ZERO {
            self.world.snapshots.borrow_mut().insert(self.number, at);
        }
    }

    pub(crate) fn stop(&self, error: TxnError) -> Stop {
        stop(self.world, error)
    }

    /// Sets the timeout for later lock waits.
    pub fn set_lock_timeout(&mut self, timeout: Duration) {
        self.txn.as_mut().expect("the transaction is open").set_lock_timeout(Some(timeout));
    }

    /// Runs a statement, restarting it when necessary.
    pub async fn statement<T>(&mut self, mut body: impl AsyncFnMut(&mut Self) -> Result<T, Stop>) -> Result<T, Stop> {
        self.world.turn().await;
        self.with_newest(|shard, txn| shard.begin_statement(txn)).map_err(|error| self.stop(error))?;
        self.statements += 1;
        if self.statements == 1 {
            reads::snapshot_is_fresh(self.world, self.number, self.mode, self.snapshot());
        }
        self.own_before = self.own.clone();
        self.seen_before = self.seen.len();
        self.operations_before = self.operations.len();
        for _ in 0..RESTARTS_MAX {
            match body(self).await {
                Err(Stop::Again(again)) => self.restart(again).await?,
                answer => return answer,
            }
        }
        Err(Stop::Failed("40001"))
    }

    async fn restart(&mut self, again: Again) -> Result<(), Stop> {
        match again {
            Again::AtOnce => {}
            Again::Lock(ticket) => {
                self.world.wait(Wait::Lock(ticket)).await;
                if !self.world.take_lock_answer(ticket) {
                    return Err(Stop::Failed("55P03"));
                }
            }
            Again::Fetch(task) => {
                self.world.turn().await;
                if let Err(error) = task.run() {
                    self.world.violate("errors", format_args!("a reader failed: {error}"));
                }
            }
            Again::Busy => {
                let newest = self.world.oracle.borrow().newest().0;
                let patience = self.world.clock.monotonic_nanos() + 1_000_000;
                match self.world.is_over(Wait::Applied(newest)) {
                    true => self.world.turn().await,
                    false => self.world.wait(Wait::Until(patience)).await,
                }
            }
        }
        self.world.turn().await;
        self.own = self.own_before.clone();
        self.seen.truncate(self.seen_before);
        self.operations.truncate(self.operations_before);
        self.with_newest(|shard, txn| shard.restart_statement(txn)).map_err(|error| self.stop(error))
    }

    /// Reads a row.
    pub async fn get(&mut self, space: SpaceId, key: &[u8]) -> Result<Option<Vec<u8>>, Stop> {
        self.world.turn().await;
        locked(
            self.with(|shard, txn| policy::lock_for_read(shard, txn, space, key)).map_err(|error| self.stop(error))?,
        )?;
        let mut row = Vec::new();
        let found = self.with(|shard, txn| shard.get(txn, space, key, &mut row)).map_err(|error| self.stop(error))?;
        let row = found.then_some(row);
        if let Some(own) = self.own_row(space, key) {
            reads::same_row(self.world, "own-writes", self.number, space, key, &row, own.as_deref());
            return Ok(row);
        }
        let at = self.snapshot();
        let oracle = self.world.oracle.borrow();
        reads::same_row(self.world, "snapshot", self.number, space, key, &row, oracle.get(space, key, at));
        self.seen.push(Seen::Row(space, key.to_vec(), row.clone()));
        Ok(row)
    }

    /// Reads the newest row of a key that a lock of this transaction protects.
    pub async fn get_locked(&mut self, space: SpaceId, key: &[u8]) -> Result<Option<Vec<u8>>, Stop> {
        self.world.turn().await;
        let mut row = Vec::new();
        let found = self
            .with_newest(|shard, txn| shard.get_locked(txn, space, key, &mut row))
            .map_err(|error| self.stop(error))?;
        self.see_newest(space, key, found.then_some(row))
    }

    fn see_newest(&mut self, space: SpaceId, key: &[u8], row: Option<Vec<u8>>) -> Result<Option<Vec<u8>>, Stop> {
        if let Some(own) = self.own_row(space, key) {
            reads::same_row(self.world, "own-writes", self.number, space, key, &row, own.as_deref());
            return Ok(row);
        }
        let oracle = self.world.oracle.borrow();
        let now = oracle.newest().1;
        reads::same_row(self.world, "newest", self.number, space, key, &row, oracle.get(space, key, now));
        self.seen.push(Seen::Locked(space, key.to_vec(), row.clone()));
        Ok(row)
    }

    /// Reads the first rows of a range.
    pub async fn scan(
        &mut self,
        space: SpaceId,
        range: &Range,
        direction: Direction,
        limit: usize,
    ) -> Result<Rows, Stop> {
        self.world.turn().await;
        let rows = self.with(|shard, txn| {
            let mut rows = Rows::new();
            let mut cursor = shard.scan(txn, space, range.as_range(), direction)?;
            while rows.len() < limit {
                let Some(entry) = cursor.next()? else { break };
                rows.push((entry.key.to_vec(), entry.value.to_vec()));
            }
            Ok(rows)
        });
        let rows = rows.map_err(|error| self.stop(error))?;
        self.see_rows(space, range, direction, limit, &rows);
        Ok(rows)
    }

    /// Scans a range through a snapshot view and yields after each row, like an analytical query on a worker thread.
    pub async fn scan_on_a_thread(
        &mut self,
        space: SpaceId,
        range: &Range,
        direction: Direction,
    ) -> Result<Rows, Stop> {
        self.move_to_owner().await;
        self.world.turn().await;
        let frozen = self.with(|shard, txn| shard.frozen(txn, &[space])).map_err(|error| self.stop(error))?;
        if frozen.ready > LogIndex::ZERO {
            self.world.wait(Wait::Applied(frozen.ready)).await;
        }
        let rows = self.read_view(&frozen.view, space, range, direction).await;
        self.with(|shard, txn| shard.absorb(txn, frozen.view.read_log()));
        match rows {
            Ok(rows) => {
                self.see_rows(space, range, direction, usize::MAX, &rows);
                Ok(rows)
            }
            Err(error) => {
                self.world.violate("errors", format_args!("a snapshot view failed: {error}"));
                Err(Stop::GivenUp)
            }
        }
    }

    pub(crate) async fn read_view(
        &self,
        view: &SnapshotView,
        space: SpaceId,
        range: &Range,
        direction: Direction,
    ) -> Result<Rows, EngineError> {
        let mut rows = Rows::new();
        let mut cursor = view.scan(space, range.as_range(), direction)?;
        while let Some(entry) = cursor.next()? {
            rows.push((entry.key.to_vec(), entry.value.to_vec()));
            self.world.turn().await;
        }
        Ok(rows)
    }

    fn see_rows(&mut self, space: SpaceId, range: &Range, direction: Direction, limit: usize, rows: &Rows) {
        let expected = self.expected_rows(space, range, direction, limit);
        reads::same_rows(self.world, "snapshot", self.number, space, rows, &expected);
        let own = self.own.keys.keys().filter(|(written, _)| *written == space).map(|(_, key)| key.clone()).collect();
        self.seen.push(Seen::rows(space, range, direction, limit, rows.clone(), own));
    }

    /// Reads a row for a constraint check: at the snapshot under SERIALIZABLE, and the latest version at lower levels.
    /// The result must remain valid until commit.
    pub async fn constraint_get(&mut self, space: SpaceId, key: &[u8]) -> Result<Option<Vec<u8>>, Stop> {
        if self.mode.isolation == Isolation::Serializable {
            return self.get(space, key).await;
        }
        self.world.turn().await;
        let mut row = Vec::new();
        let found = self
            .with_newest(|shard, txn| shard.constraint_get(txn, space, key, &mut row))
            .map_err(|error| self.stop(error))?;
        self.see_newest(space, key, found.then_some(row))
    }

    /// Returns the expected result of a scan: the oracle's rows at the snapshot, overlaid with this transaction's
    /// writes.
    pub fn expected_rows(&self, space: SpaceId, range: &Range, direction: Direction, limit: usize) -> Rows {
        let created = self.own.created.contains(&space);
        let oracle = self.world.oracle.borrow();
        let base = if created { None } else { oracle.rows(space, range.as_range(), self.snapshot()) };
        let mut rows: BTreeMap<Vec<u8>, Vec<u8>> = base.unwrap_or_default().into_iter().collect();
        for ((written, key), row) in &self.own.keys {
            if *written != space || !range.as_range().contains(key) {
                continue;
            }
            match row {
                Some(row) => drop(rows.insert(key.clone(), row.clone())),
                None => drop(rows.remove(key)),
            }
        }
        match direction {
            Direction::Forward => rows.into_iter().take(limit).collect(),
            Direction::Backward => rows.into_iter().rev().take(limit).collect(),
        }
    }

    /// Locks a key. Returns `false` if SKIP LOCKED skipped it.
    pub async fn lock(&mut self, space: SpaceId, key: &[u8], mode: LockMode, wait: LockWait) -> Result<bool, Stop> {
        self.world.turn().await;
        let answer = self
            .with(|shard, txn| policy::lock_row(shard, txn, space, key, mode, wait))
            .map_err(|error| self.stop(error))?;
        locked(answer)
    }

    /// Locks a key for a constraint check, even if its row has changed since the snapshot.
    pub async fn lock_constraint(&mut self, space: SpaceId, key: &[u8], mode: LockMode) -> Result<(), Stop> {
        self.world.turn().await;
        let answer = self.with(|shard, txn| policy::lock_constraint(shard, txn, space, key, mode));
        locked(answer.map_err(|error| self.stop(error))?).map(drop)
    }

    /// Locks a table by its catalog row, regardless of the policy.
    pub async fn lock_table(&mut self, space: SpaceId, key: &[u8], mode: LockMode) -> Result<(), Stop> {
        self.world.turn().await;
        let answer = self
            .with(|shard, txn| shard.lock_constraint(txn, space, key, mode, LockWait::Wait))
            .map_err(|error| self.stop(error))?;
        locked(answer).map(drop)
    }

    /// Writes a row whose key is locked.
    pub async fn put(&mut self, space: SpaceId, key: &[u8], row: &[u8]) -> Result<(), Stop> {
        self.world.turn().await;
        self.with(|shard, txn| shard.put(txn, space, key, row)).map_err(|error| self.stop(error))?;
        self.own.keys.insert((space, key.to_vec()), Some(row.to_vec()));
        Ok(())
    }

    /// Writes a row under a new key that no other transaction uses.
    pub async fn put_fresh(&mut self, space: SpaceId, key: &[u8], row: &[u8]) -> Result<(), Stop> {
        self.world.turn().await;
        self.with(|shard, txn| shard.put_fresh(txn, space, key, row)).map_err(|error| self.stop(error))?;
        self.own.keys.insert((space, key.to_vec()), Some(row.to_vec()));
        Ok(())
    }

    /// Deletes a row whose key is locked.
    pub async fn delete(&mut self, space: SpaceId, key: &[u8]) -> Result<(), Stop> {
        self.world.turn().await;
        self.with(|shard, txn| shard.delete(txn, space, key)).map_err(|error| self.stop(error))?;
        self.own.keys.insert((space, key.to_vec()), None);
        Ok(())
    }

    /// Locks, then writes.
    pub async fn lock_and_put(&mut self, space: SpaceId, key: &[u8], row: &[u8]) -> Result<(), Stop> {
        self.lock(space, key, LockMode::Update, LockWait::Wait).await?;
        self.put(space, key, row).await
    }

    /// Creates a space.
    pub async fn create_space(&mut self, space: SpaceId) -> Result<(), Stop> {
        self.move_to_owner().await;
        self.world.turn().await;
        self.with(|shard, txn| shard.create_space(txn, space, SpaceOptions::default()))
            .map_err(|error| self.stop(error))?;
        self.own.created.push(space);
        Ok(())
    }

    /// Drops a space.
    pub async fn drop_space(&mut self, space: SpaceId) -> Result<(), Stop> {
        self.move_to_owner().await;
        self.world.turn().await;
        self.with(|shard, txn| shard.drop_space(txn, space)).map_err(|error| self.stop(error))?;
        self.own.dropped.push(space);
        Ok(())
    }

    /// Opens a savepoint.
    pub async fn savepoint(&mut self) -> Savepoint {
        self.world.turn().await;
        let id = self.with(|shard, txn| shard.savepoint(txn));
        Savepoint { id, own: self.own.clone(), seen: self.seen.len() }
    }

    /// Rolls back to a savepoint.
    pub async fn rollback_to(&mut self, savepoint: &Savepoint) -> Result<(), Stop> {
        self.world.turn().await;
        self.with(|shard, txn| shard.rollback_to(txn, savepoint.id)).map_err(|error| self.stop(error))?;
        self.own = savepoint.own.clone();
        self.own_before = self.own.clone();
        if self.mode.isolation != Isolation::Serializable {
            // Reads that only a released lock or constraint guard protected may now change.
            self.seen.truncate(savepoint.seen);
        }
        self.seen_before = self.seen.len();
        Ok(())
    }

    /// Records an operation for the serializability checker.
    pub fn observe(&mut self, operation: Operation) {
        self.operations.push(operation);
    }

    fn own_row(&self, space: SpaceId, key: &[u8]) -> Option<Option<Vec<u8>>> {
        let written = self.own.keys.get(&(space, key.to_vec())).cloned();
        written.or_else(|| self.own.created.contains(&space).then_some(None))
    }

    /// Commits, and waits until the commit can be acknowledged.
    pub async fn commit(mut self) -> Result<(), Stop> {
        let world = self.world;
        world.turn().await;
        if world.two_phase.borrow_mut().next_is_two_phase() {
            self.move_to_owner().await;
            return self.commit_in_two_phases().await;
        }
        let tracked = self.mode.isolation == Isolation::Serializable && self.mode.access == Access::ReadWrite;
        let writes = self.own.writes();
        let result = match self.commit_on_worker().await {
            Some(result) => result,
            None => self.commit_on_owner().await,
        };
        let result = two_phase::after_decisions(world, result).await;
        self.forget();
        let commit = match result {
            Ok(commit) => commit,
            Err(error) => {
                world.trace(format_args!("t{} not committed: {}", self.number, error.sqlstate()));
                return Err(stop(world, error));
            }
        };
        let index = commit.wait.unwrap_or(LogIndex::ZERO);
        if !writes.is_empty() {
            reads::commit_follows(world, self.number, index, commit.at);
            reads::validate_reads(world, self.number, tracked, &self.seen);
            world.trace(format_args!("t{} commits as {} with {} writes", self.number, index.0, writes.len()));
            world.oracle.borrow_mut().commit(Committed { index, at: commit.at, number: self.number, writes });
        }
        let operations = std::mem::take(&mut self.operations);
        if !operations.is_empty() {
            let (number, began) = (self.number, self.began);
            // A read-only transaction does not wait for acknowledged commits. With asynchronous commit, a crash can
            // lose what it read.
            let takes_back = commit.wait.is_none() && !world.swarm.syncs_before_answering();
            let index = if takes_back { world.oracle.borrow().index_at(commit.at) } else { index };
            world.history.borrow_mut().commit(Observed {
                number,
                record: index.0,
                began,
                answered: UNANSWERED,
                operations,
            });
        }
        if !world.is_over(Wait::Durable(index)) {
            world.wait(Wait::Durable(index)).await;
        }
        world.trace(format_args!("t{} is answered", self.number));
        world.history.borrow_mut().answer(self.number, world.with_trace(|trace| trace.lines()));
        Ok(())
    }

    async fn commit_on_owner(&mut self) -> Result<cairn_txn::Commit, TxnError> {
        let (world, mut txn) = (self.world, self.txn.take().expect("a transaction ends once"));
        match world.with_shard(|shard| shard.take_writes(&mut txn)) {
            None => world.with_shard(|shard| shard.commit(txn)),
            Some(draft) => {
                let mut encoded = draft.encode();
                let log = world.node.borrow().as_ref().expect("clients run only while the node does").log.clone();
                // If writing the separate file fails, the record goes into the WAL itself.
                let _ = log.large().map(|large| large.write_file(&mut encoded, 0));
                // Let other clients run between encoding and commit.
                world.turn().await;
                world.with_shard(|shard| shard.commit_encoded(txn, encoded))
            }
        }
    }

    /// Rolls the transaction back.
    pub async fn abort(mut self) {
        self.world.turn().await;
        let txn = self.txn.take().expect("a transaction ends once");
        self.world.with_core(self.visit.as_ref(), false, |shard| shard.abort(txn));
        self.forget();
        self.world.trace(format_args!("t{} aborted", self.number));
    }

    pub(crate) fn forget(&self) {
        self.world.snapshots.borrow_mut().remove(&self.number);
    }
}

impl Drop for Tx<'_> {
    fn drop(&mut self) {
        self.forget();
    }
}

fn locked(answer: Lock) -> Result<bool, Stop> {
    match answer {
        Lock::Granted => Ok(true),
        Lock::Skipped => Ok(false),
        Lock::Queued(ticket) => Err(Stop::Again(Again::Lock(ticket))),
    }
}
