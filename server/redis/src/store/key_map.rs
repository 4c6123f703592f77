//! A map by database and key, in the order of insertion.

use std::hash::BuildHasher;

use bytes::Bytes;
use hashbrown::{DefaultHashBuilder, HashTable};

pub(super) struct KeyMap<T> {
    items: Vec<((u8, Bytes), T)>,
    /// The hash and the position of each item.
    positions: HashTable<(u64, usize)>,
    /// Clients choose the keys, so the hash function has a random seed.
    hasher: DefaultHashBuilder,
}

impl<T> Default for KeyMap<T> {
    fn default() -> Self {
        Self { items: Vec::new(), positions: HashTable::new(), hasher: DefaultHashBuilder::default() }
    }
}

impl<T> KeyMap<T> {
    /// Returns the position of a key, or else its hash.
    fn find(&self, database: u8, key: &[u8]) -> Result<usize, u64> {
        let hash = self.hasher.hash_one((database, key));
        let is_match = |(_, at): &(u64, usize)| {
            let (name, _) = &self.items[*at];
            name.0 == database && name.1 == *key
        };
        self.positions.find(hash, is_match).map(|(_, at)| *at).ok_or(hash)
    }

    pub(super) fn get(&self, database: u8, key: &[u8]) -> Option<&T> {
        self.find(database, key).ok().map(|at| &self.items[at].1)
    }

    pub(super) fn get_mut(&mut self, database: u8, key: &[u8]) -> Option<&mut T> {
        self.find(database, key).ok().map(|at| &mut self.items[at].1)
    }

    pub(super) fn get_or_insert_with(&mut self, database: u8, key: &Bytes, value: impl FnOnce() -> T) -> &mut T {
        let at = self.find(database, key).unwrap_or_else(|hash| {
            self.positions.insert_unique(hash, (hash, self.items.len()), |(hash, _)| *hash);
            self.items.push(((database, key.clone()), value()));
            self.items.len() - 1
        });
        &mut self.items[at].1
    }

    pub(super) fn keys(&self) -> impl Iterator<Item = &(u8, Bytes)> {
        self.items.iter().map(|(name, _)| name)
    }

    pub(super) fn iter_mut(&mut self) -> impl Iterator<Item = (&(u8, Bytes), &mut T)> {
        self.items.iter_mut().map(|(name, value)| (&*name, value))
    }

    /// Removes all items, and keeps room for at most `retained`.
    pub(super) fn clear(&mut self, retained: usize) {
        if !self.items.is_empty() {
            self.items.clear();
            self.items.shrink_to(retained);
            self.positions.clear();
            self.positions.shrink_to(retained, |(hash, _)| *hash);
        }
    }
}
