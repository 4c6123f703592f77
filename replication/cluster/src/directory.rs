//! The data directory of a cluster member: its identity, its conversion from a standalone directory, and the
//! installation of snapshots. Each change becomes visible with one rename, so a crash leaves the old or the new state.

use std::io;
use std::path::{Path, PathBuf};

use cairn_base::frame::{self, FrameSeed};
use cairn_base::seam::OsRng;
use cairn_config::Config;

use cairn_raft::{Base, RecordKind};
use cairn_storage::{DataDir, Layout, Registered};
use cairn_txn::Timestamp;
use cairn_wal::{Place, Record, Resume, Wal};
use serde::{Deserialize, Serialize};

use crate::Error;
use crate::node::LocalStorage;
use crate::os::{sync_parent, write_file};
use crate::storage::wal_options;

/// The Raft group number in WAL records. An instance belongs to one group.
pub(crate) const GROUP: u16 = 0;
/// Log indexes that are skipped before a cluster's first entry. A receiver numbers the batches of a snapshot with them.
pub(crate) const SNAPSHOT_INDEXES: u64 = 1 << 40;

/// The contents of the file `INSTANCE`: which member of which replica set owns the directory.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct Identity {
    /// The random ID of the Raft group, chosen when it was founded.
    pub(crate) cluster: String,
    /// The name of the cluster.
    pub(crate) cluster_name: String,
    /// The member ID of the instance.
    pub(crate) id: u64,
    /// The name of the instance.
    pub(crate) name: String,
    /// Set if the instance was placed in a tier's replica set: the addresses of the earlier members. Its configured
    /// peers then belong to the primary replica set.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) sent_to: Option<Vec<String>>,
    /// Whether the instance is an arbiter, which votes and stores no rows.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub(crate) arbiter: bool,
}

impl Identity {
    /// Opens the engines of this instance.
    pub(crate) fn open_engines(&self, storage: &dyn LocalStorage, directory: &Path) -> Result<Vec<Registered>, Error> {
        if self.arbiter { Ok(Vec::new()) } else { storage.open_engines(directory).map_err(Error::Node) }
    }

    /// Reads the file `INSTANCE`.
    pub(crate) fn read(dir: &DataDir) -> Result<Self, Error> {
        Self::read_in(&dir.path)
    }

    pub(crate) fn read_in(directory: &Path) -> Result<Self, Error> {
        let file = directory.join("INSTANCE");
        let text =
            std::fs::read(&file).map_err(|error| Error::failed(format!("cannot read {}", file.display()), error))?;
        serde_json::from_slice(&text).map_err(|error| Error::failed(format!("{} is damaged", file.display()), error))
    }

    /// Writes the file `INSTANCE` and switches the directory to the cluster layout.
    pub(crate) fn write(&self, dir: &mut DataDir) -> Result<(), Error> {
        let text = serde_json::to_vec_pretty(self)?;
        write_file(&dir.path.join("INSTANCE"), &text).map_err(|error| Error::failed("cannot write INSTANCE", error))?;
        dir.join_cluster().map_err(Error::from)
    }
}

/// The contents of the file `PART`, which marks a directory as one replica set of a restored database.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct BackupPart {
    /// The name under which the database identifies itself to its replica sets.
    pub database: String,
    /// The name of the replica set, such as `hot/1`.
    pub cluster: String,
}

impl BackupPart {
    /// Reads the file `PART`, if it exists.
    pub(crate) fn read(dir: &Path) -> Result<Option<Self>, Error> {
        let file = dir.join("PART");
        match std::fs::read(&file) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(None),
            Err(error) => Err(Error::failed(format!("cannot read {}", file.display()), error)),
            Ok(text) => serde_json::from_slice(&text)
                .map(Some)
                .map_err(|error| Error::failed(format!("{} is damaged", file.display()), error)),
        }
    }

    /// Writes the file `PART` into a restored directory.
    pub fn write(&self, dir: &Path) -> Result<(), Error> {
        let text = serde_json::to_vec_pretty(self)?;
        write_file(&dir.join("PART"), &text)
            .map_err(|error| Error::failed(format!("cannot write to {}", dir.display()), error))
    }
}

fn remove(dir: &Path) -> io::Result<()> {
    match std::fs::remove_dir_all(dir) {
        Err(error) if error.kind() != io::ErrorKind::NotFound => Err(error),
        _ => Ok(()),
    }
}

/// Converts a standalone directory into that of a cluster's first member, keeping its data. The engines are
/// checkpointed first, so the standalone WAL is no longer needed. The directory remains a valid standalone one until
/// the last step.
pub(crate) fn found(
    config: &Config,
    storage: &dyn LocalStorage,
    dir: &mut DataDir,
    identity: &Identity,
    member: cairn_raft::Member,
) -> Result<(), Error> {
    let last = storage.checkpoint_standalone(dir).map_err(Error::Node)?;
    let failed = |error: io::Error| Error::failed(format!("cannot prepare {}", dir.path.display()), error);
    remove(&dir.cluster_log()).map_err(failed)?;
    let mut base = Base::bootstrap(last.index.0 + SNAPSHOT_INDEXES, member);
    base.members.set_replication_factor(config.replication_factor);
    let mut record = Vec::new();
    base.put(&mut record);
    begin_log(config, dir, &[(RecordKind::Base, record)])?;
    identity.write(dir)
}

