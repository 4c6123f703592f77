//! Zero-copy decoding of frontend messages. Every length is validated before use. See "Message Formats" in PostgreSQL's
//! documentation.

use cairn_sql_types::SqlState;
use cairn_sql_types::io::utf8;

/// The length limit for messages that carry queries or data (PostgreSQL's `PQ_LARGE_MESSAGE_LIMIT`).
pub const MESSAGE_BYTES_MAX: usize = (1 << 30) - 1;
/// The length limit for all other messages (`PQ_SMALL_MESSAGE_LIMIT`).
pub const SMALL_MESSAGE_BYTES_MAX: usize = 10_000;
/// The length limit for startup packets (`MAX_STARTUP_PACKET_LENGTH`).
pub const STARTUP_BYTES_MAX: usize = 10_000;

/// A frontend message.
#[derive(Debug, PartialEq, Eq)]
pub enum Frontend<'a> {
    /// Simple query: statements as text.
    Query(&'a str),
    /// Prepares a statement.
    Parse {
        /// Statement name, empty for the unnamed one.
        name: &'a str,
        /// The text.
        query: &'a str,
        /// Parameter type OIDs. 0 means that the server infers the type.
        types: Fields<'a, u32>,
    },
    /// Creates a portal from a prepared statement.
    Bind(Bind<'a>),
    /// Requests the description of a prepared statement or portal.
    Describe {
        /// A statement, not a portal.
        statement: bool,
        /// Its name.
        name: &'a str,
    },
    /// Runs a portal.
    Execute {
        /// Portal name.
        portal: &'a str,
        /// The maximum number of rows to return. 0 means no limit.
        rows_max: i32,
    },
    /// Closes a prepared statement or portal.
    Close {
        /// A statement, not a portal.
        statement: bool,
        /// Its name.
        name: &'a str,
    },
    /// Requests that buffered responses be sent.
    Flush,
    /// Ends an extended-query cycle.
    Sync,
    /// COPY data.
    CopyData(&'a [u8]),
    /// End of COPY data.
    CopyDone,
    /// The client aborts COPY, with a reason.
    CopyFail(&'a str),
    /// Password or SASL message.
    Password(&'a [u8]),
    /// Calls a function.
    FunctionCall(FunctionCall<'a>),
    /// The client closes the connection.
    Terminate,
}

/// The body of a Bind message.
#[derive(Debug, PartialEq, Eq, Clone, Copy)]
pub struct Bind<'a> {
    /// Portal name.
    pub portal: &'a str,
    /// Statement name.
    pub statement: &'a str,
    /// Formats of the parameters: none (all text), one for all, or one each.
    pub parameter_formats: Fields<'a, i16>,
    /// Parameter values.
    pub parameters: Values<'a>,
    /// Formats of the result columns, likewise.
    pub result_formats: Fields<'a, i16>,
}

/// The body of a FunctionCall message.
#[derive(Debug, PartialEq, Eq, Clone, Copy)]
pub struct FunctionCall<'a> {
    /// `pg_proc.oid`
    pub function: u32,
    /// Formats of the arguments: none (all text), one for all, or one each.
    pub argument_formats: Fields<'a, i16>,
    /// The arguments.
    pub arguments: Values<'a>,
    /// Format of the result.
    pub result_format: i16,
}

/// A malformed message. A framing error (unknown type, invalid length) ends the connection, because the next message
/// boundary is unknown. An error inside a frame is an ordinary SQL error.
#[derive(Debug, PartialEq, Eq, thiserror::Error)]
pub enum ProtocolError {
    /// The type byte is unknown.
    #[error("invalid frontend message type {0}")]
    UnknownType(u8),
    /// The length word is below 4 or above the limit.
    #[error("invalid message length")]
    Length,
    /// The body ends too early.
    #[error("insufficient data left in message")]
    TooShort,
    /// The body has bytes left over.
    #[error("invalid message format")]
    Leftover,
    /// A string has no terminating NUL.
    #[error("invalid string in message")]
    Unterminated,
    /// Text is not UTF-8; the message names the bytes.
    #[error("{0}")]
    Encoding(String),
    /// A message that is not allowed during COPY FROM STDIN.
    #[error("unexpected message type 0x{0:02X} during COPY from stdin")]
    InCopy(u8),
    /// A Describe or Close with an invalid object type.
    #[error("invalid {message} message subtype {subtype}")]
    Subtype {
        /// The message's name in capitals.
        message: &'static str,
        /// The byte that is neither 'S' nor 'P'.
        subtype: u8,
    },
}

impl ProtocolError {
    /// Returns the SQLSTATE.
    pub fn state(&self) -> SqlState {
        match self {
            ProtocolError::Encoding(_) => SqlState::CHARACTER_NOT_IN_REPERTOIRE,
            _ => SqlState::PROTOCOL_VIOLATION,
        }
    }
}

/// A complete message that has not been decoded yet.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Frame<'a> {
    /// Its type byte.
    pub kind: u8,
    /// Its length on the wire, type and length word included.
    pub length: usize,
    body: &'a [u8],
}

impl<'a> Frame<'a> {
    /// Decodes the body.
    #[inline]
    pub fn decode(&self) -> Result<Frontend<'a>, ProtocolError> {
        let mut reader = Reader(self.body);
        let message = decode(self.kind, &mut reader)?;
        match reader.0 {
            [] => Ok(message),
            _ => Err(ProtocolError::Leftover),
        }
    }

    /// Returns the undecoded body.
    pub fn body(&self) -> &'a [u8] {
        self.body
    }

    /// Returns a copy of the whole message in wire format.
    pub fn to_message(&self) -> Vec<u8> {
        let length = u32::try_from(self.body.len() + 4).unwrap_or(u32::MAX);
        [&[self.kind], &length.to_be_bytes()[..], self.body].concat()
    }

    /// Returns the frame with another body. `length` remains that of the original.
    pub fn with_body(self, body: &[u8]) -> Frame<'_> {
        Frame { kind: self.kind, length: self.length, body }
    }

    /// Returns whether an error in this message makes the server skip messages until the next Sync.
    pub fn is_extended(&self) -> bool {
        matches!(self.kind, b'P' | b'B' | b'D' | b'E' | b'C' | b'H')
    }
}

