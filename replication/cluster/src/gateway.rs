//! Forwarding of clients from a tier's replica set to the primary replica set, over reverse connections.
//!
//! ```text
//!   coordinator (primary leader)             leader of the tier's replica set
//!        ---- Gateway request ------------>  parks the connection until a client arrives
//!        <--- policies of that client -----
//!        ---- confirmation --------------->  relays the client's bytes over the connection
//! ```
//!
//! The tier needs no address of the primary replica set, and always reaches its current leader. While no coordinator is
//! connected, the stored tables show that clients belong to another database, and the clients wait.

use std::cell::RefCell;
use std::collections::{BTreeMap, BTreeSet};
use std::rc::{Rc, Weak};
use std::time::Duration;

use cairn_sql_session::{AccessPolicy, Core};
use cairn_sql_wire::{ClientAddress, Stream, TcpTransport};
use tokio::time::{Instant, timeout};

use crate::connector::Connector;
use crate::endpoint::Endpoint;
use crate::forwarded::Forwarders;
use crate::frames::{self, HANDSHAKE_BYTES_MAX, Kind};
use crate::handshake::{Answer, Incoming, Request};
use crate::remote::RemoteSets;

/// Interval at which the coordinator replaces its parked connection, which may have died silently.
const RENEW_INTERVAL: Duration = Duration::from_secs(10);
/// Time limit for the coordinator to confirm a parked connection.
const CONFIRM_TIMEOUT: Duration = Duration::from_secs(1);
/// Pause before the next attempt to reach a replica set.
const RETRY: Duration = Duration::from_secs(1);

/// The connections that coordinators have parked on this instance.
#[derive(Default)]
pub(crate) struct Gateways {
    waiting: RefCell<Vec<Waiting>>,
    /// The coordinator that connected last, by database.
    servers: RefCell<BTreeMap<String, Server>>,
}

struct Server {
    address: String,
    /// Since this time no other coordinator has connected for the database.
    since: Instant,
    last: Instant,
}

struct Waiting {
    since: Instant,
    database: String,
    incoming: Incoming,
}

impl Gateways {
    pub(crate) fn add(&self, database: String, incoming: Incoming) {
        let (mut servers, address, now) = (self.servers.borrow_mut(), incoming.hello.address.clone(), Instant::now());
        let since = servers.get(&database).filter(|known| known.address == address).map_or(now, |known| known.since);
        servers.insert(database.clone(), Server { address, since, last: now });
        let mut waiting = self.waiting.borrow_mut();
        waiting.retain(|other| other.since.elapsed() < 2 * RENEW_INTERVAL);
        waiting.push(Waiting { since: Instant::now(), database, incoming });
    }

    pub(crate) fn clear(&self) {
        self.waiting.borrow_mut().clear();
    }

    /// Returns the database to which clients are forwarded. Returns `None` if this replica set stores tables for no
    /// database or for several, and so serves its clients itself.
    pub(crate) fn owner(&self, core: &Core) -> Option<String> {
        let mut owners: BTreeSet<String> = core.owning_cluster_ids();
        if owners.is_empty() {
            owners.extend(self.waiting.borrow().iter().map(|waiting| waiting.database.clone()));
        }
        if owners.len() == 1 { owners.pop_first() } else { None }
    }

    /// Returns the address of a database's coordinator, if it has connected recently and reported one.
    pub(crate) fn address_of(&self, database: &str) -> Option<String> {
        let servers = self.servers.borrow();
        let server = servers.get(database).filter(|server| server.last.elapsed() < 2 * RENEW_INTERVAL)?;
        Some(server.address.clone()).filter(|address| !address.is_empty())
    }

    /// Returns the addresses of the coordinators that connected last, whether or not they still run.
    pub(crate) fn addresses(&self) -> Vec<String> {
        let servers = self.servers.borrow();
        servers.values().map(|server| server.address.clone()).filter(|address| !address.is_empty()).collect()
    }

    /// Completes when a coordinator other than `address` has served the database for two renewal intervals. A machine
    /// that loses power closes no connection, so a relay must end by this test.
    pub(crate) async fn until_replaced(&self, database: &str, address: &str) {
        let is_another = |server: &Server| server.address != address && server.since.elapsed() > 2 * RENEW_INTERVAL;
        while !self.servers.borrow().get(database).is_some_and(is_another) {
            tokio::time::sleep(RETRY).await;
        }
    }

