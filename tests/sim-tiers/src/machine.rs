//! A simulated machine with its faults, and the network and clocks that the production code sees on it.

use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;
use std::io;
use std::rc::Rc;
use std::sync::atomic::{AtomicI64, Ordering::Relaxed};
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use cairn_base::seam::Clock;
use cairn_base::seam::sim::SimClock;
use cairn_cluster::{ClockGuard, Clocks, LinkTable, Links, Network};
use cairn_sql_session::LocalFuture;

use crate::net::Net;
use crate::time::{MICRO, SECOND, Sleep};

/// A machine, and the faults that currently affect it.
#[derive(Debug, Default)]
pub struct Host {
    /// Its name in the trace, which is also its address.
    pub name: String,
    /// Whether its process exists.
    pub is_running: Cell<bool>,
    /// Whether its process is suspended.
    pub is_paused: Cell<bool>,
    /// Whether its Raft packets are lost. Clients and other replica sets still reach it.
    pub is_partitioned: Cell<bool>,
    /// It has no network at all before this time. Its connections stay open.
    pub offline_until: Cell<u64>,
    /// The machines that get none of its packets, each with the time of the repair.
    pub broken_links: RefCell<BTreeMap<String, u64>>,
    /// The messages that it has sent to other instances, apart from Raft packets.
    pub messages: Cell<u64>,
    /// The microseconds by which its system clock is usually fast.
    pub clock_skew: Cell<i64>,
    /// The microseconds by which its system clock has jumped.
    pub clock_jump: Cell<i64>,
}

impl Host {
    /// Returns the time until which its packets to `other` are lost.
    pub fn drops_until(&self, other: &Self) -> u64 {
        self.broken_links.borrow().get(&other.name).copied().unwrap_or(0)
    }

    /// Returns whether packets pass in both directions.
    pub fn has_link(&self, other: &Self, now: u64) -> bool {
        self.drops_until(other).max(other.drops_until(self)) <= now
    }

    fn system_clock_lead(&self) -> i64 {
        self.clock_skew.get() + self.clock_jump.get()
    }
}

/// The two ends of a connection, and the machine that relays it.
#[derive(Clone, Debug)]
pub struct Route {
    /// The machine that has opened it.
    pub from: Rc<Host>,
    /// `None` for a direct connection.
    pub relay: Option<Rc<Host>>,
    /// The machine that has accepted it.
    pub to: Rc<Host>,
}

impl Route {
    /// Returns the time until which packets are lost, in the direction in which it was opened or in the other.
    pub fn drops_until(&self, is_forward: bool) -> u64 {
        let (from, to) = if is_forward { (&self.from, &self.to) } else { (&self.to, &self.from) };
        match &self.relay {
            Some(relay) => from.drops_until(relay).max(relay.drops_until(to)),
            None => from.drops_until(to),
        }
    }

    /// Returns whether packets are lost in either direction.
    pub fn is_broken(&self, now: u64) -> bool {
        self.drops_until(true).max(self.drops_until(false)) > now
    }

    /// Returns the machine that receives the opener's packets.
    pub fn first_hop(&self) -> &Host {
        self.relay.as_ref().unwrap_or(&self.to)
    }
}

/// One process's view of its machine.
#[derive(Clone)]
pub struct Machine {
    net: Rc<Net>,
    /// The machine itself.
    pub host: Rc<Host>,
    table: Rc<Mutex<LinkTable>>,
    /// The time that the process uses.
    pub clock: Rc<SteadyClock>,
}

/// A wall clock that starts at the system clock, and does not follow its steps.
#[derive(Debug)]
pub struct SteadyClock {
    time: SimClock,
    /// In microseconds, over the true time.
    lead: AtomicI64,
}

impl Clock for SteadyClock {
    fn wall_micros(&self) -> u64 {
        self.time.wall_micros().saturating_add_signed(self.lead.load(Relaxed))
    }

    fn monotonic_nanos(&self) -> u64 {
        self.time.monotonic_nanos()
    }
}

