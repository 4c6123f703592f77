//! Which links to other instances are broken, and the choice between a direct and a relayed connection. The server and
//! the simulator of sharded clusters run this code, each on its own [`Network`].
//!
//! A link is *broken* if no connection succeeds for three seconds. The other kernel accepts connections even while its
//! process is busy or paused, so load cannot break a link. Waits count rounds instead of time, so that a pause of this
//! process cannot either.

use std::collections::{BTreeMap, BTreeSet};
use std::future::poll_fn;
use std::io::{self, ErrorKind};
use std::pin::{Pin, pin};
use std::sync::MutexGuard;
use std::task::Poll;
use std::time::Duration;

use serde::{Deserialize, Serialize};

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

/// The sockets, timers and tasks of one process.
pub trait Network: Clone {
    /// An open connection.
    type Connection;
    /// An attempt to connect.
    type Dial: Future<Output = io::Result<Self::Connection>> + Unpin;
    /// A timer.
    type Sleep: Future<Output = ()>;

    /// Locks the state that all threads of the process share.
    fn table(&self) -> MutexGuard<'_, LinkTable>;
    /// Returns the monotonic time.
    fn now(&self) -> Duration;
    /// Returns a timer.
    fn sleep(&self, time: Duration) -> Self::Sleep;
    /// Returns a random number.
    fn random(&self) -> u64;
    /// Tries to connect directly. Over a broken link the attempt may never complete.
    fn dial(&self, address: &str) -> Self::Dial;
    /// Runs [`Links::test`] in a new task.
    fn spawn_test(&self, address: String);
}

/// What a process knows about its links.
#[derive(Debug, Default)]
pub struct LinkTable {
    /// The addresses of the cluster's other instances. Only these relay, or are relayed to.
    pub peers: BTreeSet<String>,
    by_address: BTreeMap<String, Link>,
}

impl LinkTable {
    pub(crate) const EMPTY: Self = Self { peers: BTreeSet::new(), by_address: BTreeMap::new() };
}

#[derive(Debug, Default)]
struct Link {
    is_broken: bool,
    /// How often it has broken after it had worked.
    breaks: u64,
    /// The instance that relayed the last connection.
    relay: Option<String>,
    probed_at: Option<Duration>,
    worked_at: Option<Duration>,
}

/// An instance to which this one cannot connect directly.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct BrokenLink {
    pub(crate) to: String,
    pub(crate) relay: Option<String>,
}

/// The links of one process.
#[derive(Clone, Copy)]
pub struct Links<N>(pub N);

impl<N: Network> Links<N> {
    fn with_link<T>(&self, address: &str, work: impl FnOnce(&mut Link) -> T) -> T {
        work(self.0.table().by_address.entry(address.to_owned()).or_default())
    }

    pub(crate) fn record_success(&self, address: &str) {
        let now = self.0.now();
        self.with_link(address, |link| (link.is_broken, link.relay, link.worked_at) = (false, None, Some(now)));
    }

    pub(crate) fn broken(&self) -> Vec<BrokenLink> {
        let table = self.0.table();
        let broken = table.by_address.iter().filter(|(to, link)| link.is_broken && table.peers.contains(*to));
        broken.map(|(to, link)| BrokenLink { to: to.clone(), relay: link.relay.clone() }).collect()
    }

    /// Sets the addresses of the cluster's other instances, and probes the broken links to them. Call it periodically.
    pub fn refresh(&self, peers: BTreeSet<String>) {
        self.0.table().peers = peers;
        self.broken().iter().for_each(|link| self.probe(&link.to));
    }

    async fn connect_directly(&self, address: &str, rounds: usize) -> io::Result<N::Connection> {
        let mut attempts: Vec<N::Dial> = Vec::new();
        for _ in 0..rounds {
            attempts.push(self.0.dial(address));
            let connected = tokio::select! {
                biased;
                connected = first_of(&mut attempts) => connected,
                () = self.0.sleep(ROUND) => continue,
            };
            // A refusal also shows that the link works.
            if !connected.as_ref().is_err_and(is_link_failure) {
                self.record_success(address);
            }
            return connected;
        }
        Err(ErrorKind::TimedOut.into())
    }

    /// Starts a test of the link to `address`, unless one has just started.
    fn probe(&self, address: &str) {
        let now = self.0.now();
        let is_due = self.with_link(address, |link| {
            let is_due = link.probed_at.is_none_or(|at| now >= at + PROBE_INTERVAL);
            if is_due {
                link.probed_at = Some(now);
            }
            is_due
        });
        if is_due {
            self.0.spawn_test(address.to_owned());
        }
    }

    /// Tries to connect, and marks the link as broken if neither this attempt nor another one succeeds meanwhile.
    pub async fn test(self, address: String) {
        let started = self.0.now();
        if self.connect_directly(&address, PROBE_ROUNDS).await.is_err_and(|error| is_link_failure(&error)) {
            self.with_link(&address, |link| {
                if link.worked_at.is_none_or(|worked| worked < started) {
                    link.breaks += u64::from(!link.is_broken && link.worked_at.is_some());
                    link.is_broken = true;
                }
            });
        }
    }

