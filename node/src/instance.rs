//! An instance: the shard of a node, with its engines, its log and its background tasks.

use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

use cairn_cluster::{AccessControl, Packet, RemoteSets, Replica, ReplicaParts, RestartNeeded, SharedLease};
use cairn_config::{Config, Durability};
use cairn_plugin_host::{Agent, Plugins};
use cairn_sql_session::{CumulativeStatistics, InstanceOverview, LocalFuture, ReplicaSetOverview};
use cairn_sql_wire::{CancelRegistry, ListenerContext};
use cairn_storage::Log;
use tokio::sync::{mpsc, watch};
use tokio::task::{JoinSet, spawn_local};

use crate::applier::Report;
use crate::backup::Backups;
use crate::commit_timer::CommitTimer;
use crate::context::{Context, Primary};
use crate::engines::Engines;
use crate::location::{Location, RemovalWatch};
use crate::maintenance::{LocalShard, Maintenance, ReplicatedShard, ShardOwner};
use crate::metrics::WriteTimer;
use crate::nested::NestedNodes;
use crate::readers::Readers;
use crate::recovery::{self, Replayed, Reports};
use crate::resources::Resources;
use crate::services::Request;
use crate::shards::{self, Planned, Shards};
use crate::{Clients, Error, MemberName, busy_poll, log_driver, settings};

/// Threads that perform blocking reads for the primary core.
const READERS: usize = 2;
/// How long a shutdown waits for terminated sessions to end.
const DRAIN: Duration = Duration::from_secs(10);

/// An open instance.
pub(crate) struct Instance {
    pub(crate) context: Rc<Context>,
    mode: Mode,
    maintenance: Rc<Maintenance>,
}

/// When a commit is durable, and who owns the shard.
enum Mode {
    /// A commit is durable in the local WAL, and one core owns the shard until the instance stops.
    Local(Box<Primary>),
    /// A commit is durable on a Raft quorum, and the replica owns the shard.
    Replicated(Rc<Replica>, MemberName),
}

/// The inputs of an instance's background tasks.
pub(crate) struct Inputs {
    requests: mpsc::UnboundedReceiver<Request>,
    reports: Reports,
    removal: RemovalWatch,
    /// Incoming Raft messages of a cluster member.
    packets: Option<mpsc::Receiver<Packet>>,
    /// Lets a local log delay commits without spinning.
    commit_timer: Option<CommitTimer>,
    /// The supervisor of a cluster member.
    pub(crate) supervisor: Option<LocalFuture<Result<RestartNeeded, cairn_cluster::Error>>>,
}

