//! Clients that an instance serves on its own coordinator, and the catalog leader's side of their hand-overs.
//!
//! An instance accepts a client only if it can apply all of the catalog leader's rules for logins. Otherwise the router
//! relays the client to that leader.

use std::cell::RefCell;
use std::io;
use std::rc::{Rc, Weak};
use std::sync::Arc;

use cairn_sql_session::{AccessPolicy, LocalFuture, PeerConnection, ReplicaSet, ShardCoordinator};
use cairn_sql_wire::{
    AcceptingInstance, Admission, CatalogLeader, CatalogLink, ListenerContext, SessionDirectory, Stream,
};
use serde::{Deserialize, Serialize};

use crate::access::{self, AccessControl, Scope};
use crate::endpoint::Endpoint;
use crate::handshake::{Answer, Incoming, Service};
use crate::lease::Lease;
use crate::links::Hop;
use crate::replica::Replica;
use crate::router::Router;

/// What the catalog leader requires of, and offers to, the clients that log in.
#[derive(Serialize, Deserialize)]
struct LoginRules {
    policies: Vec<AccessPolicy>,
    /// See [`features`].
    features: [bool; 3],
}

/// Returns whether an endpoint has a certificate, an audit log and an LDAP server.
fn features(endpoint: &Endpoint) -> [bool; 3] {
    let services = endpoint.services();
    [endpoint.listener().tls.is_some(), services.audit.is_some(), services.directory.is_some()]
}

/// An instance's state for accepted sessions.
#[derive(Default)]
pub(crate) struct AcceptedSessions {
    /// The endpoint of this instance's coordinator, once it has a catalog.
    endpoint: RefCell<Option<Rc<Endpoint>>>,
    /// Present on the catalog leader, once another instance has connected.
    directory: RefCell<Option<Rc<SessionDirectory>>>,
}

impl AcceptedSessions {
    /// Returns the endpoint and the conditions for a new client, unless it must be relayed. `own` is this instance's
    /// configuration.
    pub(crate) async fn admit(&self, own: &AccessPolicy) -> Option<(Rc<Endpoint>, Admission)> {
        let endpoint = self.endpoint.borrow().clone()?;
        let rules = endpoint.catalog_link()?.login_rules().await?;
        let LoginRules { mut policies, features: required } = serde_json::from_slice(&rules).ok()?;
        let lacks_feature = required.into_iter().zip(features(&endpoint)).any(|(required, has)| required && !has);
        policies.insert(0, own.clone());
        (!lacks_feature).then(|| (endpoint, access::admission(&policies)))
    }

    /// Returns the replica sets in the coordinator's catalog.
    pub(crate) fn replica_sets(&self) -> Option<Arc<[ReplicaSet]>> {
        self.endpoint.borrow().as_ref().map(|endpoint| endpoint.core().replica_sets())
    }

    /// Ends this instance's term as the catalog leader.
    pub(crate) fn close_directory(&self) {
        self.directory.take().iter().for_each(|directory| directory.close());
    }

    pub(crate) fn close(&self) {
        self.endpoint.take();
    }
}

/// Lets a member serve clients on `coordinator`, whose core must be that of `endpoint`.
#[doc(hidden)]
pub fn accept_clients(replica: &Replica, endpoint: Rc<Endpoint>, coordinator: Rc<ShardCoordinator>) {
    let (router, cancels) = (&replica.router, endpoint.listener().cancels.clone());
    let instance = Box::new(ThisInstance(Rc::downgrade(router)));
    endpoint.set_catalog_link(CatalogLink::start(replica.name_of(router.id), instance, coordinator, cancels));
    router.accepted.endpoint.replace(Some(endpoint));
}

struct ThisInstance(Weak<Router>);

impl AcceptingInstance for ThisInstance {
    fn dial_catalog_leader(&self) -> LocalFuture<io::Result<Stream>> {
        let router = self.0.upgrade();
        Box::pin(async move {
            let router = router.ok_or_else(|| io::Error::other("this instance is stopping"))?;
            match router.ask_catalog_leader(Service::Sessions).await {
                Ok((_, line, Answer::Welcome)) => Ok(Stream::Tcp(line)),
                Ok((leader, ..)) => Err(io::Error::other(format!("the instance at {leader} runs an earlier release"))),
                Err(error) => Err(io::Error::other(error.to_string())),
            }
        })
    }

    fn participant_listener(&self) -> Option<ListenerContext> {
        Some(self.0.upgrade()?.participant_endpoint()?.listener().clone())
    }

    fn monitor_path(&self, connection: &Stream) -> Option<Rc<dyn Fn() -> LocalFuture<()>>> {
        let Stream::Tcp(line) = connection else { return None };
        let hop = Hop::of(line);
        Some(Rc::new(move || {
            let hop = hop.clone();
            Box::pin(async move { hop.until_broken().await })
        }))
    }
}

/// Serves a connection from an accepting instance, or redirects it to the leader.
pub(crate) async fn serve_instance(replica: &Rc<Replica>, mut incoming: Incoming) {
    let router = &replica.router;
    let Some(endpoint) = router.endpoint().filter(|_| router.access.scope() != Scope::Tier) else {
        return incoming.answer(Answer::Redirect(router.leader())).await;
    };
    let directory =
        router.accepted.directory.borrow_mut().get_or_insert_with(|| open_directory(replica, endpoint)).clone();
    incoming.answer(Answer::Welcome).await;
    directory.serve(Stream::Tcp(incoming.stream));
}

fn open_directory(replica: &Rc<Replica>, endpoint: Rc<Endpoint>) -> Rc<SessionDirectory> {
    let (listener, services) = (endpoint.listener().clone(), endpoint.services().clone());
    let (lease, access) = (Lease::new(&replica.roles), replica.router.access.clone());
    lease.bind_to(&listener.core);
    let leader = Box::new(ThisLeader { endpoint, access: access.clone(), lease });
    let directory = SessionDirectory::start(listener, services, leader);
    let watched = Rc::downgrade(&directory);
    tokio::task::spawn_local(async move {
        loop {
            access.changed.notified().await;
            let Some(directory) = watched.upgrade() else { return };
            directory.send_heartbeats();
        }
    });
    directory
}

struct ThisLeader {
    endpoint: Rc<Endpoint>,
    access: Rc<AccessControl>,
    lease: Lease,
}

impl CatalogLeader for ThisLeader {
    fn login_rules(&self) -> Vec<u8> {
        // The accepting instance adds its own policy. It relays its clients if it cannot read the rules.
        let policies = self.access.policies(self.endpoint.core(), &[AccessPolicy::default()]).ok();
        let rules = policies.map(|policies| LoginRules { policies, features: features(&self.endpoint) });
        serde_json::to_vec(&rules).unwrap_or_default()
    }

    fn guard(&self, participant: Box<dyn PeerConnection>) -> Box<dyn PeerConnection> {
        self.lease.clone().guard(participant)
    }
}
