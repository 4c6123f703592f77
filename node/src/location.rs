//! The directory in which an instance keeps its files.

use std::path::{Path, PathBuf};
use std::sync::Arc;

use cairn_base::seam::RealDisk;
use cairn_cluster::os::make_private;
use cairn_config::Config;
use cairn_storage::{DataDir, Layout};

use crate::Error;
use crate::temp_dir::TempDir;

/// An instance's directory, together with its lock.
pub(crate) enum Location {
    /// A data directory.
    Disk(DataDir),
    /// The scratch directory of an in-memory database.
    Temporary(TempDir),
    /// The scratch directory of an in-memory shard, inside that of its database.
    Nested(PathBuf),
}

impl Location {
    /// Creates and locks the directory that `config` asks for.
    pub(crate) fn open(config: &Config) -> Result<Self, Error> {
        if config.memory {
            return Ok(Self::Temporary(TempDir::make(&std::env::temp_dir())?));
        }
        let dir = DataDir::open(Arc::new(RealDisk), &config.data_dir)?;
        make_private(&dir.path);
        Ok(Self::Disk(dir))
    }

    pub(crate) fn path(&self) -> &Path {
        match self {
            Self::Disk(dir) => &dir.path,
            Self::Temporary(dir) => &dir.path,
            Self::Nested(path) => path,
        }
    }

    /// Returns the data directory, or `None` for an in-memory database.
    pub(crate) fn data_dir(&self) -> Option<&DataDir> {
        match self {
            Self::Disk(dir) => Some(dir),
            Self::Temporary(_) | Self::Nested(_) => None,
        }
    }

    /// Returns whether the instance is, or is about to become, a cluster member.
    pub(crate) fn is_replicated(&self, config: &Config) -> bool {
        self.data_dir().is_some_and(|dir| config.wants_cluster() || dir.layout == Layout::Cluster)
    }
}