impl Instance {
    /// Recovers the instance in `location`. Nothing commits until [`Self::start_background`] is called.
    pub(crate) async fn open(
        mut config: Config,
        engines: &Engines,
        location: &mut Location,
        client_address: String,
        shards: Shards,
        plugins: Plugins,
        resources: &Resources,
    ) -> Result<(Rc<Self>, Inputs), Error> {
        let (storage, reports, replayed) =
            recovery::run(&mut config, engines, location, &client_address, resources).await?;
        resources.hold_engines(&storage.engines);
        let readers = Readers::start(READERS).map_err(|error| Error::io("cannot start the reader threads", error))?;
        let (sender, requests) = mpsc::unbounded_channel();
        let (cancels, sessions_max) = (CancelRegistry::new(config.pg_connections_max), config.pg_connections_max);
        let accepted = CancelRegistry::new(sessions_max);
        let (node_metrics, sessions) = (resources.metrics(), [cancels.clone(), accepted.clone()]);
        let subscriptions = resources.subscriptions();
        let analytics = settings::analytics(&config, location.path())?;
        if matches!(replayed, Replayed::Replicated(_)) {
            crate::query_network::enable(&analytics, &config)?;
        }
        let context = Rc::new(Context {
            metrics: node_metrics.register(&storage.engines, &analytics),
            statistics: Arc::new(CumulativeStatistics::new(Box::new(move || {
                let sessions = sessions.iter().map(CancelRegistry::len).sum();
                [node_metrics.collect(sessions, sessions_max), subscriptions.metrics()].concat()
            }))),
            analytics,
            readers: Rc::new(readers),
            requests: sender,
            remote: RemoteSets::new(&config, matches!(replayed, Replayed::Replicated(_)))?,
            backups: Backups::new(&config, location, engines, storage.engines.clone(), shards.clone()),
            shards,
            unreplicated_tier: match replayed {
                Replayed::Replicated(_) => crate::hosted_members::unreplicated_tier(location.path())?,
                Replayed::Local(..) => None,
            },
            cancels,
            accepted,
            resources: resources.clone(),
            plugin_agent: Agent::new(
                plugins,
                config.instance_name.clone(),
                config.tier.clone(),
                engines.baked.is_none(),
            ),
            stopping: watch::Sender::new(false),
            is_baked: engines.baked.is_some(),
            storage,
            config,
        });
        let Context { config, storage, .. } = &*context;
        let removal = RemovalWatch::new(location);
        let mut inputs = Inputs { requests, reports, removal, packets: None, commit_timer: None, supervisor: None };
        let (mode, owner, note): (Mode, Rc<dyn ShardOwner>, _) = match replayed {
            Replayed::Local(mut shard, note) => {
                context.find_log_end(&mut shard).await?;
                let view = standalone_view(config, client_address, storage.log.clone());
                let primary = context.open_primary(*shard, Box::new(view), None)?;
                let owner = Rc::new(LocalShard { core: primary.core.clone(), log: storage.log.clone() });
                (Mode::Local(Box::new(primary)), owner, note)
            }
            Replayed::Replicated(member) => {
                let (membership, recovered) = *member;
                let name = MemberName {
                    instance: membership.instance_name().to_owned(),
                    cluster: membership.cluster_name().to_owned(),
                };
                let parts = ReplicaParts {
                    config: config.clone(),
                    node: context.clone(),
                    engines: storage.engines.clone(),
                    log: storage.log.clone(),
                    kick: storage.kick.clone(),
                    recovered,
                    clock: storage.clock,
                    cancels: context.cancels.clone(),
                    remote: context.remote.clone(),
                };
                let dir = location.data_dir().expect("a cluster member has a data directory");
                let running = membership.start(dir, Rc::new(engines.clone()), parts)?;
                (inputs.packets, inputs.supervisor) = (Some(running.packets), Some(running.supervisor));
                (Mode::Replicated(running.replica.clone(), name), Rc::new(ReplicatedShard(running.replica)), None)
            }
        };
        let maintenance = Maintenance::new(config, owner, storage, note, context.metrics.clone())?;
        Ok((Rc::new(Self { context, mode, maintenance }), inputs))
    }

    /// Returns the primary core of an instance with a local log.
    pub(crate) fn local_primary(&self) -> Option<&Primary> {
        match &self.mode {
            Mode::Local(primary) => Some(primary),
            Mode::Replicated(..) => None,
        }
    }

    /// Returns the replica of a cluster member.
    pub(crate) fn replica(&self) -> Option<Rc<Replica>> {
        if let Mode::Replicated(replica, _) = &self.mode { Some(replica.clone()) } else { None }
    }

    /// Prepares the database for clients. The second result completes if a per-core shard fails.
    ///
    /// A standalone instance starts its shards and reader cores now. A cluster member starts its reader cores when it
    /// becomes the leader.
    pub(crate) async fn start_serving(
        &self,
        planned: Planned,
        (engines, nodes): (&Engines, &NestedNodes),
        tasks: &mut JoinSet<()>,
    ) -> Result<(Clients, LocalFuture<Error>), Error> {
        let context = &self.context;
        let primary = match &self.mode {
            Mode::Local(primary) => primary,
            Mode::Replicated(replica, name) => {
                tokio::task::spawn_local(cairn_cluster::report_load(
                    Rc::downgrade(replica),
                    context.statistics.clone(),
                ));
                let clients = Clients::replicated(replica.clone(), name.clone(), context);
                return Ok((clients, Box::pin(std::future::pending())));
            }
        };
        let cores = context.start_cores()?;
        let shard_failure = planned.start(nodes, &primary.core).await?;
        let lease = Arc::new(SharedLease::unlimited());
        let (hosts, caller_cores) = context.attach_cores(primary, &cores, lease, engines.is_embedded)?;
        let reception = ListenerContext { hosts, ..self.polling_reception(primary, tasks)? };
        // The commits that set up an empty database are not changes of its users.
        let dirty_bytes = context.resources.dirty_bytes();
        dirty_bytes.mark_dumped(dirty_bytes.committed());
        let endpoint = context.client_endpoint(reception, AccessControl::standalone(&context.config));
        context.start_sql_tasks(primary)?;
        Ok((Clients::local(endpoint, caller_cores, context), shard_failure))
    }

