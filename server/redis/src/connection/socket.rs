//! The buffers of a client's connection.

use std::io::ErrorKind;
use std::pin::{Pin, pin};
use std::rc::Rc;
use std::task::{Context, Poll};

use bytes::{Buf, Bytes, BytesMut};
use tokio::io::{AsyncReadExt, AsyncWrite};

use crate::awaited_keys::wait_for_acknowledgement;
use crate::client::Client;
use crate::error::{Error, Result};
use crate::reply::Reply;
use crate::request::{Parser, REQUEST_BYTES_MAX};
use crate::{ByteStream, Server};

const OUTPUT_BYTES_MAX: usize = 64 << 10;
const BUFFER_BYTES: usize = 16 << 10;
/// A buffer that has grown beyond this size is freed after use.
const RETAINED_BYTES_MAX: usize = 256 << 10;

pub(super) struct Socket {
    stream: Box<dyn ByteStream>,
    client: Rc<Client>,
    server: Rc<Server>,
    parser: Parser,
    input: BytesMut,
    output: BytesMut,
    /// The limit on unread input, which is low until the client has logged in.
    input_max: usize,
}

pub(super) fn closed() -> Error {
    Error::Io(ErrorKind::ConnectionAborted.into())
}

impl Socket {
    pub(super) fn new(stream: Box<dyn ByteStream>, client: Rc<Client>, server: Rc<Server>) -> Self {
        Self {
            stream,
            client,
            server,
            parser: Parser::default(),
            input: BytesMut::new(),
            output: BytesMut::new(),
            input_max: 0,
        }
    }

    /// Returns the next command that has arrived completely.
    pub(super) fn next_command(&mut self, is_logged_in: bool) -> Result<Option<Vec<Bytes>>> {
        self.input_max = if is_logged_in { REQUEST_BYTES_MAX } else { 128 << 10 };
        self.parser.next(&mut self.input, is_logged_in)
    }

    /// Waits for more input, and fails at its end. The future may be dropped.
    pub(super) async fn read(&mut self) -> Result<()> {
        free_if_large(&mut self.input);
        match std::future::poll_fn(|context| self.poll_read(context)).await? {
            0 => Err(closed()),
            _ => Ok(()),
        }
    }

    fn poll_read(&mut self, context: &mut Context<'_>) -> Poll<Result<usize>> {
        if self.input.len() > self.input_max {
            return Poll::Ready(Err(closed()));
        }
        reserve_for_read(&mut self.input);
        let read = std::task::ready!(pin!(self.stream.read_buf(&mut self.input)).poll(context))?;
        self.server.stats.borrow_mut().input_bytes += read as u64;
        self.client.active_at.set(Some(std::time::Instant::now()));
        Poll::Ready(Ok(read))
    }

    /// Buffers a reply. A long one is written in parts.
    pub(super) async fn send(&mut self, reply: Reply) -> Result<()> {
        let elements = reply.encode(self.client.is_resp3.get(), &mut self.output);
        if elements.is_empty() && self.output.len() <= OUTPUT_BYTES_MAX {
            return Ok(());
        }
        self.send_all(elements).await
    }

    pub(super) async fn send_all(&mut self, replies: Vec<Reply>) -> Result<()> {
        let (mut current, mut parents) = (replies.into_iter(), Vec::new());
        loop {
            if self.output.len() > OUTPUT_BYTES_MAX {
                self.write().await?;
                tokio::task::yield_now().await;
            }
            if let Some(reply) = current.next() {
                let elements = reply.encode(self.client.is_resp3.get(), &mut self.output);
                if !elements.is_empty() {
                    parents.push(std::mem::replace(&mut current, elements.into_iter()));
                }
            } else if let Some(parent) = parents.pop() {
                current = parent;
            } else {
                return Ok(());
            }
        }
    }

    /// Writes the buffered replies, and the messages for a subscriber.
    pub(super) async fn flush(&mut self) -> Result<()> {
        let messages = self.client.take_messages();
        if !messages.is_empty() {
            self.send_all(messages).await?;
        }
        self.write().await
    }

    async fn write(&mut self) -> Result<()> {
        wait_for_acknowledgement(&self.server, &self.client).await;
        let client = self.client.clone();
        self.server.stats.borrow_mut().output_bytes += self.output.len() as u64;
        tokio::select! {
            biased;
            written = std::future::poll_fn(|context| self.poll_write(context)) => written?,
            () = client.closed.notified() => return Err(closed()),
        }
        free_if_large(&mut self.output);
        Ok(())
    }

    /// Many clients send a whole pipeline before they read a reply, so a blocked write must go on reading.
    fn poll_write(&mut self, context: &mut Context<'_>) -> Poll<Result<()>> {
        while !self.output.is_empty() {
            match Pin::new(&mut self.stream).poll_write(context, &self.output)? {
                Poll::Ready(0) => return Poll::Ready(Err(closed())),
                Poll::Ready(written) if written == self.output.len() => self.output.clear(),
                Poll::Ready(written) => self.output.advance(written),
                Poll::Pending => break,
            }
        }
        if self.output.is_empty() && Pin::new(&mut self.stream).poll_flush(context)?.is_ready() {
            return Poll::Ready(Ok(()));
        }
        while let Poll::Ready(1..) = self.poll_read(context)? {}
        Poll::Pending
    }
}

/// Makes room for a read. Parsed values share the buffer, so a new one is allocated only when it is nearly full.
fn reserve_for_read(buffer: &mut BytesMut) {
    // The start of the buffer is likely to be in the processor's cache.
    let is_rewound = buffer.is_empty() && buffer.try_reclaim(BUFFER_BYTES);
    if !is_rewound && buffer.capacity() - buffer.len() < BUFFER_BYTES / 2 {
        buffer.reserve(BUFFER_BYTES);
    }
}

/// Frees an empty buffer that a large value has grown.
fn free_if_large(buffer: &mut BytesMut) {
    if buffer.is_empty() && buffer.try_reclaim(RETAINED_BYTES_MAX) {
        *buffer = BytesMut::new();
    }
}
