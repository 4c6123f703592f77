//! Reading a segment's batches, and searching for valid batches after damage.

use std::io;
use std::sync::Arc;

use cairn_base::frame::{self, FRAME_HEADER_BYTES, FrameError, FrameSeed};
use cairn_base::seam::DiskFile;
use cairn_base::{LogIndex, fault};

use crate::batch::{Batch, FRAME_KIND_BATCH};

/// The read-ahead size, chosen to fit into a CPU core's private cache.
const READ_AHEAD_BYTES: usize = 256 << 10;
/// Bytes searched for a frame header at a time. It is small because unused space is skipped in units of this size.
const SCAN_BYTES: usize = 4 << 10;
/// The offset of a frame's kind byte, which three zero bytes follow.
const KIND_AT: usize = 12;
const KIND_PATTERN: [u8; 4] = [FRAME_KIND_BATCH, 0, 0, 0];

/// Why there is no batch at an offset. The caller decides whether that is corruption or the end of the log.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum BadSpot {
    /// Zeros: this space was never written.
    Empty,
    /// The end of the file.
    EndOfFile,
    /// The bytes are not a frame of this segment.
    NoFrame,
    /// A valid frame header with a truncated or damaged payload.
    Torn,
    /// A valid frame that does not contain a batch.
    Malformed,
    /// A valid batch with an unexpected first index.
    Gap(LogIndex),
}

impl std::fmt::Display for BadSpot {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        match self {
            Self::Empty => write!(f, "found zeros instead of a batch"),
            Self::EndOfFile => write!(f, "found the end of the file instead of a batch"),
            Self::NoFrame => write!(f, "damaged frame header"),
            Self::Torn => write!(f, "damaged batch"),
            Self::Malformed => write!(f, "found a frame that is not a batch"),
            Self::Gap(found) => write!(f, "a batch that begins at index {}", found.0),
        }
    }
}

/// The contents of a segment after the log's last batch.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(crate) enum Remains {
    /// Zeros.
    Nothing,
    /// Nonzero bytes without a valid frame header of this log.
    Bytes,
    /// At least one valid frame header of this log, which must be erased so that a later recovery does not find it.
    Frames,
}

/// Reads one segment through a sliding read-ahead buffer.
#[derive(Debug)]
pub(crate) struct SegmentReader {
    file: Arc<dyn DiskFile>,
    file_bytes: u64,
    seed: FrameSeed,
    window: Vec<u8>,
    window_at: u64,
}

impl SegmentReader {
    pub(crate) fn new(file: Arc<dyn DiskFile>, seed: FrameSeed) -> io::Result<Self> {
        let file_bytes = file.len()?;
        Ok(Self { file, file_bytes, seed, window: Vec::new(), window_at: 0 })
    }

    /// Reads the batch at `offset`, which must start with index `expected`. Also returns the size of its frame.
    pub(crate) fn batch(&mut self, offset: u64, expected: LogIndex) -> io::Result<Result<(Batch<'_>, usize), BadSpot>> {
        Ok(match self.any_batch(offset)? {
            Ok((batch, _)) if batch.header.first != expected => Err(BadSpot::Gap(batch.header.first)),
            other => other,
        })
    }

    /// Like [`Self::batch`], but reads the file again. The log is truncated at its end, so the end is always read twice
    /// to rule out a transient read error.
    pub(crate) fn batch_anew(
        &mut self,
        offset: u64,
        expected: LogIndex,
    ) -> io::Result<Result<(Batch<'_>, usize), BadSpot>> {
        if !fault!(ReadTheEndOnce) {
            self.window.clear();
        }
        self.batch(offset, expected)
    }

    /// Searches from `offset` for a batch that proves that `lost` was durable, and returns its offset. Updates
    /// `remains` with the kind of data that it passes.
    pub(crate) fn find_witness(
        &mut self,
        offset: u64,
        lost: LogIndex,
        remains: &mut Remains,
    ) -> io::Result<Option<u64>> {
        let mut at = offset;
        while let Some(candidate) = self.next_candidate(at, remains)? {
            at = candidate + 1;
            match self.any_batch(candidate)? {
                Ok((batch, _)) if batch.header.durable >= lost => return Ok(Some(candidate)),
                Ok(_) | Err(BadSpot::Torn | BadSpot::Malformed | BadSpot::Gap(_)) => *remains = Remains::Frames,
                Err(BadSpot::Empty | BadSpot::EndOfFile | BadSpot::NoFrame) => {}
            }
        }
        Ok(None)
    }