    /// Opens the second half of a relayed connection. Only the cluster's instances are relayed to.
    pub async fn connect_onward(&self, target: &str) -> Option<N::Connection> {
        let is_peer = self.0.table().peers.contains(target);
        if is_peer { self.connect_directly(target, PROBE_ROUNDS).await.ok() } else { None }
    }

    /// Connects to an instance, and returns the address of the instance that relays the connection, if any. `through`
    /// starts an attempt through one relay, and returns its address with the connection.
    pub async fn connect<F: Future<Output = Option<(String, N::Connection)>> + Unpin>(
        &self,
        address: &str,
        through: Option<impl Fn(String) -> F>,
    ) -> io::Result<(N::Connection, Option<String>)> {
        let relays = if through.is_some() { self.relays_to(address) } else { Vec::new() };
        let mut direct = pin!(self.connect_directly(address, CONNECT_ROUNDS));
        let Some(through) = through.filter(|_| !relays.is_empty()) else { return Ok((direct.await?, None)) };
        let head_start = if self.with_link(address, |link| link.relay.is_some()) { 0 } else { DIRECT_ROUNDS };
        let (mut untried, mut attempts) = (relays.into_iter(), Vec::<F>::new());
        let mut failure = None;
        for round in 0..CONNECT_ROUNDS {
            if round >= head_start || failure.is_some() {
                // The attempt below ends as soon as a relay succeeds, too early to show that the link is broken.
                self.probe(address);
                if let Some(relay) = untried.next() {
                    attempts.push(through(relay));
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
                (relay, connection) = first_success(&mut attempts) => {
                    self.with_link(address, |link| link.relay = Some(relay.clone()));
                    return Ok((connection, Some(relay)));
                }
                () = self.0.sleep(ROUND) => {}
            }
        }
        Err(failure.unwrap_or_else(|| ErrorKind::TimedOut.into()))
    }

    /// Returns the instances that may relay to `address`, the most promising first.
    fn relays_to(&self, address: &str) -> Vec<String> {
        let table = self.0.table();
        if !table.peers.contains(address) {
            return Vec::new();
        }
        let last = table.by_address.get(address).and_then(|link| link.relay.as_ref());
        let is_broken = |peer: &String| table.by_address.get(peer).is_some_and(|link| link.is_broken);
        let mut relays: Vec<&String> = table.peers.iter().filter(|peer| *peer != address).collect();
        relays.sort_by_cached_key(|peer| (Some(*peer) != last, is_broken(peer), self.0.random()));
        relays.into_iter().take(CONNECT_ROUNDS).cloned().collect()
    }

    /// Returns the link of a connection to `address` that is open now.
    pub fn hop(&self, address: &str) -> Hop<N> {
        Hop { links: self.clone(), address: address.to_owned(), breaks: self.with_link(address, |link| link.breaks) }
    }
}

fn is_link_failure(error: &io::Error) -> bool {
    matches!(error.kind(), ErrorKind::TimedOut | ErrorKind::HostUnreachable | ErrorKind::NetworkUnreachable)
}

/// Removes the first attempt that completes, and returns its result.
async fn first_of<F: Future + Unpin>(attempts: &mut Vec<F>) -> F::Output {
    poll_fn(|context| {
        for at in 0..attempts.len() {
            if let Poll::Ready(done) = Pin::new(&mut attempts[at]).poll(context) {
                attempts.remove(at);
                return Poll::Ready(done);
            }
        }
        Poll::Pending
    })
    .await
}

async fn first_success<T, F: Future<Output = Option<T>> + Unpin>(attempts: &mut Vec<F>) -> T {
    loop {
        if let Some(done) = first_of(attempts).await {
            return done;
        }
    }
}

/// The link that an open connection uses. TCP retransmits over a broken link for minutes, and `TCP_USER_TIMEOUT` would
/// also end a connection whose reader is only slow. A blocked operation therefore probes the link.
#[derive(Clone)]
pub struct Hop<N> {
    links: Links<N>,
    address: String,
    /// [`Link::breaks`] when the connection was opened.
    breaks: u64,
}

impl<N: Network> Hop<N> {
    /// Returns whether the link has broken since the connection was opened.
    pub(crate) fn has_broken(&self) -> bool {
        self.links.with_link(&self.address, |link| link.breaks > self.breaks)
    }

    /// Starts a probe, whose result [`Self::has_broken`] shows later.
    pub(crate) fn probe(&self) {
        self.links.probe(&self.address);
    }

    /// Completes when the link has broken. Short waits cause no probe.
    pub async fn until_broken(&self) {
        let started = self.links.0.now();
        loop {
            self.links.0.sleep(POLL_INTERVAL).await;
            if self.has_broken() {
                return;
            }
            if self.links.0.now() >= started + PROBE_INTERVAL {
                self.probe();
            }
        }
    }
}

impl<N> std::fmt::Display for Hop<N> {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "{} (link {})", self.address, self.breaks + 1)
    }
}
