//! The records of an RDB file.

use std::io::Read;

use bytes::Bytes;

use crate::input::{Budget, Input};
use crate::{Error, Result, VERSION_MAX, Value, ensure, parse, read};

const SLOT_SIZES: u8 = 244;
const LIBRARY: u8 = 245;
const IDLE_TIME: u8 = 248;
const FREQUENCY: u8 = 249;
const METADATA: u8 = 250;
const TABLE_SIZES: u8 = 251;
const EXPIRY_MILLISECONDS: u8 = 252;
const EXPIRY_SECONDS: u8 = 253;
const DATABASE: u8 = 254;
const END: u8 = 255;

/// An item of a file.
#[derive(Debug)]
pub enum Record {
    /// A key.
    Key {
        /// The number of its database.
        database: u64,
        /// Its name.
        key: Bytes,
        /// Its contents.
        value: Value,
        /// Its expiry in Unix milliseconds.
        expires_at: Option<i64>,
    },
    /// The source of a function library.
    Library(Bytes),
}

/// Reads a file one record at a time. The checksum is verified only at the end.
pub struct FileReader<R> {
    input: Input<R>,
    version: u16,
    database: u64,
    bytes_max: u64,
}

impl<R: Read> FileReader<R> {
    /// Reads the header. `bytes_max` limits the memory of each record.
    pub fn new(source: R, bytes_max: u64) -> Result<Self> {
        let mut input = Input::new(source, bytes_max);
        ensure(input.array::<5>()? == *b"REDIS", "it does not begin with \"REDIS\"")?;
        match parse::<u16>(&input.array::<4>()?)? {
            version @ 1..=VERSION_MAX => Ok(Self { input, version, database: 0, bytes_max }),
            version => Err(Error::Unsupported(format!("RDB version {version}"))),
        }
    }

    /// Returns `None` at the end of an intact file.
    pub fn next_record(&mut self) -> Result<Option<Record>> {
        let (input, mut expires_at) = (&mut self.input, None);
        loop {
            input.budget = Budget(self.bytes_max);
            match input.byte()? {
                SLOT_SIZES => _ = (input.length()?, input.length()?, input.length()?),
                TABLE_SIZES => _ = (input.length()?, input.length()?),
                METADATA => _ = (input.string()?, input.string()?),
                IDLE_TIME => _ = input.length()?,
                FREQUENCY => _ = input.byte()?,
                EXPIRY_MILLISECONDS => expires_at = Some(i64::from_le_bytes(input.array()?)),
                EXPIRY_SECONDS => expires_at = Some(1000 * i64::from(i32::from_le_bytes(input.array()?))),
                DATABASE => self.database = input.length()?,
                LIBRARY => return Ok(Some(Record::Library(input.string()?))),
                END => return self.finish().map(|()| None),
                tag => {
                    // Unlike a value, the global data of a module has no key.
                    let key = if tag == crate::tag::MODULE_DATA { Bytes::new() } else { input.string()? };
                    let value = read::value(input, tag)?;
                    return Ok(Some(Record::Key { database: self.database, key, value, expires_at }));
                }
            }
        }
    }

    fn finish(&mut self) -> Result<()> {
        // Redis stores zero if checksums are turned off.
        let accepted = [0, self.input.checksum.finalize()];
        if self.version >= 5 && !accepted.contains(&u64::from_le_bytes(self.input.array()?)) {
            return Err(Error::Checksum);
        }
        ensure(self.input.source.read(&mut [0])? == 0, "bytes follow its end, as in an append-only file")
    }
}
