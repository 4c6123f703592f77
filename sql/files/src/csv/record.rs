//! Splitting of CSV text into records and fields.

use cairn_sql_types::{SqlError, SqlState};

/// The delimiter and quoting rules of a file.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) struct Dialect {
    /// `None` means that each line is one field.
    pub(super) delimiter: Option<u8>,
    pub(super) quote: Option<u8>,
    /// The character that escapes a quote inside a quoted field. A doubled quote is always accepted.
    pub(super) escape: Option<u8>,
    /// Whether the spaces after a delimiter are padding and not part of the field.
    pub(super) spaced: bool,
}

impl Dialect {
    /// Returns the number of leading spaces that only pad a field: none if the space is the delimiter.
    fn padding(&self, bytes: &[u8]) -> usize {
        bytes.iter().take_while(|byte| **byte == b' ' && self.delimiter != Some(b' ')).count()
    }
}

/// A reusable buffer for one record.
#[derive(Clone, Debug, Default)]
pub(super) struct Record {
    text: Vec<u8>,
    /// The end of each field in `text`, and whether it was quoted.
    fields: Vec<(usize, bool)>,
}

/// The amount of input that a record consumed.
#[derive(Clone, Copy, Debug)]
pub(super) struct Taken {
    pub(super) bytes: usize,
    pub(super) lines: u64,
}

impl Record {
    pub(super) fn len(&self) -> usize {
        self.fields.len()
    }

    /// Returns a field's bytes, and whether it was quoted.
    pub(super) fn get(&self, field: usize) -> (&[u8], bool) {
        let start = field.checked_sub(1).map_or(0, |before| self.fields[before].0);
        let (end, quoted) = self.fields[field];
        (&self.text[start..end], quoted)
    }

    /// Returns whether the field is empty and unquoted.
    pub(super) fn is_missing(&self, field: usize) -> bool {
        let (text, quoted) = self.get(field);
        text.is_empty() && !quoted
    }

    /// Returns whether the record has `width` fields, ignoring trailing delimiters.
    pub(super) fn has_width(&self, width: usize) -> bool {
        self.len() >= width && (width..self.len()).all(|field| self.is_missing(field))
    }

    /// Returns whether the record is a blank line.
    pub(super) fn is_blank(&self) -> bool {
        self.fields.len() == 1 && !self.fields[0].1 && self.text.iter().all(u8::is_ascii_whitespace)
    }

    /// Reads the record at the start of `bytes`. Returns `None` if it is incomplete. `last` means that no more input
    /// will follow.
    pub(super) fn take(&mut self, bytes: &[u8], last: bool, dialect: &Dialect) -> Result<Option<Taken>, SqlError> {
        self.text.clear();
        self.fields.clear();
        let (mut at, mut lines) = (0, 0);
        loop {
            let blanks = dialect.padding(&bytes[at..]);
            let quoted = dialect.quote.is_some() && bytes.get(at + blanks).copied() == dialect.quote;
            if quoted {
                let Some(end) = self.quoted(bytes, at + blanks + 1, last, dialect)? else { return Ok(None) };
                lines += line_ends(&bytes[at..end]);
                at = end;
            } else {
                at += if dialect.spaced { blanks } else { 0 };
                let plain = |byte: &u8| !matches!(byte, b'\n' | b'\r') && Some(*byte) != dialect.delimiter;
                let length = bytes[at..].iter().position(|byte| !plain(byte)).unwrap_or(bytes.len() - at);
                self.text.extend_from_slice(&bytes[at..at + length]);
                at += length;
            }
            self.fields.push((self.text.len(), quoted));
            let end = match (bytes.get(at), bytes.get(at + 1)) {
                (None, _) | (Some(b'\r'), None) if !last => return Ok(None),
                (None, _) => at,
                (Some(b'\r'), Some(b'\n')) => at + 2,
                (Some(b'\r' | b'\n'), _) => at + 1,
                _ => {
                    at += 1;
                    continue;
                }
            };
            return Ok(Some(Taken { bytes: end, lines: lines + 1 }));
        }
    }

