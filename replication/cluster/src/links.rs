//! TCP connections between instances: opening one, also around a broken link, and noticing that its link has broken.
//!
//! ```text
//!   i1 ----x---- i3      i1 cannot connect to i3, so it asks i2 to relay the bytes. The handshake with i3, including
//!     \         /        TLS, runs inside that connection.
//!      +-- i2 -+
//! ```
//!
//! `link_monitor` decides when a link is broken and which relay to try. Its state is global, because all threads of a
//! process share the machine's links.

use std::collections::BTreeSet;
use std::io;
use std::pin::Pin;
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use cairn_base::seam::{Clock, SystemClock};
use cairn_sql_wire::TcpTransport;
use socket2::{SockRef, TcpKeepalive};
use tokio::net::TcpStream;
use tokio_rustls::TlsStream;

use crate::credentials::Credentials;
use crate::handshake::{Answer, Incoming, Request, Service, dial};
pub(crate) use crate::link_monitor::BrokenLink;
use crate::link_monitor::{self, LinkTable, Links, Network};

static TABLE: Mutex<LinkTable> = Mutex::new(LinkTable::EMPTY);
const LINKS: Links<Tcp> = Links(Tcp);

type Attempt<T> = Pin<Box<dyn Future<Output = T> + Send>>;

/// The link that an open TCP connection uses.
pub(crate) type Hop = link_monitor::Hop<Tcp>;

/// The operating system's network.
#[derive(Clone, Copy)]
pub(crate) struct Tcp;

impl Network for Tcp {
    type Connection = TcpStream;
    type Dial = Attempt<io::Result<TcpStream>>;
    type Sleep = tokio::time::Sleep;

    fn table(&self) -> MutexGuard<'_, LinkTable> {
        TABLE.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn now(&self) -> Duration {
        Duration::from_nanos(SystemClock::new().monotonic_nanos())
    }

    fn sleep(&self, time: Duration) -> Self::Sleep {
        tokio::time::sleep(time)
    }

    fn random(&self) -> u64 {
        rand::random()
    }

    fn dial(&self, address: &str) -> Self::Dial {
        Box::pin(TcpStream::connect(address.to_owned()))
    }

    fn spawn_test(&self, address: String) {
        tokio::spawn(LINKS.test(address));
    }
}

/// Returns the address of the process that runs the member at `address`.
pub(crate) fn host_of(address: &str) -> &str {
    address.split(['/', '#']).next().unwrap_or_default()
}

/// Sets the addresses of the cluster's other instances, and probes the broken links to them.
pub(crate) fn refresh(peers: BTreeSet<String>) {
    LINKS.refresh(peers);
}

pub(crate) fn peers() -> Vec<String> {
    Tcp.table().peers.iter().cloned().collect()
}

pub(crate) fn broken() -> Vec<BrokenLink> {
    LINKS.broken()
}

/// Sets `TCP_NODELAY` and keepalives. If the link breaks, an idle connection fails after six seconds, which ends the
/// session on it and releases that session's locks. Keepalives do not apply while data is unacknowledged: see [`Hop`].
pub(crate) fn tune(tcp: &TcpStream) -> io::Result<()> {
    tcp.set_nodelay(true)?;
    let keepalive = TcpKeepalive::new().with_time(Duration::from_secs(3)).with_interval(Duration::from_secs(1));
    SockRef::from(tcp).set_tcp_keepalive(&keepalive.with_retries(3))
}

/// Connects to an instance, and returns the address of the instance that relays the connection, if any.
pub(crate) async fn connect(address: &str, credentials: &Credentials) -> io::Result<(TcpStream, Option<String>)> {
    let through = |relay: String| -> Attempt<Option<(String, TcpStream)>> {
        Box::pin(connect_through(relay, address.to_owned(), credentials.clone()))
    };
    let may_relay = !matches!(credentials.service, Some(Service::Relay(_)));
    LINKS.connect(address, may_relay.then_some(through)).await
}

async fn connect_through(relay: String, target: String, credentials: Credentials) -> Option<(String, TcpStream)> {
    let credentials = Credentials { service: Some(Service::Relay(target)), ..credentials };
    let (stream, answer) = dial(&relay, &credentials, (None, 0), Request::LocalStatus).await.ok()?;
    matches!(answer, Answer::Welcome).then(|| (relay, without_tls(stream)))
}

/// Ends the TLS session with a relay. It has buffered nothing, because the TLS client speaks next, to the target.
fn without_tls(stream: TcpTransport) -> TcpStream {
    match stream {
        TcpTransport::Open(tcp) => tcp,
        TcpTransport::Sealed(tls) => match *tls {
            TlsStream::Client(tls) => tls.into_inner().0,
            TlsStream::Server(tls) => tls.into_inner().0,
        },
    }
}

/// Relays an authenticated connection to another instance of the cluster, until either side or either link fails.
pub(crate) async fn relay(target: &str, mut incoming: Incoming) {
    let connected = LINKS.connect_onward(target).await;
    let Some(mut onward) = connected.filter(|onward| tune(onward).is_ok()) else {
        return incoming.answer(Answer::Refused(format!("cannot relay a connection to {target}"))).await;
    };
    incoming.answer(Answer::Welcome).await;
    let (ahead, behind) = (LINKS.hop(target), incoming.hello.last_hop());
    let origin_lost = async {
        match behind {
            Some(hop) => hop.until_broken().await,
            None => std::future::pending().await,
        }
    };
    let mut origin = without_tls(incoming.stream);
    tokio::select! {
        _ = tokio::io::copy_bidirectional(&mut origin, &mut onward) => {}
        () = ahead.until_broken() => {}
        () = origin_lost => {}
    }
}

impl Hop {
    /// Returns the link of a connection that this instance has just opened.
    pub(crate) fn of(outgoing: &TcpTransport) -> Self {
        // Without an address the connection is closed already.
        let address = outgoing.tcp().peer_addr().map(|address| address.to_string()).unwrap_or_default();
        LINKS.record_success(&address);
        LINKS.hop(&address)
    }

    /// Returns the link to the member at `address`, if it is known to belong to the cluster.
    pub(crate) fn to_peer(address: &str) -> Option<Self> {
        let is_peer = Tcp.table().peers.contains(host_of(address));
        is_peer.then(|| LINKS.hop(host_of(address)))
    }
}