    /// Takes a parked connection to the database's coordinator, and sends it the policies that the client must satisfy.
    pub(crate) async fn next(
        &self,
        database: &str,
        policies: &[AccessPolicy],
        client: ClientAddress,
    ) -> Option<Incoming> {
        loop {
            let newest = {
                let mut waiting = self.waiting.borrow_mut();
                let at = waiting.iter().rposition(|waiting| waiting.database == database)?;
                waiting.remove(at)
            };
            let Waiting { mut incoming, .. } = newest;
            // An older coordinator cannot read the newer answers.
            let reads_client = incoming.hello.release.version().has(cairn_sql_session::Feature::CLIENT_ADDRESSES);
            let answer = match (reads_client, incoming.hello.access.is_some()) {
                (true, _) => Answer::Client(policies.to_vec(), client),
                (false, true) => Answer::Policies(policies.to_vec()),
                (false, false) => Answer::Welcome,
            };
            incoming.answer(answer).await;
            if let Ok(Ok(_)) =
                timeout(CONFIRM_TIMEOUT, frames::read_up_to(&mut incoming.stream, HANDSHAKE_BYTES_MAX)).await
            {
                return Some(incoming);
            }
        }
    }
}

/// Serves the clients that connect to the replica sets of this database's tiers, for as long as `core` leads.
pub fn serve_tier_clients(tiers: &Rc<RemoteSets>, core: &Rc<Core>, endpoint: &Rc<Endpoint>) {
    if tiers.connector().is_none() {
        return;
    }
    let (tiers, core, endpoint) = (tiers.clone(), Rc::downgrade(core), endpoint.clone());
    tokio::task::spawn_local(async move {
        let mut served = BTreeSet::new();
        while let Some(core) = active_core(&core) {
            for cluster in tiers.addresses(&core).into_keys() {
                if served.insert(cluster.clone()) {
                    if let Some(access) = endpoint.access().cloned() {
                        let shared =
                            crate::access_sync::share(cluster.clone(), tiers.clone(), Rc::downgrade(&core), access);
                        tokio::task::spawn_local(shared);
                    }
                    tokio::task::spawn_local(serve_one(cluster, tiers.clone(), Rc::downgrade(&core), endpoint.clone()));
                }
            }
            drop(core);
            tokio::time::sleep(RETRY).await;
        }
    });
}

/// Returns the core unless it has ended or lost the leadership.
pub(crate) fn active_core(core: &Weak<Core>) -> Option<Rc<Core>> {
    core.upgrade().filter(|core| !core.has_failed())
}

async fn serve_one(cluster: String, tiers: Rc<RemoteSets>, core: Weak<Core>, endpoint: Rc<Endpoint>) {
    let forwarders = Forwarders::default();
    for turn in 0.. {
        let Some(serving) = active_core(&core) else { return };
        let addresses = tiers.addresses(&serving).remove(&cluster).unwrap_or_default();
        let (Some(address), Some(connector)) = (addresses.get(turn % addresses.len().max(1)), tiers.connector()) else {
            // The replica set was removed, and may be created again under the same name.
            drop(serving);
            tokio::time::sleep(RETRY).await;
            continue;
        };
        let database = serving.cluster_id().await;
        drop(serving);
        let forwarded = match database {
            Ok(database) => timeout(RENEW_INTERVAL, connector.client_from(address, &database)).await.map_err(drop),
            Err(_) => Ok(None),
        };
        match forwarded {
            Ok(Some((leader, line, address, policies))) if active_core(&core).is_some() => {
                let connector = connector.clone();
                let client = forwarders.register(leader.clone(), async move || connector.responds(&leader).await);
                endpoint.serve_forwarded(Stream::Tcp(line), address, Some(client), &policies);
            }
            Ok(_) => tokio::time::sleep(RETRY).await,
            // No client arrived within the renewal interval.
            Err(()) => {}
        }
    }
}

impl Connector {
    /// Waits for the next client of the replica set at `address`. Returns the address of the leader that forwards it,
    /// the connection, the client's address and the policies that it must satisfy. Returns `None` if the replica set
    /// cannot be reached.
    async fn client_from(
        &self,
        address: &str,
        database: &str,
    ) -> Option<(String, TcpTransport, ClientAddress, Vec<AccessPolicy>)> {
        let (leader, mut line, answer) =
            self.ask_leader(address, || Request::Gateway(database.to_owned())).await.ok()?;
        let (policies, client) = match answer {
            Answer::Client(policies, client) => (policies, Some(client)),
            Answer::Policies(policies) => (policies, None),
            Answer::Welcome => (Vec::new(), None),
            _ => return None,
        };
        frames::write(&mut line, Kind::Hello, &[]).await.ok()?;
        let client = ClientAddress::forwarded(client, &line);
        Some((leader, line, client, policies))
    }
}
