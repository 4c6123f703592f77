//! CSV files as a relation.
//!
//! ```text
//!  bytes --text.rs--> UTF-8 --record.rs--> fields --form.rs--> values
//!          encoding         layout.rs: delimiter,   type and format
//!                           title, header, names    of each column
//! ```
//! Encoding and layout are inferred from the start of each file. For a long file, type inference also samples evenly
//! spaced pieces of the rest.

mod form;
mod header;
mod layout;
mod record;
mod rows;
mod text;
pub(crate) mod upload;
mod value;

use std::fs::File;
use std::ops::Range;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use cairn_sql_parser::Notice;
use cairn_sql_parser::files::{FileCall, FileRelation, FileRows};
use cairn_sql_types::kernel::EvalContext;
use cairn_sql_types::{SqlError, SqlState, Type, TypeId};

use self::form::{Conventions, Evidence, Form};
use self::layout::{COLUMNS_MAX, Layout};
use self::record::{Record, bad, line_length, skip_lines};
use self::text::Charset;
pub(crate) use self::value::{Order, parse_datetime};
use crate::options::CsvOptions;
use crate::partition::Partitions;
use crate::paths::{Stamp, are_current, failed, fill, is_gzip, open_file, open_stream, resolve_paths};
use crate::{distinct, missing_in_some_files, notice};

/// The number of bytes sampled at the start of a file. Most files are shorter.
const HEAD_BYTES: usize = 4 << 20;
/// The limit for the sum of these samples over all files. Each file still gets at least 64 KiB.
const HEADS_BYTES: usize = 64 << 20;
/// The number and size of the samples from the rest of a file.
const PIECES: u64 = 32;
const PIECE_BYTES: usize = 64 << 10;

/// The maximum length of a value quoted in a message.
const EXCERPT_BYTES_MAX: usize = 100;

/// The CSV files of one call, as they were at inspection.
#[derive(Debug)]
pub(crate) struct Relation {
    call: FileCall,
    options: CsvOptions,
    files: Vec<CsvFile>,
    partitions: Partitions,
    columns: Vec<(Arc<str>, Type)>,
    rows_about: usize,
    notices: Vec<Notice>,
}

/// One file.
#[derive(Clone, Debug)]
struct CsvFile {
    path: PathBuf,
    stamp: Stamp,
    charset: Charset,
    layout: Layout,
    /// The form of each of the file's columns.
    forms: Vec<Form>,
    /// For each column, whether it has numbers that `float8` would round.
    needs_numeric: Vec<bool>,
    /// Each column's position in the relation.
    positions: Vec<usize>,
    rows_about: usize,
}

impl Relation {
    pub(crate) fn inspect(call: &FileCall) -> Result<Self, SqlError> {
        let options = CsvOptions::new(call)?;
        let paths = resolve_paths(&call.names)?;
        let head_bytes = (HEADS_BYTES / paths.len().max(1)).clamp(1 << 16, HEAD_BYTES);
        let mut notices = Vec::new();
        let mut files = Vec::with_capacity(paths.len());
        for path in paths {
            files.push(CsvFile::inspect(path, head_bytes, &options, call, &mut notices)?);
        }
        let mut columns = match &call.columns {
            Some(columns) => columns.clone(),
            None => union_columns(&mut files, &mut notices),
        };
        if columns.is_empty() {
            let shown = files[0].path.display();
            let message = match options.skip {
                Some(skip @ 1..) => format!("file \"{shown}\" has no rows after line {skip}, so it has no columns"),
                _ => format!("file \"{shown}\" is empty, so it has no columns"),
            };
            let hint = "Specify a column definition list: FROM read_csv('file') AS t(id int8, name text).";
            return Err(SqlError::new(SqlState::BAD_COPY_FILE_FORMAT, message).hint(hint));
        }
        let paths = files.iter().map(|file| file.path.as_path());
        let partitions = match (options.hive_partitioning, &call.columns) {
            (Some(true), Some(_)) => {
                return Err(SqlError::unsupported("hive_partitioning with a column definition list"));
            }
            (Some(false), _) | (None, Some(_)) => Partitions::default(),
            (_, None) => Partitions::append_columns(paths, options.all_text, &mut columns, &mut notices),
        };
        let rows_about = files.iter().map(|file| file.rows_about).sum();
        Ok(Self { call: call.clone(), options, files, partitions, columns, rows_about, notices: distinct(notices) })
    }
}

