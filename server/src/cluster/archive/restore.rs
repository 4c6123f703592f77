//! `cairn restore`: data directories as they were at some moment of an archive.

use std::io;
use std::path::Path;
use std::sync::Arc;

use cairn_base::seam::{Clock, RealDisk, SystemClock};
use cairn_base::{LogIndex, Timestamp};
use cairn_config::Config;
use cairn_engine_api::{Persisted, Stamp};
use cairn_raft::{HistoryReader, Payload};
use cairn_sql_session::{from_postgres_micros, to_postgres_micros};
use cairn_sql_types::datetime::input;
use cairn_sql_types::kernel::EvalSettings;
use cairn_storage::{DataDir, Registered, kept_by_all};
use cairn_txn::record::RecordView;

use super::chapter::Chapter;
use super::choose::{Choice, Share, Upto, choose};
use super::target::{self, Reached};
use super::{TIERS, detach, place_of};
use crate::cluster::backup::unlock;
use crate::cluster::home::Part;
use crate::cluster::recover::wall_time;
use crate::cluster::staging::Staging;
use crate::engines::{Home, Registration, apply_to_all, keep_all, open_all};

/// Restores everything that was committed up to `until`, which must be reachable, or up to the end of the archive.
pub(crate) fn restore(
    config: &Config,
    registrations: &[Registration],
    archive: &Path,
    into: &Path,
    until: Option<&str>,
) -> Result<String, String> {
    let until = until.map(moment).transpose()?;
    let mut limit = until;
    loop {
        let choice = choose(archive, limit)?;
        let bringing = Bringing { config, registrations, moves: false };
        let staging = Staging::new(into)?;
        match bringing.all(&choice, staging.path()) {
            Ok(reached) => {
                let mut text = format!("{} holds {}", into.display(), words(&choice, &reached));
                if let Some(until) = until {
                    target::check(archive, &choice, &reached, until)?;
                } else if let Some(damage) = choice.home.chapter.damage()? {
                    text += &format!(". What came later is lost: {damage}");
                }
                unlock(staging.path())?;
                staging.publish(staging.path())?;
                return Ok(text + ". Open it with cairn run --data-dir.");
            }
            // The one before it is as good.
            Err(Failed::NoMoment) => limit = choice.mark.map(|mark| Timestamp(Timestamp::from_micros(mark.at).0 - 1)),
            Err(Failed::Other(reason)) => return Err(reason),
        }
    }
}

/// What is there, and where.
fn words(choice: &Choice, reached: &Reached) -> String {
    let Some(mark) = &choice.mark else { return format!("everything that was committed by {}", time(reached.at)) };
    let others: Vec<&str> = mark.others.keys().map(String::as_str).collect();
    let (at, others) = (time(Timestamp::from_micros(mark.at)), others.join(", "));
    format!("everything that was committed by {at}, on all clusters (in {TIERS}: {others})")
}

/// The same for a backup, which needs its archive no more.
pub(in crate::cluster) fn take(
    config: &Config,
    registrations: &[Registration],
    archive: &Path,
    into: &Path,
) -> Result<String, String> {
    let choice = choose(archive, None)?;
    match (Bringing { config, registrations, moves: true }).all(&choice, into) {
        Ok(reached) => unlock(into).map(|()| words(&choice, &reached)),
        Err(Failed::NoMoment) => Err("a cluster has just changed its leader: try again".to_owned()),
        Err(Failed::Other(reason)) => Err(reason),
    }
}

/// Why a state cannot be brought back.
enum Failed {
    /// A mark was wrong: a commit that it names was lost with the leader that knew of it, or a cluster had only begun to have rows.
    NoMoment,
    Other(String),
}

impl From<String> for Failed {
    fn from(reason: String) -> Self {
        Self::Other(reason)
    }
}

/// How directories are made.
struct Bringing<'a> {
    config: &'a Config,
    registrations: &'a [Registration],
    /// The archive is not needed any more.
    moves: bool,
}

