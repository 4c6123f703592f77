//! The connection's bytes: TCP, a Unix socket, TLS over TCP, or a pipe in this process.

use std::fmt;
use std::io;
use std::net::SocketAddr;
use std::pin::Pin;
use std::task::{Context, Poll};

use cairn_sql_session::Origin;
use socket2::{SockRef, TcpKeepalive};
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio::net::{TcpStream, UnixStream};
use tokio_rustls::server::TlsStream;

use crate::io_offload::RelayedStream;
use crate::transport::TcpTransport;

/// A client's connection.
#[derive(Debug)]
pub enum Stream {
    /// Plain TCP.
    Tcp(TcpTransport),
    /// A Unix socket.
    Unix(UnixStream),
    /// TLS over TCP.
    Tls(Box<TlsStream<TcpTransport>>),
    /// The client is in this process: a simulation.
    Inside(Box<dyn Pipe>),
    /// Another core has the socket, and passes on what is said.
    Carried(Box<RelayedStream>),
    /// On another core for the moment.
    Elsewhere,
}

/// What [`Stream::Inside`] takes.
pub trait Pipe: AsyncRead + AsyncWrite + Unpin + fmt::Debug {}

impl<T: AsyncRead + AsyncWrite + Unpin + fmt::Debug> Pipe for T {}

/// A connection on its way to another core's runtime.
#[derive(Debug)]
pub(crate) enum DetachedStream {
    Tcp(TcpTransport),
    Tls(Box<TlsStream<TcpTransport>>),
    Unix(std::os::unix::net::UnixStream),
}

impl Stream {
    /// The TCP connection beneath; `None`: a Unix socket.
    fn tcp(&self) -> Option<&TcpStream> {
        match self {
            Stream::Tcp(line) => Some(line.tcp()),
            Stream::Tls(tls) => Some(tls.get_ref().0.tcp()),
            Stream::Unix(_) | Stream::Inside(_) | Stream::Carried(_) | Stream::Elsewhere => None,
        }
    }

    /// Can it move to another core?
    pub(crate) fn can_detach(&self) -> bool {
        matches!(self, Stream::Tcp(_) | Stream::Tls(_) | Stream::Unix(_))
    }

    /// Has another core the socket, and passes on what is said?
    pub(crate) fn is_relayed(&self) -> bool {
        matches!(self, Stream::Carried(_))
    }

    /// Takes leave of this core's runtime.
    pub(crate) fn detach(self) -> io::Result<DetachedStream> {
        match self {
            Stream::Tcp(line) => Ok(DetachedStream::Tcp(line)),
            Stream::Tls(tls) => Ok(DetachedStream::Tls(tls)),
            Stream::Unix(unix) => unix.into_std().map(DetachedStream::Unix),
            _ => Err(io::ErrorKind::Unsupported.into()),
        }
    }

    /// Joins this core's runtime.
    pub(crate) fn attach(socket: DetachedStream) -> io::Result<Self> {
        Ok(match socket {
            DetachedStream::Tcp(mut line) => {
                line.join_runtime();
                Stream::Tcp(line)
            }
            DetachedStream::Tls(mut tls) => {
                tls.get_mut().0.join_runtime();
                Stream::Tls(tls)
            }
            DetachedStream::Unix(unix) => Stream::Unix(UnixStream::from_std(unix)?),
        })
    }

    /// Is it encrypted?
    pub(crate) fn is_tls(&self) -> bool {
        matches!(self, Stream::Tls(_))
    }

    /// Lets the system find out when the client has gone without a word: seconds of silence before it asks, seconds between
    /// its questions, and how many; 0: as the system has it.
    pub(crate) fn keep_alive(&self, [idle, interval, count]: [u32; 3]) {
        let Some(tcp) = self.tcp() else { return };
        let seconds = |count: u32| std::time::Duration::from_secs(count.into());
        let mut keepalive = TcpKeepalive::new();
        if idle > 0 {
            keepalive = keepalive.with_time(seconds(idle));
        }
        if interval > 0 {
            keepalive = keepalive.with_interval(seconds(interval));
        }
        if count > 0 {
            keepalive = keepalive.with_retries(count);
        }
        // Without it the connection works as well, until its client is lost.
        let _ = SockRef::from(tcp).set_tcp_keepalive(&keepalive);
    }

    /// Where the client is, and how its connection is encrypted.
    pub(crate) fn origin(&self) -> Origin {
        let tls = match self {
            Stream::Tls(tls) => {
                let connection = tls.get_ref().1;
                let version = connection.protocol_version().and_then(|version| version.as_str());
                let version = version.map(|version| version.replace("TLSv1_", "TLSv1.")).unwrap_or_default();
                let suite = connection.negotiated_cipher_suite().and_then(|suite| suite.suite().as_str());
                let cipher = suite.map(|suite| suite.replace("TLS13_", "TLS_")).unwrap_or_default();
                let bits = if cipher.contains("AES_128") { 128 } else { 256 };
                Some((version, cipher, bits))
            }
            _ => None,
        };
        let address = |of: fn(&TcpStream) -> io::Result<SocketAddr>| self.tcp().and_then(|tcp| of(tcp).ok());
        Origin { client: address(TcpStream::peer_addr), server: address(TcpStream::local_addr), tls }
    }
}

macro_rules! delegate {
    ($self:ident, $stream:ident => $call:expr) => {
        match $self.get_mut() {
            Stream::Tcp($stream) => $call,
            Stream::Unix($stream) => $call,
            Stream::Tls($stream) => $call,
            Stream::Inside($stream) => $call,
            Stream::Carried(carried) => {
                let $stream = &mut carried.pipe;
                $call
            }
            Stream::Elsewhere => Poll::Ready(Err(io::ErrorKind::NotConnected.into())),
        }
    };
}

impl AsyncRead for Stream {
    fn poll_read(self: Pin<&mut Self>, context: &mut Context<'_>, buffer: &mut ReadBuf<'_>) -> Poll<io::Result<()>> {
        delegate!(self, stream => Pin::new(stream).poll_read(context, buffer))
    }
}

impl AsyncWrite for Stream {
    fn poll_write(self: Pin<&mut Self>, context: &mut Context<'_>, bytes: &[u8]) -> Poll<io::Result<usize>> {
        delegate!(self, stream => Pin::new(stream).poll_write(context, bytes))
    }

    fn poll_flush(self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        delegate!(self, stream => Pin::new(stream).poll_flush(context))
    }

    fn poll_shutdown(self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        delegate!(self, stream => Pin::new(stream).poll_shutdown(context))
    }
}
