//! The scratch directory of an in-memory database. RocksDB and spill files need one, although nothing in it is kept.

use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicU64, Ordering};

use cairn_base::seam::{Disk, DiskLock, RealDisk};

use crate::Error;

/// The prefix of the directory names.
const NAME: &str = "cairn-memory-";

/// A directory that is removed when this is dropped.
pub(crate) struct TempDir {
    pub(crate) path: PathBuf,
    /// Released however the process ends, so another server can detect that the directory is abandoned.
    _lock: Box<dyn DiskLock>,
}

impl TempDir {
    /// Creates a directory in `parent`, and removes those that killed servers have left there.
    pub(crate) fn make(parent: &Path) -> Result<Self, Error> {
        remove_left_over(parent);
        // One process may run several in-memory nodes.
        static NEXT: AtomicU64 = AtomicU64::new(1);
        let path = parent.join(format!("{NAME}{}-{}", std::process::id(), NEXT.fetch_add(1, Ordering::Relaxed)));
        let made = std::fs::create_dir_all(&path).and_then(|()| RealDisk.lock(&path.join("LOCK")));
        let lock = made.map_err(|error| Error::io(format!("cannot create {}", path.display()), error))?;
        Ok(Self { path, _lock: lock })
    }
}

impl Drop for TempDir {
    fn drop(&mut self) {
        // The next in-memory server removes any remains.
        let _ = std::fs::remove_dir_all(&self.path);
    }
}

fn remove_left_over(parent: &Path) {
    let Ok(entries) = std::fs::read_dir(parent) else { return };
    let ours = entries.flatten().filter(|entry| entry.file_name().to_string_lossy().starts_with(NAME));
    for path in ours.map(|entry| entry.path()) {
        let lock = path.join("LOCK");
        // A directory without a lock file is still being created.
        if lock.exists()
            && let Ok(_lock) = RealDisk.lock(&lock)
        {
            // It may belong to another user.
            let _ = std::fs::remove_dir_all(&path);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_unlocked_directories_are_removed() {
        let parent = tempfile::tempdir().expect("a directory");
        let (dead, foreign) = (parent.path().join(format!("{NAME}0")), parent.path().join("other"));
        for dir in [&dead, &foreign] {
            std::fs::create_dir(dir).expect("made");
            std::fs::write(dir.join("LOCK"), "").expect("written");
        }
        let living = TempDir::make(parent.path()).expect("made");
        remove_left_over(parent.path());
        assert!(!dead.exists() && foreign.exists() && living.path.exists());
    }
}
