//! Suspended queries, for cursors and for portals with a row limit. A query on the analytics pool computes at most a
//! batch or two ahead of the client, and one on the core computes its rows on demand.

use std::collections::VecDeque;
use std::rc::Rc;
use std::time::Instant;

use cairn_base::Timestamp;
use cairn_sql_binder::tree::OutputColumn;
use cairn_sql_catalog::Oid;
use cairn_sql_short::RowView;
use cairn_sql_short::cursor::KeyChanges;
use cairn_sql_types::memory_quota::MemoryCharge;
use cairn_sql_types::{Datum, SqlError};
use cairn_txn::ReadView;

use crate::backend::Backend;
use crate::client::{Client, Formats};
use crate::core::Core;
use crate::execute::on_demand::{self, OnDemandQuery};
use crate::execute::select::{RunningQuery, SEND_BATCH_ROWS};
use crate::execute::sinks::row_bytes;
use crate::failure::Failure;

/// The unsent rows of a result: a buffer, and the suspended query that produces the remainder.
#[derive(Debug, Default)]
pub struct PendingRows {
    /// The rows that are already computed.
    pub rows: VecDeque<Vec<Datum>>,
    /// The query that produces the remaining rows, if it has not finished.
    pub more: Option<SuspendedQuery>,
    /// The memory of the buffer when it was last filled.
    pub memory: MemoryCharge,
}

impl PendingRows {
    /// Replaces the buffered rows, and charges their memory to the session.
    pub(crate) fn refill(&mut self, backend: &Backend, rows: Vec<Vec<Datum>>) -> Result<(), SqlError> {
        backend.charge_memory(&mut self.memory, rows.iter().map(|row| row_bytes(row)).sum())?;
        self.rows = rows.into();
        Ok(())
    }
}

/// A query that outlives its statement.
#[derive(Debug)]
pub struct SuspendedQuery {
    pub(crate) source: RowSource,
    pub(crate) _pin: Option<SnapshotPin>,
}

/// The executor of a suspended query.
#[derive(Debug)]
pub(crate) enum RowSource {
    Analytics(Box<RunningQuery>),
    OnDemand(Box<OnDemandQuery>),
}

/// Pins the query's snapshot against garbage collection, because its transaction may take newer ones.
pub(crate) struct SnapshotPin {
    core: Rc<Core>,
    at: Timestamp,
}

impl SnapshotPin {
    pub(crate) fn of_transaction(backend: &mut Backend) -> Self {
        Self { at: backend.with_txn(|shard, txn| shard.pin(txn)), core: backend.core.clone() }
    }

    pub(crate) fn of_view(backend: &mut Backend, view: &mut ReadView) -> Self {
        Self { at: backend.with_txn(|shard, txn| shard.pin_view(txn, view)), core: backend.core.clone() }
    }
}

impl std::fmt::Debug for SnapshotPin {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Pin").field("at", &self.at).finish_non_exhaustive()
    }
}

impl Drop for SnapshotPin {
    fn drop(&mut self) {
        self.core.with_shard(|shard| shard.unpin(self.at));
    }
}

/// Lets a query outlive the running statement. Its reads join the read set at commit.
pub fn suspend_query(backend: &mut Backend, running: RunningQuery) -> SuspendedQuery {
    let active = backend.state.active().expect("a transaction is running");
    active.suspended_reads.push(running.reads.clone());
    SuspendedQuery { source: RowSource::Analytics(Box::new(running)), _pin: Some(SnapshotPin::of_transaction(backend)) }
}

/// Records the changes of a table's primary keys for a cursor.
#[doc(hidden)]
pub fn watch_keys(backend: &mut Backend, table: Oid) -> Rc<KeyChanges> {
    backend.statement.scratch.watch_keys(table)
}

/// Returns the next row, or `None` at the end.
pub async fn next_pending_row(
    backend: &mut Backend,
    pending: &mut PendingRows,
    deadline: Option<Instant>,
) -> Result<Option<Vec<Datum>>, Failure> {
    next_row_of(backend, pending, 1, deadline).await
}

/// Like [`next_pending_row`], for a caller that will take `wanted` rows.
#[doc(hidden)]
pub async fn next_row_of(
    backend: &mut Backend,
    pending: &mut PendingRows,
    wanted: usize,
    deadline: Option<Instant>,
) -> Result<Option<Vec<Datum>>, Failure> {
    while pending.rows.is_empty()
        && let Some(rest) = &mut pending.more
    {
        let RowSource::Analytics(running) = &mut rest.source else {
            if wanted >= on_demand::BATCH_ROWS {
                backend.yield_and_check(deadline).await?;
            }
            on_demand::fetch(backend, pending, wanted, deadline).await?;
            continue;
        };
        match backend.interruptible(deadline, running.rows.next()).await? {
            Some(rows) => pending.refill(backend, rows?)?,
            None => pending.more = None,
        }
    }
    Ok(pending.rows.pop_front())
}

/// Sends up to `limit` rows and returns their number. A smaller number means that the result is exhausted.
pub async fn send_pending_rows(
    backend: &mut Backend,
    pending: &mut PendingRows,
    columns: &[OutputColumn],
    formats: &Formats,
    limit: u64,
    deadline: Option<Instant>,
    client: &mut impl Client,
) -> Result<u64, Failure> {
    let mut sent = 0;
    while sent < limit {
        let wanted = usize::try_from(limit - sent).unwrap_or(usize::MAX);
        let Some(first) = next_row_of(backend, pending, wanted, deadline).await? else { break };
        let more = usize::try_from(limit - sent - 1).unwrap_or(usize::MAX).min(SEND_BATCH_ROWS).min(pending.rows.len());
        backend.with_eval_context(|context| {
            let rows = std::iter::once(first).chain(pending.rows.drain(..more));
            rows.into_iter().try_for_each(|row| client.row(context, columns, formats, &RowView::values(&row)))
        })?;
        sent += 1 + more as u64;
        backend.flush_if_full(deadline, client).await?;
        backend.yield_and_check(deadline).await?;
    }
    Ok(sent)
}
