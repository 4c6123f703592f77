//! Sends replies once the commits behind them are durable. Replies that are ready together share one write.

use std::cell::Cell;
use std::io;
use std::pin::pin;
use std::rc::Rc;
use std::task::Poll;

use cairn_cql_protocol::frame::{BODY_BYTES_MAX, Compression};
use cairn_cql_protocol::response::Response;
use cairn_sql_access::Confirmation;
use tokio::io::{AsyncWriteExt, WriteHalf};
use tokio::sync::{Semaphore, mpsc};

use super::buffered_size;
use crate::{ByteStream, Error, Result};

const FLUSH_BYTES: usize = 64 << 10;

pub(super) struct Reply {
    pub(super) stream: i16,
    pub(super) response: Response,
    pub(super) confirmation: Confirmation,
    pub(super) is_write: bool,
}

pub(super) struct Outbox {
    pub(super) compression: Cell<Option<Compression>>,
    replies: mpsc::UnboundedSender<(Reply, Option<Compression>)>,
    /// Limits the replies of a client that does not read.
    space: Rc<Semaphore>,
}

struct Output {
    socket: WriteHalf<Box<dyn ByteStream>>,
    buffer: Vec<u8>,
}

impl Outbox {
    /// Also returns the task that writes to the socket.
    pub(super) fn new(socket: WriteHalf<Box<dyn ByteStream>>) -> (Rc<Self>, impl Future<Output = io::Result<()>>) {
        let ((replies, mut queued), space) = (mpsc::unbounded_channel(), Rc::new(Semaphore::new(BODY_BYTES_MAX)));
        let outbox = Rc::new(Self { compression: Cell::new(None), replies, space: space.clone() });
        let sending = async move {
            let mut output = Output { socket, buffer: Vec::new() };
            while let Some((reply, compression)) = output.wait_for(queued.recv()).await? {
                match output.wait_for(reply.confirmation.wait()).await? {
                    Ok(()) => reply.response.write(reply.stream, compression, &mut output.buffer),
                    Err(error) => {
                        Error::Sql(error).to_response(reply.is_write).write(reply.stream, None, &mut output.buffer)
                    }
                }
                if output.buffer.len() >= FLUSH_BYTES {
                    output.flush().await?;
                }
                space.add_permits(buffered_size(&reply.response.body) as usize);
            }
            output.flush().await?;
            output.socket.shutdown().await
        };
        (outbox, sending)
    }

    pub(super) async fn send(&self, reply: Reply) {
        self.space.acquire_many(buffered_size(&reply.response.body)).await.expect("the semaphore stays open").forget();
        // This fails only while the connection is closing.
        let _ = self.replies.send((reply, self.compression.get()));
    }

    /// Sends a reply that depends on no commit.
    pub(super) async fn reply(&self, stream: i16, outcome: Result<Response>) {
        let response = outcome.unwrap_or_else(|error| error.to_response(false));
        self.send(Reply { stream, response, confirmation: Confirmation::default(), is_write: false }).await;
    }
}

impl Output {
    /// Awaits a future, and first flushes the buffer unless the future is ready.
    async fn wait_for<T>(&mut self, future: impl Future<Output = T>) -> io::Result<T> {
        let mut future = pin!(future);
        if !self.buffer.is_empty() {
            match futures::poll!(&mut future) {
                Poll::Ready(value) => return Ok(value),
                Poll::Pending => self.flush().await?,
            }
        }
        Ok(future.await)
    }

    async fn flush(&mut self) -> io::Result<()> {
        self.socket.write_all(&self.buffer).await?;
        self.buffer.clear();
        self.buffer.shrink_to(2 * FLUSH_BYTES);
        self.socket.flush().await
    }
}
