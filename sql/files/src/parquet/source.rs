//! File access for the `parquet` library, with limits on the sizes that a file may declare.

use std::fs::File;
use std::io::{self, BufReader, Read};
use std::os::unix::fs::FileExt;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use bytes::Bytes;
use cairn_sql_types::{SqlError, SqlState};
use flate2::read::MultiGzDecoder;
use lz4_flex::frame::FrameDecoder;
use parquet::basic::Compression;
use parquet::errors::{ParquetError, Result};
use parquet::file::metadata::{FooterTail, ParquetMetaData, ParquetMetaDataReader};
use parquet::file::reader::{ChunkReader, Length};

use super::thrift::{PageHeader, is_shallow};
use crate::paths::{failed, fill, open_file};

/// The maximum length of a footer. It is enough for several hundred thousand column chunks.
const FOOTER_BYTES_MAX: usize = 64 << 20;
/// The maximum uncompressed size of a page. Writers normally end a page at one megabyte, unless a single value is
/// longer.
const PAGE_BYTES_MAX: u64 = 256 << 20;
/// The maximum number of elements in one list. Run-length encoding can represent all of them in a few bytes.
const ELEMENTS_MAX: u64 = 16 << 20;
/// The largest gzip or LZ4 page whose decompressed size is not verified first. One byte expands to at most 1032.
const UNVERIFIED_BYTES_MAX: usize = 1 << 20;
/// The number of bytes read to parse a page header.
const HEAD_BYTES: usize = 512;

/// An open file.
#[derive(Debug)]
pub(super) struct Source {
    pub(super) path: PathBuf,
    file: File,
    bytes: u64,
}

impl Source {
    pub(super) fn open(path: &Path) -> std::result::Result<(Arc<Self>, crate::paths::Stamp), SqlError> {
        let (file, stamp) = open_file(path)?;
        Ok((Arc::new(Self { path: path.to_owned(), file, bytes: stamp.bytes }), stamp))
    }

    /// Reads and validates the footer.
    pub(super) fn metadata(&self) -> std::result::Result<ParquetMetaData, SqlError> {
        const MAGIC: &[u8] = b"PAR1";
        let read = |at: u64, room: &mut [u8]| {
            let done = self.file.read_exact_at(room, at);
            done.map_err(|error| failed(&error, "read", &self.path, ""))
        };
        let shown = self.path.display();
        let (mut head, mut tail) = ([0; 4], [0; 8]);
        let long_enough = self.bytes >= 12;
        if long_enough {
            read(0, &mut head)?;
            read(self.bytes - 8, &mut tail)?;
        }
        let error = |message: String| SqlError::new(SqlState::BAD_COPY_FILE_FORMAT, message);
        if head == *b"PARE" || tail[4..] == *b"PARE" {
            return Err(SqlError::unsupported(format!("file \"{shown}\" is encrypted, which")));
        }
        if head != *MAGIC {
            let error = error(format!("file \"{shown}\" is not a Parquet file"));
            return Err(if self.bytes == 0 {
                error.detail("The file is empty.")
            } else {
                error.hint("Use read_csv for CSV files.")
            });
        }
        let length = FooterTail::try_new(&tail).map(|tail| tail.metadata_length());
        let length = length.ok().filter(|length| *length as u64 <= self.bytes - 12);
        let Some(length) = length else {
            let error = error(format!("file \"{shown}\" is truncated or damaged"));
            return Err(error.detail("The Parquet footer is missing or invalid."));
        };
        if length > FOOTER_BYTES_MAX {
            let message = format!("the footer of file \"{shown}\" is longer than {} MiB", FOOTER_BYTES_MAX >> 20);
            return Err(SqlError::new(SqlState::PROGRAM_LIMIT_EXCEEDED, message));
        }
        let mut footer = vec![0; length];
        read(self.bytes - 8 - length as u64, &mut footer)?;
        self.guard(|| match is_shallow(&footer) {
            true => ParquetMetaDataReader::decode_metadata(&footer),
            false => Err(ParquetError::General("the schema is damaged or nests too deeply".to_owned())),
        })
    }

