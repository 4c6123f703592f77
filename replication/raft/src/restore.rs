//! Restoring a group from its WAL records.

use std::collections::VecDeque;

use bytes::Bytes;
use cairn_base::LogPlace;
use raft::eraftpb::{ConfState, Entry as RaftEntry};

use crate::codec::Malformed;
use crate::group::note_place;
use crate::member::Members;
use crate::record::{Base, Entry, Parts, RecordKind, is_about_members, is_whole_batch, take_entry_record, take_vote};
use crate::store::Store;

/// The WAL does not contain a valid Raft log.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
pub enum RestoreError {
    /// A record is not a valid Raft record.
    #[error("record {} of the log: {source}", place.0)]
    Malformed {
        /// Its WAL position.
        place: LogPlace,
        /// The decoding error.
        #[source]
        source: Malformed,
    },
    /// An entry is missing.
    #[error("record {} of the log holds entry {index}, but the preceding entry is missing", place.0)]
    Gap {
        /// Its WAL position.
        place: LogPlace,
        /// The entry after the gap.
        index: u64,
    },
}

/// Reads WAL records in order, and returns each entry as soon as it is known to be committed.
#[derive(Debug, Default)]
pub struct Restoring {
    store: Option<Store>,
    base: Base,
    commit: u64,
    /// The last index that was returned.
    given: u64,
    places: VecDeque<(u64, LogPlace)>,
    place: LogPlace,
    parts: Parts,
}

/// The state of a group at the end of the WAL.
#[derive(Debug)]
pub struct Restored {
    pub(crate) store: Store,
    pub(crate) base: Base,
    pub(crate) applied: u64,
    pub(crate) places: VecDeque<(u64, LogPlace)>,
    pub(crate) place: LogPlace,
}

impl Restoring {
    /// Starts a restore for engines that have persisted everything up to `kept`.
    pub fn new(kept: u64) -> Self {
        Self { given: kept, ..Self::default() }
    }

    /// Reports that some engine has persisted everything up to `index`, which proves that those entries are committed.
    /// Call it only at the end of the WAL, because entries read before that may still be replaced.
    pub fn is_committed(&mut self, index: u64) {
        self.commit = self.commit.max(index);
    }

    /// Processes one WAL record.
    pub fn take(&mut self, kind: RecordKind, place: LogPlace, payload: &[u8]) -> Result<(), RestoreError> {
        self.place = place;
        let malformed = |source| RestoreError::Malformed { place, source };
        let payload = Bytes::copy_from_slice(payload);
        match kind {
            RecordKind::Entry => {
                let (commit, entry) = take_entry_record(payload).map_err(malformed)?;
                self.commit = self.commit.max(commit);
                self.add(entry, place)?;
            }
            RecordKind::Vote => {
                let (term, vote) = take_vote(payload).map_err(malformed)?;
                let hard = &mut self.store.get_or_insert_default().hard;
                (hard.term, hard.vote) = (term, vote);
            }
            RecordKind::Base => {
                let base = Base::take(payload).map_err(malformed)?;
                let store = self.store.get_or_insert_default();
                // A base that is older than all remaining entries is superseded by a later one.
                if base.is_new {
                    let hard = store.hard.clone();
                    *store = Store::new(base.index, base.term);
                    store.hard = hard;
                } else if store.last() == 0 || base.index + 1 >= store.first() {
                    store.begin_behind(base.index, base.term);
                }
                self.commit = self.commit.max(base.index).max(base.members_at.min(store.last()));
                self.given = self.given.max(base.index);
                self.base = base;
            }
        }
        Ok(())
    }

    fn add(&mut self, entry: RaftEntry, place: LogPlace) -> Result<(), RestoreError> {
        let (index, term) = (entry.index, entry.term);
        let store = self.store.get_or_insert_default();
        if self.base.index < index && (store.last() == 0 || index < store.first()) {
            // The WAL starts in the middle of the Raft log, possibly with entries that were later replaced. A
            // checkpoint covers all earlier entries, whatever their term.
            let hard = store.hard.clone();
            *store = Store::new(index - 1, 0);
            store.hard = hard;
        }
        if index < store.first() {
            return Ok(());
        }
        note_place(&mut self.places, index, place);
        if !store.put(entry) {
            return Err(RestoreError::Gap { place, index });
        }
        // The vote for that term may have been in a truncated segment.
        store.hard.term = store.hard.term.max(term);
        Ok(())
    }

