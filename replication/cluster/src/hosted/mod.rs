//! Hosted members: members of other Raft groups that run inside an instance, their *host*. Each is a complete member on a
//! thread of its own. The host authenticates its connections, and passes them to that thread.
//!
//! To the catalog, a hosted shard is an ordinary replica set. Its members have the addresses `HOST:PORT/N`, where
//! `HOST:PORT` is the peer address of their host. The catalog leader offers a lease to every address that it lists, and
//! that offer starts a new shard. `membership` keeps the members of a shard equal to the voters of its hosts' replica set.
//!
//! The other kind are the [`arbiters`], which the balancer assigns.

pub mod arbiters;
mod membership;

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::rc::Rc;
use std::sync::{Mutex, MutexGuard, OnceLock, PoisonError};

use cairn_sql_session::{ReplicaSet, SetInstance};
use tokio::sync::{Notify, mpsc};

use self::arbiters::Assignment;
pub(crate) use self::membership::ShardRequest;
pub use self::membership::request_shards;
use crate::Error;
use crate::directory::Identity;
use crate::handshake::{Answer, Hello, Incoming, Request, Service};
use crate::peer_listener::PeerListener;

/// The tier of the shards that the primary replica set hosts, and the directory of all hosted shards.
pub const TIER: &str = "cores";

/// The refusal that an expelled member receives.
pub(crate) const EXPELLED: &str = "this instance was expelled: start it with an empty directory to join again";

/// Splits a peer address into that of a process, and the name of a member that it hosts.
pub(crate) fn split_address(address: &str) -> (&str, Option<&str>) {
    address.split_once('/').map_or((address, None), |(host, hosted)| (host, Some(hosted)))
}

/// Returns the number of the hosted shard at this address.
pub(crate) fn shard_number(address: &str) -> Option<u32> {
    split_address(address).1?.parse().ok()
}

/// Identifies a hosted member among those of its host.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub enum MemberKey {
    /// The shard with this number.
    Shard(u32),
    /// The arbiter of the Raft group with this ID.
    Arbiter(String),
}

impl MemberKey {
    /// Returns the key of the member at this address, unless that is a process.
    pub(crate) fn of(address: &str) -> Option<Self> {
        let arbiter = arbiters::split_address(address).1.map(|group| Self::Arbiter(group.to_owned()));
        arbiter.or_else(|| shard_number(address).map(Self::Shard))
    }

    /// Returns the member's address on the host with this one.
    pub fn address_on(&self, host: &str) -> String {
        match self {
            Self::Shard(number) => format!("{host}/{number}"),
            Self::Arbiter(group) => format!("{host}#{group}"),
        }
    }
}

/// Returns the number that a replica set has on its hosts, if it is a hosted shard.
pub(crate) fn hosted_number(set: &ReplicaSet) -> Option<u32> {
    shard_number(&set.instances.first()?.address)
}

/// Returns the catalog's entry for a shard on this host.
pub(crate) fn hosted_instance(host: &SetInstance, number: u32) -> SetInstance {
    let [name, address] = [&host.name, &host.address].map(|prefix| format!("{prefix}/{number}"));
    SetInstance { name, address, failure_domain: host.failure_domain.clone() }
}

/// Returns whether a member has stopped because its replica set continues without it.
pub fn is_expelled(error: &Error) -> bool {
    matches!(error, Error::Refused(reason) if reason.ends_with(EXPELLED))
}

/// The directory of a shard, inside that of its host.
#[derive(Debug)]
pub struct ShardDirectory {
    /// The number of the shard.
    pub number: u32,
    /// Its path.
    pub path: PathBuf,
    /// Its tier, or `None` if it comes from a standalone server or a backup and has no Raft group yet.
    pub tier: Option<String>,
}

/// Lists the shards in a data directory that have rows or belong to a Raft group.
pub fn shard_directories(data: &Path) -> Result<Vec<ShardDirectory>, Error> {
    let entries = match std::fs::read_dir(data.join(TIER)) {
        Err(error) if error.kind() == std::io::ErrorKind::NotFound => return Ok(Vec::new()),
        entries => entries?,
    };
    let mut found = Vec::new();
    for entry in entries {
        let path = entry?.path();
        let Some(number) = path.file_name().and_then(|name| name.to_str()?.parse().ok()) else { continue };
        if path.join("INSTANCE").exists() {
            // The group of a placed replica set is named CLUSTER.TIER.NUMBER.
            let tier = Identity::read_in(&path)?.cluster_name.rsplit('.').nth(1).map(str::to_owned);
            found.push(ShardDirectory { number, path, tier });
        } else if path.join("memtx").exists() || path.join("log").exists() {
            found.push(ShardDirectory { number, path, tier: None });
        }
    }
    found.sort_by_key(|shard| shard.number);
    Ok(found)
}

