//! Atomic replacement of a dump file or directory. The previous dump stays intact until the new one is on disk.

use std::fs::{self, File, TryLockError};
use std::io::{self, BufRead, BufReader, BufWriter, Write};
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};

use cairn_client::{Error, Result};

use crate::dump::FIRST_LINE;
use crate::file_error;

/// The script of a dump directory. It includes the files in [`TABLES`].
const SCRIPT: &str = "dump.sql";
pub(crate) const TABLES: &str = "tables";

/// Returns the script of a dump directory, or `None` if `path` is not one.
pub fn script_of_directory(path: &Path) -> Option<PathBuf> {
    Some(path.join(SCRIPT)).filter(|script| script.is_file())
}

/// An exclusive lock on a file. Dropping it removes the file, unless it has been renamed.
#[derive(Debug)]
pub(crate) struct LockedFile {
    path: PathBuf,
    file: File,
}

impl LockedFile {
    /// Returns whether the file still exists, but under another path.
    pub(crate) fn has_moved(&self) -> bool {
        self.file.metadata().is_ok_and(|metadata| metadata.nlink() > 0) && !is_at(&self.file, &self.path)
    }

    /// Locks a hidden file next to `subject`. A file that a killed process has left is reused.
    pub(crate) fn beside(subject: &Path, suffix: &str) -> Result<Self> {
        let name = subject.file_name().unwrap_or_default().to_string_lossy();
        let path = subject.with_file_name(format!(".{name}.cairn-{suffix}"));
        let failed = |cause| file_error("write", subject.display(), cause);
        let file = File::options().write(true).create(true).truncate(false).open(&path).map_err(failed)?;
        match file.try_lock() {
            // The previous holder may have renamed or removed the file before it released the lock.
            Ok(()) if is_at(&file, &path) => Ok(Self { path, file }),
            Err(TryLockError::Error(cause)) => Err(failed(cause)),
            _ => Err(Error::new("55006", format!("\"{}\" is in use by another process", subject.display()))),
        }
    }
}

fn is_at(file: &File, path: &Path) -> bool {
    let identity = |metadata: io::Result<fs::Metadata>| metadata.ok().map(|it| (it.dev(), it.ino()));
    identity(file.metadata()) == identity(fs::symlink_metadata(path))
}

impl Drop for LockedFile {
    fn drop(&mut self) {
        if is_at(&self.file, &self.path) {
            // The next run reuses a file that cannot be removed.
            let _ = fs::remove_file(&self.path);
        }
    }
}

/// The work of writing a file.
pub(crate) type Fill<'a> = &'a mut dyn FnMut(&mut dyn Write) -> Result<()>;

/// Fills `file` and syncs it, if it is a regular file.
fn fill_and_sync(file: &File, path: &Path, fill: Fill<'_>) -> Result<()> {
    let mut output = BufWriter::with_capacity(256 << 10, file);
    fill(&mut output)?;
    let sync = |()| if file.metadata()?.is_file() { file.sync_all() } else { Ok(()) };
    output.flush().and_then(sync).map_err(|cause| file_error("write", path.display(), cause))
}

/// Writes a file in place.
pub(crate) fn write_file(path: &Path, fill: Fill<'_>) -> Result<()> {
    fill_and_sync(&File::create(path).map_err(|cause| file_error("write", path.display(), cause))?, path, fill)
}

fn sync_directory(path: &Path) -> io::Result<()> {
    File::open(if path.as_os_str().is_empty() { Path::new(".") } else { path })?.sync_all()
}

/// Creates or replaces a file, and keeps its mode. A device or a pipe is written directly.
pub(crate) fn replace_file(path: &Path, fill: Fill<'_>) -> Result<()> {
    let existing = fs::metadata(path).ok();
    if existing.as_ref().is_some_and(|existing| !existing.is_file()) {
        return write_file(path, fill);
    }
    let failed = |cause| file_error("write", path.display(), cause);
    let resolved = if path.is_symlink() { path.canonicalize().map_err(failed)? } else { path.to_owned() };
    let partial = LockedFile::beside(&resolved, "partial")?;
    partial.file.set_len(0).map_err(failed)?;
    if let Some(existing) = existing {
        partial.file.set_permissions(existing.permissions()).map_err(failed)?;
    }
    fill_and_sync(&partial.file, path, fill)?;
    fs::rename(&partial.path, &resolved).map_err(failed)?;
    sync_directory(resolved.parent().unwrap_or(&resolved)).map_err(failed)
}

/// Creates or replaces the script and the table files in a directory. Its other files, such as `.git`, stay. `fill`
/// receives the script and the directory that will contain it.
pub(crate) fn replace_directory(path: &Path, mut fill: impl FnMut(&mut dyn Write, &Path) -> Result<()>) -> Result<()> {
    let failed = |cause| file_error("write", path.display(), cause);
    fs::create_dir_all(path).map_err(failed)?;
    let _lock = LockedFile::beside(&path.join(SCRIPT), "lock")?;
    let (new, old) = (path.join(".cairn-new"), path.join(".cairn-old"));
    // An interrupted replacement has moved the script away, and may have left the table files.
    let is_replaceable = match [path, &old].into_iter().find_map(script_of_directory) {
        Some(script) => is_dump(&script) && has_only_scripts(&path.join(TABLES)),
        None => !path.join(TABLES).exists(),
    };
    if !is_replaceable {
        let message = format!("\"{}\" has a {SCRIPT} or {TABLES}/ that cairn dump did not write", path.display());
        return Err(Error::new("58P02", message));
    }
    remove_if_exists(&new).and_then(|()| fs::create_dir_all(new.join(TABLES))).map_err(failed)?;
    if let Err(error) = write_file(&new.join(SCRIPT), &mut |script| fill(script, &new)) {
        // The next dump also removes it.
        let _ = fs::remove_dir_all(&new);
        return Err(error);
    }
    // The script leaves first and arrives last, so it never includes the files of another dump.
    let swap = || {
        sync_directory(&new.join(TABLES))?;
        remove_if_exists(&old.join(TABLES))?;
        fs::create_dir_all(&old)?;
        for name in [SCRIPT, TABLES].into_iter().filter(|name| path.join(name).exists()) {
            fs::rename(path.join(name), old.join(name))?;
        }
        for name in [TABLES, SCRIPT] {
            fs::rename(new.join(name), path.join(name))?;
        }
        sync_directory(path)?;
        fs::remove_dir(&new)?;
        fs::remove_dir_all(&old)
    };
    swap().map_err(failed)
}

pub(crate) fn is_dump(script: &Path) -> bool {
    let first = File::open(script).ok().and_then(|file| BufReader::new(file).lines().next()?.ok());
    first.is_some_and(|line| line == FIRST_LINE)
}

fn has_only_scripts(directory: &Path) -> bool {
    let mut entries = fs::read_dir(directory).into_iter().flatten().flatten();
    entries.all(|entry| entry.path().extension().is_some_and(|extension| extension == "sql"))
}

fn remove_if_exists(directory: &Path) -> io::Result<()> {
    if directory.exists() { fs::remove_dir_all(directory) } else { Ok(()) }
}
