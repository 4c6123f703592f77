//! An incremental reader of COPY's text and CSV formats. The input may be split at any byte. See "File Formats" in
//! PostgreSQL's documentation of COPY.

use std::borrow::Cow;
use std::ops::Range;

use cairn_sql_parser::utility::CopyFormat;
use cairn_sql_types::io::utf8;
use cairn_sql_types::{SqlError, SqlState};

/// The maximum length of a line, as in PostgreSQL.
const LINE_BYTES_MAX: usize = 1 << 30;

/// Splits COPY input into lines and fields.
#[derive(Debug)]
pub struct LineReader {
    format: CopyFormat,
    /// The start of an incomplete character, if the input is not UTF-8.
    raw: Vec<u8>,
    /// An encoding error in the input that follows `buffer`.
    failed: Option<SqlError>,
    buffer: Vec<u8>,
    /// The number of bytes of `buffer` already returned.
    consumed: usize,
    /// The number of bytes after `consumed` that contain no line ending. The search resumes there.
    searched: usize,
    /// Whether `searched` is inside a quoted CSV field.
    quoted: bool,
    /// Whether `\.` was read. Later input is ignored.
    ended: bool,
    /// The line ending of the first line, which all others must match.
    ending: Option<Ending>,
    /// The number of line endings inside quotes, up to `searched`.
    quoted_lines: u64,
    line: u64,
    /// The range in `buffer` of the last line returned.
    last: Range<usize>,
}

/// A style of line ending.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Ending {
    Newline,
    Return,
    Both,
}

/// One field of a row; `None` is NULL.
pub type Field = Option<String>;

/// A field that borrows from its line unless it has quotes or escapes.
type LineField<'l> = Option<Cow<'l, str>>;

/// The length of a complete line without and with its line ending.
type LineLengths = (usize, usize);

impl LineReader {
    /// Creates a reader with no input.
    pub fn new(format: CopyFormat) -> Self {
        Self {
            format,
            raw: Vec::new(),
            failed: None,
            buffer: Vec::new(),
            consumed: 0,
            searched: 0,
            quoted: false,
            ended: false,
            ending: None,
            quoted_lines: 0,
            line: 0,
            last: 0..0,
        }
    }

    /// Appends input.
    pub fn push(&mut self, bytes: &[u8]) {
        if self.consumed > 0 {
            self.buffer.drain(..self.consumed);
            self.consumed = 0;
        }
        // Convert to UTF-8 first: in other encodings, a multibyte character may contain a backslash or newline byte.
        let Some(encoding) = self.format.encoding.filter(|encoding| !encoding.is_plain()) else {
            self.buffer.extend_from_slice(bytes);
            return;
        };
        if self.failed.is_some() {
            return;
        }
        self.raw.extend_from_slice(bytes);
        let mut text = String::with_capacity(self.raw.len());
        match encoding.decode_part(&self.raw, &mut text) {
            Ok(read) => drop(self.raw.drain(..read)),
            Err(error) => self.failed = Some(error),
        }
        self.buffer.extend_from_slice(text.as_bytes());
    }

    /// Returns the encoding error, if any, in the input after the decoded text.
    fn failure(&mut self, last: bool) -> Option<SqlError> {
        let cut = || self.format.encoding.filter(|_| last && !self.raw.is_empty()).map(|own| own.invalid(&self.raw));
        self.failed.clone().or_else(cut)
    }

    /// Returns the next row, or `None` if no complete line is buffered. `last` means that no more input will follow.
    /// Fails with 22P04 for a malformed line and 22021 for invalid encoding.
    pub fn next(&mut self, last: bool) -> Result<Option<Vec<Field>>, SqlError> {
        if self.next_line(last)?.is_none() {
            return Ok(None);
        }
        let mut fields = Vec::new();
        Self::split(&self.buffer[self.last.clone()], &self.format, &mut fields)?;
        Ok(Some(fields.into_iter().map(|field| field.map(Cow::into_owned)).collect()))
    }

