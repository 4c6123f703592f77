//! Common table expressions that are not inlined. A CTE is computed on demand into a buffer that all its scans share.

use cairn_sql_types::{Datum, SqlError};

use super::register::{RegisterId, bytes_of, version_of};
use super::sets::{KeyColumns, SeenRows, copy_values};
use super::{Context, Memory, Node, Operator};
use crate::api::Stop;

/// The plan of a CTE's buffer.
#[derive(Default)]
pub(crate) struct CtePlan {
    /// The query and its output register. `None` for the working table of a recursive CTE, which [`Recursive`] fills.
    pub(crate) query: Option<(Node, RegisterId)>,
    pub(crate) width: usize,
    /// The outer registers that the query reads. The buffer is discarded when one of them changes.
    pub(crate) depends: Box<[RegisterId]>,
    /// Whether it modifies data, so that it must run to its end.
    pub(crate) writes: bool,
    /// Whether any scan reads it.
    pub(crate) is_read: bool,
}

/// The state of a CTE in one execution.
#[derive(Default)]
pub(crate) struct CteState {
    /// The query, unless it has not started or is in use.
    query: Option<Box<dyn Operator>>,
    rows: Vec<Vec<Datum>>,
    is_complete: bool,
    /// The error that ended the query. A plan that is abandoned after an error leaves the buffer to another one.
    failure: Option<SqlError>,
    version: u64,
    memory: Memory,
}

/// Buffers one more row of a CTE. Returns `false` at its end.
fn pull(cte: usize, cx: &mut Context<'_, '_>) -> Result<bool, Stop> {
    if let Some(error) = &cx.state.ctes[cte].failure {
        return Err(error.clone().into());
    }
    let found = run_query(cte, cx);
    if let Err(Stop::Error(error)) = &found {
        cx.state.ctes[cte].failure = Some(error.clone());
    }
    found
}

fn run_query(cte: usize, cx: &mut Context<'_, '_>) -> Result<bool, Stop> {
    let plan = &cx.plan.ctes[cte];
    let (Some((node, output)), false) = (&plan.query, cx.state.ctes[cte].is_complete) else { return Ok(false) };
    let mut query = cx.state.ctes[cte].query.take().unwrap_or_else(|| node.start());
    let found = query.next(cx);
    cx.state.ctes[cte].query = Some(query);
    if !found? {
        cx.state.ctes[cte].is_complete = true;
        return Ok(false);
    }
    if plan.is_read {
        let row = cx.register(*output).values()[..plan.width].to_vec();
        let mut memory = std::mem::take(&mut cx.state.ctes[cte].memory);
        memory.charge(cx, bytes_of(&row))?;
        let state = &mut cx.state.ctes[cte];
        state.memory = memory;
        state.rows.push(row);
    }
    Ok(true)
}

/// Runs the data-modifying CTEs to their end. Like PostgreSQL, it starts with the last.
pub(super) fn finish_writes(cx: &mut Context<'_, '_>) -> Result<(), Stop> {
    for (cte, _) in cx.plan.ctes.iter().enumerate().rev().filter(|(_, plan)| plan.writes) {
        while pull(cte, cx)? {}
    }
    Ok(())
}

/// Reads a CTE or a working table.
pub(crate) struct CteScan {
    cte: usize,
    output: RegisterId,
    next: usize,
}

impl CteScan {
    pub(crate) fn plan(cte: usize, output: RegisterId) -> Node {
        Node::new(move || Self { cte, output, next: 0 })
    }
}

impl Operator for CteScan {
    fn next(&mut self, cx: &mut Context<'_, '_>) -> Result<bool, Stop> {
        let (plan, state) = (&cx.plan.ctes[self.cte], &mut cx.state.ctes[self.cte]);
        let version = version_of(&cx.state.registers, &plan.depends);
        if plan.query.is_some() && state.version != version {
            let mut query = state.query.take();
            query.iter_mut().for_each(|query| query.rewind());
            *state = CteState { query, version, ..CteState::default() };
        }
        if self.next < state.rows.len() {
            cx.work.count(1)?;
        } else if !pull(self.cte, cx)? {
            return Ok(false);
        }
        cx.state.registers[self.output].values_mut().extend_from_slice(&cx.state.ctes[self.cte].rows[self.next]);
        self.next += 1;
        Ok(true)
    }

    fn rewind(&mut self) {
        self.next = 0;
    }
}

/// The plan of a [`Recursive`].
pub(crate) struct RecursivePlan {
    /// The non-recursive and the recursive term, with their output registers.
    pub(crate) terms: [(Node, RegisterId); 2],
    /// The working table, and a register that changes with it.
    pub(crate) working: (usize, RegisterId),
    pub(crate) output: RegisterId,
    pub(crate) width: usize,
    /// For UNION without ALL, the columns.
    pub(crate) distinct: Option<KeyColumns>,
}

/// Evaluates a recursive CTE: the recursive term runs on the rows of the previous round until it returns none.
pub(crate) struct Recursive {
    plan: std::sync::Arc<RecursivePlan>,
    terms: [Box<dyn Operator>; 2],
    /// The running term.
    current: usize,
    /// The rows of the current round.
    rows: Vec<Vec<Datum>>,
    seen: SeenRows,
    memory: Memory,
}

impl Recursive {
    pub(crate) fn plan(plan: RecursivePlan) -> Node {
        let plan = std::sync::Arc::new(plan);
        Node::new(move || Self {
            terms: [plan.terms[0].0.start(), plan.terms[1].0.start()],
            plan: plan.clone(),
            current: 0,
            rows: Vec::new(),
            seen: SeenRows::default(),
            memory: Memory::default(),
        })
    }
}

impl Operator for Recursive {
    fn next(&mut self, cx: &mut Context<'_, '_>) -> Result<bool, Stop> {
        let RecursivePlan { terms, working, output, width, distinct } = &*self.plan;
        loop {
            if !self.terms[self.current].next(cx)? {
                if self.rows.is_empty() {
                    return Ok(false);
                }
                let table = &mut cx.state.ctes[working.0];
                (table.rows, table.memory) = (std::mem::take(&mut self.rows), std::mem::take(&mut self.memory));
                cx.register(working.1).clear();
                self.current = 1;
                self.terms[1].rewind();
                continue;
            }
            copy_values(terms[self.current].1, *output, *width, cx);
            if distinct.as_ref().map_or(Ok(true), |columns| self.seen.insert(columns, *output, cx))? {
                let row = cx.register(*output).values().to_vec();
                self.memory.charge(cx, bytes_of(&row))?;
                self.rows.push(row);
                return Ok(true);
            }
        }
    }

    fn rewind(&mut self) {
        self.terms[0].rewind();
        self.rows.clear();
        self.memory.release();
        (self.current, self.seen) = (0, SeenRows::default());
    }
}
