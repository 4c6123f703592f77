//! Bulk load for a COPY into an empty table that exceeds the transaction's memory limit.
//!
//! ```text
//!   t has spaces 7, 8     at 256 MB: rows move to private spaces 12, 13 and are flushed     end: t has 12, 13
//! ```
//! Other transactions can use the table until the switch. After it, this transaction holds the table's exclusive lock,
//! as after TRUNCATE.

use std::time::Instant;

use cairn_sql_catalog::edit::{Moved, fresh_spaces};
use cairn_sql_catalog::object_locks::ObjectLock;
use cairn_sql_catalog::schema::{Distribution, Table, TableKey};
use cairn_sql_exec::backend::Backend;
use cairn_sql_exec::client::Client;
use cairn_sql_exec::execute::bulk_load;
use cairn_sql_exec::failure::{Failure, catalog_error, txn_error};
use cairn_sql_exec::transaction::locks;
use cairn_sql_exec::transaction::partition_locks::has_narrow_locks;
use cairn_sql_short::Stop;
use cairn_sql_types::{SqlError, SqlState};
use cairn_txn::{Access, Direction, Isolation, KeyRange, LockMode, TxnError, Wait};

use crate::copy::{self, CopyTarget};
use crate::ddl::locking::lock_objects;
use crate::ddl::{DdlContext, apply, stop_from_catalog_error};

/// The transaction size limit is divided into this many parts. COPY first tries to switch spaces at
/// `FIRST_ATTEMPT_PARTS` parts and then after each further part, without waiting for the table lock.
const PARTS: usize = 16;

const FIRST_ATTEMPT_PARTS: usize = 4;

/// The number of parts from which COPY waits for the table lock.
const WAIT_PARTS: usize = 12;

/// The bulk-load state of one COPY.
pub(crate) struct BulkLoad {
    /// The number of parts at which to try next.
    next: usize,
    moved: Option<Moved>,
}

impl Default for BulkLoad {
    fn default() -> Self {
        Self { next: FIRST_ATTEMPT_PARTS, moved: None }
    }
}

/// Moves the rows to new spaces if the write set has become large. Called after each batch.
pub(crate) async fn maybe_switch_spaces(
    backend: &mut Backend,
    target: &mut CopyTarget,
    deadline: Option<Instant>,
) -> Result<(), Failure> {
    let active = backend.state.active().expect("a transaction is running");
    let part = backend.core.with_shard(|shard| shard.batch_bytes_max()) / PARTS;
    let parts = active.txn.write_bytes() / part.max(1);
    if parts < target.bulk_load.next {
        return Ok(());
    }
    target.bulk_load.next = parts + 1;
    let is_fixed = target.bulk_load.moved.is_some()
        || active.txn.created(target.table.space)
        || active.txn.has_savepoints()
        || target.table.is_partitioned()
        || backend.core.has_remote_tiers() && target.table.distribution == Distribution::Globally
        || !bulk_load::allows_bulk_load(backend);
    // Do not lock a table that already has rows.
    if is_fixed || has_committed_rows(backend, &target.table, deadline).await? {
        return Ok(());
    }
    let wait = if parts >= WAIT_PARTS { Wait::Wait } else { Wait::NoWait };
    backend.begin_statement()?;
    let is_narrow = has_narrow_locks(&backend.core, &backend.activity);
    let ancestors: Vec<_> = backend.catalog().ancestors(&target.table).filter(|_| !is_narrow).cloned().collect();
    for table in ancestors.iter().rev().chain([&target.table]) {
        match locks::lock_table_exclusive(backend, table, wait, deadline).await {
            Err(Failure::Sql(error)) if error.state() == SqlState::LOCK_NOT_AVAILABLE => return Ok(()),
            locked => locked?,
        }
    }
    if has_committed_rows(backend, &target.table, deadline).await? {
        return Ok(());
    }
    let core = backend.core.clone();
    let active = backend.state.active().expect("a transaction is running");
    let moved = core.with_shard(|shard| fresh_spaces(shard, &mut active.txn, &target.table));
    let Some(moved) = moved.map_err(catalog_error)? else { return Ok(()) };
    if target.table.key == TableKey::RowId {
        // The transaction has inserted rows, so the row ID counter is loaded.
        let (old, new) = moved.spaces[0];
        let renamed = core.with_shard(|shard| core.row_ids.borrow_mut().rename(shard, &active.txn, old, new));
        renamed.map_err(|_| SqlError::internal("row ID counter is not loaded"))?;
    }
    let mut catalog = (*backend.catalog()).clone();
    catalog.put_table(moved.apply(&target.table));
    target.table = catalog.table(target.table.oid).cloned().expect("the table was just added to the catalog");
    target.plan = copy::copy_plan(backend, &target.table, &target.columns, target.filter.as_ref(), &catalog)?;
    target.bulk_load.moved = Some(moved);
    Ok(())
}

/// Records the table's new spaces in the catalog, if COPY switched to them.
pub(crate) async fn record_new_spaces(
    backend: &mut Backend,
    target: &CopyTarget,
    deadline: Option<Instant>,
    client: &mut impl Client,
) -> Result<(), Failure> {
    let Some(moved) = &target.bulk_load.moved else { return Ok(()) };
    backend.begin_statement()?;
    let temporary = target.table.is_temporary();
    if !temporary {
        let database = backend.database.oid;
        lock_objects(backend, deadline, &|_| vec![(ObjectLock::database(database), LockMode::Share)]).await?;
    }
    let change =
        |ddl: &mut DdlContext<'_>| ddl.edit.move_table(moved).map_err(stop_from_catalog_error).map(|()| String::new());
    apply::change_catalog(backend, deadline, client, temporary, &[change]).await.map(drop)
}

/// Returns whether the table has committed rows.
async fn has_committed_rows(backend: &mut Backend, table: &Table, deadline: Option<Instant>) -> Result<bool, Failure> {
    loop {
        let first = backend.with_txn(|shard, own| {
            let mut txn = shard.begin(Isolation::ReadCommitted, Access::ReadWrite)?;
            shard.begin_statement(&mut txn)?;
            txn.swap_misses(own);
            let first = match shard.scan(&txn, table.space, KeyRange::ALL, Direction::Forward) {
                Ok(mut cursor) => cursor.next().map(|entry| entry.is_some()),
                Err(error) => Err(error),
            };
            txn.swap_misses(own);
            shard.abort(txn);
            first
        });
        match first {
            Err(TxnError::NotResident(task)) => backend.resolve_stop(Stop::Fetch(task), deadline).await?,
            first => return Ok(first.map_err(txn_error)?),
        }
    }
}
