//! A B-tree whose inner nodes count their members, so that a search by rank costs as much as one by name. The root is
//! in the key's row, and the other nodes are rows of `nodes`. A node is freed when it is empty, and never merged.

use std::ops::Range;
use std::rc::Rc;

use bytes::Bytes;

use super::entry::{Overflow, damaged};
use super::member::score_of;
use super::node::{Child, INNER, Item, LEAF, Node, UNSORTED, item_size};
use crate::error::Result;
use crate::keyspace::Keyspace;

/// Each change rewrites one node of each level, so nodes are small.
const NODE_BYTES_MAX: usize = 1000;
/// Only a cycle in damaged rows reaches this height.
const HEIGHT_MAX: usize = 64;
/// What a row of `nodes` counts for, besides its items.
const NODE_OVERHEAD_BYTES: i64 = 96;

#[derive(Clone, Copy)]
pub(super) enum Target<'a> {
    /// The first member whose name is not below this one.
    Name(&'a [u8]),
    Rank(i64),
}

/// An inner node on the way to a leaf, and the item that was followed.
struct Step {
    parent: Node,
    span: Range<usize>,
    child: Child,
}

/// A place in a leaf: before a member, or after the leaf's last one.
pub(super) struct Cursor {
    path: Vec<Step>,
    leaf: Node,
    offset: usize,
    pub(super) rank: i64,
}

impl Cursor {
    pub(super) async fn seek(
        db: &mut Keyspace,
        root: &Node,
        overflow: Option<&Overflow>,
        target: Target<'_>,
    ) -> Result<Self> {
        db.pause().await?;
        let mut cursor = Self { path: Vec::new(), leaf: root.clone(), offset: 1, rank: 0 };
        while cursor.leaf.kind() == INNER {
            let (span, child) = cursor.choose_child(target).ok_or_else(damaged)?;
            let overflow = overflow.filter(|_| cursor.path.len() < HEIGHT_MAX).ok_or_else(damaged)?;
            let parent = std::mem::replace(&mut cursor.leaf, db.read_node(overflow, child.id).await?);
            cursor.path.push(Step { parent, span, child });
        }
        cursor.search_leaf(target);
        Ok(cursor)
    }

    fn choose_child(&mut self, target: Target<'_>) -> Option<(Range<usize>, Child)> {
        let mut items = self.leaf.items();
        let mut chosen = items.next()?;
        for next in items {
            let next_rank = self.rank + Child::decode(chosen.value).count;
            match target {
                Target::Name(name) if name < next.name => break,
                Target::Rank(rank) if rank < next_rank => break,
                _ => (chosen, self.rank) = (next, next_rank),
            }
        }
        Some((chosen.span, Child::decode(chosen.value)))
    }

    fn search_leaf(&mut self, target: Target<'_>) {
        if let (Target::Rank(rank), Some(step)) = (target, self.path.last())
            && rank == self.rank + step.child.count
        {
            (self.offset, self.rank) = (self.leaf.size(), rank);
            return;
        }
        let is_sorted = self.leaf.kind() != UNSORTED;
        for item in self.leaf.items() {
            let has_arrived = match target {
                Target::Name(name) if is_sorted => item.name >= name,
                Target::Name(name) => item.name == name,
                Target::Rank(rank) => self.rank >= rank,
            };
            if has_arrived {
                break;
            }
            (self.offset, self.rank) = (item.span.end, self.rank + 1);
        }
    }

    /// Returns the members from here to the end of the leaf.
    pub(super) fn items(&self) -> impl Iterator<Item = Item<'_>> {
        self.leaf.items_from(self.offset)
    }

    /// Returns the place of the next members in the leaf, and their number, which is at most `count`.
    fn span(&self, count: usize) -> (Range<usize>, usize) {
        let (end, found) =
            self.items().take(count).fold((self.offset, 0), |(_, found), item| (item.span.end, found + 1));
        (self.offset..end, found)
    }

    /// Like [`Self::span`], but returns the encoded members.
    pub(super) fn run(&self, count: usize) -> (Bytes, usize) {
        let (span, found) = self.span(count);
        (self.leaf.share(span), found)
    }

    /// Returns the value of the next member if it has this name.
    pub(super) fn value_of(&self, name: &[u8]) -> Option<&[u8]> {
        self.items().next().filter(|item| item.name == name).map(|item| item.value)
    }

    /// Returns where a full node should be divided. A tree that grows at one end leaves full nodes behind.
    fn split_offset(&self) -> Option<usize> {
        let is_last = self.offset == self.leaf.size() && self.path.iter().all(|at| at.span.end == at.parent.size());
        if is_last { Some(usize::MAX) } else { (self.rank == 0).then_some(0) }
    }
}

/// Write access to one of a key's trees.
pub(super) struct Tree<'a> {
    pub(super) key: &'a Bytes,
    pub(super) root: &'a mut Node,
    pub(super) overflow: &'a mut Option<Rc<Overflow>>,
}

