//! Compressed column encodings for the column cache.

use std::sync::Arc;

use cairn_sql_types::{SqlError, TypeId};
use datafusion::arrow::array::{
    Array, ArrayRef, AsArray, StringArray, StringBuilder, StringViewArray, StringViewBuilder, UInt32Array,
};
use datafusion::arrow::buffer::{BooleanBuffer, NullBuffer, ScalarBuffer};
use datafusion::arrow::compute::take;
use datafusion::arrow::datatypes::ArrowNativeType;
use rustc_hash::FxHashMap;

use super::compressed::FsstTexts;
use crate::columns::{array_of, numbers_of};

/// Maximum distinct strings in a dictionary, and their maximum total size.
const CODES_MAX: usize = 4096;
const CODED_BYTES_MAX: usize = 64 << 10;

/// The values of one column.
#[derive(Debug)]
pub(super) enum Packed {
    /// Numbers, stored as offsets from their minimum (frame of reference).
    Numbers { least: i64, distances: PackedInts, scale: u8, nulls: Option<NullBuffer> },
    /// Dictionary-encoded strings. NULL is a dictionary entry.
    Coded { texts: ArrayRef, codes: PackedInts },
    /// FSST-compressed strings.
    FsstTexts(FsstTexts),
    /// Uncompressed, contiguous strings.
    Texts(StringArray),
    /// The Arrow array, unchanged.
    Plain(ArrayRef),
}

/// Unsigned integers, stored in the narrowest width that holds their maximum.
#[derive(Debug)]
pub(super) enum PackedInts {
    None,
    One(Vec<u8>),
    Two(Vec<u16>),
    Four(Vec<u32>),
    Eight(Vec<u64>),
}

impl PackedInts {
    pub(super) fn new(values: impl Iterator<Item = u64> + Clone) -> Self {
        // The casts are lossless, because the maximum fits.
        match values.clone().max().unwrap_or(0) {
            0 => PackedInts::None,
            1..0x100 => PackedInts::One(values.map(|value| value as u8).collect()),
            0x100..0x1_0000 => PackedInts::Two(values.map(|value| value as u16).collect()),
            0x1_0000..0x1_0000_0000 => PackedInts::Four(values.map(|value| value as u32).collect()),
            _ => PackedInts::Eight(values.collect()),
        }
    }

    /// Maps the numbers of these rows through `make`.
    fn pick<T: ArrowNativeType>(&self, rows: &[u32], make: impl Fn(u64) -> T) -> ScalarBuffer<T> {
        match self {
            PackedInts::None => rows.iter().map(|_| make(0)).collect(),
            PackedInts::One(all) => picked(all, rows, make),
            PackedInts::Two(all) => picked(all, rows, make),
            PackedInts::Four(all) => picked(all, rows, make),
            PackedInts::Eight(all) => picked(all, rows, make),
        }
    }

    pub(super) fn get(&self, row: usize) -> u64 {
        match self {
            PackedInts::None => 0,
            PackedInts::One(all) => all[row].into(),
            PackedInts::Two(all) => all[row].into(),
            PackedInts::Four(all) => all[row].into(),
            PackedInts::Eight(all) => all[row],
        }
    }

    /// Returns the sum of the numbers in these rows.
    pub(super) fn sum(&self, rows: std::ops::Range<usize>) -> usize {
        match self {
            PackedInts::One(all) => all[rows].iter().map(|number| usize::from(*number)).sum(),
            _ => rows.map(|row| self.get(row) as usize).sum(),
        }
    }

    pub(super) fn bytes(&self) -> usize {
        match self {
            PackedInts::None => 0,
            PackedInts::One(all) => all.len(),
            PackedInts::Two(all) => all.len() * 2,
            PackedInts::Four(all) => all.len() * 4,
            PackedInts::Eight(all) => all.len() * 8,
        }
    }
}

/// Maps the selected numbers through `make`.
fn picked<N: Copy + Into<u64>, T: ArrowNativeType>(
    all: &[N],
    rows: &[u32],
    make: impl Fn(u64) -> T,
) -> ScalarBuffer<T> {
    match rows {
        // `rows` is sorted, so a contiguous run can be read as a slice.
        [first, .., last] if (last - first) as usize + 1 == rows.len() => {
            all[*first as usize..=*last as usize].iter().map(|number| make((*number).into())).collect()
        }
        rows => rows.iter().map(|row| make(all[*row as usize].into())).collect(),
    }
}

/// Returns the null mask of the selected rows.
pub(super) fn picked_nulls(nulls: Option<&NullBuffer>, rows: &[u32]) -> Option<NullBuffer> {
    nulls.map(|nulls| NullBuffer::new(BooleanBuffer::collect_bool(rows.len(), |at| nulls.is_valid(rows[at] as usize))))
}

/// Stores strings contiguously, unless they exceed the 32-bit offsets of a `StringArray`.
fn contiguous(texts: &StringViewArray) -> Packed {
    let bytes: usize = texts.iter().flatten().map(str::len).sum();
    if i32::try_from(bytes).is_err() {
        return Packed::Plain(Arc::new(texts.gc()));
    }
    let mut all = StringBuilder::with_capacity(texts.len(), bytes);
    texts.iter().for_each(|text| all.append_option(text));
    Packed::Texts(all.finish())
}

