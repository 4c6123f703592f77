//! The change log, from which logical replication reads. A transaction appends opaque entries to a buffer in its write
//! set, so they roll back with its rows. Its commit record stores them as rows of [`CHANGE_LOG`], whose keys receive the
//! commit timestamp. Key order is therefore commit order. `docs/formats/change-log.md` specifies the rows.

use cairn_base::limits::KIB;
use cairn_base::{EngineCode, SpaceId, Timestamp};
use rustc_hash::FxHashMap;

use crate::record::RecordWriter;
pub use crate::shard::change_capture::{CaptureScope, ChangeCapture, WriterBarrier};

/// The space of the change log, in vinyl. The first replication slot creates it.
pub const CHANGE_LOG: SpaceId = SpaceId::new(EngineCode(2), 1);
/// The positions that a transaction occupies besides those of its entries.
pub const FRAME_BYTES: u64 = 32;
/// The number of bytes of entries in one row.
const PART_BYTES: usize = 256 * KIB;

/// The key of a row of the change log.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub struct PartKey {
    /// The commit timestamp.
    pub at: Timestamp,
    /// Distinguishes transactions with the same timestamp.
    pub txn: u64,
    /// The row's number within the transaction. Row 0 starts with a [`Summary`].
    pub part: u32,
}

impl PartKey {
    const BYTES: usize = 20;

    /// Encodes the key.
    pub fn encode(self) -> [u8; Self::BYTES] {
        let mut key = [0; Self::BYTES];
        key[..8].copy_from_slice(&self.at.0.to_be_bytes());
        key[8..16].copy_from_slice(&self.txn.to_be_bytes());
        key[16..].copy_from_slice(&self.part.to_be_bytes());
        key
    }

    /// Parses a key.
    pub fn parse(key: &[u8]) -> Option<Self> {
        let (at, rest) = key.split_first_chunk()?;
        let (txn, part) = rest.split_first_chunk()?;
        let part = u32::from_be_bytes(part.try_into().ok()?);
        Some(Self { at: Timestamp(u64::from_be_bytes(*at)), txn: u64::from_be_bytes(*txn), part })
    }
}

/// The header of a transaction's first row.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Summary {
    /// The length of all its entries.
    pub bytes: u64,
    /// The space in which a bulk load has stored the first entries. Its keys are their offsets.
    pub spill_space: Option<SpaceId>,
}

impl Summary {
    const BYTES: usize = 12;

    /// Encodes the header.
    pub fn encode(self) -> [u8; Self::BYTES] {
        let mut bytes = [0; Self::BYTES];
        bytes[..8].copy_from_slice(&self.bytes.to_le_bytes());
        bytes[8..].copy_from_slice(&self.spill_space.map_or(0, |space| space.0).to_le_bytes());
        bytes
    }

    /// Splits a transaction's first row into its header and its entries.
    pub fn parse(row: &[u8]) -> Option<(Self, &[u8])> {
        let (bytes, rest) = row.split_first_chunk()?;
        let (space, entries) = rest.split_first_chunk()?;
        let spill_space = Some(SpaceId(u32::from_le_bytes(*space))).filter(|space| space.0 != 0);
        Some((Self { bytes: u64::from_le_bytes(*bytes), spill_space }, entries))
    }

    /// Returns the number of positions that the transaction occupies.
    pub fn span(self) -> u64 {
        self.bytes + FRAME_BYTES
    }
}

/// The entries of one transaction.
#[derive(Debug, Default)]
pub(crate) struct ChangeBuffer {
    txn: u64,
    /// The length of all entries, including the spilled ones.
    len: usize,
    /// The entries after the spilled ones.
    tail: Vec<u8>,
    pub(crate) spill_space: Option<SpaceId>,
    /// For each table, the version and the offset of its last description.
    pub(crate) described: FxHashMap<u32, (u64, usize)>,
}

/// Entries on their way to a spill space.
#[derive(Debug)]
pub(crate) struct Spill {
    pub(crate) space: SpaceId,
    offset: usize,
    bytes: Vec<u8>,
}

impl Spill {
    pub(crate) fn rows(&self) -> impl Iterator<Item = ([u8; 8], &[u8])> {
        (self.offset as u64..).step_by(PART_BYTES).map(u64::to_be_bytes).zip(self.bytes.chunks(PART_BYTES))
    }
}

impl ChangeBuffer {
    #[inline]
    pub(crate) fn len(&self) -> usize {
        self.len
    }

    #[inline]
    pub(crate) fn memory_bytes(&self) -> usize {
        self.tail.len()
    }

    pub(crate) fn append(&mut self, txn: u64, entry: &[u8]) {
        self.txn = txn;
        self.len += entry.len();
        self.tail.extend_from_slice(entry);
    }

    /// Removes the entries after `len`. Spilled entries can only be removed all at once.
    #[inline]
    pub(crate) fn truncate(&mut self, len: usize) {
        if len < self.len {
            self.remove_after(len);
        }
    }

    fn remove_after(&mut self, len: usize) {
        if len == 0 {
            self.tail.clear();
            self.tail.shrink_to(16 * KIB);
            self.spill_space = None;
            self.described.clear();
        } else {
            let kept = self.tail.len().checked_sub(self.len - len).expect("no rollback ends within spilled entries");
            self.tail.truncate(kept);
            self.described.retain(|_, (_, offset)| *offset < len);
        }
        self.len = len;
    }

    pub(crate) fn spill(&mut self, space: SpaceId) -> Spill {
        Spill { space, offset: self.len - self.tail.len(), bytes: std::mem::take(&mut self.tail) }
    }

    fn parts(&self) -> (&[u8], std::slice::Chunks<'_, u8>) {
        let (first, rest) = self.tail.split_at(self.tail.len().min(PART_BYTES));
        (first, rest.chunks(PART_BYTES))
    }

    #[inline]
    pub(crate) fn encoded_len(&self) -> usize {
        if self.len == 0 {
            return 0;
        }
        let (first, rest) = self.parts();
        let lengths = rest.map(<[u8]>::len).chain([Summary::BYTES + first.len()]);
        lengths.map(|length| RecordWriter::put_len(PartKey::BYTES, length)).sum()
    }

    pub(crate) fn encode(&self, record: &mut RecordWriter) {
        let key = |part| PartKey { at: Timestamp::ZERO, txn: self.txn, part }.encode();
        let summary = Summary { bytes: self.len as u64, spill_space: self.spill_space };
        let (first, rest) = self.parts();
        record.begin_stamped_keys();
        record.put_with_header(CHANGE_LOG, &key(0), &summary.encode(), first);
        for (part, bytes) in (1..).zip(rest) {
            record.put(CHANGE_LOG, &key(part), bytes);
        }
    }
}
