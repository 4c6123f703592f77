//! The hash index from a key to its lock slot. A large index is partitioned, so that no resize takes long.

use hashbrown::HashTable;

/// Maximum number of entries before partitioning.
const ONE: usize = 8_192;

/// The number of partitions.
const PARTS: usize = 256;

/// Slot numbers by key hash.
#[derive(Debug, Default)]
pub(super) struct Index {
    one: HashTable<u32>,
    /// Empty until the index outgrows `one`.
    parts: Vec<HashTable<u32>>,
    len: usize,
}

impl Index {
    pub(super) fn len(&self) -> usize {
        self.len
    }

    #[inline]
    pub(super) fn find(&self, hash: u64, is_it: impl FnMut(&u32) -> bool) -> Option<u32> {
        let table = if self.parts.is_empty() { &self.one } else { &self.parts[part(hash)] };
        table.find(hash, is_it).copied()
    }

    /// Inserts a slot number that is not present. `rehash` returns the hash of any slot.
    #[inline]
    pub(super) fn insert(&mut self, hash: u64, number: u32, rehash: impl Fn(&u32) -> u64) {
        if self.parts.is_empty() && self.len == ONE {
            self.divide(&rehash);
        }
        self.len += 1;
        self.table(hash).insert_unique(hash, number, rehash);
    }

    /// Removes a slot number.
    #[inline]
    pub(super) fn remove(&mut self, hash: u64, number: u32) {
        if let Ok(found) = self.table(hash).find_entry(hash, |other| *other == number) {
            found.remove();
            self.len -= 1;
        }
        if self.len == 0 && !self.parts.is_empty() {
            *self = Self::default();
        }
    }

    #[cfg(test)]
    pub(super) fn capacity(&self) -> usize {
        self.one.capacity() + self.parts.iter().map(HashTable::capacity).sum::<usize>()
    }

    fn table(&mut self, hash: u64) -> &mut HashTable<u32> {
        if self.parts.is_empty() { &mut self.one } else { &mut self.parts[part(hash)] }
    }

    #[cold]
    fn divide(&mut self, rehash: &impl Fn(&u32) -> u64) {
        self.parts.resize_with(PARTS, HashTable::new);
        for number in std::mem::take(&mut self.one) {
            let hash = rehash(&number);
            self.parts[part(hash)].insert_unique(hash, number, rehash);
        }
    }
}

/// Selects a partition by bits that the table does not use: it takes the lowest bits for the bucket and the highest for
/// the tag.
fn part(hash: u64) -> usize {
    (hash >> 18) as usize % PARTS
}