impl Machine {
    /// Starts a process on a machine whose clock is `skew` nanoseconds fast.
    pub fn boot(net: &Rc<Net>, host: &Rc<Host>, skew: u64) -> Self {
        host.clock_skew.set((skew / MICRO) as i64);
        net.add_running(host);
        let clock = Rc::new(SteadyClock { time: net.time.clock(), lead: AtomicI64::new(host.system_clock_lead()) });
        Self { net: net.clone(), host: host.clone(), table: Rc::default(), clock }
    }

    /// Returns the process's link monitor.
    pub fn links(&self) -> Links<Self> {
        Links(self.clone())
    }

    /// Finds a route to another machine, as the server does for a connection.
    pub async fn route_to(&self, to: &Rc<Host>) -> io::Result<Route> {
        let through = |relay: String| -> LocalFuture<Option<(String, ())>> {
            let (own, target) = (self.clone(), to.name.clone());
            Box::pin(async move {
                own.links().connect(&relay, None::<fn(String) -> LocalFuture<Option<(String, ())>>>).await.ok()?;
                own.net.delay().await;
                // The relay's own view of its links does not decide whether it can connect.
                let host = own.net.host(&relay).filter(|host| host.is_running.get() && !host.is_paused.get())?;
                Self { host, ..own }.dial(&target).await.ok()?;
                Some((relay, ()))
            })
        };
        let ((), relay) = self.links().connect(&to.name, Some(through)).await?;
        Ok(Route { from: self.host.clone(), relay: relay.and_then(|name| self.net.host(&name)), to: to.clone() })
    }

    /// Watches the links and the clock, as the server does every second.
    pub async fn watch(self) {
        let mut guard = ClockGuard::default();
        loop {
            self.links().refresh(self.other_hosts().iter().map(|host| host.name.clone()).collect());
            guard.check(&self).await;
            self.net.time.sleep(SECOND).await;
        }
    }

    fn other_hosts(&self) -> Vec<Rc<Host>> {
        self.net.hosts().into_iter().filter(|host| !Rc::ptr_eq(host, &self.host)).collect()
    }
}

impl Network for Machine {
    type Connection = ();
    type Dial = LocalFuture<io::Result<()>>;
    type Sleep = Sleep;

    fn table(&self) -> MutexGuard<'_, LinkTable> {
        self.table.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn now(&self) -> Duration {
        Duration::from_nanos(self.net.time.now())
    }

    fn sleep(&self, time: Duration) -> Sleep {
        self.net.time.sleep(time.as_nanos() as u64)
    }

    fn random(&self) -> u64 {
        self.net.random()
    }

    fn dial(&self, address: &str) -> Self::Dial {
        let (now, other) = (self.net.time.now(), self.net.host(address));
        let is_online = |host: &Host| host.offline_until.get() <= now;
        match other.filter(|other| is_online(other) && is_online(&self.host) && self.host.has_link(other, now)) {
            Some(other) if other.is_running.get() => Box::pin(std::future::ready(Ok(()))),
            Some(_) => Box::pin(std::future::ready(Err(io::Error::from(io::ErrorKind::ConnectionRefused)))),
            None => Box::pin(std::future::pending()),
        }
    }

    fn spawn_test(&self, address: String) {
        tokio::task::spawn_local(self.links().test(address));
    }
}

impl Clocks for Machine {
    fn system_lead(&self) -> i64 {
        self.host.system_clock_lead() - self.clock.lead.load(Relaxed)
    }

    fn shift(&self, micros: i64) {
        self.clock.lead.fetch_add(micros, Relaxed);
    }

    async fn others(&self, witnesses: usize) -> Vec<i64> {
        self.net.delay().await;
        let mut hosts = self.other_hosts();
        hosts.sort_by_cached_key(|_| self.net.random());
        let answers = hosts.iter().take(witnesses).filter(|host| self.net.responds(Some(&self.host), host));
        answers.map(|host| host.system_clock_lead() - self.clock.lead.load(Relaxed)).collect()
    }
}
