//! `ALTER TABLE ... SET TIER`: moves a table to other replica sets, or back to the primary one.
//!
//! For a remote table that is sharded in its new tier, the statement only records that tier. The rebalancer then moves
//! the rows in steps while the table stays in use.
//!
//! Any other table is created at its new location and copied online, in one distributed transaction that also updates
//! the catalog. A statement that waits for the table therefore finds all rows in one location.
//! A partition tree, and a table whose old and new replica sets overlap, move under a lock instead.

use std::rc::Rc;
use std::sync::Arc;
use std::time::{Duration, Instant};

use cairn_sql_binder::ddl::SetTier;
use cairn_sql_catalog::changes::stage_table;
use cairn_sql_catalog::edit::new_spaces;
use cairn_sql_catalog::remote_ddl::copies::{RemoteLock, needed_objects};
use cairn_sql_catalog::schema::{ForeignKey, Table};
use cairn_sql_catalog::sharding::{BucketMap, BucketPlacement};
use cairn_sql_commands::ddl::{DdlContext, apply, online, stop_from_catalog_error};
use cairn_sql_exec::backend::Backend;
use cairn_sql_exec::client::{Client, Severity};
use cairn_sql_exec::client_ref::ClientRef;
use cairn_sql_exec::failure::Failure;
use cairn_sql_exec::moved_rows::MovingRows;
use cairn_sql_exec::transaction::control;
use cairn_sql_router::placement::{TableLocation, is_cross_shard_after_move};
use cairn_sql_types::{Datum, SqlError, SqlState};
use cairn_txn::LockMode;

use crate::dml::insert;
use crate::schema::initial_values::InitialValues;
use crate::schema::propagate;
use crate::schema::{migration, moved_columns, offline_move, partitions, provision, rebalancer, redistribute};
use crate::state::CoreStateExt;
use crate::state::RemoteStateExt;

/// How often a session that waits for a move checks its progress.
const POLL_INTERVAL: Duration = Duration::from_secs(1);

/// Runs the transactional part of SET TIER. `users` are the tables that it locks exclusively before it ends.
pub(crate) async fn set_tier(
    backend: &mut Backend,
    new: &SetTier,
    users: &[Arc<Table>],
    deadline: Option<Instant>,
    client: &mut impl Client,
) -> Result<(), Failure> {
    let (old, before) = (&new.table, backend.catalog());
    if !new.clusters.is_empty() {
        before.check_storable_remotely(old)?;
    }
    let mut moved = Table {
        tier: Some(new.tier.as_str().into()),
        clusters: new.clusters.clone(),
        distribution: new.distribution.clone(),
        spread: new.spread.clone(),
        copies: Vec::new(),
        ..(**old).clone()
    };
    let is_redistributed = old.spread.is_some() && old.distribution != new.distribution;
    let is_rebalanced = !old.clusters.is_empty() && new.spread.is_some();
    let overlaps = old.clusters != new.clusters && old.clusters.iter().any(|set| new.clusters.contains(set));
    if old.is_partitioned() && (is_redistributed || !is_rebalanced) || overlaps && !is_rebalanced {
        return offline_move::move_tree(backend, old, &moved, deadline).await;
    }
    if is_rebalanced {
        // Keep the current placement. The rebalancer moves the rows from there.
        moved.clusters = old.clusters.clone();
        moved.spread = old.spread.clone().or_else(|| Some(BucketPlacement::at_rest(BucketMap::new(&[1]))));
    }
    let copy = moved.clone();
    let target = |key: &ForeignKey| match key.target == copy.oid {
        true => Some(&copy),
        false => before.table(key.target).map(|target| &**target),
    };
    moved
        .foreign_keys
        .iter_mut()
        .for_each(|key| key.apart = target(key).is_none_or(|target| is_cross_shard_after_move(&copy, key, target)));
    let moves = old.clusters != moved.clusters;
    // Lock first if the table has replicas: the move replaces them, and running statements depend on them.
    if !moves || !old.copies.is_empty() {
        online::lock_tables_with_backoff(backend, users, deadline, async |_| Ok(())).await?;
    }
    if old.is_partitioned() {
        let (tree, placed) =
            (partitions::tree_of(&before, old), |_: &Table, now: &Table| partitions::placed_like(now, &moved));
        return offline_move::store_tree(backend, &tree, placed, false, deadline).await.map(drop);
    }
    if moves {
        move_whole_table(backend, old, &moved, users, deadline, client).await?;
    } else if is_redistributed {
        redistribute::set_distribution(backend, &moved, moved.distribution.clone(), deadline).await?;
    } else {
        redistribute::store_placement(backend, &moved, deadline).await?;
    }
    propagate::propagate_catalog_changes(
        backend,
        &before,
        &InitialValues::default(),
        moves.then_some(old.oid),
        deadline,
    )
    .await?;
    if is_redistributed && !moves {
        redistribute::redistribute_table(backend, old.oid, deadline).await?;
    }
    Ok(())
}

