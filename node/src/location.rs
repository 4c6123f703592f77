//! The directory in which an instance keeps its files.

use std::path::{Path, PathBuf};
use std::sync::Arc;

use cairn_base::pinned_dir::PinnedDir;
use cairn_base::seam::RealDisk;
use cairn_cluster::os::make_private;
use cairn_config::Config;
use cairn_storage::{DataDir, Layout};

use crate::Error;
use crate::temp_dir::TempDir;

/// An instance's directory, together with its lock.
pub(crate) enum Location {
    /// A data directory. Its path leads through the descriptor of the second field.
    Disk(DataDir, Arc<PinnedDir>),
    /// The scratch directory of an in-memory database.
    Temporary(TempDir),
    /// The scratch directory of an in-memory shard, inside that of its database.
    Nested(PathBuf),
}

impl Location {
    /// Like [`Self::open`], for a nested node.
    pub(crate) fn open_nested(config: &Config) -> Result<Self, Error> {
        if config.memory { Ok(Self::Nested(config.data_dir.clone())) } else { Self::open(config) }
    }

    /// Creates and locks the directory that `config` asks for.
    pub(crate) fn open(config: &Config) -> Result<Self, Error> {
        if config.memory {
            return Ok(Self::Temporary(TempDir::make(&std::env::temp_dir())?));
        }
        let mut dir = DataDir::open(Arc::new(RealDisk), &config.data_dir)?;
        let pinned = PinnedDir::open(&dir.path);
        let pinned =
            pinned.map_err(|error| Error::io(format!("cannot open {} or its LOCK file", dir.path.display()), error))?;
        make_private(&dir.path);
        dir.path = pinned.path().to_owned();
        Ok(Self::Disk(dir, Arc::new(pinned)))
    }

    /// Returns the open data directory, or `None` for an in-memory database.
    pub(crate) fn pinned(&self) -> Option<Arc<PinnedDir>> {
        match self {
            Self::Disk(_, pinned) => Some(pinned.clone()),
            Self::Temporary(_) | Self::Nested(_) => None,
        }
    }

    pub(crate) fn path(&self) -> &Path {
        match self {
            Self::Disk(dir, _) => &dir.path,
            Self::Temporary(dir) => &dir.path,
            Self::Nested(path) => path,
        }
    }

    /// Returns the data directory, or `None` for an in-memory database.
    pub(crate) fn data_dir(&self) -> Option<&DataDir> {
        match self {
            Self::Disk(dir, _) => Some(dir),
            Self::Temporary(_) | Self::Nested(_) => None,
        }
    }

    /// Returns whether the instance is, or is about to become, a cluster member.
    pub(crate) fn is_replicated(&self, config: &Config) -> bool {
        self.data_dir().is_some_and(|dir| config.wants_cluster() || dir.layout == Layout::Cluster)
    }
}

/// The shortest time between two checks of a [`RemovalWatch`]. Each is a system call.
const CHECK_INTERVAL_NANOS: u64 = 200_000;

/// Detects the removal of a data directory, after which writes to its open WAL file would still succeed.
pub(crate) struct RemovalWatch {
    directory: Option<Arc<PinnedDir>>,
    next_check: u64,
}

impl RemovalWatch {
    pub(crate) fn new(location: &Location) -> Self {
        Self { directory: location.pinned(), next_check: 0 }
    }

    /// Fails if the directory is gone. `now` is monotonic time in nanoseconds.
    pub(crate) fn check(&mut self, now: u64) -> Result<(), Error> {
        let Some(directory) = self.directory.as_ref().filter(|_| now >= self.next_check) else { return Ok(()) };
        self.next_check = now + CHECK_INTERVAL_NANOS;
        directory.check().map_err(|error| Error::io("cannot write the WAL", error))
    }
}
