//! Bulk construction of a tree from sorted keys. Each node is allocated once, in its final size.

use super::Tree;
use super::edge::Edge;
use super::leaves::{Fork, Leaves};
use super::node::{Kind, NodeRef};
use super::version::VersionRef;

/// The right edge of a tree under construction.
///
/// ```text
///  keys so far: app apple apply     stack:  Open { depth 3, terminal app }
///  pending:     apply                        Open { depth 4, 'l' ...  }        nodes that may still get children
/// ```
pub(crate) struct Builder {
    /// The nodes on the path to `pending`, outermost first, in order of increasing depth.
    stack: Vec<Open>,
    /// The last key added. Its parent depends on the next key.
    pending: Option<VersionRef<'static>>,
    /// Child lists for reuse.
    spare: Vec<Vec<(u8, Edge<'static>)>>,
    built: Built,
}

/// The counts and sizes of a built tree.
#[derive(Clone, Copy, Default, Debug)]
pub(crate) struct Built {
    /// The number of keys.
    pub(crate) leaves: u64,
    /// The total size of their versions in bytes.
    pub(crate) leaf_bytes: usize,
    /// The memory that the versions occupy in bytes. A mapped window counts in full.
    pub(crate) leaf_memory_bytes: usize,
    /// Bytes of inner nodes.
    pub(crate) node_bytes: usize,
}

/// A node whose children are not all known yet.
struct Open {
    /// The length of the path including the prefix, which is the position of a child's byte in its keys.
    depth: usize,
    terminal: Edge<'static>,
    children: Vec<(u8, Edge<'static>)>,
}

impl Builder {
    /// Creates an empty builder.
    pub(crate) fn new() -> Self {
        Self { stack: Vec::new(), pending: None, spare: Vec::new(), built: Built::default() }
    }

    /// Appends keys. If they are out of order or not above all earlier keys, frees them all and returns `Err`.
    pub(crate) fn append(&mut self, leaves: Leaves) -> Result<(), ()> {
        let before = match (self.pending, leaves.first_key()) {
            (Some(last), Some(first)) => Some((last, Fork::between(last.key(), first).ok_or(())?)),
            _ => None,
        };
        let (count, (bytes, memory_bytes)) = (leaves.len() as u64, leaves.bytes());
        let mut leaves = leaves.in_order()?.into_iter();
        let Some((first, _)) = leaves.next() else { return Ok(()) };
        if let Some((last, fork)) = before {
            self.settle(last, fork);
        }
        let settle = |last, (leaf, fork)| {
            self.settle(last, fork);
            leaf
        };
        self.pending = Some(leaves.fold(first, settle));
        self.built.leaves += count;
        self.built.leaf_bytes += bytes;
        self.built.leaf_memory_bytes += memory_bytes;
        Ok(())
    }

    /// Publishes the tree.
    pub(crate) fn finish(mut self, tree: &Tree) -> Built {
        if let Some(last) = self.pending.take() {
            let root = self.close(last, None);
            tree.root.store(root);
        }
        self.built
    }

    /// Attaches `last`, from which the next key diverges at `fork`. All deeper nodes are complete, and their subtree
    /// becomes a child of the node at exactly that depth.
    #[inline]
    fn settle(&mut self, last: VersionRef<'static>, fork: Fork) {
        let common = fork.common as usize;
        // Most keys diverge at the same depth as the previous one.
        if let Some(top) = self.stack.last_mut().filter(|top| top.depth == common) {
            return top.attach(fork.byte, Edge::leaf(last));
        }
        let edge = self.close(last, Some(common));
        match self.stack.last_mut() {
            Some(top) if top.depth == common => top.attach(fork.byte, edge),
            _ => {
                let children = self.spare.pop().unwrap_or_default();
                let mut open = Open { depth: common, terminal: Edge::EMPTY, children };
                open.attach(fork.byte, edge);
                self.stack.push(open);
            }
        }
    }

    /// Builds all open nodes deeper than `floor`, or all of them if it is `None`, from the inside out. Returns the edge
    /// to the outermost one, or to `last` itself.
    fn close(&mut self, last: VersionRef<'static>, floor: Option<usize>) -> Edge<'static> {
        let mut edge = Edge::leaf(last);
        while let Some(mut top) = self.stack.pop_if(|top| floor.is_none_or(|floor| top.depth > floor)) {
            top.attach(last.key().get(top.depth).copied(), edge);
            let parent = self.stack.last().map(|parent| parent.depth).max(floor);
            edge = self.make(top, last.key(), parent.map_or(0, |depth| depth + 1));
        }
        edge
    }

    /// Allocates the tree node for an open node. Its prefix starts at offset `from` in every key below it.
    fn make(&mut self, mut open: Open, key: &[u8], from: usize) -> Edge<'static> {
        let node = NodeRef::allocate(Kind::for_children(open.children.len()), &[&key[from..open.depth]]);
        self.built.node_bytes += node.bytes();
        node.terminal().store(open.terminal);
        node.fill(&open.children);
        open.children.clear();
        self.spare.push(open.children);
        Edge::node(node)
    }
}

impl Open {
    /// Adds the child for `byte`, or the terminal if it is `None`.
    fn attach(&mut self, byte: Option<u8>, edge: Edge<'static>) {
        match byte {
            None => self.terminal = edge,
            Some(byte) => self.children.push((byte, edge)),
        }
    }
}
