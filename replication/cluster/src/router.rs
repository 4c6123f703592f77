//! Client router. In a cluster with distributed tables, every instance serves its own PostgreSQL clients. Otherwise a
//! follower relays them to its leader, and the leader of a tier's replica set relays them to the primary replica set.
//! The router reads nothing from a client before it has found the instance that serves it.

use std::cell::RefCell;
use std::rc::Rc;
use std::time::Duration;

use cairn_config::Config;
use cairn_sql_session::AccessPolicy;
use cairn_sql_session::settings::Settings;
use cairn_sql_types::{SqlError, SqlState};
use cairn_sql_wire::{ClientAddress, Stream, reject_with_error};
use tokio::time::Instant;

use crate::accepted::AcceptedSessions;
use crate::access::{AccessControl, Scope};
use crate::credentials::Credentials;
use crate::deposed;
use crate::directory::Identity;
use crate::endpoint::Endpoint;
use crate::forwarded::{ForwardedClient, Forwarders};
use crate::gateway::Gateways;
use crate::handshake::{Answer, Request, dial};
use crate::leader_lookup::LEADER_WAIT;
use crate::links::Hop;
use crate::replica::Replica;

/// Interval at which a waiting client checks for a leader.
const POLL_INTERVAL: Duration = Duration::from_millis(20);
/// Interval at which a relay checks whether its target still leads.
const LEADER_CHECK_INTERVAL: Duration = Duration::from_secs(1);

/// Decides which instance serves a client.
pub(crate) struct Router {
    pub(crate) credentials: Credentials,
    pub(crate) cluster: String,
    pub(crate) cluster_name: String,
    pub(crate) id: u64,
    /// The peer address of the catalog leader that last offered this instance a lease.
    pub(crate) catalog_leader: RefCell<Option<String>>,
    /// Decides which clients are admitted.
    pub(crate) access: Rc<AccessControl>,
    /// The endpoint for clients, while this instance serves as leader.
    endpoint: RefCell<Option<Rc<Endpoint>>>,
    /// The endpoint for the remote sessions of coordinators, while this instance serves as leader.
    participants: RefCell<Option<Rc<Endpoint>>>,
    /// The peer address of the leader, if that is another instance.
    leader: RefCell<Option<String>>,
    /// Connections to the coordinator, if this replica set stores a tier of another database.
    pub(crate) gateways: Gateways,
    pub(crate) accepted: AcceptedSessions,
    /// The followers that forward clients to this leader, and the coordinators with sessions on it.
    pub(crate) forwarders: Forwarders,
    /// Whether clients may be relayed to another database. An instance of the default tier always serves its own.
    is_tier: bool,
    /// Whether a database placed this instance. It then serves no client itself, even before a coordinator connects.
    is_placed: bool,
}

impl Router {
    pub(crate) fn new(credentials: Credentials, identity: &Identity, tier: &str) -> Rc<Self> {
        let scope = if identity.sent_to.is_some() { Scope::Tier } else { Scope::Cluster };
        let source = crate::access_sync::source(&identity.cluster, identity.id);
        Rc::new(Self {
            access: AccessControl::new(credentials.access.clone(), source, scope),
            credentials,
            cluster: identity.cluster.clone(),
            cluster_name: identity.cluster_name.clone(),
            id: identity.id,
            catalog_leader: RefCell::default(),
            endpoint: RefCell::default(),
            participants: RefCell::default(),
            leader: RefCell::default(),
            gateways: Gateways::default(),
            accepted: AcceptedSessions::default(),
            forwarders: Forwarders::default(),
            is_tier: tier != Config::defaults().tier,
            is_placed: identity.sent_to.is_some(),
        })
    }

    /// Sets the endpoints for clients and for remote sessions. `None` stops serving.
    pub(crate) fn open(&self, endpoints: Option<(Rc<Endpoint>, Rc<Endpoint>)>) {
        let (endpoint, participants) = endpoints.unzip();
        (*self.endpoint.borrow_mut(), *self.participants.borrow_mut()) = (endpoint, participants);
        self.gateways.clear();
        self.accepted.close_directory();
    }

    /// Returns the endpoint for remote sessions, which does not authenticate them.
    pub(crate) fn participant_endpoint(&self) -> Option<Rc<Endpoint>> {
        self.participants.borrow().clone()
    }

    pub(crate) fn endpoint(&self) -> Option<Rc<Endpoint>> {
        self.endpoint.borrow().clone()
    }

    pub(crate) fn set_leader(&self, address: Option<String>) {
        if *self.leader.borrow() != address {
            *self.leader.borrow_mut() = address;
        }
    }

    pub(crate) fn leader(&self) -> Option<String> {
        self.leader.borrow().clone()
    }

    /// Serves a client on this instance, or relays it. `is_admin` marks a client of the admin socket.
    pub(crate) fn serve(self: &Rc<Self>, stream: Stream, address: ClientAddress, is_admin: bool) {
        let router = self.clone();
        tokio::task::spawn_local(async move { router.route(stream, address, None, None, is_admin).await });
    }

    /// Serves a client that `member` has forwarded, for as long as that member responds to heartbeats.
    pub(crate) fn serve_from_member(
        self: &Rc<Self>,
        replica: &Rc<Replica>,
        (member, hop): (u64, Option<Hop>),
        policy: Option<AccessPolicy>,
        stream: Stream,
        address: ClientAddress,
        is_admin: bool,
    ) {
        let (router, replica) = (self.clone(), replica.clone());
        let name = replica.name_of(member);
        let client = self.forwarders.register(name, async move || {
            let group = replica.group();
            !group.is_leader() || group.progress(member).is_some_and(|progress| progress.active)
        });
        self.forwarders.watch_link(hop, &client);
        tokio::task::spawn_local(async move {
            tokio::select! {
                () = router.route(stream, address, Some(client.clone()), policy, is_admin) => {}
                () = client.forwarder_lost() => {}
            }
        });
    }