    /// Replaces `fields` with those of a line that [`Self::next_line`] has returned.
    #[doc(hidden)]
    pub fn split<'l>(line: &'l [u8], format: &CopyFormat, fields: &mut Vec<LineField<'l>>) -> Result<(), SqlError> {
        fields.clear();
        if format.csv { csv_fields(line, format, fields) } else { text_fields(line, format, fields) }
    }

    /// Like [`Self::next`], but does not split the line.
    #[doc(hidden)]
    pub fn next_line(&mut self, last: bool) -> Result<Option<&[u8]>, SqlError> {
        if self.ended {
            return Ok(None);
        }
        let failure = self.failure(last);
        let found = match (self.find_line(last && failure.is_none()), failure) {
            (Ok(None), Some(failure)) => Err(failure),
            (found, _) => found,
        };
        if !matches!(found, Ok(None)) {
            self.line += 1 + std::mem::take(&mut self.quoted_lines);
        }
        let Some((line, length)) = found? else { return Ok(None) };
        let start = self.consumed;
        self.last = start..start + line;
        // The end-of-data marker was at the start of the line.
        if self.ended && line == 0 {
            return Ok(None);
        }
        self.consumed += length;
        self.searched = 0;
        Ok(Some(&self.buffer[start..start + line]))
    }

    /// Returns the 1-based number of the last line read, or 0 before the first.
    pub fn line(&self) -> u64 {
        self.line
    }

    /// Returns the range of the last line read, for [`Self::text`]. It is valid until the next [`Self::push`].
    pub fn place(&self) -> Range<usize> {
        self.last.clone()
    }

    /// Returns the text of a line, for error messages.
    pub fn text(&self, place: Range<usize>) -> String {
        let bytes = self.buffer.get(place).unwrap_or_default();
        String::from_utf8_lossy(bytes).into_owned()
    }

    /// Finds the end of the next line, like PostgreSQL's `CopyReadLineText`.
    fn find_line(&mut self, last: bool) -> Result<Option<LineLengths>, SqlError> {
        let csv = self.format.csv;
        let (quote, escape) = (self.format.quote, self.format.escape);
        loop {
            let rest = &self.buffer[self.consumed + self.searched..];
            let skipped = length_without(rest, [b'\\', b'\r', b'\n', quote, escape]);
            self.searched += skipped;
            let rest = &rest[skipped..];
            let Some(&byte) = rest.first() else { break };
            let next = rest.get(1).copied();
            // The meaning of these bytes depends on the next one, so wait for it.
            if next.is_none() && !last && (matches!(byte, b'\\' | b'\r') || csv && byte == self.format.escape) {
                break;
            }
            let at = self.searched;
            match byte {
                _ if csv && self.quoted && byte == self.format.escape && byte != self.format.quote => {
                    // An escaped quote does not end the field, and an escaped escape does not escape the byte after it.
                    self.searched += 1 + usize::from(next.is_some_and(|next| is_escapable(next, &self.format)));
                }
                _ if csv && byte == self.format.quote => {
                    self.quoted = !self.quoted;
                    self.searched += 1;
                }
                b'\r' | b'\n' if self.quoted => {
                    let counted = if self.ending == Some(Ending::Newline) { b'\n' } else { b'\r' };
                    self.quoted_lines += u64::from(byte == counted);
                    self.searched += 1;
                }
                b'\r' if next == Some(b'\n') && self.ending != Some(Ending::Return) => {
                    return self.end_line(Ending::Both, at, 2);
                }
                b'\r' => return self.end_line(Ending::Return, at, 1),
                b'\n' => return self.end_line(Ending::Newline, at, 1),
                b'\\' if next == Some(b'.') && (!csv || at == 0) => match self.end_mark(last)? {
                    Some(true) => {
                        self.ended = true;
                        return Ok(Some((at, at)));
                    }
                    Some(false) => self.searched += 1,
                    None => return Ok(None),
                },
                // The byte after a backslash is always data.
                b'\\' if !csv => self.searched += 1 + usize::from(next.is_some()),
                _ => self.searched += 1,
            }
        }
        let length = self.buffer.len() - self.consumed;
        if length > LINE_BYTES_MAX {
            return Err(bad("line of COPY data is longer than 1 GiB"));
        }
        if !last || length == 0 {
            return Ok(None);
        }
        match self.quoted {
            true => Err(bad("unterminated CSV quoted field")),
            false => Ok(Some((length, length))),
        }
    }

    /// Ends a line at `at`. Fails if its line ending differs from that of the first line.
    fn end_line(&mut self, ending: Ending, at: usize, bytes: usize) -> Result<Option<LineLengths>, SqlError> {
        if *self.ending.get_or_insert(ending) == ending {
            return Ok(Some((at, at + bytes)));
        }
        let (name, escape) = if ending == Ending::Newline { ("newline", "\\n") } else { ("carriage return", "\\r") };
        Err(match self.format.csv {
            true => {
                bad(format!("unquoted {name} found in data")).hint(format!("Use quoted CSV field to represent {name}."))
            }
            false => {
                bad(format!("literal {name} found in data")).hint(format!("Use \"{escape}\" to represent {name}."))
            }
        })
    }

    /// Returns whether the `\.` at the search position is the end-of-data marker, or `None` if more input is needed.
    fn end_mark(&self, last: bool) -> Result<Option<bool>, SqlError> {
        let behind = &self.buffer[self.consumed + self.searched + 2..];
        let refused = |message: &str| if self.format.csv { Ok(Some(false)) } else { Err(bad(message)) };
        let wanted: &[u8] = match self.ending {
            None if behind.starts_with(b"\r") || behind.starts_with(b"\n") => return Ok(Some(true)),
            None | Some(Ending::Newline) => b"\n",
            Some(Ending::Return) => b"\r",
            Some(Ending::Both) => b"\r\n",
        };
        match behind {
            _ if behind.starts_with(wanted) => Ok(Some(true)),
            _ if wanted.starts_with(behind) => Ok(last.then_some(true)),
            [b'\r' | b'\n', ..] => refused("end-of-copy marker does not match previous newline style"),
            _ => refused("end-of-copy marker corrupt"),
        }
    }
}

