//! The window operator: sorts rows of datums and passes each partition to [`cairn_sql_eval::window`].
//!
//! If the input does not fit into the query's memory, it is sorted first and processed [in pieces](pieces).

mod pieces;

use std::cmp::Ordering;
use std::sync::Arc;

use cairn_base::key::KeyOrder;
use cairn_sql_eval::window::{Carried, Partition, Peers, Window};
use cairn_sql_types::compare::compare_ordered;
use cairn_sql_types::{Datum, SqlError, TypeId};

use self::pieces::InPieces;
use crate::context::Run;
use crate::transform::{RowTransform, Work};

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

/// One window call. Its arguments and keys are positions in the input row.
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
            let partition: Vec<&[Datum]> = members.iter().map(|row| rows[*row].as_slice()).collect();
            let results = self.over(&partition, &mut Carried::default(), run)?;
            members.iter().zip(results).for_each(|(row, value)| values[*row] = value);
        }
        Ok(values)
    }

    /// Computes the call for every row of a partition, or of a piece of one.
    fn over(&self, rows: &[&[Datum]], before: &mut Carried, run: &Run) -> Result<Vec<Datum>, SqlError> {
        let column = |place: usize| rows.iter().map(|row| row[place].clone()).collect::<Vec<_>>();
        let args: Vec<_> = self.args.iter().copied().map(column).collect();
        let order: Vec<_> = self.order.iter().take(1).map(|key| column(key.place)).collect();
        let filter = self.filter.map(column);
        let (len, filter) = (rows.len(), filter.as_deref());
        let input = Partition { len, args: &args, filter, order: &order, start_offset: None, end_offset: None };
        let mut peers = Peers::default();
        peers.find(len, |at| self.order.iter().any(|key| key.compare(rows[at - 1], rows[at]).is_ne()));
        self.window.evaluate(&input, &peers, before, &run.eval(), &|| run.check_cancel())
    }
}
