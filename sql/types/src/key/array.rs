//! Index keys for arrays. Each element is encoded as byte 1, a NULL flag (NULL sorts last) and its value. Byte 0 ends
//! the elements and is followed by the number of dimensions and each dimension's length and lower bound. The byte order
//! matches [`crate::compare::compare`].

use cairn_base::key::{KeyOrder, KeyReader, KeyWriter};

use super::{corrupted, damaged, decode_key, encode_key};
use crate::datum::{Array, Datum};
use crate::error::SqlError;
use crate::ty::TypeId;

/// Maximum number of array dimensions.
const DIMENSIONS_MAX: i32 = 6;

pub(super) fn encode(array: &Array, ty: TypeId, order: KeyOrder, out: &mut KeyWriter<'_>) -> Result<(), SqlError> {
    for element in &array.elements {
        out.put_bool(true, order);
        out.put_bool(element.is_null(), order);
        if !element.is_null() {
            encode_key(element, ty, order, out)?;
        }
    }
    out.put_bool(false, order);
    out.put_i32(array.dimensions.len() as i32, order);
    for (length, lower) in &array.dimensions {
        out.put_i32(*length, order);
        out.put_i32(*lower, order);
    }
    Ok(())
}

pub(super) fn decode(element: TypeId, order: KeyOrder, from: &mut KeyReader<'_>) -> Result<Array, SqlError> {
    let mut elements = Vec::new();
    while from.take_bool(order).map_err(corrupted)? {
        elements.push(match from.take_bool(order).map_err(corrupted)? {
            true => Datum::Null,
            false => decode_key(element, order, from)?,
        });
    }
    let count = from.take_i32(order).map_err(corrupted)?;
    if !(0..=DIMENSIONS_MAX).contains(&count) {
        return Err(damaged("index key contains an array with too many dimensions"));
    }
    let mut dimensions = Vec::new();
    for _ in 0..count {
        let length = from.take_i32(order).map_err(corrupted)?;
        dimensions.push((length, from.take_i32(order).map_err(corrupted)?));
    }
    let held = dimensions.iter().try_fold(1usize, |all, (length, _)| all.checked_mul(usize::try_from(*length).ok()?));
    if held.filter(|_| count > 0).unwrap_or(0) != elements.len() {
        return Err(damaged("index key contains an array that does not match its dimensions"));
    }
    Ok(Array { element, dimensions, elements })
}
