//! The simulated network: listeners, the lookup of leaders, and open connections.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::rc::{Rc, Weak};

use cairn_base::seam::Rng;
use cairn_base::seam::sim::SimRng;
use cairn_cluster::{Hop, Watched};
use cairn_sim::chance::Chance;
use cairn_sql_session::PeerConnection;
use tokio::sync::mpsc;

use crate::machine::{Host, Machine, Route};
use crate::pipe::{Delay, HoldUp, Link, NextHoldUp, Pipe, pipe};
use crate::time::{MICRO, MILLI, SECOND, Sleep, Time};
use crate::world::COORDINATOR;

/// How long a new connection waits for an election, as in the server.
const LEADER_WAIT: u64 = 10 * SECOND;
/// Interval at which it looks for the leader meanwhile.
const LOOKUP_INTERVAL: u64 = 50 * MILLI;
/// The latency between two cores of one process.
const BETWEEN_CORES: Delay = Delay { least: 0, most: 100 * MICRO, late: 10 };

/// The members of a replica set that accept sessions. There are several if a leader has not noticed its replacement.
#[derive(Default)]
struct Listeners {
    is_replicated: bool,
    all: Vec<Listener>,
    slow_requests: NextHoldUp,
}

#[derive(Clone)]
struct Listener {
    host: Rc<Host>,
    arrivals: mpsc::UnboundedSender<Pipe>,
}

/// The incoming connections of a process.
pub type Arrivals = mpsc::UnboundedReceiver<Pipe>;

/// The network shared by all clients and replica sets.
pub struct Net {
    pub(crate) time: Time,
    delay: Delay,
    /// Whether blocked connections probe their links.
    monitors_links: bool,
    /// The machines of the cluster, by name.
    hosts: RefCell<BTreeMap<String, Rc<Host>>>,
    rng: RefCell<SimRng>,
    /// The listeners, by replica set name.
    listeners: RefCell<BTreeMap<String, Listeners>>,
    links: RefCell<Vec<Weak<Link>>>,
    hold_up: NextHoldUp,
}

impl Net {
    /// Creates a network without listeners.
    pub fn new(time: Time, delay: Delay, monitors_links: bool, rng: SimRng) -> Rc<Self> {
        let (hosts, listeners, links, hold_up) = Default::default();
        Rc::new(Self { time, delay, monitors_links, hosts, rng: RefCell::new(rng), listeners, links, hold_up })
    }

    /// Records that a machine's process starts.
    pub(crate) fn add_running(&self, host: &Rc<Host>) {
        host.is_running.set(true);
        self.hosts.borrow_mut().insert(host.name.clone(), host.clone());
    }

    /// Records that a machine has left the cluster.
    pub(crate) fn forget(&self, host: &Host) {
        self.hosts.borrow_mut().remove(&host.name);
    }

    pub(crate) fn host(&self, name: &str) -> Option<Rc<Host>> {
        self.hosts.borrow().get(name).cloned()
    }

    pub(crate) fn hosts(&self) -> Vec<Rc<Host>> {
        self.hosts.borrow().values().cloned().collect()
    }

    pub(crate) fn random(&self) -> u64 {
        self.rng.borrow_mut().next_u64()
    }

    /// Waits for as long as one message takes.
    pub(crate) fn delay(&self) -> Sleep {
        self.time.sleep(self.delay.draw(&mut self.rng.borrow_mut()))
    }

    /// Sets whether connections to a replica set wait for an election if it has no leader.
    pub fn set_replicated(&self, name: &str, is_replicated: bool) {
        self.listeners.borrow_mut().entry(name.to_owned()).or_default().is_replicated = is_replicated;
    }

    fn is_replicated(&self, name: &str) -> bool {
        self.listeners.borrow().get(name).is_some_and(|set| set.is_replicated)
    }

    /// Registers a listener.
    pub fn listen(&self, name: &str, host: &Rc<Host>) -> Arrivals {
        let (arrivals, receiver) = mpsc::unbounded_channel();
        let listener = Listener { host: host.clone(), arrivals };
        self.listeners.borrow_mut().entry(name.to_owned()).or_default().all.push(listener);
        receiver
    }

