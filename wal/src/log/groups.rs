//! Group commit: records that wait for the device, collected into groups.

use std::collections::VecDeque;

use cairn_base::frame::{self, FRAME_HEADER_BYTES, FrameSeed};
use cairn_base::limits::FRAME_PAYLOAD_BYTES_MAX;
use cairn_base::{LogIndex, fault};

use crate::batch::{BATCH_HEADER_BYTES, BatchHeader, FRAME_KIND_BATCH, RECORD_HEADER_BYTES, encode_record};
use crate::device::{Buffer, PAGE_BYTES};
use crate::record::{RECORD_BYTES_MAX, Record};

/// Buffers up to this capacity are reused. Larger ones are rare and are freed.
const KEPT_BUFFER_BYTES_MAX: usize = 8 << 20;
/// Bytes of a frame before the first record.
const HEADERS_BYTES: usize = FRAME_HEADER_BYTES + BATCH_HEADER_BYTES;

/// The records of one batch, in their on-disk layout. The frame has the same offset within a page as it will have in
/// the file, so that whole pages can be written directly. The space before it takes the rewritten partial page:
///
/// ```text
///  |<-- page ------------------>|<-- page ------------------>|<-- page ...
///  [ room for a segment header  [ end of the last batch ][frame header][batch header][record][record]...
/// ```
#[derive(Debug)]
pub(super) struct Group {
    buffer: Buffer,
    frame_at: usize,
    first: LogIndex,
    count: u32,
}

impl Group {
    /// Creates an empty group. `offset` is the expected file offset of its frame.
    fn new(mut buffer: Buffer, offset: u64, first: LogIndex) -> Self {
        let frame_at = PAGE_BYTES + offset as usize % PAGE_BYTES;
        buffer.set_len(frame_at + HEADERS_BYTES);
        Self { buffer, frame_at, first, count: 0 }
    }

    pub(super) fn first(&self) -> LogIndex {
        self.first
    }

    pub(super) fn last(&self) -> LogIndex {
        LogIndex(self.first.0 + u64::from(self.count) - 1)
    }

    pub(super) fn count(&self) -> u32 {
        self.count
    }

    /// Returns the total size of the records' payloads.
    pub(super) fn payload_bytes(&self) -> usize {
        self.records_bytes() - self.count as usize * RECORD_HEADER_BYTES
    }

    /// Returns the size of the whole frame.
    pub(super) fn frame_bytes(&self) -> usize {
        self.buffer.len() - self.frame_at
    }

    fn records_bytes(&self) -> usize {
        self.frame_bytes() - HEADERS_BYTES
    }

    /// Finishes the frame and prepends `before`, which is at most one page. Returns the buffer and the offset of the
    /// first byte to write.
    pub(super) fn seal(mut self, seed: FrameSeed, durable: LogIndex, before: &[u8]) -> (Buffer, usize) {
        let header = BatchHeader { first: self.first, durable, count: self.count };
        let frame_at = self.frame_at;
        self.buffer[frame_at + FRAME_HEADER_BYTES..][..BATCH_HEADER_BYTES].copy_from_slice(&header.encode());
        frame::finish(seed, FRAME_KIND_BATCH, frame_at, &mut self.buffer);
        let skip = frame_at - before.len();
        self.buffer[skip..frame_at].copy_from_slice(before);
        (self.buffer, skip)
    }
}

// A group accepts a record only while it is below this limit, so its frame holds at most the limit plus one record.
const GROUP_BYTES_LIMIT: usize = FRAME_PAYLOAD_BYTES_MAX - BATCH_HEADER_BYTES - RECORD_HEADER_BYTES - RECORD_BYTES_MAX;

/// The queue of groups: the open group, preceded by any that have reached the size limit.
#[derive(Debug)]
pub(super) struct Groups {
    waiting: VecDeque<Group>,
    waiting_bytes: usize,
    group_bytes_max: usize,
    spare_buffers: Vec<Buffer>,
}

impl Groups {
    pub(super) fn new(group_bytes_max: usize) -> Self {
        Self {
            waiting: VecDeque::new(),
            waiting_bytes: 0,
            group_bytes_max: group_bytes_max.min(GROUP_BYTES_LIMIT),
            spare_buffers: Vec::new(),
        }
    }

