//! Index keys for `jsonb`. The key is [`crate::io::json::sort_key`] encoded as one byte string. Decoding yields
//! canonical text, except that numbers lose trailing fractional zeros.

use cairn_base::key::{KeyOrder, KeyReader, KeyWriter};

use super::{corrupted, damaged, decode_key};
use crate::datum::Datum;
use crate::error::SqlError;
use crate::io::json::{DEPTH_MAX, print_string, sort_key};
use crate::numeric::Numeric;
use crate::ty::TypeId;

pub(super) fn encode(text: &str, order: KeyOrder, out: &mut KeyWriter<'_>) -> Result<(), SqlError> {
    let mut key = Vec::new();
    sort_key(text, &mut key)?;
    out.put_bytes(&key, order);
    Ok(())
}

pub(super) fn decode(order: KeyOrder, from: &mut KeyReader<'_>) -> Result<Datum, SqlError> {
    let key = from.take_bytes(order).map_err(corrupted)?;
    let mut text = Vec::new();
    let mut reader = KeyReader::new(&key);
    value(&mut reader, DEPTH_MAX + 1, &mut text)?;
    if !reader.is_empty() {
        return Err(invalid_key());
    }
    String::from_utf8(text).map(Datum::text).map_err(|_| invalid_key())
}

fn invalid_key() -> SqlError {
    damaged("index key contains an invalid jsonb value")
}

fn value(from: &mut KeyReader<'_>, depth: usize, out: &mut Vec<u8>) -> Result<(), SqlError> {
    let depth = depth.checked_sub(1).ok_or_else(invalid_key)?;
    match take(from, 1)?[0] {
        1 => out.extend_from_slice(b"null"),
        2 => print_string(&string(from)?, out),
        3 => match decode_key(TypeId::NUMERIC, KeyOrder::ASC, from)? {
            Datum::Numeric(Numeric::Infinity | Numeric::NegInfinity) => out.extend_from_slice(string(from)?.as_bytes()),
            Datum::Numeric(number) => out.extend_from_slice(number.to_string().as_bytes()),
            _ => return Err(invalid_key()),
        },
        4 => out.extend_from_slice(if take(from, 1)?[0] == 0 { b"false" } else { b"true" }),
        // Rank 0 is the top-level empty array.
        kind @ (0 | 5) => {
            out.push(b'[');
            for number in 0..length(from)? {
                if kind == 0 {
                    return Err(invalid_key());
                }
                out.extend_from_slice(if number > 0 { b", " } else { b"" });
                value(from, depth, out)?;
            }
            out.push(b']');
        }
        6 => {
            out.push(b'{');
            for number in 0..length(from)? {
                out.extend_from_slice(if number > 0 { b", " } else { b"" });
                print_string(&string(from)?, out);
                out.extend_from_slice(b": ");
                value(from, depth, out)?;
            }
            out.push(b'}');
        }
        _ => return Err(invalid_key()),
    }
    Ok(())
}

fn take<'a>(from: &mut KeyReader<'a>, bytes: usize) -> Result<&'a [u8], SqlError> {
    let (taken, rest) = from.rest().split_at_checked(bytes).ok_or_else(invalid_key)?;
    *from = KeyReader::new(rest);
    Ok(taken)
}

fn length(from: &mut KeyReader<'_>) -> Result<u32, SqlError> {
    take(from, 4)?.try_into().map(u32::from_be_bytes).map_err(|_| invalid_key())
}

fn string(from: &mut KeyReader<'_>) -> Result<String, SqlError> {
    String::from_utf8(from.take_bytes(KeyOrder::ASC).map_err(corrupted)?).map_err(|_| invalid_key())
}
