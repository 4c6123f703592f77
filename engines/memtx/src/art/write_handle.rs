//! The write handle of a tree: allocation with accounting, and deferred freeing of memory that readers may still use.

use std::collections::VecDeque;

use cairn_base::fault;
use cairn_engine_api::Timestamp;

use super::edge::{Edge, View};
use super::history::History;
use super::node::{Kind, NodeRef};
use super::version::VersionRef;
use crate::ledger::{Ledger, SpaceCounts};
use crate::sync::{Arc, AtomicBool, Guard, Ordering, pin, unprotected};

/// The number of retired allocations that are passed to the epoch collector together.
const RETIRED_ITEMS_MAX: usize = 128;
/// The same limit in bytes, so that a few large rows are not retained for long.
const RETIRED_BYTES_MAX: usize = 1 << 20;

/// Exclusive write access to one tree. A tree has at most one handle at a time.
pub(crate) struct WriteHandle<'g> {
    /// Pinned for as long as references from the tree are in use.
    pub(crate) guard: &'g Guard,
    /// The space's counters.
    pub(crate) counts: &'g SpaceCounts,
    /// The list that receives retired allocations.
    pub(crate) retire_list: &'g mut RetireList,
    /// Set while an old snapshot is open. Superseded versions are then moved there.
    pub(crate) history: Option<&'g mut History>,
}

