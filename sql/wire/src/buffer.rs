//! The connection with its two buffers: what has arrived and is not yet carried out, what is answered and not yet sent.

use std::io;
use std::rc::Rc;

use cairn_sql_protocol::frontend::{self, Frame, ProtocolError, Startup};
use cairn_sql_session::LocalFuture;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::sync::mpsc::UnboundedSender;

use crate::io_offload::RelayedStream;
use crate::reader_core::OffloadTask;
use crate::stream::{DetachedStream, Stream};

/// Read buffer to begin with; it grows to the largest message and shrinks back.
const READ_BYTES: usize = 16 << 10;
/// Answers of a long result are sent whenever this much has gathered.
const FLUSH_BYTES: usize = 64 << 10;
/// So many times of what has come of a message is believed to follow.
const GROWTH_FACTOR_MAX: usize = 64;
/// Buffers that grew beyond this are given back when they are empty.
const KEEP_BYTES: usize = 1 << 20;

/// Says whether this server still speaks for the database. One that leads a cluster may have been replaced while it stood still.
pub trait LeaderLease: std::fmt::Debug {
    /// May answers leave now?
    fn holds(&self) -> bool;
    /// Waits until they may; `false`: never again.
    fn regained(&self) -> LocalFuture<bool>;
    /// May they never again?
    fn is_over(&self) -> bool;
}

/// A connection and its buffers.
#[derive(Debug)]
pub(crate) struct Buffered {
    stream: Stream,
    input: Vec<u8>,
    /// Bytes of `input` that are carried out.
    consumed: usize,
    /// Answers to send.
    pub(crate) output: Vec<u8>,
    /// Bytes of `output` that have left already, when sending it was given up.
    sent: usize,
    /// `None`: nobody else could speak for this database.
    pub(crate) standing: Option<Rc<dyn LeaderLease>>,
    /// Answers up to here are true whoever speaks for it.
    proven: usize,
    /// Answers may yet be taken back, however many they are.
    pub(crate) holds_output: bool,
}

impl Buffered {
    pub(crate) fn new(stream: Stream) -> Self {
        let (input, output) = (Vec::with_capacity(READ_BYTES), Vec::with_capacity(READ_BYTES));
        Self { stream, input, consumed: 0, output, sent: 0, standing: None, proven: 0, holds_output: false }
    }

    /// Is there nothing to carry out and nothing to say?
    pub(crate) fn is_idle(&self) -> bool {
        self.consumed == self.input.len() && self.output.is_empty()
    }

    /// Takes the connection away, which [`Self::restore_socket`] returns.
    pub(crate) fn take_socket(&mut self) -> io::Result<DetachedStream> {
        std::mem::replace(&mut self.stream, Stream::Elsewhere).detach()
    }

    /// Gives the connection to another core, which passes on what is said.
    pub(crate) fn start_relay(&mut self, channel: &UnboundedSender<OffloadTask>) -> io::Result<()> {
        self.stream = Stream::Carried(Box::new(RelayedStream::start_relay(self.take_socket()?, channel)?));
        Ok(())
    }

    /// Takes it back. Answers whether the client has spoken meanwhile.
    pub(crate) async fn stop_relay(&mut self) -> io::Result<bool> {
        if let Stream::Carried(_) = &self.stream
            && let Stream::Carried(carried) = std::mem::replace(&mut self.stream, Stream::Elsewhere)
        {
            let (socket, input) = carried.reclaim().await?;
            self.stream = Stream::attach(socket)?;
            self.input.extend_from_slice(&input);
            return Ok(!input.is_empty());
        }
        Ok(false)
    }

    /// The connection is back, with what its client has said meanwhile.
    pub(crate) fn restore_socket(&mut self, socket: DetachedStream, input: Vec<u8>) -> io::Result<()> {
        self.stream = Stream::attach(socket)?;
        (self.input, self.consumed) = (input, 0);
        Ok(())
    }

    /// Takes leave of this core, with what is not carried out.
    pub(crate) fn detach(mut self) -> io::Result<(DetachedStream, Vec<u8>)> {
        self.input.drain(..self.consumed);
        Ok((self.stream.detach()?, self.input))
    }

    /// Where messages and answers stand, for [`Self::roll_back_to`].
    pub(crate) fn mark(&self) -> (usize, usize) {
        (self.consumed, self.output.len())
    }

    /// The last messages that were carried out, so many bytes of them. Only valid when nothing was read since.
    pub(crate) fn last_consumed(&self, length: usize) -> &[u8] {
        &self.input[self.consumed - length..self.consumed]
    }

    /// What was carried out since [`Self::mark`] is to be carried out again. Only valid when nothing was read or sent since.
    pub(crate) fn roll_back_to(&mut self, (consumed, written): (usize, usize)) {
        self.consumed = consumed;
        self.output.truncate(written);
    }

