//! Piecewise evaluation of window functions over sorted input that does not fit into memory.
//!
//! ```text
//!   all calls have PARTITION BY a              pieces end between partitions
//!   running sums, row_number() and rank(),     pieces end between any two peer groups,
//!   all over the same window                   and each call carries state between pieces
//!   anything else                              the whole input is one piece
//! ```

use std::sync::Arc;

use cairn_sql_types::{Datum, SqlError};

use super::frame::Partition;
use super::{Bound, Call, Function, Order, PartitionState, Units, Windows, append};
use crate::transform::Pieces;

/// The running window operator.
pub(super) struct InPieces {
    windows: Arc<Windows>,
    /// The number of leading partition keys that all calls share.
    apart: usize,
    /// The carried state of each call, if all calls can continue a partition across pieces.
    before: Option<Vec<PartitionState>>,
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
            && calls
                .iter()
                .all(|call| call.runs() && call.partition == calls[0].partition && call.order == calls[0].order);
        let before = runs.then(|| calls.iter().map(|_| PartitionState::default()).collect());
        Self { windows, apart, before, last: None }
    }
}

impl Call {
    /// Returns whether a row's value depends only on its peers and a summary of the preceding rows.
    fn runs(&self) -> bool {
        match self.function {
            Function::RowNumber | Function::Rank | Function::DenseRank => true,
            Function::Aggregate(_) => self.grows() && matches!(self.end, Bound::Current),
            _ => false,
        }
    }

    /// Returns whether the call distinguishes between peers.
    fn counts_rows(&self) -> bool {
        match self.function {
            Function::RowNumber => true,
            Function::Aggregate(_) => self.units == Units::Rows,
            _ => false,
        }
    }

    fn is_same_partition(&self, a: &[Datum], b: &[Datum]) -> bool {
        self.partition.iter().all(|key| key.compare(a, b).is_eq())
    }
}

impl Pieces for InPieces {
    fn ends_between(&self, before: &[Datum], after: &[Datum]) -> bool {
        let calls = &self.windows.calls;
        let Some(first) = calls.first() else { return true };
        first.partition[..self.apart].iter().any(|key| key.compare(before, after).is_ne())
            || self.before.is_some() && (calls.iter().all(Call::counts_rows) || first.compare(before, after).is_ne())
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
                    *before = PartitionState::default();
                }
                let partition = Partition::new(call, members.iter().map(Vec::as_slice).collect());
                values.extend(call.over(&partition, before, run)?);
                before.rows += members.len();
                before.groups += partition.group(members.len() - 1) + 1;
            }
            results.push(values);
        }
        self.last = rows.last().cloned();
        append(&mut rows, results);
        Ok(rows)
    }
}

#[cfg(test)]
mod tests {
    use cairn_sql_types::{TypeId, aggregates};

    use super::super::{Exclude, Offset};
    use super::*;
    use crate::context::Run;

    /// SplitMix64.
    struct Random(u64);

    impl Random {
        fn below(&mut self, end: u64) -> u64 {
            self.0 = self.0.wrapping_add(0x9E37_79B9_7F4A_7C15);
            let mixed = (self.0 ^ (self.0 >> 30)).wrapping_mul(0xBF58_476D_1CE4_E5B9);
            (mixed ^ (mixed >> 27)).wrapping_mul(0x94D0_49BB_1331_11EB) % end
        }

        fn one_of<T: Clone>(&mut self, of: &[T]) -> T {
            of[self.below(of.len() as u64) as usize].clone()
        }
    }

    const COLUMNS: u64 = 4;

    fn key(random: &mut Random) -> Order {
        let place = random.below(COLUMNS) as usize;
        let (descending, nulls_first) = random.one_of(&[(false, false), (true, true), (false, true)]);
        Order { place, ty: TypeId::INT8, descending, nulls_first }
    }

    fn call(random: &mut Random, window: &Call) -> Call {
        let sum = aggregates::all().find(|one| one.name == "sum" && one.args == [TypeId::INT8]).unwrap();
        let function = random.one_of(&[
            Function::RowNumber,
            Function::Rank,
            Function::DenseRank,
            Function::Aggregate(sum),
            Function::Aggregate(sum),
            Function::Lag,
            Function::CumeDist,
        ]);
        let end =
            random.one_of(&[Bound::Current, Bound::Current, Bound::Unbounded, Bound::Preceding(Offset::Count(1))]);
        let mut call = Call { function, end, units: random.one_of(&[Units::Rows, Units::Range]), ..window.clone() };
        if random.below(4) == 0 {
            call.partition.push(key(random));
        }
        if random.below(4) == 0 {
            call.order = vec![key(random)];
        }
        call
    }

    /// Asserts that piecewise evaluation matches evaluation of the whole input.
    fn check(seed: u64) {
        let random = &mut Random(seed);
        let partition = (0..random.below(3)).map(|_| Order { descending: false, nulls_first: false, ..key(random) });
        let window = Call {
            function: Function::RowNumber,
            args: vec![0],
            types: vec![TypeId::INT8],
            filter: None,
            partition: partition.collect(),
            order: (0..random.below(3)).map(|_| key(random)).collect(),
            units: Units::Rows,
            start: Bound::Unbounded,
            end: Bound::Current,
            exclude: Exclude::Nothing,
        };
        let calls: Vec<Call> = (0..=random.below(3)).map(|_| call(random, &window)).collect();
        let windows = Arc::new(Windows { calls, run: Arc::new(Run::without_data(0)), sorted: true });
        let value = |random: &mut Random| match random.below(5) {
            0 => Datum::Null,
            value => Datum::Int8(value as i64),
        };
        let mut rows: Vec<Vec<Datum>> =
            (0..random.below(60)).map(|_| (0..COLUMNS).map(|_| value(random)).collect()).collect();
        rows.sort_by(|a, b| windows.calls[0].compare(a, b));
        let whole = windows.apply(rows.clone()).unwrap();
        let mut pieces = InPieces::new(windows);
        let (mut piece, mut done): (Vec<Vec<Datum>>, _) = (Vec::new(), Vec::new());
        for row in rows {
            let ends = piece.last().is_some_and(|last| pieces.ends_between(last, &row));
            if ends && random.below(3) > 0 {
                done.extend(pieces.apply(std::mem::take(&mut piece)).unwrap());
            }
            piece.push(row);
        }
        done.extend(pieces.apply(piece).unwrap());
        assert_eq!(format!("{done:?}"), format!("{whole:?}"), "seed {seed}");
    }

    #[test]
    fn piecewise_evaluation_matches_whole_input() {
        (0..3_000).for_each(check);
    }
}
