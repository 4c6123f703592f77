//! Text to records: fields between separators, some of them in quotes.

use cairn_sql_types::{SqlError, SqlState};

/// What separates and surrounds fields.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) struct Dialect {
    /// `None`: a line is one field.
    pub(super) delimiter: Option<u8>,
    pub(super) quote: Option<u8>,
    /// What makes a quote within quotes stand for itself, besides another quote.
    pub(super) escape: Option<u8>,
    /// A blank follows every separator and is no part of the field.
    pub(super) spaced: bool,
}

impl Dialect {
    /// The number of leading spaces that only pad a field: none if the space is the delimiter.
    fn padding(&self, bytes: &[u8]) -> usize {
        bytes.iter().take_while(|byte| **byte == b' ' && self.delimiter != Some(b' ')).count()
    }
}

/// One record; filled again and again.
#[derive(Clone, Debug, Default)]
pub(super) struct Record {
    text: Vec<u8>,
    /// Where each field ends in `text`, and whether it stood in quotes.
    fields: Vec<(usize, bool)>,
}

/// How much of the text a record has taken.
#[derive(Clone, Copy, Debug)]
pub(super) struct Taken {
    pub(super) bytes: usize,
    pub(super) lines: u64,
}

impl Record {
    pub(super) fn len(&self) -> usize {
        self.fields.len()
    }

    /// A field's bytes, and whether it stood in quotes.
    pub(super) fn get(&self, field: usize) -> (&[u8], bool) {
        let start = field.checked_sub(1).map_or(0, |before| self.fields[before].0);
        let (end, quoted) = self.fields[field];
        (&self.text[start..end], quoted)
    }

    /// Is the field empty, so that it is NULL?
    pub(super) fn is_missing(&self, field: usize) -> bool {
        let (text, quoted) = self.get(field);
        text.is_empty() && !quoted
    }

    /// Has it so many fields? A separator at the end of a line is no field.
    pub(super) fn has_width(&self, width: usize) -> bool {
        self.len() >= width && (width..self.len()).all(|field| self.is_missing(field))
    }

    /// An empty line?
    pub(super) fn is_blank(&self) -> bool {
        self.fields.len() == 1 && !self.fields[0].1 && self.text.iter().all(u8::is_ascii_whitespace)
    }

    /// Takes the record at the beginning of `bytes`. `None`: its end is still to come, if this is not the `last` of the text.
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

    /// The rest of a field in quotes; where it ends.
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
                // A quote that is doubled, or behind an escape, is one.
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

/// Lines that end within.
fn line_ends(bytes: &[u8]) -> u64 {
    let mut ends = 0;
    for (at, byte) in bytes.iter().enumerate() {
        ends += u64::from(*byte == b'\n' || *byte == b'\r' && bytes.get(at + 1) != Some(&b'\n'));
    }
    ends
}

/// Bytes of the first line, its end included; `None`: the end is still to come.
pub(super) fn line_length(bytes: &[u8], last: bool) -> Option<usize> {
    match bytes.iter().position(|byte| matches!(byte, b'\n' | b'\r')) {
        Some(end) if bytes[end] == b'\r' && bytes.get(end + 1) == Some(&b'\n') => Some(end + 2),
        Some(end) if bytes[end] == b'\r' && end + 1 == bytes.len() && !last => None,
        Some(end) => Some(end + 1),
        None => last.then_some(bytes.len()),
    }
}

/// The text after the first `count` lines.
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
            // Cut anywhere before its end, it has to wait for more, or it is the same.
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
