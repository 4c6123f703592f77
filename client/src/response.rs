//! The server's reply to one request, as a stream of events.

use std::io::{ErrorKind, Read, Write};
use std::sync::Arc;

use bytes::{Buf, Bytes, BytesMut};
use postgres_protocol::message::backend::Message;
use postgres_protocol::message::frontend;

use crate::{Column, Connection, Diagnostic, Error, Result, Row};

/// The size of the CopyData messages that the client sends.
const COPY_CHUNK_BYTES: usize = 64 << 10;

/// What a completed statement did, such as `INSERT 0 3`.
#[derive(Clone, Default, PartialEq, Eq, Debug)]
pub struct CommandTag(String);

impl CommandTag {
    /// Returns the whole tag.
    pub fn as_str(&self) -> &str {
        &self.0
    }

    /// Returns the tag without its numbers, such as `INSERT` or `CREATE TABLE`.
    pub fn command(&self) -> &str {
        self.0.trim_end_matches(|c: char| c == ' ' || c.is_ascii_digit())
    }

    /// Returns the number of rows returned or affected, if the command reports one.
    pub fn rows(&self) -> Option<u64> {
        self.0.rsplit(' ').next()?.parse().ok()
    }
}

/// One step of a [`Response`].
#[derive(Debug)]
pub enum Event {
    /// A statement returns rows with these columns.
    Columns(Arc<[Column]>),
    /// The next row.
    Row(Row),
    /// A statement has completed. An empty query has no such event.
    Complete(CommandTag),
    /// A notice or a warning.
    Notice(Box<Diagnostic>),
    /// `COPY FROM STDIN` waits for [`Response::send_copy_data`] or [`Response::copy_from`]. The next call of
    /// [`Response::next_event`] aborts the COPY unless [`Response::finish_copy`] has ended its data.
    CopyIn,
    /// `COPY TO STDOUT` has started.
    CopyOut,
    /// Output of `COPY TO STDOUT`, normally one line.
    CopyData(Bytes),
}

/// The whole result of one statement.
#[derive(Clone, Default, Debug)]
#[non_exhaustive]
pub struct QueryResult {
    /// The columns, or `None` if the statement is not of a kind that returns rows.
    pub columns: Option<Arc<[Column]>>,
    /// The rows.
    pub rows: Vec<Row>,
    /// The command tag.
    pub tag: CommandTag,
}

/// The reply to a request. Dropping it reads and discards the rest, including any error.
#[must_use = "a response may contain an error"]
pub struct Response<'a> {
    connection: &'a mut Connection,
    columns: Option<Arc<[Column]>>,
    is_text: bool,
    /// Whether the request used the extended protocol.
    is_extended: bool,
    /// Whether the server waits for COPY data.
    copies_in: bool,
    is_done: bool,
}

impl<'a> Response<'a> {
    pub(crate) fn simple(connection: &'a mut Connection) -> Self {
        Self { connection, columns: None, is_text: true, is_extended: false, copies_in: false, is_done: false }
    }

    pub(crate) fn extended(connection: &'a mut Connection, is_text: bool) -> Self {
        Self { connection, columns: None, is_text, is_extended: true, copies_in: false, is_done: false }
    }

    /// Returns the next event, or `None` at the end. An error also ends the response.
    pub fn next_event(&mut self) -> Result<Option<Event>> {
        if self.copies_in {
            self.fail_copy("the client sent no complete input")?;
        }
        let event = self.read_event();
        if event.is_err() {
            self.discard_rest();
        }
        event
    }

    fn read_event(&mut self) -> Result<Option<Event>> {
        while !self.is_done {
            return Ok(Some(match self.connection.receive()? {
                Message::DataRow(body) => {
                    let columns = self.columns.clone().ok_or_else(|| Error::protocol("a row has no description"))?;
                    Event::Row(Row::parse(&body, columns, self.is_text)?)
                }
                Message::RowDescription(body) => Event::Columns(self.columns.insert(Column::parse_all(&body)?).clone()),
                Message::CommandComplete(body) => {
                    Event::Complete(CommandTag(body.tag().map_err(Error::protocol)?.to_owned()))
                }
                Message::NoticeResponse(body) => Event::Notice(Box::new(Diagnostic::parse(body.fields()))),
                Message::ErrorResponse(body) => return Err(Error::server(Diagnostic::parse(body.fields()))),
                Message::CopyInResponse(_) => {
                    self.copies_in = true;
                    Event::CopyIn
                }
                Message::CopyOutResponse(_) => Event::CopyOut,
                Message::CopyData(body) => Event::CopyData(body.into_bytes()),
                message => {
                    self.is_done = matches!(message, Message::ReadyForQuery(_));
                    continue;
                }
            }));
        }
        Ok(None)
    }

    /// Moves the next [`Event::CopyData`] into `buffer`, as many as have arrived and fit whole. Returns their length.
    #[doc(hidden)]
    pub fn take_copy_data(&mut self, buffer: &mut [u8]) -> usize {
        let Some(input) = self.connection.input() else { return 0 };
        let (mut rest, mut filled) = (&input[..], 0);
        while let Some(([b'd', length @ ..], after)) = rest.split_first_chunk::<5>()
            && let Some(length) = (u32::from_be_bytes(*length) as usize).checked_sub(4)
            && let Some((data, next)) = after.split_at_checked(length)
            && let Some(target) = buffer.get_mut(filled..filled + length)
        {
            target.copy_from_slice(data);
            (rest, filled) = (next, filled + length);
        }
        let consumed = input.len() - rest.len();
        input.advance(consumed);
        filled
    }

