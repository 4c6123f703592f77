//! The Window operator. It buffers one partition of its sorted input and evaluates the calls that share a window.

use std::ops::Range;
use std::sync::Arc;

use cairn_sql_binder::tree::WindowCall;
use cairn_sql_eval::window::{Partition, evaluate};
use cairn_sql_types::{Datum, guard};

use super::register::{RegisterId, SavedRow};
use super::sort::{SortColumn, compare_rows};
use super::{Context, Memory, Node, Operator};
use crate::api::Stop;

/// The plan of a [`Window`].
pub(crate) struct WindowPlan {
    /// The registers that make up a row. The first has the columns that the other fields refer to.
    pub(crate) registers: Box<[RegisterId]>,
    pub(crate) output: RegisterId,
    pub(crate) spec: Arc<WindowSpec>,
}

/// A window and its calls, as positions in a row of computed inputs.
pub(crate) struct WindowSpec {
    pub(crate) partition: Vec<SortColumn>,
    pub(crate) order: Range<usize>,
    pub(crate) calls: Vec<WindowInputs>,
}

/// One call and the positions of its inputs.
pub(crate) struct WindowInputs {
    pub(crate) call: WindowCall,
    pub(crate) args: Range<usize>,
    pub(crate) filter: Option<usize>,
    /// The offsets of the frame's start and end.
    pub(crate) offsets: [Option<usize>; 2],
}

/// Adds the results of window calls to each input row.
pub(crate) struct Window {
    input: Box<dyn Operator>,
    plan: Arc<WindowPlan>,
    rows: Vec<SavedRow>,
    /// The results of each call so far, once the partition is complete.
    results: Option<Vec<Vec<Datum>>>,
    /// The next row to return.
    next: usize,
    /// The first row of the next partition, unless the input has ended.
    following: Option<SavedRow>,
    memory: Memory,
}

impl Window {
    pub(crate) fn plan(input: Node, plan: WindowPlan) -> Node {
        let plan = Arc::new(plan);
        Node::new(move || Self {
            input: input.start(),
            plan: plan.clone(),
            rows: Vec::new(),
            results: None,
            next: 0,
            following: None,
            memory: Memory::default(),
        })
    }

    fn read_partition(&mut self, cx: &mut Context<'_, '_>) -> Result<(), Stop> {
        while self.input.next(cx)? {
            let row = SavedRow::of(&cx.state.registers, &self.plan.registers);
            let differs = |first: &SavedRow| {
                compare_rows(&self.plan.spec.partition, first.first_values(), row.first_values()).is_ne()
            };
            if self.rows.first().is_some_and(differs) {
                self.following = Some(row);
                break;
            }
            self.memory.charge(cx, 2 * row.bytes())?;
            self.rows.push(row);
        }
        Ok(())
    }

    fn clear(&mut self) {
        self.rows.clear();
        (self.results, self.next, self.following) = (None, 0, None);
        self.memory.release();
    }
}

/// Evaluates one call over a partition that has at least one row.
fn evaluate_call(
    rows: &[SavedRow],
    order: Range<usize>,
    inputs: &WindowInputs,
    cx: &Context<'_, '_>,
) -> Result<Vec<Datum>, Stop> {
    let column = |at: usize| rows.iter().map(|row| row.first_values()[at].clone()).collect::<Vec<_>>();
    let (args, order): (Vec<_>, Vec<_>) = (inputs.args.clone().map(column).collect(), order.map(column).collect());
    let filter = inputs.filter.map(column);
    let [start_offset, end_offset] = inputs.offsets.map(|at| at.map(|at| &rows[0].first_values()[at]));
    let partition =
        Partition { len: rows.len(), args: &args, filter: filter.as_deref(), order: &order, start_offset, end_offset };
    let context = cx.exec.eval;
    // A whole partition may take longer than one function call.
    let limits = || guard::Limits { time_max: None, ..context.host.limits() };
    guard::run(limits, || evaluate(&inputs.call, &partition, context)).map_err(Stop::Error)
}

impl Operator for Window {
    fn next(&mut self, cx: &mut Context<'_, '_>) -> Result<bool, Stop> {
        while self.results.is_none() || self.next == self.rows.len() {
            if self.results.is_some() {
                let Some(first) = self.following.take() else { return Ok(false) };
                // The input continues from the registers as it left them.
                first.restore(&mut cx.state.registers, &self.plan.registers);
                self.clear();
                self.rows.push(first);
            }
            self.read_partition(cx)?;
            self.results = Some(Vec::new());
        }
        let (WindowPlan { registers, output, spec }, results) = (&*self.plan, self.results.get_or_insert_default());
        while let Some(inputs) = spec.calls.get(results.len()) {
            cx.work.count(self.rows.len() as u64)?;
            results.push(evaluate_call(&self.rows, spec.order.clone(), inputs, cx)?);
        }
        cx.work.count(1)?;
        self.rows[self.next].restore(&mut cx.state.registers, registers);
        cx.register(*output).values_mut().extend(results.iter().map(|column| column[self.next].clone()));
        self.next += 1;
        Ok(true)
    }

    fn rewind(&mut self) {
        self.input.rewind();
        self.clear();
    }
}
