//! A TCP connection. Between instances it may have TLS of its own, and a client that one of them hands on travels inside.

use std::io;
use std::pin::Pin;
use std::task::{Context, Poll};

use socket2::SockRef;
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio::net::TcpStream;
use tokio_rustls::TlsStream;

/// What bytes travel on.
#[derive(Debug)]
pub enum TcpTransport {
    /// As they are.
    Open(TcpStream),
    /// Encrypted, between instances that know each other's certificates.
    Sealed(Box<TlsStream<TcpStream>>),
}

impl TcpTransport {
    /// The TCP connection beneath.
    pub fn tcp(&self) -> &TcpStream {
        match self {
            Self::Open(tcp) => tcp,
            Self::Sealed(tls) => tls.get_ref().0,
        }
    }

    /// From now on this thread's runtime waits for its socket. Encryption notices nothing of that.
    pub(crate) fn join_runtime(&mut self) {
        let tcp = match self {
            Self::Open(tcp) => tcp,
            Self::Sealed(tls) => tls.get_mut().0,
        };
        // Where the process may open no more files, the runtime that has the socket goes on waking whoever reads it.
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
