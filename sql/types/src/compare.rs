//! Ordering, equality and hashing of datums, as PostgreSQL's default btree operator classes define them. Text compares
//! bytewise (collation "C").
//!
//! A top-level NULL sorts last; [`compare_ordered`] applies NULLS FIRST or LAST. Inside arrays and records, NULLs are
//! equal to each other and greater than any other value, as in PostgreSQL.

use std::cmp::Ordering;
use std::hash::{Hash, Hasher};
use std::sync::Arc;

use cairn_base::key::KeyOrder;

use crate::datum::{Array, Datum, Interval, Record};
use crate::error::{SqlError, SqlState};
use crate::functions::lower;
use crate::guard;
use crate::kernel::{EvalContext, EvalSettings, NoCatalogHost};
use crate::text_search::query;
use crate::ty::TypeId;

/// Compares two values using the direction and NULL placement of a sort key or index column.
pub fn compare_ordered(ty: TypeId, order: KeyOrder, a: &Datum, b: &Datum) -> Ordering {
    let nulls = if order.nulls_first { Ordering::Less } else { Ordering::Greater };
    match (a.is_null(), b.is_null()) {
        (true, true) => Ordering::Equal,
        (true, false) => nulls,
        (false, true) => nulls.reverse(),
        (false, false) if order.descending => compare(ty, b, a),
        (false, false) => compare(ty, a, b),
    }
}

/// Microseconds per day.
const DAY: i128 = 86_400_000_000;

impl Interval {
    /// Returns the length in microseconds for comparison, counting a month as 30 days.
    pub const fn span(&self) -> i128 {
        (self.months as i128 * 30 + self.days as i128) * DAY + self.micros as i128
    }
}

/// Compares two values of type `ty` as ORDER BY and btree indexes do. Both must be of that type. If they are not (a bug
/// in the caller), they are ordered by `Datum` variant, so the order is still total.
pub fn compare(ty: TypeId, a: &Datum, b: &Datum) -> Ordering {
    match ty {
        TypeId::BPCHAR => match (a, b) {
            (Datum::Text(a), Datum::Text(b)) => unpadded(a).as_bytes().cmp(unpadded(b).as_bytes()),
            _ => compare_datums(a, b),
        },
        TypeId::CITEXT => match (a, b) {
            (Datum::Text(a), Datum::Text(b)) => lower(a).cmp(&lower(b)),
            _ => compare_datums(a, b),
        },
        TypeId::JSONB => match (a, b) {
            (Datum::Text(a), Datum::Text(b)) => crate::io::json::compare(a, b),
            _ => compare_datums(a, b),
        },
        _ => compare_datums(a, b),
    }
}

/// Strips the trailing spaces of a `char(n)` value, which comparisons ignore.
pub fn unpadded(text: &str) -> &str {
    // A byte search is safe, because no multibyte UTF-8 character contains the byte of a space.
    let end = text.bytes().rposition(|byte| byte != b' ').map_or(0, |last| last + 1);
    &text[..end]
}

/// Compares floats. -0 equals 0, and NaN equals itself and is greater than every other value.
pub fn compare_floats(a: f64, b: f64) -> Ordering {
    a.partial_cmp(&b).unwrap_or_else(|| a.is_nan().cmp(&b.is_nan()))
}

fn compare_datums(a: &Datum, b: &Datum) -> Ordering {
    match (a, b) {
        (Datum::Bool(a), Datum::Bool(b)) => a.cmp(b),
        (Datum::Int2(a), Datum::Int2(b)) => a.cmp(b),
        (Datum::Int4(a), Datum::Int4(b)) | (Datum::Date(a), Datum::Date(b)) => a.cmp(b),
        (Datum::Int8(a), Datum::Int8(b))
        | (Datum::Time(a), Datum::Time(b))
        | (Datum::Timestamp(a), Datum::Timestamp(b))
        | (Datum::Timestamptz(a), Datum::Timestamptz(b)) => a.cmp(b),
        (Datum::Oid(a), Datum::Oid(b)) => a.cmp(b),
        (Datum::Float4(a), Datum::Float4(b)) => compare_floats(f64::from(*a), f64::from(*b)),
        (Datum::Float8(a), Datum::Float8(b)) => compare_floats(*a, *b),
        (Datum::Numeric(a), Datum::Numeric(b)) => a.cmp(b),
        (Datum::Text(a), Datum::Text(b)) => a.as_bytes().cmp(b.as_bytes()),
        (Datum::Bytea(a), Datum::Bytea(b)) => a.cmp(b),
        (Datum::Interval(a), Datum::Interval(b)) => a.span().cmp(&b.span()),
        (Datum::Uuid(a), Datum::Uuid(b)) => a.cmp(b),
        (Datum::Enum(_, a), Datum::Enum(_, b)) => a.cmp(b),
        (Datum::Array(a), Datum::Array(b)) => compare_arrays(a, b),
        (Datum::Record(a), Datum::Record(b)) => compare_records(a, b),
        (Datum::Packed(TypeId::TSQUERY, a), Datum::Packed(_, b)) => query::compare_stored(a, b),
        (Datum::Packed(_, a), Datum::Packed(_, b)) => a.cmp(b),
        (Datum::Ranges(a), Datum::Ranges(b)) => a.order(b),
        _ => kind(a).cmp(&kind(b)),
    }
}

