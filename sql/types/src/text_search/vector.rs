//! The representation of `tsvector`: distinct lexemes in bytewise order, each with its positions.
//!
//! ```text
//!   size u32 | count u32 | entries | offset of each entry, u32
//!   entry:  0 | lexeme | 0 | 256 - number of positions, u8 | !(position << 2 | weight), u16 each
//!       or  1 | lexeme | 0
//! ```
//! `size` is the size that the value has in PostgreSQL. With it and the inverted fields, the bytewise order of values
//! equals PostgreSQL's order. The offsets allow a binary search, and every access to them is bounds-checked.

use std::collections::BTreeMap;

use crate::error::{SqlError, SqlState};

/// The maximum number of positions of one lexeme.
pub(crate) const POSITIONS_MAX: usize = 256;

/// The greatest position. Greater ones are reduced to it.
pub(crate) const POSITION_MAX: u16 = 16383;

/// The maximum size of all lexemes and positions.
const DATA_BYTES_MAX: usize = (1 << 20) - 1;

const HEADER_BYTES: usize = 8;

/// The labels of the weights 0 to 3.
pub(crate) const WEIGHT_LABELS: [char; 4] = ['D', 'C', 'B', 'A'];

/// Returns the weight for a label in either case.
pub(crate) fn weight_of(label: char) -> Option<u8> {
    WEIGHT_LABELS.iter().position(|known| *known == label.to_ascii_uppercase()).map(|weight| weight as u8)
}

/// An occurrence of a lexeme.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(crate) struct Position {
    pub(crate) at: u16,
    /// From 0 for D to 3 for A.
    pub(crate) weight: u8,
}

impl Position {
    pub(crate) fn new(at: usize, weight: u8) -> Self {
        Self { at: at.min(POSITION_MAX.into()) as u16, weight }
    }
}

/// A lexeme of a vector with its positions.
#[derive(Clone, Copy, Default)]
pub(crate) struct Entry<'a> {
    pub(crate) bytes: &'a [u8],
    positions: &'a [[u8; 2]],
}

impl<'a> Entry<'a> {
    pub(crate) fn text(self) -> &'a str {
        std::str::from_utf8(self.bytes).unwrap_or_default()
    }

    /// Returns whether the lexeme has no positions.
    pub(crate) fn is_stripped(self) -> bool {
        self.positions.is_empty()
    }

    /// Returns the positions in ascending order.
    pub(crate) fn positions(self) -> impl ExactSizeIterator<Item = Position> + use<'a> {
        let position = |bits: u16| Position { at: bits >> 2, weight: (bits & 3) as u8 };
        self.positions.iter().map(move |bytes| position(!u16::from_be_bytes(*bytes)))
    }
}

/// A view of a `tsvector`'s bytes.
#[derive(Clone, Copy)]
pub(crate) struct Vector<'a> {
    /// The header and the entries.
    body: &'a [u8],
    offsets: &'a [[u8; 4]],
}

impl<'a> Vector<'a> {
    pub(crate) fn from_bytes(bytes: &'a [u8]) -> Option<Self> {
        let count = u32::from_be_bytes(bytes.get(4..HEADER_BYTES)?.try_into().ok()?) as usize;
        let (body, offsets) = bytes.split_at(bytes.len().checked_sub(count.checked_mul(4)?)?);
        (body.len() >= HEADER_BYTES).then_some(Self { body, offsets: offsets.as_chunks().0 })
    }

    /// Returns the number of lexemes.
    pub(crate) fn len(self) -> usize {
        self.offsets.len()
    }