impl FileRelation for Relation {
    fn function(&self) -> &'static str {
        self.call.format.function()
    }

    fn columns(&self) -> &[(Arc<str>, Type)] {
        &self.columns
    }

    fn rows_about(&self) -> usize {
        self.rows_about
    }

    fn notices(&self) -> &[Notice] {
        &self.notices
    }

    fn open(self: Arc<Self>, columns: &[usize], _: &EvalContext<'_>) -> Result<Box<dyn FileRows>, SqlError> {
        if are_current(&self.call.names, self.files.iter().map(|file| (&file.path, file.stamp))) {
            return Ok(Box::new(rows::Rows::new(self, columns)));
        }
        let now = Self::inspect(&self.call)?;
        match now.columns == self.columns {
            true => Ok(Box::new(rows::Rows::new(Arc::new(now), columns))),
            false => Err(crate::changed()),
        }
    }
}

impl CsvFile {
    fn inspect(
        path: PathBuf,
        head_bytes: usize,
        options: &CsvOptions,
        call: &FileCall,
        notices: &mut Vec<Notice>,
    ) -> Result<Self, SqlError> {
        let (mut file, stamp) = open_file(&path)?;
        let is_compressed = is_gzip(&file);
        let length = usize::try_from(stamp.bytes)
            .ok()
            .filter(|_| !is_compressed)
            .unwrap_or(usize::MAX)
            .saturating_add(1)
            .min(head_bytes);
        let mut head = vec![0; length];
        let read = fill(&mut open_stream(&path)?, &mut head).map_err(|error| failed(&error, "read", &path, ""))?;
        head.truncate(read);
        let whole = read < length;
        let charset = Charset::of(&head, options.encoding, &path)?;
        let text = charset.text(&head);
        drop(head);
        let mut layout = Layout::find(&text, whole, options);
        let columns = layout.names.len();
        if columns > COLUMNS_MAX {
            let message = format!("file \"{}\" has {columns} columns, more than {COLUMNS_MAX}", path.display());
            return Err(SqlError::new(SqlState::TOO_MANY_COLUMNS, message));
        }
        if columns == 0 && call.columns.is_none() {
            check_empty(&path, &text, whole, &layout)?;
        }
        let mut evidence = vec![Evidence::default(); columns];
        let mut seen = sample(&text, whole, &layout, options, &mut evidence);
        let forms = match &call.columns {
            Some(given) => {
                if given.len() != columns && columns > 0 {
                    let shown = path.display();
                    let message = format!("file \"{shown}\" has {columns} columns, but {} are defined", given.len());
                    return Err(SqlError::new(SqlState::DATATYPE_MISMATCH, message));
                }
                layout.names.resize(given.len(), String::new());
                given.iter().map(|(_, ty)| Form::Given(*ty)).collect()
            }
            None if options.all_text => vec![Form::Text; columns],
            None => {
                if !whole && !is_compressed {
                    let rest = read as u64..stamp.bytes;
                    seen.total = sample_rest(&mut file, rest, &charset, &layout, options, &mut evidence)
                        .map_err(|error| failed(&error, "read", &path, ""))?;
                }
                let within = || format!("file \"{}\"", path.display());
                forms(&evidence, &layout, options, notices).map_err(|error| error.within(within))?
            }
        };
        notices.extend(assumptions(&path, &charset, &layout, &seen, call.columns.as_deref()).into_iter().map(notice));
        if call.columns.is_none() {
            notices.append(&mut layout.truncated_names);
        }
        let needs_numeric = evidence.iter().map(Evidence::needs_numeric).collect();
        let positions = (0..forms.len()).collect();
        let rows_about = stamp.bytes.saturating_mul(seen.rows) / text.len().max(1) as u64;
        let rows_about = rows_about.max(seen.rows);
        let rows_about = usize::try_from(rows_about).unwrap_or(usize::MAX).max(1);
        Ok(Self { path, stamp, charset, layout, forms, needs_numeric, positions, rows_about })
    }
}