    /// Removes the listeners at an address.
    pub fn close(&self, name: &str) {
        self.listeners.borrow_mut().remove(name);
    }

    /// Removes the listeners of a machine whose process has ended, and breaks the connections that it has relayed.
    pub fn stop_listening(&self, host: &Rc<Host>) {
        host.is_running.set(false);
        let is_relayed = |route: &Route| route.relay.as_ref().is_some_and(|relay| Rc::ptr_eq(relay, host));
        self.open_links().iter().filter(|link| link.route.as_ref().is_some_and(is_relayed)).for_each(|link| link.cut());
        for set in self.listeners.borrow_mut().values_mut() {
            set.all.retain(|listener| !Rc::ptr_eq(&listener.host, host));
        }
    }

    /// Removes the listeners that a member has only while it leads.
    pub fn stop_leading(&self, host: &Rc<Host>) {
        for set in self.listeners.borrow_mut().values_mut().filter(|set| set.is_replicated) {
            set.all.retain(|listener| !Rc::ptr_eq(&listener.host, host));
        }
    }

    /// Returns the addresses with this ending that have a listener.
    pub fn addresses(&self, ending: &str) -> Vec<String> {
        let listeners = self.listeners.borrow();
        let open = listeners.iter().filter(|(name, set)| name.ends_with(ending) && !set.all.is_empty());
        open.map(|(name, _)| name.clone()).collect()
    }

    /// Returns the listeners of a replica set that would answer a handshake now.
    fn responsive(&self, from: Option<&Rc<Host>>, name: &str) -> Vec<Listener> {
        let listeners = self.listeners.borrow();
        let all = listeners.get(name).into_iter().flat_map(|set| &set.all);
        all.filter(|listener| self.responds(from, &listener.host)).cloned().collect()
    }

    /// Returns whether a machine would answer another one or a client now, directly or through a relay.
    pub(crate) fn responds(&self, from: Option<&Rc<Host>>, to: &Host) -> bool {
        let now = self.time.now();
        let is_up = |host: &Host| host.is_running.get() && !host.is_paused.get() && host.offline_until.get() <= now;
        let relays = |from: &Host, relay: &Host| is_up(relay) && from.has_link(relay, now) && relay.has_link(to, now);
        let has_route =
            |from: &Host| from.has_link(to, now) || self.hosts.borrow().values().any(|relay| relays(from, relay));
        is_up(to) && from.is_none_or(|from| is_up(from) && has_route(from))
    }

    async fn find_leader(&self, from: Option<&Rc<Host>>, name: &str) -> Result<Listener, String> {
        let deadline = self.time.now() + LEADER_WAIT;
        loop {
            let mut found = self.responsive(from, name);
            if !found.is_empty() {
                return Ok(found.swap_remove(self.rng.borrow_mut().place(found.len())));
            }
            if !self.is_replicated(name) || self.time.now() >= deadline {
                return Err(format!("no listener at {name}"));
            }
            self.time.sleep(LOOKUP_INTERVAL).await;
        }
    }

    /// Connects to a member that acts as the leader of the named replica set. `from` is `None` for a client. With
    /// `patience`, a blocked read checks at that interval whether the leader has been replaced, and then fails.
    pub async fn connect(
        self: &Rc<Self>,
        from: Option<&Machine>,
        name: &str,
        patience: Option<u64>,
    ) -> Result<Box<dyn PeerConnection>, String> {
        let (own, host) = self.dial(from, name).await?;
        let hop = from.filter(|_| patience.is_some()).and_then(|machine| self.hop(machine, &own));
        let patience = patience.filter(|_| self.is_replicated(name));
        if patience.is_none() && hop.is_none() {
            return Ok(Box::new(own));
        }
        let watched = Rc::new((self.clone(), from.map(|machine| machine.host.clone()), name.to_owned(), host, hop));
        Ok(Box::new(Watched::new(own, move || {
            let watched = watched.clone();
            Box::pin(async move {
                let (net, from, name, host, hop) = &*watched;
                let broken = async { hop.as_ref().expect("the branch is enabled").until_broken().await };
                tokio::select! {
                    biased;
                    () = net.until_replaced(from.as_ref(), name, host, patience.unwrap_or(0)), if patience.is_some() => {}
                    () = broken, if hop.is_some() => {}
                }
            })
        })))
    }

