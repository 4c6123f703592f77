//! TCP connections between instances: opening one, also around a broken link, and noticing that its link has broken.
//!
//! ```text
//!   i1 ----x---- i3      i1 cannot connect to i3, so it asks i2 to relay the bytes. The handshake with i3, including
//!     \         /        TLS, runs inside that connection.
//!      +-- i2 -+
//! ```
//!
//! A link is *broken* if no TCP connection succeeds for three seconds. The other kernel accepts connections even while
//! its process is busy or paused, so load cannot break a link. Waits count rounds instead of time, so that a pause of
//! this process cannot either. The state is global, because all threads of a process share the machine's links.

use std::collections::{BTreeMap, BTreeSet};
use std::io::{self, ErrorKind};
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

use cairn_sql_wire::TcpTransport;
use serde::{Deserialize, Serialize};
use socket2::{SockRef, TcpKeepalive};
use tokio::net::TcpStream;
use tokio::task::JoinSet;
use tokio::time::sleep;
use tokio_rustls::TlsStream;

use crate::credentials::Credentials;
use crate::handshake::{Answer, Incoming, Request, Service, dial};

/// Each round starts another attempt, because TCP doubles its own pauses and would notice a repair late.
const ROUND: Duration = Duration::from_millis(500);
const CONNECT_ROUNDS: usize = 10;
const PROBE_ROUNDS: usize = 6;
/// The rounds for which a connection is only tried directly, unless the last one needed a relay.
const DIRECT_ROUNDS: usize = 2;
/// The least time between the starts of two probes of one link.
const PROBE_INTERVAL: Duration = Duration::from_secs(1);
/// The interval at which a blocked operation looks at the state of its link.
const POLL_INTERVAL: Duration = Duration::from_millis(250);

static LINKS: Mutex<Links> = Mutex::new(Links { peers: BTreeSet::new(), by_address: BTreeMap::new() });

struct Links {
    /// The addresses of the cluster's other instances. Only these relay, or are relayed to.
    peers: BTreeSet<String>,
    by_address: BTreeMap<String, Link>,
}

#[derive(Default)]
struct Link {
    is_broken: bool,
    /// How often it has broken after it had worked.
    breaks: u64,
    /// The instance that relayed the last connection.
    relay: Option<String>,
    probed_at: Option<Instant>,
    worked_at: Option<Instant>,
}

fn links() -> MutexGuard<'static, Links> {
    LINKS.lock().unwrap_or_else(PoisonError::into_inner)
}

fn with_link<T>(address: &str, work: impl FnOnce(&mut Link) -> T) -> T {
    work(links().by_address.entry(address.to_owned()).or_default())
}

impl Link {
    fn record_success(&mut self) {
        (self.is_broken, self.relay, self.worked_at) = (false, None, Some(Instant::now()));
    }

    /// Records the failure of a probe, unless another attempt has succeeded since its start.
    fn record_failure(&mut self, started: Instant) {
        if self.worked_at.is_none_or(|worked| worked < started) {
            self.breaks += u64::from(!self.is_broken && self.worked_at.is_some());
            self.is_broken = true;
        }
    }
}

/// Returns the address of the process that runs the member at `address`.
pub(crate) fn host_of(address: &str) -> &str {
    address.split(['/', '#']).next().unwrap_or_default()
}

/// Sets the addresses of the cluster's other instances.
pub(crate) fn set_peers(peers: BTreeSet<String>) {
    links().peers = peers;
}

pub(crate) fn peers() -> Vec<String> {
    links().peers.iter().cloned().collect()
}

/// An instance to which this one cannot connect directly.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct BrokenLink {
    pub(crate) to: String,
    pub(crate) relay: Option<String>,
}

pub(crate) fn broken() -> Vec<BrokenLink> {
    let links = links();
    let broken = links.by_address.iter().filter(|(to, link)| link.is_broken && links.peers.contains(*to));
    broken.map(|(to, link)| BrokenLink { to: to.clone(), relay: link.relay.clone() }).collect()
}

/// Sets `TCP_NODELAY` and keepalives. If the link breaks, an idle connection fails after six seconds, which ends the
/// session on it and releases that session's locks. Keepalives do not apply while data is unacknowledged: see [`Hop`].
pub(crate) fn tune(tcp: &TcpStream) -> io::Result<()> {
    tcp.set_nodelay(true)?;
    let keepalive = TcpKeepalive::new().with_time(Duration::from_secs(3)).with_interval(Duration::from_secs(1));
    SockRef::from(tcp).set_tcp_keepalive(&keepalive.with_retries(3))
}

fn is_link_failure(error: &io::Error) -> bool {
    matches!(error.kind(), ErrorKind::TimedOut | ErrorKind::HostUnreachable | ErrorKind::NetworkUnreachable)
}

async fn connect_directly(address: &str, rounds: usize) -> io::Result<TcpStream> {
    let mut first = std::pin::pin!(TcpStream::connect(address));
    let mut later = JoinSet::new();
    for _ in 0..rounds {
        let connected = tokio::select! {
            biased;
            connected = &mut first => connected,
            Some(connected) = later.join_next() => connected?,
            () = sleep(ROUND) => {
                later.spawn(TcpStream::connect(address.to_owned()));
                continue;
            }
        };
        // A refusal also shows that the link works.
        if !connected.as_ref().is_err_and(is_link_failure) {
            with_link(address, Link::record_success);
        }
        return connected;
    }
    Err(ErrorKind::TimedOut.into())
}

