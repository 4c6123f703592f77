//! An instance's data directory: whose it is, and how it becomes an instance's.

use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use cairn_base::frame::{self, FrameSeed};
use cairn_base::seam::{OsRng, RealDisk};
use cairn_config::Config;
use cairn_engine_api::Persisted;
use cairn_raft::{Base, RecordKind};
use cairn_storage::{DataDir, Layout, Registered, open_shard};
use cairn_txn::{NoApplier, ShardConfig, Timestamp};
use cairn_wal::{Place, Record, Resume, Wal};
use serde::{Deserialize, Serialize};

use crate::engines::{Home, Registration, open_all};
use crate::node::{Ground, log_options, open_log};

/// Raft group of the records; there is one until there are several shards.
pub(super) const GROUP: u16 = 0;
/// Positions before a cluster's first entry: batches of an image are numbered with them.
const IMAGE_ROOM: u64 = 1 << 40;

/// Which instance of which cluster a directory belongs to.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(super) struct Identity {
    /// The cluster's number, drawn when it was founded.
    pub(super) cluster: String,
    /// Its name.
    pub(super) cluster_name: String,
    /// The instance's number.
    pub(super) id: u64,
    /// Its name.
    pub(super) name: String,
    /// Instances that were there before it, where another cluster has sent it here: its configuration names those of that one.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(super) sent_to: Option<Vec<String>>,
    /// It votes, and has no rows.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub(super) arbiter: bool,
}

impl Identity {
    /// Opens the engines of this instance.
    pub(super) fn open_engines(
        &self,
        config: &Config,
        place: &Home,
        registrations: &[Registration],
    ) -> Result<Vec<Registered>, String> {
        if self.arbiter { Ok(Vec::new()) } else { open_all(config, place, registrations) }
    }

    /// What the directory says.
    pub(super) fn read(dir: &DataDir) -> Result<Self, String> {
        let file = dir.path.join("INSTANCE");
        let text = std::fs::read(&file).map_err(|error| format!("cannot read {}: {error}", file.display()))?;
        serde_json::from_slice(&text).map_err(|error| format!("{} is damaged: {error}", file.display()))
    }

    /// The directory is this instance's from now on.
    pub(super) fn write(&self, dir: &mut DataDir) -> Result<(), String> {
        let text = serde_json::to_vec_pretty(self).map_err(|error| error.to_string())?;
        write_file(&dir.path.join("INSTANCE"), &text).map_err(|error| format!("cannot write INSTANCE: {error}"))?;
        dir.join_cluster().map_err(|error| error.to_string())
    }
}

/// What a directory has: the rows of one cluster of a database that was copied.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub(super) struct Part {
    /// The name by which others know the database.
    pub(super) database: String,
    /// The cluster: `hot/1`.
    pub(super) cluster: String,
}

impl Part {
    /// What the directory says, if anything.
    pub(super) fn read(dir: &Path) -> Result<Option<Self>, String> {
        let file = dir.join("PART");
        match std::fs::read(&file) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(None),
            Err(error) => Err(format!("cannot read {}: {error}", file.display())),
            Ok(text) => serde_json::from_slice(&text)
                .map(Some)
                .map_err(|error| format!("{} is damaged: {error}", file.display())),
        }
    }

    pub(super) fn write(&self, dir: &Path) -> Result<(), String> {
        let text = serde_json::to_vec_pretty(self).map_err(|error| error.to_string())?;
        write_file(&dir.join("PART"), &text).map_err(|error| format!("cannot write to {}: {error}", dir.display()))
    }
}

/// Writes a file so that it is there whole or not at all.
pub(super) fn write_file(file: &Path, bytes: &[u8]) -> io::Result<()> {
    let new = file.with_extension("new");
    std::fs::write(&new, bytes)?;
    std::fs::File::open(&new)?.sync_all()?;
    std::fs::rename(&new, file)?;
    sync_parent(file)
}

pub(super) fn sync_parent(path: &Path) -> io::Result<()> {
    let parent = path.parent().filter(|parent| !parent.as_os_str().is_empty()).unwrap_or(Path::new("."));
    std::fs::File::open(parent)?.sync_all()
}

fn remove(dir: &Path) -> io::Result<()> {
    match std::fs::remove_dir_all(dir) {
        Err(error) if error.kind() != io::ErrorKind::NotFound => Err(error),
        _ => Ok(()),
    }
}

/// Makes the directory that of a cluster's first instance. What is in it becomes the cluster's data: the engines keep all of it first,
/// so that the old log is not needed any more. Until the last step the directory is what it was.
pub(super) fn found(
    config: &Config,
    registrations: &[Registration],
    dir: DataDir,
    identity: &Identity,
    member: cairn_raft::Member,
) -> Result<DataDir, String> {
    let ground = Ground::Disk(dir);
    let last = keep_all(config, registrations, &ground)?;
    let Ground::Disk(mut dir) = ground else { unreachable!("a cluster has a disk") };
    let failed = |error: io::Error| format!("cannot prepare {}: {error}", dir.path.display());
    remove(&dir.cluster_log()).map_err(failed)?;
    let mut base = Base::found(last.index.0 + IMAGE_ROOM, member);
    base.members.want(config.replication_factor);
    let mut record = Vec::new();
    base.put(&mut record);
    begin_log(config, &dir, &[(RecordKind::Base, record)])?;
    identity.write(&mut dir)?;
    Ok(dir)
}

