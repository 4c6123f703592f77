//! The prepared transactions of a shard, with an index of the keys that they write and have read.
//!
//! The index counts hashes, so it can only rule a conflict out. That is the common case, and its cost does not depend
//! on the number of prepared transactions.

use std::collections::BTreeMap;
use std::hash::BuildHasher;
use std::ops::Bound;

use cairn_base::{SpaceId, Timestamp};
use cairn_engine_api::{Direction, KeyRange};
use rustc_hash::{FxBuildHasher, FxHashMap};

use super::prepare::PreparedAt;
use crate::claims::Watched;
use crate::locks::TxnId;
use crate::readset::Read;
use crate::run::Run;
use crate::txn::State;

/// A transaction with more writes or reads than this is indexed only by their spaces.
const INDEXED_KEYS_MAX: usize = 256;

/// A prepared transaction that awaits its decision.
pub(super) struct Undecided {
    pub(super) at: PreparedAt,
    /// The number of rows that may store it.
    pub(super) rows: u32,
    pub(super) writes: Run,
    pub(super) reads: Watched,
    pub(super) is_part: bool,
    /// The prepare timestamp of a part that readers wait for.
    pub(super) prepared: Option<Timestamp>,
    /// The transaction's state, which retains only its locks.
    pub(super) state: Box<State>,
}

/// An entry of the index. Without a key, it stands for any key of the space.
#[derive(Hash)]
enum Entry<'a> {
    Write(SpaceId, Option<&'a [u8]>),
    Read(SpaceId, Option<&'a [u8]>),
    /// There is some write to the space.
    Space(SpaceId),
}

/// All prepared transactions of a shard.
#[derive(Default)]
pub(super) struct UndecidedSet {
    /// Each transaction with the hashes of its entries, by transaction id.
    all: BTreeMap<u64, (Undecided, Vec<u64>)>,
    by_place: FxHashMap<PreparedAt, u64>,
    index: FxHashMap<u64, u32>,
}

impl Undecided {
    pub(super) fn txn(&self) -> TxnId {
        self.state.locks.txn
    }

    fn hashes(&self) -> Vec<u64> {
        let (mut entries, contents) = (Vec::new(), self.writes.contents());
        for space in contents.created.iter().chain(&contents.dropped) {
            entries.extend([Entry::Space(*space), Entry::Write(*space, None)]);
        }
        for space in contents.written() {
            entries.push(Entry::Space(space));
            if self.writes.len() > INDEXED_KEYS_MAX {
                entries.push(Entry::Write(space, None));
            } else {
                let keys = self.writes.scan(space, KeyRange::ALL, Direction::Forward);
                entries.extend(keys.map(|(key, _)| Entry::Write(space, Some(key))));
            }
        }
        for (number, (space, range)) in self.reads.iter().enumerate() {
            entries.push(Entry::Read(space, only_key(range).filter(|_| number < INDEXED_KEYS_MAX)));
        }
        let mut hashes: Vec<u64> = entries.iter().map(|entry| FxBuildHasher.hash_one(entry)).collect();
        hashes.dedup();
        hashes
    }
}

/// Returns the key of a span of [`Watched`] that contains only one.
pub(super) fn only_key(range: KeyRange<'_>) -> Option<&[u8]> {
    match (range.start, range.end) {
        (Bound::Included(key), Bound::Excluded([end @ .., 0])) if key == end => Some(key),
        _ => None,
    }
}

impl UndecidedSet {
    pub(super) fn insert(&mut self, undecided: Undecided) {
        let (id, hashes) = (undecided.txn().0, undecided.hashes());
        hashes.iter().for_each(|hash| *self.index.entry(*hash).or_default() += 1);
        self.by_place.insert(undecided.at.clone(), id);
        self.all.insert(id, (undecided, hashes));
    }

    pub(super) fn remove(&mut self, at: &PreparedAt) -> Option<Undecided> {
        let (undecided, hashes) = self.all.remove(&self.by_place.remove(at)?)?;
        for hash in hashes {
            if let Some(count @ 2..) = self.index.remove(&hash) {
                self.index.insert(hash, count - 1);
            }
        }
        Some(undecided)
    }

    pub(super) fn get(&self, at: &PreparedAt) -> Option<&Undecided> {
        self.by_txn(TxnId(*self.by_place.get(at)?))
    }

    pub(super) fn by_txn(&self, txn: TxnId) -> Option<&Undecided> {
        self.all.get(&txn.0).map(|(undecided, _)| undecided)
    }

    pub(super) fn len(&self) -> usize {
        self.all.len()
    }

    #[inline]
    pub(super) fn is_empty(&self) -> bool {
        self.all.is_empty()
    }

    pub(super) fn iter(&self) -> impl Iterator<Item = &Undecided> {
        self.all.values().map(|(undecided, _)| undecided)
    }

    /// Returns a transaction that satisfies `matches` and writes something that `read` covers.
    pub(super) fn writer(
        &self,
        space: SpaceId,
        read: Read<'_>,
        matches: impl Fn(&Undecided) -> bool,
    ) -> Option<&Undecided> {
        let is_possible = match read {
            Read::Point(key) => self.has(Entry::Write(space, Some(key))) || self.has(Entry::Write(space, None)),
            Read::Range(_) => self.has(Entry::Space(space)),
        };
        if is_possible { self.iter().find(|one| matches(one) && one.writes.touches(space, read)) } else { None }
    }

    /// Returns a transaction that has read this key.
    pub(super) fn reader(&self, space: SpaceId, key: &[u8]) -> Option<&Undecided> {
        let is_possible = self.has(Entry::Read(space, Some(key))) || self.has(Entry::Read(space, None));
        if is_possible { self.iter().find(|one| one.reads.contains(space, key)) } else { None }
    }

    fn has(&self, entry: Entry<'_>) -> bool {
        self.index.contains_key(&FxBuildHasher.hash_one(entry))
    }
}
