//! An archive's files.
//!
//! ```text
//!   archive/2026-12-22T02-11-30.123Z/START               where the history goes on behind the data (JSON)
//!                                   /data/...            all rows of that moment, as `cairn backup` writes them
//!                                   /log/...4711.log     frames: what was committed since, in pieces as leaders give them away
//!                                   /MARKS               where other clusters stood at some moments (JSON, a line each)
//!                                   /LATEST              the newest backup point, also if nothing changed (JSON)
//!          /2026-12-29T02-11-30.456Z/...                 the next chapter
//! ```
//! A chapter is there whole or not at all: it gets its name last. The end of its log may be half a frame.

use std::fs::{File, OpenOptions};
use std::io::{self, Write};
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use bytes::Bytes;
use cairn_base::Timestamp;
use cairn_base::frame::{self, FrameError, FrameSeed};
use cairn_raft::HistoryEnd;
use serde::{Deserialize, Serialize};

use crate::cluster::home::{sync_parent, write_file};
use crate::cluster::marks::Mark;
use crate::cluster::recover::wall_time;

/// The only kind of frame in a log.
const PIECE: u8 = 1;
/// A file that is longer gets a successor.
const FILE_BYTES: u64 = 64 << 20;
/// What is older than this is on the disk for certain.
const SYNC: Duration = Duration::from_secs(1);

/// Where a chapter's log begins.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub(super) struct Start {
    pub(super) index: u64,
    pub(super) term: u64,
    /// The timestamp of the data.
    pub(super) at: u64,
    /// With the log up to here the data is whole; 0: as it is.
    #[serde(default, skip_serializing_if = "is_zero")]
    pub(super) whole: u64,
    /// The cluster's number. Another one may come to have its name.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub(super) cluster: String,
    /// Other clusters have rows of the database, too.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub(super) is_part: bool,
}

fn is_zero(number: &u64) -> bool {
    *number == 0
}

/// All rows of one moment, and everything that was committed for some time after it.
#[derive(Debug)]
pub(super) struct Chapter {
    directory: PathBuf,
    pub(super) start: Start,
}

fn failed<'a>(what: &'a str, path: &'a Path) -> impl FnOnce(io::Error) -> String + 'a {
    move |error| format!("cannot {what} {}: {error}", path.display())
}

/// The chapters of an archive, oldest first.
pub(super) fn chapters(archive: &Path) -> Result<Vec<Chapter>, String> {
    let mut chapters = Vec::new();
    for entry in std::fs::read_dir(archive).map_err(failed("read", archive))? {
        let directory = entry.map_err(failed("read", archive))?.path();
        let file = directory.join("START");
        if directory.ends_with(NEW) || !file.exists() {
            continue;
        }
        let text = std::fs::read(&file).map_err(failed("read", &file))?;
        let start = serde_json::from_slice(&text).map_err(|error| format!("{} is damaged: {error}", file.display()))?;
        chapters.push(Chapter { directory, start });
    }
    chapters.sort_by_key(|chapter| chapter.start.at);
    Ok(chapters)
}

/// Where a chapter is called before it is whole.
const NEW: &str = "new";
const MARKS: &str = "MARKS";
const LATEST: &str = "LATEST";

impl Chapter {
    /// A place for the next chapter's data. What is there is half a chapter.
    pub(super) fn place(archive: &Path) -> Result<PathBuf, String> {
        let new = archive.join(NEW);
        if new.exists() {
            std::fs::remove_dir_all(&new).map_err(failed("remove", &new))?;
        }
        std::fs::create_dir_all(&new).map_err(failed("create", &new))?;
        Ok(new.join("data"))
    }

    /// The data has come, all of it.
    pub(super) fn begin(archive: &Path, start: Start) -> Result<Self, String> {
        let new = archive.join(NEW);
        let text = serde_json::to_vec(&start).map_err(|error| error.to_string())?;
        let log = new.join("log");
        std::fs::create_dir(&log).map_err(failed("create", &log))?;
        write_file(&new.join("START"), &text).map_err(failed("write", &new))?;
        let time = wall_time(Timestamp(start.at)).ok_or("the cluster's clock shows no time")?;
        let directory = archive.join(time.format("%Y-%m-%dT%H-%M-%S%.3fZ").to_string());
        std::fs::rename(&new, &directory).map_err(failed("create", &directory))?;
        sync_parent(&directory).map_err(failed("write", archive))?;
        Ok(Self { directory, start })
    }

    /// The moment that its data shows.
    pub(super) fn at(&self) -> Timestamp {
        Timestamp(self.start.at)
    }

    pub(super) fn data(&self) -> PathBuf {
        self.directory.join("data")
    }

    /// The files of its log, in their order.
    fn files(&self) -> Result<Vec<PathBuf>, String> {
        let log = self.directory.join("log");
        let entries = std::fs::read_dir(&log).map_err(failed("read", &log))?;
        let mut files =
            entries.map(|entry| Ok(entry?.path())).collect::<io::Result<Vec<_>>>().map_err(failed("read", &log))?;
        files.sort();
        Ok(files)
    }

    /// The pieces of its log, in their order. `Err`: something in the middle is damaged.
    pub(super) fn pieces(&self) -> Result<impl Iterator<Item = Result<Bytes, String>>, String> {
        let files = self.files()?;
        let last = files.last().cloned();
        let all = files.into_iter().map(move |file| {
            let found = pieces(&file)?;
            match found.torn {
                Some(at) if Some(&file) != last.as_ref() => Err(format!("{} is damaged at byte {at}", file.display())),
                _ => Ok(found.pieces),
            }
        });
        Ok(all.flat_map(|found| match found {
            Ok(pieces) => pieces.into_iter().map(Ok).collect(),
            Err(error) => vec![Err(error)],
        }))
    }

