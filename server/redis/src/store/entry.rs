//! A row of `keys`.

use std::rc::Rc;

use bytes::{Buf, BufMut, Bytes};
use cairn_sql_access::Datum;

use super::long_keys;
use super::node::{LEAF, Node, UNSORTED, put_part, take_part};
use crate::error::{Error, Result};
use crate::sql::Row;

/// What a row of `keys` counts for, besides its variable columns.
pub(crate) const KEY_OVERHEAD_BYTES: i64 = 96;

/// The type of a key.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Kind {
    String,
    Hash,
    List,
    Set,
    SortedSet,
    Stream,
}

impl Kind {
    const ALL: [Self; 6] = [Self::String, Self::Hash, Self::List, Self::Set, Self::SortedSet, Self::Stream];

    /// Returns Redis's name of the type, which is also the name of its relation in SQL.
    pub(crate) fn name(self) -> &'static str {
        ["string", "hash", "list", "set", "zset", "stream"][self as usize]
    }

    /// Returns the letter of the type's keyspace events.
    pub(crate) fn event_class(self) -> char {
        ['$', 'h', 'l', 's', 'z', 't'][self as usize]
    }
}

/// A key with its value, or with the roots of its members.
#[derive(Clone)]
pub(crate) struct Entry {
    pub(crate) key: Bytes,
    pub(crate) kind: Kind,
    /// In Unix milliseconds.
    pub(crate) expires_at: Option<i64>,
    /// A random number that each write replaces, for `WATCH`.
    pub(crate) version: i64,
    /// The number of members.
    pub(crate) count: i64,
    /// The value of a string, or the header of a stream.
    pub(crate) value: Bytes,
    pub(crate) packed: Packed,
}

/// The members of a key. `collection` has the operations.
#[derive(Clone)]
pub(crate) struct Packed {
    pub(super) root: Node,
    /// The root of a second tree, with the scores of a sorted set by name. It is empty until the first tree overflows.
    pub(super) by_name: Node,
    pub(super) overflow: Option<Rc<Overflow>>,
    /// No element of a list has a lower position.
    pub(super) head: i64,
    /// No element of a list has a higher position.
    pub(super) tail: i64,
}

/// Identifies a key's rows in `nodes`. It stays the same when the key is renamed.
#[derive(Clone)]
pub(super) struct Overflow {
    /// The name of the key when it overflowed. As a distribution key, it puts the nodes on that key's shard.
    pub(super) origin: Bytes,
    pub(super) collection: i64,
    pub(super) last_node: i64,
    pub(super) bytes: i64,
}

impl Overflow {
    pub(super) fn new(key: &Bytes) -> Self {
        Self { origin: long_keys::origin(key), collection: rand::random_range(0..i64::MAX), last_node: 0, bytes: 0 }
    }
}

pub(super) fn damaged() -> Error {
    Error::Sql { state: "XX001".to_owned(), message: "the members of a Redis key are damaged".to_owned() }
}

impl Entry {
    pub(crate) fn new(key: &Bytes, kind: Kind) -> Self {
        let root = Node::empty(if kind == Kind::Hash { UNSORTED } else { LEAF });
        let packed = Packed { root, by_name: Node::empty(LEAF), overflow: None, head: 0, tail: 0 };
        Self { key: key.clone(), kind, expires_at: None, version: 0, count: 0, value: Bytes::new(), packed }
    }

    /// Converts the columns after `key`. Also returns whether the key may have rows in `edits`.
    pub(super) fn decode(key: &Bytes, row: &Row<&[Datum]>) -> Result<(Self, bool)> {
        let kind = Kind::ALL.into_iter().find(|kind| row.slice(0) == kind.name().as_bytes()).ok_or_else(damaged)?;
        let mut entry = Self::new(key, kind);
        (entry.expires_at, entry.version, entry.value) = (row.time(1), row.integer(2), row.bytes(4));
        if kind == Kind::String {
            return Ok((entry, false));
        }
        [entry.count, entry.packed.head, entry.packed.tail] = [3, 5, 6].map(|column| row.integer(column));
        if !row.is_null(7) {
            entry.packed.root = Node::decode(row.bytes(7)).ok_or_else(damaged)?;
        }
        if !row.is_null(8) {
            entry.packed.decode_overflow(&row.bytes(8)).ok_or_else(damaged)?;
        }
        Ok((entry, row.is_null(7) || !row.is_null(9)))
    }

    /// Returns the bytes that the key counts for in `maxmemory`. `eviction` computes the same in SQL.
    pub(crate) fn size(&self) -> i64 {
        let root = if self.kind == Kind::String { 0 } else { self.packed.root.size() };
        let nodes = self.packed.overflow.as_ref().map_or(0, |overflow| overflow.bytes);
        KEY_OVERHEAD_BYTES + (self.key.len() + self.value.len() + root) as i64 + nodes
    }
}

/// Ignores how the members are stored. It compares more than the version, because SQL may change only a value.
impl PartialEq for Entry {
    fn eq(&self, other: &Self) -> bool {
        (&self.key, self.kind, self.expires_at, self.version, &self.value)
            == (&other.key, other.kind, other.expires_at, other.version, &other.value)
    }
}

impl Packed {
    fn decode_overflow(&mut self, column: &Bytes) -> Option<()> {
        let mut rest = &column[..];
        let (collection, last_node, bytes) =
            (rest.try_get_i64().ok()?, rest.try_get_i64().ok()?, rest.try_get_i64().ok()?);
        let origin = Bytes::copy_from_slice(take_part(&mut rest)?);
        self.by_name = Node::decode(column.slice_ref(take_part(&mut rest)?))?;
        self.overflow = Some(Rc::new(Overflow { origin, collection, last_node, bytes }));
        Some(())
    }

    pub(super) fn encode_overflow(&self) -> Option<Bytes> {
        let overflow = self.overflow.as_ref()?;
        let mut column = Vec::with_capacity(34 + overflow.origin.len() + self.by_name.size());
        for number in [overflow.collection, overflow.last_node, overflow.bytes] {
            column.put_i64(number);
        }
        put_part(&mut column, &overflow.origin);
        put_part(&mut column, self.by_name.bytes());
        Some(column.into())
    }
}
