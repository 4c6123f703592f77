//! Sorted runs: large records that are searched in place.
//!
//! A record's keys are in (space, key) order, so a list of their offsets supports binary search. A transaction with a
//! million rows enters the overlay and the window in one pass and leaves them in one step, instead of a million
//! insertions and removals on the core.

pub(crate) mod deleted_prefix;

use std::rc::Rc;

use cairn_base::SpaceId;
use cairn_engine_api::{Direction, KeyRange, Op};

use crate::overlay::Visible;
use crate::readset::Read;
use crate::record::{self, Ops, Record};

/// A large record with an index of its keys.
#[derive(Debug)]
pub(crate) struct Run {
    pub(crate) record: Rc<Record>,
    contents: Contents,
}

/// The index of a record, built in one pass on any thread.
#[derive(Clone, Debug, Default)]
pub(crate) struct Contents {
    spaces: Vec<RunSpace>,
    /// Spaces that the record creates.
    pub(crate) created: Vec<SpaceId>,
    /// Spaces that the record drops.
    pub(crate) dropped: Vec<SpaceId>,
    keys: usize,
}

#[derive(Clone, Debug)]
struct RunSpace {
    space: SpaceId,
    /// The offsets of the operations, in key order.
    places: Vec<u32>,
}

impl Contents {
    /// Indexes a well-formed record.
    pub(crate) fn of(record: &[u8]) -> Self {
        let mut contents = Self::default();
        for (place, op) in record::ops(record) {
            let space = op.space();
            match op {
                Op::CreateSpace { .. } => contents.created.push(space),
                Op::DropSpace { .. } => contents.dropped.push(space),
                Op::Put { .. } | Op::Delete { .. } => {
                    contents.keys += 1;
                    match contents.spaces.last_mut() {
                        Some(last) if last.space == space => last.places.push(place),
                        _ => contents.spaces.push(RunSpace { space, places: vec![place] }),
                    }
                }
            }
        }
        // The rows of the change log precede all others.
        contents.spaces.sort_by_key(|written| written.space);
        contents
    }

    /// Iterates over the spaces in which the record writes keys.
    pub(crate) fn written(&self) -> impl Iterator<Item = SpaceId> {
        self.spaces.iter().map(|written| written.space)
    }
}

impl Run {
    pub(crate) fn new(record: Rc<Record>, contents: Contents) -> Self {
        Self { record, contents }
    }

    /// Returns whether the record drops `space`.
    pub(crate) fn drops(&self, space: SpaceId) -> bool {
        self.contents.dropped.contains(&space)
    }

    pub(crate) fn contents(&self) -> &Contents {
        &self.contents
    }

    pub(crate) fn into_parts(self) -> (Rc<Record>, Contents) {
        (self.record, self.contents)
    }

    /// Returns the largest key written in a space.
    pub(crate) fn last_key(&self, space: SpaceId) -> Option<&[u8]> {
        self.places(space).last().map(|place| self.op(*place).0)
    }

    /// Returns the number of keys written.
    pub(crate) fn len(&self) -> usize {
        self.contents.keys
    }

    /// Returns whether the record writes any key that `read` covers.
    pub(crate) fn touches(&self, space: SpaceId, read: Read<'_>) -> bool {
        if self.contents.created.contains(&space) || self.contents.dropped.contains(&space) {
            return true;
        }
        match read {
            Read::Point(key) => self.get(space, key).is_some(),
            Read::Range(range) => self.scan(space, range, Direction::Forward).next().is_some(),
        }
    }

    /// Returns the version of `key` that the record writes.
    pub(crate) fn get(&self, space: SpaceId, key: &[u8]) -> Option<Visible<'_>> {
        let places = self.places(space);
        let found = places.binary_search_by(|place| self.op(*place).0.cmp(key)).ok()?;
        Some(self.visible(places[found]).1)
    }

    /// Iterates over the versions that the record writes in a range.
    pub(crate) fn scan(&self, space: SpaceId, range: KeyRange<'_>, direction: Direction) -> RunScan<'_> {
        let places = self.places(space);
        let below = KeyRange { end: range.end, ..KeyRange::ALL };
        let above = KeyRange { start: range.start, ..KeyRange::ALL };
        let start = places.partition_point(|place| !above.contains(self.op(*place).0));
        let end = places.partition_point(|place| below.contains(self.op(*place).0));
        RunScan { run: self, places: places.get(start..end).unwrap_or_default(), direction }
    }

    fn places(&self, space: SpaceId) -> &[u32] {
        let spaces = &self.contents.spaces;
        let found = spaces.binary_search_by_key(&space, |run| run.space);
        found.map_or(&[], |at| &spaces[at].places)
    }

    fn op(&self, place: u32) -> (&[u8], Option<&[u8]>) {
        match Ops::op_at(&self.record.bytes, place) {
            Op::Put { key, value, .. } => (key, Some(value)),
            Op::Delete { key, .. } => (key, None),
            Op::CreateSpace { .. } | Op::DropSpace { .. } => unreachable!("runs list keys only"),
        }
    }

    fn visible(&self, place: u32) -> (&[u8], Visible<'_>) {
        let (key, row) = self.op(place);
        (key, Visible { index: self.record.index, row })
    }
}

