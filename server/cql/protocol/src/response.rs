//! The bodies of responses and events.

use std::net::{IpAddr, SocketAddr};

use crate::frame::{Compression, FLAG_COMPRESSED, FLAG_WARNING, Opcode, VERSION, Writer};
use crate::types::Type;
use crate::value::{self, Value};

pub const CQL_VERSION: &str = "3.4.5";

const VOID: i32 = 1;
const ROWS: i32 = 2;
const SET_KEYSPACE: i32 = 3;
const PREPARED: i32 = 4;
const SCHEMA_CHANGE: i32 = 5;

const HAS_ONE_TABLE: i32 = 1;
const HAS_MORE_PAGES: i32 = 2;
const HAS_NO_METADATA: i32 = 4;

/// Smaller bodies are not worth compressing.
const COMPRESSED_BYTES_MIN: usize = 512;

#[derive(Clone, Debug)]
pub struct Response {
    opcode: Opcode,
    flags: u8,
    pub body: Vec<u8>,
}

/// The names and types of a result's columns, or of a statement's bind markers.
#[derive(Clone, PartialEq, Debug, Default)]
pub struct Metadata {
    pub keyspace: String,
    pub table: String,
    pub columns: Vec<(String, Type)>,
}

impl Metadata {
    fn put_columns(&self, body: &mut Vec<u8>) {
        body.put_string(&self.keyspace);
        body.put_string(&self.table);
        for (name, ty) in &self.columns {
            body.put_string(name);
            ty.encode(body);
        }
    }

    /// Appends a row of these columns.
    pub fn put_row(&self, row: &[Value], out: &mut Vec<u8>) {
        row.iter().zip(&self.columns).for_each(|(own, (_, ty))| value::encode_with_length(own, ty, out));
    }
}

#[derive(Clone, Debug)]
pub struct SchemaChange {
    /// `CREATED`, `UPDATED` or `DROPPED`.
    pub change: &'static str,
    /// `KEYSPACE`, `TABLE` or `TYPE`.
    pub target: &'static str,
    pub keyspace: String,
    /// Empty for a keyspace.
    pub name: String,
}

impl SchemaChange {
    pub fn new(change: &'static str, target: &'static str, keyspace: &str, name: &str) -> Self {
        Self { change, target, keyspace: keyspace.to_owned(), name: name.to_owned() }
    }

    fn put(&self, body: &mut Vec<u8>) {
        let parts = [self.change, self.target, self.keyspace.as_str(), self.name.as_str()];
        parts.iter().filter(|part| !part.is_empty()).for_each(|part| body.put_string(part));
    }
}

/// A message for the clients that have registered for its kind.
#[derive(Clone, Debug)]
pub enum Event {
    Schema(SchemaChange),
    NewNode(SocketAddr),
}

impl Event {
    pub const KINDS: [&'static str; 3] = ["SCHEMA_CHANGE", "TOPOLOGY_CHANGE", "STATUS_CHANGE"];

    /// Returns the position in [`Self::KINDS`].
    pub fn kind(&self) -> usize {
        usize::from(matches!(self, Self::NewNode(_)))
    }

    pub fn to_response(&self) -> Response {
        Response::build(Opcode::Event, |body| {
            body.put_string(Self::KINDS[self.kind()]);
            match self {
                Self::Schema(change) => change.put(body),
                Self::NewNode(address) => {
                    body.put_string("NEW_NODE");
                    body.push(if matches!(address.ip(), IpAddr::V4(_)) { 4 } else { 16 });
                    value::encode(&Value::from(address.ip()), &Type::Inet, body);
                    body.put_int(address.port().into());
                }
            }
        })
    }
}

impl Response {
    pub fn new(opcode: Opcode, body: Vec<u8>) -> Self {
        Self { opcode, flags: 0, body }
    }

    fn build(opcode: Opcode, write: impl FnOnce(&mut Vec<u8>)) -> Self {
        let mut body = Vec::new();
        write(&mut body);
        Self::new(opcode, body)
    }

    fn result(kind: i32, write: impl FnOnce(&mut Vec<u8>)) -> Self {
        Self::build(Opcode::Result, |body| {
            body.put_int(kind);
            write(body);
        })
    }