/// Returns the first message in `bytes`, or `None` if it is incomplete. An error must end the connection.
#[inline]
pub fn next(bytes: &[u8]) -> Result<Option<Frame<'_>>, ProtocolError> {
    let Some((&kind, rest)) = bytes.split_first() else { return Ok(None) };
    let limit = length_limit(kind)?;
    let Some(length) = rest.first_chunk::<4>() else { return Ok(None) };
    let length = u32::from_be_bytes(*length) as usize;
    if !(4..=limit).contains(&length) {
        return Err(ProtocolError::Length);
    }
    Ok(rest.get(4..length).map(|body| Frame { kind, length: length + 1, body }))
}

/// The bytes of a Sync message.
#[doc(hidden)]
pub const SYNC: &[u8; 5] = b"S\0\0\0\x04";

/// Bind, perhaps Describe, and Execute of the unnamed portal, with which drivers run a prepared statement.
#[doc(hidden)]
#[derive(Debug, PartialEq, Eq)]
pub struct Execution<'a> {
    /// The first message.
    pub bind: Bind<'a>,
    /// Whether there is a Describe.
    pub describes: bool,
    /// The row limit of the Execute.
    pub rows_max: i32,
    /// The length of these messages on the wire.
    pub length: usize,
}

/// Returns the execution with which `bytes` start, if it is complete and well-formed.
#[doc(hidden)]
#[inline]
pub fn execution(bytes: &[u8]) -> Option<Execution<'_>> {
    let (&[b'B', a, b, c, d], rest) = bytes.split_first_chunk()? else { return None };
    let (body, rest) = rest.split_at_checked((u32::from_be_bytes([a, b, c, d]) as usize).checked_sub(4)?)?;
    let after_describe = rest.strip_prefix(b"D\0\0\0\x06P\0");
    let (rows_max, rest) = after_describe.unwrap_or(rest).strip_prefix(b"E\0\0\0\x09\0")?.split_first_chunk()?;
    let mut reader = Reader(body);
    let bind = decode_bind(&mut reader).ok().filter(|bind| bind.portal.is_empty() && reader.0.is_empty())?;
    let (describes, length) = (after_describe.is_some(), bytes.len() - rest.len());
    Some(Execution { bind, describes, rows_max: i32::from_be_bytes(*rows_max), length })
}

