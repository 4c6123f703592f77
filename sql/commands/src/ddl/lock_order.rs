//! Locking for DDL that needs the exclusive catalog lock: all DDL during a rolling upgrade of shards.
//! Its first locks are that one, and shared table locks.
//!
//! The statement never waits for one kind while it holds the other. The holder of the catalog lock may be about to lock
//! the table exclusively, and the holder of a table's exclusive lock may be about to run DDL.

use std::cell::Cell;
use std::rc::Rc;
use std::time::Instant;

use cairn_sql_catalog::Oid;
use cairn_sql_catalog::spaces::table_lock_key;
use cairn_sql_exec::backend::Backend;
use cairn_sql_exec::client::Client;
use cairn_sql_exec::command_name::command_name;
use cairn_sql_exec::failure::Failure;
use cairn_sql_exec::plan::prepared::Prepared;
use cairn_sql_exec::transaction::locks;
use cairn_sql_types::SqlError;
use cairn_txn::{LockMode, Shard, Txn, Wait};

use super::{DdlContext, DdlResult, LockedDdl, apply, is_temporary_ddl, locking};

/// Takes the first locks of a DDL statement.
pub async fn lock_ddl_tables(
    backend: &mut Backend,
    mut prepared: Rc<Prepared>,
    deadline: Option<Instant>,
) -> Result<Rc<Prepared>, Failure> {
    if locking::lock_statement(backend, &mut prepared, deadline).await?.is_some() {
        return Ok(prepared);
    }
    let (mark, objects) =
        (backend.with_txn(|shard, txn| shard.lock_mark(txn)), backend.database.catalog_spaces.objects);
    loop {
        prepared = locks::lock_statement_tables(backend, prepared, deadline).await?;
        let is_refused = prepared.statement().is_some_and(|ddl| backend.check_writable(command_name(ddl)).is_err());
        if is_refused || prepared.tables().is_empty() || is_temporary_ddl(&backend.catalog(), &prepared) {
            return Ok(prepared);
        }
        backend.with_txn(|shard, txn| shard.release_locks_since(txn, mark));
        locks::lock_catalog(backend, deadline).await?;
        let must_wait = backend.with_txn(|shard, txn| locks::would_wait(shard, Some(&*txn), objects, &prepared));
        if !must_wait {
            return locks::lock_statement_tables(backend, prepared, deadline).await;
        }
        backend.with_txn(|shard, txn| shard.release_locks_since(txn, mark));
    }
}

/// Runs changes that may reach tables which the statement has not locked, as `DROP FUNCTION ... CASCADE` does.
///
/// Writing a table's definition waits only for its users on the catalog shard. If the table is distributed, the changes
/// are therefore undone, and repeated under a lock that all coordinators know of.
pub(super) async fn change_with_dependent_tables(
    backend: &mut Backend,
    deadline: Option<Instant>,
    client: &mut impl Client,
    locked: &LockedDdl,
    changes: &[impl Fn(&mut DdlContext<'_>) -> DdlResult],
) -> Result<String, Failure> {
    if locked.temporary || !backend.core.has_remote_tiers() {
        return apply::change_bound_catalog(
            backend,
            deadline,
            client,
            locked.temporary,
            locked.binding.as_ref(),
            changes,
        )
        .await;
    }
    let objects = backend.database.catalog_spaces.objects;
    let is_locked = |shard: &Shard, txn: &Txn, table: Oid| {
        shard.lock_held(txn, objects, &table_lock_key(table)) == Some(LockMode::Update)
    };
    loop {
        let catalog = backend.database.catalog();
        let distributed = catalog.tables().filter(|table| table.is_distributed());
        let mut unlocked: Vec<Oid> = distributed.map(|table| table.oid).collect();
        unlocked.sort_unstable();
        backend.with_txn(|shard, txn| unlocked.retain(|table| !is_locked(shard, txn, *table)));
        let (mark, reached) = (backend.with_txn(|shard, txn| shard.lock_mark(txn)), Cell::new(Vec::<Oid>::new()));
        let run_and_check = |position: usize, context: &mut DdlContext<'_>| -> DdlResult {
            let tag = changes[position](context)?;
            // The stored expressions of other tables may name what has changed.
            context.update_definitions()?;
            let (shard, txn) = (&*context.edit.shard, &*context.edit.txn);
            let written: Vec<Oid> = unlocked.iter().copied().filter(|table| is_locked(shard, txn, *table)).collect();
            if written.is_empty() {
                return Ok(tag);
            }
            reached.set(written);
            Err(SqlError::internal("the change must be repeated with more table locks").into())
        };
        let checked: Vec<_> = (0..changes.len())
            .map(|position| move |context: &mut DdlContext<'_>| run_and_check(position, context))
            .collect();
        let done =
            apply::change_bound_catalog(backend, deadline, client, false, locked.binding.as_ref(), &checked).await;
        let mut tables = reached.take();
        if matches!(&done, Err(Failure::Sql(error)) if locking::is_stale_binding(error)) {
            // The change may have waited for such a table, and then holds its lock.
            backend
                .with_txn(|shard, txn| tables.extend(unlocked.iter().filter(|table| is_locked(shard, txn, **table))));
        }
        if tables.is_empty() {
            return done;
        }
        backend.restart_statement()?;
        backend.with_txn(|shard, txn| shard.release_locks_since(txn, mark));
        for table in tables.into_iter().filter_map(|table| catalog.table(table)) {
            locks::lock_table_exclusive(backend, table, Wait::Wait, deadline).await?;
        }
    }
}
