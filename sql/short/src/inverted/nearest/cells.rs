//! Best-first search of shapes. The curve positions of a level form a binary tree, whose nodes are rectangles. The
//! search reads both ends of the nearest unread key range, and splits the rest at the first bit in which they differ,
//! so it visits no empty node.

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
const CELL_ENTRIES: usize = 6;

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

    /// Divides the entries of a cell from `first` to `last`.
    fn split(&self, cell: &Cell, first: &[u8], last: &[u8]) -> Result<Vec<Cell>, Stop> {
        let place_of = |entry: &[u8]| split_token(KeyClass::Geometry, &entry[1..]).map(|(token, _)| place(token));
        let part = |start: Vec<u8>, end: Vec<u8>, own| Cell { bound: self.bound_within(cell, own), start, end };
        let (start, end) = (first.to_vec(), [last, &[0]].concat());
        let (middle, lower, upper) = match (place_of(first)?, place_of(last)?) {
            _ if first[1] != last[1] => (vec![first[0], first[1] + 1], None, None),
            (Some((level, low)), Some((_, high))) if low != high => {
                let bit = (low ^ high).ilog2();
                let middle = [&first[..1], &token_start(level, (high >> bit) << bit)[..]].concat();
                (middle, Some(Rectangle::of_cell(level, low, bit)), Some(Rectangle::of_cell(level, high, bit)))
            }
            (same, _) => return Ok(vec![part(start, end, same.map(|(level, own)| Rectangle::of_cell(level, own, 0)))]),
        };
        Ok(vec![part(start, middle.clone(), lower), part(middle, end, upper)])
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
            parts = self.split(cell, first, last.first().unwrap_or(first))?;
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
