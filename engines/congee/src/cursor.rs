//! Range scans in both directions. A cursor holds reference counts and no epoch guard between calls, so an open cursor
//! does not delay memory reclamation.

use std::ops::Bound;
use std::sync::Arc;

use cairn_engine_api::{Cursor, Direction, EngineError, Entry, KeyRange, Timestamp};

use crate::bucket::{LEFT, Node, RIGHT, prefix};
use crate::index::CHUNK_ENTRIES;
use crate::row::{Key, Row};
use crate::space::Space;

pub(crate) struct Scan {
    space: Arc<Space>,
    start: Bound<Key>,
    end: Bound<Key>,
    at: Timestamp,
    direction: Direction,
    /// The inclusive range of prefixes that has not been fetched yet.
    unfetched: Option<(u64, u64)>,
    /// Width of the next window of a reverse scan.
    window: u64,
    /// Fetched buckets. The last one is visited next.
    buckets: Vec<Arc<Node>>,
    /// Nodes of the current bucket that remain to be returned. The last one is returned next.
    path: Vec<Arc<Node>>,
    current: Option<Arc<Node>>,
}

impl Scan {
    pub(crate) fn new(space: Arc<Space>, range: KeyRange<'_>, at: Timestamp, direction: Direction) -> Self {
        let prefix_or = |bound: Bound<&[u8]>, unbounded: u64| match bound {
            Bound::Included(key) | Bound::Excluded(key) => prefix(key),
            Bound::Unbounded => unbounded,
        };
        let (first, last) = (prefix_or(range.start, 0), prefix_or(range.end, u64::MAX));
        Self {
            space,
            start: range.start.map(Key::from_slice),
            end: range.end.map(Key::from_slice),
            at,
            direction,
            unfetched: (first <= last).then_some((first, last)),
            window: CHUNK_ENTRIES as u64 / 2,
            buckets: Vec::new(),
            path: Vec::new(),
            current: None,
        }
    }

    /// Returns the next row that is visible in the snapshot.
    pub(crate) fn next_row(&mut self) -> Option<&Row> {
        loop {
            if let Some(node) = self.path.pop() {
                self.descend(node.children[1 - self.first_side()].clone());
                if node.row.visible(self.at).is_some() {
                    return Some(&self.current.insert(node).row);
                }
            } else if let Some(bucket) = self.buckets.pop() {
                self.descend(Some(bucket));
            } else {
                let (first, last) = self.unfetched?;
                match self.direction {
                    Direction::Forward => self.fetch_forward(first, last),
                    Direction::Backward => self.fetch_backward(first, last),
                }
            }
        }
    }

    /// Returns the child that comes first in the scan's direction.
    fn first_side(&self) -> usize {
        match self.direction {
            Direction::Forward => LEFT,
            Direction::Backward => RIGHT,
        }
    }

    /// Pushes the path to the first in-range row of `tree`, omitting nodes that are out of range.
    fn descend(&mut self, mut tree: Option<Arc<Node>>) {
        let from_start = KeyRange { start: self.start.as_ref().map(Key::as_slice), end: Bound::Unbounded };
        let up_to_end = KeyRange { start: Bound::Unbounded, end: self.end.as_ref().map(Key::as_slice) };
        while let Some(node) = tree {
            if !from_start.contains(&node.row.key) {
                tree = node.children[RIGHT].clone();
            } else if !up_to_end.contains(&node.row.key) {
                tree = node.children[LEFT].clone();
            } else {
                tree = node.children[self.first_side()].clone();
                self.path.push(node);
            }
        }
    }

    fn fetch_forward(&mut self, first: u64, last: u64) {
        let chunk = self.space.buckets.range(first, last);
        self.unfetched = chunk.next.map(|next| (next, last));
        self.buckets.extend(chunk.entries.into_iter().rev().map(|(_, bucket)| bucket));
    }

    /// Scans forward over a window that ends at `last`. A window that does not fit in one chunk is discarded and
    /// halved; one of width zero always fits. A sparse window doubles the width of the next one.
    fn fetch_backward(&mut self, first: u64, last: u64) {
        let from = last.saturating_sub(self.window).max(first);
        let chunk = self.space.buckets.range(from, last);
        if chunk.next.is_some() {
            self.window = (last - from) / 2;
            return;
        }
        if chunk.entries.len() < CHUNK_ENTRIES / 4 {
            self.window = self.window.saturating_mul(2).max(1);
        }
        self.unfetched = (from > first).then(|| (first, from - 1));
        self.buckets.extend(chunk.entries.into_iter().map(|(_, bucket)| bucket));
    }
}

impl Cursor for Scan {
    fn next(&mut self) -> Result<Option<Entry<'_>>, EngineError> {
        let at = self.at;
        Ok(self.next_row().and_then(|row| Some(Entry { key: &row.key, value: row.visible(at)?.1 })))
    }
}
