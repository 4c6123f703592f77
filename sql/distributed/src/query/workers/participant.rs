//! A participant's worker. It reads as one statement of the participant's transaction, with the same locks, snapshot and
//! read set. It ends at the latest with the next statement, the transaction or the session.

use std::sync::Arc;

use cairn_sql_analytics::distributed::{Recorder, WorkerInfo, WorkerOptions, version};
use cairn_sql_analytics::{Analytics, Input};
use cairn_sql_catalog::schema::Table;
use cairn_sql_exec::backend::Backend;
use cairn_sql_exec::execute::remote_views;
use cairn_sql_exec::execute::select::{self, RunningQuery};
use cairn_sql_exec::failure::Failure;
use cairn_sql_exec::plan::prepare;
use cairn_sql_exec::transaction::locks;
use cairn_sql_exec::transaction::state::in_failed_transaction_error;
use cairn_sql_types::SqlError;
use serde::{Deserialize, Serialize};

use crate::commit::messages::encode;
use crate::state::RemoteStateExt;

/// A coordinator's request about the worker of a participant.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) enum WorkerRequest {
    /// Starts a worker over these tables, and returns its `WorkerInfo`. Returns null if the shard runs another version.
    Start { version: String, options: WorkerOptions, tables: Vec<Option<String>> },
    /// Stops the worker, and returns its `WorkerReport`. Returns null if there is none.
    Finish,
}

pub(crate) struct Worker {
    running: RunningQuery,
    recorder: Recorder,
}

/// Serves a request, and returns the reply.
pub(crate) async fn serve(backend: &mut Backend, request: WorkerRequest) -> Result<String, Failure> {
    let WorkerRequest::Start { version: wanted, options, tables: names } = request else {
        let report = backend.remote_state.get_mut().worker.take().map(|worker| {
            select::finish_query(backend, &worker.running);
            worker.recorder.report()
        });
        return Ok(encode(&report));
    };
    let Some(address) = backend.core.analytics.peer_address().filter(|_| wanted == version()).map(str::to_owned) else {
        return Ok(encode(&()));
    };
    if backend.is_failed() || !backend.in_block() {
        return Err(in_failed_transaction_error().into());
    }
    // This statement is bound and takes its locks, but never runs.
    let from: Vec<String> = names.iter().flatten().enumerate().map(|(at, name)| format!("{name} t{at}")).collect();
    let prepared = prepare::prepare_one(backend, &format!("SELECT FROM {}", from.join(", ")), &[])?;
    backend.begin_statement()?;
    let deadline = backend.statement_deadline();
    let prepared = locks::lock_statement_tables(backend, prepared, deadline).await?;
    remote_views::use_numbered_view(backend);
    let references = prepared.statement().cloned().map(|mut own| own.table_references()).unwrap_or_default();
    if references.len() != from.len() {
        return Err(SqlError::internal("a relation of a distributed query is not a table on its shard").into());
    }
    let mut found = references.into_iter().map(|reference| reference.table);
    let tables: Vec<Option<Arc<Table>>> = names.iter().map(|name| name.as_ref().and_then(|_| found.next())).collect();
    let (recorder, quota) = (Recorder::default(), backend.memory_quota());
    let mut info = WorkerInfo { address, id: backend.core.next_random(), rows: Vec::new() };
    let start = |analytics: &Analytics, input: Input| {
        info.rows.extend(tables.iter().map(|table| table.as_ref().map_or(0, |own| input.view.rows_about(own.space))));
        analytics.start_worker(info.id, options, tables, &recorder, input, quota)
    };
    let running = select::start_on_pool(backend, Box::new(start), None, &prepared, &[], deadline).await?;
    backend.remote_state.get_mut().worker = Some(Worker { running, recorder });
    Ok(encode(&info))
}