/// For a file in which no columns were found: reports the cause, unless the file is empty.
fn check_empty(path: &Path, text: &str, whole: bool, layout: &Layout) -> Result<(), SqlError> {
    let mut rest = skip_lines(text, layout.lines_above).as_bytes();
    let (mut record, mut line) = (Record::default(), layout.lines_above + 1);
    while !rest.is_empty() {
        let taken = record.take(rest, whole, &layout.dialect).map_err(|error| error.within(|| location(path, line)))?;
        let Some(taken) = taken else { break };
        rest = &rest[taken.bytes..];
        line += taken.lines;
    }
    if whole {
        return Ok(());
    }
    let message = format!("file \"{}\" has no complete row in its first {} bytes", path.display(), text.len());
    Err(bad(message).hint("Check for an unterminated quote, or give the delimiter and a column definition list."))
}

/// Returns a notice text for each assumption made about the file.
fn assumptions(
    path: &Path,
    charset: &Charset,
    layout: &Layout,
    seen: &SampleSummary,
    given: Option<&[(Arc<str>, Type)]>,
) -> Vec<String> {
    let file = format!("file \"{}\"", path.display());
    let mut messages = Vec::new();
    if charset.is_guess {
        messages.push(format!("{file} is not UTF-8 and is read as {}", charset.encoding.name()));
    }
    if let Some(other) = layout.other_delimiter {
        let quoted = |delimiter: u8| match delimiter {
            b'\t' => "'\\t'".to_owned(),
            _ => format!("'{}'", char::from(delimiter)),
        };
        let read = match layout.dialect.delimiter {
            Some(delimiter) => format!("is split at {}", quoted(delimiter)),
            None => "is read as one column because its lines have different numbers of fields".to_owned(),
        };
        messages.push(format!("{file} {read}; delimiter => {0} splits it at {0}", quoted(other)));
    }
    if layout.may_be_one_column {
        messages.push(format!("{file} is split at ','; delimiter => ';' reads it as one column with decimal commas"));
    }
    if layout.has_row_names {
        messages.push(format!("the header of {file} lacks one field; the first column is read as row names"));
    }
    if layout.has_title {
        messages.push(format!("{file} has a title above its header, which is skipped"));
    }
    let names_match = given.is_some_and(|columns| {
        layout.header && columns.iter().zip(&layout.names).all(|((given, _), name)| given.eq_ignore_ascii_case(name))
    });
    if layout.is_guess && !names_match {
        let (taken, option) = match layout.header {
            true => ("its header", "header => false makes it a row"),
            false => ("a row", "header => true makes it the header"),
        };
        messages.push(format!("the first line of {file} is read as {taken}; {option}"));
    }
    if seen.empty > 0 {
        messages.push(format!("{file} has rows without any value; they are kept"));
    }
    if seen.headers > 0 {
        messages.push(format!("{file} repeats its header; the repetitions are kept as rows"));
    }
    if let Some(label) = &seen.total {
        messages.push(format!("the last row of {file} begins with \"{label}\" and may hold totals; it is kept"));
    }
    messages
}

