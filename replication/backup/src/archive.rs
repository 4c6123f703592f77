//! `cairn archive`: continuous WAL archiving for point-in-time restore.
//!
//! The archiver follows leader changes. If it was down for longer than the leaders retain their logs, it starts a new
//! generation with a new base backup, and the time in between cannot be restored. A lock file keeps a second archiver
//! out of the directory.

use std::fs::File;
use std::path::{Path, PathBuf};
use std::rc::Rc;
use std::time::Duration;

use cairn_cluster::os::make_private;
use cairn_cluster::{LocalStorage, block_on};
use cairn_config::Config;

use crate::Error;
use crate::archiver::{Shared, follow_all};
use crate::generation::generations;

/// The settings of an archiver.
pub struct ArchiveOptions {
    /// The configuration, which supplies the credentials.
    pub config: Config,
    /// Opens the engines that store base backups.
    pub storage: Rc<dyn LocalStorage>,
    /// The peer address of any instance of the database.
    pub peer: String,
    /// The directory of the archive.
    pub archive: PathBuf,
    /// The age at which a generation is succeeded by a new one.
    pub generation_age_max: Duration,
    /// Receives progress reports and the errors that are retried.
    pub report: fn(Event<'_>),
}

/// What a running archiver reports.
#[derive(Clone, Copy, Debug)]
pub enum Event<'a> {
    /// A generation has started with the base backup in this directory.
    NewGeneration(&'a Path),
    /// Archiving is delayed for this reason, and continues when the cause is gone.
    Delayed(&'a str),
}

/// Archives until `stop` completes, and returns its result. Unreachable replica sets are retried; an error is returned
/// only if archiving cannot continue.
pub fn archive<T>(options: ArchiveOptions, stop: impl Future<Output = T>) -> Result<T, Error> {
    let path = &options.archive;
    std::fs::create_dir_all(path).map_err(|error| Error::failed(format!("cannot create {}", path.display()), error))?;
    let is_ours = |name: &std::ffi::OsStr| name == "LOCK" || name == "new" || name == TIERS;
    let is_other = generations(path)?.is_empty()
        && path.read_dir().is_ok_and(|files| files.flatten().any(|file| !is_ours(&file.file_name())));
    if is_other {
        return Err(Error::Destination(format!(
            "{} contains other files: an archive needs its own directory",
            path.display()
        )));
    }
    make_private(path);
    let lock = File::create(path.join("LOCK"))
        .map_err(|error| Error::failed(format!("cannot write to {}", path.display()), error))?;
    lock.try_lock()
        .map_err(|_| Error::Destination(format!("archive {} is in use by another process", path.display())))?;
    block_on(async {
        tokio::select! {
            stopped = stop => Ok(stopped),
            Err(error) = follow_all(Rc::new(options), Rc::new(Shared::new(true))) => Err(error),
        }
    })
}

/// The subdirectory of an archive or backup that holds the replica sets other than the primary one.
pub(crate) const TIERS: &str = "tiers";

/// Returns the directory of a replica set, such as `tiers/hot-1` for `hot/1`. Different names never share one.
pub(crate) fn directory_of(cluster: &str, within: &Path) -> PathBuf {
    let letter = |letter: char| match letter {
        '/' => "-".to_owned(),
        '-' => "--".to_owned(),
        letter if letter.is_alphanumeric() || letter == '_' => letter.to_string(),
        other => format!("%{:x}", u32::from(other)),
    };
    within.join(TIERS).join(cluster.chars().map(letter).collect::<String>())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_replica_set_has_its_own_directory() {
        let directory = |name| directory_of(name, Path::new("a")).to_str().expect("UTF-8").to_owned();
        let directories = ["cold", "hot/1", "hot-1", "..", "a b"].map(directory);
        assert_eq!(directories, ["a/tiers/cold", "a/tiers/hot-1", "a/tiers/hot--1", "a/tiers/%2e%2e", "a/tiers/a%20b"]);
    }
}
