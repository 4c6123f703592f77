//! COPY's binary format: a header, rows of length-prefixed fields, and a trailer. See "Binary Format" in PostgreSQL's
//! documentation of COPY.

use std::ops::Range;

use cairn_sql_types::{SqlError, SqlState};

const SIGNATURE: &[u8; 11] = b"PGCOPY\n\xff\r\n\0";

/// Appends the file header: the signature, no flags and no extension.
pub fn write_head(out: &mut Vec<u8>) {
    out.extend_from_slice(SIGNATURE);
    out.extend_from_slice(&[0; 8]);
}

/// Appends the file trailer.
pub fn write_tail(out: &mut Vec<u8>) {
    out.extend_from_slice(&(-1i16).to_be_bytes());
}

/// Appends one row. `fields` are in binary format, and `None` is NULL.
pub fn write_row<'a>(out: &mut Vec<u8>, fields: impl ExactSizeIterator<Item = Option<&'a [u8]>>) {
    out.extend_from_slice(&(fields.len() as i16).to_be_bytes());
    for field in fields {
        match field {
            None => out.extend_from_slice(&(-1i32).to_be_bytes()),
            Some(bytes) => {
                out.extend_from_slice(&(bytes.len() as i32).to_be_bytes());
                out.extend_from_slice(bytes);
            }
        }
    }
}

/// An incremental reader of binary COPY rows.
#[derive(Debug, Default)]
pub struct RowReader {
    buffer: Vec<u8>,
    consumed: usize,
    began: bool,
    ended: bool,
    row: u64,
}

/// A format error, and the field in which it occurred.
#[derive(Debug)]
pub struct BadRow {
    /// 22P04
    pub error: SqlError,
    /// The 0-based field number, if the error concerns one field.
    pub field: Option<usize>,
}

fn bad(message: impl Into<String>) -> BadRow {
    BadRow { error: SqlError::new(SqlState::BAD_COPY_FILE_FORMAT, message), field: None }
}

impl RowReader {
    /// Appends input.
    pub fn push(&mut self, bytes: &[u8]) {
        self.buffer.drain(..self.consumed);
        self.consumed = 0;
        self.buffer.extend_from_slice(bytes);
    }

    /// Returns whether the file header has been read.
    #[doc(hidden)]
    pub fn has_header(&self) -> bool {
        self.began
    }

    /// Returns the 1-based number of the last row read.
    pub fn row(&self) -> u64 {
        self.row
    }

    /// Returns the next row, which must have `width` fields, or `None` if no complete row is buffered. `last` means
    /// that no more input will follow.
    pub fn next(&mut self, width: usize, last: bool) -> Result<Option<Vec<Option<&[u8]>>>, BadRow> {
        if self.ended {
            return match self.consumed == self.buffer.len() {
                true => Ok(None),
                false => Err(bad("received copy data after EOF marker")),
            };
        }
        if !self.began && !self.head(last)? {
            return Ok(None);
        }
        let rest = &self.buffer[self.consumed..];
        let Some(count) = rest.first_chunk::<2>() else {
            // The trailer is optional.
            return if last && !rest.is_empty() { Err(bad("unexpected EOF in COPY data")) } else { Ok(None) };
        };
        let count = i16::from_be_bytes(*count);
        if count == -1 {
            (self.ended, self.consumed) = (true, self.consumed + 2);
            return self.next(width, last);
        }
        self.row += 1;
        if usize::try_from(count) != Ok(width) {
            return Err(bad(format!("row field count is {count}, expected {width}")));
        }
        let Some((fields, length)) = fields(rest, width, last)? else {
            self.row -= 1;
            return Ok(None);
        };
        let start = self.consumed;
        self.consumed += length;
        let field =
            |range: Option<Range<usize>>| range.map(|range| &self.buffer[start + range.start..start + range.end]);
        Ok(Some(fields.into_iter().map(field).collect()))
    }

    fn head(&mut self, last: bool) -> Result<bool, BadRow> {
        let rest = &self.buffer[self.consumed..];
        let known = rest.len().min(SIGNATURE.len());
        if rest[..known] != SIGNATURE[..known] || last && known < SIGNATURE.len() {
            return Err(bad("COPY file signature not recognized"));
        }
        let word =
            |at: usize| rest.get(at..at + 4).map(|word| i32::from_be_bytes([word[0], word[1], word[2], word[3]]));
        let (flags, extension) = match (word(11), word(15)) {
            (None, _) if last => return Err(bad("invalid COPY file header (missing flags)")),
            (_, None) if last => return Err(bad("invalid COPY file header (missing length)")),
            (Some(flags), Some(extension)) => (flags, extension),
            _ => return Ok(false),
        };
        if flags as u32 >> 16 != 0 {
            return Err(bad("unrecognized critical flags in COPY file header"));
        }
        let Some(length) = usize::try_from(extension).ok().map(|extension| 19 + extension) else {
            return Err(bad("invalid COPY file header (missing length)"));
        };
        if rest.len() < length {
            return if last { Err(bad("invalid COPY file header (wrong length)")) } else { Ok(false) };
        }
        self.consumed += length;
        self.began = true;
        Ok(true)
    }
}

type Fields = (Vec<Option<Range<usize>>>, usize);

/// Returns the byte ranges of a row's fields and the row's length, or `None` if the row is incomplete.
fn fields(row: &[u8], width: usize, last: bool) -> Result<Option<Fields>, BadRow> {
    let mut fields = Vec::with_capacity(width);
    let mut at = 2;
    for field in 0..width {
        let at_field = |message: &str| BadRow { field: Some(field), ..bad(message) };
        let missing = || if last { Err(at_field("unexpected EOF in COPY data")) } else { Ok(None) };
        let Some(length) = row.get(at..at + 4) else { return missing() };
        let length = i32::from_be_bytes([length[0], length[1], length[2], length[3]]);
        at += 4;
        if length == -1 {
            fields.push(None);
            continue;
        }
        let Ok(length) = usize::try_from(length) else { return Err(at_field("invalid field size")) };
        if row.len() - at < length {
            return missing();
        }
        fields.push(Some(at..at + length));
        at += length;
    }
    Ok(Some((fields, at)))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn rows_do_not_depend_on_chunk_boundaries() {
        let mut out = Vec::new();
        write_head(&mut out);
        write_row(&mut out, [Some(b"ab".as_slice()), None].into_iter());
        write_row(&mut out, [Some(b"".as_slice()), Some(b"c")].into_iter());
        write_tail(&mut out);
        for piece in 1..=out.len() {
            let mut reader = RowReader::default();
            let mut rows = Vec::new();
            for bytes in out.chunks(piece) {
                reader.push(bytes);
                while let Some(row) = reader.next(2, false).unwrap() {
                    rows.push(row.into_iter().map(|field| field.map(<[u8]>::to_vec)).collect::<Vec<_>>());
                }
            }
            assert!(reader.next(2, true).unwrap().is_none());
            assert_eq!(rows, [[Some(b"ab".to_vec()), None], [Some(vec![]), Some(b"c".to_vec())]]);
        }
    }

    #[test]
    fn invalid_input_is_rejected() {
        for input in [b"".as_slice(), b"1,2\n", b"PGCOPY\n\xff\r\n\0\0\0\0\0\0\0\0\0\0\x03"] {
            let mut reader = RowReader::default();
            reader.push(input);
            assert_eq!(reader.next(2, true).unwrap_err().error.state().as_str(), "22P04");
        }
    }
}