async fn move_whole_table(
    backend: &mut Backend,
    old: &Arc<Table>,
    moved: &Table,
    users: &[Arc<Table>],
    deadline: Option<Instant>,
    client: &mut impl Client,
) -> Result<(), Failure> {
    // The catalog changes only at the end, and the table's types must stay the same until then.
    for object in needed_objects(&backend.catalog(), [old]) {
        provision::lock(backend, RemoteLock::Copies(object), LockMode::KeyShare, deadline).await?;
    }
    let new = create_migration_target(backend, moved, deadline, client).await?;
    migration::migrate_table(backend, (old, &new), users, deadline).await?;
    let moved = Table { references_off: old.references_off, triggers: old.triggers.clone(), ..(*new).clone() };
    let change = |ddl: &mut DdlContext<'_>| {
        if moved.clusters.is_empty() {
            old.spaces().try_for_each(|space| ddl.edit.drop_space(space)).map_err(stop_from_catalog_error)?;
        }
        let tag = ddl.set_tier(&moved, old.clusters.is_empty())?;
        ddl.update_cross_shard_keys(&moved).map(|()| tag)
    };
    apply::change_catalog(backend, deadline, client, false, &[change]).await.map(drop)
}

/// Creates the empty table at its new location, visible only to this transaction. Its foreign keys are disabled,
/// because a row can arrive before the row that it references, and a changed row is deleted and inserted again.
/// Triggers must not fire for copied rows, so a local target has none until the move ends.
async fn create_migration_target(
    backend: &mut Backend,
    moved: &Table,
    deadline: Option<Instant>,
    client: &mut impl Client,
) -> Result<Arc<Table>, Failure> {
    let Some(location) = TableLocation::of_table(moved) else {
        // Change only the transaction's in-memory catalog for now, because writing the table's catalog row would
        // lock the table.
        let change = |ddl: &mut DdlContext<'_>| {
            let spaces = new_spaces(ddl.edit.shard, ddl.edit.txn, moved, moved.space.engine())
                .map_err(stop_from_catalog_error)?;
            stage_table(
                &mut ddl.edit.catalog,
                Table { references_off: true, triggers: Vec::new(), ..spaces.apply(moved) },
            );
            Ok(String::new())
        };
        apply::change_catalog(backend, deadline, client, false, &[change]).await?;
        let made = backend.catalog().table(moved.oid).cloned();
        return Ok(made.ok_or_else(|| SqlError::internal("table disappeared during its migration"))?);
    };
    if moved.foreign_keys.iter().any(|key| key.target == moved.oid || key.not_valid && !key.apart) {
        backend.settings.set("session_replication_role", Some("replica"), true)?;
    }
    let new = Arc::new(moved.clone());
    propagate::create_remote_tables(backend, std::slice::from_ref(&new), &location, deadline).await?;
    Ok(new)
}

