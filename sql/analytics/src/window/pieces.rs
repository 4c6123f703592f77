//! Piecewise evaluation of window functions over sorted input that does not fit into memory.
//!
//! ```text
//!   all calls have PARTITION BY a              pieces end between partitions
//!   running sums, row_number() and rank(),     pieces end between any two peer groups,
//!   all over the same window                   and each call carries state between pieces
//!   anything else                              the whole input is one piece
//! ```

use std::sync::Arc;

use cairn_sql_eval::window::Carried;
use cairn_sql_types::compare::compare;
use cairn_sql_types::{Datum, SqlError};
use datafusion::arrow::array::ArrayRef;

use super::{Order, Windows};
use crate::transform::{Output, Pieces};
use crate::value::Reader;

/// The working memory per row for sorting, and for each call's frames and results.
const SORT_BYTES: usize = 64;
const CALL_BYTES: usize = 48;

/// The running window operator.
pub(super) struct InPieces {
    windows: Arc<Windows>,
    /// The number of leading partition keys that all calls share.
    apart: usize,
    /// The carried state of each call, if all calls can continue a partition across pieces.
    before: Option<Vec<Carried>>,
    /// The first call's partition and order keys in the last row of the previous batch, and of the previous piece.
    batch_end: Option<Vec<Datum>>,
    piece_end: Option<Vec<Datum>>,
}

impl InPieces {
    pub(super) fn new(windows: Arc<Windows>) -> Self {
        // Unsorted input is one piece.
        let calls = if windows.sorted { windows.calls.as_slice() } else { &[] };
        let in_all = |key: &&Order| calls.iter().all(|call| call.partition.contains(key));
        let apart = calls.first().map_or(0, |first| first.partition.iter().take_while(in_all).count());
        let runs = windows.sorted && calls.iter().all(|call| call.window.is_running() && call.has_window_of(&calls[0]));
        let before = runs.then(|| calls.iter().map(|_| Carried::default()).collect());
        Self { windows, apart, before, batch_end: None, piece_end: None }
    }

    /// Returns the first call's partition keys, followed by its order keys.
    fn keys(&self) -> impl Iterator<Item = &Order> {
        self.windows.calls.iter().take(1).flat_map(|first| first.partition.iter().chain(&first.order))
    }

    fn key_values(&self, columns: &[ArrayRef], row: usize) -> Result<Vec<Datum>, SqlError> {
        self.keys().map(|key| Reader::new(&columns[key.place], key.ty)?.get(row)).collect()
    }

    /// Returns the position of the first key in which two rows differ.
    fn first_difference(&self, a: &[Datum], b: &[Datum]) -> Option<usize> {
        self.keys().zip(a.iter().zip(b)).position(|(key, (a, b))| match (a.is_null(), b.is_null()) {
            (false, false) => compare(key.ty, a, b).is_ne(),
            (a, b) => a != b,
        })
    }

    fn ends_between(&self, before: &[Datum], after: &[Datum]) -> bool {
        match self.first_difference(before, after) {
            Some(key) => key < self.apart || self.before.is_some(),
            None => self.before.is_some() && self.windows.calls.iter().all(|call| call.window.ignores_peers()),
        }
    }
}

impl Pieces for InPieces {
    fn last_boundary(&mut self, columns: &[ArrayRef], rows: usize) -> Result<Option<usize>, SqlError> {
        if self.apart == 0 && self.before.is_none() {
            return Ok(None);
        }
        let mut after = self.key_values(columns, rows - 1)?;
        let previous = self.batch_end.replace(after.clone());
        for row in (1..rows).rev() {
            let before = self.key_values(columns, row - 1)?;
            if self.ends_between(&before, &after) {
                return Ok(Some(row));
            }
            after = before;
        }
        Ok(previous.filter(|before| self.ends_between(before, &after)).map(|_| 0))
    }

    fn bytes_per_row(&self) -> usize {
        SORT_BYTES + CALL_BYTES * self.windows.calls.len()
    }

    fn apply(&mut self, columns: &[ArrayRef], rows: usize) -> Result<Vec<Output>, SqlError> {
        if self.before.is_some() {
            let (first, last) = (self.key_values(columns, 0)?, self.key_values(columns, rows - 1)?);
            let difference = self.piece_end.replace(last).and_then(|previous| self.first_difference(&previous, &first));
            if difference.is_some_and(|key| key < self.apart) {
                self.before.iter_mut().flatten().for_each(|before| *before = Carried::default());
            }
        }
        self.windows.apply(columns, rows, self.before.as_deref_mut())
    }
}
