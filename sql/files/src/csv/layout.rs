//! Layout detection: the delimiter, any title lines, the header and the column names.
//!
//! Each common delimiter is tried on the start of the file. The best one splits the most lines into the same number of
//! fields. Leading lines with another number of fields may be a title.

use std::collections::BTreeMap;

use cairn_sql_parser::Notice;

use super::header::Header;
use super::record::{Dialect, Record, skip_lines};
use super::value::number;
use crate::column_names::identifiers;
use crate::options::CsvOptions;

/// The candidate delimiters.
pub(super) const DELIMITERS: [u8; 4] = [b',', b';', b'\t', b'|'];
/// The number of records examined for each candidate.
const RECORDS: usize = 1000;
/// The maximum number of columns, as for a table.
pub(super) const COLUMNS_MAX: usize = 1600;
/// The longest title, in lines.
const TITLE_LINES_MAX: usize = 30;

/// The detected layout of a file.
#[derive(Clone, Debug)]
pub(super) struct Layout {
    pub(super) dialect: Dialect,
    /// Another delimiter that may be the right one.
    pub(super) other_delimiter: Option<u8>,
    /// The number of lines before the header, or before the first row if there is no header.
    pub(super) lines_above: u64,
    /// Whether those lines include a title.
    pub(super) has_title: bool,
    pub(super) header: bool,
    /// `header` may be wrong.
    pub(super) is_guess: bool,
    /// The comma may be a decimal comma in a single column, as in `1,50` below `Amount, EUR`.
    pub(super) may_be_one_column: bool,
    /// The header has no field for the first column.
    pub(super) has_row_names: bool,
    /// One name for each column.
    pub(super) names: Vec<String>,
    pub(super) truncated_names: Vec<Notice>,
}

/// A sampled record. Each field has a flag for quoting, because a quoted empty field is not missing.
pub(super) struct Line {
    /// The number of lines before it.
    above: u64,
    pub(super) fields: Vec<(String, bool)>,
}

impl Line {
    fn has(&self, field: usize) -> bool {
        self.fields.get(field).is_some_and(|(text, quoted)| *quoted || !text.trim().is_empty())
    }

    /// Returns the field's text, unless it is blank.
    pub(super) fn text(&self, field: usize) -> Option<&str> {
        self.fields.get(field).map(|(text, _)| text.as_str()).filter(|text| !text.trim().is_empty())
    }

    /// Returns the number of fields that are not missing.
    pub(super) fn filled(&self) -> usize {
        (0..self.fields.len()).filter(|field| self.has(*field)).count()
    }

    /// Returns the number of fields, ignoring an empty one after a trailing delimiter.
    fn width_without_last(&self) -> usize {
        self.fields.len() - usize::from(self.fields.len() > 1 && !self.has(self.fields.len() - 1))
    }
}

/// The layout that one delimiter yields, and how well it fits.
struct Candidate {
    layout: Layout,
    score: f64,
    /// The share of the lines that have the usual number of fields; 0 if the first lines do not.
    share: f64,
    /// See [`stray_delimiters`].
    stray: usize,
    /// The delimiter occurs in the first line.
    splits_first: bool,
}

impl Layout {
    /// Detects the layout of a file that starts with `text`. `whole` means that `text` is the entire file.
    pub(super) fn find(text: &str, whole: bool, options: &CsvOptions) -> Self {
        let mut above = options.skip.unwrap_or(0);
        let mut rest = skip_lines(text, above);
        let mut delimiter = options.delimiter;
        // Excel reads and writes `sep=;` as the first line.
        if let Some([b's' | b'S', b'e' | b'E', b'p' | b'P', b'=', separator, b'\r' | b'\n', ..]) =
            rest.as_bytes().get(..7.min(rest.len()))
        {
            delimiter = delimiter.or(Some(*separator));
            rest = skip_lines(rest, 1);
            above += 1;
        }
        let quote = options.quote.unwrap_or(Some(b'"'));
        let dialect = |delimiter| Dialect { delimiter, quote, escape: options.escape, spaced: false };
        let judge = |delimiter| Self::judge(&lines(rest, whole, &dialect(delimiter)), dialect(delimiter), options);
        let mut found = match delimiter {
            Some(_) => judge(delimiter).map_or_else(|| Self::empty(dialect(delimiter)), |found| found.layout),
            None => Self::detect(judge).unwrap_or_else(|| Self::empty(dialect(None))),
        };
        found.lines_above += above;
        found
    }

