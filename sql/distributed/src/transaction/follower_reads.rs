//! Sessions on a follower of the catalog shard. A transaction, or under READ COMMITTED a statement, reads that follower
//! and one replica of each other shard at one timestamp, with the placement of that time.

use std::collections::BTreeSet;
use std::rc::Rc;
use std::sync::Arc;
use std::time::Instant;

use cairn_base::fault;
use cairn_sql_exec::backend::Backend;
use cairn_sql_exec::core::Core;
use cairn_sql_exec::execute::locality::rows_moved_error;
use cairn_sql_exec::failure::{Failure, serialization_failure};
use cairn_sql_exec::layers::BoxFuture;
use cairn_sql_exec::plan::prepared::Prepared;
use cairn_sql_exec::plan::revalidate::{is_result_type_changed, rebind_if_stale};
use cairn_sql_exec::time_travel::shards::{complete_on_follower, followed_changes};
use cairn_sql_exec::transaction::locks::lock_statement_tables;
use cairn_sql_types::{SqlError, SqlState};
use cairn_txn::Timestamp;

use crate::platform::needs_shards;
use crate::query::locking;
use crate::state::RemoteStateExt;
use crate::transaction::clock_steps::fix_snapshot;
use crate::transaction::follower_round;
use crate::transaction::snapshot::{register_snapshot, sets_in_use};
use crate::transaction::snapshot_placement::DistributedSnapshot;
use crate::transaction::snapshot_time::Scope;

/// Gives a statement on a follower its snapshot. The caller must [`rebind`] it, or fail, if its plan is no longer
/// current. `alone` means that no other statement follows in the same implicit transaction.
pub async fn begin_statement(
    backend: &mut Backend,
    prepared: &Prepared,
    alone: bool,
    deadline: Option<Instant>,
) -> Result<(), SqlError> {
    begin_statement_future(backend, prepared, alone, deadline).await
}

#[inline(never)]
fn begin_statement_future<'a>(
    backend: &'a mut Backend,
    prepared: &'a Prepared,
    alone: bool,
    deadline: Option<Instant>,
) -> BoxFuture<'a, Result<(), SqlError>> {
    needs_shards(async move {
        if backend.is_in_past() {
            return Ok(());
        }
        let (is_per_statement, is_nested) = (locking::is_read_committed(&backend.state), backend.call_depth() > 0);
        let local = backend.with_txn(|_, txn| txn.snapshot());
        let state = backend.remote_state.get_mut();
        if is_per_statement && state.snapshot().is_none_or(|snapshot| !is_nested || snapshot.time.at != local) {
            state.abort_participants(&backend.core);
        }
        if !state.has_snapshot {
            let others_follow =
                prepared.calls_procedures() || is_nested || !is_per_statement && (!alone || backend.in_block());
            if others_follow || backend.accesses_remote_tables(prepared) {
                take_snapshot(backend, prepared, if others_follow { Scope::Block } else { Scope::Statement }, deadline)
                    .await?;
            }
        }
        let (Some(snapshot), newest) = (backend.remote_state.get().snapshot(), backend.database.catalog()) else {
            return Ok(());
        };
        let mut tables = prepared.tables().iter().filter_map(|used| newest.table(used.table));
        if tables.all(|table| snapshot.can_read_on_followers(table)) { Ok(()) } else { Err(rows_moved_error(prepared)) }
    })
}

/// Binds a statement again if [`begin_statement`] has outdated its plan.
///
/// A follower's table locks do not stop replicated DDL, so the catalog may have changed while the statement waited for
/// its snapshot. A new space or index would be empty at that snapshot. Locking again detects such a change.
#[doc(hidden)]
#[inline(never)]
pub fn rebind(
    backend: &mut Backend,
    prepared: Rc<Prepared>,
    deadline: Option<Instant>,
) -> BoxFuture<'_, Result<Rc<Prepared>, Failure>> {
    Box::pin(async move {
        if fault!(LookAtOldPlaces) {
            return Ok(rebind_if_stale(backend, prepared).await?);
        }
        let before = backend.with_txn(|_, txn| txn.snapshot());
        let prepared = lock_statement_tables(backend, prepared, deadline).await.map_err(|failure| match failure {
            // The types were right when the statement began, so even a client that has just parsed it would get 0A000.
            Failure::Sql(error) if is_result_type_changed(&error) => {
                let mut retryable = table_changed_error();
                // The session still runs a simple query again by itself.
                retryable.fields_mut().routine = error.fields().routine;
                retryable.into()
            }
            other => other,
        })?;
        // A lock may advance the local snapshot, but the other shards' snapshots would stay behind.
        if backend.remote_state.get().snapshot().is_some() && backend.with_txn(|_, txn| txn.snapshot()) != before {
            return Err(table_changed_error().into());
        }
        Ok(prepared)
    })
}

pub(super) fn table_changed_error() -> SqlError {
    serialization_failure("could not serialize access because a table was altered or moved")
}

/// A follower locks no table on the leaders, so DDL that it has not applied yet may already have reached a shard.
/// The shard then lacks an object that the statement was bound to, which a retry resolves.
pub(crate) fn translate_error(core: &Core, error: SqlError) -> SqlError {
    let missing = [
        SqlState::UNDEFINED_TABLE,
        SqlState::UNDEFINED_COLUMN,
        SqlState::UNDEFINED_FUNCTION,
        SqlState::INVALID_SCHEMA_NAME,
    ];
    if !core.is_read_only || core.is_reader() || !missing.contains(&error.state()) {
        return error;
    }
    table_changed_error().detail(format!("A replica set reports: {}.", error.fields().message))
}

async fn take_snapshot(
    backend: &mut Backend,
    prepared: &Prepared,
    scope: Scope,
    deadline: Option<Instant>,
) -> Result<(), SqlError> {
    let (core, database) = (backend.core.clone(), backend.database.clone());
    let wanted = |backend: &Backend| -> Vec<Arc<str>> {
        if scope == Scope::Block {
            return sets_in_use(&backend.core, &backend.catalog()).to_vec();
        }
        let catalog = database.catalog();
        let tables = prepared.tables().iter().filter_map(|used| catalog.table(used.table));
        Vec::from_iter(tables.flat_map(|table| table.clusters.iter().cloned()).collect::<BTreeSet<_>>())
    };
    let state = backend.remote_state.get_mut();
    state.has_snapshot = true;
    let time = match state.imported_snapshot.take() {
        Some(imported) => imported.time.clone(),
        None => loop {
            let shards = wanted(backend);
            if shards.is_empty() {
                return Ok(());
            }
            // A session's snapshots never go back.
            let least = followed_changes(&core).tables.get().max(backend.remote_state.get().last_follower_read);
            let time = backend.interruptible(deadline, follower_round::choose(&core, &shards, scope, least)).await??;
            // The rebalancer may have added a replica set during the round.
            if shards == wanted(backend) {
                break time;
            }
        },
    };
    fix_snapshot(&core, &mut backend.state, time.at, Timestamp::ZERO)?;
    let active = backend.state.active().expect("the transaction has a snapshot");
    let catalog = complete_on_follower(&core, &database, active).await?;
    backend.remote_state.get_mut().last_follower_read = time.at;
    register_snapshot(
        &backend.core,
        backend.process,
        backend.remote_state.get_mut(),
        Rc::new(DistributedSnapshot::on_followers(&database, time, catalog)),
    );
    Ok(())
}