/// Opens the directory as one that is alone, and lets the engines keep everything in it.
fn keep_all(config: &Config, registrations: &[Registration], ground: &Ground) -> Result<Persisted, String> {
    let Ground::Disk(dir) = ground else { return Err("a cluster needs a disk".to_owned()) };
    let home = Home { disk: dir.disk.clone(), directory: dir.path.clone(), persistent: true };
    let engines = open_all(config, &home, registrations)?;
    let (log, _) = crate::log::new();
    let clock = std::rc::Rc::new(cairn_base::seam::SystemClock::new());
    let mut shard = open_shard(ShardConfig::default(), &engines, &log, Box::new(NoApplier), clock);
    open_log(config, ground, &engines, &mut shard, &log)?;
    let last = shard.durable_point();
    for registered in &engines {
        let kept = registered.engine.checkpoint(last, &|_| {});
        kept.map_err(|error| format!("engine {} cannot write a checkpoint: {error}", registered.name))?;
    }
    Ok(last)
}

/// Begins the log of an instance with these records.
pub(super) fn begin_log(config: &Config, dir: &DataDir, records: &[(RecordKind, Vec<u8>)]) -> Result<(), String> {
    let place = Place { disk: dir.disk.clone(), dir: dir.cluster_log() };
    let nothing = &mut |_: Record<'_>| Ok(());
    let opened = Wal::open(place, log_options(config), &mut OsRng, Resume::EVERYTHING, nothing, &mut |_| {});
    let mut wal = opened.map_err(|error| error.to_string())?.wal;
    records.iter().try_for_each(|(kind, payload)| add_record(&mut wal, *kind, payload))
}

/// Adds a record that must be there before anything else happens.
pub(super) fn add_record(wal: &mut Wal, kind: RecordKind, payload: &[u8]) -> Result<(), String> {
    let index = wal.next_index();
    wal.append(Record { kind: kind as u8, group: GROUP, index, payload }).map_err(|error| error.to_string())?;
    wal.sync().map(drop).map_err(|error| error.to_string())
}

/// Where the engines of an instance live. What a directory had before it became an instance's moves there first.
pub(super) fn engines_home(dir: &DataDir, names: impl Iterator<Item = &'static str>) -> Result<Home, String> {
    let shard = dir.shard();
    let failed = |error: io::Error| format!("cannot prepare {}: {error}", shard.display());
    std::fs::create_dir_all(&shard).map_err(failed)?;
    for name in names {
        let (old, new) = (dir.path.join(name), shard.join(name));
        if old.exists() && !new.exists() {
            std::fs::rename(&old, &new).map_err(failed)?;
        }
    }
    sync_parent(&shard.join("memtx")).and_then(|()| sync_parent(&shard)).map_err(failed)?;
    Ok(Home { disk: Arc::new(RealDisk), directory: shard, persistent: true })
}

/// Where an image is received.
pub(super) fn image_dir(dir: &DataDir) -> PathBuf {
    dir.shard().with_extension("new")
}

/// The file that says that an image is whole.
const IMAGE: &str = "IMAGE";
/// Kind of the frame in it.
const IMAGE_KIND: u8 = 1;

/// Notes in a received image that it is whole, and how the history goes on from there.
pub(super) fn seal_image(image: &Path, at: Timestamp, base: &[u8]) -> io::Result<()> {
    let mut bytes = Vec::new();
    frame::encode(FrameSeed::default(), IMAGE_KIND, &[&at.0.to_le_bytes(), base], &mut bytes);
    write_file(&image.join(IMAGE), &bytes)
}

/// Puts a whole image in the place of what the engines had. Half an image is thrown away.
pub(super) fn install_image(dir: &DataDir) -> io::Result<()> {
    let (image, shard) = (image_dir(dir), dir.shard());
    if !image.join(IMAGE).exists() {
        return remove(&image);
    }
    remove(&shard)?;
    std::fs::rename(&image, &shard)?;
    sync_parent(&shard)
}

/// The image that was installed and that the log does not know of yet.
pub(super) fn installed_image(dir: &DataDir) -> Result<Option<Base>, String> {
    let file = dir.shard().join(IMAGE);
    let bytes = match std::fs::read(&file) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(None),
        bytes => bytes.map_err(|error| format!("cannot read {}: {error}", file.display()))?,
    };
    let damaged = || format!("{} is damaged", file.display());
    let frame = frame::decode(FrameSeed::default(), &bytes).map_err(|_| damaged())?;
    let base = frame.payload.get(8..).ok_or_else(damaged)?.to_vec();
    Base::take(base.into()).map(Some).map_err(|_| damaged())
}

/// The log knows of the image.
pub(super) fn forget_image(dir: &DataDir) -> io::Result<()> {
    match std::fs::remove_file(dir.shard().join(IMAGE)) {
        Err(error) if error.kind() != io::ErrorKind::NotFound => Err(error),
        _ => Ok(()),
    }
}

/// Is there anything in the directory that joining a cluster would hide?
pub(super) fn has_data(dir: &DataDir) -> bool {
    // A backup has no log yet.
    dir.layout == Layout::Single && ["log", "memtx", "vinyl"].iter().any(|part| dir.path.join(part).exists())
}
