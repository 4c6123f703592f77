//! The files of an archive. A generation is one base backup with the WAL archived after it.
//!
//! ```text
//!   archive/2026-12-22T02-11-30.123Z/START             the log position of the base backup (JSON)
//!                                   /data/...          the base backup, as `cairn backup` writes it
//!                                   /log/...4711.log   frames, each with a piece (a batch of committed entries)
//!                                   /MARKS             backup points (JSON, one per line)
//!                                   /LATEST            the newest backup point, also if nothing changed (JSON)
//!          /2026-12-29T02-11-30.456Z/...               the next generation
//! ```
//!
//! A generation gets its name only when its base backup is complete. Its WAL may end with an incomplete frame.

use std::fs::{File, OpenOptions};
use std::io::{self, Write};
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use bytes::Bytes;
use cairn_base::Timestamp;
use cairn_base::frame::{self, FrameError, FrameSeed};
use cairn_cluster::backup_points::{BackupPoint, CommitPosition};
use cairn_cluster::os::{sync_parent, write_file};
use cairn_cluster::wall_time;
use cairn_raft::HistoryEnd;
use serde::{Deserialize, Serialize};

use crate::Error;

/// The only kind of frame in an archived WAL.
const PIECE: u8 = 1;
/// Size above which a new WAL file is started.
const FILE_BYTES: u64 = 64 << 20;
/// Interval at which the archived WAL is synced.
const SYNC: Duration = Duration::from_secs(1);

/// The contents of the file `START`: the log position of a base backup.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub(crate) struct Start {
    pub(crate) index: u64,
    pub(crate) term: u64,
    /// The timestamp of the base backup's newest commit.
    pub(crate) at: u64,
    /// The log index up to which the WAL must be replayed to make the base backup consistent. 0 if it already is.
    #[serde(rename = "whole", default, skip_serializing_if = "is_zero")]
    pub(crate) consistent_at: u64,
    /// The ID of the Raft group. Another group may later have the same name.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub(crate) cluster: String,
    /// Whether other replica sets also store rows of the database.
    #[serde(rename = "is_part", default, skip_serializing_if = "std::ops::Not::not")]
    pub(crate) has_other_sets: bool,
}

impl Start {
    /// Returns whether the base backup and its WAL up to index `end` can restore `position`.
    pub(crate) fn can_restore(&self, end: u64, position: CommitPosition) -> bool {
        // Elections and membership changes append entries without a commit, so the base backup's index can be above
        // that of its newest commit.
        let index = if position.at == self.at { position.index.max(self.index) } else { position.index };
        self.at <= position.at && (self.index.max(self.consistent_at)..=end).contains(&index)
    }
}

fn is_zero(number: &u64) -> bool {
    *number == 0
}

/// A base backup with the WAL archived after it.
#[derive(Debug)]
pub(crate) struct Generation {
    directory: PathBuf,
    pub(crate) start: Start,
}

fn failed<'a>(what: &'a str, path: &'a Path) -> impl FnOnce(io::Error) -> Error + 'a {
    move |error| Error::failed(format!("cannot {what} {}", path.display()), error)
}

/// Returns the generations of an archive, oldest first.
pub(crate) fn generations(archive: &Path) -> Result<Vec<Generation>, Error> {
    let mut generations = Vec::new();
    for entry in std::fs::read_dir(archive).map_err(failed("read", archive))? {
        let directory = entry.map_err(failed("read", archive))?.path();
        let file = directory.join("START");
        if directory.ends_with(NEW) || !file.exists() {
            continue;
        }
        let text = std::fs::read(&file).map_err(failed("read", &file))?;
        let start = serde_json::from_slice(&text)
            .map_err(|error| Error::failed(format!("{} is damaged", file.display()), error))?;
        generations.push(Generation { directory, start });
    }
    generations.sort_by_key(|generation| (generation.start.at, generation.start.index));
    Ok(generations)
}

/// The directory of a generation whose base backup is not complete yet.
const NEW: &str = "new";
const MARKS: &str = "MARKS";
const LATEST: &str = "LATEST";

impl Generation {
    /// Removes any incomplete generation, and returns the path for the next base backup.
    pub(crate) fn prepare_staging(archive: &Path) -> Result<PathBuf, Error> {
        let new = archive.join(NEW);
        if new.exists() {
            std::fs::remove_dir_all(&new).map_err(failed("remove", &new))?;
        }
        std::fs::create_dir_all(&new).map_err(failed("create", &new))?;
        Ok(new.join("data"))
    }

