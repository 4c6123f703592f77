//! Nested statements. They run through the statement pipeline, with a [`Frame`] in place of the client.

use std::rc::Rc;

use cairn_sql_binder::tree::Statement;
use cairn_sql_exec::backend::Backend;
use cairn_sql_exec::client::Formats;
use cairn_sql_exec::execute::on_demand::{Demand, replace_demand};
use cairn_sql_exec::execute::statements::{Completed, ResultOptions, is_plain_read};
use cairn_sql_exec::failure::Failure;
use cairn_sql_exec::pipeline::{self, StatementContext};
use cairn_sql_exec::plan::pool_bind;
use cairn_sql_exec::plan::prepared::Prepared;
use cairn_sql_exec::plan::revalidate::{self, params_of};
use cairn_sql_parser::position::strip;
use cairn_sql_types::Datum;

use crate::frame::Frame;

/// A nested statement.
pub(crate) struct Nested<'a> {
    pub(crate) prepared: &'a Rc<Prepared>,
    pub(crate) params: &'a [Datum],
    /// The number of rows to store.
    pub(crate) rows_max: usize,
    /// Whether all rows must be counted. Otherwise a query without side effects stops after a positive `rows_max`.
    pub(crate) counts_all: bool,
    /// The rows that a query must compute, unless that is all of them.
    pub(crate) demand: Option<Demand>,
    /// Whether the statement may end the transaction.
    pub(crate) alone: bool,
}

impl<'a> Nested<'a> {
    /// Returns a statement that runs to its end inside the caller's transaction.
    pub(crate) fn new(prepared: &'a Rc<Prepared>, params: &'a [Datum], rows_max: usize) -> Self {
        Self { prepared, params, rows_max, counts_all: true, demand: None, alone: false }
    }
}

/// Runs a statement. Errors lose their position, which refers to the nested statement and not to the client's text.
#[inline]
pub(crate) async fn run_nested(backend: &mut Backend, nested: Nested<'_>, frame: &mut Frame) -> Result<(), Failure> {
    let Nested { prepared, params, rows_max, counts_all, demand, alone } = nested;
    let (mut prepared, formats) = (prepared.clone(), Formats::default());
    let demand = demand.filter(|_| prepared.query().is_some());
    // Shards would lock all of their rows before the coordinator can stop them.
    if let Some(Demand::AtMost(rows)) = demand
        && prepared
            .query()
            .is_some_and(|query| !query.locking.is_empty() && query.limit.is_none() && query.offset.is_none())
        && backend.accesses_remote_tables(&prepared)
    {
        let (text, types) = (format!("{}\nLIMIT {rows}", prepared.text), params_of(&prepared));
        prepared = Box::pin(pool_bind::prepare_async(backend, &text, &types)).await.unwrap_or(prepared);
    }
    let stops =
        !counts_all && (1..usize::MAX).contains(&rows_max) && is_plain_read(&prepared) && !prepared.calls_on_core();
    // The columns of EXECUTE and FETCH are known only at run time.
    let describe = matches!(prepared.statement(), Some(Statement::Utility(_)));
    let mut options = ResultOptions { formats: &formats, rows_max: stops.then_some(rows_max as u64), describe, alone };
    let done = loop {
        frame.begin(rows_max);
        let outer = replace_demand(&mut backend.state, demand);
        let statement = StatementContext::new(backend, &prepared, params, options);
        let done = pipeline::run(backend, &statement, frame).await;
        replace_demand(&mut backend.state, outer);
        match done {
            Ok(done) => break done,
            Err(failure) if Box::pin(revalidate::is_invalidated_by_ddl(backend, &prepared, &failure)).await => {
                let types = params_of(&prepared);
                prepared = Box::pin(pool_bind::prepare_async(backend, &prepared.text, &types)).await.map_err(strip)?;
                options.describe = prepared.columns().is_some();
            }
            Err(Failure::Sql(error)) => return Err(strip(error).into()),
            Err(failure) => return Err(failure),
        }
    };
    frame.finish(&done);
    if let (Completed::Suspended(pending), Some(Demand::Batch(_))) = (done, demand) {
        frame.result.pending = Some(pending);
    }
    Ok(())
}