/// Samples evenly spaced pieces of the rest of a file. Returns [`SampleSummary::total`] of the last usable piece.
fn sample_rest(
    file: &mut File,
    rest: Range<u64>,
    charset: &Charset,
    layout: &Layout,
    options: &CsvOptions,
    evidence: &mut Vec<Evidence>,
) -> std::io::Result<Option<String>> {
    let mut total = None;
    let inside = Layout { lines_above: 0, header: false, ..layout.clone() };
    // The last piece ends where the file does.
    let room = rest.end.saturating_sub(rest.start + PIECE_BYTES as u64);
    for piece in 0..PIECES {
        let text = charset.piece(file, rest.start + room * piece / (PIECES - 1), PIECE_BYTES)?;
        let start = line_length(text.as_bytes(), true).unwrap_or(text.len());
        // A piece may start inside a quoted field, so ignore it if many records have the wrong width.
        let mut more = evidence.clone();
        let seen = sample(&text[start..], piece + 1 == PIECES, &inside, options, &mut more);
        if seen.odd * 10 <= seen.rows {
            *evidence = more;
            total = seen.total;
        }
    }
    Ok(total)
}

/// Counts of the rows in a sample.
#[derive(Default)]
struct SampleSummary {
    rows: u64,
    /// Rows in which every field is missing.
    empty: u64,
    /// Records with the wrong number of fields.
    odd: u64,
    /// Rows that repeat the header.
    headers: u64,
    /// The label of the file's last row, if it is one that spreadsheets give to a row of totals.
    total: Option<String>,
}

/// Returns the first value of a record if it is the label of a row of totals.
fn total_label(record: &Record) -> Option<&str> {
    const LABELS: [&str; 7] = ["total", "totals", "grand total", "sum", "summe", "gesamt", "totale"];
    let first = (0..record.len()).map(|field| record.get(field).0).find(|value| !value.is_empty())?;
    let label = std::str::from_utf8(first).ok()?.trim().trim_end_matches(':');
    LABELS.iter().any(|known| label.eq_ignore_ascii_case(known)).then_some(label)
}

/// Adds the values in `text` to the evidence of their columns.
fn sample(text: &str, whole: bool, layout: &Layout, options: &CsvOptions, evidence: &mut [Evidence]) -> SampleSummary {
    let mut rest = skip_lines(text, layout.lines_above).as_bytes();
    let (mut record, mut scratch, mut seen) = (Record::default(), String::new(), SampleSummary::default());
    let mut header = layout.header;
    while !rest.is_empty() {
        // The scan reports malformed rows.
        let Ok(Some(taken)) = record.take(rest, whole, &layout.dialect) else { break };
        rest = &rest[taken.bytes..];
        if std::mem::take(&mut header) || record.is_blank() && evidence.len() > 1 {
            continue;
        }
        if !record.has_width(evidence.len()) {
            seen.odd += 1;
            continue;
        }
        seen.rows += 1;
        let is_empty = (0..record.len()).all(|field| record.is_missing(field));
        seen.empty += u64::from(is_empty);
        if whole && !is_empty && evidence.len() > 1 {
            seen.total = total_label(&record).map(str::to_owned);
        }
        let is_name = |(field, name): (usize, &String)| record.get(field).0.trim_ascii() == name.as_bytes();
        seen.headers += u64::from(layout.header && layout.names.iter().enumerate().all(is_name));
        for (column, evidence) in evidence.iter_mut().enumerate() {
            let (value, _) = record.get(column);
            let is_null = value.is_empty() || options.null.as_deref().is_some_and(|null| null.as_bytes() == value);
            if !is_null && let Ok(value) = std::str::from_utf8(value) {
                evidence.see(value, &mut scratch);
            }
        }
    }
    seen
}

