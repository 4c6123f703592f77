//! The adaptive radix tree (Leis, Kemper, Neumann, ICDE 2013) with one writer and any number of readers.
//!
//! ```text
//!  root slot --> Node16 "user"                        keys:  user       (terminal)
//!                 | terminal --> user@7                      user1  user12  user1x
//!                 '1' --> Node4 ""                           user2
//!                 |         terminal --> user1@9 --> user1@3        @n: commit timestamp; --> older version
//!                 |         '2' --> user12@5
//!                 |         'x' --> user1x@6
//!                 '2' --> user2@8
//! ```
//! **Progress guarantees.** [`Tree::find`] and [`Walk::next_group`] are wait-free: they take no lock and never retry.
//! Their cost depends on the key length and on the number of versions newer than the snapshot, not on the writer.
//! Pinning the epoch is wait-free too, except that a thread's first pin and every 128th use compare-and-swap and are
//! only lock-free. The single writer never waits. A pinned reader delays the freeing of everything retired since, so no
//! pin lasts across calls.
//!
//! **Stale nodes are harmless.** A reader may be in a node that the writer has just replaced. It then misses only keys
//! and versions that are newer than its snapshot. A key is removed from the tree only when no snapshot can see it,
//! or after an index block has received it.

mod build;
mod bytes;
mod edge;
mod floor;
mod history;
mod insert;
mod laid_out;
mod leaves;
mod map;
mod node;
mod remove;
mod slab;
#[cfg(all(test, not(cairn_loom)))]
mod tests;
mod version;
mod walk;
mod write_handle;

pub(crate) use build::Builder;
pub(crate) use history::History;
pub(crate) use insert::Garbage;
pub(crate) use laid_out::{LaidOut, Versions, laid_out_bytes, lay_out};
pub(crate) use leaves::Leaves;
pub(crate) use map::Map;
pub(crate) use slab::{Slabs, WINDOW_BYTES, Window};
#[cfg(any(test, feature = "measure"))]
pub(crate) use version::version_bytes;
pub(crate) use version::{LENGTH_MAX, VersionRef};
pub(crate) use walk::Walk;
pub(crate) use write_handle::{RetireList, TreeReclaimer, WriteHandle};

use edge::{AtomicEdge, Edge, View};
use smallvec::SmallVec;

use crate::sync::Guard;

/// The maximum number of keys that one call of [`Tree::prefetch`] uses.
const PREFETCH_KEYS_MAX: usize = 32;

/// An ordered map from keys to version chains. Dropping it does not free its content: see [`TreeReclaimer`].
pub(crate) struct Tree {
    root: AtomicEdge,
}

impl Tree {
    /// Creates an empty tree.
    pub(crate) fn new() -> Self {
        Self { root: AtomicEdge::empty() }
    }

    /// Returns the newest version of a key. Wait-free.
    #[inline]
    pub(crate) fn find<'g>(&self, key: &[u8], guard: &'g Guard) -> Option<VersionRef<'g>> {
        let mut edge = self.root.load(guard);
        let mut depth = 0;
        loop {
            match edge.view() {
                View::Empty => return None,
                // The descent skipped the prefixes, so this comparison checks all of them.
                View::Leaf(version) => return version.has_key(key).then_some(version),
                View::Node(node) => {
                    depth = node.behind_prefix(depth);
                    let slot = match key.get(depth) {
                        Some(&byte) => node.find(byte)?,
                        None if depth == key.len() => node.terminal(),
                        None => return None,
                    };
                    depth += 1;
                    edge = slot.load(guard);
                }
            }
        }
    }

    /// Loads the paths and leaves of the first keys into the CPU's cache. All keys descend one level at a time, so
    /// their loads are independent and overlap.
    pub(crate) fn prefetch<'k>(&self, keys: impl Iterator<Item = &'k [u8]>, guard: &Guard) {
        let root = self.root.load(guard);
        let mut paths: SmallVec<[_; PREFETCH_KEYS_MAX]> =
            keys.take(PREFETCH_KEYS_MAX).map(|key| (key, 0, root)).collect();
        let mut is_descending = true;
        while std::mem::take(&mut is_descending) {
            for (key, depth, edge) in &mut paths {
                match std::mem::replace(edge, Edge::EMPTY).view() {
                    View::Empty => {}
                    View::Leaf(version) => version.prefetch(),
                    View::Node(node) => {
                        let position = node.behind_prefix(*depth);
                        if let Some(slot) = key.get(position).and_then(|byte| node.find(*byte)) {
                            (*depth, *edge, is_descending) = (position + 1, slot.load(guard), true);
                        }
                    }
                }
            }
        }
    }

    /// Returns the root edge.
    pub(crate) fn root<'g>(&self, guard: &'g Guard) -> Edge<'g> {
        self.root.load(guard)
    }
}

/// Returns the length of the common prefix of `a` and `b`.
#[inline]
pub(crate) fn common_prefix_len(a: &[u8], b: &[u8]) -> usize {
    let mut common = 0;
    while let (Some(a), Some(b)) = (a[common..].first_chunk(), b[common..].first_chunk()) {
        match u64::from_le_bytes(*a) ^ u64::from_le_bytes(*b) {
            0 => common += 8,
            differ => return common + differ.trailing_zeros() as usize / 8,
        }
    }
    common + a[common..].iter().zip(&b[common..]).take_while(|(a, b)| a == b).count()
}
