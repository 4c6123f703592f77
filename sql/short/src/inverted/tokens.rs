//! The stored tokens of each class. Every token is self-delimiting. `docs/formats/key.md` specifies them.

use cairn_sql_catalog::index_keys::KeyClass;
use cairn_sql_types::inverted::text_search::lexemes;
use cairn_sql_types::kernel::EvalContext;
use cairn_sql_types::{Datum, SqlError, SqlState};

use super::{geometry, ordered, ranges};

/// The token of NULL, in the classes that have one token for each value.
pub(super) const NULL: u8 = 0xff;

const SIGN: u64 = 1 << 63;

/// Calls `add` with each token of a value.
pub(super) fn each_token(
    class: KeyClass,
    value: &Datum,
    context: &EvalContext<'_>,
    add: &mut dyn FnMut(&[u8]),
) -> Result<(), SqlError> {
    let mut token = Vec::new();
    match (class, value) {
        (KeyClass::Hashed(class), _) => class.tokens(value, context)?.iter().for_each(|own| add(&own.0.to_be_bytes())),
        (KeyClass::Lexemes, Datum::Packed(_, vector)) => {
            for lexeme in lexemes(vector)? {
                token.clear();
                token.extend_from_slice(lexeme);
                token.push(0);
                add(&token);
            }
        }
        // A search by distance also returns the rows with NULL, so only shapes need an entry for it.
        (KeyClass::Lexemes | KeyClass::Ordered(_) | KeyClass::Range, Datum::Null) | (KeyClass::Vector(_), _) => {}
        _ => {
            append_token(class, value, &mut token)?;
            add(&token);
        }
    }
    Ok(())
}

/// Appends the only token of a range, a shape or an ordered value.
pub(crate) fn append_token(class: KeyClass, value: &Datum, out: &mut Vec<u8>) -> Result<(), SqlError> {
    match class {
        _ if value.is_null() => out.push(NULL),
        KeyClass::Ordered(ty) => out.extend(ordered::token(&ordered::sort_bytes(value, ty)?)),
        KeyClass::Range => ranges::append_token(value, out)?,
        KeyClass::Geometry => geometry::append_token(value, out),
        _ => return Err(wrong_type()),
    }
    Ok(())
}

/// Splits the end of an entry into its token and its primary key.
pub(crate) fn split_token(class: KeyClass, bytes: &[u8]) -> Result<(&[u8], &[u8]), SqlError> {
    let length = match (class, bytes.first()) {
        (KeyClass::Hashed(_), _) => Some(8),
        (KeyClass::Lexemes, _) => bytes.iter().position(|byte| *byte == 0).map(|end| end + 1),
        (KeyClass::Vector(_), _) | (_, None) => None,
        (_, Some(&NULL)) => Some(1),
        (KeyClass::Ordered(_), _) => bytes.windows(2).position(|pair| pair == [0, 0]).map(|end| end + 2),
        (KeyClass::Range, Some(level)) => Some(ranges::token_length(*level)),
        (KeyClass::Geometry, Some(level)) => Some(geometry::token_length(*level)),
    };
    length.and_then(|length| bytes.split_at_checked(length)).ok_or_else(damaged)
}

/// Maps a number to an integer of the same order. NaN is the greatest number.
pub(super) fn float_ordinal(number: f64) -> u64 {
    // Adding zero turns a negative zero into zero.
    match (number + 0.0).to_bits() {
        _ if number.is_nan() => u64::MAX - 1,
        bits if bits & SIGN == 0 => bits | SIGN,
        bits => !bits,
    }
}

/// Inverts [`float_ordinal`]. Integers beyond the infinities become infinite.
pub(super) fn ordinal_float(ordinal: u64) -> f64 {
    let ordinal = ordinal.clamp(float_ordinal(f64::NEG_INFINITY), float_ordinal(f64::INFINITY));
    f64::from_bits(if ordinal & SIGN == 0 { !ordinal } else { ordinal ^ SIGN })
}

/// Returns the bytes at an offset of a token whose length has been checked.
pub(super) fn field<const N: usize>(token: &[u8], at: usize) -> [u8; N] {
    *token[at..].first_chunk().expect("the length has been checked")
}

pub(super) fn wrong_type() -> SqlError {
    SqlError::internal("operator class received a value of another type")
}

pub(super) fn damaged() -> SqlError {
    SqlError::new(SqlState::DATA_CORRUPTED, "invalid index entry")
}
