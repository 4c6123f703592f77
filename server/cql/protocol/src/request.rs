//! The bodies of requests. Consistency levels are validated and discarded, because every request is a serializable
//! transaction.

use crate::ast::BatchKind;
use crate::error::{Error, Result};
use crate::frame::{FLAG_CUSTOM_PAYLOAD, Header, Reader};

const STARTUP: u8 = 0x01;
const OPTIONS: u8 = 0x05;
const QUERY: u8 = 0x07;
const PREPARE: u8 = 0x09;
const EXECUTE: u8 = 0x0A;
const REGISTER: u8 = 0x0B;
const BATCH: u8 = 0x0D;
const AUTH_RESPONSE: u8 = 0x0F;

const HAS_VALUES: u8 = 0x01;
const HAS_PAGE_SIZE: u8 = 0x04;
const HAS_PAGING_STATE: u8 = 0x08;
const HAS_SERIAL_CONSISTENCY: u8 = 0x10;
const HAS_TIMESTAMP: u8 = 0x20;
const HAS_NAMES: u8 = 0x40;

/// A request that sets up or probes the connection.
#[derive(Debug)]
pub enum Control<'a> {
    Startup(Vec<(&'a str, &'a str)>),
    Options,
    AuthResponse(&'a [u8]),
    Register(Vec<&'a str>),
}

/// A request that needs a session. Its `timestamp` is the default for its writes.
#[derive(Debug)]
pub enum Request<'a> {
    Prepare(&'a str),
    Execute { call: Call<'a>, paging: Paging<'a>, timestamp: Option<i64> },
    Batch { calls: Vec<Call<'a>>, kind: BatchKind, timestamp: Option<i64> },
}

/// A statement with the values of its bind markers.
#[derive(Debug)]
pub struct Call<'a> {
    pub source: Source<'a>,
    pub arguments: Vec<Argument<'a>>,
    /// The name of each argument, or empty if they are positional.
    pub names: Vec<&'a str>,
}

#[derive(Clone, Copy, Debug)]
pub enum Source<'a> {
    Text(&'a str),
    Prepared(&'a [u8]),
}

#[derive(Clone, Copy, Debug)]
pub enum Argument<'a> {
    Null,
    Unset,
    Bytes(&'a [u8]),
}

#[derive(Clone, Copy, Debug, Default)]
pub struct Paging<'a> {
    pub page_size: Option<usize>,
    pub state: Option<&'a [u8]>,
}

/// Returns whether a frame contains a [`Request`], as opposed to a [`Control`].
pub fn needs_session(header: &Header) -> bool {
    matches!(header.opcode, QUERY | PREPARE | EXECUTE | BATCH)
}

impl<'a> Control<'a> {
    pub fn decode(header: &Header, body: &'a [u8]) -> Result<Self> {
        let mut body = skip_custom_payload(header, body)?;
        match header.opcode {
            STARTUP => body.list(|body| Ok((body.string()?, body.string()?))).map(Self::Startup),
            OPTIONS => Ok(Self::Options),
            AUTH_RESPONSE => Ok(Self::AuthResponse(body.bytes()?.unwrap_or_default())),
            REGISTER => body.list(Reader::string).map(Self::Register),
            opcode => Err(unexpected("opcode", opcode)),
        }
    }
}

impl<'a> Request<'a> {
    pub fn decode(header: &Header, body: &'a [u8]) -> Result<Self> {
        let body = &mut skip_custom_payload(header, body)?;
        match header.opcode {
            PREPARE => body.long_string().map(Self::Prepare),
            QUERY => execute(Source::Text(body.long_string()?), body),
            EXECUTE => execute(Source::Prepared(body.short_bytes()?), body),
            BATCH => batch(body),
            opcode => Err(unexpected("opcode", opcode)),
        }
    }
}

fn unexpected(what: &str, code: impl std::fmt::Display) -> Error {
    Error::Protocol(format!("Unexpected {what} {code}"))
}

fn skip_custom_payload<'a>(header: &Header, body: &'a [u8]) -> Result<Reader<'a>> {
    let mut body = Reader(body);
    if header.flags & FLAG_CUSTOM_PAYLOAD != 0 {
        body.list(|body| Ok((body.string()?, body.bytes()?)))?;
    }
    Ok(body)
}

fn execute<'a>(source: Source<'a>, body: &mut Reader<'a>) -> Result<Request<'a>> {
    skip_consistency(body)?;
    let (flags, mut names, mut arguments, mut paging) = (body.byte()?, Vec::new(), Vec::new(), Paging::default());
    if flags & HAS_VALUES != 0 {
        arguments = body.list(|body| {
            if flags & HAS_NAMES != 0 {
                names.push(body.string()?);
            }
            argument(body)
        })?;
    }
    if flags & HAS_PAGE_SIZE != 0 {
        paging.page_size = usize::try_from(body.int()?).ok().filter(|size| *size > 0);
    }
    if flags & HAS_PAGING_STATE != 0 {
        paging.state = body.bytes()?.filter(|state| !state.is_empty());
    }
    Ok(Request::Execute { call: Call { source, arguments, names }, paging, timestamp: timestamp(flags, body)? })
}

fn batch<'a>(body: &mut Reader<'a>) -> Result<Request<'a>> {
    let kind = match body.byte()? {
        0 => BatchKind::Logged,
        1 => BatchKind::Unlogged,
        2 => BatchKind::Counter,
        kind => return Err(unexpected("batch type", kind)),
    };
    let calls = body.list(|body| {
        let source = match body.byte()? {
            0 => Source::Text(body.long_string()?),
            1 => Source::Prepared(body.short_bytes()?),
            kind => return Err(unexpected("statement kind", kind)),
        };
        Ok(Call { source, arguments: body.list(argument)?, names: Vec::new() })
    })?;
    skip_consistency(body)?;
    Ok(Request::Batch { calls, kind, timestamp: timestamp(body.byte()?, body)? })
}

fn argument<'a>(body: &mut Reader<'a>) -> Result<Argument<'a>> {
    match body.int()? {
        -1 => Ok(Argument::Null),
        -2 => Ok(Argument::Unset),
        length @ 0.. => body.take(length as usize).map(Argument::Bytes),
        length => Err(unexpected("value length", length)),
    }
}

fn skip_consistency(body: &mut Reader<'_>) -> Result<()> {
    match body.short()? {
        ..=10 => Ok(()),
        level => Err(unexpected("consistency level", level)),
    }
}

/// Reads the last options of a request, and returns its default timestamp.
fn timestamp(flags: u8, body: &mut Reader<'_>) -> Result<Option<i64>> {
    if flags & HAS_SERIAL_CONSISTENCY != 0 {
        skip_consistency(body)?;
    }
    match (flags & HAS_TIMESTAMP != 0).then(|| body.long()).transpose()? {
        Some(i64::MIN) => Err(unexpected("timestamp", i64::MIN)),
        timestamp => Ok(timestamp),
    }
}