/// Creates the WAL of a member with these initial records.
pub(crate) fn begin_log(config: &Config, dir: &DataDir, records: &[(RecordKind, Vec<u8>)]) -> Result<(), Error> {
    let place = Place { disk: dir.disk.clone(), dir: dir.cluster_log() };
    let nothing = &mut |_: Record<'_>| Ok(());
    let opened = Wal::open(place, wal_options(config), &mut OsRng, Resume::EVERYTHING, nothing, &mut |_| {});
    let mut wal = opened?.wal;
    records.iter().try_for_each(|(kind, payload)| add_record(&mut wal, *kind, payload))
}

/// Appends a record and syncs the WAL.
pub(crate) fn add_record(wal: &mut Wal, kind: RecordKind, payload: &[u8]) -> Result<(), Error> {
    let index = wal.next_index();
    wal.append(Record { kind: kind as u8, group: GROUP, index, payload })?;
    wal.sync().map(drop).map_err(Error::from)
}

/// Returns the directory of a member's engines, after moving the engines of a converted standalone directory into it.
pub(crate) fn engines_directory(dir: &DataDir, names: &[&str]) -> Result<PathBuf, Error> {
    let shard = dir.shard();
    let failed = |error: io::Error| Error::failed(format!("cannot prepare {}", shard.display()), error);
    std::fs::create_dir_all(&shard).map_err(failed)?;
    for name in names {
        let (old, new) = (dir.path.join(name), shard.join(name));
        if old.exists() && !new.exists() {
            std::fs::rename(&old, &new).map_err(failed)?;
        }
    }
    sync_parent(&shard.join("memtx")).and_then(|()| sync_parent(&shard)).map_err(failed)?;
    Ok(shard)
}

/// Returns the directory into which a snapshot is received.
pub(crate) fn snapshot_dir(dir: &DataDir) -> PathBuf {
    dir.shard().with_extension("new")
}

/// The file that marks a received snapshot as complete.
const SEAL_FILE: &str = "IMAGE";
/// The kind of the frame in that file.
const SEAL_KIND: u8 = 1;

/// Marks a received snapshot as complete, and records the Raft state at which the log continues.
pub(crate) fn seal_snapshot(snapshot: &Path, at: Timestamp, base: &[u8]) -> io::Result<()> {
    let mut bytes = Vec::new();
    frame::encode(FrameSeed::default(), SEAL_KIND, &[&at.0.to_le_bytes(), base], &mut bytes);
    write_file(&snapshot.join(SEAL_FILE), &bytes)
}

/// Replaces the engines' files with a sealed snapshot. Deletes an incomplete one.
pub(crate) fn install_snapshot(dir: &DataDir) -> io::Result<()> {
    let (snapshot, shard) = (snapshot_dir(dir), dir.shard());
    if !snapshot.join(SEAL_FILE).exists() {
        return remove(&snapshot);
    }
    remove(&shard)?;
    std::fs::rename(&snapshot, &shard)?;
    sync_parent(&shard)
}

/// Returns the Raft state of an installed snapshot that is not recorded in the WAL yet.
pub(crate) fn installed_snapshot(dir: &DataDir) -> Result<Option<Base>, Error> {
    let file = dir.shard().join(SEAL_FILE);
    let bytes = match std::fs::read(&file) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(None),
        bytes => bytes.map_err(|error| Error::failed(format!("cannot read {}", file.display()), error))?,
    };
    let damaged = || Error::Directory(format!("{} is damaged", file.display()));
    let frame = frame::decode(FrameSeed::default(), &bytes).map_err(|_| damaged())?;
    let base = frame.payload.get(8..).ok_or_else(damaged)?.to_vec();
    Base::take(base.into()).map(Some).map_err(|_| damaged())
}

/// Removes the seal of an installed snapshot, once the WAL records it.
pub(crate) fn remove_seal(dir: &DataDir) -> io::Result<()> {
    match std::fs::remove_file(dir.shard().join(SEAL_FILE)) {
        Err(error) if error.kind() != io::ErrorKind::NotFound => Err(error),
        _ => Ok(()),
    }
}

/// Returns whether the directory has standalone data, which joining a cluster would hide.
pub(crate) fn has_data(dir: &DataDir) -> bool {
    // A backup has engine directories but no WAL.
    dir.layout == Layout::Single && ["log", "memtx", "vinyl"].iter().any(|part| dir.path.join(part).exists())
}
