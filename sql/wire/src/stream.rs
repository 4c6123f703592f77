//! A client's byte stream: TCP, a Unix socket, TLS over TCP, or an in-process pipe.

use std::fmt;
use std::io;
use std::pin::Pin;
use std::task::{Context, Poll};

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
    /// An in-process client, as in a simulation.
    Inside(Box<dyn Pipe>),
    /// Another task has the socket and relays its bytes.
    Carried(Box<RelayedStream>),
    /// A placeholder while the socket is on a reader core.
    Elsewhere,
}

/// The stream of an in-process client. See [`Stream::Inside`].
pub trait Pipe: AsyncRead + AsyncWrite + Unpin + fmt::Debug {}

impl<T: AsyncRead + AsyncWrite + Unpin + fmt::Debug> Pipe for T {}

/// A socket in transit to another core's runtime.
#[derive(Debug)]
pub(crate) enum DetachedStream {
    Tcp(TcpTransport),
    Tls(Box<TlsStream<TcpTransport>>),
    Unix(std::os::unix::net::UnixStream),
    Relayed(Box<RelayedStream>),
}

impl Stream {
    /// Returns the underlying TCP stream, if there is one.
    fn tcp(&self) -> Option<&TcpStream> {
        match self {
            Stream::Tcp(line) => Some(line.tcp()),
            Stream::Tls(tls) => Some(tls.get_ref().0.tcp()),
            Stream::Unix(_) | Stream::Inside(_) | Stream::Carried(_) | Stream::Elsewhere => None,
        }
    }

    /// Returns whether the stream can move to another core.
    pub(crate) fn can_detach(&self) -> bool {
        matches!(self, Stream::Tcp(_) | Stream::Tls(_) | Stream::Unix(_))
    }

    /// Returns whether another core relays the socket.
    pub(crate) fn is_relayed(&self) -> bool {
        matches!(self, Stream::Carried(relayed) if relayed.is_on_other_core())
    }

    /// Prepares the socket for a move to another core.
    pub(crate) fn detach(self) -> io::Result<DetachedStream> {
        match self {
            Stream::Tcp(line) => Ok(DetachedStream::Tcp(line)),
            Stream::Tls(tls) => Ok(DetachedStream::Tls(tls)),
            Stream::Unix(unix) => unix.into_std().map(DetachedStream::Unix),
            Stream::Carried(relayed) => Ok(DetachedStream::Relayed(relayed)),
            _ => Err(io::ErrorKind::Unsupported.into()),
        }
    }

    /// Registers a moved socket with this core's runtime.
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
            DetachedStream::Relayed(relayed) => Stream::Carried(relayed),
        })
    }

    /// Returns whether the client negotiated TLS.
    pub(crate) fn is_tls(&self) -> bool {
        matches!(self, Stream::Tls(_))
    }

    /// Enables TCP keepalive with the idle time and probe interval in seconds, and the probe count. 0 means the system
    /// default.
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
        // A failure only delays the detection of a lost client.
        let _ = SockRef::from(tcp).set_tcp_keepalive(&keepalive);
    }

    /// Returns the TLS version, cipher and key size in bits.
    pub(crate) fn tls(&self) -> Option<(String, String, i32)> {
        match self {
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
        }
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
