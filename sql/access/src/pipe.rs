//! The client's end of an in-memory PostgreSQL connection.

use std::io::{self, ErrorKind};
use std::pin::{Pin, pin};
use std::task::Poll;

use bytes::{Buf, BytesMut};
use fallible_iterator::FallibleIterator;
use postgres_protocol::message::backend::{ErrorResponseBody, Message};
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite};

use crate::{SqlError, SqlState, fatal};

/// The value of an error's field `routine` if DDL has changed the result type of a prepared statement.
pub(crate) const REVALIDATE: &str = "RevalidateCachedQuery";
const READ_BYTES: usize = 4 << 10;
/// A buffer that has grown beyond this size is freed after use.
const RETAINED_BYTES_MAX: usize = 256 << 10;

pub(crate) trait ByteStream: AsyncRead + AsyncWrite + Unpin + 'static {}

impl<T: AsyncRead + AsyncWrite + Unpin + 'static> ByteStream for T {}

pub(crate) struct Pipe {
    stream: Box<dyn ByteStream>,
    input: BytesMut,
    /// The messages that the next [`Self::receive`] sends.
    pub(crate) output: BytesMut,
}

impl Pipe {
    pub(crate) fn new(stream: impl ByteStream) -> Self {
        Self { stream: Box::new(stream), input: BytesMut::new(), output: BytesMut::new() }
    }

    /// Returns the next message. It writes and reads at once, because the server stops reading while its replies are
    /// unread. The future may be dropped.
    pub(crate) async fn receive(&mut self) -> io::Result<Message> {
        loop {
            if let Some(message) = self.parse_message()? {
                return Ok(message);
            }
            for buffer in [&mut self.input, &mut self.output] {
                if buffer.is_empty() && buffer.try_reclaim(RETAINED_BYTES_MAX) {
                    *buffer = BytesMut::new();
                }
            }
            self.input.reserve(READ_BYTES);
            let read = std::future::poll_fn(|context| {
                while !self.output.is_empty()
                    && let Poll::Ready(written) = Pin::new(&mut self.stream).poll_write(context, &self.output)
                {
                    // If the server has closed the pipe, its last error is still to be read.
                    let written = written.unwrap_or(self.output.len());
                    self.output.advance(written);
                }
                pin!(self.stream.read_buf(&mut self.input)).poll(context)
            });
            if read.await? == 0 {
                return Err(ErrorKind::UnexpectedEof.into());
            }
        }
    }

    /// The library inlines its large parser, which every crate that awaits [`Self::receive`] would compile again.
    #[inline(never)]
    fn parse_message(&mut self) -> io::Result<Option<Message>> {
        Message::parse(&mut self.input)
    }
}

pub(crate) fn connection_lost() -> SqlError {
    fatal(SqlState::of(b"08006"), "the connection to the leader was lost")
}

/// Returns the error for a message that cannot be encoded.
pub(crate) fn invalid_message(error: io::Error) -> SqlError {
    SqlError::new(SqlState::PROTOCOL_VIOLATION, error.to_string())
}

pub(crate) fn decode_error(body: &ErrorResponseBody) -> SqlError {
    let (mut error, mut received) = (SqlError::internal(""), body.fields());
    let fields = error.fields_mut();
    while let Ok(Some(field)) = received.next() {
        let text = String::from_utf8_lossy(field.value_bytes()).into_owned();
        match field.type_() {
            b'S' => fields.fatal = text != "ERROR",
            b'C' => fields.state = <&[u8; 5]>::try_from(field.value_bytes()).map_or(fields.state, SqlState::of),
            b'M' => fields.message = text,
            b'D' => fields.detail = Some(text),
            b'H' => fields.hint = Some(text),
            b'W' => fields.context = Some(text),
            b's' => fields.schema = Some(text),
            b't' => fields.table = Some(text),
            b'c' => fields.column = Some(text),
            b'n' => fields.constraint = Some(text),
            b'R' => fields.routine = (text == REVALIDATE).then_some(REVALIDATE),
            _ => {}
        }
    }
    error
}