/// An iterator over a key range of a run.
#[derive(Clone, Debug)]
pub(crate) struct RunScan<'a> {
    run: &'a Run,
    places: &'a [u32],
    direction: Direction,
}

impl<'a> Iterator for RunScan<'a> {
    type Item = (&'a [u8], Visible<'a>);

    fn next(&mut self) -> Option<Self::Item> {
        let (place, rest) = match self.direction {
            Direction::Forward => self.places.split_first()?,
            Direction::Backward => self.places.split_last()?,
        };
        self.places = rest;
        Some(self.run.visible(*place))
    }

    fn nth(&mut self, skipped: usize) -> Option<Self::Item> {
        let left = self.places.len().saturating_sub(skipped);
        self.places = match self.direction {
            Direction::Forward => &self.places[self.places.len() - left..],
            Direction::Backward => &self.places[..left],
        };
        self.next()
    }
}

#[cfg(test)]
mod tests {
    use std::ops::Bound;

    use cairn_base::{LogIndex, Timestamp};

    use super::*;
    use crate::record::RecordWriter;

    const T: SpaceId = SpaceId(3);

    /// Builds a record that writes the even numbers below 100, deletes 50, and drops space 9.
    fn run() -> Run {
        let even = || (0..100u8).step_by(2);
        let bytes = even().map(|key| if key == 50 { RecordWriter::delete_len(1) } else { RecordWriter::put_len(1, 1) });
        let mut record = RecordWriter::new(bytes.sum::<usize>() + RecordWriter::drop_len());
        for key in even() {
            match key {
                50 => record.delete(T, &[key]),
                _ => record.put(T, &[key], &[key]),
            }
        }
        record.drop(SpaceId(9));
        let bytes = record.finish(Timestamp(7));
        let contents = Contents::of(&bytes);
        Run::new(Rc::new(Record { bytes, at: Timestamp(7), index: LogIndex(3) }), contents)
    }

    #[test]
    fn keys_are_found_and_others_are_not() {
        let run = run();
        assert_eq!(run.len(), 50);
        assert_eq!(run.get(T, &[40]).map(|version| version.row), Some(Some(&[40u8][..])));
        assert_eq!(run.get(T, &[50]).map(|version| version.row), Some(None));
        assert!(run.get(T, &[41]).is_none() && run.get(SpaceId(4), &[40]).is_none());
    }

    #[test]
    fn ranges_are_walked_both_ways() {
        let run = run();
        let range = KeyRange { start: Bound::Excluded(&[40]), end: Bound::Included(&[46]) };
        let keys = |direction| run.scan(T, range, direction).map(|(key, _)| key[0]).collect::<Vec<_>>();
        assert_eq!(keys(Direction::Forward), [42, 44, 46]);
        assert_eq!(keys(Direction::Backward), [46, 44, 42]);
        let upside_down = KeyRange { start: Bound::Included(&[9]), end: Bound::Included(&[3]) };
        assert_eq!(run.scan(T, upside_down, Direction::Forward).count(), 0);
    }

    #[test]
    fn reads_are_touched_by_keys_and_by_whole_spaces() {
        let run = run();
        let gap = KeyRange { start: Bound::Excluded(&[40]), end: Bound::Excluded(&[42]) };
        assert!(run.touches(T, Read::Point(&[50])) && run.touches(T, Read::Range(KeyRange::ALL)));
        assert!(!run.touches(T, Read::Point(&[51])) && !run.touches(T, Read::Range(gap)));
        assert!(run.touches(SpaceId(9), Read::Point(&[1])), "the space is gone");
    }
}
