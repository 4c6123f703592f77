//! Hosted shards: Raft groups that run inside other instances, one on each core.
//!
//! To the catalog, a hosted shard is an ordinary replica set. Its members have the addresses `HOST:PORT/N`, where
//! `HOST:PORT` is the peer address of their *host*. The host authenticates each connection and passes it to the thread of
//! shard `N`. The catalog leader offers a lease to every address that it lists, and that offer starts a new shard.
//!
//! `membership` keeps the members of a shard equal to the voters of its hosts' replica set.

mod membership;

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::rc::Rc;
use std::sync::{Mutex, MutexGuard, PoisonError};

use cairn_sql_session::{ReplicaSet, SetInstance};
use tokio::sync::{Notify, mpsc};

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

/// The channels from a host's peer listener to its shards.
#[derive(Default)]
pub struct ShardRoutes {
    listeners: Mutex<BTreeMap<u32, mpsc::UnboundedSender<Incoming>>>,
    missing: Mutex<BTreeMap<u32, MissingShard>>,
    is_missing: Notify,
    /// The host's number of cores.
    pub cores: std::sync::OnceLock<usize>,
}

fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

impl ShardRoutes {
    /// Waits until the catalog leader asks for a shard that does not run. The leader repeats this until it does.
    pub async fn next_missing(&self) -> (u32, MissingShard) {
        loop {
            let next = lock(&self.missing).pop_first();
            match next {
                Some(next) => return next,
                None => self.is_missing.notified().await,
            }
        }
    }
}

impl PeerListener {
    /// Serves the connections that the host of this shard accepts.
    pub(crate) async fn listen_as_shard(self: Rc<Self>, number: u32) {
        let Some(routes) = self.replica.node.shard_routes() else { return };
        let (sender, mut connections) = mpsc::unbounded_channel();
        lock(&routes.listeners).insert(number, sender);
        while let Some(mut incoming) = connections.recv().await {
            incoming.stream.join_runtime();
            let peers = self.clone();
            tokio::task::spawn_local(async move { peers.dispatch(incoming).await });
        }
    }

    /// Passes a connection to the member with this name.
    pub(crate) async fn route_to_shard(&self, name: &str, mut incoming: Incoming) {
        if let Some((routes, number)) = self.replica.node.shard_routes().zip(name.parse::<u32>().ok()) {
            let listener = lock(&routes.listeners).get(&number).cloned();
            if let Some(listener) = listener {
                let Err(closed) = listener.send(incoming) else { return };
                incoming = closed.0;
            }
            if let Some(Service::CatalogLease(offer)) = incoming.hello.service.take()
                && let Some(shard) = self.replica.catalog_lease.missing_shard(offer)
            {
                lock(&routes.missing).insert(number, shard);
                routes.is_missing.notify_one();
            }
        }
        // A statement waits for a shard that is starting as it does for an election.
        if matches!(incoming.hello.request, Request::RemoteSession) {
            return incoming.answer(Answer::Redirect(None)).await;
        }
        incoming.answer(Answer::Later(format!("shard {name} of {} is not running", self.identity.name))).await;
    }

    /// Returns whether the sender wants to join a cluster with hosted shards, which its release cannot reach.
    pub(crate) fn is_too_old_for_shards(&self, hello: &Hello) -> bool {
        !hello.release.version().has(cairn_sql_session::Feature::HOSTED_SHARDS)
            && matches!(hello.request, Request::Join(_))
            && self.replica.core().is_some_and(|core| core.replica_sets().iter().any(|it| hosted_number(it).is_some()))
    }

    fn has_shards(&self) -> bool {
        self.replica.node.shard_routes().is_some_and(|routes| !lock(&routes.listeners).is_empty())
    }
}
