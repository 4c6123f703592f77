//! The file that keeps an in-memory server's data between runs.
//!
//! The file is saved only after it has been loaded completely or found missing. A failed start therefore never
//! replaces data with an empty dump.

use std::fs::DirBuilder;
use std::io::ErrorKind;
use std::os::unix::fs::DirBuilderExt;
use std::path::{Path, PathBuf};
use std::time::{Duration, UNIX_EPOCH};

use cairn_client::{Config, Connection, Error, Result};

use crate::output::{LockedFile, is_dump};
use crate::schema::select;
use crate::{Contents, Dump, Progress, Scope, TextLines, file_error, restore};

/// Returns the bytes that an in-memory server has committed since its last complete dump.
pub fn dirty_bytes(config: &Config) -> Result<u64> {
    let rows = select(&mut Connection::connect(config)?, "SELECT pg_catalog.pg_stat_get_dirty_bytes()")?;
    Ok(rows.first().and_then(|row| row.text(0)?.parse().ok()).unwrap_or(0))
}

/// Where a dump at shutdown went.
#[derive(Debug)]
pub enum Saved {
    /// To the dump file, if it is to be saved at all.
    AsRequested,
    /// The dump file could not be written. The text names the cause and the file that has the data.
    InTemporaryDirectory(String),
}

/// A dump file that has been loaded.
#[derive(Debug)]
pub struct DumpFile {
    path: PathBuf,
    /// Excludes other processes, whose dumps would overwrite each other. `None` if the file is only read.
    lock: Option<LockedFile>,
    /// Whether the file did not exist.
    pub is_new: bool,
}

impl DumpFile {
    /// Restores `path` into an empty server. If it `will_save`, the file may be missing or empty, but must be writable.
    pub fn load(
        config: &Config,
        path: &Path,
        will_save: bool,
        progress: Progress<'_>,
        warn: &dyn Fn(&str),
    ) -> Result<Self> {
        let is_new = will_save && path.symlink_metadata().is_err_and(|error| error.kind() == ErrorKind::NotFound);
        let resolved = match will_save && !is_new {
            true => path.canonicalize().map_err(|cause| file_error("open", path.display(), cause))?,
            false => path.to_owned(),
        };
        if will_save && !is_new && !resolved.is_file() {
            return Err(Error::new("58030", format!("\"{}\" is not a regular file", path.display())));
        }
        let lock = will_save.then(|| LockedFile::beside(&resolved, "lock")).transpose()?;
        // The file is examined again under the lock. An empty one, as `mktemp` creates, has nothing to lose.
        let is_empty = path.metadata().map_or(is_new, |metadata| metadata.len() == 0);
        if !(will_save && is_empty) {
            let mut loader = config.clone();
            // The files that earlier releases saved do not turn this on themselves.
            if will_save && is_dump(path) {
                loader.parameters.push(("cairn.restoring".to_owned(), "on".to_owned()));
            }
            restore(&loader, TextLines::open(path)?, progress, warn)?;
        }
        Connection::connect(config)?
            .execute("SELECT pg_catalog.cairn_mark_dumped(pg_catalog.cairn_committed_bytes())")?;
        Ok(Self { path: resolved, lock, is_new })
    }

    /// Returns whether [`Self::save`] writes the file.
    pub fn will_save(&self) -> bool {
        self.lock.is_some()
    }

    /// Terminates all sessions, so that no commit follows the snapshot, and replaces the file. The caller must have
    /// stopped accepting clients. Does nothing for a file that is only read.
    pub fn save(&self, config: &Config, progress: Progress<'_>) -> Result<Saved> {
        if !self.will_save() {
            return Ok(Saved::AsRequested);
        }
        terminate_sessions(config)?;
        let dump = Dump { config, contents: Contents::Everything, scope: Scope::Server, as_of: None, progress };
        // The path may by now name the dump file of another database.
        let saved = match self.lock.as_ref().is_some_and(LockedFile::has_moved) {
            true => Err(Error::new("58P01", "the directory of the dump file has been renamed")),
            false => dump.to_file(&self.path),
        };
        let Err(error) = saved else { return Ok(Saved::AsRequested) };
        let report = format!("{error}\n\"{}\" is unchanged.", self.path.display());
        let seconds = UNIX_EPOCH.elapsed().unwrap_or_default().as_secs();
        let directory = std::env::temp_dir().join(format!("cairn-rescue-{seconds}-{}", std::process::id()));
        let rescue = directory.join("dump.sql");
        let created = DirBuilder::new().mode(0o700).create(&directory);
        match created
            .map_err(|cause| file_error("create", directory.display(), cause))
            .and_then(|()| dump.to_file(&rescue))
        {
            Ok(()) => Ok(Saved::InTemporaryDirectory(format!("{report} The data is in \"{}\".", rescue.display()))),
            Err(second) => {
                // Only an empty directory is removed.
                let _ = std::fs::remove_dir(&directory);
                Err(Error::new(
                    error.code(),
                    format!("{report} A dump to the temporary directory also failed: {second}"),
                ))
            }
        }
    }
}

fn terminate_sessions(config: &Config) -> Result<()> {
    let query = "SELECT pg_catalog.pg_terminate_backend(pid) FROM pg_catalog.pg_stat_activity
        WHERE pid <> pg_catalog.pg_backend_pid()";
    let mut connection = Connection::connect(config)?;
    // A terminated session commits nothing more, so one that is slow to end does not prevent the dump.
    for _ in 0..1000 {
        if select(&mut connection, query)?.is_empty() {
            break;
        }
        std::thread::sleep(Duration::from_millis(10));
    }
    Ok(())
}
