//! A minimal synchronous client for Tarantool's binary protocol.

use std::io::{self, Read, Write};
use std::net::TcpStream;

use rmp::encode::{write_array_len, write_map_len, write_str, write_uint};
use rmpv::Value;
use rmpv::decode::read_value;

use crate::error::BenchError;

/// Length of the server's greeting.
const GREETING_BYTES: usize = 128;
/// A request starts with its length, as a MessagePack `uint32`.
const LENGTH_BYTES: usize = 5;
const LENGTH_HEAD: u8 = 0xce;
/// The iterator type for keys greater than or equal to the given key.
const ITERATOR_GE: u64 = 5;

/// Map keys in headers and bodies.
mod key {
    pub(super) const CODE: u64 = 0x00;
    pub(super) const SPACE: u64 = 0x10;
    pub(super) const INDEX: u64 = 0x11;
    pub(super) const LIMIT: u64 = 0x12;
    pub(super) const INDEX_BASE: u64 = 0x15;
    pub(super) const ITERATOR: u64 = 0x14;
    pub(super) const KEY: u64 = 0x20;
    pub(super) const TUPLE: u64 = 0x21;
    pub(super) const FUNCTION: u64 = 0x22;
    pub(super) const SQL_TEXT: u64 = 0x40;
    pub(super) const SQL_BIND: u64 = 0x41;
    pub(super) const STATEMENT: u64 = 0x43;
    pub(super) const DATA: i64 = 0x30;
    pub(super) const ERROR: i64 = 0x31;
}

/// Request types.
mod code {
    pub(super) const SELECT: u64 = 1;
    pub(super) const REPLACE: u64 = 3;
    pub(super) const UPDATE: u64 = 4;
    pub(super) const CALL: u64 = 10;
    pub(super) const EXECUTE: u64 = 11;
    pub(super) const PREPARE: u64 = 13;
}

/// A tuple field or statement parameter.
#[derive(Clone, Copy, Debug)]
pub enum Field<'a> {
    /// A number.
    Number(u64),
    /// A text.
    Text(&'a str),
}

/// A statement that a connection has prepared.
#[derive(Clone, Copy, Debug)]
pub struct Prepared(u64);

/// A connection, as the user `guest`.
#[derive(Debug)]
pub struct Iproto {
    stream: TcpStream,
    request: Vec<u8>,
    answer: Vec<u8>,
}

impl Iproto {
    /// Connects to a server on this machine.
    ///
    /// # Errors
    /// If the connection fails or the server sends no greeting.
    pub fn connect(port: u16) -> Result<Self, BenchError> {
        let mut stream = TcpStream::connect(("127.0.0.1", port)).map_err(failed)?;
        stream.set_nodelay(true).map_err(failed)?;
        let mut greeting = [0; GREETING_BYTES];
        stream.read_exact(&mut greeting).map_err(failed)?;
        Ok(Self { stream, request: Vec::new(), answer: Vec::new() })
    }

    /// Returns whether a space has a tuple with this key.
    ///
    /// # Errors
    /// If the connection breaks, or the server refuses.
    pub fn has(&mut self, space: u64, id: u64) -> Result<bool, BenchError> {
        self.begin(code::SELECT, 4);
        self.numbers(&[key::SPACE, space, key::INDEX, 0, key::LIMIT, 1, key::KEY]);
        self.fields(&[Field::Number(id)]);
        let body = self.end()?;
        Ok(rows(&body).is_some_and(|rows| !rows.is_empty()))
    }

    /// Reads up to `rows` tuples with keys from `from` upward, and returns their number.
    ///
    /// # Errors
    /// If the connection breaks, or the server refuses.
    pub fn scan(&mut self, space: u64, from: u64, rows: u64) -> Result<usize, BenchError> {
        self.begin(code::SELECT, 5);
        self.numbers(&[key::SPACE, space, key::INDEX, 0, key::ITERATOR, ITERATOR_GE, key::LIMIT, rows, key::KEY]);
        self.fields(&[Field::Number(from)]);
        let body = self.end()?;
        Ok(self::rows(&body).map_or(0, <[Value]>::len))
    }

