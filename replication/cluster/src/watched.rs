//! Failure detection for remote sessions. A machine that loses power closes no connection, so a blocked read or write
//! also runs a monitor, and fails when the monitor finds that the peer has been replaced.

use std::io;
use std::pin::Pin;
use std::task::{Context, Poll, ready};
use std::time::Duration;

use cairn_sql_session::LocalFuture;
use cairn_sql_wire::TcpTransport;
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio::time::{Instant, Sleep, sleep};

/// A connection whose blocked operations fail when its monitor completes.
pub struct Watched<C = TcpTransport> {
    line: C,
    /// Starts the monitor.
    monitor: Box<dyn Fn() -> LocalFuture<()>>,
    monitoring: Option<LocalFuture<()>>,
    delay: Option<Delay>,
}

/// Keeps short waits from starting the monitor. They share one timer, which is much cheaper than one for each.
struct Delay {
    time: Duration,
    timer: Pin<Box<Sleep>>,
    /// An operation has completed since the timer was set.
    has_progressed: bool,
}

impl Delay {
    /// Completes once no operation has completed during a whole period of the timer.
    fn poll(&mut self, context: &mut Context<'_>) -> Poll<()> {
        loop {
            ready!(self.timer.as_mut().poll(context));
            if !std::mem::take(&mut self.has_progressed) {
                return Poll::Ready(());
            }
            self.timer.as_mut().reset(Instant::now() + self.time);
        }
    }
}

impl<C: Unpin> Watched<C> {
    /// Wraps a connection. `monitor` is called whenever an operation starts to wait.
    pub fn new(line: C, monitor: impl Fn() -> LocalFuture<()> + 'static) -> Self {
        Self { line, monitor: Box::new(monitor), monitoring: None, delay: None }
    }

    /// Starts the monitor only when an operation has waited for one to two times `time`.
    pub(crate) fn delayed(self, time: Duration) -> Self {
        Self { delay: Some(Delay { time, timer: Box::pin(sleep(time)), has_progressed: true }), ..self }
    }

    /// Polls `step`, and the monitor while `step` is pending. Any progress discards the monitor.
    fn watch<T>(
        &mut self,
        context: &mut Context<'_>,
        step: impl FnOnce(Pin<&mut C>, &mut Context<'_>) -> Poll<io::Result<T>>,
    ) -> Poll<io::Result<T>> {
        let done = match step(Pin::new(&mut self.line), context) {
            Poll::Ready(done) => done,
            Poll::Pending => {
                if let Some(delay) = &mut self.delay {
                    ready!(delay.poll(context));
                }
                ready!(self.monitoring.get_or_insert_with(&self.monitor).as_mut().poll(context));
                Err(io::Error::other("the remote instance stopped responding"))
            }
        };
        self.monitoring = None;
        self.delay.iter_mut().for_each(|delay| delay.has_progressed = true);
        Poll::Ready(done)
    }
}

impl<C: AsyncRead + Unpin> AsyncRead for Watched<C> {
    fn poll_read(mut self: Pin<&mut Self>, context: &mut Context<'_>, into: &mut ReadBuf<'_>) -> Poll<io::Result<()>> {
        self.watch(context, |line, context| line.poll_read(context, into))
    }
}

impl<C: AsyncWrite + Unpin> AsyncWrite for Watched<C> {
    fn poll_write(mut self: Pin<&mut Self>, context: &mut Context<'_>, bytes: &[u8]) -> Poll<io::Result<usize>> {
        self.watch(context, |line, context| line.poll_write(context, bytes))
    }

    fn poll_flush(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        self.watch(context, C::poll_flush)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        self.watch(context, C::poll_shutdown)
    }
}
