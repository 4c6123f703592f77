//! A row buffer with random access, which spills to a temporary file after a few MiB.

use std::fs::{File, OpenOptions, remove_file};
use std::io;
use std::ops::Range;
use std::os::unix::fs::FileExt;
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicU64, Ordering};

use cairn_sql_types::{Datum, SqlError};

use crate::aggregate::size_of_datum;
use crate::error::spilling;
use crate::opaque;

/// Bytes of rows kept in memory.
const MEMORY_BYTES: usize = 4 << 20;

/// One value per column.
type Row = Vec<Datum>;

/// Buffered rows. Methods that may access the file block and belong on a pool thread; [`Spool::recent`] never blocks.
#[derive(Debug)]
pub struct Spool {
    dir: PathBuf,
    chunks: Vec<Chunk>,
    rows: usize,
    memory_bytes: usize,
    /// The spill file and its length. The file is unlinked, so it disappears even after a crash.
    file: Option<(File, u64)>,
    /// The most recently loaded chunk and its rows.
    read: Option<(usize, Vec<Row>)>,
}

#[derive(Debug)]
struct Chunk {
    /// The number of its first row.
    first: usize,
    location: Location,
}

#[derive(Debug)]
enum Location {
    Memory(Vec<Row>),
    File(Range<u64>),
}

impl Spool {
    pub(crate) fn new(dir: &Path) -> Self {
        let dir = dir.to_owned();
        Self { dir, chunks: Vec::new(), rows: 0, memory_bytes: 0, file: None, read: None }
    }

    /// Returns the number of rows.
    pub fn len(&self) -> usize {
        self.rows
    }

    /// Returns whether there are no rows.
    pub fn is_empty(&self) -> bool {
        self.rows == 0
    }

    /// Returns the bytes of the rows that have not been spilled.
    pub fn memory_bytes(&self) -> usize {
        self.memory_bytes
    }

    /// Appends rows. Raises 53100 or 58030 if the file cannot be written.
    pub fn push(&mut self, rows: Vec<Row>) -> Result<(), SqlError> {
        let (first, count) = (self.rows, rows.len());
        let bytes: usize = rows.iter().flatten().map(size_of_datum).sum();
        let location = match self.memory_bytes + bytes <= MEMORY_BYTES {
            true => Location::Memory(rows),
            false => Location::File(self.write(&rows)?),
        };
        if matches!(location, Location::Memory(_)) {
            self.memory_bytes += bytes;
        }
        self.chunks.push(Chunk { first, location });
        self.rows += count;
        Ok(())
    }

    /// Returns up to `most` rows starting at `from`, from one chunk. Returns `None` if there is no such row.
    pub fn get(&mut self, from: usize, most: usize) -> Result<Option<Vec<Row>>, SqlError> {
        if from >= self.rows || most == 0 {
            return Ok(None);
        }
        let number = self.chunks.partition_point(|chunk| chunk.first <= from) - 1;
        let Chunk { first, location } = &self.chunks[number];
        let rows = match location {
            Location::Memory(rows) => rows,
            Location::File(range) => {
                if self.read.as_ref().is_none_or(|(read, _)| *read != number) {
                    self.read = Some((number, self.load(range.clone())?));
                }
                self.read.as_ref().map_or(&[][..], |(_, rows)| rows)
            }
        };
        let start = from - first;
        Ok(Some(rows[start..rows.len().min(start.saturating_add(most))].to_vec()))
    }

    /// Like [`Self::get`], but returns `None` if the file would have to be read.
    pub fn recent(&self, from: usize, most: usize) -> Option<Vec<Row>> {
        let number = self.chunks.partition_point(|chunk| chunk.first <= from).checked_sub(1)?;
        let Chunk { first, location } = &self.chunks[number];
        let rows = match (location, &self.read) {
            (Location::Memory(rows), _) => rows,
            (Location::File(_), Some((read, rows))) if *read == number => rows,
            (Location::File(_), _) => return None,
        };
        let start = from - first;
        rows.get(start..rows.len().min(start.saturating_add(most))).map(<[Row]>::to_vec)
    }

    fn write(&mut self, rows: &[Row]) -> Result<Range<u64>, SqlError> {
        let mut bytes = Vec::new();
        for row in rows {
            bytes.extend((row.len() as u32).to_le_bytes());
            row.iter().try_for_each(|value| opaque::encode(value, &mut bytes))?;
        }
        if self.file.is_none() {
            self.file = Some((unlinked_file(&self.dir).map_err(|error| spilling(&error))?, 0));
        }
        let Some((file, end)) = &mut self.file else { return Err(SqlError::internal("spool has no temporary file")) };
        file.write_all_at(&bytes, *end).map_err(|error| spilling(&error))?;
        let start = *end;
        *end += bytes.len() as u64;
        Ok(start..*end)
    }

    fn load(&self, range: Range<u64>) -> Result<Vec<Row>, SqlError> {
        let Some((file, _)) = &self.file else { return Err(SqlError::internal("spool has no temporary file")) };
        let mut bytes = vec![0; (range.end - range.start) as usize];
        file.read_exact_at(&mut bytes, range.start).map_err(|error| spilling(&error))?;
        opaque::decode_rows(&bytes)
    }
}

/// Creates an unlinked temporary file.
fn unlinked_file(dir: &Path) -> io::Result<File> {
    static NUMBER: AtomicU64 = AtomicU64::new(0);
    let name = format!("rows-{}-{}", std::process::id(), NUMBER.fetch_add(1, Ordering::Relaxed));
    let path = dir.join(name);
    let file = OpenOptions::new().read(true).write(true).create_new(true).open(&path)?;
    remove_file(&path)?;
    Ok(file)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn rows_come_back_from_memory_and_from_the_file() {
        let row = |number: usize| vec![Datum::Int8(number as i64), Datum::text("x".repeat(1000)), Datum::Null];
        let mut spool = Spool::new(&std::env::temp_dir());
        for chunk in 0..10 {
            spool.push((chunk * 1000..chunk * 1000 + 1000).map(row).collect()).unwrap();
        }
        assert_eq!(spool.len(), 10_000);
        assert!(spool.file.is_some() && spool.memory_bytes <= MEMORY_BYTES);
        let number = |rows: &[Row]| match rows[0][0] {
            Datum::Int8(number) => number,
            _ => panic!("a number"),
        };
        for from in [0, 999, 9999, 5500, 1000] {
            let rows = spool.get(from, 700).unwrap().unwrap();
            assert_eq!((number(&rows), rows.len()), (from as i64, 700.min(1000 - from % 1000)));
            assert!(matches!(&rows[0][1], Datum::Text(text) if text.len() == 1000) && rows[0][2].is_null());
            assert_eq!(number(&spool.recent(from, 1).unwrap()), from as i64);
        }
        assert!(spool.get(10_000, 1).unwrap().is_none());
    }
}
