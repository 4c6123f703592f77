//! Line input. A file reads the same in UTF-8 or UTF-16, with or without a byte order mark, and with any line ending.

use std::collections::VecDeque;
use std::fs::File;
use std::io::{BufRead, BufReader, Cursor, Read};
use std::path::Path;

use cairn_client::{Error, Result};

use crate::file_error;

/// The longest line. The protocol cannot carry a longer statement.
const LINE_BYTES_MAX: u64 = 1 << 30;

/// What the next line continues. A terminal shows it in the prompt.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Pending {
    /// The line starts a statement.
    Nothing,
    /// A statement, with psql's prompt character for its state, such as `(` or `'`.
    Statement(char),
    /// The rows of `COPY FROM STDIN`.
    CopyData,
}

/// A source of lines.
pub trait Lines {
    /// Returns the next line with its line ending, or `None` at the end of the input.
    fn next_line(&mut self, pending: Pending) -> Result<Option<String>>;
}

#[derive(Clone, Copy)]
enum Encoding {
    Utf8,
    Utf16(fn([u8; 2]) -> u16),
}

/// The lines of a file or a pipe.
pub struct TextLines {
    name: String,
    input: Box<dyn BufRead>,
    /// `None` until the first line is read.
    encoding: Option<Encoding>,
    keeps_line_endings: bool,
    /// Whether the first line ended in CRLF. Otherwise a CR before a line feed is data.
    is_crlf: bool,
    /// The remaining lines of a file whose lines end in CR.
    queued: VecDeque<String>,
    number: u64,
    bytes_read: u64,
    size: u64,
}

impl TextLines {
    /// Opens a file.
    pub fn open(path: &Path) -> Result<Self> {
        let failed = |cause| file_error("open", path.display(), cause);
        let file = File::open(path).map_err(failed)?;
        let size = file.metadata().map_err(failed)?.len();
        Ok(Self { size, ..Self::new(&path.display().to_string(), file) })
    }

    /// Reads `input`. Messages call it `name`.
    pub fn new(name: &str, input: impl Read + 'static) -> Self {
        Self {
            name: name.to_owned(),
            input: Box::new(BufReader::with_capacity(64 << 10, input)),
            encoding: None,
            keeps_line_endings: false,
            is_crlf: false,
            queued: VecDeque::new(),
            number: 0,
            bytes_read: 0,
            size: 0,
        }
    }

    /// Returns line endings unchanged, as CSV requires.
    #[must_use]
    pub fn keep_line_endings(self) -> Self {
        Self { keeps_line_endings: true, ..self }
    }

    /// Returns the name of the input.
    pub fn name(&self) -> &str {
        &self.name
    }

    /// Returns the number of bytes read, and the size of the file or 0.
    pub fn position(&self) -> (u64, u64) {
        (self.bytes_read, self.size)
    }

    /// Determines the encoding from the first bytes. It reads no further than the first line, because the writer of a
    /// pipe may wait for a result.
    fn detect_encoding(&mut self) -> Result<Encoding> {
        let mut start = Vec::new();
        let read = self.input.by_ref().take(16).read_until(b'\n', &mut start);
        read.map_err(|cause| file_error("read", &self.name, cause))?;
        let refuse = |what: &str| Err(Error::new("22021", format!("\"{}\" is {what}", self.name)));
        let (encoding, skipped) = match start[..] {
            [0xff, 0xfe, 0, 0, ..] | [0, 0, 0xfe, 0xff, ..] => return refuse("in UTF-32; save it as UTF-8"),
            [0x1f, 0x8b, ..] | [b'P', b'K', 3, 4, ..] | [0x28, 0xb5, 0x2f, 0xfd, ..] | [0xfd, b'7', b'z', ..] => {
                return refuse("compressed; decompress it first, or pipe it to standard input");
            }
            [b'P', b'G', b'D', b'M', b'P', ..] => {
                return refuse("an archive of pg_dump; convert it to SQL with `pg_restore -f -`");
            }
            _ if start.starts_with(b"SQLite format 3\0") => return refuse("a SQLite database, not a SQL script"),
            [0xef, 0xbb, 0xbf, ..] => (Encoding::Utf8, 3),
            [0xff, 0xfe, ..] => (Encoding::Utf16(u16::from_le_bytes), 2),
            [0xfe, 0xff, ..] => (Encoding::Utf16(u16::from_be_bytes), 2),
            [1..=127, 0, ..] => (Encoding::Utf16(u16::from_le_bytes), 0),
            [0, 1..=127, ..] => (Encoding::Utf16(u16::from_be_bytes), 0),
            _ => (Encoding::Utf8, 0),
        };
        let rest = std::mem::replace(&mut self.input, Box::new(std::io::empty()));
        self.input = Box::new(Cursor::new(start.split_off(skipped)).chain(rest));
        Ok(*self.encoding.insert(encoding))
    }

    fn decode_line(&mut self) -> Result<String> {
        let encoding = match self.encoding {
            Some(encoding) => encoding,
            None => self.detect_encoding()?,
        };
        let (mut bytes, mut input) = (Vec::new(), self.input.by_ref().take(LINE_BYTES_MAX));
        let read = match encoding {
            Encoding::Utf8 => input.read_until(b'\n', &mut bytes),
            Encoding::Utf16(unit) => loop {
                match input.by_ref().take(2).read_to_end(&mut bytes) {
                    Ok(2) if bytes.last_chunk().map(|pair| unit(*pair)) != Some(10) => {}
                    done => break done,
                }
            },
        };
        read.map_err(|cause| file_error("read", &self.name, cause))?;
        self.number += 1;
        self.bytes_read += bytes.len() as u64;
        let invalid = |problem: &str| Error::new("22021", format!("{}:{}: {problem}", self.name, self.number));
        if bytes.len() as u64 == LINE_BYTES_MAX {
            return Err(invalid("the line is longer than 1 GiB"));
        }
        let line = match encoding {
            Encoding::Utf8 => String::from_utf8(bytes).map_err(|error| {
                let byte = error.as_bytes()[error.utf8_error().valid_up_to()];
                invalid(&format!(
                    "byte 0x{byte:02x} is not valid UTF-8; save the file as UTF-8, or convert it with a command such \
                     as `iconv -f WINDOWS-1252 -t UTF-8`"
                ))
            })?,
            Encoding::Utf16(unit) => {
                let (pairs, rest) = bytes.as_chunks();
                let line = String::from_utf16(&pairs.iter().map(|pair| unit(*pair)).collect::<Vec<_>>());
                line.ok().filter(|_| rest.is_empty()).ok_or_else(|| invalid("the line is not valid UTF-16"))?
            }
        };
        if line.contains('\0') {
            Err(invalid("the line contains a zero byte, so this is not a text file"))
        } else {
            Ok(line)
        }
    }
}

impl Lines for TextLines {
    fn next_line(&mut self, _: Pending) -> Result<Option<String>> {
        if let Some(line) = self.queued.pop_front() {
            return Ok(Some(line));
        }
        let mut line = self.decode_line()?;
        if self.number == 1 && !self.keeps_line_endings {
            self.is_crlf = line.ends_with("\r\n");
            if !line.ends_with('\n') && line.contains('\r') {
                self.queued = line.split_terminator('\r').map(|line| format!("{line}\n")).collect();
                return Ok(self.queued.pop_front());
            }
        }
        if self.is_crlf && line.ends_with("\r\n") {
            line.remove(line.len() - 2);
        }
        Ok(Some(line).filter(|line| !line.is_empty()))
    }
}
