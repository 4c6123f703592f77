//! Coordinators on every instance: the catalog leader's leases and session directory, and each instance's coordinator
//! with its clients. It mirrors `catalog_lease` and `accepted` in the crate `cairn-cluster`.

use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;
use std::io;
use std::rc::Rc;
use std::sync::Arc;

use cairn_cluster::{BoxError, Guarded, Lease};
use cairn_sql_session::{
    CatalogSnapshot, Core, LeaseHolder, LeaseServer, LocalFuture, PeerConnection, Profile, ShardCoordinator,
};
use cairn_sql_wire::{
    AcceptingInstance, CatalogLeader, CatalogLink, ClientAddress, ListenerContext, Login, LoginServices,
    SessionDirectory, Stream, serve_accepted,
};

use crate::raft::MEMBERS;
use crate::server::{Environment, Server, accept};
use crate::swarm::Coordinators;
use crate::time::MILLI;
use crate::world::{COORDINATOR, World};

/// The address at which the catalog leader accepts participant sessions.
pub const CATALOG_PARTICIPANTS: &str = "home participants";
/// The address of its session directory.
const CATALOG_SESSIONS: &str = "home sessions";
/// The end of the address at which an instance's coordinator accepts clients.
pub const CLIENTS: &str = " clients";

/// The interval at which the leader looks for new instances, and the pause before it connects again.
const RETRY: u64 = 200 * MILLI;

/// The listener of an instance's own shard, while the instance leads it.
pub type Leading = Rc<RefCell<Option<ListenerContext>>>;

/// Returns the names of all machines of the cluster, except arbiters.
fn instances(core: &Core, world: &World) -> Vec<String> {
    let replicas = || MEMBERS.into_iter().filter(|id| !world.swarm.is_arbiter(*id));
    let hosts = |name: &str, is_replicated| match is_replicated {
        true => Vec::from_iter(replicas().map(|id| format!("{name}#{id}"))),
        false => vec![name.to_owned()],
    };
    let mut all = hosts(COORDINATOR, world.swarm.replicates_primary);
    all.extend(core.replica_sets().iter().flat_map(|set| hosts(&set.name(), world.swarm.replicates_participants)));
    all
}

/// Starts the duties of a new leader, before it serves any client. A replicated one has a lease and a term.
pub fn lead(server: &Server, listener: &ListenerContext, raft: Option<(Lease, u64)>) -> Result<(), BoxError> {
    let Environment { world, host, .. } = &*server.environment;
    server.leading.replace(Some(listener.clone()));
    if server.name != COORDINATOR || world.swarm.coordinators == Coordinators::Standalone {
        return Ok(());
    }
    let (lease, term) = raft.unzip();
    let (core, term) = (listener.core.clone(), term.unwrap_or_else(|| world.restarts.next()));
    let leases = core.lease_server(term, &instances(&core, world))?;
    let leader = Leader { environment: server.environment.clone(), core, lease, leases };
    let [participants, mut sessions] = [CATALOG_PARTICIPANTS, CATALOG_SESSIONS].map(|address| {
        world.net.set_replicated(address, world.swarm.replicates_primary);
        world.net.listen(address, host)
    });
    tokio::task::spawn_local(accept(
        Rc::new(ListenerContext { keeps_readers: true, ..listener.clone() }),
        participants,
        || true,
    ));
    let directory = SessionDirectory::start(listener.clone(), LoginServices::default(), Box::new(leader.clone()));
    tokio::task::spawn_local(async move {
        while let Some(pipe) = sessions.recv().await {
            directory.clone().serve(Stream::Inside(Box::new(pipe)));
        }
        directory.close();
    });
    tokio::task::spawn_local(async move {
        tokio::select! {
            biased;
            () = leader.leases.maintain() => {}
            () = leader.follow_membership() => {}
        }
    });
    Ok(())
}

#[derive(Clone)]
struct Leader {
    environment: Rc<Environment>,
    core: Rc<Core>,
    lease: Option<Lease>,
    leases: LeaseServer,
}

impl Leader {
    async fn follow_membership(&self) {
        let (world, mut members) = (&self.environment.world, BTreeMap::<String, Rc<Cell<bool>>>::new());
        while !self.core.has_failed() {
            let is_due = world.swarm.coordinators == Coordinators::Everywhere || world.commits.get() >= 15;
            if is_due && !self.leases.is_enabled() && self.core.cluster_id().await.is_ok() {
                let is_enabled = self.leases.enable().await.is_ok();
                world.trace(format_args!("every instance coordinates: {is_enabled}"));
            }
            members.values().for_each(|is_member| is_member.set(false));
            for name in instances(&self.core, world) {
                let is_member = members.entry(name.clone()).or_insert_with(|| {
                    let is_member = Rc::<Cell<bool>>::default();
                    tokio::task::spawn_local(self.clone().keep_link(name, is_member.clone()));
                    is_member
                });
                is_member.set(true);
            }
            world.time.sleep(RETRY).await;
        }
    }

