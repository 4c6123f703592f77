//! An in-memory stable sort of whole columns, for window functions and ordered aggregates.
//!
//! Each key column becomes unsigned codes with as few bits as its range needs. The codes of a row and its position are
//! packed into one integer, so the sort compares no values and moves no rows.

use cairn_base::key::KeyOrder;
use cairn_sql_types::compare::{compare, unpadded};
use cairn_sql_types::{SqlError, SqlState, TypeId, guard};
use datafusion::arrow::array::{Array, ArrayRef, AsArray, UInt32Array};
use datafusion::arrow::buffer::BooleanBuffer;
use datafusion::arrow::compute::concat;

use crate::columns::{Repeats, arrow};
use crate::sortable::ordinals;
use crate::value::Reader;

/// Fewer rows are sorted by one thread.
const PARALLEL_ROWS_MIN: usize = 1 << 15;

/// The codes of one or more key columns.
struct Word {
    codes: Vec<u64>,
    bits: u32,
}

/// Sort keys in which each row's codes compare as its values do.
#[derive(Default)]
pub(crate) struct SortKeys(Vec<Word>);

impl SortKeys {
    /// Appends a key column.
    pub(crate) fn push(&mut self, array: &ArrayRef, ty: TypeId, order: KeyOrder) -> Result<(), SqlError> {
        let mut values = match ordinals(array, ty) {
            Some((values, _)) => values.to_vec(),
            None => ranks(array, ty)?,
        };
        if let Some(nulls) = array.nulls().filter(|nulls| nulls.null_count() > 0) {
            self.push_codes(nulls.iter().map(|is_valid| u64::from(is_valid == order.nulls_first)).collect());
            let any = nulls.valid_indices().next().map_or(0, |row| values[row]);
            values.iter_mut().zip(nulls).filter(|(_, is_valid)| !is_valid).for_each(|(value, _)| *value = any);
        }
        let origin = if order.descending { values.iter().max() } else { values.iter().min() };
        let origin = origin.copied().unwrap_or(0);
        self.push_codes(values.into_iter().map(|value| value.abs_diff(origin)).collect());
        Ok(())
    }

    /// Appends an ascending key.
    pub(crate) fn push_codes(&mut self, codes: Vec<u64>) {
        let bits = bits_of(codes.iter().fold(0, |bits, code| bits | code));
        match self.0.last_mut() {
            _ if bits == 0 => {}
            Some(last) if last.bits + bits <= u64::BITS => {
                last.codes.iter_mut().zip(codes).for_each(|(before, code)| *before = *before << bits | code);
                last.bits += bits;
            }
            _ => self.0.push(Word { codes, bits }),
        }
    }

    /// Returns each row's code, unless the keys need several or are all equal.
    pub(crate) fn only_codes(&self) -> Option<&[u64]> {
        if let [word] = self.0.as_slice() { Some(&word.codes) } else { None }
    }

    /// Returns the positions in `rows` whose keys differ from those of the row before.
    pub(crate) fn changes(&self, rows: &[u32]) -> BooleanBuffer {
        self.0.iter().fold(BooleanBuffer::new_unset(rows.len()), |changes, word| {
            // A loop without branches overlaps its cache misses.
            let codes: Vec<u64> = rows.iter().map(|row| word.codes[*row as usize]).collect();
            &changes | &BooleanBuffer::collect_bool(rows.len(), |at| codes[at] != codes[at.saturating_sub(1)])
        })
    }
}

fn bits_of(number: u64) -> u32 {
    u64::BITS - number.leading_zeros()
}

/// Sorts row numbers by all of these keys. Rows with equal keys keep their order.
pub(crate) fn sort(keys: &[&SortKeys], rows: &mut [u32], threads: usize) {
    sort_by_words(&keys.iter().flat_map(|keys| &keys.0).collect::<Vec<_>>(), rows, threads);
}

fn sort_by_words(words: &[&Word], rows: &mut [u32], threads: usize) {
    if words.is_empty() || rows.len() < 2 {
        return;
    }
    let place_bits = bits_of(rows.len() as u64 - 1);
    let (mut count, mut bits) = (0, place_bits);
    while let Some(word) = words.get(count).filter(|word| bits + word.bits <= u128::BITS) {
        (count, bits) = (count + 1, bits + word.bits);
    }
    let (head, rest) = words.split_at(count);
    let packed = rows.iter().enumerate().map(|(place, row)| {
        let key = head.iter().fold(0, |key: u128, word| key << word.bits | u128::from(word.codes[*row as usize]));
        key << place_bits | place as u128
    });
    let row_of = |key: u64| rows[(key & ((1 << place_bits) - 1)) as usize];
    let sorted: Vec<u32> = match bits <= u64::BITS {
        true => sorted(packed.map(|key| key as u64).collect(), threads).into_iter().map(row_of).collect(),
        false => sorted(packed.collect(), threads).into_iter().map(|key| row_of(key as u64)).collect(),
    };
    rows.copy_from_slice(&sorted);
    if !rest.is_empty() {
        let same = |a: &u32, b: &u32| head.iter().all(|word| word.codes[*a as usize] == word.codes[*b as usize]);
        rows.chunk_by_mut(same).for_each(|ties| sort_by_words(rest, ties, threads));
    }
}

