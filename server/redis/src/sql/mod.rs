//! An asynchronous SQL session. It prepares each statement once, and sends statements whose results are not needed
//! together with the next query. In a statement, `@` stands for the schema of the selected Redis database.
//!
//! The future of a query must be polled to its end, unless the session is dropped too.

mod value;

use std::collections::VecDeque;
use std::io::{self, ErrorKind};
use std::pin::{Pin, pin};
use std::task::Poll;

use bytes::{Buf, BytesMut};
use fallible_iterator::FallibleIterator;
use postgres_protocol::authentication::sasl::{ChannelBinding, SCRAM_SHA_256, ScramSha256};
use postgres_protocol::message::backend::{ErrorResponseBody, Message, NotificationResponseBody};
use postgres_protocol::message::frontend;
use rustc_hash::FxHashMap;
use tokio::io::{AsyncReadExt, AsyncWrite};

pub(crate) use self::value::{Param, Row, Time};
use crate::error::{Error, Result};
use crate::quota::Quota;
use crate::{ByteStream, schema};

/// These override the defaults of the role and the database.
const SETTINGS: [(&str, &str); 6] = [
    ("application_name", "redis"),
    ("client_encoding", "UTF8"),
    ("search_path", "pg_catalog"),
    ("default_table_access_method", "memtx"),
    ("default_transaction_isolation", "serializable"),
    // Skips the triggers of `sql_writes.sql`.
    ("redis.maintains_keys", "on"),
];
const BINARY: [i16; 1] = [1];
/// The Execute message for all rows of the unnamed portal.
const EXECUTE: &[u8] = b"E\0\0\0\x09\0\0\0\0\0";
const SYNC: &[u8] = b"S\0\0\0\x04";
const BUFFER_BYTES: usize = 4 << 10;
/// A buffer that has grown beyond this size is freed after use.
const RETAINED_BYTES_MAX: usize = 256 << 10;

pub(crate) struct Session {
    /// The selected Redis database.
    pub(crate) database: u8,
    pub(crate) quota: Quota,
    stream: Box<dyn ByteStream>,
    input: BytesMut,
    output: BytesMut,
    /// The names of the prepared statements, by database and text.
    prepared: [FxHashMap<String, String>; schema::DATABASES as usize],
    /// The statements in `prepared` whose Parse message has not succeeded yet.
    unconfirmed: VecDeque<(u8, String)>,
    names_used: u64,
    /// The `BEGIN` that precedes the next statement.
    pending_begin: Option<&'static str>,
    in_block: bool,
}

impl Session {
    /// Logs in. Fails with 28P01 if the server asks for a password and there is none.
    pub(crate) async fn open(
        stream: Box<dyn ByteStream>,
        database: &str,
        user: &str,
        password: Option<&[u8]>,
    ) -> Result<Self> {
        let (quota, input, output, prepared, unconfirmed) = Default::default();
        let (names_used, pending_begin, in_block) = (0, None, false);
        let mut session = Self {
            database: 0,
            quota,
            stream,
            input,
            output,
            prepared,
            unconfirmed,
            names_used,
            pending_begin,
            in_block,
        };
        let refused = || Error::Sql { state: "28P01".to_owned(), message: "authentication failed".to_owned() };
        let parameters = [("user", user), ("database", database)].into_iter().chain(SETTINGS);
        frontend::startup_message(parameters, &mut session.output).map_err(|_| refused())?;
        let mut scram = None;
        loop {
            match session.receive().await? {
                Message::AuthenticationCleartextPassword => {
                    frontend::password_message(password.ok_or_else(refused)?, &mut session.output)
                        .map_err(|_| refused())?;
                }
                Message::AuthenticationSasl(_) => {
                    let exchange = ScramSha256::new(password.ok_or_else(refused)?, ChannelBinding::unsupported());
                    frontend::sasl_initial_response(SCRAM_SHA_256, exchange.message(), &mut session.output)?;
                    scram = Some(exchange);
                }
                Message::AuthenticationSaslContinue(body) => {
                    let mut exchange = scram.take().ok_or_else(refused)?;
                    // Deriving the key takes milliseconds.
                    let derived = tokio::task::spawn_blocking(move || exchange.update(body.data()).map(|()| exchange));
                    frontend::sasl_response(derived.await.map_err(io::Error::other)??.message(), &mut session.output)?;
                }
                Message::ErrorResponse(body) => return Err(sql_error(&body)?),
                Message::ReadyForQuery(_) => return Ok(session),
                _ => {}
            }
        }
    }

