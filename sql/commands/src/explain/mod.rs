//! EXPLAIN. Shows the executor, the indexes and the row estimates. ANALYZE adds actual rows and time.

pub(crate) mod estimate;
pub(crate) mod format;

use std::rc::Rc;
use std::sync::Arc;
use std::time::Instant;

use cairn_sql_binder::partition_pushdown::with_pushed_conditions;
use cairn_sql_binder::plan_tree::{Measurement, PlanNode, PlanTree, Property};
use cairn_sql_binder::remote::explained_text;
use cairn_sql_binder::tree::{OutputColumn, Statement};
use cairn_sql_binder::utility::Utility;
use cairn_sql_exec::backend::Backend;
use cairn_sql_exec::client::{Client, Formats, NullClient, Severity};
use cairn_sql_exec::client_ref::ClientRef;
use cairn_sql_exec::command_name::command_name;
use cairn_sql_exec::execute::modify;
use cairn_sql_exec::execute::select::{self, Route};
use cairn_sql_exec::execute::sinks;
use cairn_sql_exec::execute::stages;
use cairn_sql_exec::execute::statements::{Completed, ResultOptions};
use cairn_sql_exec::failure::Failure;
use cairn_sql_exec::layers::BoxFuture;
use cairn_sql_exec::plan::prepared::Prepared;
use cairn_sql_exec::plan::{prepare, variants};
use cairn_sql_exec::transaction::locks;
use cairn_sql_exec::transaction::partition_locks::lock_before_distributed_snapshot;
use cairn_sql_parser::grammar::{ExplainOptions, parse_explain_options};
use cairn_sql_short::ShortPlan;
use cairn_sql_types::{Datum, SqlError, SqlState};

use crate::explain::format::Report;

/// The plan of the explained statement.
enum Plan {
    Short(Rc<ShortPlan>),
    Analytics(Box<PlanTree>),
    /// The lines that describe where a distributed statement runs.
    Distributed(Vec<String>),
}

/// Executes EXPLAIN and sends the plan to the client.
pub async fn run_explain(
    backend: &mut Backend,
    prepared: &Rc<Prepared>,
    params: &[Datum],
    options: ResultOptions<'_>,
    deadline: Option<Instant>,
    client: &mut impl Client,
) -> Result<Completed, Failure> {
    run_explain_future(backend, prepared, params, options, deadline, &mut ClientRef::new(client)).await
}

#[inline(never)]
fn run_explain_future<'a>(
    backend: &'a mut Backend,
    prepared: &'a Rc<Prepared>,
    params: &'a [Datum],
    options: ResultOptions<'a>,
    deadline: Option<Instant>,
    client: &'a mut ClientRef<'_>,
) -> BoxFuture<'a, Result<Completed, Failure>> {
    Box::pin(async move {
        backend.ensure_transaction(None)?;
        backend.begin_statement()?;
        let prepared = locks::lock_statement_tables(backend, prepared.clone(), deadline).await?;
        lock_before_distributed_snapshot(backend, &prepared, params, deadline).await?;
        backend.remote.begin_distributed_read(backend, &prepared, options.alone, deadline).await?;
        let Some(Statement::Utility(utility)) = prepared.statement() else { unreachable!("called for EXPLAIN") };
        let Utility::Explain { analyze, verbose, format, costs, statement } = &**utility else {
            unreachable!("called for EXPLAIN")
        };
        if *analyze && prepared.tables().iter().any(|used| used.write || used.locked) {
            backend.check_tables_writable(command_name(statement), prepared.tables())?;
        }
        let mut inner = explained_statement(&prepared, statement)?;
        inner.measured = analyze.then(Arc::default);
        let (inner, began) = (Rc::new(inner), Instant::now());
        let is_remote = backend.accesses_remote_tables(&inner) && !matches!(**statement, Statement::Ddl(_));
        let plan = match is_remote {
            true => Plan::Distributed(backend.remote.explain_distributed(backend, &inner, params, deadline).await?),
            false => local_plan(backend, &inner, params, *analyze, deadline).await?,
        };
        let planning = began.elapsed().as_secs_f64() * 1e3;
        let writes = inner.tables().iter().any(|used| used.write) && !matches!(**statement, Statement::Ddl(_));
        let may_reach_shards = is_remote || writes && backend.remote.has_cross_shard_constraints(backend);
        let count = match *analyze {
            false => None,
            true if may_reach_shards || modify::fires_triggers(backend, &inner) => {
                Some(run_discarding_output(backend, inner.clone(), params).await?)
            }
            true => Some(run_explained(backend, &inner, params, deadline).await?),
        };
        let millis = began.elapsed().as_secs_f64() * 1e3 - planning;
        let (mut tree, details) = describe(plan, &inner, *verbose);
        let totals = count.map(|rows| Measurement { loops: 1, rows, first_ms: millis, total_ms: millis });
        tree.root.actual = tree.root.actual.or(totals);
        // Distributed plans have no estimates.
        if *costs && !is_remote {
            add_estimates(&mut tree.root, backend, &inner, params);
        }
        resolve_type_names(&mut tree.root, backend);
        let ExplainOptions { timing, summary, ineffective, .. } = parse_explain_options(prepared.text_as_bound())?;
        for option in ineffective {
            let message = format!("EXPLAIN option {option} has no effect in Cairn");
            client.notice(Severity::Notice, &SqlError::new(SqlState::SUCCESSFUL_COMPLETION, message));
        }
        let execution = analyze.then_some(millis);
        let lines = Report { tree, details, costs: *costs, timing, summary, planning, execution }.format(*format);
        let rows: Vec<Vec<Datum>> = lines.iter().map(|line| vec![Datum::text(backend.with_type_names(line))]).collect();
        let columns: Vec<OutputColumn> = prepared.columns().unwrap_or(&[]).to_vec();
        sinks::send_utility_rows(backend, &columns, &rows, options, client)?;
        Ok(Completed::tag("EXPLAIN"))
    })
}

