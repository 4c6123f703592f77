//! Insertion: the writer adds versions, and creates nodes for new keys.

use cairn_base::fault;
use cairn_engine_api::Timestamp;

use super::edge::{AtomicEdge, Edge, View};
use super::node::{Kind, NodeRef};
use super::version::VersionRef;
use super::write_handle::WriteHandle;
use super::{Tree, common_prefix_len};

/// Maximum number of versions that an update examines when it trims a chain. Longer chains are left to the sweep.
const TRIM_HOPS_MAX: usize = 4;

/// Whether a change created garbage for a key that was not queued for the sweep yet.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Garbage {
    /// The key now has older versions or a tombstone, and must be queued.
    New,
    /// The key needs no queuing.
    None,
}

impl Tree {
    /// Adds a new version of `key`, and trims those that no snapshot at or above `watermark` can see.
    pub(crate) fn put<'g>(
        &self,
        key: &[u8],
        row: &[u8],
        at: Timestamp,
        watermark: Timestamp,
        handle: &mut WriteHandle<'g>,
    ) -> Garbage {
        let fresh = handle.version(key, row, at);
        let old = self.insert(fresh, handle);
        if old.is_none_or(VersionRef::is_tombstone) {
            handle.counts.rows.add(1);
        }
        match old {
            None => Garbage::None,
            Some(old) => after_update(fresh, old, watermark, handle),
        }
    }

    /// Prepends a tombstone to the key's version chain. Does nothing if the key has no live row.
    pub(crate) fn delete<'g>(
        &self,
        key: &[u8],
        at: Timestamp,
        watermark: Timestamp,
        handle: &mut WriteHandle<'g>,
    ) -> Garbage {
        let Some((slot, old)) = self.locate(key, handle) else { return Garbage::None };
        if old.is_tombstone() {
            return Garbage::None;
        }
        let fresh = handle.tombstone(key, at);
        fresh.link(old);
        slot.store(Edge::leaf(fresh));
        handle.counts.rows.subtract(1);
        after_update(fresh, old, watermark, handle)
    }

    /// Adds a tombstone for a key that is not in the tree.
    pub(crate) fn insert_tombstone(&self, key: &[u8], at: Timestamp, handle: &mut WriteHandle<'_>) {
        let fresh = handle.tombstone(key, at);
        let old = self.insert(fresh, handle);
        debug_assert!(old.is_none(), "the caller looked before");
    }

    /// Replaces the newest version of `key` with a copy, if it is the one at `place`, which has no older versions.
    pub(crate) fn relocate(&self, key: &[u8], place: *const u8, handle: &mut WriteHandle<'_>) {
        match self.locate(key, handle) {
            Some((slot, version)) if version.into_raw().cast_const() == place => {
                slot.store(Edge::leaf(handle.copy_version(version)));
            }
            _ => {}
        }
    }

    /// Returns the slot that holds the newest version of `key`, and that version.
    pub(super) fn locate<'g, 't>(
        &'t self,
        key: &[u8],
        handle: &WriteHandle<'g>,
    ) -> Option<(&'t AtomicEdge, VersionRef<'g>)>
    where
        'g: 't,
    {
        let mut slot = &self.root;
        let mut depth = 0;
        loop {
            match slot.load(handle.guard).view() {
                View::Empty => return None,
                View::Leaf(version) => return version.has_key(key).then_some((slot, version)),
                View::Node(node) => {
                    depth = node.behind_prefix(depth);
                    slot = match key.get(depth) {
                        Some(&byte) => node.find(byte)?,
                        None if depth == key.len() => node.terminal(),
                        None => return None,
                    };
                    depth += 1;
                }
            }
        }
    }

    /// Publishes `fresh` and returns the previous newest version of its key.
    fn insert<'g>(&self, fresh: VersionRef<'g>, handle: &mut WriteHandle<'g>) -> Option<VersionRef<'g>> {
        let key = fresh.key();
        let mut slot = &self.root;
        let mut depth = 0;
        loop {
            match slot.load(handle.guard).view() {
                // The root of an empty tree, or the terminal of a node.
                View::Empty => {
                    slot.store(Edge::leaf(fresh));
                    return None;
                }
                View::Leaf(old) if old.has_key(key) => {
                    if fault!(LinkLate) {
                        slot.store(Edge::leaf(fresh));
                    }
                    fresh.link(old);
                    slot.store(Edge::leaf(fresh));
                    return Some(old);
                }
                View::Leaf(other) => {
                    slot.store(Edge::node(fork(other, fresh, depth, handle)));
                    return None;
                }
                View::Node(node) => {
                    let common = common_prefix_len(node.prefix(), &key[depth..]);
                    if common < node.prefix_len() {
                        split(slot, node, common, fresh, depth, handle);
                        return None;
                    }
                    depth += common;
                    let Some(&byte) = key.get(depth) else {
                        slot = node.terminal();
                        continue;
                    };
                    depth += 1;
                    match node.find(byte) {
                        Some(child) if !child.load(handle.guard).is_empty() => slot = child,
                        _ => {
                            add_child(slot, node, byte, fresh, handle);
                            return None;
                        }
                    }
                }
            }
        }
    }
}

