//! Window functions over one sorted partition of datums. The executor sorts the rows and finds the partitions.
//!
//! ```text
//! partition --> peer groups --> per row: frame [start, end) --> value
//! ```
//! An aggregate whose frame starts at the partition's first row keeps one running state, and one over a long moving
//! frame keeps several (`sliding`). Sums of floats, collecting aggregates and frames with EXCLUDE are recomputed for
//! every row of a moving frame.
//!
//! [`evaluate`] is the simple entry point. [`Window`] also serves a caller that has many partitions, knows the peer
//! groups, or passes a partition in pieces. `Evaluation` serves one that must pause between rows.

mod frame;
mod range;
mod sliding;

use cairn_sql_binder::tree::{WindowCall, WindowFunction};
use cairn_sql_types::compare::compare;
use cairn_sql_types::kernel::{Aggregate, AggregateState, EvalContext};
use cairn_sql_types::{Datum, SqlError, SqlState, TypeId, guard};
use smallvec::SmallVec;

pub use self::frame::{Peers, Position, WindowFrame};
use self::sliding::Sliding;

/// For shorter frames, recomputing is faster than merging states.
const SLIDING_MIN: usize = 8;

/// The rows of one partition, in the order of the window's ORDER BY.
#[derive(Clone, Copy, Debug)]
pub struct Partition<'a> {
    /// The number of rows.
    pub len: usize,
    /// One column per argument.
    pub args: &'a [Vec<Datum>],
    /// The values of the FILTER condition.
    pub filter: Option<&'a [Datum]>,
    /// One column per ORDER BY key.
    pub order: &'a [Vec<Datum>],
    /// The value of the frame's starting offset, if it has one.
    pub start_offset: Option<&'a Datum>,
    /// The value of the frame's ending offset, if it has one.
    pub end_offset: Option<&'a Datum>,
}

/// Computes a call for every row of a partition.
pub fn evaluate(call: &WindowCall, input: &Partition<'_>, context: &EvalContext<'_>) -> Result<Vec<Datum>, SqlError> {
    let Evaluation { window, peers, .. } = Evaluation::new(call, input)?;
    window.evaluate(input, &peers, &mut Carried::default(), context, &|| Ok(()))
}

/// The evaluation of a call over one partition, one row at a time.
#[doc(hidden)]
pub struct Evaluation {
    window: Window,
    peers: Peers,
    next: Position,
    aggregation: Option<Aggregation>,
}

impl std::fmt::Debug for Evaluation {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Evaluation").field("next", &self.next).finish_non_exhaustive()
    }
}

impl Evaluation {
    /// Checks the frame's offsets and finds the peer groups.
    pub fn new(call: &WindowCall, input: &Partition<'_>) -> Result<Self, SqlError> {
        let window = Window::new(call, WindowFrame::new(call, input.start_offset, input.end_offset)?)?;
        let keys: SmallVec<[_; 4]> = call.order_by.iter().map(|key| key.expr.ty().id).zip(input.order).collect();
        let mut peers = Peers::default();
        peers.find(input.len, |row| keys.iter().any(|(ty, key)| is_distinct(*ty, &key[row - 1], &key[row])));
        Ok(Self { window, peers, next: Position { row: 0, group: 0 }, aggregation: None })
    }

    /// Appends the next row's value to those of the earlier rows. Returns the number of rows that it had to aggregate
    /// again. The partition must have another row.
    pub fn step(
        &mut self,
        input: &Partition<'_>,
        context: &EvalContext<'_>,
        results: &mut Vec<Datum>,
    ) -> Result<usize, SqlError> {
        let (pass, at) = (Pass { window: &self.window, input, peers: &self.peers, context }, self.next);
        self.next.row += 1;
        self.next.group += usize::from(self.next.row == self.peers.start(at.group + 1));
        let Function::Aggregate(aggregate) = self.window.function else {
            results.push(pass.value(at, &Carried::default())?);
            return Ok(0);
        };
        let aggregation = self.aggregation.get_or_insert_with(|| Aggregation::new(&self.window, aggregate, None));
        pass.aggregate_row(aggregation, at, results, &|| Ok(()))
    }
}

