//! One partition of the lock table: the entries of the keys that hash to it.

use cairn_base::SpaceId;

use super::idle::Idle;
use super::index::Index;
use super::queue::Entry;
use crate::blocks::Blocks;
use crate::bounds::key_hash;

/// The number of partitions. The model checker explores every mutex, so it gets few.
pub(super) const PARTITIONS: usize = if cfg!(cairn_loom) { 2 } else { 64 };

/// An idle partition retains memory for at most this many locks.
const IDLE_SLOTS_MAX: usize = 65_536 / PARTITIONS;

/// A locked key.
#[derive(Clone, Copy, Debug)]
pub(super) struct LockKey<'a> {
    pub(super) space: SpaceId,
    pub(super) key: &'a [u8],
    pub(super) hash: u64,
}

impl<'a> LockKey<'a> {
    #[inline]
    pub(super) fn new(space: SpaceId, key: &'a [u8]) -> Self {
        Self { space, key, hash: key_hash(space, key) }
    }

    /// Selects the partition by bits that its [`Index`] does not use.
    #[inline]
    pub(super) fn partition(&self) -> u8 {
        ((self.hash >> 40) as usize % PARTITIONS) as u8
    }
}

/// The place of an entry. It is valid for as long as the entry has a holder or a waiter.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) struct Place {
    pub(super) partition: u8,
    pub(super) slot: u32,
}

/// The memory of a partition that a large transaction has left idle.
pub(super) type Remains = (Blocks<Option<Entry>>, Blocks<u32>);

#[derive(Debug, Default)]
pub(super) struct Partition {
    index: Index,
    entries: Blocks<Option<Entry>>,
    free: Blocks<u32>,
    idle: Idle,
}

impl Partition {
    #[inline]
    pub(super) fn find(&self, key: LockKey<'_>) -> Option<u32> {
        self.index.find(key.hash, |slot| self.get(*slot).is_some_and(|entry| entry.is_for(key.space, key.key)))
    }

    #[inline]
    pub(super) fn get(&self, slot: u32) -> Option<&Entry> {
        if (slot as usize) < self.entries.len() { self.entries.get(slot as usize).as_ref() } else { None }
    }

    #[inline]
    pub(super) fn entry(&mut self, slot: u32) -> &mut Entry {
        self.entries.get_mut(slot as usize).as_mut().expect("slots in use have an entry")
    }

    pub(super) fn entries(&self) -> impl Iterator<Item = &Entry> {
        self.entries.iter_from(0).flatten()
    }

    #[inline]
    pub(super) fn add(&mut self, entry: Entry) -> u32 {
        let (hash, entry) = (entry.hash, Some(entry));
        let slot = match self.free.pop() {
            Some(slot) => {
                *self.entries.get_mut(slot as usize) = entry;
                slot
            }
            None => {
                self.entries.push(entry);
                (self.entries.len() - 1) as u32
            }
        };
        let entries = &self.entries;
        self.index.insert(hash, slot, |slot| entries.get(*slot as usize).as_ref().map_or(0, |entry| entry.hash));
        slot
    }

    /// If an entry is unused, removes that of a row, or moves that of a table to the idle cache.
    #[inline]
    pub(super) fn retire_if_idle(&mut self, slot: u32) {
        let entry = self.entry(slot);
        if entry.is_kept || !entry.is_idle() {
            return;
        }
        if !entry.is_table {
            return self.forget(slot);
        }
        entry.is_kept = true;
        if let Some(leaving) = self.idle.add(slot) {
            let entry = self.entry(leaving);
            entry.is_kept = false;
            if entry.is_idle() {
                self.forget(leaving);
            }
        }
    }

    fn forget(&mut self, slot: u32) {
        let hash = self.entry(slot).hash;
        self.index.remove(hash, slot);
        *self.entries.get_mut(slot as usize) = None;
        self.free.push(slot);
    }

    /// Returns the number of keys that are locked or awaited.
    pub(super) fn len(&self) -> usize {
        let cached = self.idle.slots().iter().filter_map(|slot| self.get(*slot));
        self.index.len() - cached.filter(|entry| entry.is_idle()).count()
    }

    /// Gives up the memory of a large partition once it has only idle entries.
    #[inline]
    pub(super) fn shrink(&mut self) -> Option<Remains> {
        if self.entries.len() <= IDLE_SLOTS_MAX || self.index.len() > self.idle.slots().len() || self.len() > 0 {
            return None;
        }
        let Self { entries, free, .. } = std::mem::take(self);
        Some((entries, free))
    }

    #[cfg(test)]
    pub(super) fn capacity(&self) -> usize {
        self.entries.len() + self.free.len() + self.index.capacity()
    }
}
