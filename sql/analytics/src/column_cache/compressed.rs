//! FSST compression, for strings that are mostly distinct but share substrings.

use std::fmt;
use std::sync::Arc;

use cairn_sql_types::SqlError;
use datafusion::arrow::array::{Array, ArrayRef, StringArray, StringViewArray};
use datafusion::arrow::buffer::{NullBuffer, OffsetBuffer};
use fsst::{Compressor, CompressorParts, Decompressor};

use super::packed::{PackedInts, picked_nulls};
use crate::columns::arrow;

/// An offset is stored for every this many strings. The others are found by summing lengths.
const STRIDE: usize = 32;

/// The number of strings whose compression is interleaved, which hides the latency of the symbol lookups.
const LANES: usize = 4;

/// Strings encoded with one-byte codes for frequent substrings. Each string can be decoded on its own.
pub(super) struct FsstTexts {
    pieces: Box<CompressorParts>,
    codes: Vec<u8>,
    /// The encoded length of each string, and the offset of every [`STRIDE`]th.
    lengths: PackedInts,
    starts: Vec<u32>,
    /// The decoded length of each string.
    plain_lengths: PackedInts,
    nulls: Option<NullBuffer>,
}

impl FsstTexts {
    /// Compresses the strings. Returns `None` if that saves less than a quarter.
    pub(super) fn new(texts: &StringViewArray) -> Option<Self> {
        let plain: Vec<&[u8]> = texts.iter().map(|text| text.unwrap_or_default().as_bytes()).collect();
        let bytes: usize = plain.iter().map(|text| text.len()).sum();
        // The decoded strings get 32-bit offsets.
        i32::try_from(bytes).ok()?;
        let compressor = Compressor::train(&plain);
        // The first offset is that of the first string, and the compressor appends the end of each.
        let (mut codes, mut offsets) = (Vec::new(), vec![0]);
        compressor.compress_bulk_into::<LANES>(&plain, &mut codes, &mut offsets);
        if codes.len() > bytes / 4 * 3 {
            return None;
        }
        // Shrinking in place might keep the space that was reserved for the worst case.
        let codes = codes.as_slice().to_vec();
        let starts = offsets.iter().step_by(STRIDE).map(|offset| *offset as u32).collect();
        let lengths = PackedInts::new(offsets.windows(2).map(|ends| ends[1] - ends[0]));
        let pieces = Box::new(compressor.into_parts());
        let plain_lengths = PackedInts::new(plain.iter().map(|text| text.len() as u64));
        Some(Self { pieces, codes, lengths, starts, plain_lengths, nulls: texts.nulls().cloned() })
    }

    /// Decodes the strings of these rows. Their codes are concatenated, so that decoding and UTF-8 validation each take
    /// one call.
    pub(super) fn pick(&self, rows: &[u32]) -> Result<ArrayRef, SqlError> {
        let mut codes = Vec::new();
        for run in rows.chunk_by(|a, b| a + 1 == *b) {
            codes.extend_from_slice(&self.codes[self.start(run[0] as usize)..self.end(run[run.len() - 1] as usize)]);
        }
        let mut bytes = Decompressor::new(&self.pieces.symbols, &self.pieces.lengths).decompress(&codes);
        bytes.shrink_to_fit();
        let offsets = OffsetBuffer::from_lengths(rows.iter().map(|row| self.plain_lengths.get(*row as usize) as usize));
        let texts = arrow(StringArray::try_new(offsets, bytes.into(), picked_nulls(self.nulls.as_ref(), rows)))?;
        Ok(Arc::new(StringViewArray::from(&texts)))
    }

    /// Returns the offset of a row's codes.
    fn start(&self, row: usize) -> usize {
        self.starts[row / STRIDE] as usize + self.lengths.sum(row - row % STRIDE..row)
    }

    fn end(&self, row: usize) -> usize {
        self.start(row) + self.length(row)
    }

    fn length(&self, row: usize) -> usize {
        self.lengths.get(row) as usize
    }

    pub(super) fn bytes(&self) -> usize {
        let places = self.lengths.bytes() + self.plain_lengths.bytes() + self.starts.len() * size_of::<u32>();
        size_of::<CompressorParts>() + self.codes.len() + places
    }
}

impl fmt::Debug for FsstTexts {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "texts in {} bytes", self.codes.len())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn strings_round_trip() {
        let words = ["carefully", "final", "Größe", "deposits", "\u{1f600}", "", "furiously regular"];
        let text = |n: usize| (n % 11 != 3).then(|| format!("{} {n} {}", words[n % 7], words[n / 7 % 7]));
        let texts: StringViewArray = (0..5000).map(text).collect();
        let fsst_texts = FsstTexts::new(&texts).expect("they have words in common");
        assert!(fsst_texts.bytes() < 5000 * 16);
        let rows: Vec<u32> = (0..5000).rev().step_by(3).collect();
        let picked = fsst_texts.pick(&rows).expect("valid texts");
        let expected: StringViewArray = rows.iter().map(|row| text(*row as usize)).collect();
        assert_eq!(picked.as_ref(), &expected as &dyn Array);
    }

    #[test]
    fn incompressible_strings_are_not_compressed() {
        let mixed = |n: u64| (n ^ (n >> 31)).wrapping_mul(0x9e37_79b9_7f4a_7c15);
        let letter = |at: u64| char::from(33 + (mixed(mixed(at + 1)) >> 40) as u8 % 94);
        let text = |n: u64| (0..24).map(|at| letter(n * 24 + at)).collect::<String>();
        assert!(FsstTexts::new(&(0..5000).map(|n| Some(text(n))).collect()).is_none());
    }
}
