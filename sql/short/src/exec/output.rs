//! The output stage of a query: DISTINCT, ORDER BY, LIMIT and OFFSET.

use cairn_sql_types::compare::HashKey;
use cairn_sql_types::{Datum, SqlError, SqlState};
use rustc_hash::FxHashSet;

use super::aggregate::hash_keys;
use super::query::ViewFn;
use super::run::{Run, bytes_of};
use super::sort::Sorter;
use crate::api::{Cells, Flow, RowView, Stop};
use crate::eval::{Code, Frame};
use crate::plan::{Ordering, QueryPlan};

/// Processes result rows and passes them to `f`.
pub(super) struct Output<'p, 'f> {
    plan: &'p QueryPlan,
    run: &'p Run<'p>,
    window: Window,
    /// The rows seen so far, for DISTINCT.
    seen: Option<FxHashSet<Vec<HashKey>>>,
    sorter: Option<Sorter<'p>>,
    f: &'f mut ViewFn<'p>,
}

impl<'p, 'f> Output<'p, 'f> {
    pub(super) fn new(plan: &'p QueryPlan, run: &'p Run<'p>, window: Window, f: &'f mut ViewFn<'p>) -> Self {
        let sorter = match &plan.ordering {
            Ordering::InputOrder => None,
            Ordering::Sort(specs) => Some(Sorter::new(specs, window.keep(plan.with_ties))),
        };
        Self { plan, run, window, seen: plan.distinct.as_ref().map(|_| FxHashSet::default()), sorter, f }
    }

    /// Processes one row, given as its target expressions.
    #[inline]
    pub(super) fn take(&mut self, targets: &[Code], frame: &Frame<'_>) -> Result<Flow, Stop> {
        if self.seen.is_some() || self.sorter.is_some() {
            return self.keep(targets, frame);
        }
        self.emit(&RowView { cells: Cells::Computed { targets: &targets[..self.plan.visible], frame: *frame } })
    }

    fn keep(&mut self, targets: &[Code], frame: &Frame<'_>) -> Result<Flow, Stop> {
        let row = targets.iter().map(|target| target.eval(frame)).collect::<Result<Vec<_>, _>>()?;
        if let (Some(seen), Some(types)) = (&mut self.seen, &self.plan.distinct) {
            if !seen.insert(hash_keys(types, &row[..self.plan.visible])) {
                return Ok(Flow::More);
            }
            self.run.hold(bytes_of(&row))?;
        }
        match &mut self.sorter {
            Some(sorter) => sorter.push(row, self.run).map(|()| Flow::More),
            None => self.emit(&RowView::values(&row[..self.plan.visible])),
        }
    }

    #[inline]
    fn emit(&mut self, row: &RowView<'_>) -> Result<Flow, Stop> {
        match self.window.take() {
            Take::Skip => Ok(Flow::More),
            Take::Nothing => Ok(Flow::Enough),
            Take::Row => match (self.f)(row)? {
                Flow::More if self.window.is_empty() => Ok(Flow::Enough),
                flow => Ok(flow),
            },
        }
    }

    /// Emits the sorted rows after the input has ended.
    pub(super) fn finish(mut self) -> Result<(), Stop> {
        let Some(sorter) = self.sorter.take() else { return Ok(()) };
        let (rows, order) = sorter.finish();
        let mut last: Option<&Vec<Datum>> = None;
        for row in &rows {
            let take = match (self.window.take(), last) {
                (Take::Nothing, Some(last)) if self.plan.with_ties && order.ties(last, row) => Take::Row,
                (take, _) => take,
            };
            match take {
                Take::Skip => {}
                Take::Nothing => return Ok(()),
                Take::Row => {
                    last = Some(row);
                    if (self.f)(&RowView::values(&row[..self.plan.visible]))? == Flow::Enough {
                        return Ok(());
                    }
                }
            }
        }
        Ok(())
    }
}

/// The remaining OFFSET and LIMIT counts.
#[derive(Clone, Copy)]
pub(crate) struct Window {
    skip: u64,
    left: Option<u64>,
}

/// The action for the next row: skip it, emit it, or stop.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Take {
    Skip,
    Row,
    Nothing,
}

impl Window {
    /// Evaluates LIMIT and OFFSET.
    pub(crate) fn of(plan: &QueryPlan, frame: &Frame<'_>) -> Result<Self, SqlError> {
        let number = |code: &Option<Code>, name, state| match code.as_ref().map(|code| code.eval(frame)).transpose()? {
            Some(Datum::Int8(value)) => match u64::try_from(value) {
                Ok(value) => Ok(Some(value)),
                Err(_) => Err(SqlError::new(state, format!("{name} must not be negative"))),
            },
            None | Some(Datum::Null) => Ok(None),
            Some(_) => Err(SqlError::internal("LIMIT or OFFSET is not of type bigint")),
        };
        let left = number(&plan.limit, "LIMIT", SqlState::INVALID_ROW_COUNT_IN_LIMIT)?;
        let skip = number(&plan.offset, "OFFSET", SqlState::INVALID_ROW_COUNT_IN_OFFSET)?.unwrap_or(0);
        Ok(Self { skip, left })
    }

    /// Returns whether the limit has been reached.
    pub(crate) fn is_empty(&self) -> bool {
        self.left == Some(0)
    }

    /// Counts one row and returns the action for it.
    pub(crate) fn take(&mut self) -> Take {
        if self.is_empty() {
            return Take::Nothing;
        }
        if self.skip > 0 {
            self.skip -= 1;
            return Take::Skip;
        }
        self.left = self.left.map(|left| left - 1);
        Take::Row
    }

    /// Returns how many rows a top-N sort must keep, or `None` for all.
    pub(crate) fn keep(&self, with_ties: bool) -> Option<usize> {
        let left = self.left.filter(|_| !with_ties)?;
        usize::try_from(left.saturating_add(self.skip)).ok()
    }
}
