//! Aggregates over a moving frame, in amortized constant time per row (the two-stacks algorithm).
//!
//! ```text
//!   start          middle          end
//!     [ ------------ )                     `heads`: for each row, the state from that row to the middle
//!                    [ ------------ )      `tail`: one growing state
//! ```
//! A frame's value merges the head of its first row with the tail. When the start passes the middle, the end becomes
//! the new middle.

use std::ops::Range;

use cairn_sql_types::kernel::{AggregateState, EvalContext};
use cairn_sql_types::{Datum, SqlError};

type State = Box<dyn AggregateState>;

/// The states for the most recent frame.
pub(super) struct Sliding {
    /// The state of an empty frame.
    empty: State,
    /// In reverse order: the first head is that of the last row before the middle.
    heads: Vec<State>,
    middle: usize,
    tail: State,
    end: usize,
}

impl Sliding {
    /// Returns `None` if the aggregate's states cannot be merged.
    pub(super) fn new(empty: State) -> Option<Self> {
        Some(Self { tail: empty.copy()?, empty, heads: Vec::new(), middle: 0, end: 0 })
    }

    /// Returns the aggregate over a frame. `take` adds one row to a state.
    pub(super) fn value(
        &mut self,
        frame: Range<usize>,
        take: impl Fn(&mut dyn AggregateState, usize) -> Result<(), SqlError>,
        context: &EvalContext<'_>,
    ) -> Result<Datum, SqlError> {
        if !(self.middle - self.heads.len()..self.middle).contains(&frame.start) || frame.end < self.end {
            (self.heads, self.tail) = (Vec::with_capacity(frame.len()), copy(&*self.empty)?);
            (self.middle, self.end) = (frame.end, frame.end);
            for row in frame.clone().rev() {
                let mut head = copy(&*self.empty)?;
                take(&mut *head, row)?;
                if let Some(rest) = self.heads.last() {
                    head.merge(context, copy(&**rest)?)?;
                }
                self.heads.push(head);
            }
        }
        (self.end..frame.end).try_for_each(|row| take(&mut *self.tail, row))?;
        self.end = frame.end;
        self.heads.truncate(self.middle - frame.start);
        let mut whole = copy(&**self.heads.last().unwrap_or(&self.empty))?;
        whole.merge(context, copy(&*self.tail)?)?;
        whole.finish(context)
    }
}

fn copy(state: &dyn AggregateState) -> Result<State, SqlError> {
    state.copy().ok_or_else(|| SqlError::internal("could not copy aggregate state"))
}