    /// Tries each delimiter with `judge` and chooses one.
    fn detect(judge: impl Fn(Option<u8>) -> Option<Candidate>) -> Option<Self> {
        let candidates = DELIMITERS.iter().filter_map(|delimiter| judge(Some(*delimiter)));
        let (mut fitting, poor): (Vec<_>, Vec<_>) =
            candidates.filter(|one| one.layout.names.len() > 1).partition(|one| one.score >= 0.5);
        fitting.sort_by(|one, other| other.score.total_cmp(&one.score));
        let Some(best) = fitting.first() else {
            // One column: the delimiters are part of its values. If even that fails, spaces may separate quoted fields.
            let mut found = judge(None).or_else(|| judge(Some(b' ')))?.layout;
            found.other_delimiter =
                poor.iter().find(|one| one.splits_first).and_then(|one| one.layout.dialect.delimiter);
            return Some(found);
        };
        // Among delimiters that split the lines about as evenly, the field count and the header prove nothing.
        let (share, above) = (best.share, best.layout.lines_above);
        let mut others = fitting.split_off(1);
        others.retain(|one| one.share > 0.0 && one.share >= share - 0.1 && one.layout.lines_above <= above);
        fitting.append(&mut others);
        fitting.sort_by_key(|one| (one.layout.lines_above, one.stray));
        let mut layouts = fitting.into_iter().map(|one| one.layout);
        let mut found = layouts.next()?;
        let rival = layouts.next().filter(|rival| rival.lines_above == found.lines_above);
        found.other_delimiter = rival.and_then(|rival| rival.dialect.delimiter);
        Some(found)
    }

    fn empty(dialect: Dialect) -> Self {
        Self {
            dialect,
            other_delimiter: None,
            lines_above: 0,
            has_title: false,
            header: false,
            is_guess: false,
            may_be_one_column: false,
            has_row_names: false,
            names: Vec::new(),
            truncated_names: Vec::new(),
        }
    }

    /// Determines the layout under one delimiter, and scores it.
    fn judge(lines: &[Line], dialect: Dialect, options: &CsvOptions) -> Option<Candidate> {
        let filled: Vec<&Line> = lines.iter().filter(|line| line.filled() > 0).collect();
        let width = usual_width(&filled)?;
        if width > COLUMNS_MAX {
            // The caller rejects the file, so the rest of the layout does not matter.
            let layout = Self { names: vec![String::new(); width], ..Self::empty(dialect) };
            return Some(Candidate { layout, score: 1.0, share: 0.0, stray: 0, splits_first: true });
        }
        let null = options.null.as_deref();
        let fits = |line: &Line| line.fields.len() == width || line.width_without_last() == width;
        let unlike = filled.iter().position(|line| fits(line))?;
        let has_row_names = options.header != Some(false) && has_row_names(&filled, width, null);
        let mut first = if has_row_names { 0 } else { unlike };
        if options.header != Some(false) && !has_row_names {
            first += padded_titles(&filled[first..], width, null);
        }
        let mut header = match options.header {
            _ if has_row_names => Header::Yes,
            Some(true) => Header::Yes,
            Some(false) => Header::No,
            None => Header::detect(&filled[first..], width, null),
        };
        let mut penalty = 0.0;
        if unlike > 0
            && !has_row_names
            && !(unlike <= TITLE_LINES_MAX && is_title(&filled[..first], &filled[first..], header))
        {
            // The leading lines are malformed rows, or the delimiter is wrong.
            penalty = if filled[..unlike].iter().all(|line| line.fields.len() == 1) { 1.0 } else { 0.2 };
            first = 0;
            header = if options.header == Some(true) { Header::Yes } else { Header::No };
        }
        let rows = &filled[first..];
        let fitting = rows.iter().filter(|line| fits(line)).count() + usize::from(has_row_names);
        let share = fitting as f64 / rows.len() as f64;
        let sure = if header.has_evidence() { 0.2 } else { 0.0 };
        let score = share + sure + width.min(20) as f64 / 100.0 - penalty;
        let (names, truncated_names) = names(header.is_header().then(|| rows[0]), usize::from(has_row_names), width);
        let layout = Self {
            dialect: Dialect { spaced: is_spaced(rows), ..dialect },
            other_delimiter: None,
            lines_above: rows[0].above,
            has_title: first > 0,
            header: header.is_header(),
            is_guess: options.header.is_none() && header != Header::Yes,
            may_be_one_column: options.delimiter.is_none() && dialect.delimiter == Some(b',') && is_one_column(rows),
            has_row_names,
            names,
            truncated_names,
        };
        let share = if penalty > 0.0 { 0.0 } else { share };
        Some(Candidate { layout, score, share, stray: stray_delimiters(rows), splits_first: rows[0].fields.len() > 1 })
    }
}

