//! The FunctionScan operator, for functions in FROM and set-returning calls in a select list.

use std::ops::Range;
use std::sync::Arc;

use cairn_sql_eval::Series;
use cairn_sql_types::kernel::{Body, EvalContext, Function};
use cairn_sql_types::{Datum, SqlError, guard, large};

use super::evaluator::{Evaluator, Expressions};
use super::register::{RegisterId, bytes_of};
use super::{Context, Memory, Node, Operator};
use crate::api::Stop;

/// The most elements that `unnest` expands on the core if the analytics executor could run the query.
const UNNESTED_ELEMENTS_MAX: usize = 16_384;

/// The plan of a [`FunctionScan`].
pub(crate) struct FunctionPlan {
    /// The arguments of all calls.
    pub(crate) args: Expressions,
    pub(crate) calls: Vec<SetCall>,
    pub(crate) ordinality: bool,
    pub(crate) output: RegisterId,
}

/// One call.
pub(crate) struct SetCall {
    /// The set-returning function. Without one, the only argument is a set of one row.
    pub(crate) function: Option<&'static Function>,
    pub(crate) args: Range<usize>,
    /// The number of output columns. If the function has more, they are combined into one record.
    pub(crate) width: usize,
}

/// Runs its calls in lockstep, padding shorter sets with NULL.
pub(crate) struct FunctionScan {
    plan: Arc<FunctionPlan>,
    args: Evaluator,
    /// The remaining rows of each call, once they have been made.
    sets: Option<Vec<Set>>,
    number: i64,
    memory: Memory,
}

enum Set {
    Rows(std::vec::IntoIter<Vec<Datum>>),
    Series(Series),
}

impl FunctionScan {
    pub(crate) fn plan(plan: FunctionPlan) -> Node {
        let plan = Arc::new(plan);
        Node::new(move || {
            let args = Evaluator::new(&plan.args);
            Self { plan: plan.clone(), args, sets: None, number: 0, memory: Memory::default() }
        })
    }

    fn call(&mut self, cx: &mut Context<'_, '_>) -> Result<Vec<Set>, Stop> {
        let args = std::mem::take(self.args.values(cx)?);
        // A call on a large value would block the core.
        let may_escalate = cx.exec.limits.parts_escalate && !self.plan.unnests_short_arrays(&args);
        if may_escalate && args.iter().any(Datum::is_large) {
            return Err(Stop::Slow);
        }
        let mut sets = Vec::with_capacity(self.plan.calls.len());
        for call in &self.plan.calls {
            let context = cx.exec.eval;
            let start = || call.start(&args[call.args.clone()], context);
            let set = match may_escalate {
                true => guard::attempt(start)
                    .map_err(|error| if large::is_offloaded(&error) { Stop::Slow } else { Stop::Error(error) })?,
                false => guard::run_repeatable(context.host, start).map_err(Stop::Error)?,
            };
            if let Set::Rows(rows) = &set {
                self.memory.charge(cx, rows.as_slice().iter().map(|row| bytes_of(row)).sum())?;
            }
            sets.push(set);
        }
        Ok(sets)
    }
}

impl FunctionPlan {
    /// Returns whether it only expands arrays, in about one time slice. Such an array is often a list of keys, whose
    /// lookups the analytics executor would replace by scans.
    fn unnests_short_arrays(&self, args: &[Datum]) -> bool {
        let elements = |arg: &Datum| if let Datum::Array(array) = arg { Some(array.elements.len()) } else { None };
        self.calls.iter().all(|call| call.function.is_some_and(|function| function.name == "unnest"))
            && args.iter().map(elements).sum::<Option<usize>>().is_some_and(|all| all <= UNNESTED_ELEMENTS_MAX)
    }
}

impl SetCall {
    fn start(&self, args: &[Datum], context: &EvalContext<'_>) -> Result<Set, SqlError> {
        let Some(function) = self.function else { return Ok(Set::Rows(vec![args.to_vec()].into_iter())) };
        let Body::Set(kernel, columns) = function.body else {
            return Err(SqlError::internal("function does not return a set"));
        };
        if function.strict && args.iter().any(Datum::is_null) {
            return Ok(Set::Rows(Vec::new().into_iter()));
        }
        if let Some(series) = Series::of(function, args) {
            return Ok(Set::Series(series));
        }
        let mut rows = kernel(context, args)?;
        if columns.len() > self.width {
            cairn_sql_types::functions::record::pack_rows(&mut rows, columns);
        }
        Ok(Set::Rows(rows.into_iter()))
    }
}

impl Operator for FunctionScan {
    fn next(&mut self, cx: &mut Context<'_, '_>) -> Result<bool, Stop> {
        if self.sets.is_none() {
            self.sets = Some(self.call(cx)?);
        }
        cx.work.count(1)?;
        let (context, output) = (cx.exec.eval, cx.state.registers[self.plan.output].values_mut());
        let mut has_row = false;
        for (call, set) in self.plan.calls.iter().zip(self.sets.iter_mut().flatten()) {
            let start = output.len();
            match set {
                Set::Rows(rows) => output.extend(rows.next().into_iter().flatten()),
                Set::Series(series) => series.next(context)?.into_iter().for_each(|value| output.push(value)),
            }
            has_row |= output.len() > start;
            if output.len() != start + call.width {
                output.resize(start + call.width, Datum::Null);
            }
        }
        self.number += 1;
        if self.plan.ordinality {
            output.push(Datum::Int8(self.number));
        }
        Ok(has_row)
    }

    fn rewind(&mut self) {
        (self.sets, self.number) = (None, 0);
        self.memory.release();
    }
}