impl Packed {
    pub(super) fn new(array: ArrayRef, ty: TypeId) -> Self {
        if let Some((values, scale)) = numbers_of(&array, ty) {
            return Self::of_numbers(&values, scale, array.nulls().cloned());
        }
        match array.as_string_view_opt() {
            Some(texts) => Self::of_texts(texts),
            None => Packed::Plain(array),
        }
    }

    fn of_numbers(values: &[i64], scale: u8, nulls: Option<NullBuffer>) -> Self {
        let is_valid = |row: usize| nulls.as_ref().is_none_or(|nulls| nulls.is_valid(row));
        let valid = values.iter().enumerate().filter(|(row, _)| is_valid(*row)).map(|(_, value)| *value);
        let least = valid.min().unwrap_or(0);
        // The value at a NULL position is never read.
        let distance =
            |(row, value): (usize, &i64)| if is_valid(row) { value.wrapping_sub(least).cast_unsigned() } else { 0 };
        let distances = PackedInts::new(values.iter().enumerate().map(distance));
        Packed::Numbers { least, distances, scale, nulls }
    }

    fn of_texts(texts: &StringViewArray) -> Self {
        let mut known: FxHashMap<Option<&str>, u64> = FxHashMap::default();
        let mut codes = Vec::with_capacity(texts.len());
        let mut each = StringViewBuilder::new();
        let mut bytes = 0;
        for text in texts {
            let code = match known.get(&text) {
                Some(code) => *code,
                None => {
                    bytes += text.map_or(0, str::len);
                    if known.len() == CODES_MAX || bytes > CODED_BYTES_MAX {
                        return FsstTexts::new(texts).map_or_else(|| contiguous(texts), Packed::FsstTexts);
                    }
                    each.append_option(text);
                    known.insert(text, known.len() as u64);
                    known.len() as u64 - 1
                }
            };
            codes.push(code);
        }
        Packed::Coded { texts: Arc::new(each.finish()), codes: PackedInts::new(codes.iter().copied()) }
    }

    /// Decodes the values of these rows.
    pub(super) fn pick(&self, rows: &[u32], ty: TypeId) -> Result<ArrayRef, SqlError> {
        let taken = |array: &dyn Array, rows: UInt32Array| {
            take(array, &rows, None).map_err(|error| SqlError::internal(error.to_string()))
        };
        match self {
            Packed::Numbers { least, distances, scale, nulls } => {
                let values = distances.pick(rows, |distance| least.wrapping_add(distance.cast_signed()));
                Ok(array_of(values, picked_nulls(nulls.as_ref(), rows), *scale, ty))
            }
            Packed::Coded { texts, codes } => {
                taken(texts, UInt32Array::new(codes.pick(rows, |code| code as u32), None))
            }
            Packed::FsstTexts(texts) => texts.pick(rows),
            Packed::Texts(texts) => {
                let mut out = StringViewBuilder::with_capacity(rows.len());
                for row in rows {
                    let row = *row as usize;
                    out.append_option(texts.is_valid(row).then(|| texts.value(row)));
                }
                Ok(Arc::new(out.finish()))
            }
            Packed::Plain(array) if rows.len() == array.len() => Ok(array.clone()),
            Packed::Plain(array) => taken(array, UInt32Array::new(rows.iter().copied().collect(), None)),
        }
    }

    /// Returns the dictionary and each row's code, if the column is dictionary-encoded.
    pub(super) fn coded(&self) -> Option<(&ArrayRef, &PackedInts)> {
        match self {
            Packed::Coded { texts, codes } => Some((texts, codes)),
            _ => None,
        }
    }

    pub(super) fn bytes(&self) -> usize {
        let nulls = |nulls: &Option<NullBuffer>| nulls.as_ref().map_or(0, |nulls| nulls.len() / 8);
        match self {
            Packed::Numbers { distances, nulls: valid, .. } => distances.bytes() + nulls(valid),
            Packed::Coded { texts, codes } => texts.get_array_memory_size() + codes.bytes(),
            Packed::FsstTexts(texts) => texts.bytes(),
            Packed::Texts(texts) => texts.get_array_memory_size(),
            Packed::Plain(array) => array.get_array_memory_size(),
        }
    }
}

impl PackedInts {
    /// Keeps the rows whose number is in `set`.
    pub(super) fn retain(&self, rows: &mut Vec<u32>, set: &BooleanBuffer) {
        match self {
            PackedInts::None if set.value(0) => {}
            PackedInts::None => rows.clear(),
            PackedInts::One(all) => retained(all, rows, set),
            PackedInts::Two(all) => retained(all, rows, set),
            PackedInts::Four(all) => retained(all, rows, set),
            PackedInts::Eight(all) => retained(all, rows, set),
        }
    }
}

/// Filters without branches: every row is written to the next output slot, which advances only if the row passes.
fn retained<N: Copy + Into<u64>>(all: &[N], rows: &mut Vec<u32>, set: &BooleanBuffer) {
    let mut kept = 0;
    for at in 0..rows.len() {
        let row = rows[at];
        rows[kept] = row;
        kept += usize::from(set.value(all[row as usize].into() as usize));
    }
    rows.truncate(kept);
}
