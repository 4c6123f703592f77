//! Move cursors, as a coordinator uses them. A step of the rebalancer moves rows under the exclusive lock of their
//! source's cursor, so a transaction that shares that lock knows where the source's rows are until it ends.
//!
//! | access | cursors |
//! |---|---|
//! | keys in buckets that do not move | none |
//! | a scan at one snapshot of all shards, or any read of a block that has one | none: it asks source and destination |
//! | other access by key | those of the keys' sources |
//! | other scans | all of the table's move |
//!
//! A lock belongs to the participant on the source, so the transaction cannot lose it and still commit work there. A
//! key that has reached its destination stays there for as long as the table is locked, and needs no other lock.

use std::sync::Arc;
use std::time::Instant;

use cairn_base::fault;
use cairn_sql_binder::tree::Statement;
use cairn_sql_catalog::Catalog;
use cairn_sql_catalog::schema::Table;
use cairn_sql_exec::backend::Backend;
use cairn_sql_exec::plan::prepared::Prepared;
use cairn_sql_router::moving::{CursorId, LockedCursor, MovingKey, Position, moved_since_snapshot};
use cairn_sql_router::route::possible_keys;
use cairn_sql_router::sharding::distribution_columns;
use cairn_sql_types::{Datum, SqlError};
use serde::de::DeserializeOwned;

use crate::commit::messages::{self, Request};
use crate::participant::cursor_rows::{CursorRequest, CursorRow};
use crate::participant::pool;
use crate::query::locking;
use crate::state::RemoteStateExt;
use crate::transaction::snapshot::SnapshotMode;

/// Returns whether a table of the statement is in a move with cursors.
pub fn uses_moving_table(catalog: &Catalog, prepared: &Prepared) -> bool {
    prepared.tables().iter().filter_map(|used| catalog.table(used.table)).any(|table| table.move_id().is_some())
}

/// Returns whether a statement writes or locks rows.
pub(crate) fn changes_or_locks(prepared: &Prepared) -> bool {
    prepared.locks() || prepared.tables().iter().any(|used| used.write)
}

/// Locks the cursors for the existing rows that a statement names. It must take its snapshot afterwards.
pub(crate) async fn lock_for_statement(
    backend: &mut Backend,
    prepared: &Prepared,
    params: &[Datum],
    deadline: Option<Instant>,
) -> Result<(), SqlError> {
    let (catalog, state) = (backend.catalog(), backend.remote_state.get());
    if !uses_moving_table(&catalog, prepared) || backend.is_in_past() || !backend.core.site().can_write() {
        return Ok(());
    }
    let only_reads = !changes_or_locks(prepared);
    let Some(mut statement) = prepared.statement().filter(|_| !only_reads || state.snapshot().is_none()).cloned()
    else {
        return Ok(());
    };
    let scans_at_snapshot = only_reads && (state.is_one_query() || locking::is_read_committed(&backend.state));
    // The references omit the targets of these statements.
    if prepared.is_staged() || matches!(statement, Statement::Merge(_)) {
        for table in prepared.tables().iter().filter(|used| used.write).filter_map(|used| catalog.table(used.table)) {
            lock_all(backend, table, deadline).await?;
        }
    }
    let has_stable_keys = !statement.changes_settings();
    for reference in statement.table_references().iter().filter(|own| own.table.move_id().is_some()) {
        let table = &*reference.table;
        let keys = backend
            .with_eval_context(|context| Ok(possible_keys(context, reference, distribution_columns(table), params)))?;
        match keys.filter(|_| has_stable_keys) {
            Some(keys) => {
                for key in keys {
                    locate(backend, table, &key, deadline).await?;
                }
            }
            None if scans_at_snapshot => {}
            None => lock_all(backend, table, deadline).await?,
        }
    }
    Ok(())
}

/// Returns the position of the replica set that stores an encoded distribution key until the transaction ends.
pub(crate) async fn locate(
    backend: &mut Backend,
    table: &Table,
    key: &[u8],
    deadline: Option<Instant>,
) -> Result<usize, SqlError> {
    if let Some(moving) = MovingKey::of(table, key)?
        && !backend.remote_state.get().cursors.0.contains_key(&moving.cursor)
    {
        Box::pin(lock(backend, table, moving.cursor, Some(moving), deadline)).await?;
    }
    backend.remote_state.get().cursors.set_for_key(table, key)
}

