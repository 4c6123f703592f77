//! Validation of the constraints that the coordinator enforces.
//!
//! Writers have enforced a NOT VALID constraint since it committed, so VALIDATE CONSTRAINT only reads a later snapshot.
//! Those reads must not fail the commit when rows change. A transaction that cannot take such a snapshot together with
//! its own writes blocks the writers instead.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Instant;

use cairn_sql_binder::utility::IsolationLevel;
use cairn_sql_catalog::Oid;
use cairn_sql_catalog::schema::{ForeignKey, Table};
use cairn_sql_commands::ddl::{self, apply, online};
use cairn_sql_exec::backend::Backend;
use cairn_sql_exec::failure::Failure;
use cairn_sql_exec::transaction::locks::{self, table_tag};
use cairn_sql_exec::transaction::state::TransactionState;
use cairn_sql_types::{SqlError, SqlState};
use cairn_txn::{KeyRange, TableLockMode, Wait};

use crate::constraints::foreign_keys::check_all_rows;
use crate::query::locking::is_read_committed;
use crate::schema::rebalancer::{in_own_transaction, open_internal_session};
use crate::state::RemoteStateExt;
use crate::transaction::{coordinator, snapshot};

fn is_serializable(transaction: &TransactionState) -> bool {
    transaction.active_ref().is_some_and(|active| active.isolation == IsolationLevel::Serializable)
}

fn admits_writers(backend: &mut Backend, table: &Table) -> bool {
    let tag = table_tag(backend.database.catalog_spaces.objects, table.oid);
    backend.database.catalog().table(table.oid).is_some()
        && !backend.with_txn(|shard, txn| tag.held_mode(shard, txn.id())).is_some_and(TableLockMode::is_strong)
}

async fn block_writers(backend: &mut Backend, table: &Arc<Table>, deadline: Option<Instant>) -> Result<(), Failure> {
    if admits_writers(backend, table) {
        online::advance_snapshot(backend)?;
        locks::lock_table(backend, table.oid, TableLockMode::Share, Wait::Wait, deadline, online::advance_snapshot)
            .await?;
    }
    coordinator::lock_remote_exclusive(backend, std::slice::from_ref(table), deadline).await
}

/// Fails with 23514 if a row of a remote table violates a CHECK constraint.
pub(crate) async fn validate_check(
    backend: &mut Backend,
    table: &Arc<Table>,
    check: Oid,
    deadline: Option<Instant>,
) -> Result<(), Failure> {
    // Each new participant of a SERIALIZABLE transaction takes a new snapshot.
    let is_first_use = is_serializable(&backend.state) && !backend.remote_state.get().has_participants();
    if !(admits_writers(backend, table) && (is_first_use || is_read_committed(&backend.state))) {
        block_writers(backend, table, deadline).await?;
        return ddl::validate_check(backend, table.oid, check, deadline).await;
    }
    backend.remote_state.get_mut().only_reads = true;
    let validated = ddl::validate_check(backend, table.oid, check, deadline).await;
    let state = backend.remote_state.get_mut();
    state.only_reads = false;
    if is_first_use && state.participants.iter().all(|own| !(own.is_enlisted && own.has_work)) {
        state.release_sessions(&backend.core);
    }
    validated
}

/// Fails with 23503 if a row violates a cross-shard foreign key.
pub(super) async fn validate_foreign_key(
    backend: &mut Backend,
    table: &Arc<Table>,
    key: &ForeignKey,
    deadline: Option<Instant>,
) -> Result<(), Failure> {
    let catalog = backend.catalog();
    let parent = catalog.table(key.target).ok_or_else(|| SqlError::internal("a referenced table no longer exists"))?;
    let sets = Vec::from_iter(BTreeSet::from_iter(table.clusters.iter().chain(&parent.clusters).cloned()));
    let check_snapshot = async |backend: &mut Backend, client: Option<&Backend>| {
        online::advance_snapshot(backend)?;
        backend.remote_state.get_mut().only_reads = true;
        snapshot::hold_statement_snapshot(backend, &sets, deadline).await?;
        let checked = Box::pin(check_all_rows(backend, (table, key), false, client, deadline)).await;
        let state = backend.remote_state.get_mut();
        (state.only_reads, state.holds_snapshot) = (false, false);
        checked
    };
    // DETACH PARTITION and a new column type of the parent also validate, under its exclusive lock.
    if admits_writers(backend, table) && admits_writers(backend, parent) {
        if is_read_committed(&backend.state) {
            return check_snapshot(backend, None).await;
        }
        let mut tables = catalog.descendants(parent).into_iter().chain([table, parent]);
        let has_writes = backend.remote_state.get().participants.iter().any(|own| own.is_enlisted && own.has_work)
            || backend.with_txn(|_, txn| tables.any(|own| txn.written(own.space, KeyRange::ALL).next().is_some()));
        if !has_writes {
            let mut other = Box::new(open_internal_session(
                &backend.core,
                "cairn validates a foreign key",
                &backend.activity.database_name,
            )?);
            let client = &*backend;
            let check = async |other: &mut Backend| {
                // Comparing keys of different types can depend on it.
                other.settings.set("timezone", Some(&client.settings.get("timezone")?), true)?;
                check_snapshot(other, Some(client)).await
            };
            let checked = client.interruptible(deadline, Box::pin(in_own_transaction(&mut other, check))).await;
            other.close();
            match checked? {
                // The other session has queued behind DDL that waits for this one.
                Err(Failure::Sql(error)) if error.state() == SqlState::LOCK_NOT_AVAILABLE => {}
                done => return done,
            }
        }
    }
    block_writers(backend, table, deadline).await?;
    apply::require_all_rows_visible(backend, table.oid)?;
    // A SERIALIZABLE transaction has a different snapshot on each replica set. That of the parents must not be older
    // than that of the children.
    if is_serializable(&backend.state) {
        coordinator::lock_remote_for_full_scan(backend, std::slice::from_ref(parent), "ACCESS SHARE", deadline).await?;
        apply::require_all_rows_visible(backend, key.target)?;
    }
    check_all_rows(backend, (table, key), true, None, deadline).await
}
