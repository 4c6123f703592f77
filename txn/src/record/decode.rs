//! Decoding of commit records. Malformed input gives an error, never a panic.

use cairn_base::{SpaceId, Timestamp};
use cairn_engine_api::{Op, SpaceOptions};

use super::{FORMAT_VERSION, HEADER_BYTES, TAG_CREATE, TAG_DELETE, TAG_DROP, TAG_PUT, varint};

/// A commit record decoding error.
#[derive(Clone, Copy, PartialEq, Eq, Debug, thiserror::Error)]
pub enum RecordError {
    /// The record ends inside its header or an operation.
    #[error("commit record is truncated at byte {0}")]
    Cut(usize),
    /// The format version is not supported.
    #[error("commit record has format {0}, this build reads format {FORMAT_VERSION}")]
    Version(u8),
    /// An operation has an unknown tag.
    #[error("commit record has an unknown operation {tag} at byte {at}")]
    Tag {
        /// The unknown tag.
        tag: u8,
        /// Its offset.
        at: usize,
    },
    /// A setting's text is not UTF-8.
    #[error("commit record has text that is not UTF-8 at byte {0}")]
    Text(usize),
    /// Bytes after the last operation.
    #[error("commit record has unexpected data after its last operation, at byte {0}")]
    Tail(usize),
}

/// A borrowed commit record with a parsed header.
#[derive(Clone, Copy, Debug)]
pub struct RecordView<'a> {
    bytes: &'a [u8],
    at: Timestamp,
    ops: u32,
}

impl<'a> RecordView<'a> {
    /// Reads the header.
    pub fn parse(bytes: &'a [u8]) -> Result<Self, RecordError> {
        let header = bytes.get(..HEADER_BYTES).ok_or(RecordError::Cut(bytes.len()))?;
        if header[0] != FORMAT_VERSION {
            return Err(RecordError::Version(header[0]));
        }
        let ops = u32::from_le_bytes(header[4..8].try_into().expect("four bytes"));
        let at = Timestamp(u64::from_le_bytes(header[8..16].try_into().expect("eight bytes")));
        Ok(Self { bytes, at, ops })
    }

    /// Returns the commit timestamp.
    pub fn at(&self) -> Timestamp {
        self.at
    }

    /// Returns the number of operations according to the header.
    pub fn len(&self) -> usize {
        self.ops as usize
    }

    /// Returns whether the record has no operations.
    pub fn is_empty(&self) -> bool {
        self.ops == 0
    }

    /// Iterates over the operations in order. Stops after the first error.
    pub fn ops(&self) -> Ops<'a> {
        Ops { bytes: self.bytes, at: HEADER_BYTES, left: self.ops, broken: false }
    }
}

/// The place of a written key and its row in a record.
#[derive(Clone, Copy, Debug)]
pub(crate) struct KeyPlace {
    pub(crate) space: SpaceId,
    start: u32,
    key_len: u32,
    /// The row follows the key.
    row_len: u32,
}

impl KeyPlace {
    /// The row length of a deletion.
    const DELETED: u32 = u32::MAX;

    /// Decodes the operation at `offset` of a well-formed record, unless it creates or drops a space.
    #[inline]
    pub(crate) fn decode(record: &[u8], offset: usize) -> Option<Self> {
        let [tag, space @ ..] = *record[offset..].first_chunk::<5>().expect("own records are well formed");
        if tag != TAG_PUT && tag != TAG_DELETE {
            return None;
        }
        let mut start: usize = offset + 5;
        let mut length = || {
            let (value, taken) = varint::read(&record[start..]).expect("own records are well formed");
            start += taken;
            value
        };
        let key_len: u32 = length();
        let row_len: u32 = if tag == TAG_PUT { length() } else { Self::DELETED };
        Some(Self { space: SpaceId(u32::from_le_bytes(space)), start: start as u32, key_len, row_len })
    }