    /// Adds a record to the open group. The caller has checked that indexes are consecutive. `end` is the end of the
    /// log in its file, excluding queued groups.
    pub(super) fn push(&mut self, record: &Record<'_>, end: u64) {
        let full = |group: &Group| group.records_bytes() >= self.group_bytes_max || group.count == u32::MAX;
        if self.waiting.back().is_none_or(full) {
            self.waiting.push_back(Group::new(self.spare_buffers.pop().unwrap_or_default(), end, record.index));
        }
        let open = self.waiting.back_mut().expect("a group was pushed if there was none");
        encode_record(record, &mut open.buffer);
        open.count += 1;
        self.waiting_bytes += RECORD_HEADER_BYTES + record.payload.len();
    }

    /// Returns the frame bytes of all queued groups plus `record`, overestimated by at most one frame's overhead.
    pub(super) fn frame_bytes_with(&self, record: &Record<'_>) -> usize {
        (self.waiting.len() + 1) * HEADERS_BYTES + self.waiting_bytes + RECORD_HEADER_BYTES + record.payload.len()
    }

    /// Removes and returns the oldest group. Later records go to another group.
    pub(super) fn take(&mut self) -> Option<Group> {
        let group = if fault!(GroupsOutOfOrder) { self.waiting.pop_back()? } else { self.waiting.pop_front()? };
        self.waiting_bytes -= group.records_bytes();
        Some(group)
    }

    /// Retains a written group's buffer for reuse.
    pub(super) fn recycle(&mut self, buffer: Buffer) {
        if buffer.capacity() <= KEPT_BUFFER_BYTES_MAX && self.spare_buffers.len() < 2 {
            self.spare_buffers.push(buffer);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::batch::Batch;

    fn push(groups: &mut Groups, index: u64, payload: &[u8]) {
        groups.push(&Record { kind: 1, group: 0, index: LogIndex(index), payload }, 0);
    }

    #[test]
    fn what_comes_before_take_is_one_batch() {
        let mut groups = Groups::new(1000);
        push(&mut groups, 5, b"a");
        push(&mut groups, 6, b"bb");
        assert_eq!(groups.waiting_bytes, 3 + 2 * RECORD_HEADER_BYTES);
        let group = groups.take().expect("a group");
        assert_eq!((group.first(), group.last(), group.payload_bytes()), (LogIndex(5), LogIndex(6), 3));
        assert_eq!((groups.waiting_bytes, groups.take().is_none()), (0, true));
        let frame_bytes = group.frame_bytes();
        let (buffer, skip) = group.seal(FrameSeed(1), LogIndex(4), &[]);
        assert_eq!(buffer.len() - skip, frame_bytes);
        let frame = frame::decode(FrameSeed(1), &buffer[skip..]).expect("a frame");
        let batch = Batch::parse(frame.payload).expect("a batch");
        assert_eq!((batch.header.durable, batch.header.count), (LogIndex(4), 2));
    }

    #[test]
    fn a_full_group_is_closed_and_buffers_are_used_again() {
        let mut groups = Groups::new(10);
        (1..=4).for_each(|index| push(&mut groups, index, &[0; 5]));
        let sizes: Vec<_> = std::iter::from_fn(|| groups.take()).map(|group| (group.first().0, group.count)).collect();
        assert_eq!(sizes, [(1, 1), (2, 1), (3, 1), (4, 1)]);
        let buffer = Buffer::from(&[0; 3 * PAGE_BYTES][..]);
        let address = buffer.as_ptr();
        groups.recycle(buffer);
        push(&mut groups, 5, b"x");
        let (buffer, _) = groups.take().expect("a group").seal(FrameSeed(0), LogIndex(0), &[]);
        assert_eq!(buffer.as_ptr(), address);
    }

    /// The rewritten partial page is page-aligned in memory, as it is in the file.
    #[test]
    fn what_comes_before_the_frame_is_put_there() {
        for bytes_before in [0, 1, 64, PAGE_BYTES - 1] {
            let mut groups = Groups::new(10);
            let record = Record { kind: 1, group: 0, index: LogIndex(1), payload: b"x" };
            groups.push(&record, (7 * PAGE_BYTES + bytes_before) as u64);
            let group = groups.take().expect("a group");
            let (buffer, skip) = group.seal(FrameSeed(0), LogIndex(0), &vec![7; bytes_before]);
            assert!(buffer[skip..].as_ptr().addr().is_multiple_of(PAGE_BYTES));
            assert_eq!(buffer[skip..][..bytes_before], vec![7; bytes_before]);
            assert!(frame::decode(FrameSeed(0), &buffer[skip + bytes_before..]).is_ok());
        }
    }
}