/// Returns the declared total length of the first message in `bytes`, or 0 if it is not yet known or not allowed.
pub fn announced(bytes: &[u8]) -> usize {
    let length = bytes.get(1..5).and_then(|length| length.try_into().ok()).map_or(0, u32::from_be_bytes) as usize;
    match bytes.first().map(|kind| length_limit(*kind)) {
        Some(Ok(limit)) if length <= limit => length + 1,
        _ => 0,
    }
}

#[inline]
fn length_limit(kind: u8) -> Result<usize, ProtocolError> {
    match kind {
        b'Q' | b'P' | b'B' | b'd' | b'F' => Ok(MESSAGE_BYTES_MAX),
        b'D' | b'E' | b'C' | b'H' | b'S' | b'c' | b'f' | b'p' | b'X' => Ok(SMALL_MESSAGE_BYTES_MAX),
        other => Err(ProtocolError::UnknownType(other)),
    }
}

#[inline]
fn decode<'a>(kind: u8, reader: &mut Reader<'a>) -> Result<Frontend<'a>, ProtocolError> {
    Ok(match kind {
        b'Q' => Frontend::Query(reader.text()?),
        b'P' => {
            let (name, query) = (reader.text()?, reader.text()?);
            Frontend::Parse { name, query, types: Fields::take(reader)? }
        }
        b'B' => Frontend::Bind(decode_bind(reader)?),
        b'D' => Frontend::Describe { statement: reader.target("DESCRIBE")?, name: reader.text()? },
        b'E' => Frontend::Execute { portal: reader.text()?, rows_max: reader.i32()? },
        b'C' => Frontend::Close { statement: reader.target("CLOSE")?, name: reader.text()? },
        b'H' => Frontend::Flush,
        b'S' => Frontend::Sync,
        b'd' => Frontend::CopyData(reader.rest()),
        b'c' => Frontend::CopyDone,
        b'f' => Frontend::CopyFail(reader.text()?),
        b'p' => Frontend::Password(reader.rest()),
        b'F' => Frontend::FunctionCall(FunctionCall {
            function: reader.i32()? as u32,
            argument_formats: Fields::take(reader)?,
            arguments: Values::take(reader)?,
            result_format: reader.u16()? as i16,
        }),
        b'X' => {
            reader.rest();
            Frontend::Terminate
        }
        other => return Err(ProtocolError::UnknownType(other)),
    })
}

#[inline]
fn decode_bind<'a>(reader: &mut Reader<'a>) -> Result<Bind<'a>, ProtocolError> {
    Ok(Bind {
        portal: reader.text()?,
        statement: reader.text()?,
        parameter_formats: Fields::take(reader)?,
        parameters: Values::take(reader)?,
        result_formats: Fields::take(reader)?,
    })
}

/// A cursor over a message's body.
#[derive(Clone, Debug)]
struct Reader<'a>(&'a [u8]);

