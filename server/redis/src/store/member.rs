//! A member of a collection, and the names by which each type of key is ordered.

use bytes::Bytes;

use super::node::{put_part, take_part};

const SIGN: u64 = 1 << 63;

/// | Type | `name` | `value` |
/// |---|---|---|
/// | hash | the field | its value |
/// | set, sorted set | the member | empty |
/// | list | the [position](Self::position) | the element |
/// | stream | the [ID](Self::id) | the [fields](Self::fields) |
#[derive(Clone)]
pub(crate) struct Member {
    pub(crate) name: Bytes,
    pub(crate) value: Bytes,
    /// Zero outside a sorted set.
    pub(crate) score: f64,
}

impl Member {
    pub(crate) fn field(name: &Bytes, value: &Bytes) -> Self {
        Self { name: name.clone(), value: value.clone(), score: 0.0 }
    }

    pub(crate) fn scored(name: &Bytes, score: f64) -> Self {
        Self { name: name.clone(), value: Bytes::new(), score }
    }

    pub(crate) fn stream_entry(id: u128, fields: &[Bytes]) -> Self {
        let mut value = Vec::with_capacity(fields.iter().map(|field| field.len() + 1).sum());
        fields.iter().for_each(|field| put_part(&mut value, field));
        Self { name: Bytes::copy_from_slice(&id.to_be_bytes()), value: value.into(), score: 0.0 }
    }

    /// The name is a byte for the sign and the length, then the significant bytes without trailing zeros.
    pub(crate) fn element(position: i64, value: &Bytes) -> Self {
        let length = 8 - (if position < 0 { !position } else { position }).leading_zeros() as usize / 8;
        let mut name = [if position < 0 { 127 - length } else { 128 + length } as u8; 9];
        name[1..=length].copy_from_slice(&position.to_be_bytes()[8 - length..]);
        let last = name[..=length].iter().rposition(|byte| *byte != 0).unwrap_or(0);
        Self { name: Bytes::copy_from_slice(&name[..=last]), value: value.clone(), score: 0.0 }
    }

    pub(crate) fn position(&self) -> i64 {
        let byte = |index: i64| i64::from(self.name.get(index as usize).copied().unwrap_or(0));
        let (sign, length) = if byte(0) < 128 { (-1, 127 - byte(0)) } else { (0, byte(0) - 128) };
        (1..=length).fold(sign, |position, index| position << 8 | byte(index))
    }

    pub(crate) fn id(&self) -> u128 {
        self.name.first_chunk().map_or(0, |id| u128::from_be_bytes(*id))
    }

    pub(crate) fn fields(&self) -> Vec<Bytes> {
        let mut rest = &self.value[..];
        std::iter::from_fn(|| take_part(&mut rest)).map(|field| self.value.slice_ref(field)).collect()
    }
}

/// Returns a number that is ordered like the score, and the same for both zeros.
pub(super) fn ordered(score: f64) -> u64 {
    if score < 0.0 { !score.to_bits() } else { score.to_bits() | SIGN }
}

/// Decodes a value of a sorted set's tree by name.
pub(super) fn score_of(value: &[u8]) -> f64 {
    value.first_chunk().map_or(0.0, |score| f64::from_be_bytes(*score))
}

/// Returns the name of a sorted set's item.
pub(super) fn scored_name(score: f64, name: &[u8]) -> Vec<u8> {
    [&ordered(score).to_be_bytes()[..], name].concat()
}

/// Returns the value of a sorted set's item, which only marks a negative zero.
pub(super) fn scored_value(score: f64) -> &'static [u8] {
    if score.to_bits() == SIGN { b"-" } else { b"" }
}

/// Returns the score and the member of a sorted set's item.
pub(super) fn split_scored<'a>(name: &'a [u8], value: &[u8]) -> (f64, &'a [u8]) {
    let (bits, name) = name.split_first_chunk().map_or((SIGN, name), |(bits, name)| (u64::from_be_bytes(*bits), name));
    (if value.is_empty() { f64::from_bits(if bits < SIGN { !bits } else { bits ^ SIGN }) } else { -0.0 }, name)
}

/// The end of a list, a sorted set or a stream at which a command starts.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum End {
    Head,
    Tail,
}

impl End {
    pub(crate) fn head_if(is_head: bool) -> Self {
        if is_head { Self::Head } else { Self::Tail }
    }

    pub(crate) fn choose<T>(self, at_head: T, at_tail: T) -> T {
        if self == Self::Head { at_head } else { at_tail }
    }
}
