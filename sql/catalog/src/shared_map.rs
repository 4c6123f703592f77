//! A copy-on-write hash map with structural sharing.
//!
//! ```text
//!   before ---> [ 0 | 1 | 2 | ... | 255 ]      shards: plain hash maps behind `Arc`
//!                 |   |   |
//!   after  ---> [ 0 | 1'| 2 | ... | 255 ]      a change copies the list and one shard
//! ```
//!
//! Every DDL statement copies the catalog. With this map a change copies only one shard's entries, and a lookup costs
//! one additional hash of a short key.

use std::borrow::Borrow;
use std::hash::{BuildHasher, Hash};
use std::sync::Arc;

use rustc_hash::{FxBuildHasher, FxHashMap};

/// Number of shards. Ten thousand tables have about thirty thousand names, or about a hundred per shard.
const SHARDS: usize = 256;

/// A hash map whose clones share their unchanged shards.
#[derive(Clone, Debug)]
pub(crate) struct SharedMap<K, V> {
    shards: Arc<Vec<Arc<FxHashMap<K, V>>>>,
}

impl<K, V> Default for SharedMap<K, V> {
    fn default() -> Self {
        Self { shards: Arc::new(vec![Arc::default(); SHARDS]) }
    }
}

fn shard_of<Q: Hash + ?Sized>(key: &Q) -> usize {
    // Skip the lowest bits, which select the bucket within a shard.
    (FxBuildHasher.hash_one(key) >> 12) as usize % SHARDS
}

impl<K: Hash + Eq + Clone, V: Clone> SharedMap<K, V> {
    pub(crate) fn get<Q: Hash + Eq + ?Sized>(&self, key: &Q) -> Option<&V>
    where
        K: Borrow<Q>,
    {
        self.shards[shard_of(key)].get(key)
    }

    pub(crate) fn insert(&mut self, key: K, value: V) -> Option<V> {
        let shards = Arc::make_mut(&mut self.shards);
        Arc::make_mut(&mut shards[shard_of(&key)]).insert(key, value)
    }

    /// Removes an entry. Copies nothing if the key is absent.
    pub(crate) fn remove<Q: Hash + Eq + ?Sized>(&mut self, key: &Q) -> Option<V>
    where
        K: Borrow<Q>,
    {
        self.get(key)?;
        let shards = Arc::make_mut(&mut self.shards);
        Arc::make_mut(&mut shards[shard_of(key)]).remove(key)
    }

    /// Returns the value of a key for modification, inserting the default if it is absent.
    pub(crate) fn entry(&mut self, key: K) -> &mut V
    where
        V: Default,
    {
        let shards = Arc::make_mut(&mut self.shards);
        Arc::make_mut(&mut shards[shard_of(&key)]).entry(key).or_default()
    }

    pub(crate) fn len(&self) -> usize {
        self.shards.iter().map(|shard| shard.len()).sum()
    }

    /// Returns all keys, in no particular order.
    pub(crate) fn keys(&self) -> impl Iterator<Item = &K> {
        self.shards.iter().flat_map(|shard| shard.keys())
    }

    /// Returns all values, in no particular order.
    pub(crate) fn values(&self) -> impl Iterator<Item = &V> {
        self.shards.iter().flat_map(|shard| shard.values())
    }
}

#[cfg(test)]
mod tests {
    use super::SharedMap;

    #[test]
    fn a_copy_does_not_see_later_changes() {
        let mut map = SharedMap::default();
        for number in 0..1000 {
            map.insert(number, number);
        }
        let copy = map.clone();
        map.remove(&7);
        map.insert(8, 80);
        *map.entry(9) += 1;
        assert_eq!((map.get(&7), map.get(&8), map.get(&9)), (None, Some(&80), Some(&10)));
        assert_eq!((copy.get(&7), copy.get(&8), copy.get(&9)), (Some(&7), Some(&8), Some(&9)));
        assert_eq!((map.values().count(), copy.values().count()), (999, 1000));
    }

    #[test]
    fn entries_spread_over_the_shards() {
        let mut map = SharedMap::default();
        for number in 16384u32..26384 {
            map.insert(number, ());
        }
        let largest = map.shards.iter().map(|shard| shard.len()).max();
        assert!(largest < Some(400), "{largest:?}");
    }
}
