//! Tokens that sort as their values do. A comparison, a subtree of `ltree` and a subnet are each a span of tokens, and
//! the ancestors of a path or a network are a list of spans.
//!
//! Long values are truncated, so all bounds are inclusive.

use cairn_base::key::{KeyOrder, KeyWriter, prefix_end};
use cairn_sql_types::key::encode_key;
use cairn_sql_types::packed::network::Address;
use cairn_sql_types::{Datum, SqlError, TypeId};

use super::region::Span;
use super::tokens::wrong_type;

/// The number of a value's bytes that its token contains at most.
const VALUE_BYTES_MAX: usize = 512;

/// The first byte of every token.
const PRESENT: u8 = 1;

/// Returns bytes that sort as the value does.
pub(super) fn sort_bytes(value: &Datum, ty: TypeId) -> Result<Vec<u8>, SqlError> {
    let mut bytes = Vec::new();
    match (value, ty) {
        (Datum::Packed(_, own), TypeId::INET | TypeId::CIDR | TypeId::LTREE) => bytes.extend_from_slice(own),
        _ => encode_key(value, ty, KeyOrder::ASC, &mut KeyWriter::new(&mut bytes))?,
    }
    Ok(bytes)
}

/// Returns the common start of the tokens of all values that start with these bytes.
fn token_start(bytes: &[u8]) -> Vec<u8> {
    let mut start = vec![PRESENT];
    for byte in bytes.iter().take(VALUE_BYTES_MAX) {
        start.push(*byte);
        start.extend((*byte == 0).then_some(0xff));
    }
    start
}

pub(super) fn token(bytes: &[u8]) -> Vec<u8> {
    let mut token = token_start(bytes);
    token.extend([0, 0]);
    token
}

/// Returns the span from `first` to the last token that starts with `last`.
pub(super) fn span(first: Vec<u8>, last: &[u8]) -> Span {
    first..prefix_end(last).unwrap_or_else(|| [last, &[0xff]].concat())
}

/// Returns the span of the values between two optional bounds.
pub(super) fn between(low: Option<&[u8]>, high: Option<&[u8]>) -> Span {
    span(low.map_or(vec![PRESENT], token), &high.map_or(vec![PRESENT], token))
}

/// Returns the span of the values that start with these bytes.
fn starting_with(bytes: &[u8]) -> Span {
    let start = token_start(bytes);
    span(start.clone(), &start)
}

/// Returns the span of a non-empty path and its descendants. The dot sorts before every character of a label.
pub(super) fn descendants(path: &[u8]) -> Span {
    span(token(path), &token_start(&[path, b"."].concat()))
}

/// Returns the spans of a path and its ancestors.
pub(super) fn ancestors(path: &[u8]) -> Vec<Span> {
    let dots = (0..path.len().min(VALUE_BYTES_MAX)).filter(|at| path[*at] == b'.');
    dots.chain([0, path.len()]).map(|end| between(Some(&path[..end]), Some(&path[..end]))).collect()
}

/// Returns the leading plain labels of an `lquery`, with which every matching path starts.
pub(super) fn fixed_labels(pattern: &[u8]) -> &[u8] {
    match pattern.iter().position(|byte| b"*!|{%@".contains(byte)) {
        Some(special) => &pattern[..pattern[..special].iter().rposition(|byte| *byte == b'.').unwrap_or(0)],
        None => pattern,
    }
}

/// Returns the span of the addresses that a network contains or equals.
pub(super) fn subnets(network: &[u8]) -> Result<Span, SqlError> {
    let first = Address::from_bytes(network).ok_or_else(wrong_type)?.network();
    let last = Address { address: first.address | first.host_mask(), bits: first.width(), ..first };
    Ok(span(token_start(&first.to_bytes()), &token_start(&last.to_bytes())))
}

/// Returns the spans of the networks that contain or equal an address.
pub(super) fn supernets(address: &[u8]) -> Result<Vec<Span>, SqlError> {
    let address = Address::from_bytes(address).ok_or_else(wrong_type)?;
    Ok((0..=address.bits).map(|bits| starting_with(&Address { bits, ..address }.network().to_bytes())).collect())
}
