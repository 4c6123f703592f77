//! The decoder for version 1 of the `pgoutput` protocol, with text values.

use bytes::Bytes;
use cairn_client::{Error, Result};

use crate::Lsn;

/// A message of a logical replication stream. Times are microseconds since 2000-01-01 UTC.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Message {
    /// A transaction begins. `final_lsn` is the position of its commit.
    Begin { final_lsn: Lsn, time: i64, xid: u32 },
    /// The transaction ends. A consumer confirms `end_lsn`.
    Commit { end_lsn: Lsn },
    /// A subscription of the source has applied this transaction.
    Origin { name: String },
    /// Describes a table before its first change, and after its definition has changed.
    Relation(Relation),
    /// Names a user-defined type.
    Type { oid: u32, schema: String, name: String },
    /// INSERT
    Insert { relation: u32, new: Tuple },
    /// UPDATE. `old` is present if the key has changed, or if the replica identity is FULL.
    Update { relation: u32, old: Option<Tuple>, new: Tuple },
    /// DELETE. Only the key columns of `old` have values.
    Delete { relation: u32, old: Tuple },
    /// TRUNCATE
    Truncate { relations: Vec<u32>, cascade: bool, restart_identity: bool },
    /// `pg_logical_emit_message`
    Logical { is_transactional: bool, prefix: String, content: Bytes },
    /// Between transactions, this says that all commits before `wal_end` have been sent.
    Keepalive { wal_end: Lsn },
}

/// A table of the source.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Relation {
    /// The OID by which changes refer to it.
    pub oid: u32,
    /// The schema.
    pub schema: String,
    /// The name.
    pub name: String,
    /// `pg_class.relreplident`
    pub identity: u8,
    /// The published columns.
    pub columns: Vec<Column>,
}

/// A published column.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Column {
    /// Whether it belongs to the replica identity.
    pub is_key: bool,
    /// The name.
    pub name: String,
    /// The type.
    pub type_oid: u32,
    /// The type modifier.
    pub type_modifier: i32,
}

/// One value for each published column.
pub type Tuple = Vec<Value>;

/// The value of a column.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Value {
    /// NULL
    Null,
    /// A TOAST value that the update has not changed.
    Unchanged,
    /// The output of the type.
    Text(String),
}

impl Value {
    /// Returns the text, if there is one.
    pub fn text(&self) -> Option<&str> {
        if let Self::Text(text) = self { Some(text) } else { None }
    }
}

pub(crate) fn malformed(problem: &str) -> Error {
    Error::new("08P01", format!("invalid logical replication message: {problem}"))
}

/// The unread part of a message.
pub(crate) struct Input<'a>(pub(crate) &'a [u8]);

impl<'a> Input<'a> {
    fn take(&mut self, length: usize) -> Result<&'a [u8]> {
        self.0.split_off(..length).ok_or_else(|| malformed("it ends too early"))
    }

    /// Reads a big-endian integer of `length` bytes.
    pub(crate) fn number(&mut self, length: usize) -> Result<u64> {
        Ok(self.take(length)?.iter().fold(0, |number, byte| number << 8 | u64::from(*byte)))
    }

    pub(crate) fn byte(&mut self) -> Result<u8> {
        Ok(self.take(1)?[0])
    }

    fn u32(&mut self) -> Result<u32> {
        Ok(self.number(4)? as u32)
    }

    pub(crate) fn lsn(&mut self) -> Result<Lsn> {
        self.number(8).map(Lsn)
    }

    fn counted(&mut self) -> Result<&'a [u8]> {
        let length = self.u32()?;
        self.take(length as usize)
    }

    fn name(&mut self) -> Result<String> {
        let length = self.0.iter().position(|byte| *byte == 0).unwrap_or(self.0.len());
        utf8(&self.take(length + 1)?[..length])
    }

    fn column(&mut self) -> Result<Column> {
        let is_key = self.byte()? & 1 != 0;
        Ok(Column { is_key, name: self.name()?, type_oid: self.u32()?, type_modifier: self.u32()? as i32 })
    }

    /// Reads a tuple whose tag is one of `tags`.
    fn tuple(&mut self, tags: &[u8]) -> Result<Tuple> {
        if !tags.contains(&self.byte()?) {
            return Err(malformed("unexpected kind of tuple"));
        }
        let count = self.number(2)?;
        let mut values = Vec::with_capacity(count as usize);
        for _ in 0..count {
            values.push(match self.byte()? {
                b'n' => Value::Null,
                b'u' => Value::Unchanged,
                b't' => Value::Text(utf8(self.counted()?)?),
                _ => return Err(malformed("unexpected kind of value")),
            });
        }
        Ok(values)
    }

    pub(crate) fn message(&mut self) -> Result<Message> {
        Ok(match self.byte()? {
            b'B' => Message::Begin { final_lsn: self.lsn()?, time: self.number(8)? as i64, xid: self.u32()? },
            b'C' => {
                let (_flags, _final_lsn) = (self.byte()?, self.lsn()?);
                Message::Commit { end_lsn: self.lsn()? }
            }
            b'O' => {
                let _origin_lsn = self.lsn()?;
                Message::Origin { name: self.name()? }
            }
            b'R' => Message::Relation(Relation {
                oid: self.u32()?,
                schema: self.name()?,
                name: self.name()?,
                identity: self.byte()?,
                columns: (0..self.number(2)?).map(|_| self.column()).collect::<Result<_>>()?,
            }),
            b'Y' => Message::Type { oid: self.u32()?, schema: self.name()?, name: self.name()? },
            b'I' => Message::Insert { relation: self.u32()?, new: self.tuple(b"N")? },
            b'U' => Message::Update {
                relation: self.u32()?,
                old: if self.0.starts_with(b"N") { None } else { Some(self.tuple(b"KO")?) },
                new: self.tuple(b"N")?,
            },
            b'D' => Message::Delete { relation: self.u32()?, old: self.tuple(b"KO")? },
            b'T' => {
                let (count, flags) = (self.u32()?, self.byte()?);
                let relations = (0..count).map(|_| self.u32()).collect::<Result<_>>()?;
                Message::Truncate { relations, cascade: flags & 1 != 0, restart_identity: flags & 2 != 0 }
            }
            b'M' => {
                let (flags, _lsn, prefix) = (self.byte()?, self.lsn()?, self.name()?);
                let content = Bytes::copy_from_slice(self.counted()?);
                Message::Logical { is_transactional: flags & 1 != 0, prefix, content }
            }
            _ => return Err(malformed("unknown type")),
        })
    }
}

fn utf8(bytes: &[u8]) -> Result<String> {
    String::from_utf8(bytes.to_vec()).map_err(|_| malformed("text is not UTF-8"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_truncated_message_is_an_error() {
        let bytes = b"U\0\0\0\x07K\0\x02t\0\0\0\x011nN\0\x02t\0\0\0\x012u";
        let text = |text: &str| Value::Text(text.to_owned());
        let (old, new) = (Some(vec![text("1"), Value::Null]), vec![text("2"), Value::Unchanged]);
        assert_eq!(Input(bytes).message().unwrap(), Message::Update { relation: 7, old, new });
        for length in 0..bytes.len() {
            assert_eq!(Input(&bytes[..length]).message().unwrap_err().code(), "08P01");
        }
    }
}
