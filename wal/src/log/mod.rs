//! The open log.

mod files;
mod groups;
mod open;
mod sync;

#[cfg(test)]
mod crash_loop;
#[cfg(test)]
mod tests;

use std::io;
use std::os::fd::RawFd;
use std::sync::Arc;

use cairn_base::{LogIndex, fault};

use crate::device::{ChosenDevice, LogWritten};
use crate::segment::SEGMENT_HEADER_BYTES;
use crate::{Durability, Failure, RECORD_BYTES_MAX, Record, Stats, WalError};
use files::Files;
pub(crate) use files::{ActiveSegment, SegmentSpan};
use groups::Groups;

pub(crate) use open::Taker;
pub use open::{Opened, Place, Progress, Recovery, Resume, TornTail};
pub use sync::{SyncFailed, SyncJob, Synced};

/// The WAL of one core. One thread appends, and methods block only where their documentation states it.
///
/// ```text
///   append(7) append(8)  submit()            append(9) append(10)      poll_completion()   submit()
///   |---- open group ----|--- one write, one sync ---------------------|-- 9 and 10 -------> ...
///                                                                      durable() = 8
/// ```
/// A core's loop, with a simulated disk instead of a real one:
/// ```
/// use std::sync::Arc;
/// use cairn_base::seam::sim::{SimDisk, SimRng};
/// use cairn_wal::{Options, Place, Record, Resume, Wal};
///
/// let place = Place { disk: Arc::new(SimDisk::new()), dir: "/wal".into() };
/// let mut replay = |record: Record<'_>| Ok(println!("{} bytes", record.payload.len()));
/// let mut rng = SimRng::new(1);
/// let opened = Wal::open(place, Options::default(), &mut rng, Resume::EVERYTHING, &mut replay, &mut |_| {})?;
/// let mut wal = opened.wal;
/// // One iteration of the loop: append the sessions' commits, then submit them together.
/// let index = wal.next_index();
/// wal.append(Record { kind: 1, group: 0, index, payload: b"a batch" })?;
/// wal.submit()?;
/// // When `wake_fd` is readable: acknowledge up to the durable index, and submit the records appended meanwhile.
/// if let Some(durable) = wal.poll_completion()? {
///     assert_eq!(durable, index);
///     wal.submit()?;
/// }
/// # Ok::<(), Box<dyn std::error::Error>>(())
/// ```
#[derive(Debug)]
pub struct Wal {
    durability: Durability,
    /// `None` with [`Durability::None`], which writes nothing.
    writer: Option<Writer>,
    groups: Groups,
    next: LogIndex,
    durable: LogIndex,
    stats: Stats,
    poison: Option<Arc<Failure>>,
}

/// The write path: the segment files and their device.
#[derive(Debug)]
struct Writer {
    files: Files,
    chosen: ChosenDevice,
    in_flight: Option<InFlight>,
    /// The last index submitted to the device.
    submitted: LogIndex,
    /// The last index known to be synced, regardless of the durability mode.
    synced: LogIndex,
}

/// A group in flight.
#[derive(Debug)]
struct InFlight {
    last: LogIndex,
    records: u64,
    payload_bytes: u64,
    written_bytes: u64,
    sync: bool,
}

impl Wal {
    /// Creates a log that stores nothing, for a server without a disk. Indexes start after `last`.
    pub fn nowhere(last: LogIndex) -> Self {
        Self::new(Durability::None, None, usize::MAX, last)
    }

    fn new(durability: Durability, writer: Option<Writer>, group_bytes_max: usize, last: LogIndex) -> Self {
        let groups = Groups::new(group_bytes_max);
        Self { durability, writer, groups, next: last.next(), durable: last, stats: Stats::default(), poison: None }
    }

    /// Returns the index that the next record must have.
    pub fn next_index(&self) -> LogIndex {
        self.next
    }

    /// Returns the index up to which all records are durable under this log's [`Durability`] mode.
    pub fn durable(&self) -> LogIndex {
        self.durable
    }

    /// Returns the highest index that survives an OS crash, in any durability mode. With [`Durability::None`] nothing
    /// survives, and this equals [`Self::durable`].
    pub fn synced(&self) -> LogIndex {
        self.writer.as_ref().map_or(self.durable, |writer| writer.synced.min(self.durable))
    }

    /// Returns the number of records that are appended but not yet submitted.
    pub fn waiting_records(&self) -> usize {
        self.writer.as_ref().map_or(0, |writer| (self.next.0 - 1 - writer.submitted.0) as usize)
    }

    /// Returns whether a write is in flight.
    pub fn is_in_flight(&self) -> bool {
        self.writer.as_ref().is_some_and(|writer| writer.in_flight.is_some())
    }