fn is_distinct(ty: TypeId, a: &Datum, b: &Datum) -> bool {
    match (a.is_null(), b.is_null()) {
        (false, false) => compare(ty, a, b).is_ne(),
        (a, b) => a != b,
    }
}

/// A window function.
#[derive(Clone, Copy, Debug)]
pub enum Function {
    /// An aggregate over the frame.
    Aggregate(&'static Aggregate),
    /// `row_number`
    RowNumber,
    /// `rank`
    Rank,
    /// `dense_rank`
    DenseRank,
    /// `percent_rank`
    PercentRank,
    /// `cume_dist`
    CumeDist,
    /// `ntile`
    Ntile,
    /// `lag`
    Lag,
    /// `lead`
    Lead,
    /// `first_value`
    FirstValue,
    /// `last_value`
    LastValue,
    /// `nth_value`
    NthValue,
}

impl Function {
    fn named(name: &str) -> Option<Self> {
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

/// A window call that is ready to be evaluated.
#[derive(Clone, Debug)]
pub struct Window {
    /// The function.
    pub function: Function,
    /// The types of its arguments.
    pub types: Vec<TypeId>,
    /// The frame.
    pub frame: WindowFrame,
}

/// The state that a call carries between pieces of one partition; see [`Window::is_running`].
#[derive(Default)]
pub struct Carried {
    /// The number of rows so far.
    pub rows: usize,
    /// The number of peer groups so far.
    pub groups: usize,
    /// The aggregate over all rows so far.
    state: Option<Box<dyn AggregateState>>,
}

impl std::fmt::Debug for Carried {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Carried").field("rows", &self.rows).field("groups", &self.groups).finish_non_exhaustive()
    }
}

impl Window {
    /// Prepares a call. Raises 0A000 for a function that is not implemented.
    pub fn new(call: &WindowCall, frame: WindowFrame) -> Result<Self, SqlError> {
        let function = match call.function {
            WindowFunction::Aggregate(aggregate) => Function::Aggregate(aggregate),
            WindowFunction::Pure(function) => Function::named(function.name)
                .ok_or_else(|| SqlError::unsupported(format_args!("window function {}", function.name)))?,
        };
        Ok(Self { function, types: call.args.iter().map(|arg| arg.ty().id).collect(), frame })
    }

    /// Returns whether a row's value depends only on its peers and a summary of the preceding rows. A partition may
    /// then be evaluated in pieces that end between peer groups.
    pub fn is_running(&self) -> bool {
        match self.function {
            Function::RowNumber | Function::Rank | Function::DenseRank => true,
            Function::Aggregate(_) => self.frame.grows() && self.frame.ends_at_current_row(),
            _ => false,
        }
    }

    /// Returns whether the pieces of a running call may also end between peers.
    pub fn ignores_peers(&self) -> bool {
        match self.function {
            Function::RowNumber => true,
            Function::Aggregate(_) => self.frame.counts_rows(),
            _ => false,
        }
    }