/// Compares elements, then the number of dimensions, lengths and lower bounds, like PostgreSQL's `array_cmp`.
fn compare_arrays(a: &Array, b: &Array) -> Ordering {
    compare_slices(a.element, &a.elements, &b.elements)
        .then_with(|| a.dimensions.len().cmp(&b.dimensions.len()))
        .then_with(|| a.dimensions.cmp(&b.dimensions))
}

fn compare_slices(element: TypeId, a: &[Datum], b: &[Datum]) -> Ordering {
    guard::work(a.len().min(b.len()));
    let mut pairs = a.iter().zip(b).map(|(a, b)| compare(element, a, b));
    pairs.find(|order| order.is_ne()).unwrap_or_else(|| a.len().cmp(&b.len()))
}

fn compare_records(a: &Record, b: &Record) -> Ordering {
    guard::work(10);
    let mut pairs = a.typed().zip(b.iter()).map(|((ty, a), b)| compare(ty, a, b));
    pairs.find(|order| order.is_ne()).unwrap_or_else(|| a.len().cmp(&b.len()))
}

/// Compares two values whose declared types are `types`, checking that record columns have matching types. Fails with
/// 42804 if a column that the comparison reaches has different types, and with 42883 if its type has no ordering.
pub fn try_compare(context: &EvalContext<'_>, types: [TypeId; 2], a: &Datum, b: &Datum) -> Result<Ordering, SqlError> {
    match (a, b) {
        (Datum::Record(x), Datum::Record(y)) => try_compare_records(context, types, x, y),
        (Datum::Array(x), Datum::Array(y)) if x.element.is_record() && y.element.is_record() => {
            for (a, b) in x.elements.iter().zip(&y.elements) {
                let order = try_compare(context, [x.element, y.element], a, b)?;
                if order.is_ne() {
                    return Ok(order);
                }
            }
            Ok(compare(types[0], a, b))
        }
        _ => Ok(compare(types[0], a, b)),
    }
}

fn try_compare_records(
    context: &EvalContext<'_>,
    types: [TypeId; 2],
    a: &Record,
    b: &Record,
) -> Result<Ordering, SqlError> {
    for (at, ((one, x), (two, y))) in a.typed().zip(b.typed()).enumerate() {
        let mut own = [one, two];
        if one != two {
            // A stored record may have less precise column types than its composite type, so consult the catalog.
            own =
                [(types[0], one), (types[1], two)].map(|(row, found)| attribute_of(context, row, at).unwrap_or(found));
        }
        if own[0] != own[1] {
            let (one, two) = (own[0].sql_name(), own[1].sql_name());
            let message = format!("cannot compare dissimilar column types {one} and {two} at record column {}", at + 1);
            return Err(SqlError::new(SqlState::DATATYPE_MISMATCH, message));
        }
        if matches!(own[0], TypeId::JSON | TypeId::XML | TypeId::JSONPATH) {
            let message = format!("could not identify an equality operator for type {}", own[0].sql_name());
            return Err(SqlError::new(SqlState::UNDEFINED_FUNCTION, message));
        }
        let order = try_compare(context, own, x, y)?;
        if order.is_ne() {
            return Ok(order);
        }
    }
    if a.len() != b.len() {
        let message = "cannot compare record types with different numbers of columns";
        return Err(SqlError::new(SqlState::DATATYPE_MISMATCH, message));
    }
    Ok(Ordering::Equal)
}

/// Returns the type of attribute `at` of a composite type.
fn attribute_of(context: &EvalContext<'_>, row: TypeId, at: usize) -> Option<TypeId> {
    let known = if row.is_user_defined() { context.host.user_type(row)? } else { return None };
    known.attributes()?.get(at).map(|attribute| attribute.ty.id)
}

