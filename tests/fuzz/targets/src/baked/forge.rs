//! Forged baked files: one block is changed, and the checksums above it are made valid again.
//!
//! The changed block and its ancestors are appended to the file. The parser here follows docs/formats/baked.md.

use std::ops::Range;

use arbitrary::{Result, Unstructured};

const FOOTER_BYTES: usize = 40;

/// Changes the directory, the header of a root group, or one of that group's blocks.
pub(super) fn forge(input: &mut Unstructured<'_>, file: &mut Vec<u8>) -> Result<()> {
    let footer = file.split_off(file.len() - FOOTER_BYTES);
    let number = |range: Range<usize>| footer[range].iter().rfold(0, |sum, byte| (sum << 8) | usize::from(*byte));
    let mut directory = load(file, number(8..16), number(16..20), number(20..24));
    let roots = roots(&directory);
    let depth = if roots.is_empty() { 0 } else { input.int_in_range(0..=7)? };
    if depth == 0 {
        mutate(input, &mut directory)?;
    } else {
        let root = input.choose(&roots)?.clone();
        replace(file, &mut directory, root, |file, header| match depth {
            1 => mutate(input, header),
            _ => {
                let block = input.choose(&blocks(header))?.clone();
                replace(file, header, block, |_, block| mutate(input, block))
            }
        })?;
    }
    let (offset, length) = (file.len(), directory.len());
    let mut fields = [offset + length + FOOTER_BYTES, offset].map(|field| (field as u64).to_le_bytes()).concat();
    fields.extend([length as u32, length as u32, crc32c::crc32c(&directory)].map(u32::to_le_bytes).concat());
    let checksum = crc32c::crc32c(&fields).to_le_bytes();
    file.extend([&directory[..], &fields[..], &checksum[..], &footer[32..]].concat());
    Ok(())
}

/// Changes a few bytes. Counts and tags are near the start of a block, so most changes go there.
fn mutate(input: &mut Unstructured<'_>, block: &mut Vec<u8>) -> Result<()> {
    for _ in 0..input.int_in_range(1..=2)? {
        let reach = if input.arbitrary::<u8>()? % 4 > 0 { block.len().min(24) } else { block.len() };
        let at = input.int_in_range(0..=reach)?;
        let bytes = match input.int_in_range(0..=5)? {
            0 => vec![input.arbitrary()?],
            1 => Vec::new(),
            2 => varint(*input.choose(&[64, 65, 4096, 4097, 1 << 22, 1 << 32, 1 << 63, u64::MAX - 1, u64::MAX])?),
            _ => vec![input.int_in_range(0..=5)?],
        };
        block.splice(at..block.len().min(at + 1), bytes);
    }
    Ok(())
}

/// Lets `change` modify the block whose reference is at `range` of `parent`, appends it, and updates the reference.
fn replace(
    file: &mut Vec<u8>,
    parent: &mut Vec<u8>,
    range: Range<usize>,
    change: impl FnOnce(&mut Vec<u8>, &mut Vec<u8>) -> Result<()>,
) -> Result<()> {
    let mut reference = Parser { bytes: parent, at: range.start };
    let mut block = load(file, reference.varint(), reference.varint(), reference.varint());
    change(file, &mut block)?;
    let numbers = [file.len(), block.len(), block.len()].map(|number| varint(number as u64)).concat();
    parent.splice(range, numbers.into_iter().chain(crc32c::crc32c(&block).to_le_bytes()));
    file.extend(block);
    Ok(())
}

fn load(file: &[u8], offset: usize, stored: usize, length: usize) -> Vec<u8> {
    let bytes = &file[offset..offset + stored];
    if stored == length { bytes.to_vec() } else { zstd::bulk::decompress(bytes, length).expect("a zstd frame") }
}

/// Returns the positions of the root references in a directory.
fn roots(directory: &[u8]) -> Vec<Range<usize>> {
    let mut parser = Parser { bytes: directory, at: 0 };
    let mut roots: Vec<_> = parser.tree().into_iter().collect();
    for _ in 0..parser.varint() {
        parser.varint();
        roots.extend(parser.tree());
    }
    roots
}

/// Returns the positions of the references in a group's header.
fn blocks(header: &[u8]) -> Vec<Range<usize>> {
    let mut parser = Parser { bytes: header, at: 0 };
    if parser.varint() == 1 {
        let columns = parser.varint();
        parser.at += columns;
    }
    parser.varint();
    std::iter::from_fn(|| (parser.at < header.len()).then(|| parser.reference())).collect()
}

fn varint(mut number: u64) -> Vec<u8> {
    let mut bytes = Vec::new();
    while number >= 0x80 {
        bytes.push(number as u8 | 0x80);
        number >>= 7;
    }
    [bytes, vec![number as u8]].concat()
}

/// Reads a valid block.
struct Parser<'a> {
    bytes: &'a [u8],
    at: usize,
}

impl Parser<'_> {
    fn varint(&mut self) -> usize {
        let byte = usize::from(self.bytes[self.at]);
        self.at += 1;
        if byte < 0x80 { byte } else { (byte & 0x7F) | (self.varint() << 7) }
    }

    fn reference(&mut self) -> Range<usize> {
        let start = self.at;
        for _ in 0..3 {
            self.varint();
        }
        self.at += 4;
        start..self.at
    }

    fn tree(&mut self) -> Option<Range<usize>> {
        let (_rows, _bytes, height) = (self.varint(), self.varint(), self.varint());
        (height > 0).then(|| self.reference())
    }
}
