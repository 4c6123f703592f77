//! COPY data. The rows must not depend on how the stream is split, and written rows must read back unchanged.

use cairn_sql_binder::utility::CopyFormat;
use cairn_sql_protocol::copy::{Field, LineReader, write_line};

/// Reads the data message by message, as a whole and byte by byte.
pub(super) fn check(pieces: &[&[u8]]) {
    if pieces.is_empty() {
        return;
    }
    let whole = pieces.concat();
    for format in formats() {
        let rows = read(pieces.iter().copied(), &format);
        assert_eq!(read([&whole[..]].into_iter(), &format), rows, "unsplit: {format:?}");
        assert_eq!(read(whole.chunks(1), &format), rows, "byte by byte: {format:?}");
        check_written(&rows.0, &format);
    }
}

/// The rows before the first error, and that error's line number and text.
type Rows = (Vec<Vec<Field>>, Option<(u64, String)>);

fn read<'a>(pieces: impl Iterator<Item = &'a [u8]>, format: &CopyFormat) -> Rows {
    let mut reader = LineReader::new(format.clone());
    let mut rows = Vec::new();
    for (piece, last) in pieces.map(|piece| (piece, false)).chain([(&[][..], true)]) {
        reader.push(piece);
        loop {
            match reader.next(last) {
                Ok(Some(row)) => rows.push(row),
                Ok(None) => break,
                Err(error) => return (rows, Some((reader.line(), error.to_string()))),
            }
            assert!(reader.text(reader.place()).len() <= u32::MAX as usize);
        }
    }
    (rows, None)
}

fn check_written(rows: &[Vec<Field>], format: &CopyFormat) {
    let mut out = Vec::new();
    for row in rows {
        write_line(&mut out, row.iter().map(|field| field.as_ref().map(String::as_bytes)), format);
    }
    let (again, error) = read([&out[..]].into_iter(), format);
    assert_eq!((&again[..], error), (rows, None), "{format:?} {:?}", out.escape_ascii().to_string());
}

/// Returns the default text and CSV formats, and each with other special characters. The NULL string stays `\N`,
/// because text format, as in PostgreSQL, does not escape a value that equals a custom NULL string.
fn formats() -> [CopyFormat; 4] {
    let (text, csv) = (CopyFormat::text(), CopyFormat::csv());
    let other_text = CopyFormat { delimiter: b'|', ..text.clone() };
    let other_csv = CopyFormat { delimiter: b';', quote: b'\'', escape: b'\\', force_quote: vec![0], ..csv.clone() };
    [text, csv, other_text, other_csv]
}
