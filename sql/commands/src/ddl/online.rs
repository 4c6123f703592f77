//! Locking for online table moves, to another engine or another tier.
//!
//! ```text
//!   others     read and write .............................................| wait | read and write
//!   the move   copies the rows | catches up | tries the lock | catches up | locks, catches up, commits
//! ```
//! A move is one transaction, so any failure leaves the table in place. The move receives
//! concurrent commits through a change subscription.

use std::sync::Arc;
use std::time::{Duration, Instant};

use cairn_sql_binder::ddl::{AlterTable, Ddl};
use cairn_sql_binder::utility::IsolationLevel;
use cairn_sql_catalog::schema::Table;
use cairn_sql_exec::backend::Backend;
use cairn_sql_exec::failure::{Failure, txn_error};
use cairn_sql_exec::plan::prepared::Prepared;
use cairn_sql_exec::transaction::locks;
use cairn_sql_types::{SqlError, SqlState};
use cairn_txn::{LockMode, Rerun, SavepointId, Shard, Txn, Wait};

/// The lock timeout of each attempt. It bounds how long other users of the table queue behind the move.
const LOCK_ATTEMPT_TIMEOUT: Duration = Duration::from_millis(300);

/// The pause between attempts. With the lock timeout it must not add up to one second, or the deadlock detector, which
/// runs every second, would always sample the same phase.
const LOCK_RETRY_DELAY: Duration = Duration::from_millis(500);

/// The number of deadlocks after which the move fails. A deadlock that survives backing off involves the catalog lock.
const DEADLOCKS_MAX: usize = 3;

/// The number of subscribed changes processed in one step, which takes about a millisecond.
pub(crate) const CHANGES_PER_STEP: usize = 2_048;

/// Returns whether the statement can run online. A global table with replicas changes its engine under the table lock.
fn can_run_online(ddl: &Ddl) -> bool {
    match ddl {
        Ddl::AlterTable { table, actions, .. } => {
            matches!(actions[..], [AlterTable::SetEngine(_)]) && table.copies.is_empty() && !table.is_partitioned()
        }
        Ddl::SetTier(_) => true,
        _ => false,
    }
}

/// Returns whether the statement is an online move that is alone in its transaction. If so, switches the
/// transaction to READ COMMITTED, which is safe because the move last reads the rows under the table lock and
/// changes none.
pub(crate) fn begin_online_move(backend: &mut Backend, ddl: &Ddl) -> bool {
    can_run_online(ddl) && use_read_committed(backend)
}

/// Switches to READ COMMITTED if the statement is alone in its transaction, and returns whether it is.
pub(super) fn use_read_committed(backend: &mut Backend) -> bool {
    if backend.in_block() || backend.call_depth() > 0 || !backend.with_txn(Shard::read_committed) {
        return false;
    }
    backend.remote.on_abort(backend);
    backend.state.active().expect("a transaction is running").isolation = IsolationLevel::ReadCommitted;
    true
}

/// Returns whether a statement is a serializable copy of a query's rows that is alone in its transaction. Validation would
/// fail it whenever another session writes to a table that it reads.
fn is_lone_copy(backend: &Backend, prepared: &Prepared, ddl: &Ddl) -> bool {
    let is_copy = matches!(ddl, Ddl::CreateTableAs { query: Some(_), .. } | Ddl::Refresh { query: Some(_), .. });
    // Even a STABLE routine can write, by calling a volatile one.
    let may_write = prepared.bound.as_ref().is_some_and(|bound| bound.flags.locking || bound.flags.procedures);
    let is_serializable = backend.state.active_ref().is_some_and(|it| it.isolation == IsolationLevel::Serializable);
    let is_alone = !backend.in_block() && backend.call_depth() == 0 && !backend.audit.is_in_procedure;
    is_copy && is_serializable && is_alone && !(may_write || backend.is_participant())
}

/// Like `use_repeatable_read_for_copy`, for a database with shards. There READ COMMITTED gives a statement one snapshot
/// too, whereas REPEATABLE READ would need every shard, and is validated if constraints span shards.
#[doc(hidden)]
pub fn use_statement_snapshot_for_copy(backend: &mut Backend, prepared: &Prepared, ddl: &Ddl) -> bool {
    is_lone_copy(backend, prepared, ddl)
        && backend.catalog().objects.event_triggers().next().is_none()
        // After a hand-over, only the participants show that earlier statements of a pipeline share the transaction.
        && !backend.remote.has_participants(backend)
        && use_read_committed(backend)
}

