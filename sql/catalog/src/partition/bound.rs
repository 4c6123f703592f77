//! Partition bounds, and the routing of a key to its partition.
//!
//! Bounds are compared as bytes. Each value is a tag followed by its index key encoding, which is prefix-free. In a range
//! bound, a value with a linguistic collation is replaced by its sort key. Those keys are never stored.
//!
//! ```text
//!   MINVALUE  0        value  1 <key>        MAXVALUE  2        NULL in a list  3
//! ```

use std::sync::Arc;

use cairn_base::key::{KeyOrder, KeyWriter};
use cairn_sql_types::collation::{key_type, sort_key};
use cairn_sql_types::functions::partition_hash;
use cairn_sql_types::key::encode_key;
use cairn_sql_types::{Datum, SqlError, TypeId};
use rustc_hash::FxHashSet;

use super::Strategy;
use crate::schema::Oid;

const MIN_TAG: u8 = 0;
pub(super) const VALUE_TAG: u8 = 1;
pub(super) const MAX_TAG: u8 = 2;
const NULL_TAG: u8 = 3;

/// One column of a range bound.
#[derive(Clone, Debug)]
pub enum RangeValue<V = Datum> {
    /// MINVALUE
    Min,
    /// A value other than NULL.
    Value(V),
    /// MAXVALUE
    Max,
}

/// `FOR VALUES ...` or `DEFAULT`. The values are expressions until the command evaluates them.
#[derive(Clone, Debug)]
pub enum BoundSpec<V = Datum> {
    /// DEFAULT
    Default,
    /// IN (...)
    List(Vec<V>),
    /// FROM (...) TO (...)
    Range(Vec<RangeValue<V>>, Vec<RangeValue<V>>),
    /// WITH (MODULUS ..., REMAINDER ...)
    Hash {
        /// The divisor of the key's hash.
        modulus: u32,
        /// The remainder of the accepted keys.
        remainder: u32,
    },
}

impl<V> BoundSpec<V> {
    /// Converts each value. `convert` also receives the position of the value's key column.
    pub fn try_map<W, E>(&self, mut convert: impl FnMut(usize, &V) -> Result<W, E>) -> Result<BoundSpec<W>, E> {
        let mut range = |values: &[RangeValue<V>]| {
            let one = |(at, value): (usize, &RangeValue<V>)| match value {
                RangeValue::Min => Ok(RangeValue::Min),
                RangeValue::Value(value) => convert(at, value).map(RangeValue::Value),
                RangeValue::Max => Ok(RangeValue::Max),
            };
            values.iter().enumerate().map(one).collect::<Result<Vec<_>, E>>()
        };
        Ok(match self {
            BoundSpec::Default => BoundSpec::Default,
            BoundSpec::Range(from, to) => BoundSpec::Range(range(from)?, range(to)?),
            BoundSpec::List(values) => {
                BoundSpec::List(values.iter().map(|value| convert(0, value)).collect::<Result<_, E>>()?)
            }
            BoundSpec::Hash { modulus, remainder } => BoundSpec::Hash { modulus: *modulus, remainder: *remainder },
        })
    }
}

/// The bound of one partition.
#[derive(Debug)]
pub struct Bound {
    /// The values.
    pub spec: BoundSpec,
    /// The types of the parent's key columns.
    pub types: Vec<TypeId>,
    pub(super) locales: Locales,
    spans: Vec<Span>,
}

/// The locale of each column of a range key, or `None` for byte order. It is empty if no column has one.
pub(super) type Locales = Vec<Option<Arc<str>>>;

/// The encoded keys from `start` up to `end`, which is excluded. For a list value or a hash bound, they are equal.
#[derive(Clone, Debug)]
pub(super) struct Span {
    pub(super) start: Arc<[u8]>,
    pub(super) end: Arc<[u8]>,
}

/// Appends the encoding of a value.
pub(super) fn encode(value: &Datum, ty: TypeId, locale: Option<&str>, out: &mut Vec<u8>) -> Result<(), SqlError> {
    if value.is_null() {
        out.push(NULL_TAG);
        return Ok(());
    }
    out.push(VALUE_TAG);
    match locale {
        Some(locale) => {
            encode_key(&sort_key(value, ty, locale)?, key_type(ty), KeyOrder::ASC, &mut KeyWriter::new(out))
        }
        None => encode_key(value, ty, KeyOrder::ASC, &mut KeyWriter::new(out)),
    }
}