    async fn keep_link(self, name: String, is_member: Rc<Cell<bool>>) {
        let (Environment { world, machine, .. }, address) = (&*self.environment, format!("{name} leases"));
        while !self.core.has_failed() {
            if is_member.get()
                && let Ok(link) = world.net.connect(Some(machine), &address, None).await
            {
                // A link that fails is opened again.
                let _ = self.leases.serve(name.clone(), self.guard(link), is_member.clone()).await;
            }
            world.time.sleep(RETRY).await;
        }
    }
}

impl CatalogLeader for Leader {
    fn login_rules(&self) -> Vec<u8> {
        Vec::new()
    }

    fn guard(&self, connection: Box<dyn PeerConnection>) -> Box<dyn PeerConnection> {
        match &self.lease {
            Some(lease) => Box::new(Guarded::new(connection, lease.clone())),
            None => connection,
        }
    }
}

/// Accepts the catalog leader's links, and opens the instance's coordinator when the first catalog arrives.
pub async fn hold_leases(server: Server) {
    let environment = server.environment.clone();
    let Environment { world, host, clock, .. } = &*environment;
    let (mut links, time) = (world.net.listen(&format!("{} leases", host.name), host), world.time.clone());
    let holder = LeaseHolder::new(
        clock.clone(),
        Box::new(move |pause| Box::pin(time.sleep(pause.as_nanos() as u64))),
        Box::new(move |catalog, profile| coordinate(server, catalog, profile)),
    );
    while let Some(link) = links.recv().await {
        tokio::task::spawn_local(holder.clone().serve(Box::new(link)));
    }
}

fn coordinate(server: Server, catalog: &Arc<CatalogSnapshot>, profile: &Profile) {
    let Environment { world, host, .. } = &*server.environment;
    let reader = server.open_leased_reader(catalog, profile).expect("the leased catalog is valid");
    let (leading, leased) = (server.leading.clone(), server.leading.clone());
    let coordinator = ShardCoordinator::of_instance(
        &reader,
        Some(server.name.as_str()).filter(|name| *name != COORDINATOR),
        move || leading.borrow().as_ref().map(|own| own.core.clone()),
        move || leased.borrow().as_ref().is_some_and(|own| own.standing.as_ref().is_none_or(|lease| lease.holds())),
    );
    tokio::task::spawn_local(coordinator.watch_own_shard());
    world.shard_counters.borrow_mut().push(server.statistics.shard(&server.name));
    let listener = ListenerContext { keeps_readers: false, ..server.listener(&coordinator.core(), None) };
    let link = CatalogLink::start(host.name.clone(), Box::new(server.clone()), coordinator, listener.cancels.clone());
    let mut clients = world.net.listen(&format!("{}{CLIENTS}", host.name), host);
    tokio::task::spawn_local(async move {
        while let Some(pipe) = clients.recv().await {
            tokio::task::spawn_local(serve_client(Stream::Inside(Box::new(pipe)), listener.clone(), link.clone()));
        }
    });
}

/// Serves a client, or disconnects it where the server would relay it to the catalog leader.
async fn serve_client(stream: Stream, listener: ListenerContext, link: Rc<CatalogLink>) {
    if link.login_rules().await.is_some() {
        let (address, services) = (ClientAddress::of(&stream), LoginServices::default());
        let login = Login { admission: None, address, services: &services, is_admin: false, reserve: 0 };
        // An error has been sent to the client, or the client has disconnected.
        let _ = serve_accepted(stream, &listener, login, &link).await;
    }
}

impl AcceptingInstance for Server {
    fn dial_catalog_leader(&self) -> LocalFuture<io::Result<Stream>> {
        let (environment, last_hop) = (self.environment.clone(), self.last_hop.clone());
        Box::pin(async move {
            let Environment { world, machine, .. } = &*environment;
            let (pipe, _) = world.net.dial(Some(machine), CATALOG_SESSIONS).await.map_err(io::Error::other)?;
            last_hop.replace(world.net.hop(machine, &pipe));
            Ok(Stream::Inside(Box::new(pipe)))
        })
    }

    fn monitor_path(&self, _: &Stream) -> Option<Rc<dyn Fn() -> LocalFuture<()>>> {
        let hop = self.last_hop.take()?;
        Some(Rc::new(move || {
            let hop = hop.clone();
            Box::pin(async move { hop.until_broken().await })
        }))
    }

    fn participant_listener(&self) -> Option<ListenerContext> {
        self.leading.borrow().clone().map(|own| ListenerContext { keeps_readers: true, ..own })
    }
}
