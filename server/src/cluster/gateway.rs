//! Clients of a cluster that keeps a tier for another database: that database serves them.
//!
//! ```text
//!   the database's server                       leader of the tier's cluster
//!        ---- I wait for clients ---------------->   keeps the connection until a client comes
//!        <--- welcome ----------------------------
//!        ---- here I am ------------------------->   passes on what the client says, on this connection
//! ```
//! So nobody has to be told where the database is, and whoever leads it now is the one that waits. When nobody does, the tables that are kept
//! for it say that its clients do not belong here: they wait, too.

use std::cell::RefCell;
use std::collections::{BTreeMap, BTreeSet};
use std::rc::{Rc, Weak};
use std::time::Duration;

use cairn_sql_session::{AccessPolicy, Core};
use cairn_sql_wire::{Line, Stream};
use tokio::time::{Instant, timeout};

use super::Branches;
use super::forwarded::Forwarders;
use super::frames::{self, GREETING_BYTES_MAX, Kind};
use super::greeting::{Answer, Guest, Wish};
use crate::listener::{self, Door};
use crate::tiers::Tiers;

/// After so long the database's server asks anew: a connection may have died without a word.
const WAIT: Duration = Duration::from_secs(10);
/// Longest time for it to say that it is still there.
const WORD: Duration = Duration::from_secs(1);
/// Pause before another try to reach a cluster.
const RETRY: Duration = Duration::from_secs(1);

/// Servers of databases that wait here for clients.
#[derive(Default)]
pub(super) struct Gateways {
    waiting: RefCell<Vec<Waiting>>,
    /// By database: who has asked last.
    servers: RefCell<BTreeMap<String, Server>>,
}

struct Server {
    address: String,
    /// Since then no other has asked.
    since: Instant,
    last: Instant,
}

struct Waiting {
    since: Instant,
    database: String,
    guest: Guest,
}

impl Gateways {
    pub(super) fn add(&self, database: String, guest: Guest) {
        let (mut servers, address, now) = (self.servers.borrow_mut(), guest.hello.address.clone(), Instant::now());
        let since = servers.get(&database).filter(|known| known.address == address).map_or(now, |known| known.since);
        servers.insert(database.clone(), Server { address, since, last: now });
        let mut waiting = self.waiting.borrow_mut();
        waiting.retain(|other| other.since.elapsed() < 2 * WAIT);
        waiting.push(Waiting { since: Instant::now(), database, guest });
    }

    pub(super) fn clear(&self) {
        self.waiting.borrow_mut().clear();
    }

    /// Whose clients come to this cluster? `None`: its own, because it keeps tables for nobody, or for several.
    pub(super) fn owner(&self, core: &Core) -> Option<String> {
        let mut owners: BTreeSet<String> = core.keeps_for();
        if owners.is_empty() {
            owners.extend(self.waiting.borrow().iter().map(|waiting| waiting.database.clone()));
        }
        if owners.len() == 1 { owners.pop_first() } else { None }
    }

    /// The address of a database's server, if that still asks for clients and has named one.
    pub(super) fn address_of(&self, database: &str) -> Option<String> {
        let servers = self.servers.borrow();
        let server = servers.get(database).filter(|server| server.last.elapsed() < 2 * WAIT)?;
        Some(server.address.clone()).filter(|address| !address.is_empty())
    }

    /// The addresses of the coordinators that last asked for clients, whether or not they still run.
    pub(super) fn addresses(&self) -> Vec<String> {
        let servers = self.servers.borrow();
        servers.values().map(|server| server.address.clone()).filter(|address| !address.is_empty()).collect()
    }

    /// Ends when another server speaks for a database, and this one has long ceased to ask: a machine without power closes no connection.
    pub(super) async fn until_replaced(&self, database: &str, address: &str) {
        let is_another = |server: &Server| server.address != address && server.since.elapsed() > 2 * WAIT;
        while !self.servers.borrow().get(database).is_some_and(is_another) {
            tokio::time::sleep(RETRY).await;
        }
    }