    /// Reads the first bytes of the page at `offset`; fewer at the end of the file.
    pub(super) fn page_header(&self, offset: u64) -> io::Result<Vec<u8>> {
        let mut header = vec![0; HEAD_BYTES];
        let length = fill(&mut At { file: &self.file, at: offset }, &mut header)?;
        header.truncate(length);
        Ok(header)
    }

    /// Runs a call into the library, and converts its errors and panics to SQL errors.
    ///
    /// The library panics on some inconsistent files: invalid chunk ranges, levels longer than their page, missing
    /// dictionaries. A reader that panicked is never used again, because any error ends the scan.
    pub(super) fn guard<T>(&self, work: impl FnOnce() -> Result<T>) -> std::result::Result<T, SqlError> {
        let contradiction = |_| Err(ParquetError::General("the file is internally inconsistent".to_owned()));
        catch_unwind(AssertUnwindSafe(work)).unwrap_or_else(contradiction).map_err(|error| self.error(error))
    }

    fn error(&self, error: ParquetError) -> SqlError {
        let reason = match error {
            ParquetError::External(error) => match own(error) {
                Ok(error) => return *error,
                Err(reason) => reason,
            },
            ParquetError::General(reason) | ParquetError::EOF(reason) => reason,
            ParquetError::NYI(reason) => {
                return SqlError::unsupported(format!("an encoding in file \"{}\"", self.path.display()))
                    .detail(reason);
            }
            other => other.to_string(),
        };
        SqlError::new(SqlState::BAD_COPY_FILE_FORMAT, format!("file \"{}\" is damaged", self.path.display()))
            .detail(format!("The Parquet decoder reported: {reason}."))
    }
}

/// Statistics about the pages of a column that the library has opened.
#[derive(Debug, Default)]
pub(super) struct PageStats {
    /// The number of values in the last page.
    pub(super) last: AtomicU64,
    /// The number of values in all pages since the column reader reset this.
    pub(super) all: AtomicU64,
    /// Whether the column is a list, so that one row may span all those pages.
    is_list: bool,
    compression: Option<Compression>,
    /// The last page's uncompressed size. `plain` is the length of its prefix that is never compressed.
    bytes: AtomicU64,
    plain: AtomicU64,
}

impl PageStats {
    pub(super) fn new(is_list: bool, compression: Compression) -> Self {
        Self { is_list, compression: Some(compression), ..Self::default() }
    }
}

/// The pages of one column. Each header is validated before the library allocates memory for the page.
#[derive(Debug)]
pub(super) struct Pages {
    pub(super) source: Arc<Source>,
    pub(super) stats: Arc<PageStats>,
}

impl Length for Pages {
    fn len(&self) -> u64 {
        self.source.bytes
    }
}

impl ChunkReader for Pages {
    type T = BufReader<HeaderReader>;

    fn get_read(&self, start: u64) -> Result<Self::T> {
        let head = HeaderReader { source: self.source.clone(), at: start, stats: Some(self.stats.clone()) };
        Ok(BufReader::with_capacity(HEAD_BYTES, head))
    }

    fn get_bytes(&self, start: u64, length: usize) -> Result<Bytes> {
        if start.checked_add(length as u64).is_none_or(|end| end > self.source.bytes) {
            return Err(ParquetError::EOF("a page extends past the end of the file".to_owned()));
        }
        let mut bytes = vec![0; length];
        let read = self.source.file.read_exact_at(&mut bytes, start);
        read.map_err(|error| external(failed(&error, "read", &self.source.path, "")))?;
        if length > UNVERIFIED_BYTES_MAX {
            let most = self.stats.bytes.load(Ordering::Relaxed);
            let plain = usize::try_from(self.stats.plain.load(Ordering::Relaxed))?.min(length);
            // The library decodes gzip and LZ4 frames to the end of the data, whatever size the page declares.
            let exceeds = match self.stats.compression {
                Some(Compression::GZIP(_)) => is_longer(MultiGzDecoder::new(&bytes[plain..]), most),
                Some(Compression::LZ4) => is_longer(FrameDecoder::new(&bytes[plain..]), most),
                _ => false,
            };
            if exceeds {
                return Err(ParquetError::General("a page is longer than its header declares".to_owned()));
            }
        }
        Ok(bytes.into())
    }
}

