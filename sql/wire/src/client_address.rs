//! The address of a client, which the instances that forward its connection pass on to the one that serves it.

use std::net::SocketAddr;

use serde::{Deserialize, Serialize};

use crate::stream::Stream;
use crate::transport::TcpTransport;

/// The client's own connection. The peer protocol transmits this, so the field names never change.
#[derive(Clone, Copy, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct ClientAddress {
    /// The client's address, or `None` for a Unix socket.
    pub client: Option<SocketAddr>,
    /// The address that the client connected to.
    pub server: Option<SocketAddr>,
    /// Whether every connection between the client and this instance is encrypted or stays on one machine. This ignores
    /// the TLS that a PostgreSQL client may negotiate, which reaches the serving instance.
    pub is_private: bool,
}

impl ClientAddress {
    /// Describes a client that has connected to this instance.
    pub fn of(stream: &Stream) -> Self {
        match stream {
            Stream::Tcp(transport) => Self::of_transport(transport),
            _ => Self { client: None, server: None, is_private: true },
        }
    }

    /// Describes a client that arrives over `transport` from another instance, which has reported `forwarded`. An
    /// older instance reports nothing, and its own address is used.
    pub fn forwarded(forwarded: Option<Self>, transport: &TcpTransport) -> Self {
        let last = Self::of_transport(transport);
        match forwarded {
            Some(first) => Self { is_private: first.is_private && last.is_private, ..first },
            None => Self { is_private: false, ..last },
        }
    }

    fn of_transport(transport: &TcpTransport) -> Self {
        let (client, server) = (transport.tcp().peer_addr().ok(), transport.tcp().local_addr().ok());
        let is_loopback = client.is_some_and(|client| client.ip().to_canonical().is_loopback());
        Self { client, server, is_private: is_loopback || matches!(transport, TcpTransport::Sealed(_)) }
    }
}
