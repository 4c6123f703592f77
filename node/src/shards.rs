//! The per-core shards of a standalone server, which together store the tier `cores`.
//!
//! A shard is a [nested node](crate::nested) with a local WAL, in the data directory `DIR/cores/N`. It has no port. The
//! database treats it as a remote replica set, and reaches it through in-memory pipes. The coordinator on its thread
//! calls it directly.
//!
//! If the server restarts with fewer cores, each surplus shard is emptied by rebalancing, and is removed at a shutdown.

use std::collections::BTreeSet;
use std::path::Path;
use std::sync::Arc;

use cairn_base::seam::{Disk, RealDisk};
use cairn_config::{Config, DEFAULT_SHARDS, Durability};
use cairn_sql_session::{Core, LocalFuture, PeerConnection, RemoteTier, ReplicaSetOverview, RequestReceiver};
use cairn_sql_types::SqlError;
use cairn_txn::ExportedSnapshot;
use tokio::io::DuplexStream;
use tokio::sync::{mpsc, oneshot};
use tokio::task::JoinSet;

use crate::backup::OpenSnapshot;
use crate::hosted_members::adopt_restored;
use crate::location::Location;
use crate::nested::NestedNodes;
use crate::reader_cores::CoordinatorSetup;
use crate::{Error, machine, shard};

/// The name of the tier, and of the directory that holds the shards.
pub(crate) const TIER: &str = cairn_cluster::hosted::TIER;
/// Buffer size of a session's pipe, in each direction.
const PIPE_BYTES: usize = 256 << 10;
/// The name of a shard's directory while it is being removed.
const LEAVING: &str = "leaving";

/// The channel for the result of a call.
pub(crate) type Reply<T> = oneshot::Sender<Result<T, Error>>;

/// A call from the database to a shard.
pub(crate) enum Call {
    /// Opens a session, which speaks the PostgreSQL protocol on this pipe.
    Session(DuplexStream),
    /// Starts the shard's coordinator.
    Coordinate(Box<CoordinatorSetup>),
    Checkpoint(Reply<()>),
    Collect(Reply<()>),
    /// Returns the shard's state for the system views, as soon as the shard is open.
    Describe(Reply<ReplicaSetOverview>),
    /// Imports a snapshot of the shard, for a backup.
    OpenSnapshot(ExportedSnapshot, oneshot::Sender<Result<OpenSnapshot, SqlError>>),
}

/// The database's handle to one shard.
struct Handle {
    /// The number of the shard, starting at 1.
    number: usize,
    name: Arc<str>,
    /// False for a surplus shard, which is being emptied.
    is_active: bool,
    calls: mpsc::UnboundedSender<Call>,
}

/// The handles to all shards of a node, usable from any thread. The default value has none.
#[derive(Clone, Default)]
pub(crate) struct Shards(Arc<[Handle]>);

/// The shards of a node before they are started.
pub(crate) struct Planned {
    pub(crate) shards: Shards,
    /// The database is new, so `DISTRIBUTED BY` will use the shards without `IN TIER`.
    pub(crate) shards_default_tier: bool,
    calls: Vec<RequestReceiver<Call>>,
}

/// Returns the numbers of the shards in a data directory.
fn existing_in(data: &Path) -> Result<BTreeSet<usize>, Error> {
    let directory = data.join(TIER);
    let unreadable = |error: std::io::Error| Error::io(format!("cannot list {}", directory.display()), error);
    let entries = match std::fs::read_dir(&directory) {
        Err(error) if error.kind() == std::io::ErrorKind::NotFound => return Ok(BTreeSet::new()),
        entries => entries.map_err(unreadable)?,
    };
    let mut numbers = BTreeSet::new();
    for entry in entries {
        let entry = entry.map_err(unreadable)?;
        let number = entry.file_name().to_str().and_then(|name| name.parse::<usize>().ok());
        numbers.extend(number.filter(|number| *number > 0 && entry.path().join("FORMAT").exists()));
    }
    Ok(numbers)
}

