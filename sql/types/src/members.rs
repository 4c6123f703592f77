//! The right side of `IN`, hashed: rows of values among which others are looked for.

use rustc_hash::FxHashSet;

use crate::compare::HashKey;
use crate::comparison::comparable;
use crate::key::is_indexable;
use crate::{Datum, TypeId};

/// Rows of values, all of one width.
#[derive(Debug)]
pub struct Members {
    /// The type that each column hashes as.
    kinds: Vec<TypeId>,
    whole: FxHashSet<Vec<HashKey>>,
    /// Rows with a NULL, which equal nothing, but may leave the answer open.
    partial: FxHashSet<Vec<HashKey>>,
}

impl Members {
    /// The type that `=` of these two hashes by, if there is one.
    pub fn kind(left: TypeId, right: TypeId) -> Option<TypeId> {
        match left {
            TypeId::INT2 | TypeId::INT4 | TypeId::INT8 => comparable(left, right).then_some(TypeId::INT8),
            TypeId::VARCHAR | TypeId::TEXT => comparable(left, right).then_some(TypeId::TEXT),
            _ => (left == right && (is_indexable(left) || matches!(left, TypeId::XID | TypeId::CID))).then_some(left),
        }
    }

    /// None yet, of these [kinds](Self::kind).
    pub fn new(kinds: Vec<TypeId>) -> Self {
        Self { kinds, whole: FxHashSet::default(), partial: FxHashSet::default() }
    }

    /// One more.
    pub fn insert(&mut self, row: impl IntoIterator<Item = Datum>) {
        let key = self.key(row);
        if has_null(&key) {
            self.partial.insert(key)
        } else {
            self.whole.insert(key)
        };
    }

    /// `row IN (members)`; `None` is unknown.
    pub fn has(&self, row: impl IntoIterator<Item = Datum>) -> Option<bool> {
        let key = self.key(row);
        let may_be = |member: &Vec<HashKey>| {
            member.iter().zip(&key).all(|(a, b)| a.datum.is_null() || b.datum.is_null() || a == b)
        };
        let is_open = match has_null(&key) {
            true => self.whole.iter().any(may_be),
            false if self.whole.contains(&key) => return Some(true),
            false => false,
        };
        (!is_open && !self.partial.iter().any(may_be)).then_some(false)
    }

    fn key(&self, row: impl IntoIterator<Item = Datum>) -> Vec<HashKey> {
        let widened = |value| match value {
            Datum::Int2(value) => Datum::Int8(value.into()),
            Datum::Int4(value) => Datum::Int8(value.into()),
            value => value,
        };
        row.into_iter().zip(&self.kinds).map(|(value, ty)| HashKey { ty: *ty, datum: widened(value) }).collect()
    }
}

fn has_null(key: &[HashKey]) -> bool {
    key.iter().any(|value| value.datum.is_null())
}