impl Tree<'_> {
    pub(super) async fn seek(&self, db: &mut Keyspace, target: Target<'_>) -> Result<Cursor> {
        Cursor::seek(db, self.root, self.overflow.as_deref(), target).await
    }

    /// Sets or removes a member. If it existed, returns its former value as the score of a sorted set.
    pub(super) async fn set(&mut self, db: &mut Keyspace, name: &[u8], value: Option<&[u8]>) -> Result<Option<f64>> {
        let cursor = self.seek(db, Target::Name(name)).await?;
        let old = cursor.value_of(name);
        let score = old.map(score_of);
        if old != value {
            self.replace(db, cursor, usize::from(score.is_some()), value.map(|value| (name, value))).await?;
        }
        Ok(score)
    }

    /// Removes up to `count` members of the cursor's leaf, and puts `new` in their place. Returns how many it removed.
    pub(super) async fn replace(
        &mut self,
        db: &mut Keyspace,
        mut cursor: Cursor,
        count: usize,
        new: Option<(&[u8], &[u8])>,
    ) -> Result<i64> {
        let (span, removed) = cursor.span(count);
        let growth = i64::from(new.is_some()) - removed as i64;
        let size = cursor.leaf.size() - span.len() + new.map_or(0, item_size);
        if !(2..=NODE_BYTES_MAX).contains(&size) {
            let leaf = cursor.leaf.splice(span, new.as_slice());
            self.restructure(db, cursor, leaf, growth);
            return self.lower_root(db).await.map(|()| removed as i64);
        }
        if !cursor.path.is_empty() && size != cursor.leaf.size() {
            self.ensure_overflow().bytes += size as i64 - cursor.leaf.size() as i64;
        }
        self.change(db, &cursor.path, cursor.leaf).replace(span, new);
        while let Some(Step { parent, span, child }) = cursor.path.pop().filter(|_| growth != 0) {
            self.change(db, &cursor.path, parent).set_count(span, child.count + growth);
        }
        Ok(removed as i64)
    }

    /// Returns the node at the end of a path for a change in place, in exchange for the cursor's clone of it.
    fn change<'n>(&'n mut self, db: &'n mut Keyspace, path: &[Step], node: Node) -> &'n mut Node {
        match path.last().zip(self.overflow.as_deref()) {
            Some((step, overflow)) => db.change_node(overflow, step.child.id, node),
            None => &mut *self.root,
        }
    }

    /// Replaces the cursor's leaf with one that may be empty or too large, and has `growth` more members.
    fn restructure(&mut self, db: &mut Keyspace, mut cursor: Cursor, mut node: Node, growth: i64) {
        let split_offset = cursor.split_offset();
        let split = |node: &Node| match node.size() > NODE_BYTES_MAX && node.kind() != UNSORTED {
            true => node.split(split_offset.unwrap_or(node.size() / 2)),
            false => None,
        };
        let mut old = cursor.leaf;
        while let Some(Step { parent, span, child }) = cursor.path.pop() {
            let bound = parent.items_from(span.start).next().map_or(&[][..], |item| item.name);
            node = if node.is_empty() {
                self.store(db, child.id, Some(&old), None);
                parent.splice(span, &[])
            } else if let Some((left, separator, right)) = split(&node) {
                let first = Child { count: left.count(), ..child }.encode();
                self.store(db, child.id, Some(&old), Some(left));
                parent.splice(span, &[(bound, &first[..]), (&separator[..], &self.add(db, right)[..])])
            } else {
                self.store(db, child.id, Some(&old), Some(node));
                if growth == 0 {
                    return;
                }
                parent.splice(span, &[(bound, &Child { count: child.count + growth, ..child }.encode()[..])])
            };
            old = parent;
        }
        if let Some((left, separator, right)) = split(&node) {
            let (left, right) = (self.add(db, left), self.add(db, right));
            node = Node::empty(INNER).splice(1..1, &[(&[][..], &left[..]), (&separator[..], &right[..])]);
        }
        *self.root = node;
    }

    /// Replaces a root that has only one child with that child.
    async fn lower_root(&mut self, db: &mut Keyspace) -> Result<()> {
        while self.root.kind() == INNER && self.root.items().nth(1).is_none() {
            let child = self.root.items().next().map(|item| Child::decode(item.value));
            *self.root = match child.zip(self.overflow.as_deref()) {
                Some((child, overflow)) => {
                    let node = db.read_node(overflow, child.id).await?;
                    self.store(db, child.id, Some(&node), None);
                    node
                }
                None => Node::empty(LEAF),
            };
        }
        Ok(())
    }

    fn ensure_overflow(&mut self) -> &mut Overflow {
        Rc::make_mut(self.overflow.get_or_insert_with(|| Rc::new(Overflow::new(self.key))))
    }

    /// Stores a new node. Returns the value of its item in the parent.
    fn add(&mut self, db: &mut Keyspace, node: Node) -> [u8; 12] {
        let overflow = self.ensure_overflow();
        overflow.last_node += 1;
        let child = Child { id: overflow.last_node, count: node.count() };
        self.store(db, child.id, None, Some(node));
        child.encode()
    }

    fn store(&mut self, db: &mut Keyspace, id: i64, old: Option<&Node>, new: Option<Node>) {
        if old != new.as_ref() {
            let size = |node: Option<&Node>| node.map_or(0, |node| node.size() as i64 + NODE_OVERHEAD_BYTES);
            let overflow = self.ensure_overflow();
            overflow.bytes += size(new.as_ref()) - size(old);
            db.write_node(overflow, id, old.is_some(), new);
        }
    }
}
