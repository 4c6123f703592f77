//! Encoding detection, and incremental conversion of a file to UTF-8.

use std::fs::File;
use std::io::{Read, Seek, SeekFrom};
use std::path::{Path, PathBuf};

use cairn_sql_types::{SqlError, SqlState};
use encoding_rs::{Decoder, DecoderResult, Encoding, UTF_8, UTF_16BE, UTF_16LE, WINDOWS_1252};

use crate::paths::{failed, fill, open_stream};

/// A file's encoding.
#[derive(Clone, Copy, Debug)]
pub(super) struct Charset {
    pub(super) encoding: &'static Encoding,
    /// The length of its byte order mark.
    mark: usize,
    /// Whether the encoding is only a fallback, chosen because the file is not UTF-8.
    pub(super) is_guess: bool,
}

/// The magic number, description and hint for each common file type that is not CSV.
const OTHERS: [(&[u8], &str, &str); 5] = [
    (b"PAR1", "a Parquet file", "Use read_parquet."),
    (b"PK\x03\x04", "an archive or a workbook, not CSV", "Save the workbook's sheet as CSV."),
    (b"\xd0\xcf\x11\xe0", "a workbook, not CSV", "Save the workbook's sheet as CSV."),
    (b"\x1f\x8b", "compressed twice", "Decompress it first."),
    (b"\x28\xb5\x2f\xfd", "compressed with Zstandard", "Decompress it first."),
];

impl Charset {
    /// Determines the encoding from the start of a file and the `encoding` option.
    pub(super) fn of(head: &[u8], specified: Option<&'static Encoding>, path: &Path) -> Result<Self, SqlError> {
        if let Some((_, what, hint)) = OTHERS.iter().find(|(mark, _, _)| head.starts_with(mark)) {
            let message = format!("file \"{}\" is {what}", path.display());
            return Err(SqlError::new(SqlState::BAD_COPY_FILE_FORMAT, message).hint(*hint));
        }
        let marked = Encoding::for_bom(head);
        if let Some(encoding) = specified {
            let same = |marked: &Encoding| marked == encoding || encoding == UTF_16LE && marked == UTF_16BE;
            return Ok(match marked {
                Some((marked, mark)) if same(marked) => Self { encoding: marked, mark, is_guess: false },
                _ => Self { encoding, mark: 0, is_guess: false },
            });
        }
        if let Some((encoding, mark)) = marked {
            return Ok(Self { encoding, mark, is_guess: false });
        }
        let zeros = |first: usize| head.iter().skip(first).step_by(2).filter(|byte| **byte == 0).count();
        let (even, odd) = (zeros(0), zeros(1));
        let encoding = match (even, odd) {
            (0, 0) => {
                return Ok(Self {
                    encoding: guess_ascii_compatible(head),
                    mark: 0,
                    is_guess: guess_ascii_compatible(head) != UTF_8,
                });
            }
            // In UTF-16, ASCII and Latin-1 characters all have a zero byte in the same position.
            (even, odd) if odd > head.len() / 8 && even < odd / 8 => UTF_16LE,
            (even, odd) if even > head.len() / 8 && odd < even / 8 => UTF_16BE,
            _ => {
                let message = format!("file \"{}\" has zero bytes, so it is not a text file", path.display());
                return Err(SqlError::new(SqlState::BAD_COPY_FILE_FORMAT, message));
            }
        };
        Ok(Self { encoding, mark: 0, is_guess: false })
    }

    /// Decodes the start of a file.
    pub(super) fn text(&self, head: &[u8]) -> String {
        self.encoding.decode_without_bom_handling(&head[self.mark.min(head.len())..]).0.into_owned()
    }

    /// Decodes a whole file, and fails if it has an invalid byte sequence.
    pub(super) fn checked_text(&self, bytes: &[u8], path: &Path) -> Result<String, SqlError> {
        let text = self.encoding.decode_without_bom_handling_and_without_replacement(&bytes[self.mark..]);
        text.map(String::from).ok_or_else(|| invalid_bytes(self.encoding, path))
    }

    /// Decodes a sample from the middle of a file. Characters at its ends may be damaged.
    pub(super) fn piece(&self, file: &mut File, offset: u64, bytes: usize) -> std::io::Result<String> {
        // UTF-16 code units start at even offsets.
        let mut piece = vec![0; bytes + 1];
        file.seek(SeekFrom::Start(offset & !1))?;
        let length = fill(file, &mut piece)?;
        Ok(self.encoding.decode_without_bom_handling(&piece[..length]).0.into_owned())
    }
}

fn invalid_bytes(encoding: &'static Encoding, path: &Path) -> SqlError {
    let message = format!("invalid byte sequence for encoding \"{}\" in file \"{}\"", encoding.name(), path.display());
    SqlError::new(SqlState::CHARACTER_NOT_IN_REPERTOIRE, message)
}

/// Chooses between UTF-8 and Windows-1252. A few invalid bytes in a file that is otherwise UTF-8 are left for the scan
/// to report.
fn guess_ascii_compatible(head: &[u8]) -> &'static Encoding {
    let (mut right, mut wrong) = (0, 0);
    for chunk in head.utf8_chunks() {
        right += chunk.valid().chars().filter(|letter| !letter.is_ascii()).count();
        wrong += chunk.invalid().len();
    }
    // The sample may have cut the last character.
    if wrong > 3 && wrong > right
        || wrong > 0 && right == 0 && std::str::from_utf8(head).is_err_and(|e| e.error_len().is_some())
    {
        WINDOWS_1252
    } else {
        UTF_8
    }
}

/// Reads a file sequentially as UTF-8.
pub(super) struct TextReader {
    path: PathBuf,
    file: Box<dyn Read + Send>,
    /// `None` for UTF-8, which is validated field by field.
    decoder: Option<Decoder>,
    raw: Vec<u8>,
    ended: bool,
}

impl TextReader {
    pub(super) fn new(path: &Path, charset: &Charset) -> Result<Self, SqlError> {
        let mut file = open_stream(path)?;
        fill(&mut file, &mut vec![0; charset.mark]).map_err(|error| failed(&error, "read", path, ""))?;
        let decoder = (charset.encoding != UTF_8).then(|| charset.encoding.new_decoder_without_bom_handling());
        Ok(Self { path: path.to_owned(), file, decoder, raw: Vec::new(), ended: false })
    }

    /// Reads about `bytes` more bytes and appends them to `out` as UTF-8. Returns `false` at the end of the file.
    pub(super) fn read(&mut self, bytes: usize, out: &mut Vec<u8>) -> Result<bool, SqlError> {
        if self.ended {
            return Ok(false);
        }
        let failed = |error| failed(&error, "read", &self.path, "");
        let Some(decoder) = &mut self.decoder else {
            let before = out.len();
            out.resize(before + bytes, 0);
            let length = fill(&mut self.file, &mut out[before..]).map_err(failed)?;
            out.truncate(before + length);
            self.ended = length < bytes;
            return Ok(!self.ended);
        };
        self.raw.resize(bytes, 0);
        let length = fill(&mut self.file, &mut self.raw).map_err(failed)?;
        self.ended = length < bytes;
        let room = decoder.max_utf8_buffer_length_without_replacement(length).unwrap_or(length * 3 + 16);
        let mut text = String::with_capacity(room);
        let (done, _) = decoder.decode_to_string_without_replacement(&self.raw[..length], &mut text, self.ended);
        out.extend_from_slice(text.as_bytes());
        match done {
            DecoderResult::Malformed(..) => Err(invalid_bytes(decoder.encoding(), &self.path)),
            _ => Ok(!self.ended),
        }
    }
}