/// Switches such a copy to REPEATABLE READ, and returns whether it has. The caller takes the snapshot once it holds its
/// locks.
pub(super) fn use_repeatable_read_for_copy(backend: &mut Backend, prepared: &Prepared, ddl: &Ddl) -> bool {
    let is_switched = is_lone_copy(backend, prepared, ddl)
        && !backend.core.has_remote_tiers()
        && backend.with_txn(Rerun::use_repeatable_read);
    if is_switched {
        backend.state.active().expect("a transaction is running").isolation = IsolationLevel::RepeatableRead;
    }
    is_switched
}

/// Starts a new statement, which retains the move's work so far and takes a new snapshot.
pub fn advance_snapshot(backend: &mut Backend) -> Result<(), SqlError> {
    backend.with_txn(Shard::begin_statement).map_err(txn_error)
}

/// Locks tables exclusively without blocking their users for long. `catch_up` runs before each attempt and once the
/// locks are held.
pub async fn lock_tables_with_backoff(
    backend: &mut Backend,
    tables: &[Arc<Table>],
    deadline: Option<Instant>,
    mut catch_up: impl AsyncFnMut(&mut Backend) -> Result<(), Failure>,
) -> Result<(), Failure> {
    let lock_timeout = Some(backend.settings.decoded().lock_timeout_ms).filter(|ms| *ms > 0).map(Duration::from_millis);
    let (mut waited, mut deadlocks) = (Duration::ZERO, 0);
    loop {
        catch_up(backend).await?;
        let before = backend.with_txn(Shard::savepoint);
        backend.with_txn(|_, txn| {
            txn.set_lock_timeout(Some(
                lock_timeout.map_or(LOCK_ATTEMPT_TIMEOUT, |limit| limit.min(LOCK_ATTEMPT_TIMEOUT)),
            ))
        });
        let locked = lock_tables_in_order(backend, tables, deadline).await;
        backend.with_txn(|_, txn| txn.set_lock_timeout(lock_timeout));
        let refused = match locked {
            Ok(()) => {
                backend.with_txn(|shard, txn| shard.release(txn, before)).map_err(txn_error)?;
                catch_up(backend).await?;
                // Start a new statement, so that a restart does not release the locks.
                return Ok(advance_snapshot(backend)?);
            }
            Err(Failure::Sql(refused)) => refused,
            Err(failure) => return Err(failure),
        };
        waited += LOCK_ATTEMPT_TIMEOUT + LOCK_RETRY_DELAY;
        deadlocks += usize::from(refused.state() == SqlState::DEADLOCK_DETECTED);
        let should_retry = match refused.state() {
            SqlState::LOCK_NOT_AVAILABLE => lock_timeout.is_none_or(|lock_timeout| waited < lock_timeout),
            SqlState::DEADLOCK_DETECTED => deadlocks < DEADLOCKS_MAX,
            _ => false,
        };
        if !should_retry {
            return Err(refused.into());
        }
        backend.with_txn(|shard, txn| release_locks_since(shard, txn, before))?;
        backend.interruptible(deadline, backend.core.sleep(LOCK_RETRY_DELAY)).await?;
    }
}

/// Waits until all transactions that currently use the table have ended.
pub async fn wait_for_table_users(
    backend: &mut Backend,
    table: &Arc<Table>,
    deadline: Option<Instant>,
) -> Result<(), Failure> {
    let before = backend.with_txn(Shard::savepoint);
    lock_tables_with_backoff(backend, std::slice::from_ref(table), deadline, async |_| Ok(())).await?;
    Ok(backend.with_txn(|shard, txn| release_locks_since(shard, txn, before))?)
}

/// Releases the table locks taken since the savepoint.
fn release_locks_since(shard: &mut Shard, txn: &mut Txn, before: SavepointId) -> Result<(), SqlError> {
    shard.rollback_to(txn, before).and_then(|()| shard.release(txn, before)).map_err(txn_error)
}

async fn lock_tables_in_order(
    backend: &mut Backend,
    tables: &[Arc<Table>],
    deadline: Option<Instant>,
) -> Result<(), Failure> {
    advance_snapshot(backend)?;
    let core = backend.core.clone();
    for table in core.lock_order.of(tables) {
        let locked =
            locks::lock_table_in_mode(backend, table, LockMode::Update, Wait::Wait, deadline, advance_snapshot).await;
        locked.inspect_err(|_| core.lock_order.put_first(table))?;
    }
    Ok(())
}
