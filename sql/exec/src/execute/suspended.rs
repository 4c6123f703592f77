//! Suspended queries, for cursors and for portals with a row limit. A suspended query computes at most a batch or two
//! ahead of the client.

use std::collections::VecDeque;
use std::rc::Rc;
use std::time::Instant;

use cairn_base::Timestamp;
use cairn_sql_binder::tree::OutputColumn;
use cairn_sql_short::RowView;
use cairn_sql_types::memory_quota::MemoryCharge;
use cairn_sql_types::{Datum, SqlError};

use crate::backend::Backend;
use crate::client::{Client, Formats};
use crate::core::Core;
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
    running: RunningQuery,
    _pin: SnapshotPin,
}

/// Pins the query's snapshot against garbage collection, because its transaction may take newer ones.
struct SnapshotPin {
    core: Rc<Core>,
    at: Timestamp,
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
    let core = backend.core.clone();
    let active = backend.state.active().expect("a transaction is running");
    active.suspended_reads.push(running.reads.clone());
    let at = core.with_shard(|shard| shard.pin(&mut active.txn));
    SuspendedQuery { running, _pin: SnapshotPin { core, at } }
}

/// Returns the next row, or `None` at the end.
pub async fn next_pending_row(
    backend: &mut Backend,
    pending: &mut PendingRows,
    deadline: Option<Instant>,
) -> Result<Option<Vec<Datum>>, Failure> {
    while pending.rows.is_empty()
        && let Some(rest) = &mut pending.more
    {
        match backend.interruptible(deadline, rest.running.rows.next()).await? {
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
        let Some(first) = next_pending_row(backend, pending, deadline).await? else { break };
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