    /// Makes the next statement begin a transaction block.
    pub(crate) fn begin(&mut self, is_read_only: bool) {
        self.pending_begin = Some(if is_read_only { "BEGIN READ ONLY" } else { "BEGIN" });
    }

    /// Sends the queued statements and commits.
    pub(crate) async fn commit(&mut self) -> Result<()> {
        self.pending_begin = None;
        if self.in_block {
            self.queue("COMMIT", &[]);
        }
        self.send_queued().await
    }

    /// Runs the queued statements.
    pub(crate) async fn send_queued(&mut self) -> Result<()> {
        if self.output.is_empty() { Ok(()) } else { self.flush().await.map(drop) }
    }

    /// Discards the queued statements and ends the transaction block, if there is one.
    pub(crate) async fn rollback(&mut self) -> Result<()> {
        self.pending_begin = None;
        self.output.clear();
        self.forget_unconfirmed();
        if self.in_block { self.script("ROLLBACK").await } else { Ok(()) }
    }

    /// Queues a statement. The next query or the commit reports its error.
    pub(crate) fn queue(&mut self, sql: &str, params: &[&dyn Param]) {
        if let Some(begin) = self.pending_begin.take() {
            self.queue(begin, &[]);
            self.in_block = true;
        }
        let (prepared, output) = (&mut self.prepared[usize::from(self.database)], &mut self.output);
        let name = match prepared.get(sql) {
            Some(name) => name,
            None => {
                self.names_used += 1;
                let (name, text) = (self.names_used.to_string(), sql.replace('@', &schema::name(self.database)));
                frontend::parse(&name, &text, params.iter().map(|param| param.oid()), output)
                    .expect("a constant statement");
                self.unconfirmed.push_back((self.database, sql.to_owned()));
                prepared.entry(sql.to_owned()).or_insert(name)
            }
        };
        let bound = frontend::bind("", name, BINARY, params, |param, output| Ok(param.write(output)), BINARY, output);
        assert!(bound.is_ok(), "a request is shorter than 2 GiB");
        output.extend_from_slice(EXECUTE);
    }

    pub(crate) async fn query(&mut self, sql: &str, params: &[&dyn Param]) -> Result<Vec<Row>> {
        self.queue(sql, params);
        self.output.extend_from_slice(SYNC);
        Ok(self.read_results(true).await?.0)
    }

    /// Runs a query that returns at most one row.
    pub(crate) async fn first(&mut self, sql: &str, params: &[&dyn Param]) -> Result<Option<Row>> {
        Ok(self.query(sql, params).await?.pop())
    }

    /// Runs a query that returns one `bigint`.
    pub(crate) async fn integer(&mut self, sql: &str, params: &[&dyn Param]) -> Result<i64> {
        Ok(self.first(sql, params).await?.map_or(0, |row| row.integer(0)))
    }

    /// Returns the number of rows that a statement has changed.
    pub(crate) async fn execute(&mut self, sql: &str, params: &[&dyn Param]) -> Result<i64> {
        self.queue(sql, params);
        self.flush().await
    }

    /// Sends the queued statements if they are many. This bounds the memory and the time slice of a loop.
    pub(crate) async fn flush_if_full(&mut self) -> Result<()> {
        if self.output.len() > 4 * BUFFER_BYTES { self.flush().await.map(drop) } else { Ok(()) }
    }

