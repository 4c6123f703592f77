//! Session hand-over to a client on the same thread. The client logs in like any other. If this instance then runs the
//! session on its primary core, the client receives the session itself instead of ReadyForQuery.

use std::any::Any;
use std::pin::Pin;
use std::rc::Rc;
use std::task::{Context, Poll};
use std::{fmt, io};

use cairn_sql_session::Session;
use tokio::io::{AsyncRead, AsyncWrite, DuplexStream, ReadBuf};
use tokio::sync::oneshot;

use crate::{LeaderLease, Registration, Stream};

/// The session of an authenticated client, without a connection.
pub struct GrantedSession {
    /// The session.
    pub session: Session,
    /// The entry through which the server terminates it.
    pub registration: Registration,
    /// `None` if the database is not replicated.
    pub lease: Option<Rc<dyn LeaderLease>>,
}

/// Wraps the server's end of a pipe. The receiver has the session, if any, before that end closes.
pub fn request_session(pipe: DuplexStream) -> (Stream, oneshot::Receiver<GrantedSession>) {
    let (sender, receiver) = oneshot::channel();
    (Stream::Inside(Box::new(RequestingPipe { pipe, sender: Some(sender) })), receiver)
}

/// Returns the channel of a stream that [`request_session`] has created.
pub(crate) fn take_request(stream: &mut Stream) -> Option<oneshot::Sender<GrantedSession>> {
    let Stream::Inside(pipe) = stream else { return None };
    let pipe: &mut dyn Any = &mut **pipe;
    pipe.downcast_mut::<RequestingPipe>()?.sender.take()
}

struct RequestingPipe {
    pipe: DuplexStream,
    sender: Option<oneshot::Sender<GrantedSession>>,
}

impl fmt::Debug for RequestingPipe {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Debug::fmt(&self.pipe, formatter)
    }
}

impl AsyncRead for RequestingPipe {
    fn poll_read(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        Pin::new(&mut self.pipe).poll_read(context, buffer)
    }
}

impl AsyncWrite for RequestingPipe {
    fn poll_write(mut self: Pin<&mut Self>, context: &mut Context<'_>, bytes: &[u8]) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.pipe).poll_write(context, bytes)
    }

    fn poll_flush(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.pipe).poll_flush(context)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.pipe).poll_shutdown(context)
    }
}
