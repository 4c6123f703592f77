//! EXPLAIN. Shows the executor, the indexes and the row estimates. ANALYZE adds actual rows and time, per operator for
//! analytical queries.

pub(crate) mod estimate;
pub(crate) mod format;
pub(crate) mod tree;

use std::rc::Rc;
use std::sync::Arc;
use std::time::Instant;

use cairn_sql_analytics::{Actual, Measured as Operators};
use cairn_sql_binder::remote::explained_text;
use cairn_sql_binder::tree::{Body, Expr, InsertSource, OutputColumn, Query, Statement};
use cairn_sql_binder::utility::{ExplainFormat, Utility};
use cairn_sql_catalog::schema::Table;
use cairn_sql_exec::backend::Backend;
use cairn_sql_exec::client::{Client, Formats, NullClient};
use cairn_sql_exec::client_ref::ClientRef;
use cairn_sql_exec::command_name::command_name;
use cairn_sql_exec::execute::modify;
use cairn_sql_exec::execute::select::{self, Route};
use cairn_sql_exec::execute::sinks;
use cairn_sql_exec::execute::stages;
use cairn_sql_exec::execute::statements::{Completed, ResultOptions};
use cairn_sql_exec::failure::Failure;
use cairn_sql_exec::plan::prepared::Prepared;
use cairn_sql_exec::transaction::locks;
use cairn_sql_types::{Datum, SqlError};

use crate::explain::estimate::{Estimate, EstimateInputs, Estimates, TableEstimate, estimates, width};
use crate::explain::format::{Measured, format_plan};

/// Executes EXPLAIN and sends the plan to the client.
pub async fn run_explain(
    backend: &mut Backend,
    prepared: &Rc<Prepared>,
    params: &[Datum],
    options: ResultOptions<'_>,
    deadline: Option<Instant>,
    client: &mut impl Client,
) -> Result<Completed, Failure> {
    backend.ensure_transaction(None)?;
    backend.begin_statement()?;
    let prepared = locks::lock_statement_tables(backend, prepared.clone(), deadline).await?;
    backend.remote.begin_distributed_read(backend, &prepared, options.alone, deadline).await?;
    let Some(Statement::Utility(utility)) = prepared.statement() else { unreachable!("called for EXPLAIN") };
    let Utility::Explain { analyze, format, costs, statement, .. } = &**utility else {
        unreachable!("called for EXPLAIN")
    };
    if *analyze && prepared.tables().iter().any(|used| used.write || used.locked) {
        backend.check_tables_writable(command_name(statement), prepared.tables())?;
    }
    let mut inner = explained_statement(&prepared, statement)?;
    let operators = Arc::<Operators>::default();
    inner.measured = analyze.then(|| operators.clone());
    let inner = Rc::new(inner);
    let is_remote = backend.accesses_remote_tables(&inner) && !matches!(**statement, Statement::Ddl(_));
    let mut lines = match is_remote {
        true => backend.remote.explain_distributed(backend, &inner, params, deadline).await?,
        false => plan_lines(backend, &inner, deadline).await?,
    };
    let mut measured = None;
    if *analyze {
        let began = Instant::now();
        let rows = match is_remote || modify::fires_triggers(backend, &inner) {
            true => run_discarding_output(backend, inner.clone(), params).await?,
            false => run_explained(backend, &inner, params, deadline).await?,
        };
        let millis = began.elapsed().as_secs_f64() * 1e3;
        let ran = operators.lines();
        let nodes = match ran.is_empty() {
            true => vec![(0, Actual { loops: 1, rows, first_ms: millis, total_ms: millis })],
            false => ran.iter().enumerate().filter_map(|(line, ran)| Some((line, ran.actual?))).collect(),
        };
        if !ran.is_empty() {
            lines = ran.into_iter().map(|line| line.text).collect();
        }
        measured = Some(Measured { nodes, millis });
    }
    // Distributed plans have no estimates.
    let estimates = (*costs && !is_remote).then(|| estimates(&lines, &estimate_inputs(backend, &inner, params)));
    match format {
        ExplainFormat::Text => annotate(&mut lines, estimates.as_ref(), measured),
        format => lines = vec![format_plan(&lines, *format, estimates.as_ref(), measured.as_ref())],
    }
    let rows: Vec<Vec<Datum>> = lines.iter().map(|line| vec![Datum::text(backend.with_type_names(line))]).collect();
    let columns: Vec<OutputColumn> = prepared.columns().unwrap_or(&[]).to_vec();
    sinks::send_utility_rows(backend, &columns, &rows, options, client)?;
    Ok(Completed::tag("EXPLAIN"))
}

/// Appends PostgreSQL's cost and actual figures to each operator, and the execution time at the end.
fn annotate(lines: &mut Vec<String>, estimates: Option<&Estimates>, measured: Option<Measured>) {
    for (number, Estimate { startup, total, rows, width }) in estimates.into_iter().flatten() {
        lines[*number].push_str(&format!("  (cost={startup:.2}..{total:.2} rows={rows:.0} width={width})"));
    }
    if let Some(Measured { nodes, millis }) = measured {
        let space = if estimates.is_some() { " " } else { "  " };
        for (line, Actual { loops, rows, first_ms, total_ms }) in nodes {
            lines[line].push_str(&match loops {
                0 => format!("{space}(never executed)"),
                _ => format!("{space}(actual time={first_ms:.3}..{total_ms:.3} rows={rows} loops={loops})"),
            });
        }
        lines.push(format!("Execution Time: {millis:.3} ms"));
    }
}

