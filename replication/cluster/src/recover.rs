//! `cairn recover`: turns one instance into a single-member cluster after the majority is permanently lost.
//!
//! Its whole log becomes committed, whether or not a quorum had the last entries. The Raft group gets a new ID, so the
//! other members cannot rejoin with their old data.

use std::fmt::Write;
use std::sync::Arc;

use cairn_base::seam::{OsRng, RealDisk};
use cairn_base::{LogIndex, Timestamp};
use cairn_config::Config;
use cairn_raft::{Base, RecordKind, Restoring};
use cairn_storage::{DataDir, Layout, LogNote, Noted};
use cairn_txn::record::RecordView;
use cairn_wal::{Place, Record, Resume, Wal};

use crate::Error;
use crate::directory::{self, Identity};
use crate::handshake::random;
use crate::hosted::arbiters::is_hosted;
use crate::hosted::shard_directories;
use crate::storage::wal_options;

/// Describes the instance's log and the consequences of a recovery. With `force`, also performs it.
pub fn recover(config: &Config, force: bool) -> Result<String, Error> {
    let shards = shard_directories(&config.data_dir)?.into_iter().filter(|shard| shard.tier.is_some());
    let shards = shards.map(|shard| Config { data_dir: shard.path, ..config.clone() });
    let groups = Vec::from_iter(std::iter::once(config.clone()).chain(shards));
    // Nothing changes unless every group can be recovered.
    let reports = groups.iter().map(|group| recover_group(group, false)).collect::<Result<Vec<_>, _>>()?;
    let mut text = reports.join("\n\n");
    if groups.len() > 1 {
        text +=
            "\n\nEach per-core shard loses its own last commits, so a transaction across shards may survive in part.";
    }
    if !force {
        return Ok(text + "\n\nNothing was changed. Copy the directory, then run this again with --force.");
    }
    groups.iter().try_for_each(|group| recover_group(group, true).map(drop))?;
    let name = Identity::read_in(&config.data_dir)?.name;
    Ok(format!("{text}\n\nDone: {name} is the only instance of a new cluster. Start it with cairn run."))
}

fn recover_group(config: &Config, force: bool) -> Result<String, Error> {
    let path = config.data_dir.display();
    if !config.data_dir.join("FORMAT").exists() {
        return Err(Error::Directory(format!("{path} is not a data directory")));
    }
    let mut dir = DataDir::open(Arc::new(RealDisk), &config.data_dir)?;
    if dir.layout != Layout::Cluster {
        return Err(Error::Directory(format!(
            "{path} does not belong to a cluster: `cairn run` opens it without recovery"
        )));
    }
    let identity = Identity::read(&dir)?;
    if identity.arbiter {
        return Err(Error::Directory(format!(
            "{} is an arbiter and stores no rows: recover another instance",
            identity.name
        )));
    }
    crate::bootstrap::install(&dir)?;
    let mut history = Restoring::new(0);
    let mut wal = read_log(config, &dir, &mut history)?;
    let snapshot = directory::installed_snapshot(&dir)?.map(|snapshot| bytes_of(&snapshot));
    if let Some(snapshot) = &snapshot {
        // The snapshot is installed, but not recorded in the WAL yet.
        let place = wal.next_index().into();
        history
            .take(RecordKind::Base, place, snapshot)
            .map_err(|error| Error::failed("cannot read the installed snapshot", error))?;
    }
    if !history.has_history() {
        return Err(Error::Directory(format!("{} has not received any data: recover another instance", identity.name)));
    }
    if history.members().is_expelled(identity.id) {
        return Err(Error::Directory(format!("{} was expelled: recover another instance", identity.name)));
    }
    let text = describe(&identity, &history);
    if !force {
        return Ok(text);
    }
    // The ID changes first. After a crash here, the instance waits in vain for its old peers and can be recovered
    // again.
    Identity { cluster: random(), ..identity.clone() }.write(&mut dir)?;
    let alone = bytes_of(&history.alone(identity.id));
    snapshot.iter().chain([&alone]).try_for_each(|base| directory::add_record(&mut wal, RecordKind::Base, base))?;
    directory::remove_seal(&dir)?;
    // The WAL counts as complete from now on, even if it has lost records before.
    let note = LogNote::of_cluster(&dir);
    let from = note.check()?.from;
    note.write(Noted { synced: wal.synced(), from })
        .map_err(|error| Error::failed("cannot record the synced position of the WAL", error))?;
    Ok(text)
}

fn bytes_of(base: &Base) -> Vec<u8> {
    let mut bytes = Vec::new();
    base.put(&mut bytes);
    bytes
}

fn read_log(config: &Config, dir: &DataDir, history: &mut Restoring) -> Result<Wal, Error> {
    let place = Place { disk: dir.disk.clone(), dir: dir.cluster_log() };
    let noted = LogNote::of_cluster(dir).check()?;
    let resume = Resume { from: noted.from, floor: LogIndex::ZERO };
    let mut take = |record: Record<'_>| -> Result<(), cairn_wal::ReplayError> {
        let kind = RecordKind::from_number(record.kind).ok_or("WAL record has an unknown kind")?;
        Ok(history.take(kind, record.index.into(), record.payload)?)
    };
    let opened = Wal::open(place, wal_options(config), &mut OsRng, resume, &mut take, &mut |_| {});
    opened.map(|opened| opened.wal).map_err(|error| Error::failed("cannot read the WAL", error))
}

/// Converts a commit timestamp to the wall-clock time of the leader that assigned it.
pub fn wall_time(at: Timestamp) -> Option<chrono::DateTime<chrono::Utc>> {
    chrono::DateTime::from_timestamp_micros(i64::try_from(at.micros()).ok()?)
}

fn describe(identity: &Identity, history: &Restoring) -> String {
    let (last, term, committed) = history.end();
    let others = history.members().present().filter(|member| member.id != identity.id && !is_hosted(&member.peer));
    let others: Vec<&str> = others.map(|member| member.name.as_str()).collect();
    let newest = history.newest().and_then(|batch| wall_time(RecordView::parse(&batch).ok()?.at()));
    let newest = newest.map_or_else(String::new, |at| format!(", committed at {}", at.format("%Y-%m-%d %H:%M:%S UTC")));
    let Identity { name, cluster_name, .. } = identity;
    let entry = last.checked_sub(directory::SNAPSHOT_INDEXES).unwrap_or(last);
    let mut text = format!(
        "The log of instance {name} of cluster {cluster_name} ends at entry {entry} of term {term}{newest}.\n\nIf you \
         recover this instance:\n- Commits that other instances acknowledged after that entry are lost. If several \
         directories remain, use the one with the highest term, and among those the one with the highest entry."
    );
    if last > committed {
        let _ = write!(
            text,
            "\n- The last {} entries become committed, although their clients may never have received an \
             acknowledgement.",
            last - committed
        );
    }
    if !others.is_empty() {
        let _ = write!(
            text,
            "\n- {} cannot rejoin with their current data. Do not start them on it: empty their directories, and \
             they join as new instances.",
            others.join(", ")
        );
    }
    text
}
