//! A CSV file in memory whose rows go into an existing table.
//!
//! Encoding, layout and the formats of numbers and dates are detected as for `read_csv`. The table decides the types, so
//! a text column keeps `1,50` and `007` as they are written.

use std::path::Path;

use cairn_sql_types::datetime::Civil;
use cairn_sql_types::{SqlError, SqlState};

use super::form::{Evidence, Form, Kind};
use super::layout::{DELIMITERS, Layout};
use super::record::{Record, bad, skip_lines};
use super::text::Charset;
use super::value::{Order, number, parse_datetime};
use super::{assumptions, check_empty, excerpt, forms, location, sample};
use crate::options::CsvOptions;

/// A value takes far more memory than its text, so their number has a limit of its own.
const VALUES_MAX: usize = 1_000_000;
const AMBIGUITY_HINT: &str =
    "Write dates as 2026-12-31, and numbers without thousands separators and with commas between the fields.";

/// The rows of a file.
#[derive(Debug)]
#[doc(hidden)]
pub struct CsvUpload {
    /// The table's column for each field.
    pub columns: Vec<String>,
    /// The values, in PostgreSQL's text format.
    pub rows: Vec<Vec<Option<String>>>,
    /// The assumptions that were made.
    pub notices: Vec<String>,
}

/// The name of a table's column, and the `typcategory` of its type.
type Target = (String, char);

impl CsvUpload {
    /// Reads a file whose header names columns of `table`. `name` is used in messages.
    pub fn read(name: &str, bytes: &[u8], table: &[Target]) -> Result<Self, SqlError> {
        let path = Path::new(name);
        if bytes.starts_with(b"\x1f\x8b") {
            return Err(bad(format!("file \"{name}\" is compressed")).hint("Decompress it first."));
        }
        let charset = Charset::of(bytes, None, path)?;
        let text = charset.checked_text(bytes, path)?;
        // In a file with one column, blank lines at the end would be rows.
        let text = text.trim_end_matches(['\r', '\n']);
        let (layout, targets) = match_header(path, text, table)?;
        let options = CsvOptions::default();
        let mut evidence = vec![Evidence::default(); targets.len()];
        let mut seen = sample(text, true, &layout, &options, &mut evidence);
        for (evidence, (_, category)) in evidence.iter_mut().zip(&targets) {
            if !matches!((evidence.kind(), *category), (Kind::Number, 'N') | (Kind::Date, 'D')) {
                *evidence = Evidence::default();
            }
        }
        let mut notices = Vec::new();
        let forms = forms(&evidence, &layout, &options, &mut notices).map_err(|error| error.hint(AMBIGUITY_HINT))?;
        let has_empty_rows = targets.len() > 1 && std::mem::take(&mut seen.empty) > 0;
        let skipped = has_empty_rows.then(|| format!("file \"{name}\" has rows without any value; they are skipped"));
        let notices = notices.into_iter().map(|notice| notice.message).chain(skipped);
        let notices = assumptions(path, &charset, &layout, &seen, None).into_iter().chain(notices);
        Ok(Self {
            rows: read_rows(path, text, &layout, &targets, &forms)?,
            columns: targets.into_iter().map(|(name, _)| name.clone()).collect(),
            notices: notices.map(without_option).collect(),
        })
    }
}

