//! The data directory: its lock, format version and layout.
//!
//! ```text
//! cairn-data/
//!   LOCK       held by the running server
//!   FORMAT     "cairn 1": the version of this layout
//!   LOG        a lower bound of the synced log index
//!   log/       the write-ahead log
//!   memtx/     checkpoint files
//!   vinyl/     RocksDB
//!   spill/     temporary files of large queries
//! ```
//! A replicated instance uses layout 2, with a directory for each shard and a log for each core.
//! ```text
//!   FORMAT     "cairn 2"
//!   INSTANCE   the identity of this instance and its cluster
//!   shards/0/  memtx/, vinyl/
//!   logs/0/    the write-ahead log of core 0
//! ```

use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use cairn_base::seam::{Disk, DiskLock, OpenMode};

const FORMAT: &str = "cairn 1\n";
const FORMAT_OF_CLUSTERS: &str = "cairn 2\n";

/// The layout of a data directory.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Layout {
    /// A single node without replication.
    Single,
    /// An instance of a replica set.
    Cluster,
}

/// An open data directory. It holds the directory lock until it is dropped.
#[derive(Debug)]
pub struct DataDir {
    /// Its path.
    pub path: PathBuf,
    /// The disk that contains it.
    pub disk: Arc<dyn Disk>,
    /// Its layout.
    pub layout: Layout,
    _lock: Box<dyn DiskLock>,
}

/// A data directory cannot be opened. The texts are for the user.
#[derive(Debug, thiserror::Error)]
pub enum DataDirError {
    /// Another process holds the lock.
    #[error("the data directory {} is in use by another cairn server", .0.display())]
    InUse(PathBuf),
    /// The directory has an unsupported layout version.
    #[error(
        "{} holds {found:?}: this version of cairn reads {:?} and {:?}",
        file.display(), FORMAT.trim_end(), FORMAT_OF_CLUSTERS.trim_end()
    )]
    Format {
        /// The file that names the layout.
        file: PathBuf,
        /// Its contents.
        found: String,
    },
    /// The directory contains unrelated files.
    #[error("{} is not empty and is no cairn data directory (it holds \"{stranger}\")", path.display())]
    Foreign {
        /// The directory.
        path: PathBuf,
        /// A file in it.
        stranger: String,
    },
    /// The log's files were removed.
    #[error(
        "the log is missing: {} contains no *.log files, but the log had records up to {index}. Restore the files. To \
         start from the last checkpoint instead and lose all later commits, remove {}",
        log.display(), note.display()
    )]
    LogGone {
        /// The log's directory.
        log: PathBuf,
        /// Last record known to have been synced.
        index: u64,
        /// The file that records that index.
        note: PathBuf,
    },
    /// An I/O error.
    #[error("cannot {context}: {source}")]
    Io {
        /// The failed operation, as a verb and its object.
        context: String,
        /// The OS error.
        #[source]
        source: io::Error,
    },
}

impl DataDir {
    /// Opens or creates a data directory. Fails if another server uses it or its format is not supported.
    pub fn open(disk: Arc<dyn Disk>, path: &Path) -> Result<Self, DataDirError> {
        disk.create_dir_all(path).map_err(failed("create the data directory", path))?;
        let lock = disk.lock(&path.join("LOCK")).map_err(|error| match error.kind() {
            io::ErrorKind::WouldBlock => DataDirError::InUse(path.to_owned()),
            _ => failed("lock the data directory", path)(error),
        })?;
        let layout = check_format(disk.as_ref(), path)?;
        Ok(Self { path: path.to_owned(), disk, layout, _lock: lock })
    }

    /// Switches the directory to the replicated layout. All files of that layout must already exist.
    pub fn join_cluster(&mut self) -> Result<(), DataDirError> {
        let written = write_format(self.disk.as_ref(), &self.path, FORMAT_OF_CLUSTERS);
        written.map_err(failed("write", &self.path.join("FORMAT")))?;
        self.layout = Layout::Cluster;
        Ok(())
    }

    /// Returns the log directory.
    pub fn log(&self) -> PathBuf {
        match self.layout {
            Layout::Single => self.path.join("log"),
            Layout::Cluster => self.cluster_log(),
        }
    }

    /// Returns the log directory of the replicated layout.
    pub fn cluster_log(&self) -> PathBuf {
        self.path.join("logs/0")
    }

