//! Frame headers, compression, and the primitive encodings of frame bodies.

use crate::error::{Error, Result};

pub const VERSION: u8 = 4;
pub const HEADER_BYTES: usize = 9;
/// The maximum size of a request's body, also after decompression.
pub const BODY_BYTES_MAX: usize = 16 << 20;

pub const FLAG_COMPRESSED: u8 = 0x01;
pub const FLAG_TRACING: u8 = 0x02;
pub const FLAG_CUSTOM_PAYLOAD: u8 = 0x04;
pub const FLAG_WARNING: u8 = 0x08;

/// The opcodes of responses.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Opcode {
    Error = 0x00,
    Ready = 0x02,
    Authenticate = 0x03,
    Supported = 0x06,
    Result = 0x08,
    Event = 0x0C,
    AuthSuccess = 0x10,
}

/// The header of a request.
#[derive(Clone, Copy, Debug)]
pub struct Header {
    pub version: u8,
    pub flags: u8,
    pub stream: i16,
    pub opcode: u8,
    pub length: usize,
}

impl Header {
    /// Reads the header at the start of `bytes`, or returns `None` if it is incomplete.
    pub fn read(bytes: &[u8]) -> Option<Self> {
        let (version, flags, stream, opcode, length) = match *bytes {
            [version @ ..=2, flags, stream, opcode, a, b, c, d, ..] => {
                (version, flags, [0, stream], opcode, [a, b, c, d])
            }
            [version, flags, high, low, opcode, a, b, c, d, ..] => (version, flags, [high, low], opcode, [a, b, c, d]),
            _ => return None,
        };
        Some(Self {
            version,
            flags,
            stream: i16::from_be_bytes(stream),
            opcode,
            length: u32::from_be_bytes(length) as usize,
        })
    }

    /// Fails if the server must not read the body.
    pub fn check(&self, length_max: usize) -> Result<()> {
        if self.version != VERSION {
            // Drivers parse both halves of this message to negotiate the version.
            return Err(Error::Protocol(format!(
                "Invalid or unsupported protocol version ({}); the lowest supported version is 4 and the greatest is 4",
                self.version
            )));
        }
        check_length(self.length, length_max)
    }
}

fn check_length(length: usize, length_max: usize) -> Result<()> {
    match length <= length_max {
        true => Ok(()),
        false => Err(Error::Protocol(format!("Request is too big: {length} bytes exceed the limit of {length_max}"))),
    }
}

#[derive(Clone, Copy, Debug)]
pub enum Compression {
    Lz4,
    Snappy,
}

impl Compression {
    pub fn named(name: &str) -> Result<Self> {
        match name.to_ascii_lowercase().as_str() {
            "lz4" => Ok(Self::Lz4),
            "snappy" => Ok(Self::Snappy),
            _ => Err(Error::Protocol(format!("Unknown compression algorithm: {name}"))),
        }
    }

    pub fn decompress(self, body: &[u8], length_max: usize) -> Result<Vec<u8>> {
        let corrupt = || Error::Protocol("The compressed frame is corrupt".to_owned());
        match self {
            Self::Lz4 => {
                let (length, block) = body.split_first_chunk().ok_or_else(corrupt)?;
                let length = u32::from_be_bytes(*length) as usize;
                check_length(length, length_max)?;
                if length == 0 {
                    Ok(Vec::new())
                } else {
                    lz4_flex::block::decompress(block, length).map_err(|_| corrupt())
                }
            }
            Self::Snappy => {
                check_length(snap::raw::decompress_len(body).map_err(|_| corrupt())?, length_max)?;
                snap::raw::Decoder::new().decompress_vec(body).map_err(|_| corrupt())
            }
        }
    }

    pub(crate) fn compress(self, body: &[u8]) -> Option<Vec<u8>> {
        match self {
            Self::Lz4 => Some([&(body.len() as u32).to_be_bytes()[..], &lz4_flex::block::compress(body)[..]].concat()),
            Self::Snappy => snap::raw::Encoder::new().compress_vec(body).ok(),
        }
    }
}

/// The unread part of a body.
#[derive(Debug)]
pub struct Reader<'a>(pub &'a [u8]);

impl<'a> Reader<'a> {
    pub fn take(&mut self, length: usize) -> Result<&'a [u8]> {
        self.0.split_off(..length).ok_or_else(|| Error::Protocol("The frame is truncated".to_owned()))
    }

    pub fn array<const N: usize>(&mut self) -> Result<[u8; N]> {
        Ok(self.take(N)?.try_into().expect("the slice has N bytes"))
    }

    pub fn byte(&mut self) -> Result<u8> {
        self.array().map(u8::from_be_bytes)
    }

    pub fn short(&mut self) -> Result<u16> {
        self.array().map(u16::from_be_bytes)
    }

    pub fn int(&mut self) -> Result<i32> {
        self.array().map(i32::from_be_bytes)
    }

    pub fn long(&mut self) -> Result<i64> {
        self.array().map(i64::from_be_bytes)
    }

    /// Reads bytes with a 32-bit length, which is negative for `None`.
    pub fn bytes(&mut self) -> Result<Option<&'a [u8]>> {
        usize::try_from(self.int()?).ok().map(|length| self.take(length)).transpose()
    }

    pub fn short_bytes(&mut self) -> Result<&'a [u8]> {
        let length = self.short()?;
        self.take(length.into())
    }

    pub fn string(&mut self) -> Result<&'a str> {
        utf8(self.short_bytes()?)
    }

    pub fn long_string(&mut self) -> Result<&'a str> {
        let length = self.int()? as u32;
        utf8(self.take(length as usize)?)
    }

    /// Reads a 16-bit count and that many items.
    pub fn list<T>(&mut self, mut item: impl FnMut(&mut Self) -> Result<T>) -> Result<Vec<T>> {
        (0..self.short()?).map(|_| item(self)).collect()
    }
}

fn utf8(bytes: &[u8]) -> Result<&str> {
    std::str::from_utf8(bytes).map_err(|_| Error::Protocol("A string in the frame is not UTF-8".to_owned()))
}

/// Appends primitive values to a body.
pub trait Writer {
    fn put_short(&mut self, value: u16);
    fn put_int(&mut self, value: i32);
    fn put_bytes(&mut self, bytes: &[u8]);
    fn put_short_bytes(&mut self, bytes: &[u8]);

    /// Appends a string, cut to the 64 KiB that its length can express.
    fn put_string(&mut self, text: &str) {
        self.put_short_bytes(&text.as_bytes()[..text.floor_char_boundary(u16::MAX.into())]);
    }
}

impl Writer for Vec<u8> {
    fn put_short(&mut self, value: u16) {
        self.extend_from_slice(&value.to_be_bytes());
    }

    fn put_int(&mut self, value: i32) {
        self.extend_from_slice(&value.to_be_bytes());
    }

    fn put_bytes(&mut self, bytes: &[u8]) {
        self.put_int(bytes.len() as i32);
        self.extend_from_slice(bytes);
    }

    fn put_short_bytes(&mut self, bytes: &[u8]) {
        self.put_short(bytes.len() as u16);
        self.extend_from_slice(bytes);
    }
}