    /// The bytes that are not carried out yet.
    pub(crate) fn pending(&self) -> &[u8] {
        &self.input[self.consumed..]
    }

    /// The next message, if all of it is here. [`Self::consume`] its length when it is carried out.
    pub(crate) fn next(&self) -> Result<Option<Frame<'_>>, ProtocolError> {
        frontend::next(self.pending())
    }

    /// The messages that are not carried out yet, and where their answers go.
    pub(crate) fn input_and_output(&mut self) -> (&[u8], &mut Vec<u8>) {
        (&self.input[self.consumed..], &mut self.output)
    }

    /// A message of this length has been carried out.
    pub(crate) fn consume(&mut self, length: usize) {
        self.consumed += length;
        debug_assert!(self.consumed <= self.input.len());
    }

    /// Waits for more bytes; sends nothing. `false`: the client has gone.
    pub(crate) async fn read(&mut self) -> io::Result<bool> {
        if self.consumed == self.input.len() {
            self.input.clear();
            self.input.shrink_to(KEEP_BYTES);
        } else {
            self.input.drain(..self.consumed);
        }
        self.consumed = 0;
        if self.input.capacity() - self.input.len() < READ_BYTES / 2 {
            self.input.reserve(self.room());
        }
        Ok(self.stream.read_buf(&mut self.input).await? > 0)
    }

    /// Room for what comes next. A buffer that grows copies what it has, so a long message gets its room soon; but not for its word alone.
    fn room(&self) -> usize {
        let missing = frontend::announced(&self.input).saturating_sub(self.input.len());
        missing.min(GROWTH_FACTOR_MAX * self.input.len()).max(self.input.len()).max(READ_BYTES)
    }

    /// Are all answers true, whoever speaks for the database?
    pub(crate) fn is_proven(&self) -> bool {
        self.proven == self.output.len()
    }

    /// They are. (What follows half a message is as good as that message.)
    pub(crate) fn prove(&mut self) {
        if self.sent == 0 {
            self.proven = self.output.len();
        }
    }

    /// Does somebody else speak for the database by now? Then answers that nothing proves are taken back.
    pub(crate) fn discard_if_deposed(&mut self) -> bool {
        let over = self.standing.as_ref().is_some_and(|standing| standing.is_over());
        if over && self.sent == 0 {
            self.output.truncate(self.proven);
        }
        over
    }

    /// Sends all answers. May be given up and called again: what has left is not sent twice.
    pub(crate) async fn flush(&mut self) -> io::Result<()> {
        if !self.output.is_empty() {
            // Only now: whatever the answers say was read before.
            if let Some(standing) = &self.standing
                && self.proven < self.output.len()
                && !standing.holds()
                && !standing.regained().await
            {
                return Err(io::ErrorKind::ConnectionAborted.into());
            }
            while self.sent < self.output.len() {
                match self.stream.write(&self.output[self.sent..]).await? {
                    0 => return Err(io::ErrorKind::WriteZero.into()),
                    sent => self.sent += sent,
                }
            }
            (self.sent, self.proven) = (0, 0);
            self.output.clear();
            self.output.shrink_to(KEEP_BYTES);
        }
        self.stream.flush().await
    }

    /// Have many answers gathered?
    pub(crate) fn is_full(&self) -> bool {
        self.output.len() >= FLUSH_BYTES && !self.holds_output
    }

    /// Sends answers if many have gathered.
    pub(crate) async fn flush_if_full(&mut self) -> io::Result<()> {
        if self.is_full() { self.flush().await } else { Ok(()) }
    }

    /// Waits for a start-up packet. `None`: the client has gone.
    pub(crate) async fn startup(&mut self) -> io::Result<Option<Result<Startup, ProtocolError>>> {
        loop {
            match frontend::startup(self.pending()) {
                Ok(Some((packet, length))) => {
                    self.consume(length);
                    return Ok(Some(Ok(packet)));
                }
                Ok(None) if !self.read().await? => return Ok(None),
                Ok(None) => {}
                Err(error) => return Ok(Some(Err(error))),
            }
        }
    }

    /// The connection itself.
    pub(crate) fn stream(&self) -> &Stream {
        &self.stream
    }

    /// The plain stream, for the TLS handshake. Fails when bytes have arrived already: somebody put plain text in front of
    /// the handshake (CVE-2021-23214).
    pub(crate) fn into_stream(self) -> Result<Stream, ProtocolError> {
        if self.pending().is_empty() { Ok(self.stream) } else { Err(ProtocolError::Leftover) }
    }

    pub(crate) async fn shutdown(&mut self) {
        // The client may have closed first; there is nobody left to tell.
        if self.stop_relay().await.is_ok() {
            let _ = self.stream.shutdown().await;
        }
    }
}
