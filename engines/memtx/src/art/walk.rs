//! Ordered traversal of the tree from a bound, in either direction.

use std::ops::Bound;

use cairn_engine_api::Direction;
use smallvec::{Array, SmallVec};

use super::Tree;
use super::bytes::ByteSet;
use super::edge::{Edge, View};
use super::node::NodeRef;
use super::version::VersionRef;
use crate::sync::Guard;

/// The number of stack frames that are stored inline, without an allocation.
const DEPTH_INLINE: usize = 8;

/// A position in the tree that yields each key's newest version once. Each step is wait-free. It borrows the guard, so
/// keep walks short and start a new one after the last key.
pub(crate) struct Walk<'g> {
    guard: &'g Guard,
    direction: Direction,
    stack: SmallVec<[Frame<'g>; DEPTH_INLINE]>,
    /// The leaf that the initial seek found, until it is returned.
    first: Option<VersionRef<'g>>,
}

/// The unvisited part of one node.
struct Frame<'g> {
    node: NodeRef<'g>,
    /// The children still to visit. They are listed lazily, because a short scan never returns to most frames.
    children: Option<ByteSet>,
    /// Only children beyond this byte, in the walk's direction, are to be visited.
    beyond: Option<u8>,
    terminal: bool,
}

impl<'g> Frame<'g> {
    /// Creates a frame that visits the whole node.
    fn whole(node: NodeRef<'g>) -> Self {
        Self { node, children: None, beyond: None, terminal: true }
    }

    /// Appends leaves until `group` has `most` of them, the next child is an inner node, or this node is exhausted.
    fn gather<A: Array<Item = VersionRef<'g>>>(
        &mut self,
        direction: Direction,
        guard: &'g Guard,
        most: usize,
        group: &mut SmallVec<A>,
    ) -> Gathered<'g> {
        // The terminal's key sorts before all longer keys, so it comes first in a forward scan and last in a backward
        // scan.
        if direction == Direction::Forward {
            self.gather_terminal(guard, group);
        }
        let (node, beyond) = (self.node, self.beyond);
        let children = self.children.get_or_insert_with(|| list_children(node, beyond, direction));
        while group.len() < most {
            let Some(byte) = pop(children, direction) else {
                if direction == Direction::Backward {
                    self.gather_terminal(guard, group);
                }
                return Gathered::Everything;
            };
            // The writer may have removed a child since the children were listed.
            let edge = node.find(byte).map_or(Edge::EMPTY, |slot| slot.load(guard));
            match edge.view() {
                View::Empty => {}
                View::Leaf(version) => add(version, group),
                View::Node(inner) => return Gathered::Inner(inner),
            }
        }
        Gathered::Full
    }

    fn gather_terminal<A: Array<Item = VersionRef<'g>>>(&mut self, guard: &'g Guard, group: &mut SmallVec<A>) {
        if std::mem::take(&mut self.terminal)
            && let View::Leaf(version) = self.node.terminal().load(guard).view()
        {
            add(version, group);
        }
    }
}

/// Appends a leaf and prefetches it while the walk continues, because leaves are scattered in memory.
#[inline]
fn add<'g, A: Array<Item = VersionRef<'g>>>(version: VersionRef<'g>, group: &mut SmallVec<A>) {
    version.prefetch();
    group.push(version);
}

/// Why [`Frame::gather`] stopped.
enum Gathered<'g> {
    /// The group is full.
    Full,
    /// The walk must descend into this node next.
    Inner(NodeRef<'g>),
    /// The node is exhausted.
    Everything,
}

fn list_children(node: NodeRef<'_>, beyond: Option<u8>, direction: Direction) -> ByteSet {
    let mut children = node.bytes_present();
    match (beyond, direction) {
        (Some(byte), Direction::Forward) => children.keep_above(byte),
        (Some(byte), Direction::Backward) => children.keep_below(byte),
        (None, _) => {}
    }
    children
}

