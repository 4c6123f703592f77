//! The union of the posting lists of a range of tokens, for a prefix search. Its entries are not in primary key order,
//! so the scan reads all of them, a batch at a time, before it uses the first.

use std::collections::BTreeSet;
use std::ops::Bound;

use cairn_base::SpaceId;
use cairn_base::key::prefix_end;
use cairn_txn::{Direction, KeyRange, Shard, Txn};

use super::entries::{PREFIX_BYTES, Prefix};
use crate::api::Stop;

/// The number of entries that one step reads.
const BATCH_ENTRIES: usize = 128;

#[derive(Clone, Debug)]
pub(super) struct TokenRange {
    /// The smallest entry that has not been read, or `None` once all have.
    resume: Option<Vec<u8>>,
    /// The exclusive end of the entries.
    end: Option<Vec<u8>>,
    keys: BTreeSet<Box<[u8]>>,
}

impl TokenRange {
    /// Creates the range between two tokens, inclusive.
    pub(super) fn new(first: Prefix, last: Prefix) -> Self {
        Self { resume: Some(first.to_vec()), end: prefix_end(&last), keys: BTreeSet::new() }
    }

    pub(super) fn is_complete(&self) -> bool {
        self.resume.is_none()
    }

    /// Reads the next batch. After an error, the next call continues behind the last entry that was read.
    pub(super) fn collect(&mut self, shard: &Shard, txn: &Txn, space: SpaceId) -> Result<(), Stop> {
        let Some(resume) = &mut self.resume else { return Ok(()) };
        let (start, end) = (resume.clone(), self.end.as_deref().map_or(Bound::Unbounded, Bound::Excluded));
        let range = KeyRange { start: Bound::Included(start.as_slice()), end };
        let mut cursor = shard.scan(txn, space, range, Direction::Forward)?;
        for _ in 0..BATCH_ENTRIES {
            let Some(entry) = cursor.next()? else {
                self.resume = None;
                break;
            };
            self.keys.insert(entry.key[PREFIX_BYTES..].into());
            resume.clear();
            resume.extend_from_slice(entry.key);
            resume.push(0);
        }
        Ok(())
    }

    /// Returns the primary keys from `target` on, in ascending order.
    pub(super) fn keys_from<'a>(&'a self, target: &'a [u8]) -> impl Iterator<Item = &'a [u8]> {
        self.keys.range::<[u8], _>((Bound::Included(target), Bound::Unbounded)).map(|key| &**key)
    }
}
