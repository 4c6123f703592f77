//! The in-memory Raft log, which implements raft-rs's `Storage`.

use std::cell::Cell;
use std::collections::VecDeque;

use raft::eraftpb::{ConfState, Entry, HardState, Snapshot};
use raft::{Error, GetEntriesContext, RaftState, Storage, StorageError};

use crate::codec::entry_bytes;

/// The retained log entries. All discarded entries have been applied on this instance.
#[derive(Debug, Default)]
pub(crate) struct Store {
    /// The index and term of the last discarded entry.
    before: (u64, u64),
    entries: VecDeque<Entry>,
    bytes: usize,
    pub(crate) hard: HardState,
    pub(crate) voting: ConfState,
    /// A member that needs discarded entries.
    behind: Cell<Option<u64>>,
}

impl Store {
    pub(crate) fn new(index: u64, term: u64) -> Self {
        Self { before: (index, term), ..Self::default() }
    }

    pub(crate) fn first(&self) -> u64 {
        self.before.0 + 1
    }

    pub(crate) fn last(&self) -> u64 {
        self.before.0 + self.entries.len() as u64
    }

    /// Returns the total size of the retained entries.
    pub(crate) fn bytes(&self) -> usize {
        self.bytes
    }

    pub(crate) fn get(&self, index: u64) -> Option<&Entry> {
        self.entries.get(usize::try_from(index.checked_sub(self.first())?).ok()?)
    }

    /// Returns the term of a retained entry or of the last discarded one.
    pub(crate) fn term_of(&self, index: u64) -> Option<u64> {
        if index == self.before.0 { Some(self.before.1) } else { self.get(index).map(|entry| entry.term) }
    }

    /// Appends an entry, replacing any entries from its index on. Returns `false` if that would leave a gap.
    pub(crate) fn put(&mut self, entry: Entry) -> bool {
        if entry.index <= self.before.0 || entry.index > self.last() + 1 {
            return false;
        }
        while self.last() >= entry.index {
            self.bytes -= self.entries.pop_back().as_ref().map_or(0, entry_bytes);
        }
        self.bytes += entry_bytes(&entry);
        self.entries.push_back(entry);
        true
    }

    /// Discards the entries up to `index`.
    pub(crate) fn forget(&mut self, index: u64) {
        while self.first() <= index
            && let Some(entry) = self.entries.pop_front()
        {
            self.bytes -= entry_bytes(&entry);
            self.before = (entry.index, entry.term);
        }
    }

    /// Makes the log start after `index`. Later entries are retained only if they follow that entry.
    pub(crate) fn begin_behind(&mut self, index: u64, term: u64) {
        if index == self.before.0 {
            // Only the term may have been unknown.
            self.before.1 = term;
            return;
        }
        if self.term_of(index) == Some(term) {
            return self.forget(index);
        }
        self.entries.clear();
        self.bytes = 0;
        self.before = (index, term);
    }

    /// Returns, once, the member that needs discarded entries.
    pub(crate) fn take_behind(&self) -> Option<u64> {
        self.behind.take()
    }
}

impl Storage for Store {
    fn initial_state(&self) -> raft::Result<RaftState> {
        Ok(RaftState::new(self.hard.clone(), self.voting.clone()))
    }

    fn entries(
        &self,
        low: u64,
        high: u64,
        bytes_max: impl Into<Option<u64>>,
        _: GetEntriesContext,
    ) -> raft::Result<Vec<Entry>> {
        if low < self.first() {
            return Err(Error::Store(StorageError::Compacted));
        }
        let bytes_max = bytes_max.into().unwrap_or(u64::MAX);
        let wanted = (low..high).map_while(|index| self.get(index));
        let mut bytes = 0;
        let fitting = wanted.enumerate().take_while(|(nth, entry)| {
            bytes += entry_bytes(entry) as u64;
            *nth == 0 || bytes <= bytes_max
        });
        Ok(fitting.map(|(_, entry)| entry.clone()).collect())
    }

    fn term(&self, index: u64) -> raft::Result<u64> {
        let missing = if index < self.before.0 { StorageError::Compacted } else { StorageError::Unavailable };
        self.term_of(index).ok_or(Error::Store(missing))
    }

    fn first_index(&self) -> raft::Result<u64> {
        Ok(self.first())
    }

    fn last_index(&self) -> raft::Result<u64> {
        Ok(self.last())
    }

    /// Records the member and returns no snapshot. Snapshots use their own connections and bypass raft-rs.
    fn snapshot(&self, _: u64, to: u64) -> raft::Result<Snapshot> {
        self.behind.set(Some(to));
        Err(Error::Store(StorageError::SnapshotTemporarilyUnavailable))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn entry(index: u64, term: u64) -> Entry {
        Entry { index, term, data: vec![0; 10].into(), ..Entry::default() }
    }

    #[test]
    fn a_later_entry_replaces_what_stood_there_and_behind() {
        let mut store = Store::new(5, 1);
        assert!((6..10).all(|index| store.put(entry(index, 1))));
        assert!(!store.put(entry(11, 1)) && !store.put(entry(5, 1)), "no gap, and nothing before the beginning");
        assert!(store.put(entry(7, 2)));
        assert_eq!((store.last(), store.term_of(7), store.term_of(5), store.term_of(4)), (7, Some(2), Some(1), None));
        let context = GetEntriesContext::empty(false);
        assert_eq!(store.entries(6, 8, Some(1), context).expect("here").len(), 1, "one always comes");
        store.forget(6);
        assert_eq!((store.first(), store.bytes()), (7, entry_bytes(&entry(7, 2))));
        store.begin_behind(20, 3);
        assert_eq!((store.first(), store.last(), store.bytes()), (21, 20, 0));
    }
}
