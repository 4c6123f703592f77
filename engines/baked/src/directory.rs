//! The parts of a file that opening reads: the header, the footer, and the directory of trees.

use std::collections::BTreeMap;

use cairn_base::SpaceId;

use crate::block::{BLOCK_BYTES_MAX, BlockRef};
use crate::bytes::{Decoded, Input, bounded, put_varint};

pub(crate) const MAGIC: [u8; 8] = *b"CAIRNBKD";
/// The format version that this release writes, and the newest that it reads.
pub(crate) const VERSION: u32 = 1;
pub(crate) const HEADER_BYTES: usize = 16;
pub(crate) const FOOTER_BYTES: usize = 40;
/// The heap stores a value in pieces of this size, of which only the last may be shorter.
pub(crate) const PIECE_BYTES: usize = 64 << 10;
const HEIGHT_MAX: usize = 16;

fn with_checksum(mut bytes: Vec<u8>) -> Vec<u8> {
    let checksum = crc32c::crc32c(&bytes);
    bytes.extend_from_slice(&checksum.to_le_bytes());
    bytes
}

fn without_checksum(bytes: &[u8]) -> Decoded<&[u8]> {
    let parts = bytes.split_last_chunk().filter(|(data, sum)| crc32c::crc32c(data) == u32::from_le_bytes(**sum));
    parts.map(|(data, _)| data).ok_or("checksum mismatch")
}

pub(crate) fn encode_header() -> Vec<u8> {
    with_checksum([&MAGIC[..], &VERSION.to_le_bytes()].concat())
}

/// Returns the format version.
pub(crate) fn decode_header(header: &[u8; HEADER_BYTES]) -> Decoded<u32> {
    Input::parse(&without_checksum(header)?[MAGIC.len()..], |input| input.array().map(u32::from_le_bytes))
}

pub(crate) fn encode_footer(directory: &BlockRef, file_bytes: u64) -> Vec<u8> {
    let mut footer = [file_bytes, directory.offset].map(u64::to_le_bytes).concat();
    footer.extend([directory.stored, directory.length, directory.checksum].map(u32::to_le_bytes).concat());
    [&with_checksum(footer)[..], &MAGIC].concat()
}

/// Returns the directory's block and the size of the file.
pub(crate) fn decode_footer(footer: &[u8; FOOTER_BYTES]) -> Decoded<(BlockRef, u64)> {
    Input::parse(without_checksum(&footer[..FOOTER_BYTES - MAGIC.len()])?, |input| {
        let (file_bytes, offset) = (u64::from_le_bytes(input.array()?), u64::from_le_bytes(input.array()?));
        let mut next = || input.array().map(u32::from_le_bytes);
        Ok((BlockRef { offset, stored: next()?, length: next()?, checksum: next()? }, file_bytes))
    })
}

/// The description of one tree.
#[derive(Clone, Copy, Default, Debug)]
pub(crate) struct Tree {
    pub(crate) rows: u64,
    /// The bytes that the tree and its large values added to the file.
    pub(crate) bytes: u64,
    /// The root group and the number of levels, or `None` if the tree is empty.
    pub(crate) root: Option<(BlockRef, usize)>,
}

impl Tree {
    fn encode(&self, out: &mut Vec<u8>) {
        put_varint(out, self.rows);
        put_varint(out, self.bytes);
        put_varint(out, self.root.map_or(0, |(_, height)| height as u64));
        if let Some((root, _)) = &self.root {
            root.encode(out);
        }
    }

    fn decode(input: &mut Input<'_>, file_bytes: usize) -> Decoded<Self> {
        // No row group has as many as 4096 rows per byte.
        let (rows, bytes) = (input.count(file_bytes.saturating_mul(4096))? as u64, input.count(file_bytes)? as u64);
        let root = match input.count(HEIGHT_MAX)? {
            0 => None,
            height => Some((BlockRef::decode(input)?, height)),
        };
        Ok(Self { rows, bytes, root })
    }
}

/// The trees of a file.
#[derive(Default, Debug)]
pub(crate) struct Directory {
    pub(crate) heap: Tree,
    /// The trees by space ID.
    pub(crate) spaces: BTreeMap<u32, Tree>,
}

impl Directory {
    pub(crate) fn space(&self, space: SpaceId) -> Option<&Tree> {
        self.spaces.get(&space.0)
    }

    pub(crate) fn encode(&self) -> Vec<u8> {
        let mut out = Vec::new();
        self.heap.encode(&mut out);
        put_varint(&mut out, self.spaces.len() as u64);
        for (space, tree) in &self.spaces {
            put_varint(&mut out, u64::from(*space));
            tree.encode(&mut out);
        }
        out
    }

    pub(crate) fn decode(input: &mut Input<'_>, file_bytes: usize) -> Decoded<Self> {
        let mut directory = Self { heap: Tree::decode(input, file_bytes)?, spaces: BTreeMap::new() };
        for _ in 0..input.count(BLOCK_BYTES_MAX)? {
            let space = bounded(input.varint()?, u32::MAX as usize)? as u32;
            if directory.spaces.insert(space, Tree::decode(input, file_bytes)?).is_some() {
                return Err("a space is listed twice");
            }
        }
        Ok(directory)
    }
}