fn bad(message: impl Into<String>) -> SqlError {
    SqlError::new(SqlState::BAD_COPY_FILE_FORMAT, message)
}

/// Returns the number of leading bytes that are none of `stops`. Whole blocks are tested without branches, so that the
/// compiler vectorizes them.
#[inline]
fn length_without<const N: usize>(bytes: &[u8], stops: [u8; N]) -> usize {
    let is_stop = |byte: &u8| stops.iter().fold(false, |found, stop| found | (byte == stop));
    let is_plain = |block: &&[u8; 16]| !block.iter().fold(false, |found, byte| found | is_stop(byte));
    let plain = 16 * bytes.as_chunks::<16>().0.iter().take_while(is_plain).count();
    bytes[plain..].iter().position(is_stop).map_or(bytes.len(), |at| plain + at)
}

fn text(bytes: Cow<'_, [u8]>) -> Result<Cow<'_, str>, SqlError> {
    match bytes {
        Cow::Borrowed(bytes) => utf8(bytes).map(Cow::Borrowed),
        Cow::Owned(bytes) => utf8(&bytes).map(|text| Cow::Owned(text.to_owned())),
    }
}

fn text_fields<'l>(line: &'l [u8], format: &CopyFormat, fields: &mut Vec<LineField<'l>>) -> Result<(), SqlError> {
    let mut start = 0;
    loop {
        let mut end = start + length_without(&line[start..], [format.delimiter, b'\\']);
        let mut escaped = false;
        while end < line.len() && line[end] != format.delimiter {
            if line[end] == b'\\' {
                escaped = true;
                end += 1;
            }
            end += 1;
        }
        let raw = &line[start..end.min(line.len())];
        fields.push(text_field(raw, escaped, format)?);
        if end >= line.len() {
            return Ok(());
        }
        start = end + 1;
    }
}

