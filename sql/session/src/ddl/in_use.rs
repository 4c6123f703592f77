//! Locking for online table moves, to another engine or another tier.
//!
//! ```text
//!   others     read and write .............................................| wait | read and write
//!   the move   copies the rows | catches up | tries the lock | catches up | locks, catches up, commits
//! ```
//! A move is one transaction that holds the catalog lock, so any failure leaves the table in place. The move receives
//! concurrent commits through a change subscription.

use std::cell::RefCell;
use std::collections::VecDeque;
use std::sync::Arc;
use std::time::{Duration, Instant};

use cairn_sql_binder::ddl::{AlterTable, Ddl};
use cairn_sql_binder::utility::IsolationLevel;
use cairn_sql_catalog::schema::{Oid, Table};
use cairn_sql_types::{SqlError, SqlState};
use cairn_txn::{LockMode, SavepointId, Shard, Wait};

use crate::failure::{Failure, txn_error};
use crate::session::Session;

/// The lock timeout of each attempt. It bounds how long other users of the table queue behind the move.
const BRIEF: Duration = Duration::from_millis(300);
/// The pause between attempts. With the lock timeout it must not add up to one second, or the deadlock detector, which
/// runs every second, would always sample the same phase.
const REST: Duration = Duration::from_millis(500);
/// The number of deadlocks after which the move fails. A deadlock that survives backing off involves the catalog lock.
const CIRCLES_MAX: usize = 3;

/// The number of subscribed changes processed in one step, which takes about a millisecond.
pub(crate) const WRITES_AT_ONCE: usize = 2_048;

/// The order in which moves lock tables. An order opposite to the application's would deadlock on every attempt, so a
/// table whose lock failed is locked first from then on.
#[derive(Default)]
pub(crate) struct LockOrder(RefCell<VecDeque<Oid>>);

impl LockOrder {
    /// The maximum number of remembered tables.
    const TABLES_MAX: usize = 256;

    fn of(&self, tables: &[Arc<Table>]) -> Vec<Oid> {
        let (known, mut all) = (self.0.borrow(), Vec::from_iter(tables.iter().map(|table| table.oid)));
        all.sort_by_cached_key(|table| known.iter().position(|one| one == table).unwrap_or(usize::MAX));
        all
    }

    fn put_first(&self, table: Oid) {
        let mut known = self.0.borrow_mut();
        known.retain(|other| *other != table);
        known.push_front(table);
        known.truncate(Self::TABLES_MAX);
    }
}

/// Returns whether the statement can run online. A global table with replicas changes its engine under the table lock.
fn can_be_used(ddl: &Ddl) -> bool {
    match ddl {
        Ddl::AlterTable { table, actions, .. } => {
            matches!(actions[..], [AlterTable::SetEngine(_)]) && table.copies.is_empty()
        }
        Ddl::SetTier(_) => true,
        _ => false,
    }
}

impl Session {
    /// Returns whether the statement is an online move that is alone in its transaction. If so, switches the
    /// transaction to READ COMMITTED, which is safe because the move last reads the rows under the table lock and
    /// changes none.
    pub(super) fn begin_move_in_use(&mut self, ddl: &Ddl) -> bool {
        if !can_be_used(ddl) || self.in_block() || self.calls > 0 || !self.in_txn(Shard::read_committed) {
            return false;
        }
        self.far.give_up();
        self.state.active().expect("a transaction is running").isolation = IsolationLevel::ReadCommitted;
        true
    }

    /// Starts a new statement, which retains the move's work so far and takes a new snapshot.
    pub(crate) fn see_now(&mut self) -> Result<(), SqlError> {
        self.in_txn(Shard::begin_statement).map_err(txn_error)
    }

    /// Locks tables exclusively without blocking their users for long. `catch_up` runs before each attempt and once the
    /// locks are held.
    pub(crate) async fn take_over(
        &mut self,
        tables: &[Arc<Table>],
        deadline: Option<Instant>,
        mut catch_up: impl AsyncFnMut(&mut Self) -> Result<(), Failure>,
    ) -> Result<(), Failure> {
        let patience = Some(self.settings.decoded().lock_timeout_ms).filter(|ms| *ms > 0).map(Duration::from_millis);
        let (mut waited, mut circles) = (Duration::ZERO, 0);
        loop {
            catch_up(self).await?;
            let before = self.in_txn(Shard::savepoint);
            self.in_txn(|_, txn| txn.set_lock_timeout(Some(patience.map_or(BRIEF, |own| own.min(BRIEF)))));
            let locked = self.lock_all(tables, deadline).await;
            self.in_txn(|_, txn| txn.set_lock_timeout(patience));
            let refused = match locked {
                Ok(()) => {
                    self.in_txn(|shard, txn| shard.release(txn, before)).map_err(txn_error)?;
                    catch_up(self).await?;
                    // Start a new statement, so that a restart does not release the locks.
                    return Ok(self.see_now()?);
                }
                Err(Failure::Sql(refused)) => refused,
                Err(failure) => return Err(failure),
            };
            waited += BRIEF + REST;
            circles += usize::from(refused.state() == SqlState::DEADLOCK_DETECTED);
            let goes_on = match refused.state() {
                SqlState::LOCK_NOT_AVAILABLE => patience.is_none_or(|patience| waited < patience),
                SqlState::DEADLOCK_DETECTED => circles < CIRCLES_MAX,
                _ => false,
            };
            if !goes_on {
                return Err(refused.into());
            }
            self.give_back(before)?;
            self.interruptible(deadline, self.core.pause(REST)).await?;
        }
    }

    /// Waits until all transactions that currently use the table have ended.
    pub(crate) async fn outlast_users(&mut self, table: &Arc<Table>, deadline: Option<Instant>) -> Result<(), Failure> {
        let before = self.in_txn(Shard::savepoint);
        self.take_over(std::slice::from_ref(table), deadline, async |_| Ok(())).await?;
        Ok(self.give_back(before)?)
    }

    /// Releases the table locks taken since the savepoint.
    fn give_back(&mut self, before: SavepointId) -> Result<(), SqlError> {
        self.in_txn(|shard, txn| shard.rollback_to(txn, before).and_then(|()| shard.release(txn, before)))
            .map_err(txn_error)
    }

    async fn lock_all(&mut self, tables: &[Arc<Table>], deadline: Option<Instant>) -> Result<(), Failure> {
        self.see_now()?;
        let core = self.core.clone();
        for table in core.lock_order.of(tables) {
            let locked = self.lock_table_as(table, LockMode::Update, Wait::Wait, deadline, Self::see_now).await;
            locked.inspect_err(|_| core.lock_order.put_first(table))?;
        }
        Ok(())
    }
}
