//! The file system interface, with exactly the durability guarantees of a real file system.
//!
//! ```text
//!   write_at ----> live bytes ----sync_data----> durable bytes          file contents
//!   open, rename, remove ----> live names ----sync_dir----> durable names    directory entries
//! ```
//! A machine crash can lose any subset of what is not durable: a later unsynced write may survive without an earlier
//! one, and a write may survive in part. A process crash loses nothing. After a failed [`DiskFile::sync_data`] it is
//! unknown what is durable, and a later successful sync does not cover the earlier writes (Rebello et al., "Can
//! Applications Recover from fsync Failures?", USENIX ATC 2020).

use std::fmt;
use std::io;
use std::os::fd::RawFd;
use std::path::Path;
use std::sync::Arc;

/// The access mode for [`Disk::open`].
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum OpenMode {
    /// An existing file, for reading.
    Read,
    /// An existing file, for reading and writing.
    Write,
    /// For reading and writing; creates the file if it is absent.
    Create,
    /// For reading and writing; the file must be absent.
    CreateNew,
}

/// A file system.
pub trait Disk: Send + Sync + fmt::Debug {
    /// Opens a file. A new file may be lost in a crash until its directory is synced with [`Self::sync_dir`].
    fn open(&self, path: &Path, mode: OpenMode) -> io::Result<Arc<dyn DiskFile>>;

    /// Renames a file within one file system, atomically replacing any file with the new name.
    fn rename(&self, from: &Path, to: &Path) -> io::Result<()>;

    /// Removes a file's name. Open handles stay usable.
    fn remove(&self, path: &Path) -> io::Result<()>;

    /// Returns the sorted names of the files in `dir`, without subdirectories. Skips names that are not UTF-8, which
    /// Cairn never creates.
    fn list(&self, dir: &Path) -> io::Result<Vec<String>>;

    /// Durably creates a directory and its parents. Succeeds if they already exist.
    fn create_dir_all(&self, dir: &Path) -> io::Result<()>;

    /// Makes the names in `dir` durable.
    fn sync_dir(&self, dir: &Path) -> io::Result<()>;

    /// Takes an exclusive lock on the file `path`, creating it if necessary. Fails immediately with
    /// [`io::ErrorKind::WouldBlock`] if the lock is held. The lock is released when it is dropped or the process exits.
    fn lock(&self, path: &Path) -> io::Result<Box<dyn DiskLock>>;

    /// Reads a whole file.
    fn read(&self, path: &Path) -> io::Result<Vec<u8>> {
        let file = self.open(path, OpenMode::Read)?;
        let mut bytes = vec![0; usize::try_from(file.len()?).map_err(io::Error::other)?];
        file.read_exact_at(&mut bytes, 0)?;
        Ok(bytes)
    }
}

/// An open file. Every read and write takes an explicit offset, so threads can share a handle.
pub trait DiskFile: Send + Sync + fmt::Debug {
    /// Reads up to `buffer.len()` bytes at `offset`. Returns fewer only at the end of the file.
    fn read_at(&self, buffer: &mut [u8], offset: u64) -> io::Result<usize>;

    /// Writes all of `bytes` at `offset`, extending the file if necessary. After an error any part of them may have
    /// been written.
    fn write_at(&self, bytes: &[u8], offset: u64) -> io::Result<()>;

    /// Makes all writes through any handle of this file durable, including its length.
    fn sync_data(&self) -> io::Result<()>;

    /// Truncates the file, or extends it with zeros.
    fn set_len(&self, bytes: u64) -> io::Result<()>;

    /// Preallocates space up to `bytes`, so that writes in that range cannot run out of space, and extends the file to
    /// at least that length. New bytes read as zeros.
    fn allocate(&self, bytes: u64) -> io::Result<()>;

    /// Returns the file's length in bytes.
    fn len(&self) -> io::Result<u64>;

    /// Returns whether the file is empty.
    fn is_empty(&self) -> io::Result<bool> {
        Ok(self.len()? == 0)
    }

    /// Returns the descriptor of a real file, for devices that submit I/O to the kernel directly, or `None` for a
    /// simulated file. It is valid for the lifetime of this handle.
    fn raw_fd(&self) -> Option<RawFd>;

    /// Fills `buffer` from `offset`. Fails with [`io::ErrorKind::UnexpectedEof`] if the file is too short.
    fn read_exact_at(&self, buffer: &mut [u8], offset: u64) -> io::Result<()> {
        match self.read_at(buffer, offset)? {
            n if n == buffer.len() => Ok(()),
            n => Err(io::Error::new(
                io::ErrorKind::UnexpectedEof,
                format!("{n} of {} bytes at offset {offset}", buffer.len()),
            )),
        }
    }
}

/// Holds a lock until dropped.
pub trait DiskLock: Send + fmt::Debug {}

#[cfg(test)]
mod tests;
