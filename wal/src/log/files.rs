//! The segments of an open log: batch placement, rotation and truncation.

use std::collections::VecDeque;
use std::io;
use std::path::PathBuf;
use std::sync::Arc;

use cairn_base::LogIndex;
use cairn_base::frame::FrameSeed;
use cairn_base::seam::DiskFile;

use super::groups::Group;
use super::sync::{SyncJob, Synced};
use crate::Failure;
use crate::device::{Buffer, LogWrite, PAGE_BYTES};
use crate::segment::{
    LogId, PreparedSegment, Preparer, SEGMENT_HEADER_BYTES, SegmentHeader, SegmentNumber, frame_seed, is_full,
    segment_name,
};

/// A segment that is less than `1 / LITTLE` full is so fast to read that rotating it is not worthwhile.
const LITTLE: u64 = 64;
/// Once the active segment is `1 / EXPEDITE_DIVISOR` full, the next one is prepared at full speed.
const EXPEDITE_DIVISOR: u64 = 3;

/// A segment and the index of its first record.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) struct SegmentSpan {
    pub(crate) number: SegmentNumber,
    pub(crate) first: LogIndex,
}

/// The segment that receives new batches.
#[derive(Debug)]
pub(crate) struct ActiveSegment {
    pub(crate) number: SegmentNumber,
    pub(crate) file: Arc<dyn DiskFile>,
    /// The offset of the next batch.
    pub(crate) end: u64,
    /// The preallocated size.
    capacity: u64,
    /// The bytes of the last partial page before `end`. They are rewritten with the next batch, so that writes cover
    /// whole pages, can be direct, and need no read-modify-write.
    last_page: Vec<u8>,
}

impl ActiveSegment {
    /// Opens a segment that was written up to `end`.
    pub(crate) fn open(number: SegmentNumber, file: Arc<dyn DiskFile>, end: u64) -> io::Result<Self> {
        let in_page = end % PAGE_BYTES as u64;
        let mut last_page = vec![0; in_page as usize];
        file.read_exact_at(&mut last_page, end - in_page)?;
        Ok(Self { number, end, capacity: file.len()?, file, last_page })
    }

    /// Starts a new segment, whose header is written with the first batch.
    fn begin(prepared: PreparedSegment, header: &SegmentHeader) -> Self {
        let PreparedSegment { number, file, capacity, .. } = prepared;
        Self { number, file, end: SEGMENT_HEADER_BYTES as u64, capacity, last_page: header.encode().to_vec() }
    }

    /// Builds the write of `buffer` from `skip` on, which contains `last_page` followed by the new bytes.
    fn write(&mut self, mut buffer: Buffer, skip: usize, sync: bool) -> LogWrite {
        let offset = self.end - self.last_page.len() as u64;
        self.end = offset + (buffer.len() - skip) as u64;
        self.last_page.clear();
        self.last_page.extend_from_slice(&buffer[buffer.len() - self.end as usize % PAGE_BYTES..]);
        let page_end = self.end.next_multiple_of(PAGE_BYTES as u64).min(self.capacity.max(self.end));
        buffer.fill_up(skip + (page_end - offset) as usize);
        LogWrite { file: self.file.clone(), offset, buffer, skip, sync }
    }
}

/// All segments of an open log.
#[derive(Debug)]
pub(super) struct Files {
    pub(super) dir: PathBuf,
    pub(super) log: LogId,
    /// Oldest first; the active one is the last.
    pub(super) spans: VecDeque<SegmentSpan>,
    pub(super) active: ActiveSegment,
    pub(super) preparer: Preparer,
    /// Whether the next batch must start a new segment, because its index is not consecutive or a checkpoint has begun.
    pub(super) must_rotate: bool,
    /// Segments before the active one that were written and not synced (only without [`Durability::Sync`]).
    ///
    /// [`Durability::Sync`]: crate::Durability::Sync
    pub(super) unsynced: Vec<(SegmentNumber, Arc<dyn DiskFile>)>,
}

/// The result of placing a group in a segment.
pub(super) struct Placed {
    pub(super) write: LogWrite,
    /// The size of the group's frame, plus the segment header if the segment is new.
    pub(super) bytes: u64,
    pub(super) rotated: bool,
    pub(super) waited: bool,
}

