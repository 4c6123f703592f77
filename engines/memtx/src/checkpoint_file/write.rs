//! Writing one checkpoint file.

use std::collections::VecDeque;
use std::path::Path;

use cairn_base::fault;
use cairn_base::frame::{self, FRAME_HEADER_BYTES, FrameSeed};
use cairn_base::seam::DiskFile;
use cairn_engine_api::{Cursor, Direction, EngineError, KeyRange, Timestamp};

use super::block::{RawBlock, Sealed};
use super::footer::{BlockEntry, Footer, SpaceEntry};
use super::kind;
use super::lanes::Lanes;
use super::preamble::{Preamble, encode_trailer};
use crate::cursor::SpaceCursor;
use crate::space::Space;
use crate::sync::Arc;

/// The number of bytes that are buffered before each write.
const WRITE_BYTES_MIN: usize = 1 << 20;
/// Bytes written between two syncs. Regular syncs keep the final one short and prevent the WAL's syncs from queuing
/// behind gigabytes of checkpoint data.
const SYNC_BYTES: u64 = 8 << 20;

/// A checkpoint file that is being written.
struct CheckpointWriter<'a> {
    file: &'a dyn DiskFile,
    path: &'a Path,
    seed: FrameSeed,
    lanes: Lanes,
    footer: Footer,
    /// For each block in flight, the index of its space in the footer.
    places: VecDeque<usize>,
    buffer: Vec<u8>,
    /// The number of bytes written to the file so far.
    written: u64,
    synced: u64,
}

/// Durably writes the rows of `spaces` that are visible at `newest`, stamped with the preamble's snapshot. Returns the
/// file's length. The caller must protect `newest` from garbage collection.
pub(super) fn write_checkpoint(
    file: &dyn DiskFile,
    path: &Path,
    preamble: &Preamble,
    newest: Timestamp,
    spaces: &[Arc<Space>],
    progress: &dyn Fn(u64),
) -> Result<u64, EngineError> {
    std::thread::scope(|scope| {
        let mut image = CheckpointWriter {
            file,
            path,
            seed: preamble.seed(),
            lanes: Lanes::start(scope, preamble.seed()).map_err(|error| failed(path, error))?,
            footer: Footer::default(),
            places: VecDeque::new(),
            buffer: preamble.encode().to_vec(),
            written: 0,
            synced: 0,
        };
        let mut rows_before = 0;
        for space in spaces {
            rows_before += image.write_space(space, preamble, newest, &|rows| progress(rows_before + rows))?;
        }
        progress(rows_before);
        image.finish()
    })
}

impl CheckpointWriter<'_> {
    /// Writes one space and returns its row count.
    fn write_space(
        &mut self,
        space: &Arc<Space>,
        preamble: &Preamble,
        newest: Timestamp,
        progress: &dyn Fn(u64),
    ) -> Result<u64, EngineError> {
        let place = self.footer.spaces.len();
        let entry = SpaceEntry { id: space.id, options: space.options.clone(), rows: 0, blocks: Vec::new() };
        self.footer.spaces.push(entry);
        let mut cursor = SpaceCursor::new(Arc::clone(space), KeyRange::ALL, newest, Direction::Forward);
        let new_block = || RawBlock::new(space.id, preamble.snapshot);
        let mut block = new_block();
        let mut rows = 0;
        while let Some(row) = cursor.next()? {
            if !block.has_room(row.key, row.value) {
                self.give(place, std::mem::replace(&mut block, new_block()))?;
                progress(rows);
            }
            block.push(row.key, row.value);
            rows += 1;
        }
        if !block.is_empty() {
            self.give(place, block)?;
        }
        self.footer.spaces[place].rows = rows;
        Ok(rows)
    }

    /// Submits a block for compression, after writing an earlier one if too many are in flight.
    fn give(&mut self, place: usize, block: RawBlock) -> Result<(), EngineError> {
        if self.lanes.is_full() {
            self.write_next()?;
        }
        self.places.push_back(place);
        self.lanes.give(block);
        Ok(())
    }

    /// Writes the next finished block. Returns `false` if no block is in flight.
    fn write_next(&mut self) -> Result<bool, EngineError> {
        let (Some(sealed), Some(place)) = (self.lanes.take(), self.places.pop_front()) else { return Ok(false) };
        let Sealed { frame, entry } = sealed.map_err(|error| self.error(error))?;
        let end = self.written + self.buffer.len() as u64;
        let offset = entry.begin_behind(end);
        self.footer.spaces[place].blocks.push(BlockEntry { offset, ..entry });
        self.buffer.resize(self.buffer.len() + (offset - end) as usize, 0);
        self.buffer.extend_from_slice(&frame);
        if self.buffer.len() >= WRITE_BYTES_MIN {
            self.flush()?;
        }
        if self.written - self.synced >= SYNC_BYTES {
            self.sync()?;
        }
        Ok(true)
    }

    fn finish(mut self) -> Result<u64, EngineError> {
        while self.write_next()? {}
        let offset = self.written + self.buffer.len() as u64;
        let payload = self.footer.encode();
        if payload.len() > cairn_base::limits::FRAME_PAYLOAD_BYTES_MAX - FRAME_HEADER_BYTES {
            return Err(self.error(std::io::Error::other("the footer exceeds 4 GiB")));
        }
        frame::encode(self.seed, kind::FOOTER, &[&payload], &mut self.buffer);
        self.buffer.extend_from_slice(&encode_trailer(self.seed, offset));
        self.flush()?;
        self.sync()?;
        Ok(self.written)
    }

    fn flush(&mut self) -> Result<(), EngineError> {
        self.file.write_at(&self.buffer, self.written).map_err(|error| self.error(error))?;
        self.written += self.buffer.len() as u64;
        self.buffer.clear();
        Ok(())
    }

    fn sync(&mut self) -> Result<(), EngineError> {
        if !fault!(ImageNotSynced) {
            self.file.sync_data().map_err(|error| self.error(error))?;
        }
        self.synced = self.written;
        Ok(())
    }

    fn error(&self, source: std::io::Error) -> EngineError {
        failed(self.path, source)
    }
}

fn failed(path: &Path, source: std::io::Error) -> EngineError {
    EngineError::io(format!("write checkpoint file {}", path.display()), source)
}
