//! Window functions over rows of datums.
//!
//! ```text
//! sort by partition and order keys --> partitions --> per row: peers, frame [start, end) --> value
//! ```
//! An aggregate whose frame starts at the partition's first row keeps one running state, and one over a long moving
//! frame keeps [several](sliding). Sums of floats, collecting aggregates and frames with EXCLUDE are recomputed for
//! every row of a moving frame.
//!
//! If the input does not fit into the query's memory, it is sorted first and processed [in pieces](pieces).

mod frame;
mod pieces;
mod range;
mod sliding;

use std::cmp::Ordering;
use std::sync::Arc;

use cairn_base::key::KeyOrder;
use cairn_sql_types::compare::compare_ordered;
use cairn_sql_types::kernel::{self, Aggregate, EvalContext};
use cairn_sql_types::{Datum, SqlError, SqlState, TypeId};

use self::frame::Partition;
use self::pieces::InPieces;
pub(crate) use self::range::Distance;
use self::sliding::Sliding;
use crate::context::Run;
use crate::transform::{RowTransform, Work};

/// For shorter frames, recomputing is faster than merging states.
const SLIDING_MIN: usize = 8;

/// A window function.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Function {
    Aggregate(&'static Aggregate),
    RowNumber,
    Rank,
    DenseRank,
    PercentRank,
    CumeDist,
    Ntile,
    Lag,
    Lead,
    FirstValue,
    LastValue,
    NthValue,
}

impl Function {
    /// Returns the window function with this name.
    pub(crate) fn named(name: &str) -> Option<Self> {
        Some(match name {
            "row_number" => Self::RowNumber,
            "rank" => Self::Rank,
            "dense_rank" => Self::DenseRank,
            "percent_rank" => Self::PercentRank,
            "cume_dist" => Self::CumeDist,
            "ntile" => Self::Ntile,
            "lag" => Self::Lag,
            "lead" => Self::Lead,
            "first_value" => Self::FirstValue,
            "last_value" => Self::LastValue,
            "nth_value" => Self::NthValue,
            _ => return None,
        })
    }
}

/// One sort key.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) struct Order {
    pub(crate) place: usize,
    pub(crate) ty: TypeId,
    pub(crate) descending: bool,
    pub(crate) nulls_first: bool,
}

impl Order {
    fn compare(&self, a: &[Datum], b: &[Datum]) -> Ordering {
        let order = KeyOrder { descending: self.descending, nulls_first: self.nulls_first };
        compare_ordered(self.ty, order, &a[self.place], &b[self.place])
    }
}

/// The unit of frame offsets.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Units {
    Rows,
    Range,
    Groups,
}

/// The offset of a frame bound.
#[derive(Clone, Debug)]
pub(crate) enum Offset {
    /// A number of rows or peer groups.
    Count(usize),
    /// A distance from the current row's sort key.
    Value(Distance),
}

/// The frame exclusion.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Exclude {
    Nothing,
    CurrentRow,
    /// The row and its peers.
    Group,
    /// The peers without the row.
    Ties,
}

/// One bound of a frame. `Unbounded` means PRECEDING for the start and FOLLOWING for the end.
#[derive(Clone, Debug)]
pub(crate) enum Bound {
    Unbounded,
    Preceding(Offset),
    Current,
    Following(Offset),
}

/// One window call. Its arguments and keys are positions in the input row.
#[derive(Clone, Debug)]
pub(crate) struct Call {
    pub(crate) function: Function,
    pub(crate) args: Vec<usize>,
    pub(crate) types: Vec<TypeId>,
    pub(crate) filter: Option<usize>,
    pub(crate) partition: Vec<Order>,
    pub(crate) order: Vec<Order>,
    pub(crate) units: Units,
    pub(crate) start: Bound,
    pub(crate) end: Bound,
    pub(crate) exclude: Exclude,
}

/// Appends the calls' results to every row.
#[derive(Clone, Debug)]
pub(crate) struct Windows {
    pub(crate) calls: Vec<Call>,
    pub(crate) run: Arc<Run>,
    /// Whether the input is sorted by the first call's partition and order keys.
    pub(crate) sorted: bool,
}

impl RowTransform for Windows {
    fn name(&self) -> &'static str {
        "WindowAgg"
    }

    fn for_run(&self, run: &Arc<Run>) -> Arc<dyn RowTransform> {
        Arc::new(Self { run: run.clone(), ..self.clone() })
    }

    fn begin(self: Arc<Self>) -> Work {
        Work::Pieces(Box::new(InPieces::new(self)))
    }
}

