//! # cairn-rdb: Redis's RDB files and `DUMP` payloads
//!
//! The crate reads RDB versions 1 to 12, which Redis wrote up to 7.4, and writes payloads that Redis 7.0 reads.
//!
//! ```text
//!   RDB file ----> FileReader ----+
//!                                 +--> Value --> Value::commands, which recreate the key
//!   payload -----> read_payload --+      |
//!                                        +-----> write_payload
//! ```
//!
//! ## Invariants
//!
//! - Input is untrusted. No declared length is allocated before its bytes have arrived, and a decoded value stays
//!   within the caller's limit.
//! - A decoded value is one that commands can create: it has no NaN score, and a stream's IDs ascend.
//!
//! Values of modules, and hashes whose fields expire, are refused by name.

mod commands;
mod file;
mod input;
mod packed;
mod read;
mod stream;
mod write;

use bytes::Bytes;

pub use self::file::{FileReader, Record};
pub use self::read::read_payload;
pub use self::stream::{Consumer, Group, Pending, Stream};
pub use self::write::write_payload;

const VERSION_MAX: u16 = 12;
const CHECKSUM: crc_fast::CrcAlgorithm = crc_fast::CrcAlgorithm::Crc64Redis;

/// The contents of a key.
#[derive(Clone, Debug, PartialEq)]
pub enum Value {
    /// A string.
    String(Bytes),
    /// Elements from the head.
    List(Vec<Bytes>),
    /// Members.
    Set(Vec<Bytes>),
    /// Alternating fields and values.
    Hash(Vec<Bytes>),
    /// Members with their scores.
    SortedSet(Vec<(Bytes, f64)>),
    /// A stream with its consumer groups.
    Stream(Stream),
}

/// The reason why input is refused.
#[derive(Debug)]
pub enum Error {
    /// The checksum does not match, or a payload has an unknown version.
    Checksum,
    /// The input violates the format.
    Damaged(&'static str),
    /// The input uses this feature.
    Unsupported(String),
    /// A decoded value exceeds the caller's limit.
    TooLarge,
    /// The input cannot be read.
    Io(std::io::Error),
}

type Result<T> = std::result::Result<T, Error>;

const TRUNCATED: Error = Error::Damaged("it ends too early");

impl std::fmt::Display for Error {
    fn fmt(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        match self {
            Self::Checksum => formatter.write_str("the RDB data is damaged: its checksum does not match"),
            Self::Damaged(reason) => write!(formatter, "the RDB data is damaged: {reason}"),
            Self::Unsupported(feature) => write!(formatter, "{feature} is not supported (SQLSTATE 0A000)"),
            Self::TooLarge => formatter.write_str("a value in the RDB data exceeds the memory limit"),
            Self::Io(error) => write!(formatter, "{error}"),
        }
    }
}

impl std::error::Error for Error {}

impl From<std::io::Error> for Error {
    fn from(error: std::io::Error) -> Self {
        if error.kind() == std::io::ErrorKind::UnexpectedEof { TRUNCATED } else { Self::Io(error) }
    }
}

fn ensure(condition: bool, reason: &'static str) -> Result<()> {
    if condition { Ok(()) } else { Err(Error::Damaged(reason)) }
}

fn decimal(number: impl ToString) -> Bytes {
    number.to_string().into()
}

fn parse<T: std::str::FromStr>(text: &[u8]) -> Result<T> {
    str::from_utf8(text).ok().and_then(|text| text.parse().ok()).ok_or(Error::Damaged("a number is malformed"))
}

/// The byte before a value, which gives its type and encoding.
mod tag {
    pub(crate) const STRING: u8 = 0;
    pub(crate) const LIST: u8 = 1;
    pub(crate) const SET: u8 = 2;
    pub(crate) const ZSET_TEXT: u8 = 3;
    pub(crate) const HASH: u8 = 4;
    pub(crate) const ZSET: u8 = 5;
    pub(crate) const MODULE_1: u8 = 6;
    pub(crate) const MODULE_2: u8 = 7;
    pub(crate) const HASH_ZIPMAP: u8 = 9;
    pub(crate) const LIST_ZIPLIST: u8 = 10;
    pub(crate) const SET_INTSET: u8 = 11;
    pub(crate) const ZSET_ZIPLIST: u8 = 12;
    pub(crate) const HASH_ZIPLIST: u8 = 13;
    pub(crate) const LIST_ZIPLISTS: u8 = 14;
    pub(crate) const STREAM_1: u8 = 15;
    pub(crate) const HASH_LISTPACK: u8 = 16;
    pub(crate) const ZSET_LISTPACK: u8 = 17;
    pub(crate) const LIST_LISTPACKS: u8 = 18;
    pub(crate) const STREAM_2: u8 = 19;
    pub(crate) const SET_LISTPACK: u8 = 20;
    pub(crate) const STREAM_3: u8 = 21;
    pub(crate) const EXPIRING_HASHES: std::ops::RangeInclusive<u8> = 22..=25;
    pub(crate) const MODULE_DATA: u8 = 247;
}
