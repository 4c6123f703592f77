//! Encoding of commit records into the buffer that the log, the overlay and the engines share.

use std::sync::Arc;

use cairn_base::{SpaceId, Timestamp};
use cairn_engine_api::{Op, SpaceOptions};

use super::{FORMAT_VERSION, HEADER_BYTES, Ops, TAG_CREATE, TAG_DELETE, TAG_DROP, TAG_PUT, varint};
use crate::change_log::CHANGE_LOG;

/// The size of an operation's tag and space id.
const OP_PREFIX: usize = 1 + 4;

/// Encodes a record into a buffer whose exact length was computed with the `*_len` functions.
pub(crate) struct RecordWriter {
    bytes: Arc<[u8]>,
    at: usize,
    ops: u32,
}

impl RecordWriter {
    /// Allocates a record with `ops_bytes` bytes of operations.
    pub(crate) fn new(ops_bytes: usize) -> Self {
        // `RepeatN` has a trusted length, so this is one allocation and one fill.
        let bytes = std::iter::repeat_n(0u8, HEADER_BYTES + ops_bytes).collect();
        Self { bytes, at: HEADER_BYTES, ops: 0 }
    }

    pub(crate) fn create_len(options: &SpaceOptions) -> usize {
        let settings = options.settings.iter();
        let text: usize = settings.map(|(name, value)| text_len(name) + text_len(value)).sum();
        OP_PREFIX + varint::len(options.settings.len() as u32) + text
    }

    pub(crate) const fn drop_len() -> usize {
        OP_PREFIX
    }

    pub(crate) const fn put_len(key: usize, value: usize) -> usize {
        OP_PREFIX + varint::len(key as u32) + varint::len(value as u32) + key + value
    }

    pub(crate) const fn delete_len(key: usize) -> usize {
        OP_PREFIX + varint::len(key as u32) + key
    }

    pub(crate) fn create(&mut self, space: SpaceId, options: &SpaceOptions) {
        let mut out = self.cursor();
        out.prefix(TAG_CREATE, space);
        out.varint(options.settings.len());
        for (name, value) in &options.settings {
            out.varint(name.len());
            out.bytes(name.as_bytes());
            out.varint(value.len());
            out.bytes(value.as_bytes());
        }
        let end = out.at;
        self.advance(end);
    }

    pub(crate) fn drop(&mut self, space: SpaceId) {
        let mut out = self.cursor();
        out.prefix(TAG_DROP, space);
        let end = out.at;
        self.advance(end);
    }

    pub(crate) fn put(&mut self, space: SpaceId, key: &[u8], value: &[u8]) {
        self.rows([(space, key, Some(value))]);
    }

    /// Writes keys with their new rows, or `None` for a deletion.
    pub(crate) fn rows<'a>(&mut self, rows: impl IntoIterator<Item = (SpaceId, &'a [u8], Option<&'a [u8]>)>) {
        let (mut out, mut count): (Out<'_>, u32) = (self.cursor(), 0);
        rows.into_iter().for_each(|(space, key, row)| {
            out.prefix(if row.is_some() { TAG_PUT } else { TAG_DELETE }, space);
            out.varint(key.len());
            if let Some(row) = row {
                out.varint(row.len());
            }
            out.bytes(key);
            if let Some(row) = row {
                out.bytes(row);
            }
            count += 1;
        });
        self.at = out.at;
        self.ops += count;
    }

    /// Like [`Self::put`], for a value that consists of `header` and `body`.
    pub(crate) fn put_with_header(&mut self, space: SpaceId, key: &[u8], header: &[u8], body: &[u8]) {
        let mut out = self.cursor();
        out.prefix(TAG_PUT, space);
        out.varint(key.len());
        out.varint(header.len() + body.len());
        out.bytes(key);
        out.bytes(header);
        out.bytes(body);
        let end = out.at;
        self.advance(end);
    }

