//! The simulated network: machines, listeners, the lookup of leaders, and open connections.

use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;
use std::rc::{Rc, Weak};

use cairn_base::seam::sim::SimRng;
use cairn_cluster::Watched;
use cairn_sim::chance::Chance;
use cairn_sql_session::PeerConnection;
use tokio::sync::mpsc;

use crate::pipe::{Delay, HoldUp, Link, NextHoldUp, Pipe, pipe};
use crate::time::{MICRO, MILLI, SECOND, Time};
use crate::world::COORDINATOR;

/// How long a new connection waits for an election, as in the server.
const LEADER_WAIT: u64 = 10 * SECOND;
/// Interval at which it looks for the leader meanwhile.
const LOOKUP_INTERVAL: u64 = 50 * MILLI;
/// The latency between two cores of one process.
const BETWEEN_CORES: Delay = Delay { least: 0, most: 100 * MICRO, late: 10 };

/// A machine, and the faults that currently affect it.
#[derive(Debug, Default)]
pub struct Host {
    /// Its name in the trace.
    pub name: String,
    /// Whether its process is suspended.
    pub is_paused: Cell<bool>,
    /// Whether its Raft packets are lost. Clients and other replica sets still reach it.
    pub is_partitioned: Cell<bool>,
    /// It has no network at all before this time. Its connections stay open.
    pub offline_until: Cell<u64>,
    /// The messages that it has sent to other instances, apart from Raft packets.
    pub messages: Cell<u64>,
}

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
    time: Time,
    delay: Delay,
    rng: RefCell<SimRng>,
    /// The listeners, by replica set name.
    listeners: RefCell<BTreeMap<String, Listeners>>,
    links: RefCell<Vec<Weak<Link>>>,
    hold_up: NextHoldUp,
}

impl Net {
    /// Creates a network without listeners.
    pub fn new(time: Time, delay: Delay, rng: SimRng) -> Rc<Self> {
        let (listeners, links, hold_up) = Default::default();
        Rc::new(Self { time, delay, rng: RefCell::new(rng), listeners, links, hold_up })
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

    /// Removes the listeners of a machine.
    pub fn stop_listening(&self, host: &Rc<Host>) {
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
        let responds = |host: &Rc<Host>| !host.is_paused.get() && host.offline_until.get() <= self.time.now();
        let listeners = self.listeners.borrow();
        let all = listeners.get(name).into_iter().flat_map(|set| &set.all);
        all.filter(|listener| responds(&listener.host) && from.is_none_or(responds)).cloned().collect()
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
        from: Option<&Rc<Host>>,
        name: &str,
        patience: Option<u64>,
    ) -> Result<Box<dyn PeerConnection>, String> {
        let (own, host) = self.dial(from, name).await?;
        let Some(patience) = patience.filter(|_| self.is_replicated(name)) else { return Ok(Box::new(own)) };
        let watched = Rc::new((self.clone(), from.cloned(), name.to_owned(), host));
        Ok(Box::new(Watched::new(own, move || {
            let watched = watched.clone();
            Box::pin(async move {
                let (net, from, name, host) = &*watched;
                net.until_replaced(from.as_ref(), name, host, patience).await;
            })
        })))
    }

    /// Connects to a replica set, or to another service, whose address has a space. Also returns the machine.
    pub async fn dial(&self, from: Option<&Rc<Host>>, name: &str) -> Result<(Pipe, Rc<Host>), String> {
        let delay = self.delay.draw(&mut self.rng.borrow_mut());
        self.time.sleep(delay).await;
        let Listener { host, arrivals } = self.find_leader(from, name).await?;
        let rng = self.rng.borrow_mut().split();
        let hold_up =
            if name == COORDINATOR || name.contains(' ') { NextHoldUp::default() } else { self.hold_up.clone() };
        let hosts = from.into_iter().chain([&host]).cloned().collect();
        let (mut own, other) = pipe(&self.time, self.delay, rng, hold_up, hosts);
        own.slow_requests = self.listeners.borrow()[name].slow_requests.clone();
        arrivals.send(other).map_err(|_| format!("no listener at {name}"))?;
        self.links.borrow_mut().push(Rc::downgrade(own.link()));
        Ok((own, host))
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
        let (own, other) = pipe(&self.time, BETWEEN_CORES, rng, NextHoldUp::default(), Vec::new());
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
