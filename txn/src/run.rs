//! Sorted runs: records with an index of their keys.
//!
//! A record's keys are in (space, key) order, so a list of their offsets supports binary search. The record is decoded
//! once, to build that list, and the window and the fast engines then use the list.

pub(crate) mod deleted_prefix;

use cairn_base::{EngineCode, LogIndex, SpaceId};
use cairn_engine_api::{Direction, KeyRange, Op};
use smallvec::SmallVec;

use crate::bounds::slice_in_range;
use crate::readset::Read;
use crate::record::{HEADER_BYTES, KeyPlace, Ops, Record, RecordView};

/// A record with an index of its keys. It is immutable, so any thread can read it.
#[derive(Debug)]
pub(crate) struct Run {
    pub(crate) record: Record,
    contents: Contents,
}

/// The index of a record, built in one pass on any thread.
#[derive(Clone, Debug, Default)]
pub(crate) struct Contents {
    /// In (space, key) order.
    keys: Vec<KeyPlace>,
    /// The engines that have to apply the record, each with its number of keys.
    engines: SmallVec<[(EngineCode, u32); 2]>,
    /// Spaces that the record creates.
    pub(crate) created: Vec<SpaceId>,
    /// Spaces that the record drops.
    pub(crate) dropped: Vec<SpaceId>,
}

/// A visible version: the commit's index, and the row or `None` where it was deleted.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Visible<'a> {
    pub(crate) index: LogIndex,
    pub(crate) row: Option<&'a [u8]>,
}

impl Contents {
    /// Indexes a well-formed record.
    pub(crate) fn of(record: &[u8]) -> Self {
        let ops: usize = RecordView::parse(record).expect("own records are well formed").len();
        let mut contents = Self { keys: Vec::with_capacity(ops), ..Self::default() };
        let (mut offset, mut is_sorted): (usize, bool) = (HEADER_BYTES, true);
        while offset < record.len() {
            let Some(place) = KeyPlace::decode(record, offset) else {
                offset = contents.add_space_change(record, offset);
                continue;
            };
            is_sorted &= contents.keys.last().is_none_or(|last| last.space <= place.space);
            contents.keys.push(place);
            offset = place.end();
        }
        // The rows of the change log precede all others.
        if !is_sorted {
            contents.keys.sort_by_key(|place| place.space);
        }
        let mut rest: &[KeyPlace] = &contents.keys;
        while let Some(engine) = rest.first().map(|first| first.space.engine()) {
            let count: usize = rest.partition_point(|place| place.space.engine() == engine);
            match contents.engines.iter_mut().find(|(code, _)| *code == engine) {
                Some((_, keys)) => *keys = count as u32,
                None => contents.engines.push((engine, count as u32)),
            }
            rest = &rest[count..];
        }
        contents
    }

    /// Adds the operation at `offset`, which creates or drops a space. Returns the offset after it.
    #[cold]
    fn add_space_change(&mut self, record: &[u8], offset: usize) -> usize {
        let (op, next) = Ops::op_and_next(record, Some(offset as u32));
        let space: SpaceId = op.space();
        if matches!(op, Op::CreateSpace { .. }) { &mut self.created } else { &mut self.dropped }.push(space);
        if !self.engines().any(|engine| engine == space.engine()) {
            self.engines.push((space.engine(), 0));
        }
        next.map_or(record.len(), |next| next as usize)
    }

    /// Iterates over the spaces in which the record writes keys.
    pub(crate) fn written(&self) -> impl Iterator<Item = SpaceId> {
        let first_after = |space: &SpaceId| self.keys.get(self.keys.partition_point(|place| place.space <= *space));
        std::iter::successors(self.keys.first(), move |place| first_after(&place.space)).map(|place| place.space)
    }

    /// Iterates over the engines that have to apply the record.
    #[inline]
    pub(crate) fn engines(&self) -> impl Iterator<Item = EngineCode> {
        self.engines.iter().map(|(engine, _)| *engine)
    }