fn lines(text: &str, whole: bool, dialect: &Dialect) -> Vec<Line> {
    let (mut rest, mut above, mut lines, mut record) = (text.as_bytes(), 0, Vec::new(), Record::default());
    while !rest.is_empty() && lines.len() < RECORDS {
        // The scan reports malformed lines.
        let Ok(Some(taken)) = record.take(rest, whole, dialect) else { break };
        let field = |at| {
            let (text, quoted) = record.get(at);
            (String::from_utf8_lossy(text).into_owned(), quoted)
        };
        lines.push(Line { above, fields: (0..record.len()).map(field).collect() });
        above += taken.lines;
        rest = &rest[taken.bytes..];
    }
    lines
}

/// Returns the most common number of fields, ignoring a trailing delimiter that all such lines have.
fn usual_width(lines: &[&Line]) -> Option<usize> {
    let mut counts: BTreeMap<usize, usize> = BTreeMap::new();
    lines.iter().for_each(|line| *counts.entry(line.fields.len()).or_default() += 1);
    let (width, _) = counts.into_iter().max_by_key(|(width, count)| (*count, *width))?;
    let mut usual = lines.iter().filter(|line| line.fields.len() == width);
    let narrower = width > 2 && usual.all(|line| !line.has(width - 1));
    Some(if narrower { width - 1 } else { width })
}

/// Counts the lines above the header that a spreadsheet padded with delimiters: titles, or names of column groups.
fn padded_titles(lines: &[&Line], width: usize, null: Option<&str>) -> usize {
    let count = lines.iter().take(TITLE_LINES_MAX).take_while(|line| line.filled() < width).count();
    let (titles, rest) = lines.split_at(count);
    if count == 0 || rest.first().is_none_or(|line| line.filled() < width) {
        return 0;
    }
    let below = Header::detect(rest, width, null);
    let groups = titles.iter().filter(|line| line.filled() > 1 || !line.has(0)).count();
    let is_title = match groups {
        0 => below.has_evidence() || below == Header::Perhaps && width > 2,
        1 => below.has_evidence() && !Header::detect(lines, width, null).has_evidence(),
        _ => false,
    };
    if is_title { count } else { 0 }
}

/// Returns whether leading lines with another number of fields are a title. A title requires a header below it.
fn is_title(lines: &[&Line], rows: &[&Line], header: Header) -> bool {
    let parted = lines.last().zip(rows.first()).is_some_and(|(last, first)| first.above > last.above + 1);
    // `Doe, John` below `name` is one field.
    let is_prose = |line: &&Line| line.fields.iter().skip(1).all(|(text, _)| text.starts_with(' '));
    match header {
        Header::Yes | Header::Likely => true,
        Header::Perhaps => lines.iter().all(|line| line.fields.len() == 1) && (parted || !rows.iter().all(is_prose)),
        Header::No => false,
    }
}

/// Returns whether a space follows every delimiter.
fn is_spaced(rows: &[&Line]) -> bool {
    let values = || {
        rows.iter().flat_map(|line| line.fields.iter().skip(1)).filter(|(text, quoted)| !*quoted && !text.is_empty())
    };
    values().next().is_some() && values().all(|(text, _)| text.starts_with(' '))
}

/// Returns whether the file is from R's `write.table`: each row starts with a quoted row name that has no header field.
fn has_row_names(lines: &[&Line], width: usize, null: Option<&str>) -> bool {
    let Some((first, rows)) = lines.split_first() else { return false };
    let is_candidate = first.fields.len() + 1 == width
        && first.fields.iter().all(|(_, quoted)| *quoted)
        && rows.iter().all(|line| line.fields.len() == width && line.fields[0].1);
    // The first line may also be a title above a header.
    is_candidate
        && match Header::detect(rows, width, null) {
            Header::Yes => false,
            Header::Likely | Header::Perhaps => width > 2,
            Header::No => true,
        }
}