/// Returns the sort rank of a `Datum` variant. NULL ranks highest.
fn kind(datum: &Datum) -> u8 {
    match datum {
        Datum::Bool(_) => 1,
        Datum::Int2(_) => 2,
        Datum::Int4(_) => 3,
        Datum::Int8(_) => 4,
        Datum::Oid(_) => 5,
        Datum::Float4(_) => 6,
        Datum::Float8(_) => 7,
        Datum::Numeric(_) => 8,
        Datum::Text(_) => 9,
        Datum::Bytea(_) => 10,
        Datum::Date(_) => 11,
        Datum::Time(_) => 12,
        Datum::Timestamp(_) => 13,
        Datum::Timestamptz(_) => 14,
        Datum::Interval(_) => 15,
        Datum::Uuid(_) => 16,
        Datum::Array(_) => 17,
        Datum::Record(_) => 18,
        Datum::Packed(..) => 19,
        Datum::Ranges(_) => 20,
        Datum::Enum(..) => 21,
        Datum::Null => u8::MAX,
    }
}

/// A hash table key (DISTINCT, GROUP BY, set operations) that uses its type's equality. NULLs are equal to each other.
#[derive(Clone, Debug)]
pub struct HashKey {
    /// Type of the value.
    pub ty: TypeId,
    /// The value.
    pub datum: Datum,
}

impl PartialEq for HashKey {
    fn eq(&self, other: &Self) -> bool {
        compare(self.ty, &self.datum, &other.datum).is_eq()
    }
}

impl Eq for HashKey {}

impl Hash for HashKey {
    fn hash<H: Hasher>(&self, state: &mut H) {
        hash_datum(self.ty, &self.datum, state);
    }
}

/// Hashes a value. Values that are equal under [`compare`] have equal hashes.
pub fn hash_datum<H: Hasher>(ty: TypeId, datum: &Datum, state: &mut H) {
    kind(datum).hash(state);
    match datum {
        Datum::Null => {}
        Datum::Bool(value) => value.hash(state),
        Datum::Int2(value) => value.hash(state),
        Datum::Int4(value) | Datum::Date(value) => value.hash(state),
        Datum::Int8(value) | Datum::Time(value) | Datum::Timestamp(value) | Datum::Timestamptz(value) => {
            value.hash(state);
        }
        Datum::Oid(value) => value.hash(state),
        Datum::Float4(value) => hash_float(f64::from(*value), state),
        Datum::Float8(value) => hash_float(*value, state),
        Datum::Numeric(value) => value.hash(state),
        Datum::Text(text) if ty == TypeId::BPCHAR => unpadded(text).hash(state),
        Datum::Text(text) if ty == TypeId::CITEXT => lower(text).hash(state),
        Datum::Text(text) if ty == TypeId::JSONB => crate::io::json::hash(text, state),
        Datum::Text(text) => text.hash(state),
        Datum::Bytea(bytes) => bytes.hash(state),
        Datum::Interval(value) => value.span().hash(state),
        Datum::Uuid(value) => value.hash(state),
        Datum::Enum(_, rank) => rank.hash(state),
        Datum::Array(array) => array.elements.iter().for_each(|datum| hash_datum(array.element, datum, state)),
        Datum::Record(record) => record.typed().for_each(|(ty, datum)| hash_datum(ty, datum, state)),
        Datum::Packed(TypeId::TSQUERY, bytes) => query::hash_stored(bytes, state),
        Datum::Packed(_, bytes) => bytes.hash(state),
        Datum::Ranges(ranges) => {
            for span in &ranges.spans {
                span.empty.hash(state);
                for bound in [&span.lower, &span.upper] {
                    bound.inclusive.hash(state);
                    hash_datum(ranges.subtype(), bound.value.as_ref().unwrap_or(&Datum::Null), state);
                }
            }
        }
    }
}

fn hash_float<H: Hasher>(value: f64, state: &mut H) {
    let bits = match value {
        _ if value.is_nan() => f64::NAN.to_bits(),
        0.0 => 0,
        _ => value.to_bits(),
    };
    bits.hash(state);
}

impl Datum {
    /// Returns whether the values are equal under the type's default operator class. NULL equals NULL, as in IS NOT
    /// DISTINCT FROM.
    pub fn same(&self, ty: TypeId, other: &Datum) -> bool {
        compare(ty, self, other).is_eq()
    }
}

/// Checks that sorted or grouped records have comparable field types, which their sort keys do not reveal. A record
/// whose types differ from the first record's is compared with it, which may raise 42804.
#[derive(Debug, Default)]
pub struct RecordTypeCheck(Option<Arc<Record>>);

impl RecordTypeCheck {
    /// Checks the next value of the column.
    pub fn check(&mut self, value: &Datum) -> Result<(), SqlError> {
        let Datum::Record(record) = value else { return Ok(()) };
        let first = self.0.get_or_insert_with(|| record.clone());
        if first.types != record.types {
            let first = Datum::Record(first.clone());
            let context = EvalContext { settings: &EvalSettings::default(), host: &NoCatalogHost };
            try_compare(&context, [TypeId::RECORD; 2], &first, value)?;
        }
        Ok(())
    }
}
