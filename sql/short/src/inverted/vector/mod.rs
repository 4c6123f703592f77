//! Vector indexes: a k-means tree that grows with the table, so it needs no training data in advance.
//!
//! ```text
//!   0   depth   path   primary key  ->  code        an entry in the partition at this path
//!   1                  primary key                  a vector without a code
//!   2                  primary key                  NULL
//!   3           path                ->  centroids   a partition that has been split
//! ```
//! A vector's *route* follows the nearest centroid from the root to a leaf. Centroids never change, so a split only
//! extends routes. **A row's entry is in some partition on its route.** An insert writes it to the leaf. A split moves
//! only the transaction's own new entries, so writers neither wait for each other nor conflict.

pub(super) mod build;
mod code;
mod kmeans;
pub(super) mod search;

use cairn_base::SpaceId;
use cairn_base::key::prefix_end;
use cairn_sql_types::Datum;
use cairn_sql_types::packed::vector::Metric;
use cairn_txn::{Direction, Lock, LockMode, Shard, Txn, Wait};

use self::code::{Code, encode};
use self::kmeans::{centroids, cluster, nearest, scatter};
use super::region::{Reading, key_range};
use crate::api::Stop;

/// The first byte of each kind of key.
const CODED: u8 = 0;
const UNCODED: u8 = 1;
const NULL: u8 = 2;
pub(super) const CENTROIDS: u8 = 3;

/// The number of entries from which a leaf is split, and the most that a split moves.
const SPLIT_ENTRIES: usize = 256;
const MOVED_ENTRIES_MAX: usize = 384;

/// A split does not yield. To stay near a millisecond, it makes centroids with about this many elements in total, and
/// trains each on a few codes.
const SPLIT_ELEMENTS: usize = 6144;
const SPLIT_FANOUT: (usize, usize) = (4, 32);
const SPLIT_TRAINING_CODES: usize = 8;
const SPLIT_ROUNDS: usize = 2;

const DEPTH_MAX: usize = 16;

/// The most bytes that precede the primary key of an entry.
pub(super) const PREFIX_BYTES_MAX: usize = 2 + DEPTH_MAX;

/// One in this many inserts counts the entries of its leaf.
const COUNT_INTERVAL: u64 = 31;

/// A key and its value.
pub(crate) type StoredEntry = (Vec<u8>, Vec<u8>);

fn entry_key(path: &[u8], key: &[u8]) -> Vec<u8> {
    [&[CODED, path.len() as u8][..], path, key].concat()
}

fn uncoded_key(value: &Datum, key: &[u8]) -> Vec<u8> {
    [&[if value.is_null() { NULL } else { UNCODED }][..], key].concat()
}

fn centroids_key(path: &[u8]) -> Vec<u8> {
    [&[CENTROIDS][..], path].concat()
}

/// The tree of one index.
#[derive(Clone, Copy)]
pub(super) struct VectorTree {
    pub(super) space: SpaceId,
    pub(super) metric: Metric,
}

impl VectorTree {
    fn get(self, shard: &Shard, txn: &Txn, reading: Reading, key: &[u8], out: &mut Vec<u8>) -> Result<bool, Stop> {
        out.clear();
        Ok(match reading {
            Reading::Snapshot => shard.get(txn, self.space, key, out)?,
            Reading::Locked => shard.get_locked(txn, self.space, key, out)?,
        })
    }

    fn route(self, shard: &Shard, txn: &Txn, reading: Reading, code: &[u8]) -> Result<Vec<u8>, Stop> {
        let (code, mut path, mut stored) = (Code::parse(code)?, Vec::new(), Vec::new());
        while self.get(shard, txn, reading, &centroids_key(&path), &mut stored)? {
            path.push(nearest(&centroids(&stored)?, code) as u8);
        }
        Ok(path)
    }

    /// Returns the entry of an existing row. If it is missing, returns the one that the root would have.
    pub(super) fn find(
        self,
        (shard, txn): (&Shard, &Txn),
        reading: Reading,
        key: &[u8],
        value: &Datum,
    ) -> Result<StoredEntry, Stop> {
        let Some(code) = encode(value, self.metric) else { return Ok((uncoded_key(value, key), Vec::new())) };
        let (mut path, mut stored) = (self.route(shard, txn, reading, &code)?, Vec::new());
        while !path.is_empty() && !self.get(shard, txn, reading, &entry_key(&path, key), &mut stored)? {
            path.pop();
        }
        Ok((entry_key(&path, key), code))
    }

    /// Adds the entry of a locked row.
    pub(super) fn insert(self, shard: &mut Shard, txn: &mut Txn, key: &[u8], value: &Datum) -> Result<(), Stop> {
        let Some(code) = encode(value, self.metric) else {
            return Ok(shard.put_covered(txn, self.space, &uncoded_key(value, key), &[])?);
        };
        let leaf = self.route(shard, txn, Reading::Locked, &code)?;
        shard.put_covered(txn, self.space, &entry_key(&leaf, key), &code)?;
        if leaf.len() < DEPTH_MAX && scatter(key).is_multiple_of(COUNT_INTERVAL) {
            self.split_if_full(shard, txn, &leaf)?;
        }
        Ok(())
    }

    /// Returns the primary keys and codes of a bounded number of a partition's entries.
    fn members(self, shard: &Shard, txn: &Txn, path: &[u8]) -> Result<Vec<StoredEntry>, Stop> {
        let (start, mut members) = (entry_key(path, &[]), Vec::new());
        let end = prefix_end(&start);
        let mut cursor = shard.scan_locked(txn, self.space, key_range(&start, end.as_deref()), Direction::Forward)?;
        while members.len() < MOVED_ENTRIES_MAX
            && let Some(entry) = cursor.next()?
        {
            members.push((entry.key[start.len()..].to_vec(), entry.value.to_vec()));
        }
        Ok(members)
    }

    /// Splits a leaf, unless another transaction is splitting it.
    fn split_if_full(self, shard: &mut Shard, txn: &mut Txn, leaf: &[u8]) -> Result<(), Stop> {
        let (mut members, node) = (self.members(shard, txn, leaf)?, centroids_key(leaf));
        if members.len() < SPLIT_ENTRIES
            || shard.lock_constraint(txn, self.space, &node, LockMode::Update, Wait::SkipLocked)? != Lock::Granted
        {
            return Ok(());
        }
        members.sort_by_cached_key(|(key, _)| scatter(key));
        let codes = members.iter().map(|(_, code)| Code::parse(code)).collect::<Result<Vec<_>, _>>()?;
        let count = (SPLIT_ELEMENTS / codes[0].elements().len().max(1)).clamp(SPLIT_FANOUT.0, SPLIT_FANOUT.1);
        let training = &codes[..codes.len().min(count * SPLIT_TRAINING_CODES)];
        let Some(stored) = cluster(training, count, SPLIT_ROUNDS)? else { return Ok(()) };
        shard.put_covered(txn, self.space, &node, &stored)?;
        let (centroids, mut code) = (centroids(&stored)?, Vec::new());
        for (key, _) in &members {
            let entry = entry_key(leaf, key);
            if !shard.get_committed(txn, self.space, &entry, &mut Vec::new())?
                && self.get(shard, txn, Reading::Locked, &entry, &mut code)?
            {
                let path = [leaf, &[nearest(&centroids, Code::parse(&code)?) as u8]].concat();
                shard.delete_covered(txn, self.space, &entry)?;
                shard.put_covered(txn, self.space, &entry_key(&path, key), &code)?;
            }
        }
        Ok(())
    }
}