    /// Returns a descriptor that becomes readable when the write in flight completes; then call
    /// [`Self::poll_completion`]. It is `None` for a simulated device and with [`Durability::None`], where polling
    /// after `submit` is enough.
    pub fn wake_fd(&self) -> Option<RawFd> {
        self.writer.as_ref()?.chosen.device.wake_fd()
    }

    /// Returns the device's name and the reason why it was chosen, or `None` with [`Durability::None`].
    pub fn device(&self) -> Option<(&'static str, &str)> {
        self.writer.as_ref().map(|writer| (writer.chosen.name, writer.chosen.reason.as_str()))
    }

    /// Returns the counters since the log was opened.
    pub fn stats(&self) -> Stats {
        let retire_failures = self.writer.as_ref().map_or(0, |writer| writer.files.preparer.retire_failures);
        Stats { retire_failures, ..self.stats }
    }

    /// Copies a record into the open group, without I/O. After an error the log is unchanged.
    pub fn append(&mut self, record: Record<'_>) -> Result<(), WalError> {
        self.check_poison()?;
        if record.index != self.next {
            return Err(WalError::IndexGap { expected: self.next, found: record.index });
        }
        if record.payload.len() > RECORD_BYTES_MAX {
            return Err(WalError::RecordTooLarge { bytes: record.payload.len(), limit: RECORD_BYTES_MAX });
        }
        if let Some(writer) = &mut self.writer {
            let bytes = self.groups.frame_bytes_with(&record);
            writer.files.admit(bytes as u64).map_err(WalError::Full)?;
        }
        self.next = self.next.next();
        match &self.writer {
            Some(writer) => self.groups.push(&record, writer.files.active.end),
            None => {
                self.stats.records += 1;
                self.stats.payload_bytes += record.payload.len() as u64;
            }
        }
        Ok(())
    }

    /// Submits the open group, unless a write is in flight or the group is empty. Call it at the end of each iteration
    /// of the core's loop. Returns whether a write is in flight; if not, all appended records are durable.
    ///
    /// Waits only when the next segment is needed before it was prepared ([`Stats::rotation_waits`]).
    pub fn submit(&mut self) -> Result<bool, WalError> {
        self.check_poison()?;
        let Some(writer) = &mut self.writer else {
            self.durable = LogIndex(self.next.0 - 1);
            return Ok(false);
        };
        if writer.in_flight.is_some() {
            return Ok(true);
        }
        let Some(group) = self.groups.take() else { return Ok(false) };
        let sync = self.durability == Durability::Sync;
        match writer.submit(group, sync, &mut self.stats) {
            Ok(()) => Ok(true),
            Err(error) => Err(self.poison_with("submit a batch to", error)),
        }
    }

    /// Returns the new [`Self::durable`] if the write in flight has completed. Never blocks. Call [`Self::submit`] next
    /// for the records appended meanwhile.
    pub fn poll_completion(&mut self) -> Result<Option<LogIndex>, WalError> {
        self.check_poison()?;
        let Some(writer) = self.writer.as_mut().filter(|writer| writer.in_flight.is_some()) else { return Ok(None) };
        match writer.chosen.device.poll() {
            Some(written) => self.complete(written).map(Some),
            None => Ok(None),
        }
    }

    /// Waits for the write in flight, if any, and returns the highest durable index.
    pub fn wait(&mut self) -> Result<LogIndex, WalError> {
        self.check_poison()?;
        match self.writer.as_mut().filter(|writer| writer.in_flight.is_some()) {
            Some(writer) => {
                let written = writer.chosen.device.wait();
                self.complete(written)
            }
            None => Ok(self.durable),
        }
    }

    /// Submits and waits until everything appended is durable.
    pub fn flush(&mut self) -> Result<LogIndex, WalError> {
        while self.submit()? {
            self.wait()?;
        }
        Ok(self.durable)
    }

    /// Returns a job that syncs all records that currently count as durable, so that they survive an OS crash. Run it
    /// on any thread and pass the result to [`Self::end_sync`]. It does not cover later records. Sync the log before
    /// persisting its records anywhere else, so that no other store is ahead of it.
    pub fn begin_sync(&self) -> Result<SyncJob, WalError> {
        self.check_poison()?;
        let behind = self.writer.as_ref().filter(|writer| writer.synced < self.durable);
        Ok(behind.map_or_else(|| SyncJob::nothing(self.durable), |writer| writer.files.sync_job(self.durable)))
    }

