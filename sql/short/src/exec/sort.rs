//! In-memory sort. Under LIMIT, it keeps only the rows that can still be in the result (top-N).

use std::cmp::Ordering;

use cairn_base::key::KeyOrder;
use cairn_sql_types::Datum;
use cairn_sql_types::compare::compare_ordered;

use super::run::{Run, bytes_of};
use crate::api::Stop;
use crate::plan::SortSpec;

/// A stable sort of rows.
pub(crate) struct Sorter<'p> {
    order: SortOrder<'p>,
    rows: Vec<Vec<Datum>>,
    keep: Option<usize>,
}

/// A row comparator.
#[derive(Clone, Copy)]
pub(crate) struct SortOrder<'p>(&'p [SortSpec]);

impl<'p> Sorter<'p> {
    /// Creates a sorter that needs to return only the first `keep` rows.
    pub(crate) fn new(specs: &'p [SortSpec], keep: Option<usize>) -> Self {
        Self { order: SortOrder(specs), rows: Vec::new(), keep }
    }

    /// Adds a row with the values of all targets.
    pub(crate) fn push(&mut self, row: Vec<Datum>, run: &Run<'_>) -> Result<(), Stop> {
        // A top-N sort buffers about twice `keep` rows, so only the first `keep` are accounted for, at double size.
        if self.keep.is_none_or(|keep| self.rows.len() < keep) {
            run.hold(2 * bytes_of(&row))?;
        }
        self.rows.push(row);
        match self.keep {
            Some(keep) if self.rows.len() >= keep.saturating_mul(2).max(256) => self.cut(keep),
            _ => {}
        }
        Ok(())
    }

    /// Returns the sorted rows and the comparator.
    pub(crate) fn finish(mut self) -> (Vec<Vec<Datum>>, SortOrder<'p>) {
        let order = self.order;
        self.rows.sort_by(|a, b| order.compare(a, b));
        (self.rows, order)
    }

    fn cut(&mut self, keep: usize) {
        let order = self.order;
        self.rows.sort_by(|a, b| order.compare(a, b));
        self.rows.truncate(keep);
    }
}

impl SortOrder<'_> {
    /// Compares two rows.
    pub(crate) fn compare(&self, a: &[Datum], b: &[Datum]) -> Ordering {
        let columns = self.0.iter().map(|spec| spec.compare(&a[spec.target], &b[spec.target]));
        columns.into_iter().find(|order| order.is_ne()).unwrap_or(Ordering::Equal)
    }

    /// Returns whether two rows have equal sort keys.
    pub(crate) fn ties(&self, a: &[Datum], b: &[Datum]) -> bool {
        self.compare(a, b).is_eq()
    }
}

impl SortSpec {
    fn compare(&self, a: &Datum, b: &Datum) -> Ordering {
        let order = KeyOrder { descending: self.descending, nulls_first: self.nulls_first };
        compare_ordered(self.ty, order, a, b)
    }
}
