//! Creation of a read-only file that replaces nothing and is never visible in part.
//!
//! The file has no name while it is written, so even a killed process leaves nothing. A file system without
//! `O_TMPFILE` gets a hidden temporary file instead.

use std::fs::{File, Permissions};
use std::io::{self, BufWriter, Write};
use std::os::fd::AsRawFd;
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};

use cairn_client::{Error, Result};
use rustix::fs::{AtFlags, CWD, Mode, OFlags};
use tempfile::TempPath;

/// Readable by all that the umask admits. Overwriting a file would break the processes that have it mapped.
const MODE: u32 = 0o444;

/// A file that is being written. Dropping it discards the contents.
pub(crate) struct NewFile {
    path: PathBuf,
    output: BufWriter<File>,
    temporary: Option<TempPath>,
}

impl NewFile {
    /// Starts a file. Fails at once if `path` exists or its directory is not writable.
    pub(crate) fn create(path: &Path) -> Result<Self> {
        let create = || -> io::Result<(File, Option<TempPath>)> {
            if path.symlink_metadata().is_ok() {
                return Err(io::ErrorKind::AlreadyExists.into());
            } else if path.file_name().is_none() || path.as_os_str().as_encoded_bytes().ends_with(b"/") {
                return Err(io::Error::other("the path has no file name"));
            }
            let flags = OFlags::TMPFILE | OFlags::WRONLY | OFlags::CLOEXEC;
            if let Ok(unnamed) = rustix::fs::open(directory_of(path), flags, Mode::from_raw_mode(MODE)) {
                return Ok((unnamed.into(), None));
            }
            // This reports a missing directory without the temporary name.
            directory_of(path).metadata()?;
            let mut named = tempfile::Builder::new();
            named.prefix(".cairn-bake-").permissions(Permissions::from_mode(MODE));
            let (file, temporary) = named.tempfile_in(directory_of(path))?.into_parts();
            Ok((file, Some(temporary)))
        };
        let (file, temporary) = create().map_err(|cause| failed(path, cause))?;
        Ok(Self { path: path.to_owned(), output: BufWriter::with_capacity(256 << 10, file), temporary })
    }

    pub(crate) fn writer(&mut self) -> &mut dyn Write {
        &mut self.output
    }

    /// Syncs the file and gives it its name, unless another file has taken it meanwhile. Returns its size.
    pub(crate) fn publish(self) -> Result<u64> {
        let Self { path, mut output, temporary } = self;
        let publish = || -> io::Result<u64> {
            output.flush()?;
            let file = output.get_ref();
            file.sync_all()?;
            match temporary {
                Some(temporary) => temporary.persist_noclobber(&path)?,
                None => {
                    let unnamed = format!("/proc/self/fd/{}", file.as_raw_fd());
                    rustix::fs::linkat(CWD, unnamed, CWD, &path, AtFlags::SYMLINK_FOLLOW)?;
                }
            }
            File::open(directory_of(&path))?.sync_all()?;
            Ok(file.metadata()?.len())
        };
        publish().map_err(|cause| failed(&path, cause))
    }
}

fn directory_of(path: &Path) -> &Path {
    path.parent().filter(|parent| !parent.as_os_str().is_empty()).unwrap_or(Path::new("."))
}

fn failed(path: &Path, cause: io::Error) -> Error {
    match cause.kind() {
        io::ErrorKind::AlreadyExists => {
            Error::new("58P02", format!("\"{}\" already exists, and baking never replaces a file", path.display()))
        }
        _ => cairn_dump::file_error("create", path.display(), cause),
    }
}
