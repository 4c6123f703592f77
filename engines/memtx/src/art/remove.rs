//! Removal: the writer unlinks garbage from the tree and shrinks nodes.

use cairn_base::fault;
use cairn_engine_api::{OpenSnapshots, Timestamp};

use super::edge::{AtomicEdge, Edge, View};
use super::insert::{is_dirty, trim};
use super::node::{Kind, NodeRef};
use super::version::VersionRef;
use super::write_handle::WriteHandle;
use super::{Tree, common_prefix_len};

/// A Node48 with this many children becomes a Node16. It is below 16 so that alternating inserts and removals do not
/// copy the node each time.
const NODE48_CHILDREN_MIN: usize = 12;
/// A Node256 with this many children becomes a Node48.
const NODE256_CHILDREN_MIN: usize = 40;

impl Tree {
    /// Trims one key's versions up to `watermark`, and removes the key if only a tombstone remains. Returns the newest
    /// version's timestamp if more can be removed later.
    pub(crate) fn sweep(&self, key: &[u8], watermark: Timestamp, handle: &mut WriteHandle<'_>) -> Option<Timestamp> {
        let (_, newest) = self.locate(key, handle)?;
        trim(newest, watermark, usize::MAX, handle);
        if newest.is_tombstone() && newest.at() <= watermark {
            self.remove(key, handle);
            return None;
        }
        is_dirty(newest).then_some(newest.at())
    }

    /// Trims one key's versions up to `watermark`, but retains a tombstone.
    pub(crate) fn trim(&self, key: &[u8], watermark: Timestamp, handle: &mut WriteHandle<'_>) {
        if let Some((_, newest)) = self.locate(key, handle) {
            trim(newest, watermark, usize::MAX, handle);
        }
    }

    /// Unlinks the versions below `kept` that no snapshot can see. `kept` must be in the tree. Returns the number of
    /// versions examined.
    pub(crate) fn prune<'g>(
        mut kept: VersionRef<'g>,
        snapshots: &OpenSnapshots,
        handle: &mut WriteHandle<'g>,
    ) -> usize {
        let mut examined = 0;
        while let Some(version) = kept.older() {
            examined += 1;
            let is_forgotten = fault!(PruneForgetsSnapshots) && kept.at() <= snapshots.bound();
            if snapshots.can_see(version.at(), kept.at()) && !is_forgotten {
                kept = version;
                continue;
            }
            kept.bypass(version);
            // SAFETY: `kept` had the only link to it that the tree can reach. A retired version may still link to it,
            // but a reader can be on that one only if it was pinned before now, which delays freeing this one too.
            unsafe { handle.retire_version(version) };
        }
        examined
    }

    /// Removes a key, which must be in the tree, and all its versions.
    pub(crate) fn remove(&self, key: &[u8], handle: &mut WriteHandle<'_>) {
        let mut slot = &self.root;
        let mut depth = 0;
        let leaf = loop {
            let node = match slot.load(handle.guard).view() {
                View::Empty => return,
                View::Leaf(leaf) => {
                    // Only a leaf in the root slot reaches this branch. Other leaves are handled at their parent node.
                    slot.store(Edge::EMPTY);
                    break leaf;
                }
                View::Node(node) => node,
            };
            depth = node.behind_prefix(depth);
            let byte = key.get(depth).copied();
            let Some(child) = byte.map_or(Some(node.terminal()), |byte| node.find(byte)) else { return };
            if let View::Leaf(leaf) = child.load(handle.guard).view() {
                take_child_out(slot, node, byte, handle);
                break leaf;
            }
            slot = child;
            depth += 1;
        };
        debug_assert_eq!(common_prefix_len(leaf.key(), key), key.len(), "the caller located this very key");
        // SAFETY: the leaf was in one slot only, and that slot (or its node) is now unlinked from the tree.
        unsafe { handle.retire_chain(leaf) };
    }
}

/// Removes the leaf under `byte`, or the terminal if `byte` is `None`, from `node`. `slot` points to `node`.
fn take_child_out<'g>(slot: &AtomicEdge, node: NodeRef<'g>, byte: Option<u8>, handle: &mut WriteHandle<'g>) {
    let in_place = match byte {
        None => {
            node.terminal().store(Edge::EMPTY);
            true
        }
        Some(byte) => node.take_out(byte),
    };
    let left = node.count() - usize::from(!in_place);
    let smaller = match node.kind() {
        Kind::Node4 => left <= 1,
        Kind::Node16 => false,
        Kind::Node48 => left <= NODE48_CHILDREN_MIN,
        Kind::Node256 => left <= NODE256_CHILDREN_MIN,
    };
    if in_place && !smaller {
        return;
    }
    replace_without(slot, node, byte.filter(|_| !in_place), left, handle);
}

/// Replaces `node` with a subtree that holds the same keys, except for the child under `absent`.
fn replace_without<'g>(
    slot: &AtomicEdge,
    node: NodeRef<'g>,
    absent: Option<u8>,
    left: usize,
    handle: &mut WriteHandle<'g>,
) {
    let terminal = node.terminal().load(handle.guard);
    match (left, terminal.is_empty()) {
        (0, _) => slot.store(terminal),
        (1, true) => {
            let (byte, only) = only_child(node, absent, handle);
            merge_down(slot, node, byte, only, handle);
        }
        _ => {
            let copy = handle.node(Kind::for_children(left), &[node.prefix()]);
            copy.terminal().store(terminal);
            node.for_each_child(handle.guard, |byte, edge| {
                if Some(byte) != absent {
                    let had_room = copy.push(byte, edge);
                    debug_assert!(had_room, "the copy's kind was chosen to fit");
                }
            });
            slot.store(Edge::node(copy));
        }
    }
    // SAFETY: `slot` was the only slot that led to `node`, and it has just been overwritten.
    unsafe { handle.retire_node(node) };
}

/// Returns the only child other than the one under `absent`.
fn only_child<'g>(node: NodeRef<'g>, absent: Option<u8>, handle: &WriteHandle<'g>) -> (u8, Edge<'g>) {
    let mut only = None;
    node.for_each_child(handle.guard, |byte, edge| {
        if Some(byte) != absent {
            only = Some((byte, edge));
        }
    });
    only.expect("the caller counted one child")
}

/// Path compression: replaces a node that has one child and no terminal with that child.
fn merge_down<'g>(slot: &AtomicEdge, node: NodeRef<'g>, byte: u8, child: Edge<'g>, handle: &mut WriteHandle<'g>) {
    match child.view() {
        View::Node(inner) => {
            let merged = handle.copy(inner, inner.kind(), &[node.prefix(), &[byte], inner.prefix()]);
            slot.store(Edge::node(merged));
            // SAFETY: `inner` was reachable only through `node`, and `slot` no longer points to `node`.
            unsafe { handle.retire_node(inner) };
        }
        View::Leaf(_) | View::Empty => slot.store(child),
    }
}
