//! `cairn recover`: one instance goes on alone when too many others are lost for good.
//!
//! Its history becomes the history, whether or not a quorum ever had the end of it. The cluster gets another number, so that the others
//! cannot come back with what they have.

use std::fmt::Write;
use std::sync::Arc;

use cairn_base::seam::{OsRng, RealDisk};
use cairn_base::{LogIndex, Timestamp};
use cairn_config::Config;
use cairn_raft::{Base, RecordKind, Restoring};
use cairn_storage::{DataDir, Layout, LogNote, Noted};
use cairn_txn::record::RecordView;
use cairn_wal::{Place, Record, Resume, Wal};

use super::greeting::random;
use super::home::{self, Identity};
use crate::node::log_options;

/// Says what a directory holds and what would become of it; `force`: and does it.
pub(crate) fn recover(config: &Config, force: bool) -> Result<String, String> {
    let path = config.data_dir.display();
    if !config.data_dir.join("FORMAT").exists() {
        return Err(format!("{path} is no data directory"));
    }
    let mut dir = DataDir::open(Arc::new(RealDisk), &config.data_dir).map_err(|error| error.to_string())?;
    if dir.layout != Layout::Cluster {
        return Err(format!("{path} belongs to no cluster: cairn run opens it as it is"));
    }
    let identity = Identity::read(&dir)?;
    if identity.arbiter {
        return Err(format!("{} is an arbiter: it has no rows. Recover an instance that has them", identity.name));
    }
    home::install_image(&dir).map_err(|error| format!("cannot install an image: {error}"))?;
    let mut history = Restoring::new(0);
    let mut wal = read_log(config, &dir, &mut history)?;
    let image = home::installed_image(&dir)?.map(|image| bytes_of(&image));
    if let Some(image) = &image {
        // The engines have it, and the log has not heard of it yet.
        let place = wal.next_index().into();
        history.take(RecordKind::Base, place, image).map_err(|error| error.to_string())?;
    }
    if !history.has_history() {
        return Err(format!("{} had not received any data yet: recover another instance", identity.name));
    }
    if history.members().is_expelled(identity.id) {
        return Err(format!("{} was expelled before: recover another instance", identity.name));
    }
    let mut text = describe(&identity, &history);
    if !force {
        text += "\n\nNothing was changed. Copy the directory, then run this again with --force.";
        return Ok(text);
    }
    // In this order: an instance with a new number and the old members waits for them in vain, and can be recovered again.
    Identity { cluster: random(), ..identity.clone() }.write(&mut dir)?;
    let alone = bytes_of(&history.alone(identity.id));
    image.iter().chain([&alone]).try_for_each(|base| home::add_record(&mut wal, RecordKind::Base, base))?;
    home::forget_image(&dir).map_err(|error| error.to_string())?;
    // Whatever the log may have lost before: from now on it is whole.
    let note = LogNote::of_cluster(&dir);
    let from = note.check().map_err(|error| error.to_string())?.from;
    note.write(Noted { synced: wal.synced(), from })
        .map_err(|error| format!("cannot note how far the log is: {error}"))?;
    let _ = write!(text, "\n\nDone: {} is the only instance of a new cluster. Start it with cairn run.", identity.name);
    Ok(text)
}

fn bytes_of(base: &Base) -> Vec<u8> {
    let mut bytes = Vec::new();
    base.put(&mut bytes);
    bytes
}

fn read_log(config: &Config, dir: &DataDir, history: &mut Restoring) -> Result<Wal, String> {
    let place = Place { disk: dir.disk.clone(), dir: dir.cluster_log() };
    let noted = LogNote::of_cluster(dir).check().map_err(|error| error.to_string())?;
    let resume = Resume { from: noted.from, floor: LogIndex::ZERO };
    let mut take = |record: Record<'_>| -> Result<(), cairn_wal::ReplayError> {
        let kind = RecordKind::from_number(record.kind).ok_or("a record of an unknown kind")?;
        Ok(history.take(kind, record.index.into(), record.payload)?)
    };
    let opened = Wal::open(place, log_options(config), &mut OsRng, resume, &mut take, &mut |_| {});
    opened.map(|opened| opened.wal).map_err(|error| format!("cannot read the instance's log: {error}"))
}

/// When something was committed, by the clock of whoever led then.
pub(super) fn wall_time(at: Timestamp) -> Option<chrono::DateTime<chrono::Utc>> {
    chrono::DateTime::from_timestamp_micros(i64::try_from(at.micros()).ok()?)
}

fn describe(identity: &Identity, history: &Restoring) -> String {
    let (last, term, committed) = history.end();
    let others = history.members().present().filter(|member| member.id != identity.id);
    let others: Vec<&str> = others.map(|member| member.name.as_str()).collect();
    let newest = history.newest().and_then(|batch| wall_time(RecordView::parse(&batch).ok()?.at()));
    let newest = newest.map_or_else(String::new, |at| format!(", from {}", at.format("%Y-%m-%d %H:%M:%S UTC")));
    let Identity { name, cluster_name, .. } = identity;
    let mut text = format!(
        "{name} of cluster {cluster_name} has everything up to entry {last} of term {term}{newest}.\n\n\
         If it goes on alone:\n\
         - What others have acknowledged after that entry is lost. Where several directories are left, take the one with the highest \
         term, and of those the one with the highest entry."
    );
    if last > committed {
        let _ = write!(
            text,
            "\n- The last {} entries count from then on, although clients may never have heard that they were committed.",
            last - committed
        );
    }
    if !others.is_empty() {
        let _ = write!(
            text,
            "\n- {} can't come back with what they have. Never start them on it again: empty their directories, and they join as new \
             instances.",
            others.join(", ")
        );
    }
    text
}