/// Starts a test of the link to `address`, unless one has just started.
pub(crate) fn probe(address: &str) {
    let is_due = with_link(address, |link| {
        let is_due = link.probed_at.is_none_or(|at| at.elapsed() >= PROBE_INTERVAL);
        if is_due {
            link.probed_at = Some(Instant::now());
        }
        is_due
    });
    if is_due {
        let (address, started) = (address.to_owned(), Instant::now());
        tokio::spawn(async move {
            if connect_directly(&address, PROBE_ROUNDS).await.is_err_and(|error| is_link_failure(&error)) {
                with_link(&address, |link| link.record_failure(started));
            }
        });
    }
}

/// Connects to an instance, and returns the address of the instance that relays the connection, if any.
pub(crate) async fn connect(address: &str, credentials: &Credentials) -> io::Result<(TcpStream, Option<String>)> {
    let relays = if matches!(credentials.service, Some(Service::Relay(_))) { Vec::new() } else { relays_to(address) };
    let mut direct = std::pin::pin!(connect_directly(address, CONNECT_ROUNDS));
    if relays.is_empty() {
        return Ok((direct.await?, None));
    }
    let head_start = if with_link(address, |link| link.relay.is_some()) { 0 } else { DIRECT_ROUNDS };
    let (mut untried, mut attempts) = (relays.into_iter(), JoinSet::new());
    let mut failure = None;
    for round in 0..CONNECT_ROUNDS {
        if round >= head_start || failure.is_some() {
            // The attempt below ends as soon as a relay succeeds, too early to show that the link is broken.
            probe(address);
            if let Some(relay) = untried.next() {
                attempts.spawn(connect_through(relay, address.to_owned(), credentials.clone()));
            } else if attempts.is_empty() && failure.is_some() {
                break;
            }
        }
        tokio::select! {
            biased;
            connected = &mut direct, if failure.is_none() => match connected {
                Err(error) if is_link_failure(&error) => failure = Some(error),
                connected => return Ok((connected?, None)),
            },
            Some(Ok(Some((relay, tcp)))) = attempts.join_next() => {
                with_link(address, |link| link.relay = Some(relay.clone()));
                return Ok((tcp, Some(relay)));
            }
            () = sleep(ROUND) => {}
        }
    }
    Err(failure.unwrap_or_else(|| ErrorKind::TimedOut.into()))
}

/// Returns the instances that may relay to `address`, the most promising first.
fn relays_to(address: &str) -> Vec<String> {
    let links = links();
    if !links.peers.contains(address) {
        return Vec::new();
    }
    let last = links.by_address.get(address).and_then(|link| link.relay.as_ref());
    let is_broken = |peer: &String| links.by_address.get(peer).is_some_and(|link| link.is_broken);
    let mut relays: Vec<&String> = links.peers.iter().filter(|peer| *peer != address).collect();
    relays.sort_by_cached_key(|peer| (Some(*peer) != last, is_broken(peer), rand::random::<u32>()));
    relays.into_iter().take(CONNECT_ROUNDS).cloned().collect()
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
    let is_peer = links().peers.contains(target);
    let connected = if is_peer { connect_directly(target, PROBE_ROUNDS).await.ok() } else { None };
    let Some(mut onward) = connected.filter(|onward| tune(onward).is_ok()) else {
        return incoming.answer(Answer::Refused(format!("cannot relay a connection to {target}"))).await;
    };
    incoming.answer(Answer::Welcome).await;
    let (ahead, behind) = (Hop::to(target), incoming.hello.last_hop());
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

/// The link that an open connection uses. TCP retransmits over a broken link for minutes, and `TCP_USER_TIMEOUT` would
/// also end a connection whose reader is only slow. A blocked operation therefore probes the link.
#[derive(Clone)]
pub(crate) struct Hop {
    address: String,
    /// [`Link::breaks`] when the connection was opened.
    breaks: u64,
}

impl Hop {
    fn to(address: &str) -> Self {
        Self { address: address.to_owned(), breaks: with_link(address, |link| link.breaks) }
    }

    /// Returns the link of a connection that this instance has just opened.
    pub(crate) fn of(outgoing: &TcpTransport) -> Self {
        // Without an address the connection is closed already.
        let address = outgoing.tcp().peer_addr().map(|address| address.to_string()).unwrap_or_default();
        with_link(&address, Link::record_success);
        Self::to(&address)
    }

    /// Returns the link to the member at `address`, if it is known to belong to the cluster.
    pub(crate) fn to_peer(address: &str) -> Option<Self> {
        let is_peer = links().peers.contains(host_of(address));
        is_peer.then(|| Self::to(host_of(address)))
    }

    /// Returns whether the link has broken since the connection was opened.
    pub(crate) fn has_broken(&self) -> bool {
        with_link(&self.address, |link| link.breaks > self.breaks)
    }

    /// Starts a probe, whose result [`Self::has_broken`] shows later.
    pub(crate) fn probe(&self) {
        probe(&self.address);
    }

    /// Completes when the link has broken. Short waits cause no probe.
    pub(crate) async fn until_broken(&self) {
        let started = Instant::now();
        loop {
            sleep(POLL_INTERVAL).await;
            if self.has_broken() {
                return;
            }
            if started.elapsed() >= PROBE_INTERVAL {
                self.probe();
            }
        }
    }
}

impl std::fmt::Display for Hop {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "{} (link {})", self.address, self.breaks + 1)
    }
}