impl<'g> WriteHandle<'g> {
    /// Allocates an unpublished version.
    pub(crate) fn version(&mut self, key: &[u8], row: &[u8], at: Timestamp) -> VersionRef<'g> {
        self.counted(VersionRef::allocate(key, Some(row), at), true)
    }

    /// Allocates an unpublished tombstone. While an old snapshot is open it goes to the history area, because it
    /// becomes garbage when that snapshot ends.
    pub(crate) fn tombstone(&mut self, key: &[u8], at: Timestamp) -> VersionRef<'g> {
        match self.history.as_mut().and_then(|history| VersionRef::tombstone(key, at, history)) {
            // The history area accounts for whole chunks, not for individual versions.
            Some(tombstone) => self.counted(tombstone, false),
            None => self.counted(VersionRef::allocate(key, None, at), true),
        }
    }

    fn counted(&mut self, version: VersionRef<'g>, in_ledger: bool) -> VersionRef<'g> {
        if in_ledger {
            self.retire_list.ledger.take(version.bytes());
        }
        self.counts.versions.add(1);
        self.counts.version_bytes.add(version.bytes() as u64);
        version
    }

    /// Allocates an empty, unpublished node.
    pub(crate) fn node(&mut self, kind: Kind, prefix_parts: &[&[u8]]) -> NodeRef<'g> {
        let node = NodeRef::allocate(kind, prefix_parts);
        self.retire_list.ledger.take(node.bytes());
        self.counts.node_bytes.add(node.bytes() as u64);
        node
    }

    /// Allocates a node of `kind` with the terminal and the children of `original`, which is not modified.
    pub(crate) fn copy(&mut self, original: NodeRef<'g>, kind: Kind, prefix_parts: &[&[u8]]) -> NodeRef<'g> {
        let copy = self.node(kind, prefix_parts);
        copy.terminal().store(original.terminal().load(self.guard));
        original.for_each_child(self.guard, |byte, edge| {
            let had_room = copy.push(byte, edge);
            debug_assert!(had_room, "the copy's kind was chosen to fit");
        });
        copy
    }

    /// Moves `old`, which `newest` has just superseded, to the history area if an old snapshot is open.
    pub(crate) fn set_aside(&mut self, newest: VersionRef<'g>, old: VersionRef<'g>) {
        let Some(copy) = self.history.as_mut().and_then(|history| old.copy_to(history)) else { return };
        newest.link(copy);
        // Readers may still reference `old`, which links to the same older versions as the copy.
        self.retire_list.push(Edge::leaf(old).into_raw(), old.bytes());
    }

    /// Copies a version that has no older ones, and retires the original.
    pub(crate) fn copy_version(&mut self, original: VersionRef<'g>) -> VersionRef<'g> {
        debug_assert!(original.older().is_none(), "older versions would be lost");
        let copy = VersionRef::allocate(original.key(), original.row(), original.at());
        self.retire_list.ledger.take(copy.bytes());
        self.retire_list.push(Edge::leaf(original).into_raw(), original.bytes());
        copy
    }

    /// Retires a node, but not its children. It is freed once no reader can reference it.
    ///
    /// # Safety
    /// No slot of the tree points to the node any more, and it was not retired before.
    pub(crate) unsafe fn retire_node(&mut self, node: NodeRef<'_>) {
        self.counts.node_bytes.subtract(node.bytes() as u64);
        self.retire_list.push(Edge::node(node).into_raw(), node.bytes());
    }

    /// Retires a version and all older ones. They are freed once no reader can reference them.
    ///
    /// # Safety
    /// No slot and no retained newer version points to it any more, and it was not retired before.
    pub(crate) unsafe fn retire_chain(&mut self, newest: VersionRef<'_>) {
        let mut next = Some(newest);
        while let Some(version) = next {
            next = version.older();
            // SAFETY: only the chain, which the caller has unlinked, points to this version.
            unsafe { self.retire_version(version) };
        }
    }

    /// Retires a version, but not the older ones.
    ///
    /// # Safety
    /// As for [`Self::retire_chain`].
    #[inline]
    pub(super) unsafe fn retire_version(&mut self, version: VersionRef<'_>) {
        self.counts.versions.subtract(1);
        self.counts.version_bytes.subtract(version.bytes() as u64);
        self.retire_list.push(Edge::leaf(version).into_raw(), version.bytes());
    }
}

/// Allocations that were unlinked from a tree and that readers may still use.
///
/// ```text
///   retire --> retired --empty--> waiting: [batch][batch][batch] --free_some--> allocator
/// ```
/// The epoch collector runs deferred functions on any thread, including readers. It therefore only sets a batch's flag
/// once no earlier reader remains, and the writer frees the memory in bounded steps.
#[derive(Debug)]
pub(crate) struct RetireList {
    retired: Vec<Retired>,
    bytes: usize,
    waiting: VecDeque<Batch>,
    ledger: Arc<Ledger>,
}

/// Allocations that were retired together.
#[derive(Debug)]
struct Batch {
    retired: Vec<Retired>,
    /// Set once every reader that was pinned at that time has unpinned.
    unreachable: Arc<AtomicBool>,
}

/// An edge whose target has been unlinked from its tree.
#[derive(Debug)]
struct Retired(*mut u8);

// SAFETY: this value has the exclusive right to free its target, which can be done on any thread.
unsafe impl Send for Retired {}

impl RetireList {
    /// Creates an empty list that reports to `ledger`.
    pub(crate) fn new(ledger: Arc<Ledger>) -> Self {
        Self { retired: Vec::new(), bytes: 0, waiting: VecDeque::new(), ledger }
    }

    fn push(&mut self, raw: *mut u8, bytes: usize) {
        self.retired.push(Retired(raw));
        self.bytes += bytes;
    }

    /// Starts the grace period of the retired allocations if enough have accumulated.
    pub(crate) fn empty_when_full(&mut self, guard: &Guard) {
        if self.retired.len() >= RETIRED_ITEMS_MAX || self.bytes >= RETIRED_BYTES_MAX {
            self.empty(guard);
        }
    }

    /// Starts the grace period of the retired allocations.
    pub(crate) fn empty(&mut self, guard: &Guard) {
        if self.retired.is_empty() {
            return;
        }
        let unreachable = Arc::new(AtomicBool::new(fault!(FreeAtOnce)));
        let flag = Arc::clone(&unreachable);
        guard.defer(move || flag.store(true, Ordering::Release));
        guard.flush();
        self.waiting.push_back(Batch { retired: std::mem::take(&mut self.retired), unreachable });
        self.bytes = 0;
    }

    /// Frees up to `steps` allocations whose grace period has ended. Returns whether more can be freed now.
    pub(crate) fn free_some(&mut self, steps: usize) -> bool {
        let mut steps = steps;
        let mut bytes = 0;
        while let Some(batch) = self.waiting.front_mut().filter(|batch| batch.unreachable.load(Ordering::Acquire)) {
            let keep = batch.retired.len().saturating_sub(steps);
            steps -= batch.retired.len() - keep;
            // SAFETY: everything here was unlinked before it was retired (contract of `retire_node` and
            // `retire_chain`), and the flag shows that all readers pinned then have unpinned.
            bytes += batch.retired.drain(keep..).map(|Retired(raw)| unsafe { free(raw) }).sum::<usize>();
            if keep > 0 {
                break;
            }
            self.waiting.pop_front();
        }
        self.ledger.give_back(bytes);
        self.waiting.front().is_some_and(|batch| batch.unreachable.load(Ordering::Acquire))
    }
}

impl Drop for RetireList {
    fn drop(&mut self) {
        let waiting = self.waiting.drain(..).flat_map(|batch| batch.retired);
        let retired: Vec<Retired> = waiting.chain(std::mem::take(&mut self.retired)).collect();
        let ledger = Arc::clone(&self.ledger);
        // SAFETY: the closure owns everything that it uses, so it may run later on any thread. By then every reader
        // that was pinned when these allocations were unlinked has unpinned.
        unsafe {
            pin().defer_unchecked(move || {
                ledger.give_back(retired.into_iter().map(|Retired(raw)| free(raw)).sum());
            });
        }
    }
}

/// Frees the target of an edge without its children, and returns its size.
///
/// # Safety
/// The target is unreachable for all other threads.
unsafe fn free(raw: *mut u8) -> usize {
    // SAFETY: the caller has the last reference to the target, so it is alive until it is freed below.
    unsafe {
        match Edge::from_raw(raw).view() {
            View::Empty => 0,
            View::Leaf(version) if fault!(LoseMemory) => version.bytes(),
            View::Leaf(version) => version.free(),
            View::Node(node) => node.free(),
        }
    }
}

/// Frees a whole tree, a bounded number of allocations at a time.
#[derive(Debug)]
pub(crate) struct TreeReclaimer {
    stack: Vec<Retired>,
    ledger: Arc<Ledger>,
}

impl TreeReclaimer {
    /// Prepares to free everything that is reachable from `roots`.
    ///
    /// # Safety
    /// The trees are distinct, and never read or written again.
    pub(crate) unsafe fn new(roots: &[Edge<'_>], ledger: Arc<Ledger>) -> Self {
        Self { stack: roots.iter().map(|root| Retired(root.into_raw())).collect(), ledger }
    }

    /// Frees up to about `steps` allocations. Returns whether any remain.
    pub(crate) fn step(&mut self, steps: usize) -> bool {
        let mut bytes = 0;
        for _ in 0..steps {
            let Some(Retired(raw)) = self.stack.pop() else { break };
            // SAFETY: by the contract of `new`, this value owns the tree exclusively, which also justifies the
            // unprotected guard. Each target is on the stack once, because a tree's slots and links lead to distinct
            // targets.
            bytes += unsafe {
                match Edge::from_raw(raw).view() {
                    View::Empty => {}
                    View::Leaf(version) => self.stack.extend(version.older().map(|v| Retired(v.into_raw()))),
                    View::Node(node) => {
                        let guard = unprotected();
                        self.stack.push(Retired(node.terminal().load(guard).into_raw()));
                        node.for_each_child(guard, |_, edge| self.stack.push(Retired(edge.into_raw())));
                    }
                }
                free(raw)
            };
        }
        self.ledger.give_back(bytes);
        !self.stack.is_empty()
    }
}

impl Drop for TreeReclaimer {
    fn drop(&mut self) {
        while self.step(usize::MAX) {}
    }
}
