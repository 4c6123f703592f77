//! MVCC version chains. A chain is immutable and ordered from the newest version to the oldest.

use std::sync::Arc;

use cairn_engine_api::Timestamp;
use smallvec::SmallVec;

/// A key. Short keys are stored inline.
pub(crate) type Key = SmallVec<[u8; 16]>;

/// A key with its versions.
#[derive(Clone)]
pub(crate) struct Row {
    pub(crate) key: Key,
    pub(crate) newest: Arc<Version>,
    /// Every version older than this timestamp has been removed. Lets garbage collection skip a long chain.
    pub(crate) pruned_to: Timestamp,
}

pub(crate) struct Version {
    pub(crate) at: Timestamp,
    /// `None` for a tombstone.
    pub(crate) value: Option<Arc<[u8]>>,
    pub(crate) older: Option<Arc<Version>>,
}

impl Row {
    /// Iterates over the versions, newest first.
    pub(crate) fn versions(&self) -> impl Iterator<Item = &Version> {
        std::iter::successors(Some(&*self.newest), |version| version.older.as_deref())
    }

    /// Returns the commit timestamp and the value that a snapshot at `at` sees, unless the row is absent or deleted.
    pub(crate) fn visible(&self, at: Timestamp) -> Option<(Timestamp, &[u8])> {
        let version = self.versions().find(|version| version.at <= at)?;
        Some((version.at, version.value.as_deref()?))
    }

    /// Returns a copy that has only the first `count` versions, or `None` if `count` is zero.
    pub(crate) fn truncated(&self, count: usize, pruned_to: Timestamp) -> Option<Self> {
        let retained: SmallVec<[&Version; 4]> = self.versions().take(count).collect();
        let newest = retained.iter().rev().fold(None, |older, version| {
            Some(Arc::new(Version { at: version.at, value: version.value.clone(), older }))
        })?;
        Some(Self { key: self.key.clone(), newest, pruned_to })
    }
}

impl Drop for Version {
    /// Frees the chain in a loop, because recursion would overflow the stack on a long chain.
    fn drop(&mut self) {
        let mut next = self.older.take();
        while let Some(mut version) = next.and_then(Arc::into_inner) {
            next = version.older.take();
        }
    }
}