impl Windows {
    /// Computes all calls over a complete input.
    fn apply(&self, mut rows: Vec<Vec<Datum>>) -> Result<Vec<Vec<Datum>>, SqlError> {
        // Sort by the first call's window, which is usually PostgreSQL's output order.
        if let Some(first) = self.calls.first() {
            rows.sort_by(|a, b| first.compare(a, b));
        }
        let mut results = Vec::with_capacity(self.calls.len());
        for call in &self.calls {
            results.push(call.compute(&rows, &self.run)?);
        }
        append(&mut rows, results);
        Ok(rows)
    }
}

/// Appends each call's results to their rows.
fn append(rows: &mut [Vec<Datum>], results: Vec<Vec<Datum>>) {
    for result in results {
        rows.iter_mut().zip(result).for_each(|(row, value)| row.push(value));
    }
}

/// The state that a call carries between pieces of one partition.
#[derive(Default)]
struct PartitionState {
    rows: usize,
    /// The number of peer groups so far.
    groups: usize,
    /// The aggregate over all rows so far.
    state: Option<Box<dyn kernel::AggregateState>>,
}

/// Returns the `nth` row, counted from 0, of these ranges.
fn place_of(parts: &[(usize, usize)], mut nth: usize) -> Option<usize> {
    for (from, to) in parts {
        if nth < to - from {
            return Some(from + nth);
        }
        nth -= to - from;
    }
    None
}

impl Call {
    fn compare(&self, a: &[Datum], b: &[Datum]) -> Ordering {
        let mut orders = self.partition.iter().chain(&self.order).map(|order| order.compare(a, b));
        orders.find(|order| order.is_ne()).unwrap_or(Ordering::Equal)
    }

    /// Computes the call for every row.
    fn compute(&self, rows: &[Vec<Datum>], run: &Run) -> Result<Vec<Datum>, SqlError> {
        let mut sorted: Vec<usize> = (0..rows.len()).collect();
        sorted.sort_by(|a, b| self.compare(&rows[*a], &rows[*b]));
        let mut values = vec![Datum::Null; rows.len()];
        let same = |a: &usize, b: &usize| self.partition.iter().all(|key| key.compare(&rows[*a], &rows[*b]).is_eq());
        for members in sorted.chunk_by(same) {
            run.check_cancel()?;
            let partition = Partition::new(self, members.iter().map(|row| rows[*row].as_slice()).collect());
            let results = self.over(&partition, &mut PartitionState::default(), run)?;
            members.iter().zip(results).for_each(|(row, value)| values[*row] = value);
        }
        Ok(values)
    }

    /// Computes the call for every row of a partition, or of a piece of one.
    fn over(&self, partition: &Partition<'_>, before: &mut PartitionState, run: &Run) -> Result<Vec<Datum>, SqlError> {
        let context = run.eval();
        let count = partition.rows.len();
        match self.function {
            Function::Aggregate(aggregate) => self.aggregate(aggregate, partition, before, run),
            _ => (0..count).map(|row| self.value(partition, row, before, &context)).collect(),
        }
    }

    /// Returns whether the frame always starts at the partition's first row and excludes nothing.
    fn grows(&self) -> bool {
        matches!(self.start, Bound::Unbounded) && self.exclude == Exclude::Nothing
    }

    fn aggregate(
        &self,
        aggregate: &'static Aggregate,
        partition: &Partition<'_>,
        before: &mut PartitionState,
        run: &Run,
    ) -> Result<Vec<Datum>, SqlError> {
        let context = run.eval();
        let take = |state: &mut dyn kernel::AggregateState, row: usize| {
            self.update(aggregate, state, partition.rows[row], &context)
        };
        let fresh = || (aggregate.state)(&self.types);
        let is_whole = self.exclude == Exclude::Nothing;
        let mut sliding = is_whole.then(fresh).and_then(Sliding::new);
        let mut state = before.state.take().unwrap_or_else(fresh);
        let (mut taken, mut last) = (0, None);
        let mut results: Vec<Datum> = Vec::with_capacity(partition.rows.len());
        for row in 0..partition.rows.len() {
            let (start, end) = partition.frame(row, &context)?;
            let value = if is_whole && last == Some((start, end)) {
                results[row - 1].clone()
            } else if self.grows() {
                // The end of such a frame never moves backward.
                (taken..end).try_for_each(|member| take(&mut *state, member))?;
                taken = taken.max(end);
                state.finish(&context)?
            } else if let Some(sliding) = sliding.as_mut().filter(|_| end - start >= SLIDING_MIN) {
                run.check_cancel()?;
                sliding.value(start..end, take, &context)?
            } else {
                run.check_cancel()?;
                let mut state = fresh();
                let mut members = partition.parts(row, (start, end)).into_iter().flat_map(|(from, to)| from..to);
                members.try_for_each(|member| take(&mut *state, member))?;
                state.finish(&context)?
            };
            results.push(value);
            last = Some((start, end));
        }
        before.state = Some(state);
        Ok(results)
    }

