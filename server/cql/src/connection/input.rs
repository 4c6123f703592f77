//! Reads frames from a socket. The buffer grows with the bytes that arrive, not with a declared length.

use std::rc::Rc;

use bytes::{Buf, Bytes, BytesMut};
use cairn_cql_protocol::frame::{FLAG_COMPRESSED, HEADER_BYTES, Header};
use tokio::io::{AsyncReadExt, ReadHalf};

use super::Outbox;
use crate::{ByteStream, Error, Result};

const READ_BYTES: usize = 16 << 10;

pub(super) struct Frame {
    pub(super) header: Header,
    /// Decompressed.
    pub(super) body: Bytes,
}

pub(super) struct Input {
    socket: ReadHalf<Box<dyn ByteStream>>,
    buffer: BytesMut,
    outbox: Rc<Outbox>,
}

impl Input {
    pub(super) fn new(socket: ReadHalf<Box<dyn ByteStream>>, outbox: Rc<Outbox>) -> Self {
        Self { socket, buffer: BytesMut::new(), outbox }
    }

    /// Returns the next frame, or `None` at the end of the stream or after reporting a frame that cannot be read.
    pub(super) async fn next(&mut self, length_max: usize) -> Option<Frame> {
        loop {
            if let Some(header) = Header::read(&self.buffer) {
                match self.take_body(&header, length_max) {
                    Ok(Some(body)) => return Some(Frame { header, body }),
                    Ok(None) => {}
                    Err(error) => {
                        self.outbox.reply(header.stream, Err(error)).await;
                        return None;
                    }
                }
            }
            // Queued frames share the buffer, so reserving would allocate a new one.
            if self.buffer.capacity() - self.buffer.len() < READ_BYTES / 4 {
                self.buffer.reserve(READ_BYTES);
            }
            self.socket.read_buf(&mut self.buffer).await.ok().filter(|count| *count > 0)?;
        }
    }

    fn take_body(&mut self, header: &Header, length_max: usize) -> Result<Option<Bytes>> {
        header.check(length_max)?;
        if self.buffer.len() < HEADER_BYTES + header.length {
            return Ok(None);
        }
        self.buffer.advance(HEADER_BYTES);
        let body = self.buffer.split_to(header.length).freeze();
        match self.outbox.compression.get() {
            _ if header.flags & FLAG_COMPRESSED == 0 || body.is_empty() => Ok(Some(body)),
            Some(compression) => Ok(Some(compression.decompress(&body, length_max)?.into())),
            None => Err(Error::Protocol("The frame is compressed, but STARTUP has chosen no algorithm".to_owned())),
        }
    }
}