fn sorted<T: Ord + Send>(mut keys: Vec<T>, threads: usize) -> Vec<T> {
    if !keys.is_sorted() {
        sort_on_threads(&mut keys, threads);
    }
    keys
}

/// Splits the keys at their median, and sorts the lower half on a new thread, which inherits this one's low priority.
fn sort_on_threads<T: Ord + Send>(keys: &mut [T], threads: usize) {
    // With its own closure, this crate compiles the sort. Otherwise it may link to the copy of an unoptimized crate.
    let order = |a: &T, b: &T| a.cmp(b);
    if threads < 2 || keys.len() < PARALLEL_ROWS_MIN {
        return keys.sort_unstable_by(order);
    }
    let (lower, _, upper) = keys.select_nth_unstable_by(keys.len() / 2, order);
    let is_shared = std::thread::scope(|scope| {
        let thread = std::thread::Builder::new().name("analytics".to_owned());
        let started = thread.spawn_scoped(scope, || sort_on_threads(lower, threads / 2));
        sort_on_threads(upper, threads - threads / 2);
        started.is_ok()
    });
    if !is_shared {
        lower.sort_unstable_by(order);
    }
}

/// Returns each row's dense rank. The ranks of NULLs are arbitrary.
fn ranks(array: &ArrayRef, ty: TypeId) -> Result<Vec<i64>, SqlError> {
    if let Some(truths) = array.as_boolean_opt() {
        return Ok(truths.values().iter().map(i64::from).collect());
    }
    let repeats = Repeats::find(array, None);
    let values = repeats.as_ref().map_or(array, |repeats| &repeats.values);
    let valid = (0..values.len()).filter(|row| values.is_valid(*row));
    let ranks = match (ty, values.as_string_view_opt()) {
        (TypeId::TEXT | TypeId::VARCHAR | TypeId::NAME | TypeId::BPCHAR, Some(texts)) => {
            let text = |row| if ty == TypeId::BPCHAR { unpadded(texts.value(row)) } else { texts.value(row) };
            let keyed = valid.map(|row| ((prefix(text(row)), text(row)), row));
            ranked(keyed.collect(), values.len(), Ord::cmp)
        }
        _ => {
            let reader = Reader::new(values, ty)?;
            let keyed = valid.map(|row| Ok((reader.get(row)?, row))).collect::<Result<_, SqlError>>()?;
            ranked(keyed, values.len(), |a, b| compare(ty, a, b))
        }
    };
    Ok(match &repeats {
        Some(repeats) => repeats.codes.values().iter().map(|code| ranks[*code as usize]).collect(),
        None => ranks,
    })
}

fn ranked<T>(mut keyed: Vec<(T, usize)>, rows: usize, order: impl Fn(&T, &T) -> std::cmp::Ordering) -> Vec<i64> {
    keyed.sort_unstable_by(|a, b| order(&a.0, &b.0));
    let mut ranks = vec![0; rows];
    for (equal, rank) in keyed.chunk_by(|a, b| order(&a.0, &b.0).is_eq()).zip(0..) {
        equal.iter().for_each(|(_, row)| ranks[*row] = rank);
    }
    ranks
}

/// Returns the first bytes of a string as an integer. A greater string never has a smaller one.
#[inline]
pub(crate) fn prefix(text: &str) -> i64 {
    let bytes = text.as_bytes();
    let padded = || std::array::from_fn(|at| bytes.get(at).copied().unwrap_or(0));
    i64::from_be_bytes(bytes.first_chunk().copied().unwrap_or_else(padded)) ^ i64::MIN
}

/// Concatenates the parts of a column. Raises 53200 if it would need offsets or row numbers of more than 32 bits.
pub(crate) fn whole_column(parts: &[ArrayRef]) -> Result<ArrayRef, SqlError> {
    let bytes = |part: &ArrayRef| {
        let offsets = part.as_binary_opt::<i32>().map_or(&[0][..], |values| values.value_offsets());
        (offsets[offsets.len() - 1] - offsets[0]) as usize
    };
    if parts.iter().map(|part| part.len().max(bytes(part))).sum::<usize>() > i32::MAX as usize {
        let error = SqlError::new(SqlState::OUT_OF_MEMORY, "out of memory");
        return Err(error.detail("A column that must be sorted in memory exceeds 2 GB."));
    }
    arrow(concat(&parts.iter().map(AsRef::as_ref).collect::<Vec<&dyn Array>>()))
}

/// Selects rows of a column. The result shares no buffer with it, because operators are charged for whole buffers.
pub(crate) fn selected(array: &ArrayRef, rows: &UInt32Array) -> Result<ArrayRef, SqlError> {
    let taken = arrow(datafusion::arrow::compute::take(array, rows, None))?;
    Ok(match (taken.as_string_view_opt(), taken.as_binary_view_opt()) {
        (Some(texts), _) if !texts.data_buffers().is_empty() => {
            guard::reserve(texts.total_buffer_bytes_used());
            std::sync::Arc::new(texts.gc())
        }
        (_, Some(numerics)) if !numerics.data_buffers().is_empty() => std::sync::Arc::new(numerics.gc()),
        _ => taken,
    })
}