    /// Serves a read-only client from this instance's own data. A shard has only a part of each table, so it serves the
    /// client as on its ordinary port, unless it was started for inspection.
    pub(crate) fn serve_read_only(replica: &Rc<Replica>, stream: Stream) {
        let allows_shard_access =
            |settings: Settings| settings.get("cairn.shard_access").is_ok_and(|value| value == "on");
        if replica.router.is_placed && !Settings::new(&replica.config.settings).is_ok_and(allows_shard_access) {
            let address = ClientAddress::of(&stream);
            return replica.router.serve(stream, address, false);
        }
        let replica = replica.clone();
        tokio::task::spawn_local(async move {
            let deadline = Instant::now() + LEADER_WAIT;
            while Instant::now() < deadline {
                // A leader has no read-only endpoint and uses its ordinary one.
                if let Some(endpoint) = replica.read_endpoint.endpoint(&replica).or_else(|| replica.router.endpoint())
                    && replica.router.access.knows_rule(endpoint.core())
                {
                    return endpoint.serve(stream);
                }
                tokio::time::sleep(POLL_INTERVAL).await;
            }
            let error = SqlError::new(SqlState::CANNOT_CONNECT_NOW, "this instance cannot serve reads yet").hint(
                "It is joining, catching up, or waiting for the access rule of its database: see `cairn status`.",
            );
            reject_with_error(stream, error).await;
        });
    }

    /// Completes when another instance has led for so long that `old`, if it is alive, has sent its clients the
    /// outcomes of their commits.
    async fn until_leader_replaced(&self, old: &str) {
        while self.endpoint().is_none() && self.leader().is_none_or(|leader| leader == old) {
            tokio::time::sleep(LEADER_CHECK_INTERVAL).await;
        }
        tokio::time::sleep(deposed::OUTCOME_WAIT).await;
    }

    /// Serves or relays a client, waiting for a leader if necessary. `policy` is that of the member that forwarded it.
    /// An admin client that is relayed to another replica set logs in like any other.
    async fn route(
        &self,
        mut stream: Stream,
        address: ClientAddress,
        forwarded: Option<Rc<ForwardedClient>>,
        policy: Option<AccessPolicy>,
        is_admin: bool,
    ) {
        let deadline = Instant::now() + LEADER_WAIT;
        let mut is_for_coordinator = false;
        while Instant::now() < deadline {
            let leads_catalog = !self.is_placed && self.endpoint().is_some();
            if !(leads_catalog || is_admin || forwarded.is_some())
                && let Some((endpoint, admission)) = self.accepted.admit(&self.credentials.access).await
            {
                return endpoint.serve_admitted(stream, address, admission);
            }
            if let Some(endpoint) = self.endpoint() {
                let database = self.gateways.owner(endpoint.core()).filter(|_| self.is_tier || self.is_placed);
                if database.is_none() && !self.is_placed {
                    return match is_admin {
                        true => endpoint.serve_forwarded_admin(stream, address, forwarded),
                        false => endpoint.serve_forwarded(stream, address, forwarded, policy.as_slice()),
                    };
                }
                if let Some(database) = database
                    && let Ok(policies) = self.access.policies(endpoint.core(), policy.as_slice())
                    && let Some(mut server) = self.gateways.next(&database, &policies, address).await
                {
                    tokio::select! {
                        _ = tokio::io::copy_bidirectional(&mut stream, &mut server.stream) => return,
                        () = self.gateways.until_replaced(&database, &server.hello.address) => return,
                    }
                }
                is_for_coordinator = true;
            }
            if let Some(leader) = self.leader() {
                let identity = (Some(self.cluster.as_str()), self.id);
                let access = policy.clone().unwrap_or_else(|| self.credentials.access.clone());
                let credentials = Credentials { access, client: Some(address), ..self.credentials.clone() };
                let request = if is_admin { Request::AdminClient } else { Request::Client };
                // Nothing has been read from the client yet, so a failed attempt can be repeated.
                if let Ok((mut onward, Answer::Welcome)) = dial(&leader, &credentials, identity, request).await {
                    // Either side may close the connection at any time.
                    let hop = Hop::of(&onward);
                    tokio::select! {
                        () = hop.until_broken() => return,
                        _ = tokio::io::copy_bidirectional(&mut stream, &mut onward) => return,
                        () = self.until_leader_replaced(&leader) => return,
                    }
                }
            }
            tokio::time::sleep(POLL_INTERVAL).await;
        }
        let (message, hint) = match is_for_coordinator {
            true => (
                "cannot reach the primary replica set of the database that this tier belongs to",
                "Start the primary replica set and check that it can reach this instance. With \
                 settings.cairn.shard_access=on, the local data is readable at instance.pg.read_listen.",
            ),
            false => (
                "no leader elected: a majority of voters must be running and connected",
                "Run `cairn status` to see which instances are down. If they are permanently lost, see `cairn \
                 recover`.",
            ),
        };
        reject_with_error(stream, SqlError::new(SqlState::CANNOT_CONNECT_NOW, message).hint(hint)).await;
    }
}