    pub fn ready() -> Self {
        Self::new(Opcode::Ready, Vec::new())
    }

    pub fn authenticate() -> Self {
        Self::build(Opcode::Authenticate, |body| body.put_string("org.apache.cassandra.auth.PasswordAuthenticator"))
    }

    pub fn auth_success() -> Self {
        Self::build(Opcode::AuthSuccess, |body| body.put_int(-1))
    }

    pub fn supported() -> Self {
        let options: [(&str, &[&str]); 3] =
            [("CQL_VERSION", &[CQL_VERSION]), ("COMPRESSION", &["snappy", "lz4"]), ("PROTOCOL_VERSIONS", &["4/v4"])];
        Self::build(Opcode::Supported, |body| {
            body.put_short(options.len() as u16);
            for (name, values) in options {
                body.put_string(name);
                body.put_short(values.len() as u16);
                values.iter().for_each(|value| body.put_string(value));
            }
        })
    }

    pub fn void() -> Self {
        Self::result(VOID, |_| {})
    }

    pub fn set_keyspace(name: &str) -> Self {
        Self::result(SET_KEYSPACE, |body| body.put_string(name))
    }

    pub fn schema_change(change: &SchemaChange) -> Self {
        Self::result(SCHEMA_CHANGE, |body| change.put(body))
    }

    /// Returns a page of `count` encoded rows. It always has metadata, because a client's copy may predate DDL.
    pub fn page(metadata: &Metadata, count: usize, rows: &[u8], paging_state: Option<&[u8]>) -> Self {
        Self::result(ROWS, |body| {
            body.reserve(rows.len() + 256);
            body.put_int(HAS_ONE_TABLE | paging_state.map_or(0, |_| HAS_MORE_PAGES));
            body.put_int(metadata.columns.len() as i32);
            if let Some(state) = paging_state {
                body.put_bytes(state);
            }
            metadata.put_columns(body);
            body.put_int(count as i32);
            body.extend_from_slice(rows);
        })
    }

    pub fn rows(metadata: &Metadata, rows: &[Vec<Value>]) -> Self {
        let mut encoded = Vec::new();
        rows.iter().for_each(|row| metadata.put_row(row, &mut encoded));
        Self::page(metadata, rows.len(), &encoded, None)
    }

    /// `partition_key` lists the bind markers from which a driver computes the token.
    pub fn prepared(id: &[u8], markers: &Metadata, partition_key: &[usize], result: Option<&Metadata>) -> Self {
        Self::result(PREPARED, |body| {
            body.put_short_bytes(id);
            body.put_int(HAS_ONE_TABLE);
            body.put_int(markers.columns.len() as i32);
            body.put_int(partition_key.len() as i32);
            partition_key.iter().for_each(|marker| body.put_short(*marker as u16));
            markers.put_columns(body);
            body.put_int(if result.is_some() { HAS_ONE_TABLE } else { HAS_NO_METADATA });
            body.put_int(result.map_or(0, |result| result.columns.len() as i32));
            if let Some(result) = result {
                result.put_columns(body);
            }
        })
    }

    /// Adds a warning, unless the response has one.
    pub fn warn(&mut self, message: &str) {
        if self.flags & FLAG_WARNING == 0 {
            let mut warnings = Vec::new();
            warnings.put_short(1);
            warnings.put_string(message);
            self.body.splice(..0, warnings);
            self.flags |= FLAG_WARNING;
        }
    }

    /// Appends the whole frame.
    pub fn write(&self, stream: i16, compression: Option<Compression>, out: &mut Vec<u8>) {
        let compression = compression.filter(|_| self.body.len() >= COMPRESSED_BYTES_MIN);
        let compressed = compression.and_then(|compression| compression.compress(&self.body));
        let flags = self.flags | compressed.as_ref().map_or(0, |_| FLAG_COMPRESSED);
        let [high, low] = stream.to_be_bytes();
        out.extend_from_slice(&[0x80 | VERSION, flags, high, low, self.opcode as u8]);
        out.put_bytes(compressed.as_ref().unwrap_or(&self.body));
    }
}