/// Returns the explained statement as if it had been bound on its own.
fn explained_statement(prepared: &Prepared, statement: &Statement) -> Result<Prepared, SqlError> {
    let mut bound = prepared.bound.clone().ok_or_else(|| SqlError::internal("EXPLAIN was not bound"))?;
    bound.statement = statement.clone();
    bound.columns = statement.returned_columns().map(<[_]>::to_vec);
    Ok(Prepared::new(explained_text(prepared.text_as_bound())?.into(), Some(bound), prepared.catalog_version))
}

/// Runs a statement and discards its output. Returns the number of rows returned or changed.
async fn run_discarding_output(
    backend: &mut Backend,
    prepared: Rc<Prepared>,
    params: &[Datum],
) -> Result<u64, Failure> {
    let options = ResultOptions { formats: &Formats::default(), rows_max: None, describe: false, alone: false };
    let Completed::Tag(tag) =
        backend.dispatcher.run_statement(backend, prepared, params, options, ClientRef::new(&mut NullClient)).await?
    else {
        return Ok(0);
    };
    Ok(tag.parts().1.unwrap_or(0))
}

/// Collects the inputs of the estimates.
fn estimate_inputs(backend: &Backend, prepared: &Prepared, params: &[Datum]) -> EstimateInputs {
    let catalog = backend.catalog();
    let rows = |table: &Table| {
        let engine = backend.core.engines.get(table.space.engine());
        engine.map_or(0, |engine| engine.stats(Some(table.space)).rows)
    };
    let tables = prepared.tables().iter().filter_map(|used| catalog.table(used.table));
    let number = |expr: &Expr| match expr {
        Expr::Const(Datum::Int8(rows), _) => Some(*rows as f64),
        Expr::Param(number, _) => match params.get(*number) {
            Some(Datum::Int8(rows)) => Some(*rows as f64),
            _ => None,
        },
        _ => None,
    };
    let of_query = |query: &Query| {
        let values = match &query.body {
            Body::Values(rows) => Some(rows.len() as f64),
            _ => None,
        };
        (query.limit.as_ref().and_then(number), values)
    };
    let (limit, values) = match prepared.statement() {
        Some(Statement::Query(query)) => of_query(query),
        Some(Statement::Insert(insert)) => match &insert.source {
            InsertSource::Query(query) => of_query(query),
            InsertSource::Values(rows) => (None, Some(rows.len() as f64)),
        },
        _ => (None, None),
    };
    EstimateInputs {
        tables: tables.map(|table| TableEstimate::new(table, rows(table))).collect(),
        limit,
        values,
        width: prepared.columns().map(|columns| width(columns.iter().map(|column| column.ty))),
    }
}

async fn plan_lines(
    backend: &mut Backend,
    prepared: &Prepared,
    deadline: Option<Instant>,
) -> Result<Vec<String>, Failure> {
    match prepared.statement() {
        Some(Statement::Query(_)) => match select::choose_executor(backend, prepared)? {
            Route::Short(plan) => Ok(plan.explain()),
            Route::Analytics => analytics_lines(backend, prepared, deadline).await,
        },
        Some(Statement::Insert(_) | Statement::Update(_) | Statement::Delete(_) | Statement::Merge(_)) => {
            Ok(modify::choose_write_plan(backend, prepared)?.0.explain())
        }
        _ => Err(SqlError::unsupported("EXPLAIN of this statement").into()),
    }
}

async fn analytics_lines(
    backend: &mut Backend,
    prepared: &Prepared,
    deadline: Option<Instant>,
) -> Result<Vec<String>, Failure> {
    let query = prepared.query().ok_or_else(|| SqlError::internal("no query to explain"))?;
    let core = backend.core.clone();
    let planning = core.analytics.prepare(std::sync::Arc::new(query.clone()), prepared.params().to_vec());
    match backend.interruptible(deadline, planning).await? {
        Ok(planned) => Ok(core.analytics.explain(&planned)),
        Err(refusal) => Ok(select::fallback_plan(backend, prepared, refusal)?.explain()),
    }
}

async fn run_explained(
    backend: &mut Backend,
    prepared: &Rc<Prepared>,
    params: &[Datum],
    deadline: Option<Instant>,
) -> Result<u64, Failure> {
    let prepared = &match prepared.is_staged() {
        true => Box::pin(stages::run_stages_and_locks(backend, prepared.clone(), params, deadline)).await?,
        false => prepared.clone(),
    };
    if prepared.query().is_some() {
        return Ok(select::collect_query(backend, prepared, params, deadline).await?.rows.len() as u64);
    }
    let (plan, _) = modify::choose_write_plan(backend, prepared)?;
    Ok(modify::collect_write(backend, &plan, prepared, params, None, deadline).await?.count)
}