pub(super) fn locale_at(locales: &Locales, at: usize) -> Option<&str> {
    locales.get(at)?.as_deref()
}

fn encode_range(values: &[RangeValue], types: &[TypeId], locales: &Locales) -> Result<Arc<[u8]>, SqlError> {
    let mut out = Vec::new();
    for (at, (value, ty)) in values.iter().zip(types).enumerate() {
        match value {
            RangeValue::Min => out.push(MIN_TAG),
            RangeValue::Value(value) => encode(value, *ty, locale_at(locales, at), &mut out)?,
            RangeValue::Max => out.push(MAX_TAG),
        }
    }
    Ok(out.into())
}

fn hash_key(modulus: u32, remainder: u32) -> [u8; 8] {
    (u64::from(modulus) << 32 | u64::from(remainder)).to_be_bytes()
}

fn hash_parts(key: &[u8]) -> (u32, u32) {
    let both = key.first_chunk().map_or(0, |bytes| u64::from_be_bytes(*bytes));
    (((both >> 32) as u32).max(1), both as u32)
}

impl Bound {
    /// Creates a bound for a key of these types. Repeated list values are dropped.
    pub fn new(spec: BoundSpec, types: Vec<TypeId>) -> Result<Self, SqlError> {
        Self::collated(spec, types, Vec::new())
    }

    /// Like [`Self::new`], for key columns that sort by these locales. Only a range needs them.
    #[doc(hidden)]
    pub fn collated(
        mut spec: BoundSpec,
        types: Vec<TypeId>,
        mut locales: Vec<Option<Arc<str>>>,
    ) -> Result<Self, SqlError> {
        if !matches!(spec, BoundSpec::Range(..)) || locales.iter().all(Option::is_none) {
            locales.clear();
        }
        let point = |key: Arc<[u8]>| Span { start: key.clone(), end: key };
        let mut spans = Vec::new();
        match &mut spec {
            BoundSpec::Default => {}
            BoundSpec::List(values) => {
                let mut seen = FxHashSet::default();
                for value in std::mem::take(values) {
                    let mut key = Vec::new();
                    encode(&value, types.first().copied().unwrap_or(TypeId::UNKNOWN), None, &mut key)?;
                    if seen.insert(key.clone()) {
                        spans.push(point(key.into()));
                        values.push(value);
                    }
                }
            }
            BoundSpec::Range(from, to) => {
                spans.push(Span {
                    start: encode_range(from, &types, &locales)?,
                    end: encode_range(to, &types, &locales)?,
                });
            }
            BoundSpec::Hash { modulus, remainder } => spans.push(point(hash_key(*modulus, *remainder).into())),
        }
        Ok(Self { spec, types, locales, spans })
    }

    /// Returns whether this is a range in a linguistic order.
    #[doc(hidden)]
    pub fn is_collated(&self) -> bool {
        !self.locales.is_empty()
    }

    /// Returns whether this is the bound of a default partition.
    pub fn is_default(&self) -> bool {
        matches!(self.spec, BoundSpec::Default)
    }

    /// Returns whether this is a range whose lower bound is not below its upper bound.
    pub fn is_empty_range(&self) -> bool {
        matches!(self.spec, BoundSpec::Range(..)) && self.spans.iter().all(|span| span.start >= span.end)
    }
}

/// The bounds of the partitions of one table, sorted for binary search.
#[derive(Clone, Debug, Default)]
pub struct Partitions {
    pub(super) spans: Vec<(Span, Oid)>,
    pub(super) default: Option<Oid>,
    /// Those of every range bound.
    pub(super) locales: Locales,
}