    fn discard_rest(&mut self) {
        while !self.is_done {
            if self.copies_in {
                // A failure closes the connection, which ends this loop.
                let _ = self.fail_copy("the client abandoned the request");
            }
            match self.connection.receive() {
                Ok(Message::CopyInResponse(_)) => self.copies_in = true,
                Ok(Message::ReadyForQuery(_)) | Err(_) => self.is_done = true,
                Ok(_) => {}
            }
        }
    }

    /// Sends input after [`Event::CopyIn`]. It need not end at a line. The server reports bad input as the next event.
    pub fn send_copy_data(&mut self, data: &[u8]) -> Result<()> {
        self.expect_copy_in()?;
        let mut output = BytesMut::new();
        for chunk in data.chunks(COPY_CHUNK_BYTES) {
            output.clear();
            frontend::CopyData::new(chunk).map_err(Error::unsendable)?.write(&mut output);
            self.connection.send(&output)?;
        }
        Ok(())
    }

    /// Ends the input of `COPY FROM STDIN`.
    pub fn finish_copy(&mut self) -> Result<()> {
        let mut output = BytesMut::new();
        frontend::copy_done(&mut output);
        self.end_copy(output)
    }

    /// Aborts `COPY FROM STDIN`. The next event is an error that contains `reason`.
    pub fn fail_copy(&mut self, reason: &str) -> Result<()> {
        let mut output = BytesMut::new();
        frontend::copy_fail(&reason.replace('\0', ""), &mut output).map_err(Error::unsendable)?;
        self.end_copy(output)
    }

    /// Sends all of `input` after [`Event::CopyIn`] and ends the COPY. A read error aborts it.
    pub fn copy_from(&mut self, mut input: impl Read) -> Result<()> {
        let mut chunk = vec![0; COPY_CHUNK_BYTES];
        loop {
            match input.read(&mut chunk) {
                Ok(0) => return self.finish_copy(),
                Ok(length) => self.send_copy_data(&chunk[..length])?,
                Err(error) if error.kind() == ErrorKind::Interrupted => {}
                Err(error) => {
                    self.fail_copy(&error.to_string())?;
                    return Err(Error::io("58030", "cannot read the input of COPY", error));
                }
            }
        }
    }

    fn end_copy(&mut self, mut output: BytesMut) -> Result<()> {
        self.expect_copy_in()?;
        self.copies_in = false;
        // The server ignored the request's Sync, which arrived during the COPY.
        if self.is_extended {
            frontend::sync(&mut output);
        }
        self.connection.send(&output)
    }

    fn expect_copy_in(&self) -> Result<()> {
        if self.copies_in { Ok(()) } else { Err(Error::new("55000", "no COPY FROM STDIN is in progress")) }
    }

    /// Like [`Self::next_event`], but passes notices to the connection's handler.
    fn next_result_event(&mut self) -> Result<Option<Event>> {
        loop {
            match self.next_event()? {
                Some(Event::Notice(notice)) => self.connection.report_notice(*notice),
                event => return Ok(event),
            }
        }
    }

    /// Runs the request to its end with the given COPY input and output, and returns the sum of the row counts.
    pub(crate) fn run(mut self, mut input: Option<&mut dyn Read>, mut output: Option<&mut dyn Write>) -> Result<u64> {
        let mut rows = 0;
        while let Some(event) = self.next_result_event()? {
            match (event, output.as_mut()) {
                (Event::Complete(tag), _) => rows += tag.rows().unwrap_or(0),
                (Event::CopyIn, _) => match input.take() {
                    Some(input) => self.copy_from(input)?,
                    None => self.fail_copy("COPY FROM STDIN needs copy_in")?,
                },
                (Event::CopyOut, None) => return Err(needs_copy_out()),
                (Event::CopyData(data), Some(output)) => {
                    let written = output.write_all(&data);
                    written.map_err(|error| Error::io("58030", "cannot write the output of COPY", error))?;
                }
                _ => {}
            }
        }
        Ok(rows)
    }

    /// Discards the rows, and returns the number that all statements returned or affected.
    pub fn count(self) -> Result<u64> {
        self.run(None, None)
    }

    /// Collects the result of each statement.
    pub fn results(mut self) -> Result<Vec<QueryResult>> {
        let (mut results, mut current) = (Vec::new(), QueryResult::default());
        while let Some(event) = self.next_result_event()? {
            match event {
                Event::Columns(columns) => current.columns = Some(columns),
                Event::Row(row) => current.rows.push(row),
                Event::Complete(tag) => results.push(QueryResult { tag, ..std::mem::take(&mut current) }),
                Event::CopyOut => return Err(needs_copy_out()),
                _ => {}
            }
        }
        Ok(results)
    }

    /// Returns an iterator that reads the rows as they arrive.
    pub fn rows(self) -> Rows<'a> {
        Rows(self)
    }
}

impl Drop for Response<'_> {
    fn drop(&mut self) {
        self.discard_rest();
    }
}

fn needs_copy_out() -> Error {
    Error::new("55000", "COPY TO STDOUT needs copy_out")
}

/// The streamed rows of a [`Response`]. The statement has succeeded only when the iterator ends without an error.
#[must_use = "the rows may end with an error"]
pub struct Rows<'a>(Response<'a>);

impl Iterator for Rows<'_> {
    type Item = Result<Row>;

    fn next(&mut self) -> Option<Result<Row>> {
        loop {
            match self.0.next_result_event().transpose()? {
                Ok(Event::Row(row)) => return Some(Ok(row)),
                Ok(Event::CopyOut) => return Some(Err(needs_copy_out())),
                Ok(_) => {}
                Err(error) => return Some(Err(error)),
            }
        }
    }
}