    /// Like [`Self::start_serving`], for a shard of a standalone server. Its only clients are that server's coordinators.
    pub(crate) fn start_serving_host(
        &self,
        primary: &Primary,
        inputs: &mut Inputs,
        tasks: &mut JoinSet<()>,
    ) -> Result<Clients, Error> {
        // Each shard sees only its share of the commits, so without a delay their groups are small and their syncs many.
        let timer = CommitTimer::new().map_err(|error| Error::io("cannot create the commit timer", error))?;
        inputs.commit_timer = Some(timer);
        self.context.start_sql_tasks(primary)?;
        let endpoint = self.context.participant_endpoint(self.polling_reception(primary, tasks)?);
        Ok(Clients::local(endpoint, None, &self.context))
    }

    /// Returns the protocol settings of a local instance, and starts busy polling for its sessions.
    fn polling_reception(&self, primary: &Primary, tasks: &mut JoinSet<()>) -> Result<ListenerContext, Error> {
        let reception = self.context.reception(primary, None)?;
        let duration = busy_poll::duration(self.context.config.pg_busy_poll);
        if !duration.is_zero() {
            tasks.spawn_local(busy_poll::run(reception.attention.clone(), self.context.analytics.clone(), duration));
        }
        Ok(reception)
    }

    /// Starts the log driver, maintenance and the receiver of applier reports. The result completes when the log or an
    /// engine has failed.
    pub(crate) fn start_background(
        &self,
        inputs: Inputs,
        tasks: &mut JoinSet<()>,
    ) -> impl Future<Output = Error> + use<> {
        let Context { config, storage, analytics, .. } = &*self.context;
        let (log, kick) = (storage.log.clone(), storage.kick.clone());
        let timer = WriteTimer::new(self.context.metrics.clone());
        let driver = match &self.mode {
            Mode::Local(primary) => {
                if config.durability == Durability::Os {
                    tasks.spawn_local(log_driver::sync_periodically(log.clone(), primary.core.clone()));
                }
                // With a single processor, spinning would take it from the clients whose commits the group waits for.
                let (spins, analytics) = (!busy_poll::duration(config.pg_busy_poll).is_zero(), analytics.clone());
                let may_spin = move || spins && !analytics.uses_idle_cpu();
                spawn_local(log_driver::drive_local(
                    log,
                    kick,
                    timer,
                    primary.core.clone(),
                    may_spin,
                    inputs.commit_timer,
                    inputs.removal,
                ))
            }
            Mode::Replicated(replica, _) => {
                let packets = inputs.packets.expect("a cluster member receives Raft messages");
                spawn_local(log_driver::drive_replicated(
                    log,
                    kick,
                    timer,
                    replica.clone(),
                    storage.appliers.clone(),
                    packets,
                    inputs.removal,
                ))
            }
        };
        tasks.spawn_local(self.maintenance.clone().run(inputs.requests));
        let receiver = spawn_local(receive_reports(self.maintenance.owner(), inputs.reports));
        let is_local = self.local_primary().is_some();
        async move {
            tokio::select! {
                biased;
                error = driver => {
                    let error = error.unwrap_or_else(Error::from);
                    if is_local { Error::LogFailed(Box::new(error)) } else { error }
                }
                error = receiver => error.unwrap_or_else(Error::from),
            }
        }
    }

