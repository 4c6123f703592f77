//! Reading one checkpoint file: the preamble, the footer and individual blocks.

use std::path::{Path, PathBuf};
use std::sync::Arc;

use cairn_base::frame::{self, FrameError, FrameSeed};
use cairn_base::seam::{Disk, DiskFile, OpenMode};
use cairn_engine_api::{EngineError, Timestamp};

use super::block::BlockReader;
use super::footer::{BlockEntry, Footer, SpaceEntry};
use super::preamble::{self, PREAMBLE_BYTES, Preamble, TRAILER_BYTES};
use super::{corrupt, kind, refuse, window};
use crate::art::{Leaves, Slabs, WINDOW_BYTES, Window};

/// One block to read.
#[derive(Clone, Copy)]
pub(super) struct Job<'f> {
    /// The number of earlier blocks in the file.
    pub(super) number: usize,
    pub(super) space: &'f SpaceEntry,
    pub(super) block: &'f BlockEntry,
    /// The number of earlier windows in the file.
    pub(super) window: usize,
}

impl Job<'_> {
    /// Returns whether both are windows that are adjacent in the file and in memory, so that one call can map them.
    pub(super) fn adjoin(first: &Self, second: &Self) -> bool {
        first.block.kind == kind::WINDOW
            && second.block.kind == kind::WINDOW
            && second.block.offset == first.block.offset + WINDOW_BYTES as u64
            && Slabs::adjoin(first.window, second.window)
    }
}

/// A checkpoint file with a valid preamble and footer.
pub(super) struct CheckpointReader {
    file: Arc<dyn DiskFile>,
    path: PathBuf,
    pub(super) preamble: Preamble,
    pub(super) footer: Footer,
    /// Length of the file in bytes.
    pub(super) bytes: u64,
    seed: FrameSeed,
}

impl CheckpointReader {
    /// Opens a checkpoint file and checks everything except the blocks.
    pub(super) fn open(disk: &dyn Disk, path: &Path) -> Result<Self, EngineError> {
        let read_error = |error| EngineError::io(format!("read checkpoint file {}", path.display()), error);
        let file = disk.open(path, OpenMode::Read).map_err(read_error)?;
        let bytes = file.len().map_err(read_error)?;
        let least = (PREAMBLE_BYTES + TRAILER_BYTES) as u64;
        if bytes < least {
            return Err(corrupt(
                path,
                bytes,
                format_args!("unexpected end of file: a checkpoint file has at least {least} bytes"),
            ));
        }
        let mut head = [0; PREAMBLE_BYTES];
        file.read_exact_at(&mut head, 0).map_err(read_error)?;
        let preamble = Preamble::decode(&head).map_err(|error| refuse(path, error))?;
        let seed = preamble.seed();
        let end = bytes - TRAILER_BYTES as u64;
        let mut tail = [0; TRAILER_BYTES];
        file.read_exact_at(&mut tail, end).map_err(read_error)?;
        let offset = preamble::decode_trailer(seed, &tail)
            .filter(|offset| (PREAMBLE_BYTES as u64..end).contains(offset))
            .ok_or_else(|| corrupt(path, end, "the trailer is corrupt or the file is truncated"))?;
        let mut image = Self { file, path: path.to_path_buf(), preamble, footer: Footer::default(), bytes, seed };
        image.footer = image.read_footer(offset, end)?;
        image.check_gaps()?;
        Ok(image)
    }

    /// Checks that the padding before windows is zero.
    fn check_gaps(&self) -> Result<(), EngineError> {
        for gap in self.footer.gaps(PREAMBLE_BYTES as u64) {
            let bytes = self.read_bytes(gap.start, gap.end - gap.start)?;
            if bytes.iter().any(|byte| *byte != 0) {
                return Err(self.corrupt(gap.start, "bytes between two blocks are not zero"));
            }
        }
        Ok(())
    }