    /// Returns the shard directory of the replicated layout.
    pub fn shard(&self) -> PathBuf {
        self.path.join("shards/0")
    }

    /// Returns the directory of memtx's checkpoint files.
    pub fn memtx(&self) -> PathBuf {
        self.path.join("memtx")
    }

    /// Returns the directory of vinyl's database.
    pub fn vinyl(&self) -> PathBuf {
        self.path.join("vinyl")
    }
}

/// Returns a function that adds the operation and the path to an I/O error.
pub(crate) fn failed(what: &str, path: &Path) -> impl Fn(io::Error) -> DataDirError {
    let context = format!("{what} {}", path.display());
    move |source| DataDirError::Io { context: context.clone(), source }
}

fn check_format(disk: &dyn Disk, path: &Path) -> Result<Layout, DataDirError> {
    let file = path.join("FORMAT");
    // An earlier startup may have created this directory or its subdirectories and failed before syncing their names.
    let synced = |layout| disk.sync_dir(path).map(|()| layout).map_err(failed("sync the directory", path));
    match disk.read(&file) {
        Ok(bytes) if bytes == FORMAT.as_bytes() => synced(Layout::Single),
        Ok(bytes) if bytes == FORMAT_OF_CLUSTERS.as_bytes() => synced(Layout::Cluster),
        Ok(bytes) => {
            let found = String::from_utf8_lossy(&bytes).trim_end().to_owned();
            Err(DataDirError::Format { file, found })
        }
        Err(error) if error.kind() == io::ErrorKind::NotFound => {
            let entries = disk.list(path).map_err(failed("list the directory", path))?;
            if let Some(stranger) = entries.into_iter().find(|name| name != "LOCK" && name != "FORMAT.new") {
                return Err(DataDirError::Foreign { path: path.to_owned(), stranger });
            }
            write_format(disk, path, FORMAT).map(|()| Layout::Single).map_err(failed("write", &file))
        }
        Err(error) => Err(failed("read", &file)(error)),
    }
}

fn write_format(disk: &dyn Disk, path: &Path, format: &str) -> io::Result<()> {
    let new = path.join("FORMAT.new");
    let file = disk.open(&new, OpenMode::Create)?;
    file.set_len(0)?;
    file.write_at(format.as_bytes(), 0)?;
    file.sync_data()?;
    disk.rename(&new, &path.join("FORMAT"))?;
    disk.sync_dir(path)
}

#[cfg(test)]
mod tests {
    use cairn_base::seam::RealDisk;
    use cairn_base::seam::sim::{SimDisk, SimRng, SyncFault};

    use super::*;

    fn open(path: &Path) -> Result<DataDir, String> {
        DataDir::open(Arc::new(RealDisk), path).map_err(|error| error.to_string())
    }

    #[test]
    fn a_second_server_is_refused() {
        let dir = tempfile::tempdir().expect("a directory");
        let first = open(dir.path()).expect("open");
        let error = open(dir.path()).expect_err("in use");
        assert!(error.contains("in use by another cairn server"), "{error}");
        drop(first);
        open(dir.path()).expect("released");
    }

    #[test]
    fn a_directory_whose_first_start_failed_is_durable_once_it_opens() {
        for seed in 0..20 {
            let disk = SimDisk::new();
            let open = || DataDir::open(Arc::new(disk.clone()), Path::new("/data")).map_err(|error| error.to_string());
            // Fail the second sync, which is the directory's.
            disk.fail_sync(1, SyncFault::Lost);
            assert!(open().expect_err("the sync fails").contains("sync_dir"), "seed {seed}");
            disk.kill_process();
            drop(open().expect("the name is there"));
            disk.put(Path::new("/data/records"), b"of an acknowledged commit");
            disk.crash(&mut SimRng::new(seed));
            drop(open().unwrap_or_else(|error| panic!("seed {seed}: {error}")));
        }
    }

    #[test]
    fn a_newer_format_and_a_foreign_directory_are_refused() {
        let dir = tempfile::tempdir().expect("a directory");
        drop(open(dir.path()).expect("open"));
        std::fs::write(dir.path().join("FORMAT"), "cairn 3\n").expect("write");
        assert!(open(dir.path()).expect_err("newer").contains("cairn 2"));
        let foreign = tempfile::tempdir().expect("a directory");
        std::fs::write(foreign.path().join("PG_VERSION"), "15").expect("write");
        assert!(open(foreign.path()).expect_err("foreign").contains("PG_VERSION"));
    }
}
