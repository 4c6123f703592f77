//! The relay between a client and its session's delegate.
//!
//! It passes on only whole messages of types that PostgreSQL defines. A client therefore cannot send a control message,
//! and the session can return between any two messages.

use std::cell::Cell;
use std::io;
use std::pin::pin;
use std::rc::Rc;
use std::task::{Context, Poll};

use cairn_sql_protocol::backend;
use cairn_sql_protocol::frontend::ProtocolError;
use cairn_sql_session::Termination;
use cairn_sql_types::{SqlError, SqlState};

use crate::buffer::Buffered;
use crate::cluster::control::{CONTROL, HEADER_BYTES, first_message};
use crate::connection::ConnectionError;

/// Why the relay has stopped.
pub(crate) enum Stop {
    /// The delegate's next message is a control message.
    Control,
    DelegateClosed,
}

/// What has passed through the relay since the hand-over.
#[derive(Default)]
pub(crate) struct Relay {
    /// The number of ReadyForQuery messages that the client may still expect.
    awaited: usize,
    /// An Execute has been relayed since the last Sync.
    has_executed: bool,
    /// The delegate has been sent Terminate.
    is_input_closed: bool,
    /// The client has been sent a FATAL error.
    has_failed: bool,
    violation: Option<ProtocolError>,
    /// A cancel request has arrived during a request that the delegate has not finished.
    pub(crate) is_cancelled: Rc<Cell<bool>>,
}

impl Relay {
    /// Records a message of this type for the delegate.
    pub(crate) fn record_request(&mut self, kind: u8) {
        debug_assert_ne!(kind, CONTROL, "a client could forge the state of a session");
        if self.awaited == 0 && matches!(kind, b'Q' | b'E') {
            self.is_cancelled.set(false);
        }
        match kind {
            b'Q' | b'S' | b'F' => (self.awaited, self.has_executed) = (self.awaited + 1, false),
            b'E' => self.has_executed = true,
            b'X' => self.is_input_closed = true,
            _ => {}
        }
    }

    /// Relays in both directions at once, because a client may write a long pipeline while it reads. An error is the
    /// client's.
    pub(crate) fn poll(
        &mut self,
        context: &mut Context<'_>,
        client: &mut Buffered,
        delegate: &mut Buffered,
    ) -> Poll<io::Result<Stop>> {
        loop {
            if let Some(stop) = self.pass_responses(delegate, client) {
                return Poll::Ready(Ok(stop));
            }
            self.pass_requests(client, delegate);
            // If the delegate has closed the connection, its last responses can still be read.
            let _ = pin!(delegate.flush()).poll(context);
            if let Poll::Ready(Err(error)) = pin!(client.flush()).poll(context) {
                return Poll::Ready(Err(error));
            }
            let request = poll_read(context, !self.is_input_closed && !delegate.is_full(), client);
            if request == Poll::Ready(false) {
                self.close_input(delegate);
            }
            match poll_read(context, !client.is_full(), delegate) {
                Poll::Ready(false) => return Poll::Ready(Ok(Stop::DelegateClosed)),
                Poll::Pending if request.is_pending() => return Poll::Pending,
                Poll::Ready(true) | Poll::Pending => {}
            }
        }
    }

    fn pass_requests(&mut self, client: &mut Buffered, delegate: &mut Buffered) {
        while !self.is_input_closed {
            match client.next().map(|frame| frame.map(|frame| (frame.kind, frame.length))) {
                Ok(Some((kind, length))) => {
                    self.record_request(kind);
                    delegate.output.extend_from_slice(&client.pending()[..length]);
                    client.consume(length);
                }
                Ok(None) => return,
                Err(violation) => {
                    self.violation = Some(violation);
                    self.close_input(delegate);
                }
            }
        }
    }

    fn pass_responses(&mut self, delegate: &mut Buffered, client: &mut Buffered) -> Option<Stop> {
        loop {
            let Ok(message) = first_message(delegate.pending()) else { return Some(Stop::DelegateClosed) };
            let message = message?;
            match message[0] {
                CONTROL => return Some(Stop::Control),
                b'Z' => {
                    self.awaited = self.awaited.saturating_sub(1);
                    self.is_cancelled.set(false);
                }
                b'E' => self.has_failed |= message[HEADER_BYTES..].starts_with(b"SFATAL\0"),
                _ => {}
            }
            let length = message.len();
            client.output.extend_from_slice(message);
            delegate.consume(length);
        }
    }

    /// Lets the delegate finish the messages that it has, and then end.
    fn close_input(&mut self, delegate: &mut Buffered) {
        backend::bare(&mut delegate.output, b'X');
        self.is_input_closed = true;
    }

    /// Returns how the session ends after its delegate has gone.
    pub(crate) fn outcome(self) -> Result<(), ConnectionError> {
        let is_answered = self.awaited == 0 && !self.has_executed;
        match self.violation {
            _ if self.has_failed => Ok(()),
            Some(violation) => Err(violation.into()),
            // A client that leaves during a statement expects no answer.
            None if self.is_input_closed => Ok(()),
            None if is_answered => Err(ConnectionError::Fatal(Termination::LeaderChange.error())),
            None => Err(ConnectionError::Fatal(
                SqlError::new(SqlState::STATEMENT_COMPLETION_UNKNOWN, "the connection to the catalog leader was lost")
                    .detail("The leader of the primary replica set was running a statement of this session.")
                    .hint("Reconnect and check whether the transaction committed before retrying it."),
            )),
        }
    }
}

/// Reads more input if there is room for it. Yields `false` if the connection has ended.
pub(crate) fn poll_read(context: &mut Context<'_>, has_room: bool, source: &mut Buffered) -> Poll<bool> {
    if has_room { pin!(source.read()).poll(context).map(|read| read.unwrap_or(false)) } else { Poll::Pending }
}