impl Files {
    /// Assigns a group its position, in a new segment if necessary, and finishes its frame. `last` is the last index
    /// submitted before it, and `durable` the highest synced index.
    pub(super) fn place(&mut self, group: Group, last: LogIndex, durable: LogIndex, sync: bool) -> io::Result<Placed> {
        let rotated = self.must_rotate || self.active.end + group.frame_bytes() as u64 > self.active.capacity;
        let waited = rotated && !self.preparer.is_ready();
        if rotated {
            self.rotate(group.first(), last, durable, sync)?;
        }
        if self.active.end + group.frame_bytes() as u64 > self.active.capacity / EXPEDITE_DIVISOR {
            self.preparer.expedite();
        }
        let bytes = group.frame_bytes() + if rotated { SEGMENT_HEADER_BYTES } else { 0 };
        let (buffer, skip) = group.seal(self.seed(), durable, &self.active.last_page);
        Ok(Placed { write: self.active.write(buffer, skip, sync), bytes: bytes as u64, rotated, waited })
    }

    /// Returns whether the next segment is ready and rotating would save recovery a significant read.
    pub(super) fn should_rotate(&mut self) -> bool {
        self.active.end > self.active.capacity / LITTLE && self.preparer.has_segment()
    }

    /// Starts a new segment and builds a write of only its header. `last` and `durable` are as in [`Self::place`].
    pub(super) fn place_header(&mut self, last: LogIndex, durable: LogIndex, sync: bool) -> io::Result<LogWrite> {
        self.rotate(last.next(), last, durable, sync)?;
        let buffer = Buffer::from(&self.active.last_page[..]);
        Ok(self.active.write(buffer, 0, sync))
    }

    /// Checks that `bytes` of frames can be queued. Fails if they need a new segment and the disk is known to be full,
    /// because a queued record can no longer be rejected. A segment that is still being prepared counts as available.
    pub(super) fn admit(&mut self, bytes: u64) -> Result<(), Arc<Failure>> {
        let fits = !self.must_rotate && self.active.end + bytes <= self.active.capacity;
        if fits { Ok(()) } else { self.preparer.check_space(self.active.number.next()) }
    }

    /// Takes the prepared segment. If preparation found the disk full, retries once, because space may have been freed
    /// since.
    fn take_prepared(&mut self) -> io::Result<PreparedSegment> {
        match self.preparer.take() {
            Err(error) if is_full(&error) => {
                self.preparer.request(self.active.number.next());
                self.preparer.take()
            }
            result => result,
        }
    }

    /// Makes the next segment the active one. Its header is included in the next write.
    fn rotate(&mut self, first: LogIndex, last: LogIndex, durable: LogIndex, sync: bool) -> io::Result<()> {
        let prepared = self.take_prepared()?;
        let PreparedSegment { number, recycled, .. } = prepared;
        debug_assert_eq!(number, self.active.number.next(), "segments are prepared in order");
        let header = SegmentHeader { log: self.log, number, first, follows: last, durable, recycled };
        let before = std::mem::replace(&mut self.active, ActiveSegment::begin(prepared, &header));
        if !sync {
            self.unsynced.push((before.number, before.file));
        }
        self.spans.push_back(SegmentSpan { number, first });
        self.must_rotate = false;
        self.preparer.request(number.next());
        Ok(())
    }

    /// Releases the segments that contain only records below `index`, and returns their number. The first record of the
    /// following segment must be `synced`, so that recovery always finds a durable header.
    pub(super) fn truncate_before(&mut self, index: LogIndex, synced: LogIndex) -> usize {
        let mut numbers = Vec::new();
        while self.spans.get(1).is_some_and(|next| next.first <= index.min(synced)) {
            numbers.extend(self.spans.pop_front().map(|span| span.number));
        }
        let count = numbers.len();
        self.unsynced.retain(|(number, _)| !numbers.contains(number));
        if count > 0 {
            self.preparer.retire(numbers);
        }
        count
    }

    /// Returns a job that syncs the files holding the written records up to `upto`.
    pub(super) fn sync_job(&self, upto: LogIndex) -> SyncJob {
        let active = (self.active.number, self.active.file.clone());
        SyncJob::new(upto, self.unsynced.iter().cloned().chain([active]).collect())
    }

    /// Removes the segments that were complete when the sync began from the unsynced list.
    pub(super) fn forget_synced(&mut self, synced: &Synced) {
        self.unsynced.retain(|(number, _)| synced.last_segment.is_none_or(|last| *number >= last));
    }

    pub(super) fn active_path(&self) -> PathBuf {
        self.dir.join(segment_name(self.active.number))
    }

    fn seed(&self) -> FrameSeed {
        frame_seed(self.log, self.active.number)
    }
}
