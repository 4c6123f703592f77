//! Tagged pointers, which are the values of the tree's slots.
//!
//! The target's kind is stored in the three low bits, which alignment leaves free, so that a lookup knows a node's
//! layout before it reads the node.
//!
//! ```text
//!  63                                   3 2   0
//! +--------------------------------------+-----+     0 version (or, all bits zero, nothing)
//! |        address, aligned to 8         | tag |     1 Node4   2 Node16   3 Node48   4 Node256
//! +--------------------------------------+-----+
//! ```

use std::marker::PhantomData;
use std::ptr;

use cairn_base::fault;

use super::node::{Kind, NodeRef};
use super::version::VersionRef;
use crate::sync::{AtomicPtr, Guard, Ordering};

const TAG_MASK: usize = 7;

/// A value of a slot. Its target stays allocated for `'g`.
#[derive(Clone, Copy)]
pub(crate) struct Edge<'g> {
    raw: *mut u8,
    life: PhantomData<&'g Guard>,
}

/// The target of an edge.
pub(crate) enum View<'g> {
    /// The null edge.
    Empty,
    /// The newest version of one key.
    Leaf(VersionRef<'g>),
    /// An inner node.
    Node(NodeRef<'g>),
}

impl<'g> Edge<'g> {
    /// The null edge.
    pub(crate) const EMPTY: Self = Self { raw: ptr::null_mut(), life: PhantomData };

    /// Creates an edge to a key's newest version.
    pub(crate) fn leaf(version: VersionRef<'g>) -> Self {
        Self { raw: version.into_raw(), life: PhantomData }
    }

    /// Creates an edge to an inner node.
    pub(crate) fn node(node: NodeRef<'g>) -> Self {
        Self { raw: node.into_raw().map_addr(|address| address | node.kind() as usize), life: PhantomData }
    }

    /// Returns whether this is the null edge.
    #[inline]
    pub(crate) fn is_empty(self) -> bool {
        self.raw.is_null()
    }

    /// Decodes the tag and returns the edge's target.
    #[inline]
    pub(crate) fn view(self) -> View<'g> {
        let tag = self.raw.addr() & TAG_MASK;
        if tag == 0 {
            if self.raw.is_null() {
                return View::Empty;
            }
            // SAFETY: a non-null edge without a tag was made by `leaf`; the target lives for `'g` (type invariant).
            return View::Leaf(unsafe { VersionRef::from_raw(self.raw) });
        }
        let raw = self.raw.map_addr(|address| address & !TAG_MASK);
        let kind = match tag {
            1 => Kind::Node4,
            2 => Kind::Node16,
            3 => Kind::Node48,
            4 => Kind::Node256,
            // SAFETY: only `node` creates tags, and it creates no others. (Omitting the check shortens the descent by a
            // third.)
            _ => unsafe { std::hint::unreachable_unchecked() },
        };
        // SAFETY: an edge with this tag was made by `node` from a node of this kind; it lives for `'g`.
        View::Node(unsafe { NodeRef::from_raw(raw, kind) })
    }

    /// Returns the raw pointer, for a list of allocations to free later.
    pub(crate) fn into_raw(self) -> *mut u8 {
        self.raw
    }

    /// Restores an edge from the result of [`Self::into_raw`].
    ///
    /// # Safety
    /// The target is not freed during `'g`.
    pub(crate) unsafe fn from_raw(raw: *mut u8) -> Self {
        Self { raw, life: PhantomData }
    }
}

/// A slot of the tree: one writer stores, any number of readers load.
///
/// Readers rely on this invariant: a slot holds only edges to live targets, and an unlinked target is freed only after
/// every guard that was pinned at that time has been dropped (see [`super::write_handle::WriteHandle`]).
pub(crate) struct AtomicEdge(AtomicPtr<u8>);

impl AtomicEdge {
    /// Creates an empty slot.
    pub(crate) fn empty() -> Self {
        Self(AtomicPtr::new(ptr::null_mut()))
    }

    /// Loads the edge. All writes to the target that preceded its publication are visible.
    #[inline]
    pub(crate) fn load<'g>(&self, _guard: &'g Guard) -> Edge<'g> {
        Edge { raw: self.0.load(Ordering::Acquire), life: PhantomData }
    }

    /// Writer only: publishes an edge.
    #[inline]
    pub(crate) fn store(&self, edge: Edge<'_>) {
        self.0.store(edge.raw, if fault!(PublishRelaxed) { Ordering::Relaxed } else { Ordering::Release });
    }
}