    /// Runs statements without preparing them.
    pub(crate) async fn script(&mut self, sql: &str) -> Result<()> {
        frontend::query(sql, &mut self.output)?;
        self.read_results(false).await.map(drop)
    }

    /// Waits, while the session is idle, for a notification or for the session's end. The future may be dropped.
    pub(crate) async fn notification(&mut self) -> Result<NotificationResponseBody> {
        loop {
            if let Message::NotificationResponse(body) = self.receive().await? {
                return Ok(body);
            }
        }
    }

    async fn flush(&mut self) -> Result<i64> {
        self.output.extend_from_slice(SYNC);
        Ok(self.read_results(false).await?.1)
    }

    /// Returns the rows, if they are wanted, and the row count of the last statement.
    async fn read_results(&mut self, wants_rows: bool) -> Result<(Vec<Row>, i64)> {
        let (mut rows, mut count, mut error) = (Vec::new(), 0, None);
        loop {
            match self.receive().await? {
                Message::ParseComplete => drop(self.unconfirmed.pop_front()),
                Message::BindComplete => rows.clear(),
                Message::DataRow(body) if wants_rows && error.is_none() => match self.quota.charge(body.buffer_bytes())
                {
                    Ok(buffer) => rows.push(Row::parse(&body, &buffer)?),
                    Err(exceeded) => (rows, error) = (Vec::new(), Some(exceeded)),
                },
                Message::CommandComplete(body) => {
                    count = body.tag()?.rsplit(' ').next().and_then(|count| count.parse().ok()).unwrap_or(0);
                }
                Message::ErrorResponse(body) => error = Some(sql_error(&body)?),
                Message::ReadyForQuery(body) => {
                    self.in_block = body.status() != b'I';
                    break;
                }
                _ => {}
            }
        }
        self.forget_unconfirmed();
        free_if_large(&mut self.output);
        match error {
            Some(error) if error.state() == "40003" => {
                Err(io::Error::other("the outcome of the commit is unknown").into())
            }
            Some(error) => Err(error),
            None => Ok((rows, count)),
        }
    }

    fn forget_unconfirmed(&mut self) {
        for (database, sql) in self.unconfirmed.drain(..) {
            self.prepared[usize::from(database)].remove(&sql);
        }
    }

    /// Returns the next message. It writes and reads at once, because the server stops reading while its replies are
    /// unread.
    async fn receive(&mut self) -> io::Result<Message> {
        loop {
            if let Some(message) = Message::parse(&mut self.input)? {
                return Ok(message);
            }
            free_if_large(&mut self.input);
            reserve_for_read(&mut self.input);
            let read = std::future::poll_fn(|context| {
                while !self.output.is_empty()
                    && let Poll::Ready(written) = Pin::new(&mut self.stream).poll_write(context, &self.output)?
                {
                    self.output.advance(written);
                }
                pin!(self.stream.read_buf(&mut self.input)).poll(context)
            });
            if read.await? == 0 {
                return Err(ErrorKind::UnexpectedEof.into());
            }
        }
    }
}

/// Makes room for a read. Parsed values share the buffer, so a new one is allocated only when it is nearly full.
pub(crate) fn reserve_for_read(buffer: &mut BytesMut) {
    if buffer.capacity() - buffer.len() < BUFFER_BYTES / 4 {
        buffer.reserve(BUFFER_BYTES);
    }
}

/// Frees an empty buffer that a large value has grown.
pub(crate) fn free_if_large(buffer: &mut BytesMut) {
    if buffer.is_empty() && buffer.try_reclaim(RETAINED_BYTES_MAX) {
        *buffer = BytesMut::new();
    }
}

fn sql_error(body: &ErrorResponseBody) -> io::Result<Error> {
    let field = |kind| -> io::Result<String> {
        let found = body.fields().find(|field| Ok(field.type_() == kind))?;
        Ok(found.map(|field| String::from_utf8_lossy(field.value_bytes()).into_owned()).unwrap_or_default())
    };
    Ok(Error::Sql { state: field(b'C')?, message: field(b'M')? })
}
