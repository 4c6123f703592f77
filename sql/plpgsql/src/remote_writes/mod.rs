//! Writes that involve remote tables and run triggers or routines between their rows. The executor cannot suspend a write
//! on another replica set, so the coordinator splits it into steps:
//!
//! ```text
//!   BEFORE STATEMENT   rows found, locked   [routines, BEFORE ROW, written] for each   AFTER ROW   AFTER STATEMENT
//! ```
//! A routine runs its own statements between the steps of the write, so each step is a separate statement of the
//! transaction. The rows are held in memory between steps. `rows` runs the loop, and `batching` decides whether it may
//! write all rows in one step.

mod actions;
mod batching;
mod rows;
mod steps;

use std::time::Instant;

use cairn_sql_catalog::schema::Table;
use cairn_sql_exec::backend::Backend;
use cairn_sql_exec::client::Client;
use cairn_sql_exec::command_name::command_name;
use cairn_sql_exec::execute::modify;
use cairn_sql_exec::execute::stages::{self, SavedStageView};
use cairn_sql_exec::execute::statements::{Completed, ResultOptions};
use cairn_sql_exec::execute::suspended::PendingRows;
use cairn_sql_exec::failure::Failure;
use cairn_sql_exec::plan::prepared::Prepared;
use cairn_sql_exec::transaction::control;
use cairn_sql_types::functions::quote_ident;
use cairn_sql_types::{Datum, SqlError, TypeId};

use crate::frame::{self, Frame};
use crate::sql;

/// The maximum number of parameters in a generated statement.
const PARAMETERS_MAX: usize = 60_000;

type Rows = Vec<Vec<Datum>>;

/// The statement that fires the triggers.
struct FiringStatement<'w> {
    statement: &'w Prepared,
    params: &'w [Datum],
    deadline: Option<Instant>,
    /// What its STABLE routines see, in every step.
    view: SavedStageView,
}

/// Runs a write in steps.
pub async fn write_with_triggers(
    backend: &mut Backend,
    prepared: &Prepared,
    params: &[Datum],
    options: ResultOptions<'_>,
    deadline: Option<Instant>,
    client: &mut impl Client,
) -> Result<Completed, Failure> {
    let statement = prepared.statement().ok_or_else(|| SqlError::internal("write statement is empty"))?;
    backend.check_tables_writable(command_name(statement), prepared.tables())?;
    options.describe_to(prepared, client);
    let mut frame = Frame::default();
    let implicit = control::enter_implicit_block(backend);
    let firing = FiringStatement { statement: prepared, params, deadline, view: stages::statement_view(backend) };
    let done = Box::pin(rows::write_statement(backend, &firing, statement, &mut frame)).await;
    control::leave_implicit_block(backend, implicit);
    frame.flush_messages(client);
    let rows = done?;
    modify::finish_write(
        backend,
        prepared,
        rows.len() as u64,
        PendingRows { rows: rows.into(), ..PendingRows::default() },
        options,
        deadline,
        client,
    )
    .await
}

/// Runs a write in steps, as a stage of a larger statement. Returns the RETURNING rows.
pub async fn stage_with_triggers(
    backend: &mut Backend,
    prepared: &Prepared,
    params: &[Datum],
    deadline: Option<Instant>,
) -> Result<Vec<Vec<Datum>>, Failure> {
    let statement = prepared.statement().ok_or_else(|| SqlError::internal("write statement is empty"))?;
    let mut frame = Frame::default();
    let implicit = control::enter_implicit_block(backend);
    let firing = FiringStatement { statement: prepared, params, deadline, view: stages::statement_view(backend) };
    let stage_view = stages::save_stage_view(backend);
    let done = Box::pin(rows::write_statement(backend, &firing, statement, &mut frame)).await;
    stages::restore_stage_view(backend, stage_view);
    control::leave_implicit_block(backend, implicit);
    frame::defer_frame_messages(backend, &mut frame);
    done
}

/// Inserts COPY rows into `columns` of a remote table. Returns the number of rows that the triggers did not skip.
pub async fn insert_with_triggers(
    backend: &mut Backend,
    table: &Table,
    columns: &[usize],
    rows: &[Vec<Datum>],
    deadline: Option<Instant>,
) -> Result<usize, Failure> {
    let names: Vec<String> = columns.iter().map(|at| quote_ident(&table.columns[*at].name)).collect();
    let types: Vec<TypeId> = columns.iter().map(|at| table.columns[*at].ty.id).collect();
    let insert = format!(
        "INSERT INTO {} ({}) OVERRIDING SYSTEM VALUE VALUES",
        backend.qualified_table_name(table),
        names.join(", ")
    );
    let mut frame = Frame::default();
    let implicit = control::enter_implicit_block(backend);
    let (mut done, mut written) = (Ok(()), 0);
    for rows in rows.chunks(PARAMETERS_MAX / columns.len().max(1)) {
        let places = |row: usize| {
            let places = (1..=columns.len()).map(|at| format!("${}", row * columns.len() + at));
            format!("({})", places.collect::<Vec<_>>().join(", "))
        };
        let text = format!("{insert} {}", (0..rows.len()).map(places).collect::<Vec<_>>().join(", "));
        let types: Vec<TypeId> = types.iter().copied().cycle().take(rows.len() * columns.len()).collect();
        let values: Vec<Datum> = rows.iter().flatten().cloned().collect();
        done = Box::pin(sql::run_nested_sql(backend, &text, &types, &values, 0, &mut frame)).await;
        written += frame.row_count();
        if done.is_ok() {
            done = backend.yield_and_check(deadline).await.map_err(Failure::from);
        }
        if done.is_err() {
            break;
        }
    }
    control::leave_implicit_block(backend, implicit);
    frame::defer_frame_messages(backend, &mut frame);
    done.map(|()| written)
}