    /// Terminates the sessions, waits for them to end, and writes a checkpoint. A leader first transfers its
    /// leadership.
    pub(crate) async fn stop(&self) -> Result<(), Error> {
        let Context { config, cancels, accepted, plugin_agent, stopping, .. } = &*self.context;
        stopping.send_replace(true);
        plugin_agent.stop().await;
        // A deletion of expired rows that takes longer ends with the other tasks.
        let _ = tokio::time::timeout(DRAIN, stopping.closed()).await;
        end_sessions(accepted).await;
        match &self.mode {
            Mode::Replicated(replica, _) => replica.stop_serving(DRAIN).await,
            Mode::Local(primary) => {
                end_sessions(cancels).await;
                let _ = tokio::time::timeout(DRAIN, primary.core.release_sequence_reservations()).await;
            }
        }
        if config.memory { Ok(()) } else { self.maintenance.checkpoint().await }
    }

    /// Stops the nested nodes after the database has stopped, and removes the shards that are no longer needed.
    pub(crate) async fn stop_nested(&self, nodes: &NestedNodes) -> Result<(), Error> {
        let Context { config, cancels, shards, .. } = &*self.context;
        let spare = match self.local_primary() {
            Some(primary) if cancels.is_empty() && !config.memory => shards.spare(&primary.core),
            _ => Vec::new(),
        };
        if !spare.is_empty() {
            // Rebalancing runs in the background. Its last move must be durable before a shard is removed.
            self.maintenance.checkpoint().await?;
        }
        match nodes.stop().await {
            // Its replica set has the member's commits.
            Err(error) if self.replica().is_some() => tracing::error!(%error, "cannot stop a hosted member cleanly"),
            stopped => stopped?,
        }
        for number in spare {
            if let Err(error) = shards::remove(&nodes.directory, number) {
                tracing::warn!(number, %error, "cannot remove an empty shard");
            }
        }
        Ok(())
    }

    /// Terminates the sessions that remain after a failure, including those on reader cores, and breaks the reference
    /// cycles of the instance, so that it is freed together with its tasks.
    pub(crate) fn close(&self) {
        self.context.cancels.end_all();
        if let Mode::Replicated(replica, _) = &self.mode {
            replica.close();
        }
    }
}

/// Returns the source of the cluster views for a standalone instance, which appears as the leader of one replica.
fn standalone_view(config: &Config, clients: String, log: Log) -> impl Fn() -> ReplicaSetOverview + use<> {
    let domain = config.failure_domain.iter().map(|(key, value)| format!("{key}={value}"));
    let instance = InstanceOverview {
        number: 1,
        name: config.instance_name.clone(),
        role: "leader".to_owned(),
        votes: true,
        online: true,
        clients,
        tier: config.tier.clone(),
        failure_domain: domain.collect::<Vec<_>>().join(","),
        ..InstanceOverview::default()
    };
    move || {
        let last = log.with(|wal| wal.synced()).0;
        let instances = vec![InstanceOverview { matched: Some(last), ..instance.clone() }];
        ReplicaSetOverview { term: None, copies_wanted: 1, last, instances, ..ReplicaSetOverview::default() }
    }
}

/// Passes the reports of the applier threads to the shard. Completes when one has failed, after poisoning the shard.
async fn receive_reports(owner: Rc<dyn ShardOwner>, mut reports: Reports) -> Error {
    while let Some(report) = reports.recv().await {
        match report {
            Report::Applied(code, index) => owner.on_shard(&mut |shard| shard.applied(code, index)),
            Report::Failed(error) => {
                owner.on_shard(&mut |shard| shard.poison(error.to_string()));
                return *error;
            }
        }
    }
    std::future::pending().await
}

/// Terminates the sessions of a registry, and gives them some time to end.
async fn end_sessions(sessions: &CancelRegistry) {
    sessions.end_all();
    let deadline = tokio::time::Instant::now() + DRAIN;
    while !sessions.is_empty() && tokio::time::Instant::now() < deadline {
        tokio::time::sleep(Duration::from_millis(10)).await;
    }
}