#[inline]
fn pop(children: &mut ByteSet, direction: Direction) -> Option<u8> {
    match direction {
        Direction::Forward => children.pop_first(),
        Direction::Backward => children.pop_last(),
    }
}

impl Tree {
    /// Starts a walk in `direction` at `from`, which is the lower bound of a forward walk or the upper bound of a
    /// backward walk.
    pub(crate) fn walk<'g>(&self, from: Bound<&[u8]>, direction: Direction, guard: &'g Guard) -> Walk<'g> {
        self.walk_within(from, 0, direction, guard)
    }

    /// Like [`Self::walk`], but may end as soon as no further key begins with the first `shared` bytes of `from`.
    pub(crate) fn walk_within<'g>(
        &self,
        from: Bound<&[u8]>,
        shared: usize,
        direction: Direction,
        guard: &'g Guard,
    ) -> Walk<'g> {
        let mut walk = Walk { guard, direction, stack: SmallVec::new(), first: None };
        match from {
            Bound::Unbounded => walk.enter(self.root(guard).view()),
            Bound::Included(key) => walk.seek(self.root(guard).view(), key, true, shared),
            Bound::Excluded(key) => walk.seek(self.root(guard).view(), key, false, shared),
        }
        walk
    }
}

impl<'g> Walk<'g> {
    /// Appends the newest versions of the next `most` keys, or of fewer at the end of the tree.
    pub(crate) fn next_group<A: Array<Item = VersionRef<'g>>>(&mut self, most: usize, group: &mut SmallVec<A>) {
        let most = group.len() + most;
        group.extend(self.first.take());
        while group.len() < most {
            let Some(frame) = self.stack.last_mut() else { return };
            match frame.gather(self.direction, self.guard, most, group) {
                Gathered::Full => return,
                Gathered::Inner(node) => self.stack.push(Frame::whole(node)),
                Gathered::Everything => {
                    self.stack.pop();
                }
            }
        }
    }

    /// Returns the next key's newest version.
    pub(crate) fn next(&mut self) -> Option<VersionRef<'g>> {
        let mut one = SmallVec::<[_; 1]>::new();
        self.next_group(1, &mut one);
        one.pop()
    }

    /// Schedules the whole subtree for traversal.
    fn enter(&mut self, view: View<'g>) {
        match view {
            View::Empty => {}
            View::Leaf(version) => self.first = Some(version),
            View::Node(node) => self.stack.push(Frame::whole(node)),
        }
    }

    /// Descends along `bound`, and records at each node the children that are beyond it in the walk's direction.
    fn seek(&mut self, root: View<'g>, bound: &[u8], included: bool, shared: usize) {
        let forward = self.direction == Direction::Forward;
        let mut view = root;
        let mut depth = 0;
        loop {
            let node = match view {
                View::Empty => return,
                View::Leaf(version) => {
                    let key = version.key();
                    let beyond = if forward { key > bound } else { key < bound };
                    self.first = (beyond || included && key == bound).then_some(version);
                    return;
                }
                View::Node(node) => node,
            };
            let rest = &bound[depth..];
            let prefix = node.prefix();
            if !rest.starts_with(prefix) {
                // The whole node is on one side of the bound. If `rest` is a prefix of `prefix`, the node is above it.
                let beyond = if forward { prefix > rest } else { prefix < rest };
                if beyond {
                    self.stack.push(Frame::whole(node));
                }
                return;
            }
            depth += prefix.len();
            let mut frame = Frame::whole(node);
            let Some(&byte) = bound.get(depth) else {
                // The bound is the terminal's key; the children lie above it.
                frame.terminal = included;
                if !forward {
                    frame.children = Some(ByteSet::NONE);
                }
                self.stack.push(frame);
                return;
            };
            frame.beyond = Some(byte);
            // The terminal sorts below all children, so only a backward walk still has to visit it.
            frame.terminal = !forward;
            if depth >= shared {
                self.stack.push(frame);
            }
            let Some(child) = node.find(byte) else { return };
            view = child.load(self.guard).view();
            depth += 1;
        }
    }
}
