//! Versions that are not in a tree yet. Loader threads create them and pass them to a [`super::Builder`].
//!
//! The loader also computes where each key diverges from the next, because it has the keys in its CPU cache and the
//! builder does not.

use cairn_engine_api::Timestamp;

use super::common_prefix_len;
use super::slab::WINDOW_BYTES;
use super::version::VersionRef;

/// The point at which a key diverges from the next one.
#[derive(Clone, Copy, Default, Debug)]
pub(super) struct Fork {
    /// The length of their common prefix.
    pub(super) common: u32,
    /// The lower key's next byte, or `None` if it ends there.
    pub(super) byte: Option<u8>,
}

impl Fork {
    /// Returns the point at which two keys diverge, or `None` if `lower` is not below `higher`.
    #[inline]
    pub(super) fn between(lower: &[u8], higher: &[u8]) -> Option<Self> {
        let common = common_prefix_len(lower, higher);
        let byte = lower.get(common).copied();
        (byte < higher.get(common).copied()).then_some(Self { common: common as u32, byte })
    }
}

/// A version and its divergence from the previous one, which is meaningless for the first.
pub(super) type Leaf = (VersionRef<'static>, Fork);

/// A list of exclusively owned versions.
#[derive(Default)]
pub(crate) struct Leaves {
    leaves: Vec<Leaf>,
    /// Whether any key is not above its predecessor.
    out_of_order: bool,
    /// The total size of the versions in bytes.
    bytes: usize,
    /// The memory that the versions occupy in bytes. A mapped window counts in full.
    memory_bytes: usize,
}

// SAFETY: this value owns the versions exclusively, so they can move between threads with it.
unsafe impl Send for Leaves {}

impl Leaves {
    /// Creates an empty list with capacity for `count` versions.
    pub(crate) fn with_capacity(count: usize) -> Self {
        let leaves = Vec::with_capacity(count.min(1 << 20));
        Self { leaves, out_of_order: false, bytes: 0, memory_bytes: 0 }
    }

    /// Creates an empty list for `count` versions that are in one mapped window.
    pub(super) fn in_window(count: usize) -> Self {
        let mut leaves = Self::with_capacity(count);
        leaves.memory_bytes = WINDOW_BYTES;
        leaves
    }

    /// Allocates and appends a version.
    pub(crate) fn push(&mut self, key: &[u8], row: &[u8], at: Timestamp) {
        let leaf = VersionRef::allocate(key, Some(row), at);
        let fork = match self.leaves.last() {
            Some((last, _)) => Fork::between(last.key(), key),
            None => Some(Fork::default()),
        };
        self.memory_bytes += leaf.bytes();
        self.add(leaf, fork, leaf.bytes());
    }

    /// Appends a version of `bytes` bytes. `fork` is `None` if its key is not above the previous one.
    #[inline]
    pub(super) fn add(&mut self, leaf: VersionRef<'static>, fork: Option<Fork>, bytes: usize) {
        self.out_of_order |= fork.is_none();
        self.bytes += bytes;
        self.leaves.push((leaf, fork.unwrap_or_default()));
    }

    /// Returns the number of versions.
    pub(super) fn len(&self) -> usize {
        self.leaves.len()
    }

    /// Returns the total size of the versions and the memory that they occupy, both in bytes.
    pub(super) fn bytes(&self) -> (usize, usize) {
        (self.bytes, self.memory_bytes)
    }

    /// Returns the key of the first version.
    pub(crate) fn first_key(&self) -> Option<&[u8]> {
        self.leaves.first().map(|(leaf, _)| leaf.key())
    }

    /// Returns the key of the last version.
    pub(crate) fn last_key(&self) -> Option<&[u8]> {
        self.leaves.last().map(|(leaf, _)| leaf.key())
    }

    /// Returns whether the keys ascend strictly and are above `previous`.
    pub(crate) fn ascend_from(&self, previous: Option<&[u8]>) -> bool {
        !self.out_of_order && previous < self.first_key()
    }

    /// Iterates over the keys and rows.
    pub(crate) fn entries(&self) -> impl Iterator<Item = (&[u8], &[u8])> {
        self.leaves.iter().map(|(leaf, _)| (leaf.key(), leaf.row().unwrap_or_default()))
    }

    /// Returns the versions, or frees them and returns `Err` if their keys are out of order.
    pub(super) fn in_order(mut self) -> Result<Vec<Leaf>, ()> {
        if self.out_of_order { Err(()) } else { Ok(std::mem::take(&mut self.leaves)) }
    }
}

impl Drop for Leaves {
    fn drop(&mut self) {
        for (leaf, _) in self.leaves.drain(..) {
            // SAFETY: this value holds the only reference to the leaf, and it is being dropped.
            unsafe { leaf.free() };
        }
    }
}