/// Keeps all rows of a table where they are, for work that visits its shards one after the other.
pub(crate) async fn lock_all(backend: &mut Backend, table: &Table, deadline: Option<Instant>) -> Result<(), SqlError> {
    let (Some(id), Some(spread)) = (table.move_id(), &table.spread) else { return Ok(()) };
    for cursor in spread.destinations().into_keys().map(|source| (id, source)) {
        if !backend.remote_state.get().cursors.0.contains_key(&cursor) {
            Box::pin(lock(backend, table, cursor, None, deadline)).await?;
        }
        let locked = &backend.remote_state.get().cursors.0[&cursor];
        if locked.visible != locked.newest {
            return Err(moved_since_snapshot(table));
        }
    }
    Ok(())
}

/// Locks one cursor, for `key` or for all keys, and records its position for the statement.
async fn lock(
    backend: &mut Backend,
    table: &Table,
    cursor: CursorId,
    key: Option<MovingKey<'_>>,
    deadline: Option<Instant>,
) -> Result<(), SqlError> {
    let (state, source) = (backend.remote_state.get(), &table.clusters[cursor.1]);
    let mut sets = vec![source];
    if let (SnapshotMode::SingleShard(only), Some(key)) = (&state.snapshot_mode, key) {
        // The block may use only the shard that has its key.
        let has_moved = match only {
            Some(only) => **only != **source,
            None => {
                let request = Request::PeekCursor(cursor);
                let row = messages::ask::<CursorRow>(&backend.core, source, &request);
                backend.interruptible(deadline, row).await??.position()?.has_passed(key.first)
            }
        };
        if has_moved {
            sets[0] = &table.clusters[key.destination];
        }
    } else if state.snapshot().is_none() && !(state.is_one_query() || locking::is_read_committed(&backend.state)) {
        // Each participant has its own snapshot, and that of a destination may lack rows that have arrived.
        let destinations = table.spread.iter().filter_map(|spread| spread.destinations().remove(&cursor.1)).flatten();
        sets.extend(destinations.map(|at| &table.clusters[at]).filter(|set| state.has_participant_on(set)));
    }
    let mut locked = LockedCursor { newest: Position::START, visible: Position::End };
    for set in sets {
        let [newest, visible]: [CursorRow; 2] = send(backend, set, cursor, CursorRequest::Share, deadline).await?;
        let visible = if fault!(LookAtOldPlaces) { &newest } else { &visible };
        if visible.position()? > newest.position()? {
            // The move was cancelled, and this snapshot lacks the rows that have returned.
            return Err(moved_since_snapshot(table));
        }
        locked = LockedCursor {
            newest: locked.newest.max(newest.position()?),
            visible: locked.visible.min(visible.position()?),
        };
    }
    debug_assert!(locked.visible <= locked.newest, "at least one replica set has reported the cursor");
    backend.remote_state.get_mut().cursors.0.insert(cursor, locked);
    Ok(())
}

/// Sends a request to the transaction's participant on a replica set. A shared lock gives it nothing to prepare.
pub(crate) async fn send<T: DeserializeOwned>(
    backend: &mut Backend,
    set: &Arc<str>,
    cursor: CursorId,
    request: CursorRequest,
    deadline: Option<Instant>,
) -> Result<T, SqlError> {
    let is_shared = matches!(request, CursorRequest::Share);
    let only_reads = std::mem::replace(&mut backend.remote_state.get_mut().only_reads, is_shared);
    // A query must lock all its cursors before it chooses a time.
    let query = backend.remote_state.get_mut().serializable_query.take();
    let acquired = pool::acquire_participant(backend, set, false, deadline).await;
    let state = backend.remote_state.get_mut();
    (state.only_reads, state.serializable_query) = (only_reads, query);
    let (mut participant, query) = (acquired?, Request::Cursor(cursor, request).to_query());
    let reply = backend.interruptible(deadline, messages::send(&mut participant.remote, set, &query)).await;
    pool::release_participant(backend.remote_state.get_mut(), participant);
    reply?
}
