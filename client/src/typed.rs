//! Statements whose parameters carry their own types, for the C library.
//!
//! [`Bound`] chooses the types, and a statement caches the resulting Parse message for each combination of values. It
//! uses the server's unnamed statement, so neither a schema change nor a pooler can invalidate it. A database in the
//! same process can repeat it without messages. The caller checks for a fork, which would cost a system call here.

use std::borrow::Cow;
use std::io::Write;
use std::sync::Arc;
use std::time::Instant;

use bytes::Buf;
use fallible_iterator::FallibleIterator;
use postgres_protocol::message::backend::{Message, RowDescriptionBody};

use crate::json::{Bound, CACHE_TIME, Parameter, Raw, UserTypes};
use crate::{
    Column, Connection, Diagnostic, Error, Repeated, Result, TransactionStatus, number_named_placeholders,
    number_placeholders, split_statements,
};

const VARIANTS_MAX: usize = 64;
/// The consecutive executions of a batch that are sent one by one, because the database may then repeat the rest.
const LONE_EXECUTIONS_MAX: usize = 3;
/// The database repeats writes in groups once this many consecutive executions have each written a row. Any other
/// outcome ends a group, and wastes the conversion of its remaining values.
const GROUP_EXECUTIONS_MIN: usize = 8;
/// The limits of a group, which holds the core.
const GROUP_EXECUTIONS_MAX: usize = 64;
const GROUP_BYTES_MAX: usize = 32 << 10;
/// A longer statement may need the large stack of a core.
const DIRECT_SQL_BYTES_MAX: usize = 2 << 10;
const KEPT_BUFFER_BYTES: usize = 64 << 10;

// Messages for the unnamed statement and portal, with all values as text.
const BIND_START: &[u8] = b"\0\0\0\0";
const BIND_END: &[u8] = b"\0\0";
const DESCRIBE: &[u8] = b"D\0\0\0\x06P\0";
const EXECUTE: &[u8] = b"E\0\0\0\x09\0\0\0\0\0";
const SYNC: &[u8] = b"S\0\0\0\x04";
const COPY_FAIL: &[u8] = b"f\0\0\0\x05\0";