    /// Completes the generation whose base backup is in the staging directory.
    pub(crate) fn publish(archive: &Path, start: Start) -> Result<Self, Error> {
        let new = archive.join(NEW);
        let text = serde_json::to_vec(&start)?;
        let log = new.join("log");
        std::fs::create_dir(&log).map_err(failed("create", &log))?;
        write_file(&new.join("START"), &text).map_err(failed("write", &new))?;
        let time = wall_time(Timestamp(start.at))
            .ok_or_else(|| Error::Archive("the timestamp of the base backup is out of range".to_owned()))?;
        let name = time.format("%Y-%m-%dT%H-%M-%S%.3fZ").to_string();
        // Two base backups have the same time if nothing was committed between them.
        let directory =
            archive.join(if archive.join(&name).exists() { format!("{name}-{}", start.index) } else { name });
        std::fs::rename(&new, &directory).map_err(failed("create", &directory))?;
        sync_parent(&directory).map_err(failed("write", archive))?;
        Ok(Self { directory, start })
    }

    /// Returns the timestamp of the base backup.
    pub(crate) fn at(&self) -> Timestamp {
        Timestamp(self.start.at)
    }

    pub(crate) fn data(&self) -> PathBuf {
        self.directory.join("data")
    }

    /// Returns the WAL files in order.
    fn files(&self) -> Result<Vec<PathBuf>, Error> {
        let log = self.directory.join("log");
        let entries = std::fs::read_dir(&log).map_err(failed("read", &log))?;
        let mut files =
            entries.map(|entry| Ok(entry?.path())).collect::<io::Result<Vec<_>>>().map_err(failed("read", &log))?;
        files.sort();
        Ok(files)
    }

    /// Returns the pieces of the WAL in order. Damage in any file but the last yields an error item.
    pub(crate) fn pieces(&self) -> Result<impl Iterator<Item = Result<Bytes, Error>>, Error> {
        let files = self.files()?;
        let last = files.last().cloned();
        let all = files.into_iter().map(move |file| {
            let segment = pieces(&file)?;
            match segment.torn {
                Some(at) if Some(&file) != last.as_ref() => {
                    Err(Error::Archive(format!("{} is damaged at byte {at}", file.display())))
                }
                _ => Ok(segment.pieces),
            }
        });
        Ok(all.flat_map(|segment| match segment {
            Ok(pieces) => pieces.into_iter().map(Ok).collect(),
            Err(error) => vec![Err(error)],
        }))
    }

    /// Describes the damage in the last WAL file, if there is any besides an incomplete final frame.
    pub(crate) fn damage(&self) -> Result<Option<String>, Error> {
        let Some(last) = self.files()?.pop() else { return Ok(None) };
        let segment = pieces(&last)?;
        let damaged = segment.torn.filter(|_| segment.is_corrupt);
        Ok(damaged.map(|at| format!("{} is damaged at byte {at}", last.display())))
    }

    /// Returns the position of the last archived entry.
    pub(crate) fn end(&self) -> Result<HistoryEnd, Error> {
        for path in self.files()?.into_iter().rev() {
            if let Some(last) = pieces(&path)?.pieces.last() {
                return HistoryEnd::of_piece(last)
                    .map_err(|error| Error::failed(format!("{} is damaged", path.display()), error));
            }
        }
        Ok(self.start_position())
    }

    fn start_position(&self) -> HistoryEnd {
        HistoryEnd { index: self.start.index, term: self.start.term }
    }

    /// Appends a backup point.
    pub(crate) fn add(&self, point: &BackupPoint) -> Result<(), Error> {
        let path = self.directory.join(MARKS);
        let text = serde_json::to_string(point)?;
        let mut file = OpenOptions::new().append(true).create(true).open(&path).map_err(failed("open", &path))?;
        // The line break comes first, because a crash may have left an incomplete line.
        file.write_all(format!("\n{text}").as_bytes()).map_err(failed("write", &path))
    }

    /// Returns the backup points, oldest first. Damaged lines are skipped.
    pub(crate) fn points(&self) -> Result<Vec<BackupPoint>, Error> {
        let path = self.directory.join(MARKS);
        let text = match std::fs::read(&path) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(Vec::new()),
            text => text.map_err(failed("read", &path))?,
        };
        Ok(text.split(|byte| *byte == b'\n').filter_map(|line| serde_json::from_slice(line).ok()).collect())
    }

    /// Records the newest backup point. The file is not synced: its loss only makes the last idle period unreachable.
    pub(crate) fn set_latest_point(&self, point: &BackupPoint) -> Result<(), Error> {
        let path = self.directory.join(LATEST);
        let text = serde_json::to_vec(point)?;
        let new = path.with_extension("new");
        std::fs::write(&new, text).and_then(|()| std::fs::rename(&new, &path)).map_err(failed("write", &path))
    }

    /// Returns the newest backup point that the archiver has received, if it is recorded and readable.
    pub(crate) fn latest_point(&self) -> Option<BackupPoint> {
        serde_json::from_slice(&std::fs::read(self.directory.join(LATEST)).ok()?).ok()
    }

    /// Opens the WAL for appending, and truncates it after its last valid frame.
    pub(crate) fn open(&self) -> Result<Log, Error> {
        let (mut end, mut file) = (self.start_position(), None);
        for path in self.files()?.into_iter().rev() {
            let segment = pieces(&path)?;
            let Some(last) = segment.pieces.last() else {
                std::fs::remove_file(&path).map_err(failed("remove", &path))?;
                continue;
            };
            end = HistoryEnd::of_piece(last)
                .map_err(|error| Error::failed(format!("{} is damaged", path.display()), error))?;
            let opened = OpenOptions::new().append(true).open(&path).map_err(failed("open", &path))?;
            if let Some(torn) = segment.torn {
                opened.set_len(torn).map_err(failed("write", &path))?;
            }
            file = Some((opened, path));
            break;
        }
        Ok(Log { directory: self.directory.join("log"), end, file, synced: Instant::now(), dirty: false })
    }
}