/// Returns the tree of a plan, or of the analytical query that has run instead, and any further lines.
fn describe(plan: Plan, prepared: &Prepared, verbose: bool) -> (PlanTree, Vec<String>) {
    match (prepared.measured.as_ref().and_then(|measured| measured.tree()), plan) {
        (Some(measured), _) => (measured, Vec::new()),
        (None, Plan::Short(plan)) => (plan.tree(verbose), Vec::new()),
        (None, Plan::Analytics(tree)) => (*tree, Vec::new()),
        (None, Plan::Distributed(lines)) => {
            let mut lines = lines.into_iter();
            let root = PlanNode::new(lines.next().unwrap_or_else(|| "Result".to_owned()));
            (PlanTree { root, summary: Vec::new() }, lines.collect())
        }
    }
}

/// Replaces the references to user-defined objects with their names, before a format quotes them.
fn resolve_type_names(node: &mut PlanNode, backend: &Backend) {
    for (_, property) in &mut node.properties {
        let texts = match property {
            Property::Text(text) => std::slice::from_mut(text),
            Property::List(texts) => texts.as_mut_slice(),
        };
        for text in texts {
            *text = backend.with_type_names(text).into_owned();
        }
    }
    for child in &mut node.children {
        resolve_type_names(child, backend);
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

/// Completes the estimates, and gives the root the rows and the width of the statement's result.
fn add_estimates(root: &mut PlanNode, backend: &Backend, prepared: &Prepared, params: &[Datum]) {
    estimate::complete(root, backend);
    let short = || variants::plan_for(backend, prepared, Some(params), false).ok()?.tree(false).root.estimate;
    let rows = match prepared.columns() {
        Some(_) => short().map(|result| result.rows.round().max(1.0)),
        None => Some(0.0),
    };
    if let (Some(estimate), Some(rows)) = (&mut root.estimate, rows) {
        estimate.rows = rows;
    }
    root.width = estimate::width(prepared.columns().unwrap_or(&[]).iter().map(|column| column.ty));
}

/// Returns the plan that is expected to finish the statement. If it `runs`, returns the one with which it starts.
async fn local_plan(
    backend: &mut Backend,
    prepared: &Prepared,
    params: &[Datum],
    runs: bool,
    deadline: Option<Instant>,
) -> Result<Plan, Failure> {
    match prepared.statement() {
        Some(Statement::Query(_)) => match select::choose_executor_for(backend, prepared, Some(params))? {
            Route::Short(plan)
                if runs || select::needs_core(prepared, &plan) || !select::expects_escalation(backend, &plan) =>
            {
                Ok(Plan::Short(plan))
            }
            _ => analytics_plan(backend, prepared, deadline).await,
        },
        Some(Statement::Insert(_) | Statement::Update(_) | Statement::Delete(_) | Statement::Merge(_)) => {
            Ok(Plan::Short(match modify::choose_write_plan_for(backend, prepared, Some(params))? {
                (plan, true) if !runs && select::expects_escalation(backend, &plan) => {
                    prepare::write_plan(backend, prepared, true)?
                }
                (plan, _) => plan,
            }))
        }
        _ => Err(SqlError::unsupported("EXPLAIN of this statement").into()),
    }
}

async fn analytics_plan(
    backend: &mut Backend,
    prepared: &Prepared,
    deadline: Option<Instant>,
) -> Result<Plan, Failure> {
    let query = prepared.query().ok_or_else(|| SqlError::internal("no query to explain"))?;
    let core = backend.core.clone();
    let planning = core.analytics.prepare(Arc::new(with_pushed_conditions(query)), prepared.params().to_vec());
    match backend.interruptible(deadline, planning).await? {
        Ok(planned) => Ok(Plan::Analytics(Box::new(planned.tree()))),
        Err(refusal) => Ok(Plan::Short(select::fallback_plan(backend, prepared, refusal)?)),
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
    let (plan, _) = modify::choose_write_plan_for(backend, prepared, Some(params))?;
    Ok(modify::collect_write(backend, &plan, prepared, params, None, deadline).await?.count)
}
