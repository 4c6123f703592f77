//! Staging directory for `cairn backup` and `cairn restore`. An incomplete data directory never opens as a complete
//! one.
//!
//! A target that does not exist is staged beside itself, as `NAME.half`, and renamed. An existing empty target is
//! staged in `NAME/.half` and its entries are moved up. A rename onto the target would lose its owner, and
//! fails for `.`, a symbolic link and a mount point.

use std::ffi::OsString;
use std::io::{self, ErrorKind};
use std::path::{Path, PathBuf};

use cairn_cluster::os::{make_private, sync_parent};

use crate::Error;

const SUFFIX: &str = ".half";
/// The server refuses a non-empty directory without this file, so it is moved last.
const FORMAT: &str = "FORMAT";

/// The temporary location of a new data directory. Dropping it removes whatever was not published.
pub(crate) struct Staging {
    target: PathBuf,
    path: PathBuf,
    target_exists: bool,
}

impl Staging {
    /// Checks that `target` is absent or empty, and removes the remains of an interrupted attempt.
    pub(crate) fn new(target: &Path) -> Result<Self, Error> {
        // Drops trailing slashes and `.` components.
        let target: PathBuf = target.components().collect();
        let failed = |error| cannot_write(&target, error);
        let target_exists = match std::fs::read_dir(&target) {
            Ok(entries) => {
                for entry in entries {
                    if entry.map_err(failed)?.file_name() != SUFFIX {
                        return Err(Error::Destination(format!(
                            "{} is not empty: specify a new or empty directory",
                            target.display()
                        )));
                    }
                }
                true
            }
            Err(_) if target.is_symlink() && !target.exists() => {
                return Err(Error::Destination(format!(
                    "{} is a symbolic link to a directory that does not exist",
                    target.display()
                )));
            }
            Err(error) if error.kind() == ErrorKind::NotFound && target.file_name().is_some() => false,
            Err(error) => return Err(failed(error)),
        };
        let path = match target_exists {
            true => target.join(SUFFIX),
            false => {
                target.with_file_name(OsString::from_iter([target.file_name().unwrap_or_default(), SUFFIX.as_ref()]))
            }
        };
        if path.exists() {
            std::fs::remove_dir_all(&path).map_err(|error| cannot_write(&path, error))?;
        }
        Ok(Self { target, path, target_exists })
    }

    /// Returns the directory to write to. The caller creates it.
    pub(crate) fn path(&self) -> &Path {
        &self.path
    }

    /// Makes `complete`, which is [`Self::path`] or a directory in it, the target.
    pub(crate) fn publish(&self, complete: &Path) -> Result<(), Error> {
        let published = match self.target_exists {
            true => {
                make_private(&self.target);
                move_entries(complete, &self.target)
            }
            false => std::fs::rename(complete, &self.target).and_then(|()| sync_parent(&self.target)),
        };
        published.map_err(|error| cannot_write(&self.target, error))
    }
}

impl Drop for Staging {
    fn drop(&mut self) {
        // The directory is gone after a rename. The next attempt removes one that cannot be removed now.
        let _ = std::fs::remove_dir_all(&self.path);
    }
}

fn move_entries(from: &Path, to: &Path) -> io::Result<()> {
    let names = std::fs::read_dir(from)?.map(|entry| Ok(entry?.file_name())).collect::<io::Result<Vec<_>>>()?;
    for name in names.iter().filter(|name| *name != FORMAT) {
        std::fs::rename(from.join(name), to.join(name))?;
    }
    let format = to.join(FORMAT);
    sync_parent(&format)?;
    std::fs::rename(from.join(FORMAT), &format)?;
    sync_parent(&format)
}

pub(crate) fn cannot_write(path: &Path, error: io::Error) -> Error {
    Error::failed(format!("cannot write {}", path.display()), error)
}