/// Reads a page header for the library, and validates it on the first read.
#[derive(Debug)]
pub(super) struct HeaderReader {
    source: Arc<Source>,
    at: u64,
    /// `None` once the header has been validated.
    stats: Option<Arc<PageStats>>,
}

impl Read for HeaderReader {
    fn read(&mut self, room: &mut [u8]) -> io::Result<usize> {
        let mut rest = At { file: &self.source.file, at: self.at };
        let length = fill(&mut rest, room)?;
        self.at = rest.at;
        // Later reads cover only the statistics at the end of a long header, which need no validation.
        if let Some(stats) = self.stats.take() {
            check(&room[..length], &stats, &self.source.path)?;
        }
        Ok(length)
    }
}

fn check(head: &[u8], stats: &PageStats, path: &Path) -> io::Result<()> {
    let refuse = |what: String| {
        let message = format!("file \"{}\" has {what}", path.display());
        io::Error::other(SqlError::new(SqlState::PROGRAM_LIMIT_EXCEEDED, message))
    };
    let declared = PageHeader::read(head).ok_or_else(|| io::Error::other("a page header is damaged"))?;
    if declared.bytes > PAGE_BYTES_MAX {
        return Err(refuse(format!("a page of more than {} MiB", PAGE_BYTES_MAX >> 20)));
    }
    stats.bytes.store(declared.bytes, Ordering::Relaxed);
    stats.plain.store(declared.plain, Ordering::Relaxed);
    if let Some(values) = declared.values {
        stats.last.store(values, Ordering::Relaxed);
        let all = stats.all.fetch_add(values, Ordering::Relaxed).saturating_add(values);
        if stats.is_list && all > ELEMENTS_MAX {
            return Err(refuse(format!("a list of more than {ELEMENTS_MAX} elements")));
        }
    }
    Ok(())
}

/// Returns whether the decoder produces more than `most` bytes.
fn is_longer(decoder: impl Read, most: u64) -> bool {
    let mut plain = decoder.take(most.saturating_add(1));
    // The library reports corrupt data itself.
    io::copy(&mut plain, &mut io::sink()).is_ok_and(|length| length > most)
}

/// A positional reader, which does not use the file's shared offset.
struct At<'a> {
    file: &'a File,
    at: u64,
}

impl Read for At<'_> {
    fn read(&mut self, room: &mut [u8]) -> io::Result<usize> {
        let read = self.file.read_at(room, self.at)?;
        self.at += read as u64;
        Ok(read)
    }
}

/// Wraps an SQL error so that it can pass through the library.
pub(super) fn external(error: SqlError) -> ParquetError {
    ParquetError::External(Box::new(error))
}

/// Unwraps an SQL error that passed through the library, or returns the text of any other error.
fn own(error: Box<dyn std::error::Error + Send + Sync>) -> std::result::Result<Box<SqlError>, String> {
    let text = error.to_string();
    let inner = match error.downcast::<io::Error>() {
        Ok(error) => error.into_inner().ok_or_else(|| text.clone())?,
        Err(error) => error,
    };
    inner.downcast::<SqlError>().map_err(|_| text)
}

#[cfg(test)]
mod tests {
    use std::io::Write;

    use flate2::Compression;
    use flate2::write::GzEncoder;

    use super::*;

    #[test]
    fn decompressed_size_is_verified() {
        let mut data = GzEncoder::new(Vec::new(), Compression::fast());
        data.write_all(&[0; 100_000]).unwrap();
        let data = data.finish().unwrap();
        let is_longer = |data: &[u8], most| is_longer(MultiGzDecoder::new(data), most);
        assert!(is_longer(&data, 99_999) && !is_longer(&data, 100_000));
        // Two concatenated gzip streams.
        assert!(is_longer(&[&*data, &*data].concat(), 100_000));
    }
}
