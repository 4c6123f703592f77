//! `cairn restore`: point-in-time restore. Copies base backups and replays the archived WAL directly into their
//! engines.

use std::io;
use std::path::Path;
use std::sync::Arc;

use cairn_base::seam::{Clock, RealDisk, SystemClock};
use cairn_base::{LogIndex, Timestamp};
use cairn_cluster::storage::{apply_to_all, checkpoint_all};
use cairn_cluster::{BackupPart, LocalStorage, wall_time};

use cairn_engine_api::{Persisted, Stamp};
use cairn_raft::{HistoryReader, Payload};
use cairn_sql_session::{from_postgres_micros, to_postgres_micros};
use cairn_sql_types::datetime::input;
use cairn_sql_types::kernel::EvalSettings;
use cairn_storage::{DataDir, Registered, kept_by_all};
use cairn_txn::record::RecordView;

use crate::archive::{TIERS, directory_of};
use crate::backup::unlock;
use crate::generation::Generation;
use crate::plan::{Plan, SetPlan, StopAt, make_plan};
use crate::staging::Staging;
use crate::target::{self, Reached};
use crate::{Error, detach};

/// Restores everything that was committed up to `until`, which must be reachable, or up to the end of the archive.
/// Returns a summary for the operator.
pub fn restore(storage: &dyn LocalStorage, archive: &Path, into: &Path, until: Option<&str>) -> Result<String, Error> {
    let until = until.map(parse_target).transpose()?;
    let mut limit = until;
    loop {
        let plan = make_plan(archive, limit)?;
        let restorer = Restorer { storage, moves: false };
        let staging = Staging::new(into)?;
        match restorer.restore_all(&plan, staging.path()) {
            Ok(reached) => {
                let mut text = format!("{} holds {}", into.display(), describe(&plan, &reached));
                if let Some(until) = until {
                    target::check(archive, &plan, &reached, until)?;
                } else if let Some(damage) = plan.primary.generation.damage()? {
                    text += &format!(". Later commits are lost: {damage}");
                }
                unlock(staging.path())?;
                staging.publish(staging.path())?;
                return Ok(text + ". Open it with cairn run --data-dir.");
            }
            // Falls back to the previous backup point.
            Err(Failed::InvalidPoint) => {
                limit = plan.point.map(|point| Timestamp(Timestamp::from_micros(point.at).0 - 1))
            }
            Err(Failed::Other(reason)) => return Err(reason),
        }
    }
}

/// Describes the restored state and its directories.
fn describe(plan: &Plan, reached: &Reached) -> String {
    let Some(point) = &plan.point else { return format!("everything that was committed by {}", time(reached.at)) };
    let others: Vec<&str> = point.others.keys().map(String::as_str).collect();
    let (at, others) = (time(Timestamp::from_micros(point.at)), others.join(", "));
    format!("everything that was committed by {at}, on all replica sets (in {TIERS}: {others})")
}

/// Restores the newest state of a backup's temporary archive, moving the base backups instead of copying them.
pub(crate) fn restore_in_place(storage: &dyn LocalStorage, archive: &Path, into: &Path) -> Result<String, Error> {
    let plan = make_plan(archive, None)?;
    match (Restorer { storage, moves: true }).restore_all(&plan, into) {
        Ok(reached) => unlock(into).map(|()| describe(&plan, &reached)),
        Err(Failed::InvalidPoint) => {
            Err(Error::Source("a replica set changed its leader during the backup: try again".to_owned()))
        }
        Err(Failed::Other(reason)) => Err(reason),
    }
}

/// Why a plan could not be restored.
enum Failed {
    /// The backup point is invalid: a commit that it names was lost in a leader change, or it omits a replica set that
    /// had just received its first rows.
    InvalidPoint,
    Other(Error),
}

impl<E: Into<Error>> From<E> for Failed {
    fn from(error: E) -> Self {
        Self::Other(error.into())
    }
}

/// Executes plans.
struct Restorer<'a> {
    storage: &'a dyn LocalStorage,
    /// Whether to move the base backups out of the archive.
    moves: bool,
}