/// Finishes SET TIER for a table that still has rows outside its tier: commits, and waits until the rebalancer has
/// moved them. The move continues if the client stops waiting. Fails with 55000 if another session changes the table's
/// tier first.
pub(crate) async fn wait_for_table_move(
    backend: &mut Backend,
    new: &SetTier,
    deadline: Option<Instant>,
    client: &mut impl Client,
) -> Result<(), Failure> {
    let is_outside = |backend: &Backend| {
        let (catalog, tiers) = (backend.catalog(), backend.core.remote_tiers());
        let replica_sets = tiers.iter().filter(|tier| tier.name == new.tier).flat_map(|tier| &tier.clusters);
        let is_inside = |replica_set: &Arc<str>| replica_sets.clone().any(|(own, _)| own == replica_set);
        catalog
            .table(new.table.oid)
            .is_some_and(|table| table.tier.as_deref() == Some(&new.tier) && !table.clusters.iter().all(is_inside))
    };
    if new.is_transactional() || !is_outside(backend) {
        return Ok(());
    }
    control::commit_transaction_boxed(backend, ClientRef::new(client)).await?;
    let (core, database) = (backend.core.clone(), backend.activity.database_name.clone());
    let waiting = Rc::new(());
    let waiter = Rc::downgrade(&waiting);
    let waits = move || waiter.strong_count() > 0;
    let mut moves =
        tokio::task::spawn_local(async move { rebalancer::rebalance_database(&core, &database, waits).await });
    let timeout = Some(backend.settings.decoded().lock_timeout_ms).filter(|ms| *ms > 0).map(Duration::from_millis);
    let place = |backend: &Backend| {
        let rebalancer = &backend.core.remote_state.get().rebalancer;
        backend
            .catalog()
            .table(new.table.oid)
            .map(|table| (table.clusters.clone(), table.spread.clone(), rebalancer.rows_scanned(table)))
    };
    let other_tier = |backend: &Backend| {
        let table = backend.catalog().table(new.table.oid).cloned()?;
        Some(table.tier.as_deref().unwrap_or("default").to_owned()).filter(|tier| *tier != new.tier)
    };
    let mut stalled_for = Duration::ZERO;
    // Wait only for this table. Other tables may take long, or be blocked by locks.
    let reason = loop {
        let (before, had_arrived) = (place(backend), !is_outside(backend) && other_tier(backend).is_none());
        let polled = backend.interruptible(deadline, backend.core.timeout(POLL_INTERVAL, &mut moves)).await?;
        if let Some(tier) = other_tier(backend).filter(|_| !had_arrived) {
            return Err(cancelled_move_error(new, &tier).into());
        }
        if let Ok(ended) = polled {
            break ended.ok().and_then(Result::err).map(|error| error.fields().message.clone());
        }
        stalled_for = if place(backend) == before { stalled_for + POLL_INTERVAL } else { Duration::ZERO };
        if had_arrived || timeout.is_some_and(|timeout| stalled_for >= timeout) {
            break Some("No rows have moved within lock_timeout.".to_owned());
        }
    };
    if let Some(reason) = reason.filter(|_| is_outside(backend)) {
        let message = format!("table \"{}\" is still being moved in the background", new.table.name);
        client.notice(Severity::Warning, &SqlError::new(SqlState::WARNING, message).detail(reason));
    }
    backend.ensure_transaction(None)?;
    Ok(backend.begin_statement()?)
}

/// The statement has committed, so 57014 would be wrong. After 40001 a client would retry, and undo the cancellation.
fn cancelled_move_error(new: &SetTier, tier: &str) -> SqlError {
    let message = format!("the move of table \"{}\" to tier \"{}\" was cancelled", new.table.name, new.tier);
    SqlError::new(SqlState::OBJECT_NOT_IN_PREREQUISITE_STATE, message)
        .detail(format!("Another session has set the table's tier to \"{tier}\"."))
}

/// Inserts existing rows of a table on the replica sets that own them.
pub(crate) async fn load_moved_rows(
    backend: &mut Backend,
    table: &Table,
    rows: Vec<Vec<Datum>>,
    deadline: Option<Instant>,
) -> Result<(), Failure> {
    let _moving = MovingRows::begin(&backend.activity);
    load_rows(backend, table, rows, deadline).await
}

/// Inserts rows that need no cross-shard checks on the replica sets that own them.
pub(crate) async fn load_rows(
    backend: &mut Backend,
    table: &Table,
    rows: Vec<Vec<Datum>>,
    deadline: Option<Instant>,
) -> Result<(), Failure> {
    if rows.is_empty() {
        return Ok(());
    }
    let columns = moved_columns::of_rows(table, &rows);
    let sent = insert::insert_remote_rows_silently(backend, table, &columns, rows, deadline).await;
    // These rows have already passed the constraint checks.
    backend.remote_state.get_mut().change_reports.clear();
    sent
}
