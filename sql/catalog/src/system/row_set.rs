//! The rows of a system relation in compact form, with an index on every column.
//!
//! Each column stores its distinct values once, and a four-byte code for each row. A search turns its values into
//! codes, reads the rows of the rarest key, and compares the codes of the others.

use std::ops::Range;
use std::sync::{Arc, OnceLock};

use cairn_sql_types::{Datum, footprint};
use rustc_hash::FxHashMap;

/// The estimated bytes that a distinct value needs beside itself, for its hash entry and its counts.
const VALUE_OVERHEAD_BYTES: usize = 40;

/// A key with more values than this is ignored if an earlier key has left fewer rows than it has values.
const FEW_VALUES: usize = 16;

/// Rows of equal width. Columns of integers, OIDs, booleans and strings can be searched.
#[derive(Debug, Default)]
pub struct RowSet {
    columns: Vec<Column>,
    len: usize,
    bytes: usize,
}

#[derive(Debug, Default)]
struct Column {
    /// The position in `values` of each row's value.
    codes: Vec<u32>,
    values: Vec<Datum>,
    /// The number of rows that have each value.
    counts: Vec<u32>,
    null: Option<u32>,
    numbers: FxHashMap<i64, u32>,
    texts: FxHashMap<Arc<str>, u32>,
    /// Built by the first search that reads by this column.
    index: OnceLock<Index>,
}

/// The rows of a column, ordered by their codes.
#[derive(Debug)]
struct Index {
    rows: Vec<u32>,
    /// The position in `rows` at which each code starts.
    starts: Vec<u32>,
}

/// The state of a search. It can be reused, to save allocations.
#[derive(Debug, Default)]
pub struct Search {
    /// The column whose index is read, or `None` for all rows.
    leading: Option<usize>,
    /// The positions that remain to be read, the next ones last.
    unread: Vec<Range<usize>>,
    /// The column of each key, and its part of `codes`, which is sorted.
    keys: Vec<(usize, Range<usize>)>,
    codes: Vec<u32>,
}

/// Returns the values of a key's operands, each of which is a value or an array of values.
pub fn key_values(operands: &[Datum]) -> impl Iterator<Item = &Datum> {
    operands.iter().flat_map(elements)
}

fn elements(operand: &Datum) -> &[Datum] {
    match operand {
        Datum::Array(array) => &array.elements,
        value => std::slice::from_ref(value),
    }
}

/// Returns a number that identifies a value among those of its column.
fn number(value: &Datum) -> Option<i64> {
    Some(match value {
        Datum::Bool(value) => (*value).into(),
        Datum::Int2(value) => (*value).into(),
        Datum::Int4(value) => (*value).into(),
        Datum::Int8(value) => *value,
        Datum::Oid(value) => (*value).into(),
        Datum::Float4(value) => value.to_bits().into(),
        _ => return None,
    })
}

impl Column {
    /// Returns the code of the rows that equal a value. NULL equals nothing.
    fn find(&self, value: &Datum) -> Option<u32> {
        match value {
            Datum::Text(text) => self.texts.get(&**text).copied(),
            _ => self.numbers.get(&number(value)?).copied(),
        }
    }

    /// Appends a row, and returns the bytes that its value has added.
    fn push(&mut self, value: Datum) -> usize {
        let (new, mut bytes) = (self.values.len() as u32, 0);
        let code = match (&value, number(&value)) {
            (Datum::Null, _) => *self.null.get_or_insert(new),
            (Datum::Text(text), _) => *self.texts.entry(text.clone()).or_insert(new),
            (_, Some(number)) => *self.numbers.entry(number).or_insert(new),
            (_, None) => new,
        };
        if code == new {
            bytes = footprint::of(&value) + VALUE_OVERHEAD_BYTES;
            self.values.push(value);
            self.counts.push(0);
        }
        self.counts[code as usize] += 1;
        self.codes.push(code);
        bytes
    }

    fn index(&self) -> &Index {
        self.index.get_or_init(|| {
            let ends = self.counts.iter().scan(0, |end, count| {
                *end += count;
                Some(*end)
            });
            let (mut starts, mut rows): (Vec<u32>, _) = (ends.collect(), vec![0; self.codes.len()]);
            for (row, code) in self.codes.iter().enumerate().rev() {
                let start = &mut starts[*code as usize];
                *start -= 1;
                rows[*start as usize] = row as u32;
            }
            Index { rows, starts }
        })
    }
}

impl RowSet {
    /// Creates a set without rows.
    pub(super) fn new(width: usize) -> Self {
        Self { columns: std::iter::repeat_with(Column::default).take(width).collect(), len: 0, bytes: 0 }
    }

    pub(super) fn push(&mut self, row: Vec<Datum>) {
        debug_assert_eq!(row.len(), self.columns.len());
        for (column, value) in self.columns.iter_mut().zip(row) {
            // Every row may also get an entry in the column's index.
            self.bytes += 2 * size_of::<u32>() + column.push(value);
        }
        self.len += 1;
    }

    /// Estimates the memory that it uses.
    pub(super) fn bytes(&self) -> usize {
        self.bytes + size_of_val(&self.columns[..])
    }

    /// Returns one value of a row.
    #[inline]
    pub fn value(&self, row: usize, column: usize) -> &Datum {
        let column = &self.columns[column];
        &column.values[column.codes[row] as usize]
    }

    /// Starts a search for the rows that have one of the [values](key_values) of each key in that key's column. It may
    /// also find other rows.
    pub fn start<'k>(&self, search: &mut Search, keys: impl Iterator<Item = (usize, &'k [Datum])>) {
        search.unread.clear();
        search.keys.clear();
        search.codes.clear();
        let (mut rarest, mut fewest) = (None, usize::MAX);
        for (at, operands) in keys {
            let values: usize = operands.iter().map(|operand| elements(operand).len()).sum();
            if values > FEW_VALUES.max(fewest) {
                continue;
            }
            let (column, first) = (&self.columns[at], search.codes.len());
            search.codes.extend(key_values(operands).filter_map(|value| column.find(value)));
            search.codes[first..].sort_unstable();
            let rows: usize = search.codes[first..].iter().map(|code| column.counts[*code as usize] as usize).sum();
            if rows < fewest {
                (rarest, fewest) = (Some(search.keys.len()), rows);
            }
            search.keys.push((at, first..search.codes.len()));
        }
        let leading = rarest.map(|key| search.keys.swap_remove(key));
        search.leading = leading.as_ref().map(|(at, _)| *at);
        let Some((at, codes)) = leading else { return search.unread.push(0..self.len) };
        let column = &self.columns[at];
        search.unread.extend(search.codes[codes].iter().rev().map(|code| {
            let start = column.index().starts[*code as usize] as usize;
            start..start + column.counts[*code as usize] as usize
        }));
        search.unread.dedup();
    }

    /// Returns the next row of the search's rarest key, and whether it has the other keys too.
    #[inline]
    pub fn next(&self, search: &mut Search) -> Option<(usize, bool)> {
        let position = loop {
            match search.unread.last_mut()?.next() {
                Some(position) => break position,
                None => search.unread.pop(),
            };
        };
        let row = search.leading.map_or(position, |at| self.columns[at].index().rows[position] as usize);
        let has_key = |(at, codes): &(usize, Range<usize>)| {
            search.codes[codes.clone()].binary_search(&self.columns[*at].codes[row]).is_ok()
        };
        Some((row, search.keys.iter().all(has_key)))
    }
}
