//! Execution of queries without row locks, as nested loops.

use cairn_sql_types::SqlError;

use super::output::{Output, Window};
use super::run::{RowFn, Run, Sources};
use super::{aggregate, locked};
use crate::api::{Cells, Done, ExecContext, Flow, RowSink, RowView, Stop};
use crate::eval::{Code, Frame, Source, SubqueryResults};
use crate::plan::{QueryPlan, Step, StepKind, TABLES_MAX};
use crate::scratch::StepBuffers;

/// Runs a top-level query.
pub(super) fn run(plan: &QueryPlan, context: &mut ExecContext<'_>, sink: &mut dyn RowSink) -> Result<Done, Stop> {
    let subs = locked::subs(&plan.subs, context)?;
    let mut buffers = std::mem::take(&mut context.scratch.steps);
    // A query whose subqueries took row locks cannot escalate to the analytics executor.
    let run = Run::new(context, !plan.subs.iter().any(|sub| sub.plan.locks.is_some()));
    let mut count = 0;
    let result = rows_with(plan, &run, &subs, &mut buffers, &mut |row| {
        count += 1;
        Ok(sink.row(row)?)
    });
    context.scratch.steps = buffers;
    result.map(|()| Done { rows: count })
}

/// A callback that receives each result row.
pub(crate) type ViewFn<'f> = dyn FnMut(&RowView<'_>) -> Result<Flow, Stop> + 'f;

/// Runs a query and its subqueries, and calls `f` for every result row.
pub(crate) fn rows(
    plan: &QueryPlan,
    run: &Run<'_>,
    buffers: &mut [StepBuffers; TABLES_MAX],
    f: &mut ViewFn<'_>,
) -> Result<(), Stop> {
    rows_with(plan, run, &run.subs(&plan.subs)?, buffers, f)
}

/// Like [`rows`], with the subquery results already computed.
fn rows_with(
    plan: &QueryPlan,
    run: &Run<'_>,
    subs: &SubqueryResults,
    buffers: &mut [StepBuffers; TABLES_MAX],
    f: &mut ViewFn<'_>,
) -> Result<(), Stop> {
    let Some(late) = &plan.late else { return ordered_rows(plan, run, subs, buffers, f) };
    ordered_rows(plan, run, subs, buffers, &mut |row| {
        let values = row.to_datums()?;
        let sources = [Source::Values(&values)];
        f(&RowView { cells: Cells::Computed { targets: late, frame: run.frame(subs).with_sources(&sources) } })
    })
}

/// Produces the rows after ORDER BY and LIMIT, before the plan's `late` projection.
fn ordered_rows(
    plan: &QueryPlan,
    run: &Run<'_>,
    subs: &SubqueryResults,
    buffers: &mut [StepBuffers; TABLES_MAX],
    f: &mut ViewFn<'_>,
) -> Result<(), Stop> {
    let frame = run.frame(subs);
    let window = Window::of(plan, &frame)?;
    if window.is_empty() {
        return Ok(());
    }
    let mut output = Output::new(plan, run, window, f);
    match (&plan.values, &plan.grouping) {
        (Some(rows), _) => {
            for row in rows {
                if output.take(row, &frame)? == Flow::Enough {
                    break;
                }
            }
        }
        (None, Some(grouping)) => {
            for group in aggregate::run(grouping, run, |each| from_rows(plan, run, buffers, &frame, each))? {
                let frame = Frame { group: &group, ..frame };
                let stays = plan.having.as_ref().map_or(Ok(true), |having| having.test(&frame))?;
                if stays && output.take(&plan.targets, &frame)? == Flow::Enough {
                    break;
                }
            }
        }
        (None, None) => from_rows(plan, run, buffers, &frame, &mut |frame| output.take(&plan.targets, frame))?,
    }
    output.finish()
}

/// Calls `f` for every joined row that passes the filters.
pub(crate) fn from_rows(
    plan: &QueryPlan,
    run: &Run<'_>,
    buffers: &mut [StepBuffers; TABLES_MAX],
    frame: &Frame<'_>,
    f: &mut RowFn<'_>,
) -> Result<(), Stop> {
    if let Some(listed) = &plan.listed {
        for row in frame.context.host.session_rows(listed.relation.name) {
            let sources = [Source::Values(&row)];
            let seen = frame.with_sources(&sources);
            if holds(&plan.one_time_filters, &seen)? && f(&seen)? == Flow::Enough {
                break;
            }
        }
        return Ok(());
    }
    if !holds(&plan.one_time_filters, frame)? {
        return Ok(());
    }
    let mut rows = || step(run, &plan.steps, 0, buffers, frame, [Source::Empty; TABLES_MAX], f).map(drop);
    match run.escalates && plan.looks_up() {
        true => run.collecting_misses(rows),
        false => rows(),
    }
}

/// Runs one level of the nested loops.
fn step(
    run: &Run<'_>,
    steps: &[Step],
    at: usize,
    buffers: &mut [StepBuffers],
    frame: &Frame<'_>,
    sources: Sources<'_>,
    f: &mut RowFn<'_>,
) -> Result<Flow, Stop> {
    let outer = frame.with_sources(&sources[..at]);
    let Some(step_plan) = steps.get(at) else { return f(&outer) };
    let Some((own, rest)) = buffers.split_first_mut() else {
        return Err(SqlError::internal("too many tables for the scan buffers").into());
    };
    let mut matched = false;
    let flow = run.each_row(&step_plan.access, &step_plan.shape, &outer, own, &mut |source| {
        let mut inner: Sources<'_> = sources;
        inner[at] = source;
        let seen = frame.with_sources(&inner[..=at]);
        if !holds(&step_plan.matches, &seen)? {
            return Ok(Flow::More);
        }
        matched = true;
        match holds(&step_plan.filter, &seen)? {
            true => step(run, steps, at + 1, rest, frame, inner, f),
            false => Ok(Flow::More),
        }
    })?;
    if matched || flow == Flow::Enough || step_plan.kind == StepKind::Inner {
        return Ok(flow);
    }
    let alone = frame.with_sources(&sources[..=at]);
    match holds(&step_plan.filter, &alone)? {
        true => step(run, steps, at + 1, rest, frame, sources, f),
        false => Ok(Flow::More),
    }
}

/// Returns whether all conditions are true.
pub(crate) fn holds(conditions: &[Code], frame: &Frame<'_>) -> Result<bool, SqlError> {
    for condition in conditions {
        if !condition.test(frame)? {
            return Ok(false);
        }
    }
    Ok(true)
}