    /// Where the end of its log is damaged, if it is more than half a frame.
    pub(super) fn damage(&self) -> Result<Option<String>, String> {
        let Some(last) = self.files()?.pop() else { return Ok(None) };
        let found = pieces(&last)?;
        let damaged = found.torn.filter(|_| found.is_corrupt);
        Ok(damaged.map(|at| format!("{} is damaged at byte {at}", last.display())))
    }

    /// The last entry in its log.
    pub(super) fn end(&self) -> Result<HistoryEnd, String> {
        for path in self.files()?.into_iter().rev() {
            if let Some(last) = pieces(&path)?.pieces.last() {
                return HistoryEnd::of_piece(last).map_err(|error| format!("{} is damaged: {error}", path.display()));
            }
        }
        Ok(self.begins_behind())
    }

    fn begins_behind(&self) -> HistoryEnd {
        HistoryEnd { index: self.start.index, term: self.start.term }
    }

    /// Notes where other clusters stand.
    pub(super) fn add(&self, mark: &Mark) -> Result<(), String> {
        let path = self.directory.join(MARKS);
        let text = serde_json::to_string(mark).map_err(|error| error.to_string())?;
        let mut file = OpenOptions::new().append(true).create(true).open(&path).map_err(failed("open", &path))?;
        // What comes before it may be half a line.
        file.write_all(format!("\n{text}").as_bytes()).map_err(failed("write", &path))
    }

    /// Its marks, oldest first. One that is damaged is none.
    pub(super) fn marks(&self) -> Result<Vec<Mark>, String> {
        let path = self.directory.join(MARKS);
        let text = match std::fs::read(&path) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(Vec::new()),
            text => text.map_err(failed("read", &path))?,
        };
        Ok(text.split(|byte| *byte == b'\n').filter_map(|line| serde_json::from_slice(line).ok()).collect())
    }

    /// Records the newest backup point. The file is not synced: its loss only makes the last idle period unreachable.
    pub(super) fn set_latest_mark(&self, mark: &Mark) -> Result<(), String> {
        let path = self.directory.join(LATEST);
        let text = serde_json::to_vec(mark).map_err(|error| error.to_string())?;
        let new = path.with_extension("new");
        std::fs::write(&new, text).and_then(|()| std::fs::rename(&new, &path)).map_err(failed("write", &path))
    }

    /// The newest backup point that the archiver has received, if it is recorded and readable.
    pub(super) fn latest_mark(&self) -> Option<Mark> {
        serde_json::from_slice(&std::fs::read(self.directory.join(LATEST)).ok()?).ok()
    }

    /// Opens the log to go on with it. Half a frame at its end goes.
    pub(super) fn open(&self) -> Result<Log, String> {
        let (mut end, mut file) = (self.begins_behind(), None);
        for path in self.files()?.into_iter().rev() {
            let found = pieces(&path)?;
            let Some(last) = found.pieces.last() else {
                std::fs::remove_file(&path).map_err(failed("remove", &path))?;
                continue;
            };
            end = HistoryEnd::of_piece(last).map_err(|error| format!("{} is damaged: {error}", path.display()))?;
            let opened = OpenOptions::new().append(true).open(&path).map_err(failed("open", &path))?;
            if let Some(torn) = found.torn {
                opened.set_len(torn).map_err(failed("write", &path))?;
            }
            file = Some((opened, path));
            break;
        }
        Ok(Log { directory: self.directory.join("log"), end, file, synced: Instant::now(), dirty: false })
    }
}

struct Found {
    pieces: Vec<Bytes>,
    /// From here on there is no whole frame.
    torn: Option<u64>,
    /// What is there is no beginning of one either.
    is_corrupt: bool,
}

fn pieces(file: &Path) -> Result<Found, String> {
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
                return Ok(Found { pieces, torn: Some(at as u64), is_corrupt });
            }
        }
    }
    Ok(Found { pieces, torn: None, is_corrupt: false })
}

/// The log of the newest chapter.
#[derive(Debug)]
pub(super) struct Log {
    directory: PathBuf,
    end: HistoryEnd,
    file: Option<(File, PathBuf)>,
    synced: Instant,
    /// Something was written since.
    dirty: bool,
}

impl Log {
    /// The last entry in it.
    pub(super) fn end(&self) -> HistoryEnd {
        self.end
    }

    /// Adds a piece. One without entries only gives it time for the disk.
    pub(super) fn add(&mut self, piece: &[u8]) -> Result<(), String> {
        let end = HistoryEnd::of_piece(piece).map_err(|error| error.to_string())?;
        if end != self.end {
            let (mut file, path) = self.file(end)?;
            let mut bytes = Vec::new();
            frame::encode(FrameSeed::default(), PIECE, &[piece], &mut bytes);
            file.write_all(&bytes).map_err(failed("write", &path))?;
            (self.end, self.dirty, self.file) = (end, true, Some((file, path)));
        }
        if self.synced.elapsed() >= SYNC { self.sync() } else { Ok(()) }
    }

    /// What was added is on the disk.
    pub(super) fn sync(&mut self) -> Result<(), String> {
        if let Some((file, path)) = &self.file
            && std::mem::take(&mut self.dirty)
        {
            file.sync_data().map_err(failed("write", path))?;
        }
        self.synced = Instant::now();
        Ok(())
    }

    /// Where the next piece goes.
    fn file(&mut self, end: HistoryEnd) -> Result<(File, PathBuf), String> {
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
