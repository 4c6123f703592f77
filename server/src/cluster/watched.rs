//! A machine that loses its power closes no connection. So whoever waits for a word from it looks meanwhile whether that is of any use.

use std::io;
use std::pin::Pin;
use std::task::{Context, Poll};

use cairn_sql_session::LocalFuture;
use cairn_sql_wire::Line;
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};

/// A connection that breaks when a wait is in vain.
pub(crate) struct Watched {
    line: Line,
    /// Begins to look. The answer ends when nothing will come any more.
    look: Box<dyn Fn() -> LocalFuture<()>>,
    looks: Option<LocalFuture<()>>,
}

impl Watched {
    pub(super) fn new(line: Line, look: impl Fn() -> LocalFuture<()> + 'static) -> Self {
        Self { line, look: Box::new(look), looks: None }
    }

    /// What the connection says, or an error instead of a wait that would not end.
    fn watch<T>(
        &mut self,
        context: &mut Context<'_>,
        step: impl FnOnce(Pin<&mut Line>, &mut Context<'_>) -> Poll<io::Result<T>>,
    ) -> Poll<io::Result<T>> {
        let done = match step(Pin::new(&mut self.line), context) {
            Poll::Ready(done) => done,
            Poll::Pending => {
                std::task::ready!(self.looks.get_or_insert_with(&self.look).as_mut().poll(context));
                Err(io::Error::other("it says nothing, and another instance leads its cluster now"))
            }
        };
        self.looks = None;
        Poll::Ready(done)
    }
}

impl AsyncRead for Watched {
    fn poll_read(mut self: Pin<&mut Self>, context: &mut Context<'_>, into: &mut ReadBuf<'_>) -> Poll<io::Result<()>> {
        self.watch(context, |line, context| line.poll_read(context, into))
    }
}

impl AsyncWrite for Watched {
    fn poll_write(mut self: Pin<&mut Self>, context: &mut Context<'_>, bytes: &[u8]) -> Poll<io::Result<usize>> {
        self.watch(context, |line, context| line.poll_write(context, bytes))
    }

    fn poll_flush(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        self.watch(context, Line::poll_flush)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        self.watch(context, Line::poll_shutdown)
    }
}