impl Restorer<'_> {
    /// Creates the directory of the primary replica set, and those of the other replica sets inside it.
    fn restore_all(&self, plan: &Plan, into: &Path) -> Result<Reached, Failed> {
        let (engines, last, reached) = self.restore_set(&plan.primary, into)?;
        let last = detach::slots(&engines, last)?;
        let Some(point) = &plan.point else {
            if let Some(missing) = detach::others(&engines, last)?.first() {
                return Err(Error::Archive(format!(
                    "the archive lacks the rows that replica set {missing} stored at that time"
                ))
                .into());
            }
            checkpoint_all(&engines, last)?;
            return Ok(reached);
        };
        let (mut copied, last) = detach::primary(&engines, last)?;
        checkpoint_all(&engines, last)?;
        drop(engines);
        if copied.clusters.iter().any(|cluster| !point.others.contains_key(cluster)) {
            return Err(Failed::InvalidPoint);
        }
        let mut restored = Vec::new();
        for cluster in &copied.clusters.clone() {
            let Some(set_plan) = plan.others.get(cluster) else { continue };
            let place = directory_of(cluster, into);
            let (engines, last, _) = self.restore_set(set_plan, &place)?;
            let is_known = detach::learn(&engines, last, &mut copied)?;
            checkpoint_all(&engines, if is_known { detach::other(&engines, last, &copied)? } else { last })?;
            restored.push((cluster.clone(), place, (!is_known).then_some(last)));
        }
        for (cluster, place, undecided) in restored {
            if let Some(last) = undecided {
                let dir = DataDir::open(Arc::new(RealDisk), &place)?;
                let engines = self.storage.open_engines(&dir.path).map_err(Error::Storage)?;
                checkpoint_all(&engines, detach::other(&engines, last, &copied)?)?;
            }
            BackupPart { database: copied.name.clone(), cluster }.write(&place)?;
            unlock(&place)?;
        }
        Ok(reached)
    }

    /// Creates the directory of one replica set and replays its WAL. The caller must checkpoint the engines.
    fn restore_set(&self, set_plan: &SetPlan, into: &Path) -> Result<(Vec<Registered>, Persisted, Reached), Failed> {
        let data = set_plan.generation.data();
        let made = match self.moves {
            true => std::fs::create_dir_all(into.parent().unwrap_or(into)).and_then(|()| std::fs::rename(&data, into)),
            false => copy(&data, into),
        };
        made.map_err(|error| Error::failed(format!("cannot write {}", into.display()), error))?;
        let dir = DataDir::open(Arc::new(RealDisk), into)?;
        let engines = self.storage.open_engines(&dir.path).map_err(Error::Storage)?;
        let (last, has_later_commit) = replay(&set_plan.generation, &engines, set_plan.upto)?;
        // Only the timestamp identifies a commit. Either index can be that of a later entry without a commit.
        if let StopAt::CommitPosition(position) = set_plan.upto
            && position.at != last.at.0
        {
            return Err(Failed::InvalidPoint);
        }
        Ok((engines, last, Reached { at: last.at, has_later_commit }))
    }
}

/// Applies the generation's WAL to the engines. Returns the last applied commit, and whether a later one exists.
fn replay(generation: &Generation, engines: &[Registered], upto: StopAt) -> Result<(Persisted, bool), Error> {
    let mut last = Persisted { at: generation.at(), ..kept_by_all(engines) };
    let mut reader = HistoryReader::default();
    for piece in generation.pieces()? {
        let piece = piece.map_err(|error| {
            Error::Archive(format!("{error}; commits up to {} can be restored with --until", time(last.at)))
        })?;
        for entry in reader.read(piece)? {
            let Payload::Commit(batch) = entry.payload else { continue };
            let at = RecordView::parse(&batch)?.at();
            let is_beyond = match upto {
                StopAt::Time(until) => until.is_some_and(|until| at > until),
                StopAt::CommitPosition(position) => entry.index > position.index,
            };
            if is_beyond {
                return Ok((last, true));
            }
            let stamp = Stamp { at, index: LogIndex(entry.index), watermark: last.at };
            apply_to_all(engines, &batch, stamp)?;
            last = Persisted { index: stamp.index, at };
        }
    }
    Ok((last, false))
}

/// Parses a `timestamptz`, and returns the greatest commit timestamp within that microsecond.
fn parse_target(text: &str) -> Result<Timestamp, Error> {
    let now = to_postgres_micros(SystemClock::new().wall_micros());
    let settings = EvalSettings { transaction_start: now, statement_start: now, ..EvalSettings::default() };
    let read = input::timestamptz(text, &settings);
    let micros = from_postgres_micros(read.map_err(|error| Error::InvalidTarget(error.fields().message.clone()))?);
    Ok(Timestamp(Timestamp::from_micros(micros + 1).0 - 1))
}

fn copy(from: &Path, to: &Path) -> io::Result<()> {
    std::fs::create_dir_all(to)?;
    for entry in std::fs::read_dir(from)? {
        let entry = entry?;
        let target = to.join(entry.file_name());
        match entry.file_type()?.is_dir() {
            true => copy(&entry.path(), &target)?,
            false => {
                std::fs::copy(entry.path(), &target)?;
                std::fs::File::open(&target)?.sync_all()?;
            }
        }
    }
    std::fs::File::open(to)?.sync_all()
}

pub(crate) fn time(at: Timestamp) -> String {
    wall_time(at).map_or_else(|| "an invalid time".to_owned(), |at| at.format("%Y-%m-%d %H:%M:%S%.6f UTC").to_string())
}