    pub(crate) fn delete(&mut self, space: SpaceId, key: &[u8]) {
        self.rows([(space, key, None)]);
    }

    /// Declares that the next operations write rows of the change log, whose keys receive the commit timestamp.
    pub(crate) fn begin_stamped_keys(&mut self) {
        assert!(self.at < 1 << 24, "only the creations of spaces precede them");
        let offset = (self.at as u32).to_le_bytes();
        self.buffer()[1..4].copy_from_slice(&offset[..3]);
    }

    /// Writes the header and returns the buffer.
    pub(crate) fn finish(self, at: Timestamp) -> Arc<[u8]> {
        let mut bytes = self.finish_unstamped();
        stamp(&mut bytes, at);
        bytes
    }

    /// Like [`Self::finish`], but leaves the timestamp for [`stamp`] to fill in.
    pub(crate) fn finish_unstamped(mut self) -> Arc<[u8]> {
        assert_eq!(self.at, self.bytes.len(), "a record's length was summed up wrongly");
        let ops = self.ops;
        let header = self.buffer();
        header[0] = FORMAT_VERSION;
        header[4..8].copy_from_slice(&ops.to_le_bytes());
        self.bytes
    }

    fn buffer(&mut self) -> &mut [u8] {
        Arc::get_mut(&mut self.bytes).expect("the buffer is not shared before `finish`")
    }

    fn cursor(&mut self) -> Out<'_> {
        let at = self.at;
        Out { bytes: self.buffer(), at }
    }

    fn advance(&mut self, at: usize) {
        self.at = at;
        self.ops += 1;
    }
}

/// Writes the commit timestamp into a record that is not shared yet.
pub(crate) fn stamp(record: &mut Arc<[u8]>, at: Timestamp) {
    stamp_bytes(Arc::get_mut(record).expect("a record is shared after its commit"), at);
}

/// Like [`stamp`], for a part that has committed at an earlier timestamp, which its rows of the change log get.
pub(crate) fn stamp_late(record: &mut Arc<[u8]>, at: Timestamp, committed: Timestamp) {
    let record = Arc::get_mut(record).expect("a record is shared after its commit");
    stamp_bytes(record, committed);
    record[8..HEADER_BYTES].copy_from_slice(&at.0.to_le_bytes());
}

pub(super) fn stamp_bytes(record: &mut [u8], at: Timestamp) {
    record[8..HEADER_BYTES].copy_from_slice(&at.0.to_le_bytes());
    let mut next = stamped_keys_offset(record);
    while next.is_some()
        && let (Op::Put { space: CHANGE_LOG, key, value }, after) = Ops::op_and_next(record, next)
    {
        let start = after.map_or(record.len(), |after| after as usize) - value.len() - key.len();
        record[start..start + 8].copy_from_slice(&at.0.to_be_bytes());
        next = after;
    }
}

/// Returns the offset of a record's first row of the change log.
#[inline]
pub(crate) fn stamped_keys_offset(record: &[u8]) -> Option<u32> {
    Some(u32::from_le_bytes([record[1], record[2], record[3], 0])).filter(|offset| *offset != 0)
}

const fn text_len(text: &str) -> usize {
    varint::len(text.len() as u32) + text.len()
}

/// A position in the buffer.
struct Out<'a> {
    bytes: &'a mut [u8],
    at: usize,
}

impl Out<'_> {
    #[inline]
    fn prefix(&mut self, tag: u8, space: SpaceId) {
        let [a, b, c, d] = space.0.to_le_bytes();
        self.bytes(&[tag, a, b, c, d]);
    }

    #[inline]
    fn varint(&mut self, value: usize) {
        self.at += varint::write(&mut self.bytes[self.at..], value as u32);
    }

    #[inline]
    fn bytes(&mut self, bytes: &[u8]) {
        self.bytes[self.at..self.at + bytes.len()].copy_from_slice(bytes);
        self.at += bytes.len();
    }
}