    /// Computes the call for every row of a partition, or of the piece that follows `before`. It ignores the input's
    /// offsets, and reads its first sort key only if [the frame does](WindowFrame::reads_key). `check_cancel` is called
    /// before each frame that must be recomputed.
    pub fn evaluate(
        &self,
        input: &Partition<'_>,
        peers: &Peers,
        before: &mut Carried,
        context: &EvalContext<'_>,
        check_cancel: &dyn Fn() -> Result<(), SqlError>,
    ) -> Result<Vec<Datum>, SqlError> {
        let pass = Pass { window: self, input, peers, context };
        let values = match self.function {
            Function::Aggregate(aggregate) => pass.aggregate(aggregate, before, check_cancel)?,
            _ => peers.positions().map(|at| pass.value(at, before)).collect::<Result<_, _>>()?,
        };
        before.rows += peers.rows();
        before.groups += peers.groups();
        Ok(values)
    }
}

/// Returns the `ntile` bucket of a row among `rows`. The larger buckets come first.
pub fn ntile(row: usize, rows: usize, buckets: usize) -> i32 {
    let (size, larger) = (rows / buckets, rows % buckets);
    let in_larger = larger * (size + 1);
    let bucket = match row < in_larger {
        true => row / (size + 1),
        false => larger + (row - in_larger) / size.max(1),
    };
    bucket as i32 + 1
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

/// What an aggregate carries from one row to the next.
struct Aggregation {
    aggregate: &'static Aggregate,
    sliding: Option<Sliding>,
    /// The state of a growing frame, and the number of rows that it has taken.
    state: Box<dyn AggregateState>,
    taken: usize,
    last_frame: Option<(usize, usize)>,
}

impl Aggregation {
    fn new(window: &Window, aggregate: &'static Aggregate, state: Option<Box<dyn AggregateState>>) -> Self {
        let fresh = || (aggregate.state)(&window.types);
        let sliding = (!window.frame.excludes() && !window.frame.grows()).then(fresh).and_then(Sliding::new);
        Self { aggregate, sliding, state: state.unwrap_or_else(fresh), taken: 0, last_frame: None }
    }
}

/// The evaluation of one call over one partition.
struct Pass<'a> {
    window: &'a Window,
    input: &'a Partition<'a>,
    peers: &'a Peers,
    context: &'a EvalContext<'a>,
}

impl Pass<'_> {
    fn frame(&self, at: Position) -> Result<(usize, usize), SqlError> {
        let key = self.input.order.first().map_or(&[][..], Vec::as_slice);
        self.window.frame.rows(at, self.peers, key, self.context)
    }

    fn aggregate(
        &self,
        aggregate: &'static Aggregate,
        before: &mut Carried,
        check_cancel: &dyn Fn() -> Result<(), SqlError>,
    ) -> Result<Vec<Datum>, SqlError> {
        let mut aggregation = Aggregation::new(self.window, aggregate, before.state.take());
        let mut results = Vec::with_capacity(self.input.len);
        for at in self.peers.positions() {
            self.aggregate_row(&mut aggregation, at, &mut results, check_cancel)?;
        }
        before.state = Some(aggregation.state);
        Ok(results)
    }

    /// Appends the value of one row. Returns the length of its frame if that had to be recomputed, and otherwise 0.
    #[inline(always)]
    fn aggregate_row(
        &self,
        aggregation: &mut Aggregation,
        at: Position,
        results: &mut Vec<Datum>,
        check_cancel: &dyn Fn() -> Result<(), SqlError>,
    ) -> Result<usize, SqlError> {
        let (frame, context, aggregate) = (&self.window.frame, self.context, aggregation.aggregate);
        let Aggregation { sliding, state, taken, last_frame, .. } = aggregation;
        let take = |state: &mut dyn AggregateState, row: usize| self.update(aggregate, state, row);
        let (start, end) = self.frame(at)?;
        let mut recomputed = 0;
        let value = if !frame.excludes() && *last_frame == Some((start, end)) {
            results[at.row - 1].clone()
        } else if frame.grows() {
            // The end of such a frame never moves backward.
            (*taken..end).try_for_each(|member| take(&mut **state, member))?;
            *taken = end.max(*taken);
            state.finish(context)?
        } else if let Some(sliding) = sliding.as_mut().filter(|_| end - start >= SLIDING_MIN) {
            check_cancel()?;
            sliding.value(start..end, take, context)?
        } else {
            check_cancel()?;
            recomputed = end - start;
            let mut state = (aggregate.state)(&self.window.types);
            let mut members = frame.parts(at, self.peers, (start, end)).into_iter().flat_map(|(from, to)| from..to);
            members.try_for_each(|member| take(&mut *state, member))?;
            state.finish(context)?
        };
        // The results of an aggregate such as `string_agg` can grow quadratically.
        guard::poll(20)?;
        results.push(value);
        *last_frame = Some((start, end));
        Ok(recomputed)
    }

