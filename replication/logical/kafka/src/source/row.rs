//! A decoded row, in the form that its statement needs. The reader prepares it, so that the worker only sends it.

use std::borrow::Cow;

use super::table::Column;

/// The value of a column while a message is decoded.
#[derive(Clone)]
pub(super) enum Cell<'m> {
    /// The statement does not mention the column.
    Omitted,
    /// Input text, or NULL.
    Given(Option<Cow<'m, str>>),
}

impl Cell<'_> {
    pub(super) fn owned(text: Option<String>) -> Self {
        Self::Given(text.map(Cow::Owned))
    }

    pub(super) fn given(&self) -> Option<Option<&str>> {
        match self {
            Self::Omitted => None,
            Self::Given(text) => Some(text.as_deref()),
        }
    }
}

#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Action {
    Insert,
    Upsert,
    /// The row must exist, because a value is unknown.
    Update,
    /// Deletes the rows that have the given values, which are a primary key, a Kafka partition or none.
    Delete,
}

pub(super) struct Row {
    pub(super) action: Action,
    /// The positions of the columns that are not given.
    omitted: Vec<usize>,
    /// The values of an insert, as a line of COPY.
    pub(super) line: Vec<u8>,
    /// The values of the other actions.
    pub(super) parameters: Vec<Option<String>>,
}

impl Row {
    /// Takes one cell for each column of the table.
    pub(super) fn new(action: Action, cells: &[Cell<'_>]) -> Self {
        let values = || cells.iter().filter_map(Cell::given);
        let omitted = (0..cells.len()).filter(|position| matches!(cells[*position], Cell::Omitted)).collect();
        let mut row = Self { action, omitted, line: Vec::new(), parameters: Vec::new() };
        if action == Action::Insert {
            row.line = Vec::with_capacity(values().map(|value| value.map_or(2, str::len) + 1).sum());
            append_copy_line(&mut row.line, values());
        } else {
            row.parameters = values().map(|value| value.map(str::to_owned)).collect();
        }
        row
    }

    /// Returns the memory that it takes.
    pub(super) fn bytes(&self) -> usize {
        let parameters = self.parameters.iter().map(|text| size_of::<String>() + text.as_ref().map_or(0, String::len));
        size_of::<Self>() + size_of_val(&self.omitted[..]) + self.line.len() + parameters.sum::<usize>()
    }

    pub(super) fn shares_statement(&self, other: &Self) -> bool {
        self.action == other.action && self.omitted.iter().eq(&other.omitted)
    }

    /// Selects the given columns from those of the table.
    pub(super) fn columns<'t>(&self, all: &'t [Column]) -> Vec<&'t Column> {
        let is_given = |position: &usize| self.omitted.binary_search(position).is_err();
        (0..all.len()).filter(is_given).map(|position| &all[position]).collect()
    }
}

pub(super) fn append_copy_line<'a>(data: &mut Vec<u8>, values: impl IntoIterator<Item = Option<&'a str>>) {
    for (position, value) in values.into_iter().enumerate() {
        if position > 0 {
            data.push(b'\t');
        }
        let Some(text) = value else {
            data.extend_from_slice(b"\\N");
            continue;
        };
        // Without an early exit, this loop is vectorized.
        if !text.bytes().fold(false, |is_special, byte| is_special | (byte == b'\\') | (byte < b' ')) {
            data.extend_from_slice(text.as_bytes());
            continue;
        }
        for byte in text.bytes() {
            match byte {
                b'\\' => data.extend_from_slice(b"\\\\"),
                b'\t' => data.extend_from_slice(b"\\t"),
                b'\n' => data.extend_from_slice(b"\\n"),
                b'\r' => data.extend_from_slice(b"\\r"),
                _ => data.push(byte),
            }
        }
    }
    data.push(b'\n');
}
