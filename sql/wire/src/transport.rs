//! The TCP transport beneath a connection. Between instances it may have its own TLS layer, inside which a forwarded
//! client's connection is tunnelled.

use std::io;
use std::pin::Pin;
use std::task::{Context, Poll};

use socket2::SockRef;
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio::net::TcpStream;
use tokio_rustls::TlsStream;

/// A TCP connection, with or without TLS between instances.
#[derive(Debug)]
pub enum TcpTransport {
    /// Plain TCP.
    Open(TcpStream),
    /// TLS between instances that verify each other's certificates.
    Sealed(Box<TlsStream<TcpStream>>),
}

impl TcpTransport {
    /// Returns the underlying TCP stream.
    pub fn tcp(&self) -> &TcpStream {
        match self {
            Self::Open(tcp) => tcp,
            Self::Sealed(tls) => tls.get_ref().0,
        }
    }

    /// Registers the socket with this thread's runtime. The TLS state is not affected.
    #[doc(hidden)]
    pub fn join_runtime(&mut self) {
        let tcp = match self {
            Self::Open(tcp) => tcp,
            Self::Sealed(tls) => tls.get_mut().0,
        };
        // If no file descriptor is free, the socket stays with its old runtime, which still wakes the reader.
        if let Ok(own) = SockRef::from(&*tcp).try_clone().and_then(|socket| TcpStream::from_std(socket.into())) {
            *tcp = own;
        }
    }
}

macro_rules! delegate {
    ($self:ident, $line:ident => $call:expr) => {
        match $self.get_mut() {
            TcpTransport::Open($line) => $call,
            TcpTransport::Sealed($line) => $call,
        }
    };
}

impl AsyncRead for TcpTransport {
    fn poll_read(self: Pin<&mut Self>, context: &mut Context<'_>, buffer: &mut ReadBuf<'_>) -> Poll<io::Result<()>> {
        delegate!(self, line => Pin::new(line).poll_read(context, buffer))
    }
}

impl AsyncWrite for TcpTransport {
    fn poll_write(self: Pin<&mut Self>, context: &mut Context<'_>, bytes: &[u8]) -> Poll<io::Result<usize>> {
        delegate!(self, line => Pin::new(line).poll_write(context, bytes))
    }

    fn poll_flush(self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        delegate!(self, line => Pin::new(line).poll_flush(context))
    }

    fn poll_shutdown(self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        delegate!(self, line => Pin::new(line).poll_shutdown(context))
    }
}