/// Returns the first layout in which the header names columns of the table, and these columns.
fn match_header<'a>(path: &Path, text: &str, table: &'a [Target]) -> Result<(Layout, Vec<&'a Target>), SqlError> {
    let layout_with =
        |delimiter| Layout::find(text, true, &CsvOptions { delimiter, header: Some(true), ..CsvOptions::default() });
    let column = |name: &String| {
        let mut similar = table.iter().filter(|(own, _)| own.to_lowercase() == name.to_lowercase());
        let exact = table.iter().find(|(own, _)| own == name);
        exact.or_else(|| similar.next().filter(|_| similar.next().is_none()))
    };
    let detected = layout_with(None);
    if detected.names.is_empty() {
        check_empty(path, text, true, &detected)?;
        return Err(bad(format!("file \"{}\" is empty", path.display())));
    }
    let Some(unknown) = detected.names.iter().find(|name| column(name).is_none()) else {
        let targets = detected.names.iter().filter_map(column).collect();
        return Ok((Layout { other_delimiter: None, may_be_one_column: false, ..detected }, targets));
    };
    let matching = DELIMITERS.into_iter().map(|delimiter| layout_with(Some(delimiter))).find_map(|layout| {
        let targets: Vec<_> = layout.names.iter().map(column).collect::<Option<_>>()?;
        (!targets.is_empty()).then_some((layout, targets))
    });
    matching.ok_or_else(|| {
        let message = format!("column \"{}\" does not exist", excerpt(unknown));
        let hint = "The first line must name the columns, and each row must have as many fields.";
        SqlError::new(SqlState::UNDEFINED_COLUMN, message).hint(hint)
    })
}

fn read_rows(
    path: &Path,
    text: &str,
    layout: &Layout,
    targets: &[&Target],
    forms: &[Form],
) -> Result<Vec<Vec<Option<String>>>, SqlError> {
    let (mut rest, mut line) = (skip_lines(text, layout.lines_above).as_bytes(), layout.lines_above + 1);
    let (mut record, mut rows, mut is_header, width) = (Record::default(), Vec::new(), true, targets.len());
    while !rest.is_empty() {
        let at = line;
        let malformed = |problem: &str| bad(format!("{}: {problem}", location(path, at)));
        let taken = record.take(rest, true, &layout.dialect).map_err(|error| malformed(&error.fields().message))?;
        let taken = taken.ok_or_else(|| malformed("the row is incomplete"))?;
        (rest, line) = (&rest[taken.bytes..], line + taken.lines);
        // Spreadsheets also save the unused rows of a sheet, as delimiters alone.
        let is_empty = record.is_blank() || (0..record.len()).all(|field| record.is_missing(field));
        if std::mem::take(&mut is_header) || is_empty && width > 1 {
            continue;
        }
        if !record.has_width(width) {
            return Err(malformed(&format!("expected {width} fields, but the line has {}", record.len())));
        }
        if (rows.len() + 1) * width > VALUES_MAX {
            let message = format!("file \"{}\" has more than {VALUES_MAX} values", path.display());
            return Err(SqlError::new(SqlState::PROGRAM_LIMIT_EXCEEDED, message).hint("Load it with COPY."));
        }
        let value = |field: usize| {
            let (bytes, is_quoted) = record.get(field);
            // A quoted empty field is an empty string in a text column, and NULL in any other.
            let is_null = bytes.is_empty() && !(is_quoted && targets[field].1 == 'S');
            (!is_null).then(|| standard_text(&String::from_utf8_lossy(bytes), forms[field]))
        };
        rows.push((0..width).map(value).collect());
    }
    Ok(rows)
}

/// Rewrites a localized number or date in PostgreSQL's syntax.
fn standard_text(text: &str, form: Form) -> String {
    let mut digits = String::new();
    let rewritten = match form {
        Form::Int8(Some(decimal)) | Form::Numeric(decimal) | Form::Float8(decimal) => {
            number(text, decimal, &mut digits).map(|_| digits)
        }
        Form::Date(order) | Form::Timestamp(order) | Form::Timestamptz(order) if order != Order::Ymd => {
            parse_datetime(text, order).map(|datetime| {
                let Civil { year, month, day } = Civil::from_days(datetime.days);
                let time = text.trim().split_once(['T', ' ']).map(|(_, time)| format!(" {time}"));
                format!("{year:04}-{month:02}-{day:02}{}", time.unwrap_or_default())
            })
        }
        _ => None,
    };
    rewritten.unwrap_or_else(|| text.to_owned())
}

/// Removes the advice about an option of `read_csv` from the end of a notice.
fn without_option(mut notice: String) -> String {
    if let Some(end) = notice.rfind(" => ").and_then(|option| notice[..option].rfind("; ")) {
        notice.truncate(end);
    }
    notice
}
