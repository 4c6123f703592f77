//! The window operator.
//!
//! ```text
//!   whole columns --sort--> row order, partitions, peers --> one result per row and call --> batches in that order
//! ```
//! Ranks, offsets, frame values and the common aggregates are computed on [columns](columnar). For the other calls,
//! each partition is converted to datums and passed to [`cairn_sql_eval::window`], which defines all results.
//!
//! If the input does not fit into the query's memory, it is sorted first and processed [in pieces](pieces).

mod columnar;
mod pieces;
#[cfg(test)]
mod tests;

use std::sync::Arc;

use cairn_base::key::KeyOrder;
use cairn_sql_eval::window::{Carried, Function, Partition, Peers, Window};
use cairn_sql_types::{Datum, SqlError, TypeId};
use datafusion::arrow::array::{ArrayRef, UInt32Array};
use datafusion::arrow::buffer::BooleanBuffer;

use self::pieces::InPieces;
use crate::context::Run;
use crate::sort::{SortKeys, sort};
use crate::transform::{Output, RowTransform, Work};
use crate::value::Reader;

/// One sort key.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) struct Order {
    pub(crate) place: usize,
    pub(crate) ty: TypeId,
    pub(crate) descending: bool,
    pub(crate) nulls_first: bool,
}

/// One window call. Its arguments and keys are positions among the input columns.
#[derive(Clone, Debug)]
pub(crate) struct Call {
    pub(crate) window: Window,
    pub(crate) args: Vec<usize>,
    pub(crate) filter: Option<usize>,
    pub(crate) partition: Vec<Order>,
    pub(crate) order: Vec<Order>,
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
    /// Returns the input columns followed by the calls' results, in the order of the first call's window, which is
    /// usually PostgreSQL's output order. With `carried`, the first partition continues that of the previous piece.
    fn apply(
        &self,
        columns: &[ArrayRef],
        rows: usize,
        mut carried: Option<&mut [Carried]>,
    ) -> Result<Vec<Output>, SqlError> {
        let first = self.calls.first().ok_or_else(|| SqlError::internal("window operator has no calls"))?;
        let main = Sorted::new(first, columns, (0..rows as u32).collect(), &self.run)?;
        let order = UInt32Array::from(main.rows.clone());
        let mut outputs: Vec<_> = columns.iter().map(|column| Output::Rows(column.clone(), order.clone())).collect();
        let mut other: Option<(&Call, Sorted)> = None;
        for (number, call) in self.calls.iter().enumerate() {
            let is_main = call.has_window_of(first);
            if !is_main && !other.as_ref().is_some_and(|(same, _)| call.has_window_of(same)) {
                other = Some((call, Sorted::new(call, columns, main.rows.clone(), &self.run)?));
            }
            let sorted = other.as_ref().filter(|_| !is_main).map_or(&main, |(_, sorted)| sorted);
            let input = Input { call, columns, sorted, run: &self.run };
            let output = match carried.as_deref_mut() {
                Some(carried) => input.by_rows(&mut carried[number])?,
                None => input.by_columns()?.map_or_else(|| input.by_rows(&mut Carried::default()), Ok)?,
            };
            outputs.push(if is_main { output } else { output.reordered(&sorted.positions_of(&main.rows))? });
        }
        Ok(outputs)
    }
}

impl Call {
    fn has_window_of(&self, other: &Self) -> bool {
        self.partition == other.partition && self.order == other.order
    }
}

/// The rows in the order of one window. A *position* counts rows in this order.
struct Sorted {
    /// The input row at each position.
    rows: Vec<u32>,
    /// The first position of each partition, followed by the row count.
    starts: Vec<usize>,
    /// Whether the ORDER BY keys at a position differ from those before it.
    differs: BooleanBuffer,
}

