//! The log marker file. It is stored outside the log directory and records a lower bound of the synced index. WAL
//! segments look like ordinary `*.log` files, and if an operator deletes them, startup must not mistake the last
//! checkpoint for the current state.
//!
//! The marker is written only after its index is synced, and synced records remain in the log or in the engines. It is
//! therefore valid after any crash. A directory without a marker opens normally and gets one.

use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use cairn_base::LogIndex;
use cairn_base::seam::{Disk, OpenMode};

use crate::data_dir::{DataDir, DataDirError, failed};

/// The contents of the marker file.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct Noted {
    /// The log was synced at least up to this index.
    pub synced: LogIndex,
    /// Records before this index are not needed and may have been truncated. Zero means that the engines determine it.
    pub from: LogIndex,
}

/// The marker file: `LOG` in a data directory, or `CLUSTER-LOG` on a replicated instance.
#[derive(Clone, Debug)]
pub struct LogNote {
    disk: Arc<dyn Disk>,
    dir: PathBuf,
    log: PathBuf,
    name: &'static str,
}

impl Noted {
    fn parse(text: &str) -> Option<Self> {
        let mut lines = text.lines();
        let mut number =
            |name: &str| lines.next().map(|line| line.strip_prefix(name)?.trim().parse().ok().map(LogIndex));
        Some(Self { synced: number("synced ")??, from: number("from ").unwrap_or(Some(LogIndex::ZERO))? })
    }

    fn text(self) -> String {
        let synced = format!("synced {}\n", self.synced.0);
        if self.from == LogIndex::ZERO { synced } else { format!("{synced}from {}\n", self.from.0) }
    }
}

impl LogNote {
    /// Returns the marker of a single-node directory.
    pub fn of(dir: &DataDir) -> Self {
        Self { disk: dir.disk.clone(), dir: dir.path.clone(), log: dir.log(), name: "LOG" }
    }

    /// Returns the marker of a replicated instance.
    pub fn of_cluster(dir: &DataDir) -> Self {
        Self { log: dir.cluster_log(), name: "CLUSTER-LOG", ..Self::of(dir) }
    }

    /// Reads the marker, or returns zeros if there is none. Fails if the marker exists but the log has no segments.
    pub fn check(&self) -> Result<Noted, DataDirError> {
        let path = self.path();
        let text = match self.disk.read(&path) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(Noted::default()),
            text => text.map_err(failed("read", &path))?,
        };
        let text = String::from_utf8_lossy(&text).into_owned();
        let Some(noted) = Noted::parse(&text) else { return Err(DataDirError::Format { file: path, found: text }) };
        match self.has_log().map_err(failed("list the directory", &self.log))? {
            true => Ok(noted),
            false => Err(DataDirError::LogGone { log: self.log.clone(), index: noted.synced.0, note: path }),
        }
    }

    /// Durably replaces the marker. Blocks, so it must not run on the core.
    pub fn write(&self, noted: Noted) -> Result<(), DataDirError> {
        self.replace(noted).map_err(failed("write", &self.path()))
    }

    fn replace(&self, noted: Noted) -> io::Result<()> {
        let new = self.dir.join(self.name).with_extension("new");
        let file = self.disk.open(&new, OpenMode::Create)?;
        file.set_len(0)?;
        file.write_at(noted.text().as_bytes(), 0)?;
        file.sync_data()?;
        self.disk.rename(&new, &self.path())?;
        self.disk.sync_dir(&self.dir)
    }

    fn path(&self) -> PathBuf {
        self.dir.join(self.name)
    }

    fn has_log(&self) -> io::Result<bool> {
        match self.disk.list(&self.log) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(false),
            names => Ok(names?.iter().any(|name| Path::new(name).extension().is_some_and(|end| end == "log"))),
        }
    }
}

#[cfg(test)]
mod tests {
    use cairn_base::seam::RealDisk;

    use super::*;

    #[test]
    fn a_log_that_has_gone_is_missed() {
        let place = tempfile::tempdir().expect("a directory");
        let dir = DataDir::open(Arc::new(RealDisk), place.path()).expect("open");
        let note = LogNote::of(&dir);
        assert_eq!(note.check().expect("an old directory"), Noted::default());
        std::fs::create_dir(dir.log()).expect("made");
        let segment = dir.log().join("000000000001.log");
        std::fs::write(&segment, "").expect("written");
        note.write(Noted { synced: LogIndex(7), from: LogIndex::ZERO }).expect("noted");
        assert_eq!(note.check().expect("all is there").synced, LogIndex(7));
        let noted = Noted { synced: LogIndex(12), from: LogIndex(3) };
        note.write(noted).expect("noted again");
        assert_eq!(note.check().expect("all is there"), noted);
        std::fs::remove_file(segment).expect("removed");
        let error = note.check().expect_err("gone").to_string();
        assert!(error.contains("log") && error.contains("12"), "{error}");
        std::fs::write(dir.path.join("LOG"), "something else").expect("written");
        assert!(note.check().is_err());
    }
}
