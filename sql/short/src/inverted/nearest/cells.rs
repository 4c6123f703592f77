//! Best-first search of shapes. The curve positions of a level form a binary tree, whose nodes are rectangles. The
//! search reads both ends of the nearest unread key range, and splits the rest at the first bit in which they differ.
//! It halves the nearer part a few more times without reading it, because a seek costs as much as many entries.

use std::cmp::Reverse;
use std::collections::BinaryHeap;

use cairn_base::SpaceId;
use cairn_sql_catalog::index_keys::KeyClass;
use cairn_sql_types::Datum;
use cairn_txn::Direction;

use super::{Frontier, NULL_RANK, Queue, Rank};
use crate::api::{ExecContext, Stop};
use crate::inverted::geometry::{Rectangle, place, token_start};
use crate::inverted::postings::RowKey;
use crate::inverted::region::key_range;
use crate::inverted::tokens::{NULL, float_ordinal, split_token};

/// The number of entries that are read from the start of a cell before it is split.
const CELL_ENTRIES: usize = 12;

/// The most parts of one split. Some may be empty, and cost a seek for nothing.
const PARTS_MAX: usize = 7;

/// A range of entries, with a lower bound of their distances.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
struct Cell {
    bound: Rank,
    start: Vec<u8>,
    end: Vec<u8>,
}

pub(super) struct Cells {
    space: SpaceId,
    /// The bounding box of the operand, if it has one.
    origin: Option<Rectangle>,
    unread: BinaryHeap<Reverse<Cell>>,
}

impl Cells {
    /// Starts a search of the index column at this position.
    pub(super) fn new(space: SpaceId, position: u8, operand: &Datum) -> Self {
        let shapes = Cell { bound: 0, start: vec![position], end: vec![position, NULL] };
        let nulls = Cell { bound: NULL_RANK, start: vec![position, NULL], end: vec![position + 1] };
        Self { space, origin: Rectangle::window(operand), unread: [shapes, nulls].map(Reverse).into() }
    }

    /// Returns the bound of the shapes in a part of a cell.
    fn bound_within(&self, cell: &Cell, part: Option<Rectangle>) -> Rank {
        self.origin.zip(part).map_or(0, |(origin, part)| float_ordinal(origin.distance_bound(&part))).max(cell.bound)
    }

    /// Returns up to `most` entries from one end of a cell.
    fn read(
        &self,
        exec: &ExecContext<'_>,
        cell: &Cell,
        direction: Direction,
        most: usize,
    ) -> Result<Vec<Vec<u8>>, Stop> {
        let mut cursor = exec.shard.scan(exec.txn, self.space, key_range(&cell.start, Some(&cell.end)), direction)?;
        let mut entries = Vec::with_capacity(most);
        while entries.len() < most
            && let Some(entry) = cursor.next()?
        {
            entries.push(entry.key.to_vec());
        }
        Ok(entries)
    }

    /// Divides the entries of a cell from `first` to `last`. Those from `read` up to `first` have been read.
    fn split(&self, cell: &Cell, [read, first, last]: [&[u8]; 3]) -> Result<Vec<Cell>, Stop> {
        let place_of = |entry: &[u8]| split_token(KeyClass::Geometry, &entry[1..]).map(|(token, _)| place(token));
        let mut rest = Cell { bound: cell.bound, start: first.to_vec(), end: [last, &[0]].concat() };
        if first[1] != last[1] {
            let middle = vec![first[0], first[1] + 1];
            let end = std::mem::replace(&mut rest.end, middle.clone());
            return Ok(vec![rest, Cell { bound: cell.bound, start: middle, end }]);
        }
        let (Some((level, mut low)), Some((_, mut high))) = (place_of(first)?, place_of(last)?) else {
            return Ok(vec![rest]);
        };
        let bound = |position, bits| self.bound_within(cell, Some(Rectangle::of_cell(level, position, bits)));
        // One read probably covers a part of this length.
        let short = place_of(read)?.map_or(0, |(_, position)| low.saturating_sub(position));
        let mut parts = Vec::new();
        rest.bound = bound(low, 0);
        while low < high && (parts.is_empty() || high - low > short && parts.len() + 1 < PARTS_MAX) {
            let bit = (low ^ high).ilog2();
            let position = (high >> bit) << bit;
            let middle = [&first[..1], &token_start(level, position)[..]].concat();
            let lower = Cell { bound: bound(low, bit), start: rest.start, end: middle.clone() };
            let upper = Cell { bound: bound(high, bit), start: middle, end: rest.end };
            if lower.bound <= upper.bound {
                parts.push(upper);
                (rest, high) = (lower, position - 1);
            } else {
                parts.push(lower);
                (rest, low) = (upper, position);
            }
        }
        parts.push(rest);
        Ok(parts)
    }
}

impl Frontier for Cells {
    fn bound(&self) -> Option<Rank> {
        self.unread.peek().map(|cell| cell.0.bound)
    }

    fn expand(&mut self, exec: &ExecContext<'_>, candidates: &mut Queue) -> Result<(), Stop> {
        let Some(Reverse(cell)) = self.unread.peek() else { return Ok(()) };
        let (entries, mut parts) = (self.read(exec, cell, Direction::Forward, CELL_ENTRIES + 1)?, Vec::new());
        if let Some(first) = entries.get(CELL_ENTRIES) {
            let last = self.read(exec, cell, Direction::Backward, 1)?;
            parts = self.split(cell, [&entries[0], first, last.first().unwrap_or(first)].map(Vec::as_slice))?;
        }
        for entry in entries.iter().take(CELL_ENTRIES) {
            let (token, key) = split_token(KeyClass::Geometry, &entry[1..])?;
            candidates.push(Reverse((self.bound_within(cell, Rectangle::of_token(token)), RowKey::from_slice(key))));
        }
        self.unread.pop();
        self.unread.extend(parts.into_iter().map(Reverse));
        Ok(())
    }
}
