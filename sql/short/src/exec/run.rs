//! The state that all reads of a statement share: work counters, memory accounting and subquery execution.

use std::cell::{Cell, RefCell};
use std::time::Instant;

use cairn_sql_types::kernel::EvalContext;
use cairn_sql_types::{Datum, SqlError, SqlState};
use cairn_txn::{Shard, Txn};

use super::prefetch::Misses;
use crate::api::{ExecContext, Flow, Limits, Stop};
use crate::eval::{Frame, Source, SubPlan, SubqueryKind, SubqueryResult, SubqueryResults};
use crate::plan::TABLES_MAX;

/// Rows visited between two checks of the clock.
const ROWS_PER_CLOCK_CHECK: u64 = 32;

/// The read context of a statement.
pub(crate) struct Run<'a> {
    pub(crate) shard: &'a Shard,
    pub(crate) txn: &'a Txn,
    pub(crate) context: &'a EvalContext<'a>,
    pub(crate) params: &'a [Datum],
    pub(crate) limits: Limits,
    /// Whether the statement has no side effects, so that it can be abandoned and run in the analytics executor.
    pub(crate) escalates: bool,
    /// The collected misses. With `None`, the first row that is not in memory stops the attempt.
    pub(crate) misses: RefCell<Option<Misses>>,
    visited: Cell<u64>,
    /// The time of the first clock check.
    began: Cell<Option<Instant>>,
    bytes: Cell<usize>,
}

/// A callback that receives the frame of each joined row.
pub(crate) type RowFn<'f> = dyn FnMut(&Frame<'_>) -> Result<Flow, Stop> + 'f;

/// The current row of each table.
pub(crate) type Sources<'f> = [Source<'f>; TABLES_MAX];

impl<'a> Run<'a> {
    /// Creates the read context. `escalates` may be set only for read-only work.
    pub(crate) fn new(context: &'a ExecContext<'_>, escalates: bool) -> Self {
        let rows_visited_max = context.limits.rows_visited_max.filter(|_| escalates);
        Self {
            shard: context.shard,
            txn: context.txn,
            context: context.eval,
            params: context.params,
            limits: Limits { rows_visited_max, ..context.limits },
            escalates,
            misses: RefCell::default(),
            visited: Cell::new(0),
            began: Cell::new(None),
            bytes: Cell::new(0),
        }
    }

    /// Counts a visited row and enforces the row and time limits.
    #[inline]
    pub(crate) fn visit(&self) -> Result<(), Stop> {
        let visited = self.visited.get() + 1;
        self.visited.set(visited);
        match self.limits.rows_visited_max {
            Some(limit) if visited > limit => Err(Stop::Escalate),
            _ if self.escalates && visited.is_multiple_of(ROWS_PER_CLOCK_CHECK) => self.check_time(),
            _ => Ok(()),
        }
    }

    /// Enforces the time limit, which catches queries with few but expensive rows.
    #[cold]
    fn check_time(&self) -> Result<(), Stop> {
        match (self.limits.time_max, self.began.get()) {
            (Some(limit), Some(began)) if began.elapsed() > limit => Err(Stop::Slow),
            (Some(_), None) => {
                self.began.set(Some(Instant::now()));
                Ok(())
            }
            _ => Ok(()),
        }
    }

    /// Accounts for buffered bytes and raises 53200 above the limit.
    pub(crate) fn hold(&self, bytes: usize) -> Result<(), SqlError> {
        let held = self.bytes.get() + bytes;
        self.bytes.set(held);
        match held > self.limits.memory_bytes_max {
            true => Err(SqlError::new(SqlState::OUT_OF_MEMORY, "out of memory").detail(format!(
                "The statement needs more than {} bytes to buffer its rows.",
                self.limits.memory_bytes_max
            ))),
            false => Ok(()),
        }
    }

    /// Runs the subqueries of one query level. None of them may lock rows.
    pub(crate) fn subs(&self, subs: &[SubPlan]) -> Result<SubqueryResults, Stop> {
        subs.iter().map(|sub| self.sub(sub)).collect()
    }

    /// Returns a frame without rows.
    pub(crate) fn frame<'b>(&'b self, subs: &'b SubqueryResults) -> Frame<'b> {
        Frame::new(self.context, self.params, Some(subs))
    }

    pub(super) fn sub(&self, sub: &SubPlan) -> Result<SubqueryResult, Stop> {
        let mut rows: Vec<Vec<Datum>> = Vec::new();
        let most = sub.rows_max();
        super::query::rows(&sub.plan, self, &mut Default::default(), &mut |row| {
            let values = row.to_datums()?;
            self.hold(bytes_of(&values))?;
            rows.push(values);
            Ok(if rows.len() < most { Flow::More } else { Flow::Enough })
        })?;
        Ok(sub.result(rows)?)
    }
}

impl SubPlan {
    /// Returns how many rows are needed to determine the result.
    pub(crate) fn rows_max(&self) -> usize {
        match self.kind {
            SubqueryKind::Exists => 1,
            SubqueryKind::Value => 2,
            SubqueryKind::Rows | SubqueryKind::Array(_) => usize::MAX,
        }
    }

    /// Converts the subquery's rows to its result.
    pub(crate) fn result(&self, rows: Vec<Vec<Datum>>) -> Result<SubqueryResult, SqlError> {
        Ok(match self.kind {
            SubqueryKind::Exists => SubqueryResult::Exists(!rows.is_empty()),
            SubqueryKind::Rows => SubqueryResult::Rows(rows),
            SubqueryKind::Array(element) => SubqueryResult::Value(array_of(rows, element)),
            SubqueryKind::Value if rows.len() > 1 => {
                let message = "more than one row returned by a subquery used as an expression";
                return Err(SqlError::new(SqlState::CARDINALITY_VIOLATION, message));
            }
            SubqueryKind::Value => SubqueryResult::Value(rows.into_iter().flatten().next().unwrap_or(Datum::Null)),
        })
    }
}

fn array_of(rows: Vec<Vec<Datum>>, element: cairn_sql_types::TypeId) -> Datum {
    let elements: Vec<Datum> = rows.into_iter().filter_map(|row| row.into_iter().next()).collect();
    let dimensions = if elements.is_empty() { Vec::new() } else { vec![(elements.len() as i32, 1)] };
    Datum::Array(std::sync::Arc::new(cairn_sql_types::Array { element, dimensions, elements }))
}

/// Estimates the memory used by a row of values.
pub(crate) fn bytes_of(values: &[Datum]) -> usize {
    let own = |value: &Datum| match value {
        Datum::Text(text) => text.len(),
        Datum::Bytea(bytes) => bytes.len(),
        Datum::Array(array) => 64 + array.elements.len() * size_of::<Datum>(),
        _ => 0,
    };
    size_of::<Vec<Datum>>() + values.iter().map(|value| size_of::<Datum>() + own(value)).sum::<usize>()
}