    /// Inserts or replaces a tuple.
    ///
    /// # Errors
    /// If the connection breaks, or the server refuses.
    pub fn replace(&mut self, space: u64, tuple: &[Field<'_>]) -> Result<(), BenchError> {
        self.begin(code::REPLACE, 2);
        self.numbers(&[key::SPACE, space, key::TUPLE]);
        self.fields(tuple);
        self.end().map(drop)
    }

    /// Adds 1 to the second field of a tuple.
    ///
    /// # Errors
    /// If the connection breaks, or the server refuses.
    pub fn increment(&mut self, space: u64, id: u64) -> Result<(), BenchError> {
        self.begin(code::UPDATE, 5);
        self.numbers(&[key::SPACE, space, key::INDEX, 0, key::INDEX_BASE, 1, key::KEY]);
        self.fields(&[Field::Number(id)]);
        self.numbers(&[key::TUPLE]);
        written(write_array_len(&mut self.request, 1));
        written(write_array_len(&mut self.request, 3));
        written(write_str(&mut self.request, "+"));
        self.numbers(&[2, 1]);
        self.end().map(drop)
    }

    /// Calls a stored function that returns a number.
    ///
    /// # Errors
    /// If the connection breaks, the function fails, or it returns something else.
    pub fn call(&mut self, function: &str, arguments: &[Field<'_>]) -> Result<i64, BenchError> {
        self.begin(code::CALL, 2);
        self.numbers(&[key::FUNCTION]);
        written(write_str(&mut self.request, function));
        self.numbers(&[key::TUPLE]);
        self.fields(arguments);
        let body = self.end()?;
        match rows(&body).and_then(|rows| rows.first()?.as_i64()) {
            Some(number) => Ok(number),
            _ => Err(BenchError::parse("a number", &format!("{body:?}"))),
        }
    }

    /// Prepares a SQL statement.
    ///
    /// # Errors
    /// If the connection breaks, or the server refuses.
    pub fn prepare(&mut self, sql: &str) -> Result<Prepared, BenchError> {
        self.begin(code::PREPARE, 1);
        self.numbers(&[key::SQL_TEXT]);
        written(write_str(&mut self.request, sql));
        let body = self.end()?;
        match member(&body, key::STATEMENT as i64).and_then(Value::as_u64) {
            Some(id) => Ok(Prepared(id)),
            _ => Err(BenchError::parse("a statement's id", &format!("{body:?}"))),
        }
    }

    /// Executes a prepared statement and returns its number of rows.
    ///
    /// # Errors
    /// If the connection breaks, or the server refuses.
    pub fn execute(&mut self, statement: Prepared, parameters: &[Field<'_>]) -> Result<usize, BenchError> {
        self.begin(code::EXECUTE, 2);
        self.numbers(&[key::STATEMENT, statement.0, key::SQL_BIND]);
        self.fields(parameters);
        Ok(rows(&self.end()?).map_or(0, <[Value]>::len))
    }

    /// Starts a request whose body has `entries` entries.
    fn begin(&mut self, code: u64, entries: u32) {
        self.request.clear();
        self.request.resize(LENGTH_BYTES, 0);
        written(write_map_len(&mut self.request, 1));
        self.numbers(&[key::CODE, code]);
        written(write_map_len(&mut self.request, entries));
    }

    fn numbers(&mut self, numbers: &[u64]) {
        numbers.iter().for_each(|&number| written(write_uint(&mut self.request, number)));
    }

    fn fields(&mut self, fields: &[Field<'_>]) {
        let count = u32::try_from(fields.len()).expect("tuples of requests are short");
        written(write_array_len(&mut self.request, count));
        for field in fields {
            match field {
                Field::Number(number) => written(write_uint(&mut self.request, *number)),
                Field::Text(text) => written(write_str(&mut self.request, text)),
            }
        }
    }

    /// Sends the request and returns the body of the response.
    fn end(&mut self) -> Result<Value, BenchError> {
        let length = u32::try_from(self.request.len() - LENGTH_BYTES).expect("requests are short");
        self.request[0] = LENGTH_HEAD;
        self.request[1..LENGTH_BYTES].copy_from_slice(&length.to_be_bytes());
        self.stream.write_all(&self.request).map_err(failed)?;
        let mut head = [0; LENGTH_BYTES];
        self.stream.read_exact(&mut head).map_err(failed)?;
        let length = match head {
            [LENGTH_HEAD, a, b, c, d] => u32::from_be_bytes([a, b, c, d]),
            _ => return Err(BenchError::parse("the length of a reply", &format!("{head:?}"))),
        };
        self.answer.resize(length as usize, 0);
        self.stream.read_exact(&mut self.answer).map_err(failed)?;
        let mut rest = self.answer.as_slice();
        let wrong = |_: rmpv::decode::Error| BenchError::parse("a reply from tarantool", "");
        read_value(&mut rest).map_err(wrong)?;
        let body = if rest.is_empty() { Value::Nil } else { read_value(&mut rest).map_err(wrong)? };
        match member(&body, key::ERROR) {
            Some(message) => {
                Err(BenchError::Program { program: "tarantool".to_owned(), output: format!("{message:?}") })
            }
            None => Ok(body),
        }
    }
}

fn written<T>(result: Result<T, rmp::encode::ValueWriteError>) {
    result.expect("a vector accepts any value");
}

/// Returns a map's value for an integer key.
fn member(map: &Value, key: i64) -> Option<&Value> {
    map.as_map()?.iter().find(|(found, _)| found.as_i64() == Some(key)).map(|(_, value)| value)
}

fn rows(body: &Value) -> Option<&[Value]> {
    match member(body, key::DATA) {
        Some(Value::Array(rows)) => Some(rows),
        _ => None,
    }
}

fn failed(source: io::Error) -> BenchError {
    BenchError::Io { context: "communicate with tarantool".to_owned(), source }
}