/// A parameter.
#[derive(Clone, Copy, Debug)]
pub enum Value<'a> {
    /// NULL.
    Null,
    /// A `boolean`.
    Bool(bool),
    /// An `int4`, or an `int8` if it needs that.
    Integer(i64),
    /// A `float8`.
    Float(f64),
    /// The text of a value whose type the statement decides. The server checks the encoding.
    Text(&'a [u8]),
    /// A `bytea`.
    Bytes(&'a [u8]),
    /// A JSON value, optionally followed by its description.
    Json(&'a str),
}

impl<'a> Value<'a> {
    /// Returns a JSON parameter that needs the same Parse message.
    fn representative(self) -> &'a str {
        match self {
            Self::Null | Self::Text(_) => "null",
            Self::Bool(_) => "true",
            Self::Integer(number) if i32::try_from(number).is_ok() => "1",
            Self::Integer(_) => "4294967296",
            Self::Float(number) if f64::from(number as i32) == number => "2.0",
            Self::Float(_) => "0.5",
            Self::Bytes(_) => r#""" "bytea""#,
            Self::Json(json) => json,
        }
    }

    /// Identifies the representative of a value that is not JSON.
    #[inline]
    fn class(self) -> Option<u8> {
        if matches!(self, Self::Json(_)) { None } else { self.representative().bytes().next() }
    }

    fn bytes(self) -> usize {
        match self {
            Self::Text(bytes) | Self::Bytes(bytes) => bytes.len(),
            _ => size_of::<i64>(),
        }
    }

    fn write(self, output: &mut Vec<u8>) -> Result<()> {
        if matches!(self, Self::Null) {
            output.extend_from_slice(&(-1_i32).to_be_bytes());
            return Ok(());
        }
        with_length(output, 0, |output| {
            self.write_text(output);
            Ok(())
        })
    }

    /// Appends the text format of a value that is neither NULL nor JSON.
    pub fn write_text(self, output: &mut Vec<u8>) {
        let written = match self {
            Self::Bool(value) => write!(output, "{value}"),
            Self::Integer(value) => serde_json::to_writer(output, &value).map_err(std::io::Error::from),
            Self::Float(value) => write!(output, "{value:?}"),
            Self::Text(text) => output.write_all(text),
            Self::Bytes(bytes) => {
                let digits = |byte: &u8| [byte >> 4, byte & 15].map(|digit| b"0123456789abcdef"[usize::from(digit)]);
                output.extend((*b"\\x").into_iter().chain(bytes.iter().flat_map(digits)));
                Ok(())
            }
            Self::Null | Self::Json(_) => unreachable!("JSON is sent as its bound text"),
        };
        written.expect("a vector accepts all bytes");
    }
}

/// Precedes what `write` appends with its length plus `extra`.
fn with_length(output: &mut Vec<u8>, extra: usize, write: impl FnOnce(&mut Vec<u8>) -> Result<()>) -> Result<()> {
    output.extend_from_slice(&[0; 4]);
    let start = output.len();
    write(output)?;
    let length =
        i32::try_from(output.len() - start + extra).map_err(|_| Error::new("54000", "the parameters are too long"))?;
    output[start - 4..start].copy_from_slice(&length.to_be_bytes());
    Ok(())
}

fn json_parameter(json: &str) -> Result<Parameter<'_>> {
    let invalid = |problem: String| Error::new("22023", format!("invalid parameters: {problem}"));
    let (value, rest) = Raw::split(json).map_err(|error| invalid(error.to_string()))?;
    if rest.is_empty() {
        return Parameter::new(value, None);
    }
    match Raw::split(rest) {
        Ok((description, "")) => Parameter::new(value, Some(description)),
        _ => Err(invalid("only its description may follow a value".to_owned())),
    }
}

/// A statement with the parameter types for one list of value classes.
struct Variant {
    classes: Vec<Option<u8>>,
    parse: Arc<[u8]>,
    remembered: Option<Remembered>,
}

