//! Sequential access to server files for COPY. The caller encodes and decodes the contents.

use std::fs::{File, Metadata, OpenOptions, Permissions};
use std::io::{self, Write};
use std::os::unix::fs::{FileTypeExt, MetadataExt, OpenOptionsExt, PermissionsExt, fchown};
use std::path::{Path, PathBuf};

use cairn_sql_types::{SqlError, SqlState};

use crate::paths::{UNDEFINED_FILE, check_kind, failed, fill, open_file};

/// The mode of a file that COPY TO creates. As in PostgreSQL, the server's umask does not apply.
const NEW_FILE_MODE: u32 = 0o644;

/// The file of COPY FROM.
#[derive(Debug)]
pub struct FileReader {
    path: PathBuf,
    file: File,
}

impl FileReader {
    /// Opens a file. Fails with 58P01, 42501 or 42809, like PostgreSQL's COPY.
    pub fn open(path: &str) -> Result<Self, SqlError> {
        let path = PathBuf::from(path);
        let (file, _) = open_file(&path).map_err(|error| with_client_side_hint(error, "COPY FROM", "read"))?;
        Ok(Self { path, file })
    }

    /// Reads up to `bytes` bytes. The result is empty at the end of the file.
    pub fn read(&mut self, bytes: usize) -> Result<Vec<u8>, SqlError> {
        let mut data = vec![0; bytes];
        let length = fill(&mut self.file, &mut data).map_err(|error| failed(&error, "read", &self.path, ""))?;
        data.truncate(length);
        Ok(data)
    }
}

/// Adds PostgreSQL's hint about `\copy`, because the user may have meant a file on the client.
pub(crate) fn with_client_side_hint(error: SqlError, command: &str, verb: &str) -> SqlError {
    match error.state() {
        UNDEFINED_FILE | SqlState::INSUFFICIENT_PRIVILEGE => error.hint(format!(
            "{command} instructs the PostgreSQL server process to {verb} a file. \
             You may want a client-side facility such as psql's \\copy."
        )),
        _ => error,
    }
}

/// The file of COPY TO. It is written under a temporary name, and removed if the writer is dropped before
/// [`Self::finish`].
#[derive(Debug)]
pub struct FileWriter {
    path: PathBuf,
    file: File,
    /// `None` for a character device, which is written directly.
    temporary: Option<PathBuf>,
}

impl FileWriter {
    /// Creates the file. Fails with 42602 for a relative path, and otherwise like [`FileReader::open`].
    pub fn create(path: &str) -> Result<Self, SqlError> {
        Self::new(path).map_err(|error| with_client_side_hint(error, "COPY TO", "write"))
    }

    fn new(path: &str) -> Result<Self, SqlError> {
        let path = Path::new(path);
        if !path.is_absolute() {
            return Err(SqlError::new(SqlState::INVALID_NAME, "relative path not allowed for COPY to file"));
        }
        // Resolve symbolic links, so that the rename replaces the target and not the link.
        let path = path.canonicalize().unwrap_or_else(|_| path.to_owned());
        let failed = |error| failed(&error, "open", &path, "for writing");
        let existing = std::fs::metadata(&path).ok();
        if let Some(about) = &existing {
            if about.file_type().is_char_device() {
                let file = OpenOptions::new().write(true).open(&path).map_err(failed)?;
                return Ok(Self { path, file, temporary: None });
            }
            check_kind(&path, about)?;
            // A rename would replace even a file that the server may not write.
            OpenOptions::new().write(true).open(&path).map_err(failed)?;
        }
        let name = path.file_name().unwrap_or_default().to_string_lossy().into_owned();
        let mut number = 0;
        let (file, temporary) = loop {
            let temporary = path.with_file_name(format!(".{name}.{}-{number}.part", std::process::id()));
            // The file is private until it has its final permissions.
            match OpenOptions::new().write(true).create_new(true).mode(0o600).open(&temporary) {
                Err(error) if error.kind() == io::ErrorKind::AlreadyExists => number += 1,
                Err(error) => return Err(failed(error)),
                Ok(file) => break (file, temporary),
            }
        };
        let writer = Self { path, file, temporary: Some(temporary) };
        let permitted = match &existing {
            Some(about) => copy_permissions(about, &writer.file),
            None => writer.file.set_permissions(Permissions::from_mode(NEW_FILE_MODE)),
        };
        match permitted {
            // File systems without modes, such as FAT, refuse the change.
            Err(error) if !matches!(error.kind(), io::ErrorKind::PermissionDenied | io::ErrorKind::Unsupported) => {
                Err(writer.failed(&error))
            }
            _ => Ok(writer),
        }
    }

    /// Appends bytes.
    pub fn write(&mut self, data: &[u8]) -> Result<(), SqlError> {
        self.file.write_all(data).map_err(|error| self.failed(&error))
    }

    /// Syncs the file and renames it to its final name.
    pub fn finish(mut self) -> Result<(), SqlError> {
        let Some(temporary) = &self.temporary else { return Ok(()) };
        let done = self.file.sync_all().and_then(|()| std::fs::rename(temporary, &self.path));
        done.map_err(|error| self.failed(&error))?;
        self.temporary = None;
        Ok(())
    }

    fn failed(&self, error: &io::Error) -> SqlError {
        failed(error, "write", &self.path, "")
    }
}

/// Gives `file` the mode of the file that it replaces, and its owner and group where the process may set them.
fn copy_permissions(replaced: &Metadata, file: &File) -> io::Result<()> {
    let group = Some(replaced.gid());
    let has_group = fchown(file, Some(replaced.uid()), group).or_else(|_| fchown(file, None, group)).is_ok();
    // The group's permissions must not pass to a different group.
    let mask = if has_group { 0o777 } else { 0o707 };
    file.set_permissions(Permissions::from_mode(replaced.mode() & mask))
}

impl Drop for FileWriter {
    fn drop(&mut self) {
        if let Some(temporary) = &self.temporary {
            // Best effort: the file may already be gone, and there is no caller to report to.
            let _ = std::fs::remove_file(temporary);
        }
    }
}
