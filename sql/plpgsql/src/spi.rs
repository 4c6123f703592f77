//! Statements that the server's own code runs, as through PostgreSQL's SPI.

use std::rc::Rc;

use cairn_sql_exec::backend::Backend;
use cairn_sql_exec::client::NullClient;
use cairn_sql_exec::client_ref::ClientRef;
use cairn_sql_exec::plan::pool_bind::prepare_async;
use cairn_sql_exec::plan::prepared::Prepared;
use cairn_sql_exec::transaction::control;
use cairn_sql_parser::position::strip;
use cairn_sql_types::{Datum, SqlError, TypeId};

use crate::frame::{Frame, defer_frame_messages};
use crate::sql::{Nested, run_nested};

/// The result of a statement.
#[derive(Debug)]
pub struct Output {
    /// The first rows.
    pub rows: Vec<Vec<Datum>>,
    /// The number of rows that it returned or changed.
    pub count: usize,
    /// The types of the columns, if they differ from those at prepare time or were unknown then.
    pub types: Option<Vec<TypeId>>,
}

/// Prepares one statement through the plan cache. The types of its parameters are inferred.
pub async fn prepare(backend: &mut Backend, text: &str) -> Result<Rc<Prepared>, SqlError> {
    prepare_async(backend, text, &[]).await.map_err(strip)
}

/// Runs a statement in the open transaction block, and stores up to `rows_max` rows.
pub async fn execute(
    backend: &mut Backend,
    prepared: &Rc<Prepared>,
    params: &[Datum],
    rows_max: usize,
) -> Result<Output, SqlError> {
    run(backend, Nested { counts_all: false, ..Nested::new(prepared, params, rows_max) }).await
}

/// Prepares and runs a statement in the open transaction block.
pub async fn query(backend: &mut Backend, text: &str, params: &[Datum]) -> Result<Output, SqlError> {
    let prepared = prepare(backend, text).await?;
    execute(backend, &prepared, params, usize::MAX).await
}

/// Runs a statement in a transaction of its own. A query then takes no table locks.
pub async fn autocommit(backend: &mut Backend, text: &str, params: &[Datum]) -> Result<Output, SqlError> {
    reset_time(backend);
    let prepared = prepare(backend, text).await?;
    let output = run(backend, Nested { alone: true, ..Nested::new(&prepared, params, usize::MAX) }).await;
    finish(backend, output).await
}

/// Begins a transaction block in an idle backend.
pub async fn begin(backend: &mut Backend) -> Result<(), SqlError> {
    reset_time(backend);
    query(backend, "BEGIN", &[]).await.map(drop)
}

/// Commits the transaction if its work has succeeded, and aborts it otherwise.
pub async fn finish<T>(backend: &mut Backend, work: Result<T, SqlError>) -> Result<T, SqlError> {
    match work {
        Ok(value) => control::commit_transaction_boxed(backend, ClientRef::new(&mut NullClient)).await.map(|()| value),
        Err(error) => {
            let error = backend.with_type_names_in_error(&error).into_owned();
            backend.statement_failed();
            control::abort_transaction(backend, &mut NullClient);
            Err(error)
        }
    }
}

fn reset_time(backend: &mut Backend) {
    backend.end_pipeline();
    backend.record_statement_time();
}

async fn run(backend: &mut Backend, nested: Nested<'_>) -> Result<Output, SqlError> {
    let mut frame = Frame::default();
    let done = run_nested(backend, nested, &mut frame).await;
    defer_frame_messages(backend, &mut frame);
    done?;
    let types = frame.result.columns.map(|columns| columns.iter().map(|column| column.ty.id).collect());
    Ok(Output { rows: frame.result.rows, count: frame.result.count, types })
}
