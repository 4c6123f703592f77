//! Buckets: the rows whose keys share their first 8 bytes, and therefore share one entry in the congee tree.
//!
//! A bucket is a copy-on-write treap: a search tree by key and a heap by the key's hash, which keeps its expected depth
//! logarithmic. With fixed-width keys of at most 8 bytes, every bucket is a single node.

use std::cmp::Ordering;
use std::hash::{BuildHasher, BuildHasherDefault, DefaultHasher};
use std::sync::Arc;

use crate::row::Row;

/// Index of the child with smaller keys.
pub(crate) const LEFT: usize = 0;
/// Index of the child with larger keys.
pub(crate) const RIGHT: usize = 1;

#[derive(Clone)]
pub(crate) struct Node {
    pub(crate) row: Row,
    pub(crate) children: [Option<Arc<Node>>; 2],
    priority: u64,
}

/// Returns the first 8 bytes of `key`, padded with zeros. If `a < b`, then `prefix(a) <= prefix(b)`.
pub(crate) fn prefix(key: &[u8]) -> u64 {
    let mut bytes = [0; 8];
    let length = key.len().min(8);
    bytes[..length].copy_from_slice(&key[..length]);
    u64::from_be_bytes(bytes)
}

impl Node {
    /// Returns the child under which `key` belongs, or `None` if it is this node's key.
    fn side(&self, key: &[u8]) -> Option<usize> {
        match key.cmp(self.row.key.as_slice()) {
            Ordering::Less => Some(LEFT),
            Ordering::Equal => None,
            Ordering::Greater => Some(RIGHT),
        }
    }

    pub(crate) fn find(&self, key: &[u8]) -> Option<&Row> {
        let mut node = self;
        while let Some(side) = node.side(key) {
            node = node.children[side].as_deref()?;
        }
        Some(&node.row)
    }

    /// Returns a copy of `tree` in which `row` is added or replaces the row with the same key.
    pub(crate) fn with(tree: Option<&Self>, row: Row) -> Self {
        let Some(node) = tree else {
            let priority = BuildHasherDefault::<DefaultHasher>::default().hash_one(row.key.as_slice());
            return Self { row, children: [None, None], priority };
        };
        let Some(side) = node.side(&row.key) else {
            return Self { row, children: node.children.clone(), priority: node.priority };
        };
        let mut child = Self::with(node.children[side].as_deref(), row);
        if child.priority <= node.priority {
            return node.with_child(side, Some(Arc::new(child)));
        }
        // Rotate the child above this node.
        let inner = child.children[1 - side].take();
        child.children[1 - side] = Some(Arc::new(node.with_child(side, inner)));
        child
    }

    /// Returns a copy of this tree without `key`, or `None` if no row remains.
    pub(crate) fn without(&self, key: &[u8]) -> Option<Arc<Self>> {
        let Some(side) = self.side(key) else {
            return merge(self.children[LEFT].as_ref(), self.children[RIGHT].as_ref());
        };
        let child = self.children[side].as_ref().and_then(|child| child.without(key));
        Some(Arc::new(self.with_child(side, child)))
    }

    fn with_child(&self, side: usize, child: Option<Arc<Self>>) -> Self {
        let mut copy = self.clone();
        copy.children[side] = child;
        copy
    }
}

/// Joins two trees. Every key of `left` is smaller than every key of `right`.
fn merge(left: Option<&Arc<Node>>, right: Option<&Arc<Node>>) -> Option<Arc<Node>> {
    let (Some(low), Some(high)) = (left, right) else { return left.or(right).cloned() };
    Some(Arc::new(if low.priority >= high.priority {
        low.with_child(RIGHT, merge(low.children[RIGHT].as_ref(), right))
    } else {
        high.with_child(LEFT, merge(left, high.children[LEFT].as_ref()))
    }))
}
