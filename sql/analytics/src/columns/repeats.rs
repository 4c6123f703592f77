//! Evaluation once per distinct value of a batch. Dates, categories and URLs repeat, and finding the repetitions costs
//! far less than most functions of them.

use cairn_sql_types::{SqlError, TypeId};
use datafusion::arrow::array::{Array, ArrayRef, AsArray, UInt32Array};
use datafusion::arrow::buffer::BooleanBuffer;
use datafusion::arrow::compute::take;
use datafusion::arrow::datatypes::DataType;
use rustc_hash::FxHashMap;

use super::{arrow, numbers_of};

/// Smaller batches are not searched.
const ROWS_MIN: usize = 32;
/// The search stops after this many rows if fewer than one in `SAMPLE_SHARE` of them was a repetition.
const SAMPLE_ROWS: usize = 512;
const SAMPLE_SHARE: usize = 16;
/// Integers are looked up in an array if it needs at most this many entries per row.
const ENTRIES_PER_ROW: usize = 2;
/// The length up to which a view contains its bytes.
const INLINE_BYTES: u32 = 12;
const UNSEEN: u32 = u32::MAX;

/// A dictionary encoding of an array. Values are the same only if their bytes are, and NULL is a value.
pub(crate) struct Repeats {
    /// The distinct values, in order of first occurrence.
    pub(crate) values: ArrayRef,
    /// The position in `values` of each row. It is 0 for rows that are not live.
    pub(crate) codes: UInt32Array,
}

impl Repeats {
    /// Encodes the live rows. Returns `None` if there are none, or too few repetitions.
    pub(crate) fn find(array: &ArrayRef, live: Option<&BooleanBuffer>) -> Option<Self> {
        if array.len() < ROWS_MIN {
            return None;
        }
        match array.data_type() {
            DataType::Utf8View => {
                let texts = array.as_string_view();
                Self::of_views(array, live, texts.views(), |row| texts.value(row).as_bytes())
            }
            DataType::BinaryView => {
                let numerics = array.as_binary_view();
                Self::of_views(array, live, numerics.views(), |row| numerics.value(row))
            }
            DataType::Binary => {
                let (values, mut known) = (array.as_binary::<i32>(), FxHashMap::default());
                Self::encode(array, live, true, |row, next| *known.entry(values.value(row)).or_insert(next))
            }
            // Floats are compared by their bits.
            _ => Self::of_integers(array, live, &numbers_of(array, TypeId::INT8)?.0),
        }
    }

    /// Expands one result per distinct value to one per row.
    pub(crate) fn expand(&self, results: &ArrayRef) -> Result<ArrayRef, SqlError> {
        arrow(take(results, &self.codes, None))
    }

    fn of_views<'a>(
        array: &ArrayRef,
        live: Option<&BooleanBuffer>,
        views: &[u128],
        bytes: impl Fn(usize) -> &'a [u8],
    ) -> Option<Self> {
        let (mut short, mut long) = (FxHashMap::default(), FxHashMap::default());
        Self::encode(array, live, true, |row, next| match views[row] as u32 <= INLINE_BYTES {
            true => *short.entry(views[row]).or_insert(next),
            false => *long.entry(bytes(row)).or_insert(next),
        })
    }

    fn of_integers(array: &ArrayRef, live: Option<&BooleanBuffer>, values: &[i64]) -> Option<Self> {
        let widen = |(least, greatest): (i64, i64), value: &i64| (least.min(*value), greatest.max(*value));
        let (least, greatest) = values.iter().fold((i64::MAX, i64::MIN), widen);
        let range = greatest.abs_diff(least);
        if range >= (values.len() * ENTRIES_PER_ROW) as u64 {
            let mut known = FxHashMap::default();
            return Self::encode(array, live, true, |row, next| *known.entry(values[row]).or_insert(next));
        }
        let mut known = vec![UNSEEN; range as usize + 1];
        Self::encode(array, live, range as usize > values.len() / 2, |row, next| {
            let code = &mut known[(values[row] - least) as usize];
            *code = next.min(*code);
            *code
        })
    }

    /// `code_of(row, next)` returns the code of a row that is not NULL, and assigns `next` to a new value.
    fn encode(
        array: &ArrayRef,
        live: Option<&BooleanBuffer>,
        may_stop: bool,
        mut code_of: impl FnMut(usize, u32) -> u32,
    ) -> Option<Self> {
        let nulls = array.nulls();
        let (mut codes, mut firsts) = (vec![0; array.len()], Vec::new());
        let (mut null_code, mut seen) = (None, 0);
        for (row, code) in codes.iter_mut().enumerate() {
            if live.is_some_and(|live| !live.value(row)) {
                continue;
            }
            let next = firsts.len() as u32;
            *code = match nulls.is_some_and(|nulls| nulls.is_null(row)) {
                true => *null_code.get_or_insert(next),
                false => code_of(row, next),
            };
            if *code == next {
                firsts.push(row as u32);
            }
            seen += 1;
            if may_stop && seen == SAMPLE_ROWS && (seen - firsts.len()) * SAMPLE_SHARE < seen {
                return None;
            }
        }
        if firsts.len() == seen {
            return None;
        }
        Some(Self { values: take(array, &UInt32Array::from(firsts), None).ok()?, codes: codes.into() })
    }
}