/// Returns the form of each column. One column may resolve an ambiguity in another, because a file normally uses one
/// locale.
fn forms(
    evidence: &[Evidence],
    layout: &Layout,
    options: &CsvOptions,
    notices: &mut Vec<Notice>,
) -> Result<Vec<Form>, SqlError> {
    let delimiter = layout.dialect.delimiter;
    let decimals = evidence.iter().filter_map(|evidence| evidence.decimal(delimiter));
    let conventions = Conventions {
        decimal: options.decimal.map(char::from).or_else(|| unanimous(decimals)),
        decimal_is_option: options.decimal.is_some(),
        order_is_option: options.dates.is_some(),
        order: options.dates.or_else(|| unanimous(evidence.iter().filter_map(Evidence::order))),
    };
    let form = |(evidence, name): (&Evidence, &String)| -> Result<Form, SqlError> {
        let form = evidence.form(conventions, delimiter).map_err(|ambiguity| {
            let message = format!("\"{}\" in column \"{name}\" can be read {}", ambiguity.value, ambiguity.readings);
            SqlError::new(SqlState::INVALID_TEXT_REPRESENTATION, message)
                .detail("No sampled value resolves the ambiguity.")
                .hint(ambiguity.hint)
        })?;
        let assumption = evidence.assumption(form, conventions, delimiter);
        notices.extend(assumption.map(|assumption| notice(format!("column \"{name}\" {assumption}"))));
        Ok(form)
    };
    evidence.iter().zip(&layout.names).map(form).collect()
}

/// Returns the value if there is at least one and all are equal.
fn unanimous<T: PartialEq + Copy>(mut values: impl Iterator<Item = T>) -> Option<T> {
    let first = values.next()?;
    values.all(|other| other == first).then_some(first)
}

/// Returns the union of the files' columns, matched by name, and widens each file's forms to the common types.
fn union_columns(files: &mut [CsvFile], notices: &mut Vec<Notice>) -> Vec<(Arc<str>, Type)> {
    let mut columns: Vec<(Arc<str>, Type)> = Vec::new();
    for (number, file) in files.iter_mut().enumerate() {
        for (at, name) in file.layout.names.iter().enumerate() {
            let ty = file.forms[at].ty();
            let known = columns.iter().position(|(known, _)| **known == **name);
            if known.is_none() && number > 0 {
                notices.push(missing_in_some_files(name));
            }
            file.positions[at] = known.unwrap_or(columns.len());
            match known {
                Some(known) => columns[known].1 = common(columns[known].1, ty),
                None => columns.push((Arc::from(&**name), ty)),
            }
        }
    }
    for file in &*files {
        for (place, needs_numeric) in file.positions.iter().zip(&file.needs_numeric) {
            if *needs_numeric && columns[*place].1.id == TypeId::FLOAT8 {
                columns[*place].1 = Type::plain(TypeId::NUMERIC);
            }
        }
    }
    for file in &mut *files {
        for (form, place) in file.forms.iter_mut().zip(&file.positions) {
            *form = form.widened(columns[*place].1);
        }
    }
    for (at, (name, _)) in columns.iter().enumerate() {
        let lacks = |file: &CsvFile| !file.positions.contains(&at);
        let is_reported = |notice: &Notice| notice.message.contains(&format!("column \"{name}\";"));
        if files.iter().any(lacks) && !notices.iter().any(is_reported) {
            notices.push(missing_in_some_files(name));
        }
    }
    columns
}

/// Returns a type that can represent the values of both.
fn common(one: Type, other: Type) -> Type {
    const WIDENED: [[TypeId; 2]; 4] = [
        [TypeId::INT8, TypeId::NUMERIC],
        [TypeId::INT8, TypeId::FLOAT8],
        [TypeId::NUMERIC, TypeId::FLOAT8],
        [TypeId::DATE, TypeId::TIMESTAMP],
    ];
    let wider = WIDENED.iter().find(|pair| pair.contains(&one.id) && pair.contains(&other.id));
    match wider {
        _ if one == other => one,
        Some([_, wider]) => Type::plain(*wider),
        None => Type::plain(TypeId::TEXT),
    }
}

/// Truncates a value for a message.
fn excerpt(text: &str) -> &str {
    &text[..text.floor_char_boundary(EXCERPT_BYTES_MAX.min(text.len()))]
}

/// Formats `file "x", line 7`.
fn location(path: &Path, line: u64) -> String {
    format!("file \"{}\", line {line}", path.display())
}

#[cfg(test)]
mod tests;
