//! Directories that are addressed through a descriptor, so that renaming or replacing one never redirects a write.
//!
//! RocksDB and registered engines take paths, not descriptors. They get `/proc/self/fd/N`, which the kernel resolves to
//! the open directory. Such a path is valid only while its [`PinnedDir`] exists.

use std::borrow::Cow;
use std::fs::{File, Metadata};
use std::io;
use std::os::fd::AsRawFd;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};

const DESCRIPTORS: &str = "/proc/self/fd/";

/// An open directory that has a file named `LOCK`.
#[derive(Debug)]
pub struct PinnedDir {
    directory: File,
    lock_file: File,
    opened_as: PathBuf,
    /// `None` if `/proc` is not mounted.
    pinned: Option<PathBuf>,
}

fn is_at(file: &File, path: &Path) -> bool {
    let identity = |metadata: io::Result<Metadata>| metadata.ok().map(|it| (it.dev(), it.ino()));
    identity(file.metadata()) == identity(path.metadata())
}

impl PinnedDir {
    /// Opens the directory. It takes no lock.
    pub fn open(path: &Path) -> io::Result<Self> {
        let directory = File::open(path)?;
        let pinned = PathBuf::from(format!("{DESCRIPTORS}{}", directory.as_raw_fd()));
        let pinned = is_at(&directory, &pinned).then_some(pinned);
        let lock_file = File::open(pinned.as_deref().unwrap_or(path).join("LOCK"))?;
        Ok(Self { directory, lock_file, opened_as: path.to_owned(), pinned })
    }

    /// Returns the path for file operations in this process.
    pub fn path(&self) -> &Path {
        self.pinned.as_deref().unwrap_or(&self.opened_as)
    }

    /// Returns the path under which users and other processes find the directory now.
    pub fn current_path(&self) -> PathBuf {
        let moved = self.pinned.as_ref().filter(|_| !is_at(&self.directory, &self.opened_as));
        moved.and_then(|pinned| pinned.read_link().ok()).unwrap_or_else(|| self.opened_as.clone())
    }

    /// Fails if the lock file has been removed, or if [`Self::path`] no longer leads to the directory.
    pub fn check(&self) -> io::Result<()> {
        if self.lock_file.metadata()?.nlink() > 0 && (self.pinned.is_some() || is_at(&self.directory, self.path())) {
            return Ok(());
        }
        let message = format!("the data directory {} or its LOCK file was removed", self.opened_as.display());
        Err(io::Error::new(io::ErrorKind::NotFound, with_real_paths(&message).into_owned()))
    }
}

/// Replaces the descriptor paths in a message with the paths of their directories, which must still be open.
pub fn with_real_paths(message: &str) -> Cow<'_, str> {
    let Some((before, rest)) = message.split_once(DESCRIPTORS) else { return message.into() };
    let mut readable = before.to_owned();
    for part in rest.split(DESCRIPTORS) {
        let (number, after) = part.split_at(part.bytes().take_while(u8::is_ascii_digit).count());
        let pinned = PathBuf::from(format!("{DESCRIPTORS}{number}"));
        readable += &pinned.read_link().unwrap_or(pinned).to_string_lossy();
        readable += after;
    }
    readable.into()
}