impl Bringing<'_> {
    /// Makes all directories: the database's own, and those of other clusters in it.
    fn all(&self, choice: &Choice, into: &Path) -> Result<Reached, Failed> {
        let (engines, last, reached) = self.one(&choice.home, into)?;
        let Some(mark) = &choice.mark else {
            if let Some(missing) = detach::others(&engines, last)?.first() {
                return Err(format!("{missing} had rows then, too, which this archive does not have").into());
            }
            keep_all(&engines, last)?;
            return Ok(reached);
        };
        let (copied, last) = detach::home(&engines, last)?;
        keep_all(&engines, last)?;
        drop(engines);
        if copied.clusters.iter().any(|cluster| !mark.others.contains_key(cluster)) {
            return Err(Failed::NoMoment);
        }
        for cluster in &copied.clusters {
            let Some(share) = choice.others.get(cluster) else { continue };
            let place = place_of(cluster, into);
            let (engines, last, _) = self.one(share, &place)?;
            keep_all(&engines, detach::other(&engines, last, &copied)?)?;
            drop(engines);
            Part { database: copied.name.clone(), cluster: cluster.clone() }.write(&place)?;
            unlock(&place)?;
        }
        Ok(reached)
    }

    /// Makes one directory, whose engines have still to keep everything.
    fn one(&self, share: &Share, into: &Path) -> Result<(Vec<Registered>, Persisted, Reached), Failed> {
        let data = share.chapter.data();
        let made = match self.moves {
            true => std::fs::create_dir_all(into.parent().unwrap_or(into)).and_then(|()| std::fs::rename(&data, into)),
            false => copy(&data, into),
        };
        made.map_err(|error| format!("cannot write {}: {error}", into.display()))?;
        let dir = DataDir::open(Arc::new(RealDisk), into).map_err(|error| error.to_string())?;
        let home = Home { disk: dir.disk.clone(), directory: dir.path.clone(), persistent: true };
        let engines = open_all(self.config, &home, self.registrations)?;
        let (last, has_later_commit) = replay(&share.chapter, &engines, share.upto)?;
        if let Upto::Stand(stand) = share.upto
            && stand.point() != last
        {
            return Err(Failed::NoMoment);
        }
        Ok((engines, last, Reached { at: last.at, has_later_commit }))
    }
}

/// Gives the engines what the chapter's log holds. Answers the last commit, and whether there is another one behind it.
fn replay(chapter: &Chapter, engines: &[Registered], upto: Upto) -> Result<(Persisted, bool), String> {
    let mut last = Persisted { at: chapter.at(), ..kept_by_all(engines) };
    let mut reader = HistoryReader::default();
    for piece in chapter.pieces()? {
        let piece =
            piece.map_err(|error| format!("{error}; what is before goes up to {}: see --until", time(last.at)))?;
        for entry in reader.read(piece).map_err(|error| error.to_string())? {
            let Payload::Commit(batch) = entry.payload else { continue };
            let at = RecordView::parse(&batch).map_err(|error| error.to_string())?.at();
            let is_beyond = match upto {
                Upto::Moment(until) => until.is_some_and(|until| at > until),
                Upto::Stand(stand) => entry.index > stand.index,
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

/// The end of a moment, which is written as PostgreSQL reads a `timestamptz`.
fn moment(text: &str) -> Result<Timestamp, String> {
    let now = to_postgres_micros(SystemClock::new().wall_micros());
    let settings = EvalSettings { transaction_start: now, statement_start: now, ..EvalSettings::default() };
    let read = input::timestamptz(text, &settings);
    let micros = from_postgres_micros(read.map_err(|error| error.fields().message.clone())?);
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

pub(super) fn time(at: Timestamp) -> String {
    wall_time(at).map_or_else(|| "no time".to_owned(), |at| at.format("%Y-%m-%d %H:%M:%S%.6f UTC").to_string())
}
