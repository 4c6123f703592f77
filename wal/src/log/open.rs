//! Opening a log: runs recovery and positions the writer at the end.

use std::collections::VecDeque;
use std::fmt;
use std::path::PathBuf;
use std::sync::Arc;

use cairn_base::LogIndex;
use cairn_base::seam::{Disk, Rng};

use super::{Files, Wal, Writer};
use crate::device::{self, ChosenDevice};
use crate::options::Options;
use crate::recovery::{self, Recovered};
use crate::segment::Preparer;
use crate::{Durability, OpenError, Record, ReplayError};

/// The location of a log.
#[derive(Clone, Debug)]
pub struct Place {
    /// The disk.
    pub disk: Arc<dyn Disk>,
    /// The log's directory, which is created if absent. The caller must lock out other processes.
    pub dir: PathBuf,
}

/// The start of replay, and the lower bound for new indexes.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Resume {
    /// The first record to replay: one above what all engines have persisted. Zero means the oldest record in the log.
    pub from: LogIndex,
    /// The highest index that any engine has persisted. Numbering continues above it even if the log ends earlier, as
    /// it can without [`Durability::Sync`], so that no index is used twice.
    pub floor: LogIndex,
}

impl Resume {
    /// Replays the whole log.
    pub const EVERYTHING: Self = Self { from: LogIndex(1), floor: LogIndex::ZERO };
}

/// Recovery progress, reported about once per MiB.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Progress {
    /// Bytes of segments read.
    pub bytes_done: u64,
    /// An upper bound of the segment bytes to read.
    pub bytes_total: u64,
    /// Last index read.
    pub index: LogIndex,
}

/// The result of recovery.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Recovery {
    /// Whether the log was newly created.
    pub created: bool,
    /// The number of records passed to the replay callback.
    pub replayed: u64,
    /// Last index in the log.
    pub last: LogIndex,
    /// The torn tail that was truncated, if any.
    pub torn: Option<TornTail>,
    /// The indexes before and after the gap, if indexes were skipped because the log ended below [`Resume::floor`].
    pub skipped: Option<(LogIndex, LogIndex)>,
}

/// An incomplete write that a crash left at the end of the log. None of its records had been acknowledged as synced.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct TornTail {
    /// The segment.
    pub file: PathBuf,
    /// The end of its valid batches.
    pub offset: u64,
    /// A description of the data at that offset.
    pub reason: String,
}

impl fmt::Display for TornTail {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} ends at offset {}: {}", self.file.display(), self.offset, self.reason)
    }
}

/// The replay callback, which receives records in order.
pub(crate) type Taker<'a> = dyn FnMut(Record<'_>) -> Result<(), ReplayError> + 'a;

/// A newly opened log.
#[derive(Debug)]
pub struct Opened {
    /// The log.
    pub wal: Wal,
    /// The result of recovery.
    pub recovery: Recovery,
}

impl Wal {
    /// Opens or creates the log at `place`. Passes every record from `resume.from` on to `replay`, in order. Then
    /// truncates an incomplete tail and makes the remaining records durable.
    ///
    /// Damage that a crash cannot explain fails with [`OpenError::Corrupt`] and leaves the files unchanged. With
    /// [`Durability::None`] the files are never modified.
    pub fn open(
        place: Place,
        options: Options,
        rng: &mut dyn Rng,
        resume: Resume,
        replay: &mut Taker<'_>,
        progress: &mut dyn FnMut(Progress),
    ) -> Result<Opened, OpenError> {
        Self::open_on(place, options, None, rng, resume, replay, progress)
    }

    /// Like [`Self::open`], with a device that the caller supplies. Tests use it to delay writes.
    pub fn open_on(
        place: Place,
        options: Options,
        device: Option<ChosenDevice>,
        rng: &mut dyn Rng,
        resume: Resume,
        replay: &mut Taker<'_>,
        progress: &mut dyn FnMut(Progress),
    ) -> Result<Opened, OpenError> {
        options.check().map_err(OpenError::Options)?;
        if options.durability == Durability::None {
            return Self::open_read_only(&place, resume, replay, progress);
        }
        let walked = recovery::walk(&place, resume, replay, progress)?;
        let recovered = recovery::repair(&place, options, walked, resume, rng)?;
        let Recovered { log, spans, active, last, report } = recovered;
        let real = active.file.raw_fd().is_some();
        let chosen = match device {
            Some(device) => device,
            None => device::choose(options.device, real).map_err(OpenError::io("start the log device"))?,
        };
        let mut preparer =
            Preparer::new(place.disk, place.dir.clone(), options.segment_bytes, options.spare_segments_max, real)
                .map_err(OpenError::io("start the thread that prepares log segments"))?;
        preparer.request(active.number.next());
        let must_rotate = report.skipped.is_some();
        let files = Files {
            dir: place.dir,
            log,
            spans: VecDeque::from(spans),
            active,
            preparer,
            must_rotate,
            unsynced: Vec::new(),
        };
        let writer = Writer { files, chosen, in_flight: None, submitted: last, synced: last };
        let wal = Self::new(options.durability, Some(writer), options.group_bytes_max, last.max(resume.floor));
        Ok(Opened { wal, recovery: report })
    }

    /// Opens the log for [`Durability::None`]: replays the existing records without repairing or writing anything.
    fn open_read_only(
        place: &Place,
        resume: Resume,
        replay: &mut Taker<'_>,
        progress: &mut dyn FnMut(Progress),
    ) -> Result<Opened, OpenError> {
        let walked = recovery::walk(place, resume, replay, progress)?;
        let recovery = recovery::report(place, &walked, resume)?;
        Ok(Opened { wal: Self::nowhere(recovery.last.max(resume.floor)), recovery })
    }
}
