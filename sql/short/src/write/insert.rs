//! Execution of INSERT.

use cairn_sql_types::{Datum, SqlError};

use super::conflict::{Conflicts, Outcome};
use super::rows::Writer;
use super::turns::{Clock, Input, Turns};
use super::update::Output;
use crate::api::{Done, ExecContext, Flow, RowSink, Stop};
use crate::eval::{Code, Frame, Source, SubqueryResults};
use crate::exec::{Run, bytes_of, rows as query_rows, subs as run_subs};
use crate::plan::{InsertPlan, InsertRows};
use crate::scratch::WriteBuffers;

/// Runs INSERT.
pub(crate) fn insert(
    plan: &InsertPlan,
    context: &mut ExecContext<'_>,
    rows: &[Vec<Datum>],
    sink: &mut dyn RowSink,
) -> Result<Done, Stop> {
    let mut buffers = std::mem::take(&mut context.scratch.write);
    let result = insert_with(plan, context, rows, sink, &mut buffers);
    context.scratch.write = buffers;
    result
}

fn insert_with(
    plan: &InsertPlan,
    context: &mut ExecContext<'_>,
    rows: &[Vec<Datum>],
    sink: &mut dyn RowSink,
    buffers: &mut WriteBuffers,
) -> Result<Done, Stop> {
    let values = match &plan.rows {
        InsertRows::Values(values) if context.limits.rows_per_turn.is_none_or(|rows| values.len() <= rows) => values,
        _ => return insert_many(plan, context, rows, sink, buffers),
    };
    let subs = run_subs(&plan.subs, context)?;
    let mut insert = Insert {
        plan,
        subs: &subs,
        writer: Writer::new(context, &plan.schema),
        conflicts: Conflicts::default(),
        out: Output { sink, wants: !plan.returning.is_empty(), done: Done::default() },
    };
    for row in values {
        insert.computed(row, buffers)?;
    }
    insert.writer.process_events(buffers)?;
    Ok(insert.out.done)
}

/// Inserts any number of rows, in turns.
fn insert_many(
    plan: &InsertPlan,
    context: &mut ExecContext<'_>,
    rows: &[Vec<Datum>],
    sink: &mut dyn RowSink,
    buffers: &mut WriteBuffers,
) -> Result<Done, Stop> {
    let rows_per_turn = context.limits.rows_per_turn;
    let mut turns = match Turns::take(context) {
        Some(turns) => turns,
        None => {
            let subs = run_subs(&plan.subs, context)?;
            // Read all rows of the query before the first write, because it may read the target table.
            let input = match &plan.rows {
                InsertRows::Query(query) => Input::Rows(select(query, context)?),
                _ => Input::Given,
            };
            Turns::new(subs, input, rows_per_turn.is_some())
        }
    };
    let done = insert_turn(plan, context, rows, sink, buffers, (&mut turns, rows_per_turn));
    turns.put_aside(&done, context);
    done
}

fn insert_turn(
    plan: &InsertPlan,
    context: &mut ExecContext<'_>,
    given: &[Vec<Datum>],
    sink: &mut dyn RowSink,
    buffers: &mut WriteBuffers,
    (turns, rows_per_turn): (&mut Turns, Option<usize>),
) -> Result<Done, Stop> {
    let rows = match (&turns.input, &plan.rows) {
        (_, InsertRows::Values(values)) => Rows::Computed(values),
        (Input::Rows(rows), _) => Rows::Known(rows),
        (Input::Given | Input::Search(_) | Input::Keys(_), _) => Rows::Known(given),
    };
    let count = rows.len();
    let range = turns.range(count, rows_per_turn);
    let mut upto = range.end;
    let clock = Clock::start(&context.limits);
    let conflicts = Conflicts { touched: std::mem::take(&mut turns.met) };
    let mut insert = Insert {
        plan,
        subs: &turns.subs,
        writer: Writer::new(context, &plan.schema),
        conflicts,
        out: Output { sink, wants: !plan.returning.is_empty(), done: turns.done },
    };
    insert.writer.events = std::mem::take(&mut turns.events);
    let mut written = Ok(());
    for at in range {
        written = match rows {
            Rows::Known(rows) => insert.known(&rows[at], buffers),
            Rows::Computed(rows) => insert.computed(&rows[at], buffers),
        };
        if written.is_err() {
            break;
        }
        if clock.is_over() {
            upto = at + 1;
            break;
        }
    }
    if written.is_ok() && upto == count {
        let settled = insert.writer.process_events_from(turns.settled.clone(), buffers, &|| clock.is_over());
        written = settled.map(|settled| turns.settled = settled);
    }
    let Insert { writer, conflicts, out, .. } = insert;
    (turns.events, turns.met, turns.done) = (writer.events, conflicts.touched, out.done);
    written.and_then(|()| turns.end(upto, count)).map(|()| turns.done)
}