    /// Returns whether the record creates or drops a space.
    #[inline]
    pub(crate) fn changes_spaces(&self) -> bool {
        !self.created.is_empty() || !self.dropped.is_empty()
    }
}

impl Run {
    pub(crate) fn new(record: Record, contents: Contents) -> Self {
        Self { record, contents }
    }

    /// Returns whether the record drops `space`.
    pub(crate) fn drops(&self, space: SpaceId) -> bool {
        self.contents.dropped.contains(&space)
    }

    pub(crate) fn contents(&self) -> &Contents {
        &self.contents
    }

    pub(crate) fn into_parts(self) -> (Record, Contents) {
        (self.record, self.contents)
    }

    /// Returns the largest key written in a space.
    pub(crate) fn last_key(&self, space: SpaceId) -> Option<&[u8]> {
        self.scan(space, KeyRange::ALL, Direction::Backward).next().map(|(key, _)| key)
    }

    /// Returns the number of keys written.
    pub(crate) fn len(&self) -> usize {
        self.contents.keys.len()
    }

    /// Returns the number of keys written in the spaces of one engine.
    pub(crate) fn keys_in(&self, engine: EngineCode) -> usize {
        self.contents.engines.iter().find(|(code, _)| *code == engine).map_or(0, |(_, keys)| *keys as usize)
    }

    /// Iterates over the written keys. Their order defines the positions of [`Self::key`] and [`Self::version`].
    #[inline]
    pub(crate) fn keys(&self) -> impl Iterator<Item = (SpaceId, &[u8])> {
        self.contents.keys.iter().map(|place| (place.space, place.key(&self.record.bytes)))
    }

    #[inline]
    pub(crate) fn key(&self, position: usize) -> (SpaceId, &[u8]) {
        let place: &KeyPlace = &self.contents.keys[position];
        (place.space, place.key(&self.record.bytes))
    }

    #[inline]
    pub(crate) fn version(&self, position: usize) -> Visible<'_> {
        self.visible(&self.contents.keys[position])
    }

    /// Appends the operations for one engine.
    pub(crate) fn push_ops<'a>(&'a self, engine: EngineCode, ops: &mut Vec<Op<'a>>) {
        if self.contents.changes_spaces() {
            return ops.extend(self.record.ops().map(|(_, op)| op).filter(|op| op.space().engine() == engine));
        }
        let (keys, bytes): (&[KeyPlace], &[u8]) = (&self.contents.keys, &self.record.bytes);
        let first: usize = keys.iter().take_while(|place| place.space.engine() != engine).count();
        ops.extend(keys[first..][..self.keys_in(engine)].iter().map(|place| match place.row(bytes) {
            Some(value) => Op::Put { space: place.space, key: place.key(bytes), value },
            None => Op::Delete { space: place.space, key: place.key(bytes) },
        }));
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
        let compare = |place: &KeyPlace| place.space.cmp(&space).then_with(|| place.key(&self.record.bytes).cmp(key));
        self.contents.keys.binary_search_by(compare).ok().map(|position| self.version(position))
    }

    /// Iterates over the versions that the record writes in a range.
    pub(crate) fn scan(&self, space: SpaceId, range: KeyRange<'_>, direction: Direction) -> RunScan<'_> {
        let bytes: &[u8] = &self.record.bytes;
        let places = slice_in_range(&self.contents.keys, space, range, |place| place.space, |place| place.key(bytes));
        RunScan { run: self, places, direction }
    }

    #[inline]
    fn visible(&self, place: &KeyPlace) -> Visible<'_> {
        Visible { index: self.record.index, row: place.row(&self.record.bytes) }
    }
}

/// An iterator over a key range of a run.
#[derive(Clone, Debug)]
pub(crate) struct RunScan<'a> {
    run: &'a Run,
    places: &'a [KeyPlace],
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
        Some((place.key(&self.run.record.bytes), self.run.visible(place)))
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

    use cairn_base::Timestamp;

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
        Run::new(Record { bytes, at: Timestamp(7), index: LogIndex(3) }, contents)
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