impl Sorted {
    /// Sorts these rows. Those with equal keys keep their order.
    fn new(call: &Call, columns: &[ArrayRef], mut rows: Vec<u32>, run: &Run) -> Result<Self, SqlError> {
        let keys = |orders: &[Order]| {
            let mut keys = SortKeys::default();
            for Order { place, ty, descending, nulls_first } in orders.iter().copied() {
                run.between_batches()?;
                keys.push(&columns[place], ty, KeyOrder { descending, nulls_first })?;
            }
            Ok::<_, SqlError>(keys)
        };
        let (partition, order) = (keys(&call.partition)?, keys(&call.order)?);
        sort(&[&partition, &order], &mut rows, run.threads.count);
        run.between_batches()?;
        let mut starts = Vec::from_iter((!rows.is_empty()).then_some(0));
        starts.extend(partition.changes(&rows).set_indices());
        starts.push(rows.len());
        Ok(Self { differs: order.changes(&rows), rows, starts })
    }

    /// Calls `visit` with the first position and the peer groups of each partition.
    fn partitions(&self, mut visit: impl FnMut(usize, &Peers) -> Result<(), SqlError>) -> Result<(), SqlError> {
        let mut peers = Peers::default();
        self.starts.windows(2).try_for_each(|ends| {
            peers.find(ends[1] - ends[0], |row| self.differs.value(ends[0] + row));
            visit(ends[0], &peers)
        })
    }

    /// Returns the positions of these input rows.
    fn positions_of(&self, rows: &[u32]) -> Vec<u32> {
        let mut positions = vec![0; self.rows.len()];
        self.rows.iter().zip(0..).for_each(|(row, position)| positions[*row as usize] = position);
        rows.iter().map(|row| positions[*row as usize]).collect()
    }
}

/// What one call is computed from.
struct Input<'a> {
    call: &'a Call,
    columns: &'a [ArrayRef],
    sorted: &'a Sorted,
    run: &'a Run,
}

impl Input<'_> {
    /// Returns a column's values in the partition that starts at position `first`.
    fn datums(&self, place: usize, ty: TypeId, first: usize, peers: &Peers) -> Result<Vec<Datum>, SqlError> {
        let reader = Reader::new(&self.columns[place], ty)?;
        self.sorted.rows[first..first + peers.rows()].iter().map(|row| reader.get(*row as usize)).collect()
    }

    /// Returns a partition's first sort key, if the frame needs it.
    fn frame_key(&self, first: usize, peers: &Peers) -> Result<Vec<Datum>, SqlError> {
        match self.call.order.first().filter(|_| self.call.window.frame.reads_key()) {
            Some(key) => self.datums(key.place, key.ty, first, peers),
            None => Ok(Vec::new()),
        }
    }

    /// Computes the call on datums. `before` is the state of the first partition, and receives that of the last.
    fn by_rows(&self, before: &mut Carried) -> Result<Output, SqlError> {
        let (Call { window, args, filter, .. }, run) = (self.call, self.run);
        run.note_row_wise(if let Function::Aggregate(aggregate) = window.function { aggregate.name } else { "OVER" });
        let mut values = Vec::with_capacity(self.sorted.rows.len());
        self.sorted.partitions(|first, peers| {
            run.check_cancel()?;
            if first > 0 {
                *before = Carried::default();
            }
            let args = args.iter().zip(&window.types).map(|(place, ty)| self.datums(*place, *ty, first, peers));
            let args = args.collect::<Result<Vec<_>, _>>()?;
            let filter = filter.map(|place| self.datums(place, TypeId::BOOL, first, peers)).transpose()?;
            let (len, filter, order) = (peers.rows(), filter.as_deref(), &[self.frame_key(first, peers)?]);
            let input = Partition { len, args: &args, filter, order, start_offset: None, end_offset: None };
            values.extend(run.guarded(|| window.evaluate(&input, peers, before, &run.eval(), &|| run.check_cancel()))?);
            Ok(())
        })?;
        Ok(Output::Datums(values))
    }
}
