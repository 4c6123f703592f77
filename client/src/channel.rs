//! A byte stream to a database in the same process, without a socket.

use std::cell::Cell;
use std::io::{self, Read, Write};
use std::time::Duration;

use crate::typed::Value;

/// The outcome of [`Channel::repeat`].
pub enum Repeated {
    /// The statement has returned or written this many rows.
    Done(u64),
    /// The statement has had no effect, and the client must send it.
    Declined,
    /// Like `Declined`, and its number is no longer valid.
    Outdated,
    /// The client must send a Sync. A response without a command tag or an error means `Declined`.
    Unfinished,
}

/// The client's end of such a stream.
pub trait Channel: Send {
    /// Sends all bytes without blocking. With `is_direct`, the calling thread may also process them; they must then be
    /// whole requests for queries or writes.
    fn send(&self, bytes: &[u8], is_direct: bool) -> io::Result<()>;

    /// Reads like a socket. Fails with `WouldBlock` after the timeout.
    fn receive(&self, buffer: &mut [u8], timeout: Option<Duration>) -> io::Result<usize>;

    /// Returns a number for the unnamed statement, which must just have succeeded, if it can be repeated.
    fn remember(&self) -> Option<usize>;

    /// Runs such a statement on the calling thread, without messages. The empty `rows` gets the values of its result.
    ///
    /// A write accepts the values of several executions. Its row count is then the number of those that it has run.
    fn repeat(&self, number: usize, values: &[Value<'_>], rows: &mut Vec<u8>) -> Repeated;
}

/// A channel with the methods of a socket.
pub(crate) struct ChannelSocket {
    pub(crate) channel: Box<dyn Channel>,
    read_timeout: Cell<Option<Duration>>,
    is_nonblocking: Cell<bool>,
}

impl ChannelSocket {
    pub(crate) fn new(channel: Box<dyn Channel>) -> Self {
        Self { channel, read_timeout: Cell::new(None), is_nonblocking: Cell::new(false) }
    }

    pub(crate) fn set_read_timeout(&self, timeout: Option<Duration>) -> io::Result<()> {
        self.read_timeout.set(timeout);
        Ok(())
    }

    /// A write never blocks.
    pub(crate) fn set_write_timeout(&self, _: Option<Duration>) -> io::Result<()> {
        Ok(())
    }

    pub(crate) fn set_nonblocking(&self, is_nonblocking: bool) -> io::Result<()> {
        self.is_nonblocking.set(is_nonblocking);
        Ok(())
    }
}

impl Read for ChannelSocket {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        self.channel
            .receive(buffer, if self.is_nonblocking.get() { Some(Duration::ZERO) } else { self.read_timeout.get() })
    }
}

impl Write for ChannelSocket {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.channel.send(bytes, false).map(|()| bytes.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}
