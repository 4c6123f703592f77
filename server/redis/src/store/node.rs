//! The encoding of a tree's node: one byte for its kind, then items. An item is a name and a value, each after its
//! length. `encoding.sql` decodes nodes too.

use std::ops::Range;
use std::rc::Rc;

use bytes::{BufMut, Bytes};

/// Members in the order of their names.
pub(super) const LEAF: u8 = 0;
/// An item's name is a lower bound of the names in a child, except in the first item. Its value is a [`Child`].
pub(super) const INNER: u8 = 1;
/// The fields of a small hash, in the order of insertion.
pub(super) const UNSORTED: u8 = 2;
/// A length byte with this value is followed by a 32-bit length.
const LONG: u8 = u8::MAX;

/// Clones of a node share its bytes until one of them changes.
#[derive(Clone)]
pub(super) enum Node {
    Stored(Bytes),
    Changed(Rc<Vec<u8>>),
}

impl PartialEq for Node {
    fn eq(&self, other: &Self) -> bool {
        self.bytes() == other.bytes()
    }
}

pub(super) struct Item<'a> {
    pub(super) name: &'a [u8],
    pub(super) value: &'a [u8],
    /// The item's place in the node.
    pub(super) span: Range<usize>,
}

/// A reference to a row of `nodes`.
#[derive(Clone, Copy)]
pub(super) struct Child {
    pub(super) id: i64,
    /// The number of members in the subtree.
    pub(super) count: i64,
}

impl Child {
    pub(super) fn decode(value: &[u8]) -> Self {
        Self {
            id: value.first_chunk().map_or(0, |id| i64::from_be_bytes(*id)),
            count: value.last_chunk().map_or(0, |count| u32::from_be_bytes(*count).into()),
        }
    }

    pub(super) fn encode(self) -> [u8; 12] {
        let mut value = [0; 12];
        value[..8].copy_from_slice(&self.id.to_be_bytes());
        value[8..].copy_from_slice(&(self.count as u32).to_be_bytes());
        value
    }
}

pub(super) fn put_part(output: &mut impl BufMut, part: &[u8]) {
    if part.len() < usize::from(LONG) {
        output.put_u8(part.len() as u8);
    } else {
        output.put_u8(LONG);
        output.put_u32(part.len() as u32);
    }
    output.put_slice(part);
}

#[inline]
pub(super) fn take_part<'a>(input: &mut &'a [u8]) -> Option<&'a [u8]> {
    let (length, rest) = match *input {
        [LONG, a, b, c, d, rest @ ..] => (u32::from_be_bytes([*a, *b, *c, *d]) as usize, rest),
        [length, rest @ ..] => (usize::from(*length), rest),
        [] => return None,
    };
    let (part, rest) = rest.split_at_checked(length)?;
    *input = rest;
    Some(part)
}

/// Decodes consecutive items. The first is at `offset`.
pub(super) fn items(bytes: &[u8], offset: usize) -> impl Iterator<Item = Item<'_>> {
    let (size, mut rest) = (bytes.len(), &bytes[offset..]);
    std::iter::from_fn(move || {
        let start = size - rest.len();
        let (name, value) = (take_part(&mut rest)?, take_part(&mut rest)?);
        Some(Item { name, value, span: start..size - rest.len() })
    })
}

/// Returns the values of consecutive items.
pub(crate) fn values(run: &[u8]) -> impl Iterator<Item = &[u8]> {
    items(run, 0).map(|item| item.value)
}

/// Returns the encoded size of an item.
pub(super) fn item_size((name, value): (&[u8], &[u8])) -> usize {
    let size = |part: &[u8]| part.len() + if part.len() < usize::from(LONG) { 1 } else { 5 };
    size(name) + size(value)
}

impl Node {
    pub(super) fn empty(kind: u8) -> Self {
        static KINDS: [[u8; 1]; 3] = [[LEAF], [INNER], [UNSORTED]];
        Self::Stored(Bytes::from_static(&KINDS[usize::from(kind)]))
    }

    pub(super) fn decode(bytes: Bytes) -> Option<Self> {
        matches!(bytes.first(), Some(LEAF..=UNSORTED)).then_some(Self::Stored(bytes))
    }

