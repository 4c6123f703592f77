//! Batched scans, for query results that may not fit in memory.

use std::sync::Arc;
use std::time::Instant;

use cairn_sql_exec::backend::Backend;
use cairn_sql_exec::execute::select;
use cairn_sql_exec::execute::suspended::{self, PendingRows};
use cairn_sql_exec::failure::Failure;
use cairn_sql_exec::plan::prepare;
use cairn_sql_exec::transaction::locks;
use cairn_sql_types::{Datum, TypeId};

use crate::participant::pool::{self, Participant};
use crate::query::partial;
use crate::transaction::deadlock;

/// Number of rows per batch.
const BATCH_ROWS: usize = 2_000;

/// Runs a query on a replica set through a cursor, and calls `work` for each batch of rows.
pub(crate) async fn scan_remote_in_batches(
    backend: &mut Backend,
    set: &Arc<str>,
    query: &str,
    types: &[TypeId],
    deadline: Option<Instant>,
    mut work: impl AsyncFnMut(&mut Backend, Vec<Vec<Datum>>) -> Result<(), Failure>,
) -> Result<(), Failure> {
    let declare = format!("DECLARE \"cairn walks\" NO SCROLL CURSOR FOR {query}");
    run_participant_command(backend, set, &declare, deadline).await?;
    let fetch = format!("FETCH {BATCH_ROWS} FROM \"cairn walks\"");
    loop {
        let rows = partial::collect_remote_rows(backend, set, (&fetch, &[]), types, BATCH_ROWS, deadline).await?;
        let is_last = rows.len() < BATCH_ROWS;
        let done = work(backend, rows).await;
        if done.is_err() || is_last {
            return done.and(run_participant_command(backend, set, "CLOSE \"cairn walks\"", deadline).await);
        }
    }
}

/// Runs a query on the coordinator's local tables, and calls `work` for each batch of rows.
pub(crate) async fn scan_local_in_batches(
    backend: &mut Backend,
    query: &str,
    deadline: Option<Instant>,
    mut work: impl AsyncFnMut(&mut Backend, Vec<Vec<Datum>>) -> Result<(), Failure>,
) -> Result<(), Failure> {
    // Policies must not hide rows from a copy of the table.
    let outer = std::mem::replace(&mut backend.binds_as_owner, true);
    let bind = async {
        let prepared = prepare::prepare_one(backend, query, &[])?;
        locks::lock_local_tables(backend, prepared, deadline).await
    };
    let prepared = bind.await;
    backend.binds_as_owner = outer;
    let prepared = prepared?;
    let running = select::start_analytics(backend, &prepared, &[], deadline).await?;
    let mut held = PendingRows { more: Some(suspended::suspend_query(backend, running)), ..PendingRows::default() };
    let mut rows = Vec::new();
    while let Some(row) = suspended::next_pending_row(backend, &mut held, deadline).await? {
        rows.push(row);
        if rows.len() == BATCH_ROWS {
            work(backend, std::mem::take(&mut rows)).await?;
        }
    }
    work(backend, rows).await
}

/// Runs a command on a replica set as part of the current transaction.
pub(crate) async fn run_participant_command(
    backend: &mut Backend,
    set: &Arc<str>,
    command: &str,
    deadline: Option<Instant>,
) -> Result<(), Failure> {
    let request = async |backend: &mut Backend, participant: &mut Participant| {
        Ok(deadlock::run_remote_command(backend, participant, command, deadline).await?)
    };
    pool::with_participant(backend, set, false, deadline, request).await
}