fn text_field<'l>(raw: &'l [u8], escaped: bool, format: &CopyFormat) -> Result<LineField<'l>, SqlError> {
    if raw == format.null.as_bytes() {
        return Ok(None);
    }
    if !escaped {
        return text(Cow::Borrowed(raw)).map(Some);
    }
    let mut out = Vec::with_capacity(raw.len());
    let mut bytes = raw.iter().copied().peekable();
    while let Some(byte) = bytes.next() {
        if byte != b'\\' {
            out.push(byte);
            continue;
        }
        match bytes.next() {
            None => out.push(b'\\'),
            Some(b'b') => out.push(8),
            Some(b'f') => out.push(12),
            Some(b'n') => out.push(b'\n'),
            Some(b'r') => out.push(b'\r'),
            Some(b't') => out.push(b'\t'),
            Some(b'v') => out.push(11),
            Some(digit @ b'0'..=b'7') => out.push(number(u32::from(digit - b'0'), 8, 2, &mut bytes)),
            Some(b'x') if bytes.peek().is_some_and(u8::is_ascii_hexdigit) => out.push(number(0, 16, 2, &mut bytes)),
            Some(other) => out.push(other),
        }
    }
    text(Cow::Owned(out)).map(Some)
}

/// Consumes up to `digits` more digits of an octal or hexadecimal escape. The value is truncated to a byte, as in
/// PostgreSQL.
fn number(mut value: u32, radix: u32, digits: usize, bytes: &mut std::iter::Peekable<impl Iterator<Item = u8>>) -> u8 {
    for _ in 0..digits {
        let Some(digit) = bytes.peek().and_then(|byte| char::from(*byte).to_digit(radix)) else { break };
        value = value * radix + digit;
        bytes.next();
    }
    (value & 0xff) as u8
}

/// Removes the quotes of the CSV field at the start of `line`. Also returns the field's length in the line.
fn unquote(line: &[u8], format: &CopyFormat) -> Result<(Vec<u8>, usize), SqlError> {
    let (mut out, mut at, mut quoted) = (Vec::new(), 0, false);
    loop {
        let plain = length_without(&line[at..], [format.quote, if quoted { format.escape } else { format.delimiter }]);
        out.extend_from_slice(&line[at..at + plain]);
        at += plain;
        match line[at..] {
            [] if quoted => return Err(bad("unterminated CSV quoted field")),
            [byte, next, ..] if quoted && byte == format.escape && is_escapable(next, format) => {
                out.push(next);
                at += 1;
            }
            [byte, ..] if byte == format.quote => quoted = !quoted,
            [byte, ..] if quoted => out.push(byte),
            _ => return Ok((out, at)),
        }
        at += 1;
    }
}

fn csv_fields<'l>(line: &'l [u8], format: &CopyFormat, fields: &mut Vec<LineField<'l>>) -> Result<(), SqlError> {
    let mut at = 0;
    loop {
        let plain = length_without(&line[at..], [format.delimiter, format.quote]);
        let saw_quote = line.get(at + plain) == Some(&format.quote);
        let (out, length): (Cow<'l, [u8]>, usize) = match saw_quote {
            true => unquote(&line[at..], format).map(|(out, length)| (Cow::Owned(out), length))?,
            false => (Cow::Borrowed(&line[at..at + plain]), plain),
        };
        at += length;
        let column = fields.len();
        let nullable =
            if saw_quote { format.force_null.contains(&column) } else { !format.force_not_null.contains(&column) };
        let is_null = nullable && *out == *format.null.as_bytes();
        fields.push(if is_null { None } else { Some(text(out)?) });
        if at >= line.len() {
            return Ok(());
        }
        at += 1;
    }
}

fn is_escapable(byte: u8, format: &CopyFormat) -> bool {
    byte == format.quote || byte == format.escape
}

#[cfg(test)]
#[path = "read_tests.rs"]
mod tests;
