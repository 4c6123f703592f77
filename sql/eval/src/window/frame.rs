//! Peer groups and frames.

use cairn_sql_binder::tree::{FrameBound, FrameExclusion, FrameUnits, WindowCall};
use cairn_sql_types::kernel::EvalContext;
use cairn_sql_types::{Datum, SqlError, SqlState};

use super::range::Distance;

/// The peer groups of a sorted partition. Peers are rows with equal ORDER BY keys.
#[derive(Clone, Default, Debug)]
pub struct Peers {
    /// The first row of each group, followed by the row count.
    starts: Vec<usize>,
}

impl Peers {
    /// Finds the groups among `len` rows, reusing the allocation. `differs(row)` tells whether the keys of `row` differ
    /// from those of the row before it.
    pub fn find(&mut self, len: usize, differs: impl Fn(usize) -> bool) {
        self.starts.clear();
        self.starts.extend((0..len).filter(|row| *row == 0 || differs(*row)));
        self.starts.push(len);
    }

    /// Returns the number of rows.
    pub fn rows(&self) -> usize {
        self.starts.last().copied().unwrap_or(0)
    }

    /// Returns the number of groups.
    pub fn groups(&self) -> usize {
        self.starts.len().saturating_sub(1)
    }

    /// Returns the first row of a group, or the row count if there is no such group.
    #[inline]
    pub fn start(&self, group: usize) -> usize {
        self.starts.get(group).copied().unwrap_or_else(|| self.rows())
    }

    /// Returns the position of each row, in order.
    pub fn positions(&self) -> impl Iterator<Item = Position> {
        let groups = self.starts.windows(2).enumerate();
        groups.flat_map(|(group, ends)| (ends[0]..ends[1]).map(move |row| Position { row, group }))
    }
}

/// A row of a partition and its peer group, both counted from 0.
#[derive(Clone, Copy, Debug)]
pub struct Position {
    /// The row.
    pub row: usize,
    /// Its peer group.
    pub group: usize,
}

/// A frame clause whose offsets have been evaluated.
#[derive(Clone, Debug)]
pub struct WindowFrame {
    units: FrameUnits,
    start: Bound,
    end: Bound,
    exclude: FrameExclusion,
    /// The direction of the sort key that a RANGE offset applies to.
    descending: bool,
    nulls_first: bool,
}

/// One bound of a frame. `Unbounded` means PRECEDING for the start and FOLLOWING for the end.
#[derive(Clone, Debug)]
enum Bound {
    Unbounded,
    Current,
    /// A number of rows or peer groups.
    Preceding(usize),
    Following(usize),
    /// A distance from the current row's sort key.
    Value(Distance),
}

impl WindowFrame {
    /// The default frame: RANGE BETWEEN UNBOUNDED PRECEDING AND CURRENT ROW.
    pub const DEFAULT: Self = Self {
        units: FrameUnits::Range,
        start: Bound::Unbounded,
        end: Bound::Current,
        exclude: FrameExclusion::Nothing,
        descending: false,
        nulls_first: false,
    };

    /// Creates a call's frame from the values of its offsets. Raises an error for a NULL or negative offset.
    pub fn new(call: &WindowCall, start_offset: Option<&Datum>, end_offset: Option<&Datum>) -> Result<Self, SqlError> {
        let key = call.order_by.first();
        Ok(Self {
            units: call.frame.units,
            start: bound(call, &call.frame.start, start_offset, "starting")?,
            end: bound(call, &call.frame.end, end_offset, "ending")?,
            exclude: call.frame.exclude,
            descending: key.is_some_and(|key| key.descending),
            nulls_first: key.is_some_and(|key| key.nulls_first),
        })
    }

    /// Returns whether the frame has an EXCLUDE option.
    pub fn excludes(&self) -> bool {
        self.exclude != FrameExclusion::Nothing
    }

    /// Returns whether the frame always starts at the partition's first row and excludes nothing.
    pub fn grows(&self) -> bool {
        matches!(self.start, Bound::Unbounded) && !self.excludes()
    }

    /// Returns whether the frame ends at CURRENT ROW.
    pub fn ends_at_current_row(&self) -> bool {
        matches!(self.end, Bound::Current)
    }

    /// Returns whether the frame is in ROWS mode.
    pub fn counts_rows(&self) -> bool {
        self.units == FrameUnits::Rows
    }

    /// Returns whether the frame has a RANGE offset, which needs the values of the sort key.
    pub fn reads_key(&self) -> bool {
        matches!(self.start, Bound::Value(_)) || matches!(self.end, Bound::Value(_))
    }