impl<'a> Reader<'a> {
    #[inline]
    fn take(&mut self, count: usize) -> Result<&'a [u8], ProtocolError> {
        let (head, tail) = self.0.split_at_checked(count).ok_or(ProtocolError::TooShort)?;
        self.0 = tail;
        Ok(head)
    }

    #[inline]
    fn array<const N: usize>(&mut self) -> Result<[u8; N], ProtocolError> {
        let (head, tail) = self.0.split_first_chunk::<N>().ok_or(ProtocolError::TooShort)?;
        self.0 = tail;
        Ok(*head)
    }

    #[inline]
    fn i32(&mut self) -> Result<i32, ProtocolError> {
        self.array().map(i32::from_be_bytes)
    }

    #[inline]
    fn u16(&mut self) -> Result<u16, ProtocolError> {
        self.array().map(u16::from_be_bytes)
    }

    fn rest(&mut self) -> &'a [u8] {
        std::mem::take(&mut self.0)
    }

    /// Reads a NUL-terminated string.
    #[inline]
    fn text(&mut self) -> Result<&'a str, ProtocolError> {
        // Most names are empty.
        if let [0, rest @ ..] = self.0 {
            self.0 = rest;
            return Ok("");
        }
        let end = self.0.iter().position(|byte| *byte == 0).ok_or(ProtocolError::Unterminated)?;
        let text = &self.0[..end];
        self.0 = &self.0[end + 1..];
        std::str::from_utf8(text).map_err(|_| not_text(text))
    }

    #[inline]
    fn target(&mut self, message: &'static str) -> Result<bool, ProtocolError> {
        match self.array::<1>()? {
            [b'S'] => Ok(true),
            [b'P'] => Ok(false),
            [subtype] => Err(ProtocolError::Subtype { message, subtype }),
        }
    }
}

/// Returns PostgreSQL's error for invalid UTF-8.
#[cold]
fn not_text(bytes: &[u8]) -> ProtocolError {
    let message = match utf8(bytes) {
        Err(error) => error.fields().message.clone(),
        Ok(_) => "invalid byte sequence for encoding \"UTF8\"".to_owned(),
    };
    ProtocolError::Encoding(message)
}

/// A counted list of fixed-size numbers inside a message.
#[derive(Debug, PartialEq, Eq, Clone, Copy)]
pub struct Fields<'a, T> {
    bytes: &'a [u8],
    kind: std::marker::PhantomData<T>,
}

/// An integer type that occurs in a message's lists.
pub trait Field: Sized {
    /// Its size on the wire.
    const BYTES: usize;
    /// Decodes a value from [`Self::BYTES`] big-endian bytes.
    fn read(bytes: &[u8]) -> Self;
}

impl Field for i16 {
    const BYTES: usize = 2;
    #[inline]
    fn read(bytes: &[u8]) -> Self {
        i16::from_be_bytes([bytes[0], bytes[1]])
    }
}

impl Field for u32 {
    const BYTES: usize = 4;
    #[inline]
    fn read(bytes: &[u8]) -> Self {
        u32::from_be_bytes([bytes[0], bytes[1], bytes[2], bytes[3]])
    }
}

impl<'a, T: Field + 'a> Fields<'a, T> {
    #[inline]
    fn take(reader: &mut Reader<'a>) -> Result<Self, ProtocolError> {
        let count = usize::from(reader.u16()?);
        Ok(Self { bytes: reader.take(count * T::BYTES)?, kind: std::marker::PhantomData })
    }

    /// Returns the number of items.
    pub fn len(&self) -> usize {
        self.bytes.len() / T::BYTES
    }

    /// Returns whether the list is empty.
    pub fn is_empty(&self) -> bool {
        self.bytes.is_empty()
    }

    /// Iterates over the items.
    pub fn iter(&self) -> impl Iterator<Item = T> + 'a {
        self.bytes.chunks_exact(T::BYTES).map(T::read)
    }
}

/// The parameter values of a Bind or FunctionCall message. Decoding validates their lengths, so iteration cannot fail.
#[derive(Debug, PartialEq, Eq, Clone, Copy)]
pub struct Values<'a> {
    count: usize,
    bytes: &'a [u8],
}

