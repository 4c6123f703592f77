//! Windows: blocks whose rows have their in-memory layout, so that they are mapped instead of decoded.
//!
//! ```text
//!  0              16       20       24                                                    256 KiB
//! +--------------+--------+--------+-----------+-----------+---- ... ----+---------------+
//! | frame header | space  |  rows  |  version  |  version  |             |  zeros        |
//! +--------------+--------+--------+-----------+-----------+---- ... ----+---------------+
//! ```
//! A window starts at a multiple of [`PAGE_BYTES`] in the file, after zero padding if necessary.

use cairn_base::frame::{self, FRAME_HEADER_BYTES, FrameSeed};
use cairn_engine_api::{SpaceId, Timestamp};

use super::footer::BlockEntry;
use super::{Input, kind};
use crate::art::{LaidOut, Leaves, Versions, WINDOW_BYTES, Window};

/// The alignment of a window in a file.
pub(super) const PAGE_BYTES: u64 = 4096;
/// The combined size of the space id and the row count.
const HEAD_BYTES: usize = 8;
/// The offset of the first version in a window.
const VERSIONS_AT: usize = FRAME_HEADER_BYTES + HEAD_BYTES;
/// The maximum total size of the versions in one window.
pub(super) const ROOM_BYTES: usize = WINDOW_BYTES - VERSIONS_AT;

/// Encodes the frame of a window that holds these versions.
pub(super) fn seal(seed: FrameSeed, space: SpaceId, rows: u32, versions: &[u8]) -> Vec<u8> {
    let mut frame = Vec::with_capacity(WINDOW_BYTES);
    let begun = frame::begin(&mut frame);
    frame.extend_from_slice(&space.0.to_le_bytes());
    frame.extend_from_slice(&rows.to_le_bytes());
    frame.extend_from_slice(versions);
    frame.resize(WINDOW_BYTES, 0);
    frame::finish(seed, kind::WINDOW, begun, &mut frame);
    frame
}

/// Checks a mapped window against its footer `entry` and returns its rows in place. The frame must be valid.
pub(super) fn map(window: &Window, space: SpaceId, entry: &BlockEntry, at: Timestamp) -> Result<Leaves, &'static str> {
    check_head(&window.bytes()[FRAME_HEADER_BYTES..], space, entry)?;
    let leaves = window.leaves(VERSIONS_AT, entry.rows, at).ok_or("the rows of the window do not match its header")?;
    check_first_key(leaves, entry)
}

/// Iterates over the rows of a loaded window, including those that have since been replaced.
pub(super) fn rows(window: &Window, at: Timestamp) -> impl Iterator<Item = LaidOut<'_>> {
    window.laid_out(VERSIONS_AT, at)
}

/// Like [`map`], but copies the rows from the frame's payload.
pub(super) fn copy(payload: &[u8], space: SpaceId, entry: &BlockEntry, at: Timestamp) -> Result<Leaves, &'static str> {
    check_head(payload, space, entry)?;
    let mut versions = Versions::of(&payload[HEAD_BYTES..], at);
    let mut leaves = Leaves::with_capacity(entry.rows as usize);
    for _ in 0..entry.rows {
        let version = versions.next().ok_or("the rows of the window do not match its header")?;
        leaves.push(version.key, version.row, at);
    }
    if !versions.are_all() {
        return Err("unexpected data after the last row of the window");
    }
    check_first_key(leaves, entry)
}

fn check_head(payload: &[u8], space: SpaceId, entry: &BlockEntry) -> Result<(), &'static str> {
    let mut head = Input(payload);
    match (head.u32(), head.u32()) {
        (Some(id), Some(rows)) if id == space.0 && rows == entry.rows => Ok(()),
        _ => Err("the window does not match the footer"),
    }
}

pub(super) fn check_first_key(leaves: Leaves, entry: &BlockEntry) -> Result<Leaves, &'static str> {
    if leaves.first_key() == Some(&entry.first_key) {
        Ok(leaves)
    } else {
        Err("the first key of the block does not match the footer")
    }
}