/// Creates a node for two keys that are equal up to `depth` and then diverge, or of which one is a prefix of the other.
fn fork<'g>(a: VersionRef<'g>, b: VersionRef<'g>, depth: usize, handle: &mut WriteHandle<'g>) -> NodeRef<'g> {
    let common = common_prefix_len(&a.key()[depth..], &b.key()[depth..]);
    let node = handle.node(Kind::Node4, &[&a.key()[depth..depth + common]]);
    attach(node, a, depth + common);
    attach(node, b, depth + common);
    node
}

/// Adds a leaf to a node whose prefix ends at `depth` of the leaf's key.
fn attach(node: NodeRef<'_>, leaf: VersionRef<'_>, depth: usize) {
    match leaf.key().get(depth) {
        None => node.terminal().store(Edge::leaf(leaf)),
        Some(&byte) => {
            let had_room = node.push(byte, Edge::leaf(leaf));
            debug_assert!(had_room, "a fresh node has room");
        }
    }
}

/// Inserts a node above `node`, because the new key diverges from its prefix after `common` bytes.
fn split<'g>(
    slot: &AtomicEdge,
    node: NodeRef<'g>,
    common: usize,
    fresh: VersionRef<'g>,
    depth: usize,
    handle: &mut WriteHandle<'g>,
) {
    let prefix = node.prefix();
    let upper = handle.node(Kind::Node4, &[&prefix[..common]]);
    let lower = handle.copy(node, node.kind(), &[&prefix[common + 1..]]);
    let had_room = upper.push(prefix[common], Edge::node(lower));
    debug_assert!(had_room, "a fresh node has room");
    attach(upper, fresh, depth + common);
    slot.store(Edge::node(upper));
    // SAFETY: `slot` was the only slot that led to `node`, and it has just been overwritten.
    unsafe { handle.retire_node(node) };
}

/// Adds a child in place if the node has a never-used slot. Otherwise replaces the node with a copy that has room.
fn add_child<'g>(slot: &AtomicEdge, node: NodeRef<'g>, byte: u8, fresh: VersionRef<'g>, handle: &mut WriteHandle<'g>) {
    if node.push(byte, Edge::leaf(fresh)) {
        return;
    }
    // A Node48 can run out of unused slots after removals. A copy of the same kind is then enough.
    let kind = if node.count() < node.kind().capacity() { node.kind() } else { node.kind().larger() };
    let copy = handle.copy(node, kind, &[node.prefix()]);
    let had_room = copy.push(byte, Edge::leaf(fresh));
    debug_assert!(had_room, "the copy's kind was chosen to fit one more");
    slot.store(Edge::node(copy));
    // SAFETY: `slot` was the only slot that led to `node`, and it has just been overwritten.
    unsafe { handle.retire_node(node) };
}

fn after_update<'g>(
    fresh: VersionRef<'g>,
    old: VersionRef<'g>,
    watermark: Timestamp,
    handle: &mut WriteHandle<'g>,
) -> Garbage {
    let waits_already = is_dirty(old);
    trim(fresh, watermark, TRIM_HOPS_MAX, handle);
    if let Some(old) = fresh.older() {
        handle.set_aside(fresh, old);
    }
    if !waits_already && is_dirty(fresh) { Garbage::New } else { Garbage::None }
}

/// Returns whether the key has a tombstone or older versions that a sweep can eventually remove.
pub(super) fn is_dirty(newest: VersionRef<'_>) -> bool {
    newest.is_tombstone() || newest.older().is_some()
}

/// Unlinks all versions older than the newest one at or below `watermark`. Does nothing if that version is not among
/// the first `hops_max` of the chain.
pub(super) fn trim<'g>(newest: VersionRef<'g>, watermark: Timestamp, hops_max: usize, handle: &mut WriteHandle<'g>) {
    let mut keep = newest;
    for _ in 0..hops_max {
        if keep.at() <= watermark {
            if let Some(invisible) = keep.cut() {
                // SAFETY: `cut` has just removed the only link to `invisible` that the tree can reach.
                unsafe { handle.retire_chain(invisible) };
            }
            return;
        }
        let Some(older) = keep.older() else { return };
        keep = older;
    }
}