    fn read_footer(&self, offset: u64, end: u64) -> Result<Footer, EngineError> {
        let bytes = self.read_bytes(offset, end - offset)?;
        let payload = self.check_frame(&bytes, kind::FOOTER, offset)?;
        Footer::decode(payload, self.preamble.version)
            .filter(|footer| footer.is_consistent(PREAMBLE_BYTES as u64, offset))
            .ok_or_else(|| corrupt(&self.path, offset, "the footer is inconsistent"))
    }

    /// Maps adjacent windows. Returns none if they cannot be mapped and locked.
    pub(super) fn map(&self, slabs: &Slabs, run: &[Job<'_>]) -> Vec<Window> {
        let (Some(first), Some(file)) = (run.first(), self.file.raw_fd()) else { return Vec::new() };
        if first.block.kind != kind::WINDOW {
            return Vec::new();
        }
        let numbers = first.window..first.window + run.len();
        // SAFETY: the footer lists these windows and was checked against the file's length. A checkpoint file is never
        // modified after it gets its name, only deleted, and a deleted file persists while it is mapped.
        unsafe { slabs.map(numbers, file, first.block.offset) }.unwrap_or_default()
    }

    /// Reads, checks and decodes one block. A window's rows stay in the file if it is `mapped`, and are copied
    /// otherwise.
    pub(super) fn read_block(
        &self,
        reader: &mut BlockReader,
        job: &Job<'_>,
        mapped: Option<Window>,
    ) -> Result<Leaves, EngineError> {
        let at = self.preamble.snapshot;
        match job.block.kind {
            kind::WINDOW => self.read_window(job, mapped, at),
            _ => self.read_compressed(reader, job.space, job.block, at),
        }
    }

    fn read_window(&self, job: &Job<'_>, mapped: Option<Window>, at: Timestamp) -> Result<Leaves, EngineError> {
        let Job { space, block, .. } = *job;
        let leaves = match mapped {
            Some(mapped) => {
                self.check_frame(mapped.bytes(), kind::WINDOW, block.offset)?;
                window::map(&mapped, space.id, block, at)
            }
            None => {
                let bytes = self.read_bytes(block.offset, block.frame_bytes)?;
                let payload = self.check_frame(&bytes, kind::WINDOW, block.offset)?;
                window::copy(payload, space.id, block, at)
            }
        };
        leaves.map_err(|what| self.corrupt(block.offset, what))
    }

    fn read_compressed(
        &self,
        reader: &mut BlockReader,
        space: &SpaceEntry,
        block: &BlockEntry,
        at: Timestamp,
    ) -> Result<Leaves, EngineError> {
        let bytes = self.read_bytes(block.offset, block.frame_bytes)?;
        let payload = self.check_frame(&bytes, kind::BLOCK, block.offset)?;
        reader.read(payload, space.id, block, at).map_err(|what| self.corrupt(block.offset, what))
    }

    /// Builds a corruption error for this file.
    pub(super) fn corrupt(&self, offset: u64, what: &str) -> EngineError {
        corrupt(&self.path, offset, what)
    }

    /// Builds an I/O error for this file.
    pub(super) fn io(&self, error: std::io::Error) -> EngineError {
        EngineError::io(format!("read checkpoint file {}", self.path.display()), error)
    }

    fn read_bytes(&self, offset: u64, length: u64) -> Result<Vec<u8>, EngineError> {
        // The trailer and the footer were checked against the file's length, which bounds this allocation.
        let mut bytes = vec![0; usize::try_from(length).map_err(|_| self.corrupt(offset, "invalid frame length"))?];
        self.file.read_exact_at(&mut bytes, offset).map_err(|error| self.io(error))?;
        Ok(bytes)
    }

    /// Validates the frame that spans all of `bytes`, and returns its payload.
    fn check_frame<'b>(&self, bytes: &'b [u8], kind: u8, offset: u64) -> Result<&'b [u8], EngineError> {
        let frame = frame::decode(self.seed, bytes).map_err(|error: FrameError| corrupt(&self.path, offset, error))?;
        if frame.kind != kind || frame.frame_bytes() != bytes.len() {
            return Err(self.corrupt(offset, "unexpected frame at this offset"));
        }
        Ok(frame.payload)
    }
}
