//! Connections whose bytes another core carries: half of what a short statement costs is the system's work for its socket. So a core that has
//! no time left for statements gives that away.
//!
//! ```text
//!   client <--- socket ---> another core: carry <--- pipe ---> home: Connection, Session
//! ```
//! The socket comes back when home closes its end of the pipe.

use std::future::poll_fn;
use std::io;
use std::pin::Pin;
use std::task::{Context, Poll, ready};

use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt, DuplexStream, ReadBuf};
use tokio::sync::{mpsc, oneshot};

use crate::reader_core::{OffloadTask, core_stopped};
use crate::stream::{DetachedStream, Stream};

/// What may be under way between two cores, each way.
const PIPE_BYTES: usize = 64 << 10;
/// What is taken from a socket, or a pipe, at a time.
const PIECE_BYTES: usize = 16 << 10;

/// A connection for another core to carry.
pub struct RelayTask {
    socket: DetachedStream,
    pipe: DuplexStream,
    back: oneshot::Sender<(DetachedStream, Vec<u8>)>,
}

/// Home's end of it.
#[derive(Debug)]
pub struct RelayedStream {
    pub(crate) pipe: DuplexStream,
    back: oneshot::Receiver<(DetachedStream, Vec<u8>)>,
}

impl RelayedStream {
    /// Gives a connection to another core.
    pub(crate) fn start_relay(
        socket: DetachedStream,
        channel: &mpsc::UnboundedSender<OffloadTask>,
    ) -> io::Result<Self> {
        let (pipe, other) = tokio::io::duplex(PIPE_BYTES);
        let (back, returned) = oneshot::channel();
        let load = RelayTask { socket, pipe: other, back };
        channel.send(OffloadTask::Connection(load)).map_err(|_| core_stopped())?;
        Ok(Self { pipe, back: returned })
    }

    /// Takes it back when everything that was said has left. Answers also what its client has said meanwhile.
    pub(crate) async fn reclaim(mut self) -> io::Result<(DetachedStream, Vec<u8>)> {
        self.pipe.shutdown().await?;
        let mut input = Vec::new();
        self.pipe.read_to_end(&mut input).await?;
        let (socket, rest) = self.back.await.map_err(|_| core_stopped())?;
        input.extend(rest);
        Ok((socket, input))
    }
}

/// Carries a connection's bytes until home wants it back, or has gone.
pub(crate) async fn relay(RelayTask { socket, mut pipe, mut back }: RelayTask) {
    let Ok(mut stream) = Stream::attach(socket) else { return };
    let (mut up, mut down) = (RelayBuffer::new(), RelayBuffer::new());
    let done = poll_fn(|context| {
        // Where the client has ended, home learns of it when it has read everything.
        if let Poll::Ready(done) = up.pump(&mut stream, &mut pipe, context) {
            done?;
            ready!(Pin::new(&mut pipe).poll_shutdown(context))?;
        }
        down.pump(&mut pipe, &mut stream, context)
    });
    let done = tokio::select! {
        done = done => done,
        // Nobody waits for a client that does not read.
        () = back.closed() => return,
    };
    if done.is_ok()
        && let Ok(socket) = stream.detach()
    {
        drop(pipe);
        // Or home does not want it any more, and it closes.
        let _ = back.send((socket, up.rest()));
    }
}

/// What is under way in one direction.
struct RelayBuffer {
    bytes: Box<[u8]>,
    done: usize,
    end: usize,
}

impl RelayBuffer {
    fn new() -> Self {
        Self { bytes: vec![0; PIECE_BYTES].into(), done: 0, end: 0 }
    }

    /// Ready when the one side has ended and the other has everything.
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
            // Encryption keeps what the socket has not taken at once.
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
