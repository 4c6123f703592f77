//! The row versions of one page, in one buffer. Their keys have no space number.

use std::ops::Range;

use cairn_engine_api::{Direction, Entry, Timestamp};

use crate::keys::Number;

/// The most bytes and rows that one scan records.
pub(super) const RECORDED_BYTES_MAX: usize = 64 << 10;
const RECORDED_ROWS_MAX: usize = 512;

#[derive(Clone, Default)]
pub(super) struct Rows {
    data: Vec<u8>,
    /// In key order, and newest first for each key.
    versions: Vec<Version>,
}

#[derive(Clone, Copy)]
struct Version {
    /// The offsets of its key, its value and its end in the data.
    key: u32,
    value: u32,
    end: u32,
    /// The first and the last snapshot that see it.
    first: Timestamp,
    last: Timestamp,
}

impl Rows {
    pub(super) fn memory(&self) -> usize {
        self.data.capacity() + self.versions.capacity() * size_of::<Version>()
    }

    pub(super) fn data_bytes(&self) -> usize {
        self.data.len()
    }

    /// Appends the next row of a scan. Returns `false` instead if the page is full.
    pub(super) fn record(&mut self, entry: Entry<'_>) -> bool {
        let fits = self.versions.len() < RECORDED_ROWS_MAX
            && self.data.len() + entry.key.len() + entry.value.len() <= RECORDED_BYTES_MAX;
        if fits {
            let version = self.store(entry, Timestamp::ZERO);
            self.versions.push(version);
        }
        fits
    }

    /// Returns the key that was recorded last.
    pub(super) fn last_key(&self) -> Option<&[u8]> {
        self.versions.last().map(|version| self.key(version))
    }

    /// Returns a copy of the recorded rows that is in key order and has no spare capacity.
    pub(super) fn to_sorted(&self, direction: Direction) -> Self {
        let mut sorted = self.clone();
        if direction == Direction::Backward {
            sorted.versions.reverse();
        }
        sorted
    }

    /// Replaces or deletes the row of `key` for the snapshots from `at` on.
    pub(super) fn write(&mut self, key: &[u8], at: Timestamp, row: Option<&[u8]>) {
        let position = self.position(key);
        if self.versions.get(position).is_some_and(|newest| self.key(newest) == key) {
            let last = &mut self.versions[position].last;
            *last = Timestamp(last.0.min(at.0.saturating_sub(1)));
        }
        let Some(value) = row else { return };
        let bytes = key.len() + value.len();
        if self.data.capacity() - self.data.len() < bytes {
            self.data.reserve_exact(bytes + self.data.len() / 8);
        }
        let version = self.store(Entry { key, value }, at);
        self.versions.insert(position, version);
    }

    pub(super) fn get(&self, key: &[u8], at: Timestamp) -> Option<&[u8]> {
        (self.position(key)..self.versions.len())
            .take_while(|position| self.entry(*position).key == key)
            .find(|position| self.is_visible(*position, at))
            .map(|position| self.entry(position).value)
    }

    /// Returns the positions of the versions from one stored key up to another, which may be the end of the space.
    pub(super) fn between(&self, space: Number, start: &[u8], end: &[u8]) -> Range<usize> {
        let position = |stored: &[u8]| space.user_key(stored).map_or(self.versions.len(), |key| self.position(key));
        position(start)..position(end)
    }

    pub(super) fn is_visible(&self, position: usize, at: Timestamp) -> bool {
        let Version { first, last, .. } = self.versions[position];
        first <= at && at <= last
    }

    pub(super) fn entry(&self, position: usize) -> Entry<'_> {
        let version = &self.versions[position];
        Entry { key: self.key(version), value: &self.data[version.value as usize..version.end as usize] }
    }

    fn key(&self, version: &Version) -> &[u8] {
        &self.data[version.key as usize..version.value as usize]
    }

    /// Returns the position of the first version whose key is not below `key`.
    fn position(&self, key: &[u8]) -> usize {
        self.versions.partition_point(|version| self.key(version) < key)
    }

    fn store(&mut self, entry: Entry<'_>, first: Timestamp) -> Version {
        let key = self.data.len() as u32;
        self.data.extend_from_slice(entry.key);
        self.data.extend_from_slice(entry.value);
        Version { key, value: key + entry.key.len() as u32, end: self.data.len() as u32, first, last: Timestamp::MAX }
    }
}