    fn update(&self, aggregate: &Aggregate, state: &mut dyn AggregateState, row: usize) -> Result<(), SqlError> {
        if self.input.filter.is_some_and(|filter| !matches!(filter[row], Datum::Bool(true))) {
            return Ok(());
        }
        let args: SmallVec<[Datum; 2]> = self.input.args.iter().map(|arg| arg[row].clone()).collect();
        match aggregate.strict && args.iter().any(Datum::is_null) {
            true => Ok(()),
            false => state.update(self.context, &args),
        }
    }

    fn arg(&self, row: usize, arg: usize) -> Datum {
        self.input.args.get(arg).map_or(Datum::Null, |column| column[row].clone())
    }

    fn value(&self, at: Position, before: &Carried) -> Result<Datum, SqlError> {
        let (row, count) = (at.row, self.input.len);
        let (first_peer, after_peers) = (self.peers.start(at.group), self.peers.start(at.group + 1));
        Ok(match self.window.function {
            Function::RowNumber => Datum::Int8((before.rows + row) as i64 + 1),
            Function::Rank => Datum::Int8((before.rows + first_peer) as i64 + 1),
            Function::DenseRank => Datum::Int8((before.groups + at.group) as i64 + 1),
            Function::PercentRank if count <= 1 => Datum::Float8(0.0),
            Function::PercentRank => Datum::Float8(first_peer as f64 / (count - 1) as f64),
            Function::CumeDist => Datum::Float8(after_peers as f64 / count as f64),
            Function::Ntile => match self.arg(0, 0) {
                Datum::Null => Datum::Null,
                Datum::Int4(buckets @ 1..) => Datum::Int4(ntile(row, count, buckets as usize)),
                _ => return Err(SqlError::new(SqlState::of(b"22014"), "argument of ntile must be greater than zero")),
            },
            Function::Lag => self.shifted(row, -1),
            Function::Lead => self.shifted(row, 1),
            Function::FirstValue | Function::LastValue | Function::NthValue => self.frame_value(at)?,
            Function::Aggregate(_) => {
                return Err(SqlError::internal("unexpected aggregate in window function evaluation"));
            }
        })
    }

    fn frame_value(&self, at: Position) -> Result<Datum, SqlError> {
        let parts = self.window.frame.parts(at, self.peers, self.frame(at)?);
        let count: usize = parts.iter().map(|(from, to)| to - from).sum();
        let nth = match self.window.function {
            Function::FirstValue => Some(0),
            Function::LastValue => count.checked_sub(1),
            _ => match self.arg(at.row, 1) {
                Datum::Int4(nth @ 1..) => Some(nth as usize - 1),
                Datum::Null => None,
                _ => {
                    let message = "argument of nth_value must be greater than zero";
                    return Err(SqlError::new(SqlState::of(b"22016"), message));
                }
            },
        };
        Ok(nth.and_then(|nth| place_of(&parts, nth)).map_or(Datum::Null, |place| self.arg(place, 0)))
    }

    fn shifted(&self, row: usize, sign: i64) -> Datum {
        let offset = match (self.input.args.len(), self.arg(row, 1)) {
            (..=1, _) => 1,
            (_, Datum::Int4(offset)) => i64::from(offset),
            _ => return Datum::Null,
        };
        match usize::try_from(row as i64 + sign * offset).ok().filter(|place| *place < self.input.len) {
            Some(there) => self.arg(there, 0),
            None => self.arg(row, 2),
        }
    }
}