impl Planned {
    /// Plans the shards that the directory has and those that the configuration asks for.
    pub(crate) fn of(config: &Config, location: &Location) -> Result<Self, Error> {
        let data = location.path();
        if location.is_replicated(config) {
            if config.shard_per_core == Some(true) {
                check(config)?;
                adopt_restored(data).map_err(|error| Error::io("cannot move the shards of the backup", error))?;
            }
            return Ok(Self { shards: Shards::default(), shards_default_tier: false, calls: Vec::new() });
        }
        let mut numbers = existing_in(data)?;
        let wanted =
            if config.shard_per_core.unwrap_or(!numbers.is_empty()) { machine::cores(config.cores) } else { 0 };
        numbers.extend(1..=wanted);
        if !numbers.is_empty() {
            check(config)?;
        }
        let handle = |number: usize| {
            let (calls, receiver) = RequestReceiver::channel();
            (Handle { number, name: format!("{TIER}/{number}").into(), is_active: number <= wanted, calls }, receiver)
        };
        let (handles, calls): (Vec<Handle>, _) = numbers.into_iter().map(handle).unzip();
        let is_new = config.memory || ["log", "memtx"].iter().all(|part| !data.join(part).exists());
        let is_declined = config.own_tiers.iter().any(|tier| tier.name == DEFAULT_SHARDS && !tier.keeps_rows);
        let shards_default_tier = wanted > 0 && is_new && !is_declined;
        Ok(Self { shards: Shards(handles.into()), shards_default_tier, calls })
    }

    /// Opens all shards in parallel and waits for them. The result completes with the error of the first that fails
    /// later.
    pub(crate) async fn start(self, nodes: &NestedNodes, database: &Core) -> Result<LocalFuture<Error>, Error> {
        let (Self { shards, calls, .. }, mut watchers) = (self, JoinSet::new());
        let active = shards.0.iter().filter(|handle| handle.is_active).count();
        for (handle, calls) in shards.0.iter().zip(calls) {
            let node = shard::node(nodes, handle.number, if handle.is_active { active } else { shards.0.len() }, calls);
            let own = &node.options.config.data_dir;
            if !own.join("FORMAT").exists() {
                if database.is_used(&handle.name) {
                    return Err(Error::ShardMissing(own.clone()));
                }
                let failed = |error| Error::io(format!("cannot create {}", own.display()), error);
                RealDisk.create_dir_all(own).map_err(failed)?;
            }
            let (name, ended) = (handle.name.to_string(), nodes.start(node)?);
            watchers.spawn_local(async move {
                Error::Shard { name, source: Box::new(ended.await.err().unwrap_or(Error::Stopped)) }
            });
        }
        let mut failure: LocalFuture<Error> = Box::pin(async move {
            match watchers.join_next().await {
                Some(ended) => ended.unwrap_or_else(Error::from),
                None => std::future::pending().await,
            }
        });
        // Only a shard that has failed gives no answer.
        if shards.call_all(Call::Describe).await.is_err() {
            return Err(failure.as_mut().await);
        }
        Ok(failure)
    }
}

fn check(config: &Config) -> Result<(), Error> {
    if !config.memory && config.durability != Durability::Sync {
        return Err(Error::Config(
            "per-core shards need durable prepared transactions: instance.durability must be sync".to_owned(),
        ));
    }
    let mut tiers = config.tiers.iter().filter_map(|(set, _)| set.split('/').next());
    if config.tier == TIER || tiers.any(|tier| tier == TIER) {
        return Err(Error::Config(format!("tier name {TIER} is reserved for the per-core shards")));
    }
    Ok(())
}

