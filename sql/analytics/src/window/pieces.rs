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
use cairn_sql_types::{Datum, SqlError};

use super::{Call, Order, Windows, append};
use crate::transform::Pieces;

/// The running window operator.
pub(super) struct InPieces {
    windows: Arc<Windows>,
    /// The number of leading partition keys that all calls share.
    apart: usize,
    /// The carried state of each call, if all calls can continue a partition across pieces.
    before: Option<Vec<Carried>>,
    /// The last row of the previous piece.
    last: Option<Vec<Datum>>,
}

impl InPieces {
    pub(super) fn new(windows: Arc<Windows>) -> Self {
        // Unsorted input is one piece.
        let calls = if windows.sorted { windows.calls.as_slice() } else { &[] };
        let in_all = |key: &&Order| calls.iter().all(|call| call.partition.contains(key));
        let apart = calls.first().map_or(0, |first| first.partition.iter().take_while(in_all).count());
        let runs = windows.sorted
            && calls.iter().all(|call| {
                call.window.is_running() && call.partition == calls[0].partition && call.order == calls[0].order
            });
        let before = runs.then(|| calls.iter().map(|_| Carried::default()).collect());
        Self { windows, apart, before, last: None }
    }
}

impl Call {
    fn is_same_partition(&self, a: &[Datum], b: &[Datum]) -> bool {
        self.partition.iter().all(|key| key.compare(a, b).is_eq())
    }
}

impl Pieces for InPieces {
    fn ends_between(&self, before: &[Datum], after: &[Datum]) -> bool {
        let calls = &self.windows.calls;
        let Some(first) = calls.first() else { return true };
        first.partition[..self.apart].iter().any(|key| key.compare(before, after).is_ne())
            || self.before.is_some()
                && (calls.iter().all(|call| call.window.ignores_peers()) || first.compare(before, after).is_ne())
    }

    fn apply(&mut self, mut rows: Vec<Vec<Datum>>) -> Result<Vec<Vec<Datum>>, SqlError> {
        let Some(before) = &mut self.before else { return self.windows.apply(rows) };
        let run = &self.windows.run;
        let mut results: Vec<Vec<Datum>> = Vec::new();
        for (call, before) in self.windows.calls.iter().zip(before) {
            let mut values = Vec::with_capacity(rows.len());
            let mut last = self.last.as_deref();
            for members in rows.chunk_by(|a, b| call.is_same_partition(a, b)) {
                run.check_cancel()?;
                if !last.take().is_some_and(|last| call.is_same_partition(last, &members[0])) {
                    *before = Carried::default();
                }
                let partition: Vec<&[Datum]> = members.iter().map(Vec::as_slice).collect();
                values.extend(call.over(&partition, before, run)?);
            }
            results.push(values);
        }
        self.last = rows.last().cloned();
        append(&mut rows, results);
        Ok(rows)
    }
}
