//! From the log's records back to a group.

use std::collections::VecDeque;

use bytes::Bytes;
use cairn_base::LogPlace;
use raft::eraftpb::{ConfState, Entry as RaftEntry};

use crate::codec::Malformed;
use crate::group::note_place;
use crate::member::Members;
use crate::record::{Base, Entry, Parts, RecordKind, is_about_members, is_whole_batch, take_entry_record, take_vote};
use crate::store::Store;

/// The log does not hold a group's history.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
pub enum RestoreError {
    /// Not a record of a group.
    #[error("record {} of the log: {source}", place.0)]
    Malformed {
        /// Its place.
        place: LogPlace,
        /// What was expected.
        #[source]
        source: Malformed,
    },
    /// An entry is missing.
    #[error("record {} of the log holds entry {index}, but the one before it is missing", place.0)]
    Gap {
        /// Its place.
        place: LogPlace,
        /// The entry behind the gap.
        index: u64,
    },
}

/// Takes in records, oldest first, and gives out what is certainly committed as soon as it is.
#[derive(Debug, Default)]
pub struct Restoring {
    store: Option<Store>,
    base: Base,
    commit: u64,
    /// Given out up to here.
    given: u64,
    places: VecDeque<(u64, LogPlace)>,
    place: LogPlace,
    parts: Parts,
}

/// A group as it was when the log ended.
#[derive(Debug)]
pub struct Restored {
    pub(crate) store: Store,
    pub(crate) base: Base,
    pub(crate) applied: u64,
    pub(crate) places: VecDeque<(u64, LogPlace)>,
    pub(crate) place: LogPlace,
}

impl Restoring {
    /// Begins with engines that keep everything up to `kept` without the log.
    pub fn new(kept: u64) -> Self {
        Self { given: kept, ..Self::default() }
    }

    /// Some engine keeps everything up to `index`: engines get only what is committed, whatever the log says of it. To be told when the
    /// log has ended: entries of these places that stand earlier in it may have been replaced.
    pub fn is_committed(&mut self, index: u64) {
        self.commit = self.commit.max(index);
    }

    /// Takes one record.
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
                // One that is older than all entries left has a successor further on.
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
            // The log begins in the middle of the history, perhaps with entries that were replaced. What is before these is covered,
            // whatever its term was.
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
        // A vote in that term may stand in a segment that has gone.
        store.hard.term = store.hard.term.max(term);
        Ok(())
    }

    /// The next entry that is committed for certain and that the engines may lack.
    pub fn next_committed(&mut self) -> Option<Entry> {
        let store = self.store.as_mut()?;
        if self.given >= self.commit {
            return None;
        }
        let entry = self.parts.read(store.get(self.given + 1)?);
        self.given += 1;
        Some(entry)
    }

    /// Is there a history at all? An instance without one needs an image.
    pub fn has_history(&self) -> bool {
        self.base.index > 0
    }

    /// The last entry, its term, and up to where the history is committed for certain.
    pub fn end(&self) -> (u64, u64, u64) {
        let last = self.store.as_ref().map_or(0, Store::last).max(self.base.index);
        let term = self.store.as_ref().and_then(|store| store.term_of(last)).unwrap_or(self.base.term);
        (last, term, self.commit.min(last))
    }

    /// The newest batch that is still at hand.
    pub fn newest(&self) -> Option<Bytes> {
        let store = self.store.as_ref()?;
        let mut entries = (store.first()..=store.last()).rev().filter_map(|index| store.get(index));
        entries.find(|entry| is_whole_batch(entry)).map(|entry| entry.data.clone())
    }

    /// Who belongs to the group, as far as this instance knows.
    pub fn members(&self) -> &Members {
        &self.base.members
    }

    /// The description of a group that goes on with this member alone, and with everything that stands here.
    pub fn alone(&self, id: u64) -> Base {
        let mut base = self.base.clone();
        let others: Vec<u64> = base.members.present().map(|member| member.id).filter(|other| *other != id).collect();
        others.into_iter().for_each(|other| base.members.expel(other));
        // Whatever later entries say about members is over, too.
        base.members_at = self.end().0;
        base.voting = ConfState { voters: vec![id], ..ConfState::default() };
        base.is_new = false;
        base
    }

    /// Term and vote, which stay even where the history has gone.
    pub fn vote(&self) -> (u64, u64) {
        self.store.as_ref().map_or((0, 0), |store| (store.hard.term, store.hard.vote))
    }

    /// The log has ended, and what [`Self::next_committed`] gave is applied.
    pub fn finish(self) -> Restored {
        let mut store = self.store.unwrap_or_default();
        store.voting = self.base.voting.clone();
        store.hard.term = store.hard.term.max(self.base.term);
        let last = store.last();
        store.hard.commit = self.commit.min(last).max(self.base.index);
        // The first change of members that is not in the description comes again, with everything behind it.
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
        let mut base = Base::found(10, Member::default());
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
        // Entry 12 had come before the description of 11 was written.
        base.members_at = 11;
        take(RecordKind::Base, 13, &described(&base));
        assert_eq!(restoring.finish().applied, 11);
    }
}