impl Shards {
    /// Returns their tier, or `None` if there are no shards.
    pub(crate) fn tier(&self, config: &Config) -> Option<RemoteTier> {
        let weight = |handle: &Handle| if handle.is_active { config.weight_of(&handle.name) } else { 0 };
        let clusters = self.0.iter().map(|handle| (handle.name.clone(), weight(handle))).collect();
        let keeps_rows = self.0.iter().any(|handle| handle.is_active);
        (!self.0.is_empty()).then(|| RemoteTier { clusters, keeps_rows, ..RemoteTier::named(TIER) })
    }

    fn handle(&self, name: &str) -> Option<&Handle> {
        self.0.iter().find(|handle| *handle.name == *name)
    }

    pub(crate) fn names(&self) -> impl Iterator<Item = Arc<str>> {
        self.0.iter().map(|handle| handle.name.clone())
    }

    /// Starts the coordinators, in the order of [`Self::names`].
    pub(crate) fn start_coordinators(&self, setups: impl Iterator<Item = Box<CoordinatorSetup>>) {
        for (handle, setup) in self.0.iter().zip(setups) {
            // The failure of a shard stops the node.
            let _ = handle.calls.send(Call::Coordinate(setup));
        }
    }

    pub(crate) fn has(&self, name: &str) -> bool {
        self.handle(name).is_some()
    }

    /// Opens a session on the named shard. Returns `None` if there is no such shard.
    pub(crate) fn reach(&self, name: &str) -> Option<Result<Box<dyn PeerConnection>, String>> {
        let (handle, (own, other)) = (self.handle(name)?, tokio::io::duplex(PIPE_BYTES));
        let sent = handle.calls.send(Call::Session(other));
        Some(sent.map(|()| Box::new(own) as Box<dyn PeerConnection>).map_err(|_| "the shard has stopped".to_owned()))
    }

    /// Imports a snapshot of the named shard. The outer error means that the shard has stopped.
    pub(crate) async fn open_snapshot(
        &self,
        name: &str,
        snapshot: ExportedSnapshot,
    ) -> Result<Result<OpenSnapshot, SqlError>, Error> {
        let (reply, answer) = oneshot::channel();
        // A shard that has stopped drops the reply channel.
        let _ = self.handle(name).ok_or(Error::Stopped)?.calls.send(Call::OpenSnapshot(snapshot, reply));
        answer.await.map_err(|_| Error::Stopped)
    }

    /// Calls all shards in parallel. Waits for all replies, and then returns the first error if there is one.
    pub(crate) async fn call_all<T>(&self, call: impl Fn(Reply<T>) -> Call) -> Result<Vec<T>, Error> {
        let send = |handle: &Handle| {
            let (reply, answer) = oneshot::channel();
            // A shard that has stopped drops the reply channel.
            let _ = handle.calls.send(call(reply));
            answer
        };
        let replies: Vec<_> = self.0.iter().map(send).collect();
        let mut answers = Vec::new();
        for (handle, answer) in self.0.iter().zip(replies) {
            let answer = answer.await.unwrap_or_else(|_| Err(Error::Stopped));
            answers
                .push(answer.map_err(|error| Error::Shard { name: handle.name.to_string(), source: Box::new(error) }));
        }
        answers.into_iter().collect()
    }

    /// Returns the surplus shards that the database no longer needs.
    pub(crate) fn spare(&self, database: &Core) -> Vec<usize> {
        self.0
            .iter()
            .filter(|handle| !handle.is_active && database.can_remove_replica_set(&handle.name))
            .map(|handle| handle.number)
            .collect()
    }
}

/// Removes a stopped shard from a data directory. The rename makes this atomic.
pub(crate) fn remove(data: &Path, number: usize) -> std::io::Result<()> {
    let (directory, leaving) = (data.join(TIER), data.join(TIER).join(LEAVING));
    if leaving.exists() {
        std::fs::remove_dir_all(&leaving)?;
    }
    RealDisk.rename(&directory.join(number.to_string()), &leaving)?;
    RealDisk.sync_dir(&directory)?;
    std::fs::remove_dir_all(&leaving)
}
