//! Files that each hold one large commit record, stored next to the log segments.
//!
//! ```text
//!   any thread   write_file: 000000000004.large is written and synced
//!   core                    commit ---> log record 4711: "file 4, 200 MB, checksum"
//!   checkpoint                                    every engine has persisted 4711 ---> release deletes the file
//! ```
//! A file that no log record references is garbage: its transaction did not commit, or a checkpoint covers it. A
//! referenced file always exists, because it was synced first. The log alone therefore determines what committed and in
//! which order.

use std::io;
use std::path::PathBuf;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use cairn_base::LogIndex;
use cairn_base::seam::OpenMode;
use cairn_txn::record::Reference;
use cairn_txn::{Encoded, LargeRecordFile};
use cairn_wal::Place;

/// Bytes written per sync, so that other commits get their share of the disk.
const PIECE: usize = 2 << 20;

/// The file name suffix, after the number.
const SUFFIX: &str = ".large";

/// The files of one log.
#[derive(Clone, Debug)]
pub struct LargeRecords(Arc<Inner>);

#[derive(Debug)]
struct Inner {
    place: Place,
    files: Mutex<Files>,
}

#[derive(Debug, Default)]
struct Files {
    /// The highest file number used.
    last: u64,
    /// The files that the log references, with the index of the referencing record.
    named: Vec<(LogIndex, u64)>,
    /// The files to delete.
    needless: Vec<u64>,
}

impl LargeRecords {
    /// Creates the file set of a log that is being opened.
    pub(crate) fn of(place: &Place) -> Self {
        Self(Arc::new(Inner { place: place.clone(), files: Mutex::default() }))
    }

    /// Writes an uncommitted record to a file if it has at least `bytes_min` bytes. Blocks, so it must not run on the
    /// core. After an error the record is unchanged and can be submitted to the log directly.
    pub fn write_file(&self, encoded: &mut Encoded, bytes_min: usize) -> io::Result<()> {
        if encoded.record().len() < bytes_min.max(1) {
            return Ok(());
        }
        self.remove_needless();
        let written = self.write(encoded);
        if written.is_err() {
            // The partial file may be filling the disk.
            self.remove_needless();
        }
        written
    }

    fn write(&self, encoded: &mut Encoded) -> io::Result<()> {
        let file = {
            let mut files = self.files();
            files.last += 1;
            files.last
        };
        let inner = self.0.clone();
        // Deleting a large file is slow too, so the callback only queues it.
        let needless = move || inner.files.lock().unwrap_or_else(PoisonError::into_inner).needless.push(file);
        let record_file =
            LargeRecordFile { file, checksum: crc32c::crc32c(encoded.record()), needless: Some(Box::new(needless)) };
        let Place { disk, dir } = &self.0.place;
        let target = disk.open(&self.path(file), OpenMode::CreateNew)?;
        for (number, piece) in encoded.record().chunks(PIECE).enumerate() {
            target.write_at(piece, (number * PIECE) as u64)?;
            target.sync_data()?;
        }
        disk.sync_dir(dir)?;
        encoded.set_file(record_file);
        Ok(())
    }

    /// Records that log record `index` references this file.
    pub(crate) fn is_named(&self, file: u64, index: LogIndex) {
        self.files().named.push((index, file));
    }

    /// Reads the record that log record `index` references.
    pub(crate) fn read(&self, reference: &Reference, index: LogIndex) -> io::Result<Vec<u8>> {
        let path = self.path(reference.file);
        let failed = |error: io::Error| io::Error::new(error.kind(), format!("read {}: {error}", path.display()));
        let mut bytes = self.0.place.disk.read(&path).map_err(failed)?;
        if bytes.len() as u64 != reference.bytes || crc32c::crc32c(&bytes) != reference.checksum {
            return Err(failed(io::Error::new(io::ErrorKind::InvalidData, "it is damaged")));
        }
        reference.complete(&mut bytes);
        self.is_named(reference.file, index);
        Ok(bytes)
    }

    /// Deletes the unreferenced files after recovery. If that fails, the next startup tries again.
    pub(crate) fn settle(&self) {
        let Place { disk, dir } = &self.0.place;
        let number = |name: &String| name.strip_suffix(SUFFIX)?.parse().ok();
        let found: Vec<u64> = disk.list(dir).unwrap_or_default().iter().filter_map(number).collect();
        let mut files = self.files();
        files.last = found.iter().copied().max().unwrap_or(0);
        files.needless = found.into_iter().filter(|file| files.named.iter().all(|(_, named)| named != file)).collect();
        drop(files);
        self.remove_needless();
    }

    /// Deletes the files that a checkpoint up to `covered` has made obsolete. Can run on any thread.
    pub(crate) fn release(&self, covered: LogIndex) {
        let mut files = self.files();
        let Files { named, needless, .. } = &mut *files;
        needless.extend(named.extract_if(.., |(index, _)| *index <= covered).map(|(_, file)| file));
        drop(files);
        self.remove_needless();
    }

    fn remove_needless(&self) {
        let needless = std::mem::take(&mut self.files().needless);
        for file in needless {
            // A file that cannot be deleted is harmless.
            let _ = self.0.place.disk.remove(&self.path(file));
        }
    }

    fn path(&self, file: u64) -> PathBuf {
        self.0.place.dir.join(format!("{file:012}{SUFFIX}"))
    }

    fn files(&self) -> MutexGuard<'_, Files> {
        self.0.files.lock().unwrap_or_else(PoisonError::into_inner)
    }
}