    /// Reads a quoted field after its opening quote, and returns the offset of its end.
    fn quoted(
        &mut self,
        bytes: &[u8],
        mut at: usize,
        last: bool,
        dialect: &Dialect,
    ) -> Result<Option<usize>, SqlError> {
        let special = |byte: &u8| Some(*byte) == dialect.quote || Some(*byte) == dialect.escape;
        let more = || match last {
            true => Err(bad("unterminated CSV quoted field")),
            false => Ok(None),
        };
        loop {
            let Some(length) = bytes[at..].iter().position(special) else { return more() };
            self.text.extend_from_slice(&bytes[at..at + length]);
            at += length;
            let next = bytes.get(at + 1).copied();
            if next.is_none() && !last {
                return Ok(None);
            }
            let is_quote = Some(bytes[at]) == dialect.quote;
            match next {
                // A doubled quote, or the byte after an escape character, is literal.
                Some(byte) if !is_quote || Some(byte) == dialect.quote => {
                    self.text.push(byte);
                    at += 2;
                }
                None if !is_quote => return more(),
                _ => break,
            }
        }
        at += 1;
        at += dialect.padding(&bytes[at..]);
        match bytes.get(at) {
            Some(byte) if !matches!(byte, b'\n' | b'\r') && Some(*byte) != dialect.delimiter => {
                let hint = "Double any quote character inside a quoted field.";
                Err(bad(format!("unexpected text after the closing quote of field {}", self.fields.len() + 1))
                    .hint(hint))
            }
            _ => Ok(Some(at)),
        }
    }
}

/// Counts the line endings in `bytes`.
fn line_ends(bytes: &[u8]) -> u64 {
    let mut ends = 0;
    for (at, byte) in bytes.iter().enumerate() {
        ends += u64::from(*byte == b'\n' || *byte == b'\r' && bytes.get(at + 1) != Some(&b'\n'));
    }
    ends
}

/// Returns the length of the first line, including its line ending, or `None` if it is incomplete.
pub(super) fn line_length(bytes: &[u8], last: bool) -> Option<usize> {
    match bytes.iter().position(|byte| matches!(byte, b'\n' | b'\r')) {
        Some(end) if bytes[end] == b'\r' && bytes.get(end + 1) == Some(&b'\n') => Some(end + 2),
        Some(end) if bytes[end] == b'\r' && end + 1 == bytes.len() && !last => None,
        Some(end) => Some(end + 1),
        None => last.then_some(bytes.len()),
    }
}

/// Returns the text after the first `count` lines.
pub(super) fn skip_lines(mut text: &str, count: u64) -> &str {
    for _ in 0..count {
        if text.is_empty() {
            break;
        }
        text = &text[line_length(text.as_bytes(), true).unwrap_or(text.len())..];
    }
    text
}

pub(super) fn bad(message: impl Into<String>) -> SqlError {
    SqlError::new(SqlState::BAD_COPY_FILE_FORMAT, message)
}

#[cfg(test)]
mod tests {
    use super::*;

    const CSV: Dialect = Dialect { delimiter: Some(b','), quote: Some(b'"'), escape: None, spaced: false };

    fn records(text: &str, dialect: &Dialect) -> Vec<Vec<String>> {
        let (mut rest, mut records, mut record) = (text.as_bytes(), Vec::new(), Record::default());
        while !rest.is_empty() {
            let taken = record.take(rest, true, dialect).unwrap().unwrap();
            // Every proper prefix must be reported as incomplete.
            for cut in 0..taken.bytes {
                assert!(record.clone().take(&rest[..cut], false, dialect).unwrap().is_none(), "{text:?} {cut}");
            }
            let field = |at| String::from_utf8(record.get(at).0.to_vec()).unwrap();
            records.push((0..record.len()).map(field).collect());
            rest = &rest[taken.bytes..];
        }
        records
    }

    #[test]
    fn both_line_endings_end_a_record() {
        let expected = vec![vec!["a", "b"], vec!["1", ""]];
        for end in ["\n", "\r\n"] {
            assert_eq!(records(&format!("a,b{end}1,{end}"), &CSV), expected);
        }
    }

    #[test]
    fn quotes_hold_separators_line_ends_and_quotes() {
        assert_eq!(records("\"a,\r\nb\" , \"say \"\"hi\"\"\"\n", &CSV), [["a,\r\nb", "say \"hi\""]]);
        assert_eq!(records("5\" pipe,x\n", &CSV), [["5\" pipe", "x"]]);
        let spaced = Dialect { spaced: true, ..CSV };
        assert_eq!(records("a, b c, \n", &spaced), [["a", "b c", ""]]);
        let escaped = Dialect { escape: Some(b'\\'), ..CSV };
        assert_eq!(records("\"a\\\"b\\\\\",c\n", &escaped), [["a\"b\\", "c"]]);
    }

    #[test]
    fn malformed_records_are_reported() {
        let fault = |text: &str| Record::default().take(text.as_bytes(), true, &CSV).unwrap_err().to_string();
        assert_eq!(fault("\"a"), "22P04: unterminated CSV quoted field");
        assert_eq!(fault("1,\"a\"b"), "22P04: unexpected text after the closing quote of field 2");
    }
}