    /// Returns the link that a new connection uses, if the run monitors links.
    pub(crate) fn hop(&self, from: &Machine, pipe: &Pipe) -> Option<Hop<Machine>> {
        let route = pipe.link().route.as_ref().filter(|_| self.monitors_links)?;
        Some(from.links().hop(&route.first_hop().name))
    }

    /// Connects to a replica set, or to another service, whose address has a space. Also returns the machine.
    pub async fn dial(&self, from: Option<&Machine>, name: &str) -> Result<(Pipe, Rc<Host>), String> {
        self.delay().await;
        let Listener { host, arrivals } = self.find_leader(from.map(|machine| &machine.host), name).await?;
        let route = match from.filter(|_| self.monitors_links) {
            Some(machine) => Some(machine.route_to(&host).await.map_err(|error| format!("{name}: {error}"))?),
            None => None,
        };
        let rng = self.rng.borrow_mut().split();
        let hold_up =
            if name == COORDINATOR || name.contains(' ') { NextHoldUp::default() } else { self.hold_up.clone() };
        let hosts = from.map(|machine| &machine.host).into_iter().chain([&host]).cloned().collect();
        let (mut own, other) = pipe(&self.time, self.delay, rng, hold_up, hosts, route);
        // The listener may have closed while the route was found.
        let listeners = self.listeners.borrow();
        let set = listeners.get(name).filter(|set| set.all.iter().any(|open| open.arrivals.same_channel(&arrivals)));
        own.slow_requests = set.ok_or_else(|| format!("no listener at {name}"))?.slow_requests.clone();
        arrivals.send(other).map_err(|_| format!("no listener at {name}"))?;
        self.links.borrow_mut().push(Rc::downgrade(own.link()));
        Ok((own, host))
    }

    fn open_links(&self) -> Vec<Rc<Link>> {
        self.links.borrow().iter().filter_map(Weak::upgrade).collect()
    }

    /// Does what TCP keepalives do to the connections whose links are broken.
    pub(crate) fn end_idle_connections_without_link(&self) {
        let is_broken = |link: &&Rc<Link>| link.route.as_ref().is_some_and(|route| route.is_broken(self.time.now()));
        self.open_links().iter().filter(is_broken).for_each(|link| link.time_out());
    }

    /// Completes when another member responds as the leader, and `old` does not.
    async fn until_replaced(&self, from: Option<&Rc<Host>>, name: &str, old: &Rc<Host>, interval: u64) {
        loop {
            self.time.sleep(interval).await;
            let found = self.responsive(from, name);
            if !found.is_empty() && !found.iter().any(|listener| Rc::ptr_eq(&listener.host, old)) {
                return;
            }
        }
    }

    /// Connects to a shard of the caller's own process. No network fault affects such a connection.
    pub fn connect_in_process(&self, name: &str) -> Result<Box<dyn PeerConnection>, String> {
        let rng = self.rng.borrow_mut().split();
        let (own, other) = pipe(&self.time, BETWEEN_CORES, rng, NextHoldUp::default(), Vec::new(), None);
        let sent = self.responsive(None, name).pop().and_then(|listener| listener.arrivals.send(other).ok());
        sent.ok_or("the shard has stopped")?;
        Ok(Box::new(own))
    }

    /// Sets or clears the next request from the coordinator to a participant that is delayed.
    pub fn hold_up(&self, next: Option<HoldUp>) {
        self.hold_up.set(next);
    }

    /// Sets or clears a delay for all matching requests to a replica set. Their connections stay open.
    pub fn delay_requests(&self, name: &str, delay: Option<HoldUp>) {
        self.listeners.borrow()[name].slow_requests.set(delay);
    }

    /// Breaks a random connection.
    pub fn cut_one(&self) {
        let mut links = self.links.borrow_mut();
        links.retain(|link| link.strong_count() > 0);
        if links.is_empty() {
            return;
        }
        let place = self.rng.borrow_mut().place(links.len());
        let link = links.swap_remove(place).upgrade();
        drop(links);
        if let Some(link) = link {
            link.cut();
        }
    }
}