    fn entry_at(self, offset: [u8; 4]) -> Option<Entry<'a>> {
        let (is_stripped, rest) = self.body.get(u32::from_be_bytes(offset) as usize..)?.split_first()?;
        let (bytes, rest) = rest.split_at(rest.iter().position(|byte| *byte == 0)?);
        let positions = match is_stripped {
            0 => rest.get(2..2 + 2 * (POSITIONS_MAX - usize::from(*rest.get(1)?)))?,
            _ => &[],
        };
        Some(Entry { bytes, positions: positions.as_chunks().0 })
    }

    pub(crate) fn entries(self) -> impl Iterator<Item = Entry<'a>> {
        self.offsets.iter().filter_map(move |offset| self.entry_at(*offset))
    }

    /// Returns the entry of a lexeme, or all entries that start with it if `prefix` is set.
    pub(crate) fn find(self, lexeme: &str, prefix: bool) -> impl Iterator<Item = Entry<'a>> {
        let lexeme = lexeme.as_bytes();
        let first = self.offsets.partition_point(|offset| self.entry_at(*offset).unwrap_or_default().bytes < lexeme);
        let following = Self { offsets: &self.offsets[first..], ..self }.entries();
        following.take_while(move |entry| if prefix { entry.bytes.starts_with(lexeme) } else { entry.bytes == lexeme })
    }

    /// Builds a vector from the same lexemes. `positions` returns an entry's new positions, or `None` to omit it.
    pub(crate) fn map<P: IntoIterator<Item = Position>>(
        self,
        positions: impl Fn(Entry<'a>) -> Option<P>,
    ) -> Result<Vec<u8>, SqlError> {
        let mut builder = Builder::default();
        for entry in self.entries() {
            if let Some(positions) = positions(entry) {
                builder.push(entry.text(), positions);
            }
        }
        builder.finish()
    }

    /// Concatenates two vectors. The positions of `other` continue after the greatest position of `self`.
    pub(crate) fn concat(self, other: Vector<'_>) -> Result<Vec<u8>, SqlError> {
        let shift = self.entries().flat_map(Entry::positions).map(|position| usize::from(position.at)).max();
        let mut merged = BTreeMap::<&str, Vec<Position>>::new();
        merged.extend(self.entries().map(|entry| (entry.text(), entry.positions().collect())));
        for entry in other.entries() {
            let positions = merged.entry(entry.text()).or_default();
            let shifted = |old: Position| Position::new(usize::from(old.at) + shift.unwrap_or(0), old.weight);
            positions.extend(entry.positions().map(shifted));
            positions.dedup_by_key(|position| position.at);
        }
        let mut builder = Builder::default();
        merged.into_iter().for_each(|(lexeme, positions)| builder.push(lexeme, positions));
        builder.finish()
    }
}

/// Builds a vector from lexemes in any order. A repeated position gets its highest weight.
pub(crate) fn from_lexemes(mut lexemes: Vec<(impl AsRef<str>, Vec<Position>)>) -> Result<Vec<u8>, SqlError> {
    lexemes.sort_unstable_by(|a, b| a.0.as_ref().cmp(b.0.as_ref()));
    let mut builder = Builder::default();
    for same in lexemes.chunk_by(|a, b| a.0.as_ref() == b.0.as_ref()) {
        let mut positions: Vec<Position> = same.iter().flat_map(|lexeme| &lexeme.1).copied().collect();
        positions.sort_unstable_by_key(|position| (position.at, !position.weight));
        positions.dedup_by_key(|position| position.at);
        builder.push(same[0].0.as_ref(), positions);
    }
    builder.finish()
}

/// Encodes a vector from distinct lexemes in ascending order.
#[derive(Default)]
pub(crate) struct Builder {
    entries: Vec<u8>,
    offsets: Vec<u8>,
    /// The size of the lexemes and positions in PostgreSQL.
    data_bytes: usize,
}

impl Builder {
    /// Appends a lexeme with distinct positions in ascending order. Positions beyond the limit are dropped.
    pub(crate) fn push(&mut self, lexeme: &str, positions: impl IntoIterator<Item = Position>) {
        let mut positions = positions.into_iter().take(POSITIONS_MAX).peekable();
        self.offsets.extend(((HEADER_BYTES + self.entries.len()) as u32).to_be_bytes());
        self.entries.push(u8::from(positions.peek().is_none()));
        self.entries.extend_from_slice(lexeme.as_bytes());
        self.entries.push(0);
        self.data_bytes += lexeme.len();
        if positions.peek().is_some() {
            let count_at = self.entries.len();
            self.entries.push(0);
            self.entries.extend(positions.flat_map(|own| (!((own.at << 2) | u16::from(own.weight))).to_be_bytes()));
            let count = (self.entries.len() - count_at) / 2;
            self.entries[count_at] = (POSITIONS_MAX - count) as u8;
            self.data_bytes = self.data_bytes.next_multiple_of(2) + 2 + 2 * count;
        }
    }

    /// Returns the bytes. Fails with 54000 if the vector is too large.
    pub(crate) fn finish(self) -> Result<Vec<u8>, SqlError> {
        if self.data_bytes > DATA_BYTES_MAX {
            let message =
                format!("string is too long for tsvector ({} bytes, max {DATA_BYTES_MAX} bytes)", self.data_bytes);
            return Err(SqlError::new(SqlState::PROGRAM_LIMIT_EXCEEDED, message));
        }
        let (size, count) =
            ((HEADER_BYTES + self.offsets.len() + self.data_bytes) as u32, self.offsets.len() as u32 / 4);
        Ok([&size.to_be_bytes()[..], &count.to_be_bytes(), &self.entries, &self.offsets].concat())
    }
}
