//! Blocks: byte ranges that are checksummed, compressed and deduplicated as a unit.
//!
//! The checksum is part of the reference, not of the block, so a valid block at the wrong offset is detected too.

use std::collections::HashMap;
use std::io::{self, Write};

use sha2::{Digest, Sha256};

use crate::bytes::{Decoded, Input, put_varint};

/// The limit of a block's uncompressed size, and of the blocks of one group together.
pub(crate) const BLOCK_BYTES_MAX: usize = 4 << 20;
const ZSTD_LEVEL: i32 = 9;
/// The first bytes of a current zstd frame. The library would also decode its obsolete formats.
const ZSTD_MAGIC: [u8; 4] = [0x28, 0xB5, 0x2F, 0xFD];

/// The location and checksum of a block.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
pub(crate) struct BlockRef {
    pub(crate) offset: u64,
    /// The size in the file. The block is compressed if this is below `length`.
    pub(crate) stored: u32,
    pub(crate) length: u32,
    pub(crate) checksum: u32,
}

impl BlockRef {
    pub(crate) fn encode(&self, out: &mut Vec<u8>) {
        for number in [self.offset, self.stored.into(), self.length.into()] {
            put_varint(out, number);
        }
        out.extend_from_slice(&self.checksum.to_le_bytes());
    }

    pub(crate) fn decode(input: &mut Input<'_>) -> Decoded<Self> {
        let (offset, stored, length) = (input.varint()?, input.count(BLOCK_BYTES_MAX)?, input.count(BLOCK_BYTES_MAX)?);
        Ok(Self { offset, stored: stored as u32, length: length as u32, checksum: u32::from_le_bytes(input.array()?) })
    }

    /// Verifies the block in `file` and returns its uncompressed bytes.
    pub(crate) fn read(&self, file: &[u8]) -> Decoded<Vec<u8>> {
        let length = self.length as usize;
        if self.stored > self.length || length > BLOCK_BYTES_MAX {
            return Err("invalid block length");
        }
        let rest = usize::try_from(self.offset).ok().and_then(|offset| file.get(offset..));
        let stored = rest.and_then(|rest| rest.get(..self.stored as usize)).ok_or("the block is outside the file")?;
        if crc32c::crc32c(stored) != self.checksum {
            return Err("checksum mismatch");
        }
        if stored.len() == length {
            return Ok(stored.to_vec());
        }
        let is_one_frame =
            stored.starts_with(&ZSTD_MAGIC) && zstd::zstd_safe::find_frame_compressed_size(stored) == Ok(stored.len());
        let bytes = is_one_frame.then(|| zstd::bulk::decompress(stored, length).ok()).flatten();
        bytes.filter(|bytes| bytes.len() == length).ok_or("invalid compressed data")
    }
}

/// Appends blocks to a file, each distinct one once.
pub(crate) struct BlockWriter<W> {
    pub(crate) output: W,
    /// The size of the file so far.
    pub(crate) offset: u64,
    known: HashMap<[u8; 32], BlockRef>,
    compressor: zstd::bulk::Compressor<'static>,
}

impl<W: Write> BlockWriter<W> {
    pub(crate) fn new(output: W) -> io::Result<Self> {
        Ok(Self { output, offset: 0, known: HashMap::new(), compressor: zstd::bulk::Compressor::new(ZSTD_LEVEL)? })
    }

    /// Appends bytes that belong to no block.
    pub(crate) fn write(&mut self, bytes: &[u8]) -> io::Result<()> {
        self.offset += bytes.len() as u64;
        self.output.write_all(bytes)
    }

    pub(crate) fn add(&mut self, bytes: &[u8]) -> io::Result<BlockRef> {
        if bytes.len() > BLOCK_BYTES_MAX {
            return Err(io::Error::other(format!("a block exceeds the limit of {BLOCK_BYTES_MAX} bytes")));
        }
        let hash = sha256(bytes);
        if let Some(block) = self.known.get(&hash) {
            return Ok(*block);
        }
        let compressed = self.compressor.compress(bytes)?;
        // A small saving does not repay decompression at every read.
        let stored = if compressed.len() < bytes.len() - bytes.len() / 16 { compressed.as_slice() } else { bytes };
        let (length, checksum) = (bytes.len() as u32, crc32c::crc32c(stored));
        let block = BlockRef { offset: self.offset, stored: stored.len() as u32, length, checksum };
        self.write(stored)?;
        self.known.insert(hash, block);
        Ok(block)
    }
}

pub(crate) fn sha256(bytes: &[u8]) -> [u8; 32] {
    Sha256::digest(bytes).into()
}
