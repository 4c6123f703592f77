//! Socket I/O offload. Socket system calls are about half the cost of a short statement, so a saturated primary core
//! moves its sockets to other cores, which relay the bytes through in-memory pipes.
//!
//! ```text
//!   client <--- socket ---> other core: relay <--- pipe ---> primary core: Connection, Session
//! ```
//! The socket returns when the primary core closes its end of the pipe. No byte is lost or reordered in either move.

use std::future::poll_fn;
use std::io;
use std::pin::Pin;
use std::task::{Context, Poll, ready};

use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt, DuplexStream, ReadBuf};
use tokio::sync::{mpsc, oneshot};

use crate::reader_core::{OffloadTask, core_stopped};
use crate::stream::{DetachedStream, Stream};

/// The capacity of the pipe in each direction.
const PIPE_BYTES: usize = 64 << 10;
/// The size of one read from the socket or pipe.
const PIECE_BYTES: usize = 16 << 10;

/// A socket for another core to relay.
pub struct RelayTask {
    socket: DetachedStream,
    pipe: DuplexStream,
    back: oneshot::Sender<(DetachedStream, Vec<u8>)>,
}

/// The primary core's end of a relayed connection.
#[derive(Debug)]
pub struct RelayedStream {
    pub(crate) pipe: DuplexStream,
    /// `None` for an in-process stream, which is relayed until it closes.
    back: Option<oneshot::Receiver<(DetachedStream, Vec<u8>)>>,
}

impl RelayedStream {
    /// Sends a socket to another core for relaying.
    pub(crate) fn start_relay(
        socket: DetachedStream,
        channel: &mpsc::UnboundedSender<OffloadTask>,
    ) -> io::Result<Self> {
        let (pipe, other) = tokio::io::duplex(PIPE_BYTES);
        let (back, returned) = oneshot::channel();
        let load = RelayTask { socket, pipe: other, back };
        channel.send(OffloadTask::Connection(load)).map_err(|_| core_stopped())?;
        Ok(Self { pipe, back: Some(returned) })
    }

    /// Relays an in-process stream in a task on this core. The result can move to other cores.
    pub(crate) fn relay_locally(mut stream: Stream) -> Self {
        let (pipe, mut other) = tokio::io::duplex(PIPE_BYTES);
        tokio::task::spawn_local(async move { copy_both_ways(&mut stream, &mut other, &mut RelayBuffer::new()).await });
        Self { pipe, back: None }
    }

    pub(crate) fn is_on_other_core(&self) -> bool {
        self.back.is_some()
    }

    /// Takes the socket back after all output has been relayed. Also returns the input that is still unread.
    pub(crate) async fn reclaim(mut self) -> io::Result<(DetachedStream, Vec<u8>)> {
        self.pipe.shutdown().await?;
        let mut input = Vec::new();
        self.pipe.read_to_end(&mut input).await?;
        let (socket, rest) = self.back.ok_or(io::ErrorKind::Unsupported)?.await.map_err(|_| core_stopped())?;
        input.extend(rest);
        Ok((socket, input))
    }
}

/// Relays a connection until the primary core reclaims or drops it.
pub(crate) async fn relay(RelayTask { socket, mut pipe, mut back }: RelayTask) {
    let Ok(mut stream) = Stream::attach(socket) else { return };
    let mut up = RelayBuffer::new();
    let done = tokio::select! {
        done = copy_both_ways(&mut stream, &mut pipe, &mut up) => done,
        // The primary core dropped the connection, so do not wait for a client that is not reading.
        () = back.closed() => return,
    };
    if done.is_ok()
        && let Ok(socket) = stream.detach()
    {
        drop(pipe);
        // If the primary core no longer waits for the socket, this closes it.
        let _ = back.send((socket, up.rest()));
    }
}

/// Copies bytes until the session has closed the pipe and the client has all output. `up` retains the undelivered input.
async fn copy_both_ways(stream: &mut Stream, pipe: &mut DuplexStream, up: &mut RelayBuffer) -> io::Result<()> {
    let mut down = RelayBuffer::new();
    poll_fn(|context| {
        // If the client closed the connection, the session sees EOF after the remaining input.
        if let Poll::Ready(done) = up.pump(stream, pipe, context) {
            done?;
            ready!(Pin::new(&mut *pipe).poll_shutdown(context))?;
        }
        down.pump(pipe, stream, context)
    })
    .await
}

/// The buffer for one direction.
struct RelayBuffer {
    bytes: Box<[u8]>,
    done: usize,
    end: usize,
}

impl RelayBuffer {
    fn new() -> Self {
        Self { bytes: vec![0; PIECE_BYTES].into(), done: 0, end: 0 }
    }

    /// Copies bytes. Becomes ready when `from` has reached EOF and `to` has received everything.
    fn pump(
        &mut self,
        from: &mut (impl AsyncRead + Unpin),
        to: &mut (impl AsyncWrite + Unpin),
        context: &mut Context<'_>,
    ) -> Poll<io::Result<()>> {
        loop {
            while self.done < self.end {
                match ready!(Pin::new(&mut *to).poll_write(context, &self.bytes[self.done..self.end]))? {
                    0 => return Poll::Ready(Err(io::ErrorKind::WriteZero.into())),
                    written => self.done += written,
                }
            }
            // TLS buffers the bytes that the socket did not accept immediately.
            ready!(Pin::new(&mut *to).poll_flush(context))?;
            (self.done, self.end) = (0, 0);
            let mut piece = ReadBuf::new(&mut self.bytes);
            ready!(Pin::new(&mut *from).poll_read(context, &mut piece))?;
            self.end = piece.filled().len();
            if self.end == 0 {
                return Poll::Ready(Ok(()));
            }
        }
    }

    fn rest(&self) -> Vec<u8> {
        self.bytes[self.done..self.end].to_vec()
    }
}
