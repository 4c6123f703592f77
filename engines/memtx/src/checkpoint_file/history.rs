//! History files (`*.history`), which let time travel survive a restart. The format is in `docs/formats/image.md`.
//!
//! A checkpoint file has only the newest version of each row, stamped with the history horizon. Its history file lists
//! the keys that changed after the horizon, with their versions. The checkpoint is complete without it.

use std::ops::{Bound, ControlFlow};
use std::path::Path;

use cairn_base::seam::DiskFile;
use cairn_engine_api::{Direction, EngineError, KeyRange, SpaceId, Timestamp};

use super::preamble::Preamble;
use super::{Input, put_bytes};
use crate::art::VersionRef;
use crate::blocks::BlockKey;
use crate::cursor::GROUP_KEYS_MAX;
use crate::merged_walk::walk_merged;
use crate::space::Space;
use crate::sync::{Arc, pin};

const MAGIC: &[u8; 8] = b"CAIRNHIS";
const FORMAT_VERSION: u32 = 1;
/// The number of bytes that are buffered before each write.
const WRITE_BYTES_MIN: usize = 1 << 20;
/// Bytes written between two syncs, so that the WAL's syncs do not queue behind a large file.
const SYNC_BYTES: u64 = 8 << 20;
/// The maximum number of keys examined per epoch pin.
const KEYS_PER_PIN: usize = 4096;

const DELETED: u8 = 0;
const STORED: u8 = 1;
const IN_CHECKPOINT: u8 = 2;

/// The contents of one version of a key.
#[derive(Clone, Copy, Debug)]
pub(crate) enum PastRow<'a> {
    /// A tombstone.
    Deleted,
    /// A superseded row.
    Stored(&'a [u8]),
    /// The newest row, which the checkpoint file contains.
    InCheckpoint,
}

/// The versions of one key, oldest first.
pub(crate) type Versions<'a> = [(Timestamp, PastRow<'a>)];

/// A history file whose checksum has been verified.
pub(crate) struct HistoryFile {
    bytes: Vec<u8>,
    /// The offset of the first key.
    start: usize,
}

/// Returns the header of the history file that belongs to a checkpoint.
fn header(preamble: &Preamble) -> Vec<u8> {
    let mut header = [&MAGIC[..], &FORMAT_VERSION.to_le_bytes()].concat();
    for number in [preamble.covered.index.0, preamble.covered.at.0, preamble.snapshot.0] {
        header.extend_from_slice(&number.to_le_bytes());
    }
    header
}

impl HistoryFile {
    /// Checks a file's contents. Returns `None` if it was left by an unfinished attempt at another checkpoint.
    pub(super) fn check(mut bytes: Vec<u8>, preamble: &Preamble, path: &Path) -> Result<Option<Self>, EngineError> {
        let remedy = "Remove the file to start with all current rows and without the history";
        let mut input = Input(&bytes);
        if input.take(MAGIC.len()) == Some(&MAGIC[..])
            && let Some(version) = input.u32().filter(|version| *version > FORMAT_VERSION)
        {
            let path = path.display();
            return Err(EngineError::Format(format!("{path} has the unknown history format {version}. {remedy}")));
        }
        let is_intact =
            bytes.split_last_chunk::<4>().is_some_and(|(body, crc)| crc32c::crc32c(body).to_le_bytes() == *crc);
        if !is_intact {
            return Err(EngineError::Corrupt(format!("{}: checksum mismatch. {remedy}", path.display())));
        }
        bytes.truncate(bytes.len() - size_of::<u32>());
        let header = header(preamble);
        Ok(bytes.starts_with(&header).then_some(Self { bytes, start: header.len() }))
    }

