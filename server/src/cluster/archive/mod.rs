//! `cairn archive`: keeps everything that a database commits, so that `cairn restore` can bring back any moment.
//!
//! ```text
//!   cluster   --- image: all rows of one moment ---> chapter/data
//!             --- what is committed, for ever -----> chapter/log ----+
//!   others    --- the same ------------------------> tiers/hot-1 ----+---- restore ----> data directories as they were then
//!   database  --- where all of them stand ---------> chapter/MARKS --+
//! ```
//! It is a process of its own, on any machine. When a leader changes, it goes on with the next one. When it was away for longer than
//! instances remember what was committed, it begins a new chapter with all rows; nothing in between can be brought back.
//!
//! Reading order: `chapter` (files), `follow`, `choose`, `restore`, `target` (is `--until` reachable?),
//! `detach` (what becomes of transactions between clusters).

mod chapter;
mod choose;
mod detach;
mod follow;
mod restore;
mod target;

use std::fs::File;
use std::path::{Path, PathBuf};
use std::rc::Rc;
use std::time::Duration;

use cairn_config::Config;

use self::chapter::chapters;
pub(super) use self::follow::{Together, follow_all, until_restorable};
pub(crate) use self::restore::restore;
pub(super) use self::restore::take;
use crate::engines::Registration;
use crate::shutdown;

/// How an archive is kept.
pub(crate) struct Keeping {
    pub(crate) config: Config,
    pub(crate) engines: Vec<Registration>,
    /// An instance of the database.
    pub(crate) peer: String,
    pub(crate) archive: PathBuf,
    /// A chapter that is older gets a successor.
    pub(crate) chapter: Duration,
    /// Whoever does not answer may come back.
    pub(crate) is_patient: bool,
}

/// Keeps the archive until the process is told to end.
pub(crate) fn archive(keeping: Keeping) -> Result<String, String> {
    let path = &keeping.archive;
    std::fs::create_dir_all(path).map_err(|error| format!("cannot create {}: {error}", path.display()))?;
    let is_ours = |name: &std::ffi::OsStr| name == "LOCK" || name == "new" || name == TIERS;
    let is_other = chapters(path)?.is_empty()
        && path.read_dir().is_ok_and(|files| files.flatten().any(|file| !is_ours(&file.file_name())));
    if is_other {
        return Err(format!("{} holds something else: an archive gets a directory of its own", path.display()));
    }
    crate::permissions::make_private(path);
    let lock =
        File::create(path.join("LOCK")).map_err(|error| format!("cannot write to {}: {error}", path.display()))?;
    lock.try_lock().map_err(|_| format!("another process keeps {}", path.display()))?;
    run(async {
        tokio::select! {
            signal = shutdown::requested() => signal.map(|signal| format!("stopped by {signal}")).map_err(|error| error.to_string()),
            Err(reason) = follow_all(Rc::new(keeping), Rc::default()) => Err(reason),
        }
    })
}

/// Runs something on this thread to its end.
pub(super) fn run<T>(work: impl Future<Output = Result<T, String>>) -> Result<T, String> {
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build();
    let runtime = runtime.map_err(|error| error.to_string())?;
    tokio::task::LocalSet::new().block_on(&runtime, work)
}

/// Where other clusters have their place beside the database's own, in archives and backups.
const TIERS: &str = "tiers";

/// The place of `hot/1`: `tiers/hot-1`.
fn place_of(cluster: &str, within: &Path) -> PathBuf {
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
    fn every_cluster_has_a_place_of_its_own() {
        let place = |name| place_of(name, Path::new("a")).to_str().expect("UTF-8").to_owned();
        let places = ["cold", "hot/1", "hot-1", "..", "a b"].map(place);
        assert_eq!(places, ["a/tiers/cold", "a/tiers/hot-1", "a/tiers/hot--1", "a/tiers/%2e%2e", "a/tiers/a%20b"]);
    }
}
