//! An independent WAL reader, written only from `docs/formats/log.md`. Segment headers and batches record the index
//! that was durable when they were written, and this module finds those that survived corruption.

use std::path::PathBuf;

use cairn_base::frame::{self, FRAME_HEADER_BYTES, FrameSeed};

/// Bytes before a segment's first batch.
pub(super) const SEGMENT_HEADER_BYTES: usize = 64;

/// Returns whether the header of a used segment is intact. Without one the log's identity is unknown, and a header
/// spliced in from another log turns it into that log.
pub(super) fn has_intact_header(before: &[(PathBuf, Vec<u8>)], damaged: &[(PathBuf, Vec<u8>)]) -> bool {
    before.iter().filter(|(_, bytes)| header(bytes).is_some()).any(|(path, bytes)| {
        let now = damaged.iter().find(|(other, _)| other == path);
        now.is_some_and(|(_, now)| now.starts_with(&bytes[..SEGMENT_HEADER_BYTES]))
    })
}

/// Returns the durable index recorded in each header and batch that is unchanged.
pub(super) fn durable_marks<'a>(
    before: &'a [(PathBuf, Vec<u8>)],
    damaged: &'a [(PathBuf, Vec<u8>)],
) -> impl Iterator<Item = u64> + 'a {
    before.iter().flat_map(move |(path, bytes)| {
        let now = damaged.iter().find(|(other, _)| other == path).map_or(&[][..], |(_, now)| now);
        let whole = move |range: std::ops::Range<usize>| now.get(range.clone()) == Some(&bytes[range]);
        let header = header(bytes).filter(|_| whole(0..SEGMENT_HEADER_BYTES));
        let batches = batches(bytes).into_iter().filter(move |batch| whole(batch.0.clone())).map(|batch| batch.1);
        header.into_iter().chain(batches)
    })
}

/// Returns the durable index in a segment's header, or `None` for a spare segment.
fn header(bytes: &[u8]) -> Option<u64> {
    bytes.starts_with(b"CAIRNLOG").then(|| word(bytes, 48))
}

/// Returns the byte range and durable index of each batch in an intact segment.
fn batches(bytes: &[u8]) -> Vec<(std::ops::Range<usize>, u64)> {
    let mut found = Vec::new();
    if header(bytes).is_none() {
        return found;
    }
    let seed = FrameSeed::of(&bytes[16..32]);
    let mut at = SEGMENT_HEADER_BYTES;
    while let Some(frame) = bytes.get(at..).and_then(|rest| frame::decode(seed, rest).ok()) {
        let end = at + frame.frame_bytes();
        found.push((at..end, word(bytes, at + FRAME_HEADER_BYTES + 8)));
        at = end;
    }
    found
}

fn word(bytes: &[u8], at: usize) -> u64 {
    bytes[at..].first_chunk().map_or(0, |word| u64::from_le_bytes(*word))
}