    /// Calls `restore` for each key. Returns `None` if the file is malformed or `restore` rejects a key.
    pub(crate) fn read(&self, mut restore: impl FnMut(SpaceId, &[u8], &Versions<'_>) -> Option<()>) -> Option<()> {
        let (mut input, mut versions) = (Input(&self.bytes[self.start..]), Vec::new());
        while !input.is_empty() {
            let (space, key) = (SpaceId(input.u32()?), input.bytes()?);
            versions.clear();
            for _ in 0..input.u64()? {
                let at = Timestamp(input.u64()?);
                let row = match input.u8()? {
                    DELETED => PastRow::Deleted,
                    STORED => PastRow::Stored(input.bytes()?),
                    IN_CHECKPOINT => PastRow::InCheckpoint,
                    _ => return None,
                };
                versions.push((at, row));
            }
            versions.reverse();
            restore(space, key, &versions)?;
        }
        Some(())
    }
}

/// Durably writes the versions that snapshots from the preamble's up to `newest` can see, for the keys that changed in
/// between. The caller must protect them from garbage collection.
pub(super) fn write_history(
    file: &dyn DiskFile,
    preamble: &Preamble,
    newest: Timestamp,
    spaces: &[Arc<Space>],
) -> std::io::Result<()> {
    let (mut buffer, mut written, mut crc) = (header(preamble), 0, 0);
    for space in spaces.iter().filter(|_| preamble.snapshot < newest) {
        let mut from = Some(Bound::Unbounded);
        while let Some(start) = from {
            let last = visit_some(space, &start, (preamble.snapshot, newest), |key, versions| {
                encode_key(space.id, key, versions, preamble.snapshot, &mut buffer);
                buffer.len() < WRITE_BYTES_MIN
            });
            from = last.map(Bound::Excluded);
            if buffer.len() >= WRITE_BYTES_MIN {
                file.write_at(&buffer, written)?;
                let end = written + buffer.len() as u64;
                if end / SYNC_BYTES > written / SYNC_BYTES {
                    file.sync_data()?;
                }
                (crc, written) = (crc32c::crc32c_append(crc, &buffer), end);
                buffer.clear();
            }
        }
    }
    let crc = crc32c::crc32c_append(crc, &buffer);
    buffer.extend_from_slice(&crc.to_le_bytes());
    file.write_at(&buffer, written)?;
    file.sync_data()
}

/// Implements [`cairn_engine_api::Engine::visit_changes`].
pub(crate) fn visit_changes(
    space: &Space,
    after: Timestamp,
    upto: Timestamp,
    visit: &mut dyn FnMut(&[u8], Timestamp) -> bool,
) -> bool {
    let (mut from, mut goes_on) = (Some(Bound::Unbounded), true);
    while let Some(start) = from.filter(|_| goes_on) {
        let last = visit_some(space, &start, (after, upto), |key, versions| {
            goes_on = versions.iter().all(|(at, _)| *at <= after || visit(key, *at));
            goes_on
        });
        from = last.map(Bound::Excluded);
    }
    goes_on
}

/// Visits the changed keys among the next few, until `visit` returns `false`. Returns the last key examined, or `None` at
/// the end of the space.
fn visit_some(
    space: &Space,
    from: &Bound<Vec<u8>>,
    (horizon, newest): (Timestamp, Timestamp),
    mut visit: impl FnMut(&[u8], &[Version<'_>]) -> bool,
) -> Option<Vec<u8>> {
    let guard = pin();
    let range = KeyRange { start: from.as_ref().map(Vec::as_slice), end: Bound::Unbounded };
    let mut keys = 0;
    walk_merged(space, range, Direction::Forward, GROUP_KEYS_MAX, &guard, |head, in_block| {
        let in_block = in_block.filter(|key| key.at <= newest);
        let goes_on = match (head.and_then(|head| head.visible(newest)), in_block) {
            (Some(version), _) if version.at() > horizon => {
                visit(version.key(), &versions(Some(version), in_block, (horizon, newest)))
            }
            (None, Some(key)) if key.at > horizon || (horizon < key.deleted_at && key.deleted_at <= newest) => {
                visit(&key.joined(), &versions(None, in_block, (horizon, newest)))
            }
            _ => true,
        };
        keys += 1;
        let is_full = keys == KEYS_PER_PIN || !goes_on;
        if is_full { ControlFlow::Break(()) } else { ControlFlow::Continue(()) }
    })
}

/// A commit timestamp and a row, or `None` for a tombstone.
type Version<'g> = (Timestamp, Option<&'g [u8]>);

/// Returns a key's versions from the one that is visible at `newest` back to the one that is visible at `horizon`.
fn versions<'g>(
    in_tree: Option<VersionRef<'g>>,
    in_block: Option<BlockKey<'g>>,
    (horizon, newest): (Timestamp, Timestamp),
) -> Vec<Version<'g>> {
    let chain = std::iter::successors(in_tree, |version| version.older().filter(|_| version.at() > horizon));
    let mut versions: Vec<_> = chain.map(|version| (version.at(), version.row())).collect();
    let deletion =
        in_block.filter(|key| key.is_deleted() && key.deleted_at <= newest).map(|key| (key.deleted_at, None));
    for (at, row) in deletion.into_iter().chain(in_block.map(|key| (key.at, Some(key.row)))) {
        // During a merge, the block and the tree have the same version.
        if versions.last().is_none_or(|(oldest, _)| *oldest > at.max(horizon)) {
            versions.push((at, row));
        }
    }
    versions
}

/// Encodes a key with its versions, newest first.
fn encode_key(space: SpaceId, key: &[u8], versions: &[Version<'_>], horizon: Timestamp, out: &mut Vec<u8>) {
    out.extend_from_slice(&space.0.to_le_bytes());
    put_bytes(key, out);
    out.extend_from_slice(&(versions.len() as u64).to_le_bytes());
    for (age, &(at, row)) in versions.iter().enumerate() {
        out.extend_from_slice(&at.max(horizon).0.to_le_bytes());
        match row {
            None => out.push(DELETED),
            Some(_) if age == 0 => out.push(IN_CHECKPOINT),
            Some(row) => {
                out.push(STORED);
                put_bytes(row, out);
            }
        }
    }
}
