//! Partitions, peers and frames.

use cairn_sql_types::kernel::EvalContext;
use cairn_sql_types::{Datum, SqlError};

use super::range::Distance;
use super::{Bound, Call, Exclude, Offset, Units};

/// The sorted rows of one partition.
pub(super) struct Partition<'a> {
    call: &'a Call,
    pub(super) rows: Vec<&'a [Datum]>,
    /// The first row of each peer group, followed by the row count.
    groups: Vec<usize>,
}

impl<'a> Partition<'a> {
    pub(super) fn new(call: &'a Call, rows: Vec<&'a [Datum]>) -> Self {
        let differs = |at: usize| call.order.iter().any(|key| key.compare(rows[at - 1], rows[at]).is_ne());
        let mut groups = vec![0];
        groups.extend((1..rows.len()).filter(|at| differs(*at)));
        groups.push(rows.len());
        Self { call, rows, groups }
    }

    /// Returns the number of the row's peer group.
    pub(super) fn group(&self, row: usize) -> usize {
        self.groups.partition_point(|start| *start <= row) - 1
    }

    /// Returns the range of the row's peers.
    pub(super) fn peers(&self, row: usize) -> (usize, usize) {
        let group = self.group(row);
        (self.groups[group], self.groups[group + 1])
    }

    /// Returns the row's frame, which may be empty.
    pub(super) fn frame(&self, row: usize, context: &EvalContext<'_>) -> Result<(usize, usize), SqlError> {
        let start = self.start(row, context)?;
        Ok((start, self.end(row, context)?.max(start)))
    }

    /// Applies the frame exclusion, and returns the remaining row ranges in order. They may be empty.
    pub(super) fn parts(&self, row: usize, (start, end): (usize, usize)) -> [(usize, usize); 3] {
        let within = |from: usize, to: usize| (from.clamp(start, end), to.clamp(start, end));
        let (first, after) = self.peers(row);
        match self.call.exclude {
            Exclude::Nothing => [(start, end), (end, end), (end, end)],
            Exclude::CurrentRow => [within(start, row), within(row + 1, end), (end, end)],
            Exclude::Group => [within(start, first), within(after, end), (end, end)],
            Exclude::Ties => [within(start, first), within(row, row + 1), within(after, end)],
        }
    }

    fn start(&self, row: usize, context: &EvalContext<'_>) -> Result<usize, SqlError> {
        let count = self.rows.len();
        Ok(match (&self.call.start, self.call.units) {
            (Bound::Unbounded, _) => 0,
            (Bound::Current, Units::Rows) => row,
            (Bound::Current, _) => self.peers(row).0,
            (Bound::Preceding(Offset::Count(n)), Units::Rows) => row.saturating_sub(*n),
            (Bound::Following(Offset::Count(n)), Units::Rows) => row.saturating_add(*n).min(count),
            (Bound::Preceding(Offset::Count(n)), _) => self.groups[self.group(row).saturating_sub(*n)],
            (Bound::Following(Offset::Count(n)), _) => self.group_start(self.group(row).saturating_add(*n)),
            (Bound::Preceding(Offset::Value(by)) | Bound::Following(Offset::Value(by)), _) => {
                self.bound(row, by, false, context)?
            }
        })
    }

    fn end(&self, row: usize, context: &EvalContext<'_>) -> Result<usize, SqlError> {
        let count = self.rows.len();
        Ok(match (&self.call.end, self.call.units) {
            (Bound::Unbounded, _) => count,
            (Bound::Current, Units::Rows) => row + 1,
            (Bound::Current, _) => self.peers(row).1,
            (Bound::Preceding(Offset::Count(n)), Units::Rows) => (row + 1).saturating_sub(*n),
            (Bound::Following(Offset::Count(n)), Units::Rows) => row.saturating_add(1).saturating_add(*n).min(count),
            (Bound::Preceding(Offset::Count(n)), _) => self.groups[(self.group(row) + 1).saturating_sub(*n)],
            (Bound::Following(Offset::Count(n)), _) => {
                self.group_start(self.group(row).saturating_add(1).saturating_add(*n))
            }
            (Bound::Preceding(Offset::Value(by)) | Bound::Following(Offset::Value(by)), _) => {
                self.bound(row, by, true, context)?
            }
        })
    }

    fn group_start(&self, group: usize) -> usize {
        self.groups.get(group).copied().unwrap_or(self.rows.len())
    }

    /// Returns the first row of a RANGE frame, or the first row after it if `is_end` is set. A row with a NULL sort key
    /// has only its peers in range.
    fn bound(&self, row: usize, by: &Distance, is_end: bool, context: &EvalContext<'_>) -> Result<usize, SqlError> {
        let [key] = self.call.order.as_slice() else {
            return Err(SqlError::internal("RANGE with an offset requires exactly one sort key"));
        };
        let base = &self.rows[row][key.place];
        if base.is_null() {
            let (first, end) = self.peers(row);
            return Ok(if is_end { end } else { first });
        }
        let mut failed = None;
        let count = self.rows.partition_point(|row| {
            let value = &row[key.place];
            if value.is_null() {
                return key.nulls_first;
            }
            match by.reaches(value, base, is_end != key.descending, context) {
                Ok(reached) => reached == is_end,
                Err(error) => {
                    failed = Some(error);
                    false
                }
            }
        });
        failed.map_or(Ok(count), Err)
    }
}