    fn update(
        &self,
        aggregate: &Aggregate,
        state: &mut dyn kernel::AggregateState,
        row: &[Datum],
        context: &EvalContext<'_>,
    ) -> Result<(), SqlError> {
        if self.filter.is_some_and(|filter| !matches!(row[filter], Datum::Bool(true))) {
            return Ok(());
        }
        let args: Vec<Datum> = self.args.iter().map(|arg| row[*arg].clone()).collect();
        match aggregate.strict && args.iter().any(Datum::is_null) {
            true => Ok(()),
            false => state.update(context, &args),
        }
    }

    fn arg(&self, row: &[Datum], arg: usize) -> Datum {
        self.args.get(arg).map_or(Datum::Null, |place| row[*place].clone())
    }

    fn value(
        &self,
        partition: &Partition<'_>,
        row: usize,
        before: &PartitionState,
        context: &EvalContext<'_>,
    ) -> Result<Datum, SqlError> {
        let count = partition.rows.len();
        let (first_peer, after_peers) = partition.peers(row);
        Ok(match self.function {
            Function::RowNumber => Datum::Int8((before.rows + row) as i64 + 1),
            Function::Rank => Datum::Int8((before.rows + first_peer) as i64 + 1),
            Function::DenseRank => Datum::Int8((before.groups + partition.group(row)) as i64 + 1),
            Function::PercentRank if count <= 1 => Datum::Float8(0.0),
            Function::PercentRank => Datum::Float8(first_peer as f64 / (count - 1) as f64),
            Function::CumeDist => Datum::Float8(after_peers as f64 / count as f64),
            Function::Ntile => self.ntile(partition, row)?,
            Function::Lag => self.shifted(partition, row, -1),
            Function::Lead => self.shifted(partition, row, 1),
            Function::FirstValue | Function::LastValue | Function::NthValue => {
                let frame = partition.frame(row, context)?;
                let parts = partition.parts(row, frame);
                let count: usize = parts.iter().map(|(from, to)| to - from).sum();
                let nth = match self.function {
                    Function::FirstValue => Some(0),
                    Function::LastValue => count.checked_sub(1),
                    _ => match self.arg(partition.rows[row], 1) {
                        Datum::Int4(nth) if nth > 0 => Some(nth as usize - 1),
                        Datum::Null => None,
                        _ => {
                            let message = "argument of nth_value must be greater than zero";
                            return Err(SqlError::new(SqlState::of(b"22016"), message));
                        }
                    },
                };
                match nth.and_then(|nth| place_of(&parts, nth)) {
                    Some(place) => self.arg(partition.rows[place], 0),
                    None => Datum::Null,
                }
            }
            Function::Aggregate(_) => {
                return Err(SqlError::internal("unexpected aggregate in window function evaluation"));
            }
        })
    }

    /// Computes `ntile`. The larger buckets come first.
    fn ntile(&self, partition: &Partition<'_>, row: usize) -> Result<Datum, SqlError> {
        let buckets = match self.arg(partition.rows[0], 0) {
            Datum::Null => return Ok(Datum::Null),
            Datum::Int4(buckets) if buckets > 0 => buckets as usize,
            _ => return Err(SqlError::new(SqlState::of(b"22014"), "argument of ntile must be greater than zero")),
        };
        let (size, larger) = (partition.rows.len() / buckets, partition.rows.len() % buckets);
        let in_larger = larger * (size + 1);
        let bucket = match row < in_larger {
            true => row / (size + 1),
            false => larger + (row - in_larger) / size.max(1),
        };
        Ok(Datum::Int4(bucket as i32 + 1))
    }

    fn shifted(&self, partition: &Partition<'_>, row: usize, sign: i64) -> Datum {
        let here = partition.rows[row];
        let offset = match (self.args.len(), self.arg(here, 1)) {
            (..=1, _) => 1,
            (_, Datum::Int4(offset)) => i64::from(offset),
            _ => return Datum::Null,
        };
        let place = usize::try_from(row as i64 + sign * offset).ok();
        match place.and_then(|place| partition.rows.get(place)) {
            Some(there) => self.arg(there, 0),
            None => self.arg(here, 2),
        }
    }
}