struct Segment {
    pieces: Vec<Bytes>,
    /// The offset of the first invalid frame.
    torn: Option<u64>,
    /// Whether that frame is corrupt, as opposed to incomplete.
    is_corrupt: bool,
}

fn pieces(file: &Path) -> Result<Segment, Error> {
    let bytes = Bytes::from(std::fs::read(file).map_err(failed("read", file))?);
    let (mut at, mut pieces) = (0, Vec::new());
    while at < bytes.len() {
        match frame::decode(FrameSeed::default(), &bytes[at..]) {
            Ok(frame) => {
                let next = at + frame.frame_bytes();
                pieces.push(bytes.slice(next - frame.payload.len()..next));
                at = next;
            }
            Err(error) => {
                let is_corrupt = !matches!(error, FrameError::Incomplete { .. });
                return Ok(Segment { pieces, torn: Some(at as u64), is_corrupt });
            }
        }
    }
    Ok(Segment { pieces, torn: None, is_corrupt: false })
}

/// The WAL of the newest generation, open for appending.
#[derive(Debug)]
pub(crate) struct Log {
    directory: PathBuf,
    end: HistoryEnd,
    file: Option<(File, PathBuf)>,
    synced: Instant,
    /// Whether anything was written after the last sync.
    dirty: bool,
}

impl Log {
    /// Returns the position of the last entry.
    pub(crate) fn end(&self) -> HistoryEnd {
        self.end
    }

    /// Appends a piece. One without entries is a keepalive, which only triggers a sync that is due.
    pub(crate) fn add(&mut self, piece: &[u8]) -> Result<(), Error> {
        let end = HistoryEnd::of_piece(piece)?;
        if end != self.end {
            let (mut file, path) = self.file(end)?;
            let mut bytes = Vec::new();
            frame::encode(FrameSeed::default(), PIECE, &[piece], &mut bytes);
            file.write_all(&bytes).map_err(failed("write", &path))?;
            (self.end, self.dirty, self.file) = (end, true, Some((file, path)));
        }
        if self.synced.elapsed() >= SYNC { self.sync() } else { Ok(()) }
    }

    /// Syncs what has been appended.
    pub(crate) fn sync(&mut self) -> Result<(), Error> {
        if let Some((file, path)) = &self.file
            && std::mem::take(&mut self.dirty)
        {
            file.sync_data().map_err(failed("write", path))?;
        }
        self.synced = Instant::now();
        Ok(())
    }

    /// Returns the file for the next piece, starting a new one if the current one is full.
    fn file(&mut self, end: HistoryEnd) -> Result<(File, PathBuf), Error> {
        if let Some((file, path)) = self.file.take() {
            if file.metadata().map_err(failed("read", &path))?.len() < FILE_BYTES {
                return Ok((file, path));
            }
            file.sync_data().map_err(failed("write", &path))?;
        }
        let path = self.directory.join(format!("{:020}.log", end.index));
        let file = OpenOptions::new().append(true).create_new(true).open(&path).map_err(failed("create", &path))?;
        sync_parent(&path).map_err(failed("create", &path))?;
        Ok((file, path))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_base_backup_after_an_election_restores_its_newest_commit() {
        let start =
            Start { index: 12, term: 2, at: 500, consistent_at: 0, cluster: String::new(), has_other_sets: false };
        let [older, newest, later] = [(9, 400), (10, 500), (13, 600)].map(|(index, at)| CommitPosition { index, at });
        assert_eq!([older, newest, later].map(|position| start.can_restore(12, position)), [false, true, false]);
        let start = Start { consistent_at: 13, ..start };
        assert_eq!([older, newest, later].map(|position| start.can_restore(13, position)), [false, false, true]);
    }
}