    /// Returns the first row of a frame and the row after it, before exclusion. Neither decreases from one row to the
    /// next, except with a RANGE offset. `key` is the first sort key's column; see [`Self::reads_key`].
    #[inline]
    pub fn rows(
        &self,
        at: Position,
        peers: &Peers,
        key: &[Datum],
        context: &EvalContext<'_>,
    ) -> Result<(usize, usize), SqlError> {
        let edge = |bound: &Bound, is_end: bool| {
            let (here, by_rows) = (usize::from(is_end), self.counts_rows());
            let here = here + if by_rows { at.row } else { at.group };
            let place = match bound {
                Bound::Unbounded => return Ok(if is_end { peers.rows() } else { 0 }),
                Bound::Value(by) => return self.in_range(at, peers, key, by, is_end, context),
                Bound::Current => here,
                Bound::Preceding(count) => here.saturating_sub(*count),
                Bound::Following(count) => here.saturating_add(*count),
            };
            Ok(if by_rows { place.min(peers.rows()) } else { peers.start(place) })
        };
        let start = edge(&self.start, false)?;
        Ok((start, edge(&self.end, true)?.max(start)))
    }

    /// Applies the frame exclusion, and returns the remaining row ranges in order. They may be empty.
    pub(super) fn parts(&self, at: Position, peers: &Peers, (start, end): (usize, usize)) -> [(usize, usize); 3] {
        let within = |from: usize, to: usize| (from.clamp(start, end), to.clamp(start, end));
        let (row, first, after) = (at.row, peers.start(at.group), peers.start(at.group + 1));
        match self.exclude {
            FrameExclusion::Nothing => [(start, end), (end, end), (end, end)],
            FrameExclusion::CurrentRow => [within(start, row), within(row + 1, end), (end, end)],
            FrameExclusion::Group => [within(start, first), within(after, end), (end, end)],
            FrameExclusion::Ties => [within(start, first), within(row, row + 1), within(after, end)],
        }
    }

    /// Returns the first row of a RANGE frame, or the first row after it if `is_end` is set. A row with a NULL sort key
    /// has only its peers in range.
    fn in_range(
        &self,
        at: Position,
        peers: &Peers,
        key: &[Datum],
        by: &Distance,
        is_end: bool,
        context: &EvalContext<'_>,
    ) -> Result<usize, SqlError> {
        let base = key.get(at.row).ok_or_else(|| SqlError::internal("RANGE with an offset requires a sort key"))?;
        if base.is_null() {
            return Ok(peers.start(at.group + usize::from(is_end)));
        }
        let mut failed = None;
        let count = key.partition_point(|value| {
            if value.is_null() {
                return self.nulls_first;
            }
            match by.reaches(value, base, is_end != self.descending, context) {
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

/// Checks the offset of one bound. `which` names the bound in messages.
fn bound(call: &WindowCall, bound: &FrameBound, offset: Option<&Datum>, which: &str) -> Result<Bound, SqlError> {
    let following = match bound {
        FrameBound::UnboundedPreceding | FrameBound::UnboundedFollowing => return Ok(Bound::Unbounded),
        FrameBound::CurrentRow => return Ok(Bound::Current),
        FrameBound::Preceding(_) => false,
        FrameBound::Following(_) => true,
    };
    match (call.frame.units, offset) {
        (_, Some(Datum::Null)) => {
            Err(SqlError::new(SqlState::NULL_VALUE_NOT_ALLOWED, format!("frame {which} offset must not be null")))
        }
        (FrameUnits::Rows | FrameUnits::Groups, Some(Datum::Int8(..0))) => {
            Err(SqlError::new(SqlState::of(b"22013"), format!("frame {which} offset must not be negative")))
        }
        (FrameUnits::Rows | FrameUnits::Groups, Some(Datum::Int8(count))) => {
            let count = usize::try_from(*count).unwrap_or(usize::MAX);
            Ok(if following { Bound::Following(count) } else { Bound::Preceding(count) })
        }
        (FrameUnits::Range, Some(value)) => {
            let [key] = call.order_by.as_slice() else {
                return Err(SqlError::unsupported("RANGE with an offset and several sort keys"));
            };
            let distance = Distance::new(key.expr.ty().id, value.clone(), following == key.descending);
            distance.map(Bound::Value).ok_or_else(|| SqlError::unsupported("RANGE with an offset over this type"))
        }
        (_, other) => Err(SqlError::internal(format!("unexpected frame offset {other:?}"))),
    }
}