    /// The server of a database, if it waits here. It receives the policies that the client must satisfy.
    pub(super) async fn next(&self, database: &str, policies: &[AccessPolicy]) -> Option<Guest> {
        loop {
            let newest = {
                let mut waiting = self.waiting.borrow_mut();
                let at = waiting.iter().rposition(|waiting| waiting.database == database)?;
                waiting.remove(at)
            };
            let Waiting { mut guest, .. } = newest;
            let knows_policies = guest.hello.access.is_some();
            guest.answer(if knows_policies { Answer::Policies(policies.to_vec()) } else { Answer::Welcome }).await;
            if let Ok(Ok(_)) = timeout(WORD, frames::read_up_to(&mut guest.stream, GREETING_BYTES_MAX)).await {
                return Some(guest);
            }
        }
    }
}

/// Serves the clients that come to clusters that keep tiers for this database, as long as this core works.
pub(crate) fn serve_there(tiers: &Rc<Tiers>, core: &Rc<Core>, door: &Rc<Door>) {
    if tiers.way().is_none() {
        return;
    }
    let (tiers, core, door) = (tiers.clone(), Rc::downgrade(core), door.clone());
    tokio::task::spawn_local(async move {
        let mut served = BTreeSet::new();
        while let Some(core) = works(&core) {
            for cluster in tiers.addresses(&core).into_keys() {
                if served.insert(cluster.clone()) {
                    if let Some(access) = door.access().cloned() {
                        let shared = super::access::share(cluster.clone(), tiers.clone(), Rc::downgrade(&core), access);
                        tokio::task::spawn_local(shared);
                    }
                    tokio::task::spawn_local(serve_one(cluster, tiers.clone(), Rc::downgrade(&core), door.clone()));
                }
            }
            drop(core);
            tokio::time::sleep(RETRY).await;
        }
    });
}

/// Returns the core unless it has ended or lost the leadership.
pub(super) fn works(core: &Weak<Core>) -> Option<Rc<Core>> {
    core.upgrade().filter(|core| !core.has_failed())
}

async fn serve_one(cluster: String, tiers: Rc<Tiers>, core: Weak<Core>, door: Rc<Door>) {
    let forwarders = Forwarders::default();
    for turn in 0.. {
        let Some(serving) = works(&core) else { return };
        let addresses = tiers.addresses(&serving).remove(&cluster).unwrap_or_default();
        let (Some(address), Some(branches)) = (addresses.get(turn % addresses.len().max(1)), tiers.way()) else {
            // It has left, and may come back under its name.
            drop(serving);
            tokio::time::sleep(RETRY).await;
            continue;
        };
        let database = serving.name_for_others().await;
        drop(serving);
        let came = match database {
            Ok(database) => timeout(WAIT, branches.client_from(address, &database)).await.map_err(drop),
            Err(_) => Ok(None),
        };
        match came {
            Ok(Some((leader, line, policies))) if works(&core).is_some() => {
                let branches = branches.clone();
                let client = forwarders.register(leader.clone(), async move || branches.responds(&leader).await);
                listener::welcome_forwarded(Stream::Tcp(line), &door, Some(client), &policies);
            }
            Ok(_) => tokio::time::sleep(RETRY).await,
            // Nobody came.
            Err(()) => {}
        }
    }
}

impl Branches {
    /// The next client that connects to the replica set at this address, with the address of the leader that forwards
    /// it and the policies that it must satisfy. `None`: the replica set cannot be reached.
    async fn client_from(&self, address: &str, database: &str) -> Option<(String, Line, Vec<AccessPolicy>)> {
        let (leader, mut line, answer) = self.ask_leader(address, || Wish::Gateway(database.to_owned())).await.ok()?;
        let policies = match answer {
            Answer::Policies(policies) => policies,
            Answer::Welcome => Vec::new(),
            _ => return None,
        };
        frames::write(&mut line, Kind::Hello, &[]).await.ok()?;
        Some((leader, line, policies))
    }
}