    /// Zeroes all nonzero data from `offset` on. Returns whether there was any.
    pub(crate) fn zero_from(&mut self, offset: u64) -> io::Result<bool> {
        let mut at = offset;
        let mut changed = false;
        while at < self.file_bytes {
            let bytes = self.bytes(at, READ_AHEAD_BYTES)?;
            let (n, dirty) = (bytes.len(), !is_zero(bytes));
            if dirty {
                self.file.write_at(&vec![0; n], at)?;
                self.window.clear();
                changed = true;
            }
            at += n as u64;
        }
        Ok(changed)
    }

    fn any_batch(&mut self, offset: u64) -> io::Result<Result<(Batch<'_>, usize), BadSpot>> {
        let seed = self.seed;
        let head = self.bytes(offset, FRAME_HEADER_BYTES)?;
        let payload_bytes = match frame::decode_header(seed, head) {
            Ok(header) => header.payload_bytes as usize,
            Err(FrameError::Incomplete { .. }) => return Ok(Err(BadSpot::EndOfFile)),
            Err(_) if head.iter().all(|&byte| byte == 0) => return Ok(Err(BadSpot::Empty)),
            Err(_) => return Ok(Err(BadSpot::NoFrame)),
        };
        let frame_bytes = FRAME_HEADER_BYTES + payload_bytes;
        if offset + frame_bytes as u64 > self.file_bytes {
            return Ok(Err(BadSpot::Torn));
        }
        Ok(match frame::decode(seed, self.bytes(offset, frame_bytes)?) {
            Ok(frame) if frame.kind == FRAME_KIND_BATCH => {
                Batch::parse(frame.payload).map(|batch| (batch, frame_bytes)).ok_or(BadSpot::Malformed)
            }
            Ok(_) => Err(BadSpot::Malformed),
            Err(_) => Err(BadSpot::Torn),
        })
    }

    /// Returns the next offset, from `offset` on, whose kind and reserved bytes match a frame header.
    fn next_candidate(&mut self, offset: u64, remains: &mut Remains) -> io::Result<Option<u64>> {
        let mut at = offset;
        loop {
            let bytes = self.bytes(at, SCAN_BYTES)?;
            if bytes.len() < FRAME_HEADER_BYTES {
                return Ok(None);
            }
            let kinds = &bytes[KIND_AT..];
            if !is_zero(kinds) {
                *remains = Remains::Bytes.max(*remains);
                if let Some(found) = kinds.windows(KIND_PATTERN.len()).position(|four| four == KIND_PATTERN) {
                    return Ok(Some(at + found as u64));
                }
            }
            at += (bytes.len() - FRAME_HEADER_BYTES + 1) as u64;
        }
    }

    /// Returns `n` bytes at `offset`, or fewer at the end of the file.
    fn bytes(&mut self, offset: u64, n: usize) -> io::Result<&[u8]> {
        let n = n.min(self.file_bytes.saturating_sub(offset) as usize);
        let inside = offset.checked_sub(self.window_at).map(|start| start as usize);
        let start = match inside {
            Some(start) if start + n <= self.window.len() => start,
            _ => {
                self.fill(offset, n.max(READ_AHEAD_BYTES))?;
                0
            }
        };
        Ok(&self.window[start..start + n])
    }

    fn fill(&mut self, offset: u64, n: usize) -> io::Result<()> {
        let n = n.min(self.file_bytes.saturating_sub(offset) as usize);
        // The read overwrites the old contents. After an error the window is empty.
        let mut window = std::mem::take(&mut self.window);
        window.resize(n, 0);
        self.file.read_exact_at(&mut window, offset)?;
        (self.window, self.window_at) = (window, offset);
        Ok(())
    }
}

/// Returns whether all bytes are zero. It has no early exit, so that it compiles to vector instructions.
fn is_zero(bytes: &[u8]) -> bool {
    bytes.iter().fold(0, |all, byte| all | byte) == 0
}