/// A shard that the catalog lists on this host, and that does not run.
#[derive(Debug)]
pub struct MissingShard {
    /// The name of its replica set.
    pub replica_set: String,
    /// The ID of the database.
    pub cluster_id: String,
    /// The addresses of the primary replica set.
    pub primary: Vec<String>,
    /// The number of shards on this host.
    pub count: usize,
}

/// A member that the catalog leader wants this host to run.
#[derive(Debug)]
pub enum Wanted {
    /// The shard with this number.
    Shard(u32, MissingShard),
    /// An arbiter.
    Arbiter(Assignment),
}

/// The channels from a host's peer listener to its members.
#[derive(Default)]
pub struct HostedRoutes {
    listeners: Mutex<BTreeMap<MemberKey, mpsc::UnboundedSender<Incoming>>>,
    wanted: Mutex<BTreeMap<MemberKey, Wanted>>,
    is_wanted: Notify,
    /// The host's number of cores.
    pub cores: OnceLock<usize>,
    /// The host's peer address, whose port the system may have chosen.
    pub host_address: OnceLock<String>,
}

fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

impl HostedRoutes {
    /// Waits until the catalog leader asks for a member. The leader repeats this until the member runs.
    pub async fn next_wanted(&self) -> (MemberKey, Wanted) {
        loop {
            let next = lock(&self.wanted).pop_first();
            match next {
                Some(next) => return next,
                None => self.is_wanted.notified().await,
            }
        }
    }

    fn want(&self, key: MemberKey, wanted: Wanted) {
        lock(&self.wanted).insert(key, wanted);
        self.is_wanted.notify_one();
    }
}

impl PeerListener {
    /// Serves the connections that the host of this member accepts.
    pub(crate) async fn listen_as_hosted(self: Rc<Self>, key: MemberKey) {
        let Some(routes) = self.replica.node.hosted_routes() else { return };
        let (sender, mut connections) = mpsc::unbounded_channel();
        lock(&routes.listeners).insert(key, sender);
        while let Some(mut incoming) = connections.recv().await {
            incoming.stream.join_runtime();
            let peers = self.clone();
            tokio::task::spawn_local(async move { peers.dispatch(incoming).await });
        }
    }

    /// Passes a connection to a hosted member. If that does not run, the answer is never a refusal, which would stop a
    /// replica.
    pub(crate) async fn route_to_hosted(&self, key: Option<MemberKey>, mut incoming: Incoming) {
        if let Some((routes, key)) = self.replica.node.hosted_routes().zip(key.clone()) {
            let listener = lock(&routes.listeners).get(&key).cloned();
            if let Some(listener) = listener {
                let Err(closed) = listener.send(incoming) else { return };
                incoming = closed.0;
            }
            if let (MemberKey::Shard(number), Some(Service::CatalogLease(offer))) =
                (&key, incoming.hello.service.take())
                && let Some(shard) = self.replica.catalog_lease.missing_shard(offer)
            {
                routes.want(key.clone(), Wanted::Shard(*number, shard));
            }
        }
        let host = &self.identity.name;
        let answer = match key {
            // A statement waits for a shard that is starting as it does for an election.
            _ if matches!(incoming.hello.request, Request::RemoteSession) => Answer::Redirect(None),
            Some(MemberKey::Shard(number)) => Answer::Later(format!("shard {number} of {host} is not running")),
            _ => Answer::Later(format!("{host} runs no such member")),
        };
        incoming.answer(answer).await;
    }

    /// Starts an arbiter that joins a group, unless that group already has one here.
    pub(crate) fn host_arbiter(&self, assignment: Assignment) -> Answer {
        match self.replica.node.hosted_routes() {
            _ if !arbiters::is_group_id(&assignment.group) => Answer::Refused("invalid Raft group ID".to_owned()),
            None => Answer::Refused("this instance cannot host arbiters".to_owned()),
            Some(routes) => {
                routes.want(MemberKey::Arbiter(assignment.group.clone()), Wanted::Arbiter(assignment));
                Answer::Welcome
            }
        }
    }

    /// Returns whether the sender wants to join a cluster with hosted shards, which its release cannot reach.
    pub(crate) fn is_too_old_for_shards(&self, hello: &Hello) -> bool {
        !hello.release.version().has(cairn_sql_session::Feature::HOSTED_SHARDS)
            && matches!(hello.request, Request::Join(_))
            && self.replica.core().is_some_and(|core| core.replica_sets().iter().any(|it| hosted_number(it).is_some()))
    }

    fn has_shards(&self) -> bool {
        let is_shard = |key: &MemberKey| matches!(key, MemberKey::Shard(_));
        self.replica.node.hosted_routes().is_some_and(|routes| lock(&routes.listeners).keys().any(is_shard))
    }
}