impl Partitions {
    pub(super) fn insert(&mut self, table: Oid, bound: &Bound) {
        if bound.is_default() {
            self.default = Some(table);
        } else {
            self.locales.clone_from(&bound.locales);
        }
        let new: Vec<_> = bound.spans.iter().filter(|span| self.exactly(&span.start).is_none()).cloned().collect();
        self.spans.extend(new.into_iter().map(|span| (span, table)));
        // The sort is adaptive, so adding one span costs linear time.
        self.spans.sort_by(|(a, _), (b, _)| a.start.cmp(&b.start));
    }

    pub(super) fn remove(&mut self, table: Oid) {
        self.default = self.default.filter(|default| *default != table);
        self.spans.retain(|(_, own)| *own != table);
    }

    pub(super) fn is_empty(&self) -> bool {
        self.spans.is_empty() && self.default.is_none()
    }

    /// Returns the default partition.
    pub fn default_partition(&self) -> Option<Oid> {
        self.default
    }

    /// Returns the partitions in the order of their bounds. The default partition is the last.
    pub fn tables(&self) -> Vec<Oid> {
        let mut seen = FxHashSet::default();
        self.spans.iter().map(|(_, table)| *table).chain(self.default).filter(|table| seen.insert(*table)).collect()
    }

    fn exactly(&self, key: &[u8]) -> Option<usize> {
        self.spans.binary_search_by(|(span, _)| span.start[..].cmp(key)).ok()
    }

    /// Returns the distinct moduli of hash partitions in ascending order, each with one partition that has it.
    pub fn moduli(&self) -> impl Iterator<Item = (u32, Oid)> + '_ {
        let mut rest = &self.spans[..];
        std::iter::from_fn(move || {
            let (span, table) = rest.first()?;
            let (modulus, _) = hash_parts(&span.start);
            rest = &rest[rest.partition_point(|(span, _)| hash_parts(&span.start).0 <= modulus).max(1)..];
            Some((modulus, *table))
        })
    }

    /// Returns the position of the span that contains a key.
    pub(super) fn find(
        &self,
        strategy: Strategy,
        types: impl Iterator<Item = TypeId>,
        values: &[Datum],
    ) -> Result<Option<usize>, SqlError> {
        if strategy == Strategy::Hash {
            let hash = partition_hash(types.zip(values));
            let remainder = |modulus: u32| (hash % u64::from(modulus)) as u32;
            return Ok(self.moduli().find_map(|(modulus, _)| self.exactly(&hash_key(modulus, remainder(modulus)))));
        }
        let mut key = Vec::with_capacity(32);
        for (at, (ty, value)) in types.zip(values).enumerate() {
            encode(value, ty, locale_at(&self.locales, at), &mut key)?;
        }
        Ok(match strategy {
            Strategy::Range if values.iter().any(Datum::is_null) => None,
            Strategy::Range => {
                let after = self.spans.partition_point(|(span, _)| span.start[..] <= key[..]);
                after.checked_sub(1).filter(|at| key[..] < self.spans[*at].0.end[..])
            }
            _ => self.exactly(&key),
        })
    }

    /// Returns the partition that accepts a key.
    pub(super) fn route(
        &self,
        strategy: Strategy,
        types: impl Iterator<Item = TypeId>,
        values: &[Datum],
    ) -> Result<Option<Oid>, SqlError> {
        Ok(self.find(strategy, types, values)?.map(|at| self.spans[at].1).or(self.default))
    }

    /// Returns a partition that accepts a key which a new bound also accepts.
    pub fn overlapping(&self, bound: &Bound) -> Option<Oid> {
        let found = match &bound.spec {
            BoundSpec::Default => return self.default,
            BoundSpec::List(_) => bound.spans.iter().find_map(|span| self.exactly(&span.start)),
            BoundSpec::Range(..) => {
                let new = bound.spans.first()?;
                self.spans.iter().position(|(span, _)| span.start < new.end && new.start < span.end)
            }
            // Of two moduli, the smaller divides the greater.
            BoundSpec::Hash { modulus, remainder } => self.spans.iter().position(|(span, _)| {
                let (other_modulus, other_remainder) = hash_parts(&span.start);
                let smaller = other_modulus.min(*modulus).max(1);
                remainder % smaller == other_remainder % smaller
            }),
        };
        found.map(|at| self.spans[at].1)
    }
}
