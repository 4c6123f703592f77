//! Handover of accepted connections to a running node.

use std::rc::Rc;

use cairn_cluster::{Endpoint, Replica};
use cairn_sql_wire::{Stream, TcpTransport};
use tokio::net::{TcpStream, UnixStream};

/// Serves the connections that the caller of [`run`](crate::run) accepts. It exists only on the primary core, and each
/// connection becomes a task on that core.
#[derive(Clone)]
pub struct Clients(Route);

#[derive(Clone)]
enum Route {
    Local(Rc<Endpoint>),
    Replicated(Rc<Replica>, MemberName),
}

/// The identity of a cluster member.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct MemberName {
    /// The name of the instance.
    pub instance: String,
    /// The name of its cluster.
    pub cluster: String,
}

impl Clients {
    pub(crate) fn local(endpoint: Rc<Endpoint>) -> Self {
        Self(Route::Local(endpoint))
    }

    pub(crate) fn replicated(replica: Rc<Replica>, name: MemberName) -> Self {
        Self(Route::Replicated(replica, name))
    }

    /// Returns the node's identity in its cluster, or `None` for a standalone node.
    pub fn member(&self) -> Option<&MemberName> {
        match &self.0 {
            Route::Local(_) => None,
            Route::Replicated(_, name) => Some(name),
        }
    }

    /// Serves a TCP client. A follower forwards it to the leader.
    pub fn serve_tcp(&self, stream: TcpStream) {
        self.serve(Stream::Tcp(TcpTransport::Open(stream)));
    }

    /// Serves a client on a Unix socket. A follower forwards it to the leader.
    pub fn serve_unix(&self, stream: UnixStream) {
        self.serve(Stream::Unix(stream));
    }

    /// Serves a TCP client from this instance's own data. A follower serves it read-only, if `instance.pg.read_listen`
    /// is set. On a leader or a standalone node it is an ordinary session.
    pub fn serve_locally(&self, stream: TcpStream) {
        let stream = Stream::Tcp(TcpTransport::Open(stream));
        match &self.0 {
            Route::Local(endpoint) => endpoint.serve(stream),
            Route::Replicated(replica, _) => replica.serve_read_only(stream),
        }
    }

    fn serve(&self, stream: Stream) {
        match &self.0 {
            Route::Local(endpoint) => endpoint.serve(stream),
            Route::Replicated(replica, _) => replica.serve_client(stream),
        }
    }
}