    /// Returns the next entry that is known to be committed and that the engines may lack.
    pub fn next_committed(&mut self) -> Option<Entry> {
        let store = self.store.as_mut()?;
        if self.given >= self.commit {
            return None;
        }
        let entry = self.parts.read(store.get(self.given + 1)?);
        self.given += 1;
        Some(entry)
    }

    /// Returns whether this instance has a Raft log. Otherwise it needs a snapshot.
    pub fn has_history(&self) -> bool {
        self.base.index > 0
    }

    /// Returns the last index, its term, and the known commit index.
    pub fn end(&self) -> (u64, u64, u64) {
        let last = self.store.as_ref().map_or(0, Store::last).max(self.base.index);
        let term = self.store.as_ref().and_then(|store| store.term_of(last)).unwrap_or(self.base.term);
        (last, term, self.commit.min(last))
    }

    /// Returns the newest batch that is still in the log.
    pub fn newest(&self) -> Option<Bytes> {
        let store = self.store.as_ref()?;
        let mut entries = (store.first()..=store.last()).rev().filter_map(|index| store.get(index));
        entries.find(|entry| is_whole_batch(entry)).map(|entry| entry.data.clone())
    }

    /// Returns the membership, as far as this instance knows it.
    pub fn members(&self) -> &Members {
        &self.base.members
    }

    /// Returns the base of a group that continues with only this member and all local entries.
    pub fn alone(&self, id: u64) -> Base {
        let mut base = self.base.clone();
        let others: Vec<u64> = base.members.present().map(|member| member.id).filter(|other| *other != id).collect();
        others.into_iter().for_each(|other| base.members.expel(other));
        // This also supersedes the membership changes in later entries.
        base.members_at = self.end().0;
        base.voting = ConfState { voters: vec![id], ..ConfState::default() };
        base.is_new = false;
        base
    }

    /// Returns the term and the vote, which survive even without a log.
    pub fn vote(&self) -> (u64, u64) {
        self.store.as_ref().map_or((0, 0), |store| (store.hard.term, store.hard.vote))
    }

    /// Ends the restore. Every entry from [`Self::next_committed`] must have been applied.
    pub fn finish(self) -> Restored {
        let mut store = self.store.unwrap_or_default();
        store.voting = self.base.voting.clone();
        store.hard.term = store.hard.term.max(self.base.term);
        let last = store.last();
        store.hard.commit = self.commit.min(last).max(self.base.index);
        // The first membership change that the base does not include must be applied again, with all later entries.
        let described = self.base.members_at.max(self.base.index);
        let change = (described + 1..=last).find(|index| store.get(*index).is_some_and(is_about_members));
        let applied = change.map_or(self.given, |change| self.given.min(change - 1));
        let applied = self.parts.before().map_or(applied, |before| applied.min(before));
        let applied = applied.min(store.hard.commit).max(store.first() - 1);
        Restored { store, base: self.base, applied, places: self.places, place: self.place }
    }
}

#[cfg(test)]
mod tests {
    use raft::eraftpb::EntryType;

    use super::*;
    use crate::member::Member;
    use crate::record::put_entry_record;

    #[test]
    fn a_change_of_members_comes_again_where_only_the_one_before_is_described() {
        let mut restoring = Restoring::new(12);
        let mut base = Base::bootstrap(10, Member::default());
        let mut take = |kind, place, payload: &[u8]| restoring.take(kind, LogPlace(place), payload).expect("a record");
        let described = |base: &Base| {
            let mut payload = Vec::new();
            base.put(&mut payload);
            payload
        };
        take(RecordKind::Base, 1, &described(&base));
        for index in [11, 12] {
            let mut entry = RaftEntry { index, term: 1, ..RaftEntry::default() };
            entry.set_entry_type(EntryType::EntryConfChangeV2);
            let mut payload = Vec::new();
            put_entry_record(&mut payload, index, &entry);
            take(RecordKind::Entry, index, &payload);
        }
        // Entry 12 arrived before the base for entry 11 was written.
        base.members_at = 11;
        take(RecordKind::Base, 13, &described(&base));
        assert_eq!(restoring.finish().applied, 11);
    }
}