fn select(query: &crate::plan::QueryPlan, context: &mut ExecContext<'_>) -> Result<Vec<Vec<Datum>>, Stop> {
    let mut buffers = std::mem::take(&mut context.scratch.steps);
    let run = Run::new(context, context.limits.parts_escalate);
    let mut selected = Vec::new();
    let result = query_rows(query, &run, &mut buffers, &mut |row| {
        let values = row.to_datums()?;
        run.hold(bytes_of(&values))?;
        selected.push(values);
        Ok(Flow::More)
    });
    context.scratch.steps = buffers;
    result.map(|()| selected)
}

/// The rows of an INSERT.
#[derive(Clone, Copy)]
enum Rows<'a> {
    Known(&'a [Vec<Datum>]),
    /// The expressions of VALUES.
    Computed(&'a [Box<[Code]>]),
}

impl Rows<'_> {
    fn len(self) -> usize {
        match self {
            Rows::Known(rows) => rows.len(),
            Rows::Computed(rows) => rows.len(),
        }
    }
}

struct Insert<'a, 's> {
    plan: &'a InsertPlan,
    subs: &'a SubqueryResults,
    writer: Writer<'a>,
    conflicts: Conflicts,
    out: Output<'s>,
}

impl Insert<'_, '_> {
    fn known(&mut self, row: &[Datum], buffers: &mut WriteBuffers) -> Result<(), Stop> {
        if row.len() < self.plan.columns.len() {
            return Err(SqlError::internal("input row has too few values").into());
        }
        self.begin(buffers)?;
        for (column, value) in self.plan.columns.iter().zip(row) {
            buffers.values[*column] = value.clone();
        }
        self.one(buffers)
    }

    fn computed(&mut self, row: &[Code], buffers: &mut WriteBuffers) -> Result<(), Stop> {
        self.begin(buffers)?;
        let frame = Frame::new(self.writer.context, self.writer.params, Some(self.subs));
        for (column, value) in self.plan.columns.iter().zip(row) {
            buffers.values[*column] = value.eval(&frame)?;
        }
        self.one(buffers)
    }

    /// Initializes `buffers.values` with NULLs and defaults.
    fn begin(&self, buffers: &mut WriteBuffers) -> Result<(), SqlError> {
        buffers.values.clear();
        buffers.values.resize(self.writer.shape(0).table.columns.len(), Datum::Null);
        let frame = Frame::new(self.writer.context, self.writer.params, Some(self.subs));
        for (column, default) in &self.plan.defaults {
            buffers.values[*column] = default.eval(&frame)?;
        }
        Ok(())
    }

    /// Inserts the row in `buffers.values`, or applies ON CONFLICT.
    fn one(&mut self, buffers: &mut WriteBuffers) -> Result<(), Stop> {
        let mut values = std::mem::take(&mut buffers.values);
        let generated = self.writer.generate(0, &mut values);
        let result = generated.map_err(Stop::from).and_then(|()| self.insert(&values, buffers));
        buffers.values = values;
        result
    }

    fn insert(&mut self, values: &[Datum], buffers: &mut WriteBuffers) -> Result<(), Stop> {
        let Insert { plan, subs, writer, conflicts, out } = self;
        let not_null = writer.schema.tables[0].not_null.iter().copied();
        writer.constraints(0, not_null, &plan.checks, Source::Values(values))?;
        let outcome = match &plan.conflict {
            None => Outcome::Free,
            Some(conflict) => conflicts.resolve(conflict, &plan.checks, writer, values, subs, buffers)?,
        };
        match outcome {
            Outcome::Skipped => return Ok(()),
            Outcome::Updated => {}
            Outcome::Free => {
                writer.insert_row(0, values, buffers)?;
                if plan.conflict.is_some() {
                    conflicts.touched(&buffers.key);
                }
            }
        }
        out.done.rows += 1;
        let shape = writer.shape(0);
        let xmax = [Datum::Oid(u32::from(outcome == Outcome::Updated))];
        let written = Source::Row { layout: &shape.layout, key: &buffers.key, row: &buffers.new };
        let sources = [written, Source::Values(&xmax)];
        let frame = Frame::new(writer.context, writer.params, Some(subs)).with_sources(&sources);
        out.row(&plan.returning, frame)
    }
}