/// Returns whether the first line has a space after its only comma, and every other line is digits, a comma and digits.
fn is_one_column(lines: &[&Line]) -> bool {
    let is_digits = |text: &str| !text.is_empty() && text.bytes().all(|byte| byte.is_ascii_digit());
    let is_number = |line: &&Line| match &line.fields[..] {
        [(whole, false), (fraction, false)] => is_digits(whole.trim_start_matches('-')) && is_digits(fraction),
        _ => false,
    };
    let [first, rows @ ..] = lines else { return false };
    let is_prose = matches!(&first.fields[..], [_, (text, false)] if text.starts_with(' '));
    is_prose && !rows.is_empty() && rows.iter().all(is_number)
}

/// Counts the other delimiters in unquoted fields, except those in a number or followed by a space, as in prose.
fn stray_delimiters(rows: &[&Line]) -> usize {
    let mut scratch = String::new();
    let fields = rows.iter().flat_map(|line| &line.fields).filter(|(_, quoted)| !*quoted);
    let count = |(text, _): &(String, bool)| {
        let bytes = text.as_bytes();
        let is_stray = |at: &usize| DELIMITERS.contains(&bytes[*at]) && bytes.get(at + 1) != Some(&b' ');
        match (0..bytes.len()).filter(is_stray).count() {
            0 => 0,
            _ if [',', '.'].iter().any(|decimal| number(text, *decimal, &mut scratch).is_some()) => 0,
            stray => stray,
        }
    };
    fields.map(count).sum()
}

/// Returns the column names, and notices for those that were truncated. `unnamed` leading columns have no header field.
fn names(header: Option<&Line>, unnamed: usize, width: usize) -> (Vec<String>, Vec<Notice>) {
    identifiers((0..width).map(|column| match header.and_then(|line| line.fields.get(column.checked_sub(unnamed)?)) {
        Some((name, true)) => name.as_str(),
        Some((name, false)) => name.trim(),
        None => "",
    }))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn found(text: &str) -> (Option<char>, u64, bool, String) {
        let found = Layout::find(text, true, &CsvOptions::default());
        (found.dialect.delimiter.map(char::from), found.lines_above, found.header, found.names.join("|"))
    }

    #[test]
    fn common_layouts_are_detected() {
        for (text, delimiter, above, header, names) in [
            ("id,name\n1,a\n2,b\n", Some(','), 0, true, "id|name"),
            ("id;price\n1;1,50\n2;2,50\n", Some(';'), 0, true, "id|price"),
            ("id\tname\n1\ta\n", Some('\t'), 0, true, "id|name"),
            ("id|name\n1|a\n", Some('|'), 0, true, "id|name"),
            ("1,a\n2,b\n", Some(','), 0, false, "column1|column2"),
            ("Report of 2026\n\nid,n\n1,2\n3,4\n", Some(','), 2, true, "id|n"),
            ("Customers\nname,city\nAnna,Rome\n", Some(','), 1, true, "name|city"),
            ("name\nDoe, John\nRoe, Jane\n", None, 0, true, "name"),
            ("People,,\n,,\nname,city,note\nAnna,Rome,x\n", Some(','), 2, true, "name|city|note"),
            ("Who,,Values\nid,name,n\n1,Anna,2\n", Some(','), 1, true, "id|name|n"),
            ("id,,n\n1,Anna,2\n", Some(','), 0, true, "id|column2|n"),
            ("name, city\nAnna, Rome\n", Some(','), 0, true, "name|city"),
            ("name,city,\nAnna,Rome,\n", Some(','), 0, true, "name|city"),
            ("Report;;\n;;\nid;n;m\n1;2;3\n", Some(';'), 2, true, "id|n|m"),
            ("sep=;\nid;n\n1;2\n", Some(';'), 1, true, "id|n"),
            ("country,2020,2021\nDE,1.5,2\nFR,2.5,3\n", Some(','), 0, true, "country|2020|2021"),
            ("a,a,,a_1\n1,2,3,4\n", Some(','), 0, true, "a|a_2|column3|a_1"),
            ("x\n3,14\n2,71\n", None, 0, true, "x"),
            ("name\nAnna\nBerta\n", None, 0, true, "name"),
            ("city\nBerlin, Mitte\nParis\nRome\n", None, 0, true, "city"),
            ("a,b\n1,2,\n3,4,\n", Some(','), 0, true, "a|b"),
            ("id,n\n1,2\n3\n4,5\n", Some(','), 0, true, "id|n"),
            ("DE,a\nFR,b\nDE,c\n", Some(','), 0, false, "column1|column2"),
        ] {
            assert_eq!(found(text), (delimiter, above, header, names.to_owned()), "{text:?}");
        }
    }
}