    /// Processes the result of [`SyncJob::run`] and returns the highest synced index. A failure poisons the log.
    pub fn end_sync(&mut self, outcome: Result<Synced, SyncFailed>) -> Result<LogIndex, WalError> {
        self.check_poison()?;
        let synced = match outcome {
            Ok(synced) => synced,
            Err(SyncFailed(error)) => return Err(self.poison_with("sync", error)),
        };
        let Some(writer) = self.writer.as_mut() else { return Ok(synced.upto) };
        if writer.synced < synced.upto {
            writer.synced = synced.upto;
            self.stats.syncs += 1;
        }
        writer.files.forget_synced(&synced);
        Ok(writer.synced)
    }

    /// Waits until all appended records are synced. Must not run on a core.
    pub fn sync(&mut self) -> Result<LogIndex, WalError> {
        self.flush()?;
        let job = self.begin_sync()?;
        self.end_sync(job.run())
    }

    /// Starts a new segment for a checkpoint, so that recovery need not read earlier records. This happens immediately,
    /// or with the next group if a write is pending. Never blocks: it does nothing if the next segment is not ready or
    /// the active one is nearly empty.
    pub fn begin_segment(&mut self) -> Result<(), WalError> {
        self.check_poison()?;
        let Some(writer) = &mut self.writer else { return Ok(()) };
        if !writer.files.should_rotate() {
            return Ok(());
        }
        if writer.in_flight.is_some() || writer.submitted.next() != self.next {
            writer.files.must_rotate = true;
            return Ok(());
        }
        let begun = writer.begin_segment(self.durability == Durability::Sync, &mut self.stats);
        begun.map_err(|error| self.poison_with("start a new segment after", error))
    }

    /// Releases the segments that contain only records below `index`, and returns their number. The files are deleted
    /// or recycled in the background. Unsynced records are never released, so with [`Durability::Os`] call
    /// [`Self::sync`] first.
    pub fn truncate_before(&mut self, index: LogIndex) -> Result<usize, WalError> {
        self.check_poison()?;
        Ok(self.writer.as_mut().map_or(0, |writer| writer.files.truncate_before(index, writer.synced)))
    }

    /// Returns the index of the oldest record in the log, or of the next record if the log is empty. Returns `None` if
    /// the log has no files.
    pub fn first_index(&self) -> Option<LogIndex> {
        self.writer.as_ref()?.files.spans.front().map(|span| span.first)
    }

    fn complete(&mut self, written: LogWritten) -> Result<LogIndex, WalError> {
        let writer = self.writer.as_mut().expect("something was written");
        let in_flight = writer.in_flight.take().expect("a write was under way");
        if let Err(error) = written.result
            && !fault!(IgnoreAFailedSync)
        {
            return Err(self.poison_with("write or sync", error));
        }
        self.durable = in_flight.last;
        if in_flight.sync {
            writer.synced = in_flight.last;
            self.stats.syncs += 1;
        }
        self.stats.writes += 1;
        self.stats.records += in_flight.records;
        self.stats.payload_bytes += in_flight.payload_bytes;
        self.stats.written_bytes += in_flight.written_bytes;
        self.groups.recycle(written.buffer);
        Ok(self.durable)
    }

    fn check_poison(&self) -> Result<(), WalError> {
        match &self.poison {
            Some(failure) => Err(WalError::Poisoned(failure.clone())),
            None => Ok(()),
        }
    }

    /// Poisons the log, so that every later call returns this failure.
    fn poison_with(&mut self, verb: &str, source: io::Error) -> WalError {
        let path = self.writer.as_ref().map(|writer| writer.files.active_path()).unwrap_or_default();
        let failure = Arc::new(Failure { context: format!("{verb} {}", path.display()), source });
        self.poison = Some(failure.clone());
        WalError::Poisoned(failure)
    }
}

impl Writer {
    fn submit(&mut self, group: groups::Group, sync: bool, stats: &mut Stats) -> io::Result<()> {
        let (last, records, payload_bytes) = (group.last(), group.count().into(), group.payload_bytes() as u64);
        let placed = self.files.place(group, self.submitted, self.synced, sync)?;
        stats.rotations += u64::from(placed.rotated);
        stats.rotation_waits += u64::from(placed.waited);
        let written_bytes = placed.bytes;
        self.chosen.device.submit(placed.write)?;
        self.in_flight = Some(InFlight { last, records, payload_bytes, written_bytes, sync });
        self.submitted = last;
        Ok(())
    }

    /// Submits a write of only the new segment's header.
    fn begin_segment(&mut self, sync: bool, stats: &mut Stats) -> io::Result<()> {
        let last = self.submitted;
        let write = self.files.place_header(last, self.synced, sync)?;
        stats.rotations += 1;
        self.chosen.device.submit(write)?;
        let written_bytes = SEGMENT_HEADER_BYTES as u64;
        self.in_flight = Some(InFlight { last, records: 0, payload_bytes: 0, written_bytes, sync });
        Ok(())
    }
}