impl<'a> Values<'a> {
    #[inline]
    fn take(reader: &mut Reader<'a>) -> Result<Self, ProtocolError> {
        let count = usize::from(reader.u16()?);
        let start = reader.0;
        for _ in 0..count {
            value(reader)?;
        }
        Ok(Self { count, bytes: &start[..start.len() - reader.0.len()] })
    }

    /// Returns the number of values.
    pub fn len(&self) -> usize {
        self.count
    }

    /// Returns whether there are no values.
    pub fn is_empty(&self) -> bool {
        self.count == 0
    }

    /// Iterates over the values. `None` is NULL.
    pub fn iter(&self) -> impl Iterator<Item = Option<&'a [u8]>> + Clone + 'a {
        let mut reader = Reader(self.bytes);
        (0..self.count).map_while(move |_| value(&mut reader).ok())
    }
}

#[inline]
fn value<'a>(reader: &mut Reader<'a>) -> Result<Option<&'a [u8]>, ProtocolError> {
    match reader.i32()? {
        -1 => Ok(None),
        length => reader.take(usize::try_from(length).map_err(|_| ProtocolError::TooShort)?).map(Some),
    }
}

/// The first packet of a connection.
#[derive(Debug, PartialEq, Eq)]
pub enum Startup {
    /// The client asks for TLS.
    Tls,
    /// The client asks for GSSAPI encryption.
    Gss,
    /// CancelRequest: cancels the statement running on another connection.
    Cancel {
        /// The process id from that connection's BackendKeyData.
        process: i32,
        /// The secret key from the same message.
        secret: Vec<u8>,
    },
    /// StartupMessage: opens a session.
    Session {
        /// Requested protocol version, major in the upper 16 bits.
        version: u32,
        /// `user`, `database`, and settings.
        parameters: Vec<(String, String)>,
    },
}

/// The "protocol version" of a request for TLS.
pub const TLS_REQUEST: u32 = (1234 << 16) | 5679;
/// The "protocol version" of a request for GSSAPI encryption.
pub const GSS_REQUEST: u32 = (1234 << 16) | 5680;
const CANCEL_REQUEST: u32 = (1234 << 16) | 5678;

/// Decodes the startup packet at the start of `bytes`, and returns it with its length. Returns `None` if it is
/// incomplete.
pub fn startup(bytes: &[u8]) -> Result<Option<(Startup, usize)>, ProtocolError> {
    let Some(length) = bytes.first_chunk::<4>() else { return Ok(None) };
    let length = u32::from_be_bytes(*length) as usize;
    if !(8..=STARTUP_BYTES_MAX).contains(&length) {
        return Err(ProtocolError::Length);
    }
    let Some(body) = bytes.get(4..length) else { return Ok(None) };
    let mut reader = Reader(body);
    let packet = match reader.array().map(u32::from_be_bytes)? {
        TLS_REQUEST => Startup::Tls,
        GSS_REQUEST => Startup::Gss,
        CANCEL_REQUEST => Startup::Cancel { process: reader.i32()?, secret: reader.rest().to_vec() },
        version => Startup::Session { version, parameters: parameters(&mut reader)? },
    };
    Ok(Some((packet, length)))
}

fn parameters(reader: &mut Reader<'_>) -> Result<Vec<(String, String)>, ProtocolError> {
    let mut parameters = Vec::new();
    loop {
        let name = reader.text()?;
        if name.is_empty() {
            return if reader.0.is_empty() { Ok(parameters) } else { Err(ProtocolError::Leftover) };
        }
        parameters.push((name.to_owned(), reader.text()?.to_owned()));
    }
}

/// Decodes the body of a SASLInitialResponse into the mechanism's name and the client's first message.
pub fn sasl_initial(body: &[u8]) -> Result<(&str, &[u8]), ProtocolError> {
    let mut reader = Reader(body);
    let mechanism = reader.text()?;
    let length = usize::try_from(reader.i32()?).map_err(|_| ProtocolError::TooShort)?;
    Ok((mechanism, reader.take(length)?))
}

#[cfg(test)]
#[path = "frontend_tests.rs"]
mod tests;