    pub(super) fn bytes(&self) -> &[u8] {
        match self {
            Self::Stored(bytes) => bytes,
            Self::Changed(bytes) => bytes,
        }
    }

    /// Returns a part of the node that later changes do not affect.
    pub(super) fn share(&self, span: Range<usize>) -> Bytes {
        match self {
            Self::Stored(bytes) => bytes.slice(span),
            Self::Changed(bytes) => Bytes::copy_from_slice(&bytes[span]),
        }
    }

    fn unshared(&mut self) -> Option<&mut Vec<u8>> {
        if let Self::Changed(bytes) = self { Rc::get_mut(bytes) } else { None }
    }

    /// Like [`Self::splice`], but in place unless the node has a clone.
    pub(super) fn replace(&mut self, span: Range<usize>, item: Option<(&[u8], &[u8])>) {
        let Some(bytes) = self.unshared() else {
            *self = self.splice(span, item.as_slice());
            return;
        };
        let (old_size, end) = (bytes.len(), span.start + item.map_or(0, item_size));
        let new_size = old_size - span.end + end;
        bytes.resize(old_size.max(new_size), 0);
        bytes.copy_within(span.end..old_size, end);
        bytes.truncate(new_size);
        if let Some((name, value)) = item {
            let mut gap = &mut bytes[span.start..end];
            put_part(&mut gap, name);
            put_part(&mut gap, value);
        }
    }

    /// Sets the count of the [`Child`] in an item.
    pub(super) fn set_count(&mut self, span: Range<usize>, count: i64) {
        if self.unshared().is_none() {
            *self = Self::Changed(Rc::new(self.bytes().to_vec()));
        }
        if let Some(stored) = self.unshared().and_then(|bytes| bytes[span].last_chunk_mut::<4>()) {
            *stored = (count as u32).to_be_bytes();
        }
    }

    pub(super) fn kind(&self) -> u8 {
        self.bytes()[0]
    }

    pub(super) fn size(&self) -> usize {
        self.bytes().len()
    }

    pub(super) fn is_empty(&self) -> bool {
        self.size() == 1
    }

    pub(super) fn items(&self) -> impl Iterator<Item = Item<'_>> {
        self.items_from(1)
    }

    pub(super) fn items_from(&self, offset: usize) -> impl Iterator<Item = Item<'_>> {
        items(self.bytes(), offset)
    }

    /// Counts the members of the subtree.
    pub(super) fn count(&self) -> i64 {
        match self.kind() {
            INNER => self.items().map(|item| Child::decode(item.value).count).sum(),
            _ => self.items().count() as i64,
        }
    }

    /// Returns a copy in which `items` replace the bytes of `span`.
    pub(super) fn splice(&self, span: Range<usize>, items: &[(&[u8], &[u8])]) -> Self {
        let added: usize = items.iter().copied().map(item_size).sum();
        let mut bytes = Vec::with_capacity(self.size() - span.len() + added);
        bytes.extend_from_slice(&self.bytes()[..span.start]);
        for (name, value) in items {
            put_part(&mut bytes, name);
            put_part(&mut bytes, value);
        }
        bytes.extend_from_slice(&self.bytes()[span.end..]);
        Self::Changed(Rc::new(bytes))
    }

    /// Divides the node between the two items that meet nearest to `offset`. Returns the parts and the shortest name
    /// that separates them. Each part of an inner node keeps two children, which bounds the height of the tree.
    pub(super) fn split(&self, offset: usize) -> Option<(Self, Bytes, Self)> {
        let (items, is_inner) = (self.items().collect::<Vec<_>>(), self.kind() == INNER);
        let kept = 1 + usize::from(is_inner);
        let index = (kept..=items.len().checked_sub(kept)?).min_by_key(|at| items[*at].span.start.abs_diff(offset))?;
        let (below, Item { name, span, .. }) = (items[index - 1].name, &items[index]);
        let shared = below.iter().zip(*name).take_while(|(left, right)| left == right).count();
        let separator = if is_inner { *name } else { &name[..name.len().min(shared + 1)] };
        Some((
            self.splice(span.start..self.size(), &[]),
            Bytes::copy_from_slice(separator),
            self.splice(1..span.start, &[]),
        ))
    }
}