    #[inline]
    pub(crate) fn key<'a>(&self, record: &'a [u8]) -> &'a [u8] {
        &record[self.start as usize..self.key_end()]
    }

    /// Returns the row, or `None` for a deletion.
    #[inline]
    pub(crate) fn row<'a>(&self, record: &'a [u8]) -> Option<&'a [u8]> {
        (self.row_len != Self::DELETED).then(|| &record[self.key_end()..self.end()])
    }

    /// Returns the offset of the next operation.
    #[inline]
    pub(crate) fn end(&self) -> usize {
        self.key_end() + if self.row_len == Self::DELETED { 0 } else { self.row_len as usize }
    }

    #[inline]
    fn key_end(&self) -> usize {
        self.start as usize + self.key_len as usize
    }
}

/// Iterator over a record's operations.
#[derive(Clone, Debug)]
pub struct Ops<'a> {
    bytes: &'a [u8],
    at: usize,
    left: u32,
    broken: bool,
}

impl<'a> Iterator for Ops<'a> {
    type Item = Result<Op<'a>, RecordError>;

    fn next(&mut self) -> Option<Self::Item> {
        if self.broken {
            return None;
        }
        if self.left == 0 {
            return self.end();
        }
        self.left -= 1;
        let op = self.op();
        self.broken = op.is_err();
        Some(op)
    }
}

impl<'a> Ops<'a> {
    /// Decodes the operation at offset `at`, which came from [`Self::position`], of a well-formed record.
    pub(crate) fn op_at(bytes: &'a [u8], at: u32) -> Op<'a> {
        let mut ops = Self { bytes, at: at as usize, left: 1, broken: false };
        ops.op().expect("own records are well formed")
    }

    /// Decodes the operation at offset `at`, or the first one. Also returns the next offset, unless it was the last
    /// operation.
    pub(crate) fn op_and_next(bytes: &'a [u8], at: Option<u32>) -> (Op<'a>, Option<u32>) {
        let mut ops = Self { bytes, at: at.map_or(HEADER_BYTES, |at| at as usize), left: 1, broken: false };
        let op = ops.op().expect("own records are well formed");
        (op, (ops.at < bytes.len()).then(|| ops.position()))
    }

    /// Returns the offset of the next operation.
    pub(crate) fn position(&self) -> u32 {
        self.at as u32
    }

    fn end(&mut self) -> Option<Result<Op<'a>, RecordError>> {
        if self.at == self.bytes.len() {
            return None;
        }
        self.broken = true;
        Some(Err(RecordError::Tail(self.at)))
    }

    fn op(&mut self) -> Result<Op<'a>, RecordError> {
        let start = self.at;
        let tag = self.take(1)?[0];
        let space = SpaceId(u32::from_le_bytes(self.take(4)?.try_into().expect("four bytes")));
        match tag {
            TAG_CREATE => Ok(Op::CreateSpace { space, options: self.options()? }),
            TAG_DROP => Ok(Op::DropSpace { space }),
            TAG_PUT => {
                let (key, value) = (self.varint()?, self.varint()?);
                Ok(Op::Put { space, key: self.take(key)?, value: self.take(value)? })
            }
            TAG_DELETE => {
                let key = self.varint()?;
                Ok(Op::Delete { space, key: self.take(key)? })
            }
            _ => Err(RecordError::Tag { tag, at: start }),
        }
    }

    fn options(&mut self) -> Result<SpaceOptions, RecordError> {
        let count = self.varint()?;
        let mut settings = Vec::new();
        for _ in 0..count {
            settings.push((self.text()?, self.text()?));
        }
        Ok(SpaceOptions { settings })
    }

    fn text(&mut self) -> Result<String, RecordError> {
        let len = self.varint()?;
        let at = self.at;
        let text = std::str::from_utf8(self.take(len)?).map_err(|_| RecordError::Text(at))?;
        Ok(text.to_owned())
    }

    fn varint(&mut self) -> Result<usize, RecordError> {
        let (value, taken) = varint::read(&self.bytes[self.at..]).ok_or(RecordError::Cut(self.at))?;
        self.at += taken;
        Ok(value as usize)
    }

    fn take(&mut self, len: usize) -> Result<&'a [u8], RecordError> {
        let end = self.at.checked_add(len).ok_or(RecordError::Cut(self.at))?;
        let bytes = self.bytes.get(self.at..end).ok_or(RecordError::Cut(self.at))?;
        self.at = end;
        Ok(bytes)
    }
}
