//! The scan of CSV files, in batches of rows.

use std::sync::Arc;

use cairn_sql_parser::files::FileRows;
use cairn_sql_types::kernel::EvalContext;
use cairn_sql_types::{Datum, SqlError, SqlState, TypeId};

use super::form::Form;
use super::record::{Record, bad, line_length};
use super::text::TextReader;
use super::{CsvFile, Relation, excerpt, location};

/// The minimum size of a read.
const READ_BYTES: usize = 256 << 10;
/// The maximum length of a row. Without it, an unterminated quote would buffer the rest of the file.
const ROW_BYTES_MAX: usize = 64 << 20;
/// The limits of a batch.
const BATCH_ROWS: usize = 1024;
const BATCH_BYTES: usize = 1 << 20;

/// A scan over all files of a relation, in order.
pub(super) struct Rows {
    relation: Arc<Relation>,
    /// For each column of the relation, whether the query needs it.
    wanted: Vec<bool>,
    file: usize,
    reading: Option<Reading>,
    scratch: String,
}

/// The scan of one file.
struct Reading {
    text: TextReader,
    buffer: Vec<u8>,
    /// The number of bytes of `buffer` already consumed.
    done: usize,
    last: bool,
    /// The number of lines before the next row.
    line: u64,
    record: Record,
}

impl Rows {
    pub(super) fn new(relation: Arc<Relation>, columns: &[usize]) -> Self {
        let wanted = (0..relation.columns.len()).map(|column| columns.contains(&column)).collect();
        Self { relation, wanted, file: 0, reading: None, scratch: String::new() }
    }

    /// Converts the current record, which starts at `line`, to a row.
    fn row(&mut self, file: &CsvFile, line: u64, context: &EvalContext<'_>) -> Result<Vec<Datum>, SqlError> {
        let Some(Reading { record, .. }) = &self.reading else { return Err(SqlError::internal("no file is open")) };
        let width = file.forms.len();
        if !record.has_width(width) {
            let error = match file.positions.get(record.len()) {
                Some(column) => bad(format!("missing data for column \"{}\"", self.relation.columns[*column].0)),
                None => bad("extra data after last expected column"),
            };
            let detail = format!("Expected {width} fields, but the line has {}.", record.len());
            return Err(error.detail(detail).context(|| location(&file.path, line)));
        }
        let mut row = vec![Datum::Null; self.relation.columns.len()];
        for (field, (form, column)) in file.forms.iter().zip(&file.positions).enumerate() {
            if !self.wanted[*column] {
                continue;
            }
            let (value, quoted) = record.get(field);
            let (name, ty) = &self.relation.columns[*column];
            let is_text = matches!(ty.id, TypeId::TEXT | TypeId::VARCHAR | TypeId::BPCHAR);
            let null = self.relation.options.null.as_deref().unwrap_or_default();
            // A quoted empty field is an empty string in a text column, and NULL in any other.
            if value == null.as_bytes() && (!quoted || !is_text) || value.is_empty() && !is_text {
                continue;
            }
            row[*column] = form.read(value, context, &mut self.scratch).map_err(|error| {
                let shown = String::from_utf8_lossy(value);
                let error = match form {
                    _ if error.state() == SqlState::CHARACTER_NOT_IN_REPERTOIRE => error.hint(ENCODING_HINT),
                    Form::Given(_) => error,
                    _ => error.hint(HINT),
                };
                error.within(|| format!("{}, column {name}: \"{}\"", location(&file.path, line), excerpt(&shown)))
            })?;
        }
        self.relation.partitions.fill(self.file, &mut row);
        Ok(row)
    }
}

/// The hint for invalid byte sequences.
const ENCODING_HINT: &str = "If the file has another encoding, specify it, for example encoding => 'windows-1252'.";
/// The hint for a value that does not match the inferred type.
const HINT: &str =
    "The type was inferred from a sample. Use null => 'x' to read a marker as NULL, or all_text => true.";

impl FileRows for Rows {
    fn next(
        &mut self,
        context: &EvalContext<'_>,
        check: &dyn Fn() -> Result<(), SqlError>,
    ) -> Result<Option<Vec<Vec<Datum>>>, SqlError> {
        let relation = self.relation.clone();
        let mut rows = Vec::new();
        let mut bytes = 0;
        while rows.len() < BATCH_ROWS && bytes < BATCH_BYTES {
            let Some(file) = relation.files.get(self.file) else { break };
            let reading = match &mut self.reading {
                Some(reading) => reading,
                None => self.reading.insert(Reading::new(file, check)?),
            };
            let before = reading.line;
            let taken = reading.next(file, check).map_err(|error| error.within(|| location(&file.path, before + 1)))?;
            let Some(taken) = taken else {
                self.reading = None;
                self.file += 1;
                continue;
            };
            bytes += taken;
            if reading.record.is_blank() && file.forms.len() > 1 {
                continue;
            }
            rows.push(self.row(file, before + 1, context)?);
        }
        check()?;
        Ok((!rows.is_empty()).then_some(rows))
    }
}

impl Reading {
    /// Opens a file and skips to its first row.
    fn new(file: &CsvFile, check: &dyn Fn() -> Result<(), SqlError>) -> Result<Self, SqlError> {
        let text = TextReader::new(&file.path, &file.charset)?;
        let mut reading = Self { text, buffer: Vec::new(), done: 0, last: false, line: 0, record: Record::default() };
        while reading.line < file.layout.lines_above {
            match line_length(&reading.buffer[reading.done..], reading.last) {
                Some(0) => break,
                Some(length) => {
                    reading.done += length;
                    reading.line += 1;
                }
                None => reading.more(check)?,
            }
        }
        if file.layout.header {
            reading.next(file, check).map_err(|error| error.within(|| location(&file.path, reading.line + 1)))?;
        }
        Ok(reading)
    }

    /// Reads the next record. Returns its length in bytes, or `None` at the end of the file.
    fn next(&mut self, file: &CsvFile, check: &dyn Fn() -> Result<(), SqlError>) -> Result<Option<usize>, SqlError> {
        loop {
            let rest = &self.buffer[self.done..];
            if rest.is_empty() && self.last {
                return Ok(None);
            }
            if !rest.is_empty()
                && let Some(taken) = self.record.take(rest, self.last, &file.layout.dialect)?
            {
                self.done += taken.bytes;
                self.line += taken.lines;
                return Ok(Some(taken.bytes));
            }
            if rest.len() > ROW_BYTES_MAX {
                let message = format!("a row is longer than {} MiB", ROW_BYTES_MAX >> 20);
                return Err(bad(message).hint("Check for an unterminated quote."));
            }
            self.more(check)?;
        }
    }

    /// Reads more input. It at least doubles the buffered part of a long row, so that the row is not rescanned too
    /// often.
    fn more(&mut self, check: &dyn Fn() -> Result<(), SqlError>) -> Result<(), SqlError> {
        check()?;
        self.buffer.drain(..self.done);
        self.done = 0;
        let bytes = self.buffer.len().max(READ_BYTES);
        self.last = !self.text.read(bytes, &mut self.buffer)?;
        Ok(())
    }
}