impl Variant {
    fn accepts(&self, row: &[Value<'_>]) -> bool {
        row.iter().map(|value| value.class()).eq(self.classes.iter().copied())
    }

    /// Returns how many of the first executions of `values` can form a group.
    fn group_length(&self, values: &[Value<'_>], executions_max: usize) -> usize {
        let mut bytes = 0;
        let fits = |row: &&[Value<'_>]| {
            bytes += row.iter().map(|value| value.bytes()).sum::<usize>();
            bytes <= GROUP_BYTES_MAX && self.accepts(row)
        };
        values.chunks_exact(self.classes.len()).take(executions_max).take_while(fits).count()
    }
}

/// A variant that the database can repeat, and the constant parts of its reply.
struct Remembered {
    number: usize,
    columns: Option<Arc<[Column]>>,
    command: Cow<'static, str>,
}

/// One statement.
pub struct TypedStatement {
    /// The text for a call without parameters, in which `?` is an operator.
    plain: String,
    numbered: String,
    /// For each named placeholder, the position of its value.
    positions: Option<Vec<usize>>,
    is_query: bool,
    is_direct: bool,
    variants: Vec<Variant>,
    /// The number of consecutive repeated executions that have each written a row, up to the size of a group.
    streak: usize,
    /// The connection's declarations from which the variants derive, and when they expire.
    validity: (Arc<()>, Instant),
    columns: Option<Arc<[Column]>>,
    request: Vec<u8>,
}

impl TypedStatement {
    /// Takes a statement with positional placeholders, or with named ones whose values will come in the order of `names`.
    pub fn new(sql: &str, names: Option<&[&str]>) -> Self {
        let (numbered, positions) = match names {
            None => (number_placeholders(sql).into_owned(), None),
            Some(names) => {
                let known: std::collections::HashMap<&str, usize> = names.iter().copied().zip(0..).collect();
                let (numbered, used) = number_named_placeholders(sql, |name| known.contains_key(name));
                (numbered, Some(used.into_iter().map(|name| known[name]).collect()))
            }
        };
        let first = split_statements(sql).next().unwrap_or_default().trim_start();
        let word = first.split(|c: char| !c.is_ascii_alphabetic()).next().unwrap_or_default().to_ascii_lowercase();
        let is_query = matches!(word.as_str(), "select" | "table" | "values");
        let is_data = is_query || matches!(word.as_str(), "insert" | "update" | "delete" | "with");
        Self {
            plain: sql.to_owned(),
            numbered,
            positions,
            is_query,
            is_direct: is_data && sql.len() <= DIRECT_SQL_BYTES_MAX,
            variants: Vec::new(),
            streak: 0,
            validity: (Arc::default(), Instant::now()),
            columns: None,
            request: Vec::new(),
        }
    }

    /// Runs the statement once for each of the `rows` equal parts of `values`. Several executions return no rows. A
    /// query returns once `bytes_max` of its rows have arrived; the connection then accepts only [`Reply::read`].
    pub fn execute(
        &mut self,
        connection: &mut Connection,
        types: &mut UserTypes,
        values: &[Value<'_>],
        rows: usize,
        bytes_max: usize,
    ) -> Result<Reply> {
        let mut reply = Reply::default();
        self.execute_into(connection, types, values, rows, bytes_max, &mut reply).map(|()| reply)
    }

    /// Like [`Self::execute`], but overwrites `reply`, whose allocations it reuses.
    pub fn execute_into(
        &mut self,
        connection: &mut Connection,
        types: &mut UserTypes,
        values: &[Value<'_>],
        rows: usize,
        bytes_max: usize,
        reply: &mut Reply,
    ) -> Result<()> {
        let now = Instant::now();
        let is_current = Arc::ptr_eq(&self.validity.0, &connection.declarations.identity) && now < self.validity.1;
        if !is_current {
            self.variants.clear();
            self.validity = (connection.declarations.identity.clone(), now + CACHE_TIME);
        }
        let width = if rows == 1 { values.len() } else { values.len().checked_div(rows).unwrap_or(0) };
        reply.reset(rows != 1);
        // Outside a block, a batch is one transaction only as one request.
        let can_split = rows > 1
            && self.is_direct
            && !self.is_query
            && connection.channel().is_some()
            && connection.transaction_status() == TransactionStatus::InTransaction;
        let (mut done, mut lone) = (0, 0);
        while done < rows {
            let row = &values[done * width..][..width];
            if let Some(executions) = self.repeat(connection, &values[done * width..rows * width], width, reply)? {
                (done, lone) = (done + executions, 0);
            } else if can_split && lone < LONE_EXECUTIONS_MAX {
                lone += 1;
                if !is_current && done == 0 {
                    // The call must see that it is the first.
                    self.validity.1 = now;
                }
                let one = self.execute(connection, types, row, 1, usize::MAX)?;
                (reply.command, reply.count) = (one.command, one.count.map(|count| count + reply.count.unwrap_or(0)));
                reply.notices.extend(one.notices);
                done += 1;
            } else {
                break;
            }
        }
        if done == rows && rows > 0 {
            reply.is_complete = true;
            return Ok(());
        }

        // Binding a statement can need the large stack of the core, which then caches the plan.
        let is_direct = self.is_direct && is_current;
        self.request.clear();
        let mut parsed = None::<Arc<[u8]>>;
        for number in done..rows {
            let given = &values[number * width..][..width];
            let named = self.named_values(given)?;
            let row = named.as_deref().unwrap_or(given);
            let (parse, bound) = self.declare(connection, types, row)?;
            if parsed.as_ref() != Some(&parse) {
                self.request.extend_from_slice(&parse);
            }
            parsed = Some(parse);
            write_bind(row, bound.as_ref(), &mut self.request)?;
            if number + 1 == rows {
                self.request.extend_from_slice(DESCRIBE);
            }
            self.request.extend_from_slice(EXECUTE);
        }
        self.request.extend_from_slice(SYNC);
        let sent = if is_direct { connection.send_direct(&self.request) } else { connection.send(&self.request) };
        self.request.clear();
        self.request.shrink_to(KEPT_BUFFER_BYTES);
        sent?;

        reply.columns.clone_from(&self.columns);
        reply.read(connection, if self.is_query { bytes_max } else { usize::MAX });
        if let Some(error) = reply.error.take() {
            let is_idle = connection.transaction_status() == TransactionStatus::Idle && !connection.is_closed();
            let needs_core = is_direct && error.code() == "54001";
            self.is_direct &= !needs_core;
            return if is_idle && needs_core {
                self.execute_into(connection, types, values, rows, bytes_max, reply)
            } else {
                Err(error)
            };
        }
        self.columns.clone_from(&reply.columns);
        if let Some(parse) = parsed.filter(|_| is_direct && reply.is_complete) {
            self.remember(connection, &parse, reply);
        }
        reply.columns.take_if(|_| rows != 1);
        Ok(())
    }

    /// Asks the database to remember the statement that has just produced `reply`.
    fn remember(&mut self, connection: &Connection, parse: &Arc<[u8]>, reply: &Reply) {
        let mut new = self.variants.iter_mut().filter(|own| own.remembered.is_none() && own.parse == *parse).peekable();
        let Some(number) = new.peek().and_then(|_| connection.channel()?.remember()) else { return };
        for variant in new {
            variant.remembered =
                Some(Remembered { number, columns: reply.columns.clone(), command: reply.command.clone() });
        }
    }

    /// Runs the first executions of `values` without messages, adds them to `reply`, and returns their number. Returns
    /// `None` if the first must be sent instead. After zero, the next call runs it by itself.
    #[inline]
    fn repeat(
        &mut self,
        connection: &mut Connection,
        values: &[Value<'_>],
        width: usize,
        reply: &mut Reply,
    ) -> Result<Option<usize>> {
        let Some(channel) = connection.channel().filter(|_| self.is_direct) else { return Ok(None) };
        let named = self.named_values(&values[..width])?;
        let row = named.as_deref().unwrap_or(&values[..width]);
        let Some(variant) = self.variants.iter_mut().find(|variant| variant.accepts(row)) else { return Ok(None) };
        let Some(Remembered { number, columns, command }) = &variant.remembered else { return Ok(None) };
        let is_idle = connection.transaction_status() == TransactionStatus::Idle;
        let needs_messages = if columns.is_some() { reply.discards_rows } else { is_idle };
        if needs_messages {
            return Ok(None);
        }
        let may_group = values.len() > width && named.is_none() && self.streak >= GROUP_EXECUTIONS_MIN;
        let length = if may_group { variant.group_length(values, self.streak).max(1) } else { 1 };
        let arguments = if length > 1 { &values[..length * width] } else { row };
        let count = match channel.repeat(*number, arguments, &mut reply.data) {
            Repeated::Done(count) => Some(count),
            Repeated::Unfinished => finish(connection)?,
            Repeated::Declined => None,
            Repeated::Outdated => {
                variant.remembered = None;
                return Ok(None);
            }
        };
        self.streak = if count == Some(length as u64) { GROUP_EXECUTIONS_MAX.min(self.streak + length) } else { 0 };
        let Some(count) = count else { return Ok((length > 1).then_some(0)) };
        if reply.columns.as_ref().map(|own| own.as_ptr()) != columns.as_ref().map(|own| own.as_ptr()) {
            reply.columns.clone_from(columns);
        }
        if columns.is_some() {
            reply.rows = count as usize;
        }
        (reply.command, reply.count) = (command.clone(), Some(reply.count.unwrap_or(0) + count));
        Ok(Some(if length > 1 { count as usize } else { 1 }))
    }

    /// Returns the value of each placeholder, if they have names.
    fn named_values<'a>(&self, given: &[Value<'a>]) -> Result<Option<Vec<Value<'a>>>> {
        let value =
            |at: &usize| given.get(*at).copied().ok_or_else(|| Error::new("08P01", "a named parameter has no value"));
        self.positions.as_ref().map(|positions| positions.iter().map(value).collect()).transpose()
    }

    /// Returns the Parse message for these values. Unless that was cached, also returns the texts of the JSON values.
    fn declare(
        &mut self,
        connection: &mut Connection,
        types: &mut UserTypes,
        row: &[Value<'_>],
    ) -> Result<(Arc<[u8]>, Option<Bound>)> {
        let classes = || row.iter().map(|value| value.class());
        if let Some(variant) = self.variants.iter().find(|variant| variant.accepts(row)) {
            return Ok((variant.parse.clone(), None));
        }
        let sql = if row.is_empty() { &self.plain } else { &self.numbered };
        let parameters = row.iter().map(|value| json_parameter(value.representative())).collect::<Result<Vec<_>>>()?;
        let bound = Bound::new(connection, types, sql, &parameters)?;
        let parse = bound.parse_message(connection, sql)?;
        if self.variants.len() < VARIANTS_MAX && classes().all(|class| class.is_some()) {
            self.variants.push(Variant { classes: classes().collect(), parse: parse.clone(), remembered: None });
        }
        Ok((parse, Some(bound)))
    }
}

/// Waits for a repeated statement that the session has taken over. Returns its row count, unless it has had no effect.
#[cold]
fn finish(connection: &mut Connection) -> Result<Option<u64>> {
    connection.send(SYNC)?;
    let mut reply = Reply::default();
    reply.read(connection, usize::MAX);
    reply.error.map_or(Ok(reply.count), Err)
}

fn write_bind(row: &[Value<'_>], bound: Option<&Bound>, output: &mut Vec<u8>) -> Result<()> {
    let count = u16::try_from(row.len()).map_err(|_| Error::new("54000", "a statement can have 65535 parameters"))?;
    let texts = bound.map(Bound::texts).unwrap_or_default();
    output.push(b'B');
    with_length(output, 4, |output| {
        output.extend_from_slice(BIND_START);
        output.extend_from_slice(&count.to_be_bytes());
        for (at, value) in row.iter().enumerate() {
            match value {
                Value::Json(_) => texts[at].map_or(Value::Null, |text| Value::Text(text.as_bytes())).write(output)?,
                value => value.write(output)?,
            }
        }
        output.extend_from_slice(BIND_END);
        Ok(())
    })
}

/// The part of a statement's reply that has arrived.
#[derive(Default)]
pub struct Reply {
    /// The columns, if the statement returns rows. Equal columns of one statement are the same allocation.
    pub columns: Option<Arc<[Column]>>,
    /// The values of the buffered rows. Each is a big-endian 32-bit length, or -1 for NULL, and a text.
    pub data: Vec<u8>,
    /// The number of buffered rows.
    pub rows: usize,
    /// The rows that all executions have returned or affected, if the command has such a count.
    pub count: Option<u64>,
    /// The messages of the notices.
    pub notices: Vec<String>,
    /// The error that has ended the statement.
    pub error: Option<Error>,
    /// Whether the connection is free for another request.
    pub is_complete: bool,
    /// Whether further rows are dropped.
    pub discards_rows: bool,
    command: Cow<'static, str>,
}

impl Reply {
    /// Starts the reply of another statement. That statement replaces the columns, unless it discards its rows.
    fn reset(&mut self, discards_rows: bool) {
        self.columns.take_if(|_| discards_rows);
        self.data.clear();
        self.notices.clear();
        (self.rows, self.count, self.error, self.command) = (0, None, None, Cow::Borrowed(""));
        (self.is_complete, self.discards_rows) = (false, discards_rows);
    }

    /// Returns the last command tag without its numbers.
    pub fn command(&self) -> &str {
        &self.command
    }

    /// Reads until the reply is complete or `bytes_max` are buffered.
    pub fn read(&mut self, connection: &mut Connection, bytes_max: usize) {
        while !self.is_complete && (self.data.len() < bytes_max || self.error.is_some()) {
            if !self.read_in_place(connection)
                && let Err(error) = self.read_message(connection)
            {
                self.error.get_or_insert(error);
                self.is_complete = connection.is_closed();
            }
        }
    }

    /// Takes the messages of successful queries and writes from the input, without splitting its buffer. Returns whether
    /// it has found any.
    fn read_in_place(&mut self, connection: &mut Connection) -> bool {
        let Some(input) = connection.input() else { return false };
        let (mut rest, mut status) = (&input[..], None);
        while status.is_none()
            && let Some(([kind, length @ ..], after)) = rest.split_first_chunk::<5>()
            && let Some(length) = (u32::from_be_bytes(*length) as usize).checked_sub(4)
            && let Some((body, next)) = after.split_at_checked(length)
        {
            match (*kind, body) {
                (b'1' | b'2', _) => {}
                (b'n', _) => self.columns = None,
                (b'D', [_, _, values @ ..]) => self.add_row(values),
                (b'C', [tag @ .., 0]) => {
                    let mut commands = ["SELECT", "INSERT", "UPDATE", "DELETE"].into_iter();
                    let Some(command) = commands.find(|command| tag.starts_with(command.as_bytes())) else { break };
                    self.complete(command.into(), tag);
                }
                (b'Z', [byte]) => status = Some(*byte),
                _ => break,
            }
            rest = next;
        }
        let consumed = input.len() - rest.len();
        input.advance(consumed);
        if let Some(status) = status {
            connection.set_ready(status);
            self.is_complete = true;
        }
        consumed > 0
    }

    fn add_row(&mut self, values: &[u8]) {
        if !self.discards_rows {
            self.data.extend_from_slice(values);
            self.rows += 1;
        }
    }

    fn complete(&mut self, command: Cow<'static, str>, tag: &[u8]) {
        let last_word = tag.rsplit(|byte| *byte == b' ').next().unwrap_or_default();
        let reported = std::str::from_utf8(last_word).ok().and_then(|word| word.parse::<u64>().ok());
        let returned = self.columns.is_some().then_some(self.rows as u64);
        self.count = reported.or(returned).map(|rows| rows + self.count.unwrap_or(0));
        self.command = command;
    }

    fn read_message(&mut self, connection: &mut Connection) -> Result<()> {
        let copy = || Error::new("55000", "COPY with STDIN or STDOUT needs a PostgreSQL driver");
        match connection.receive()? {
            Message::NoData => self.columns = None,
            Message::RowDescription(body) if !self.has_columns(&body) => self.columns = Some(Column::parse_all(&body)?),
            Message::DataRow(body) => self.add_row(body.buffer()),
            Message::CommandComplete(body) => {
                let tag = body.tag().map_err(Error::protocol)?;
                let command = tag.trim_end_matches(|c: char| c == ' ' || c.is_ascii_digit());
                self.complete(command.to_owned().into(), tag.as_bytes());
            }
            Message::NoticeResponse(body) => self.notices.push(Diagnostic::parse(body.fields()).message),
            Message::ErrorResponse(body) => return Err(Error::server(Diagnostic::parse(body.fields()))),
            Message::CopyInResponse(_) => {
                // The server ignores the request's Sync during a COPY. A further execution ends the COPY before that.
                if !self.discards_rows {
                    connection.send(&[COPY_FAIL, SYNC].concat())?;
                }
                return Err(copy());
            }
            Message::CopyOutResponse(_) => return Err(copy()),
            Message::ReadyForQuery(_) => self.is_complete = true,
            _ => {}
        }
        Ok(())
    }

    fn has_columns(&self, body: &RowDescriptionBody) -> bool {
        let Some(known) = &self.columns else { return false };
        let mut known = known.iter();
        let are_equal = body.fields().all(|field| {
            let found = (field.name(), field.type_oid(), (field.table_oid(), field.column_id()));
            Ok(known.next().is_some_and(|own| (own.name(), own.data_type().oid(), own.source()) == found))
        });
        are_equal.unwrap_or(false) && known.next().is_none()
    }
}
