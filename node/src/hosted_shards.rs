//! The per-core shards of a cluster member. Each is a node of its own on one thread, with the directory `DIR/cores/N`, a
//! Raft group, a coordinator and a port for clients. It shares its host's peer listener, audit log and metrics.
//!
//! A shard reopens alone to install a snapshot. If its storage fails, the host stops.

use std::collections::BTreeSet;
use std::convert::Infallible;
use std::net::{SocketAddr, TcpListener};
use std::path::{Path, PathBuf};
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

use cairn_base::seam::{Disk, RealDisk};
use cairn_cluster::hosted::{MissingShard, TIER, is_expelled, request_shards, shard_directories};
use cairn_cluster::{BackupPart, BoxError, Replica};
use cairn_config::Config;
use cairn_sql_analytics::start_detached;
use cairn_sql_session::{CumulativeStatistics, RemoteTier};
use tokio::sync::{oneshot, watch};
use tokio::task::JoinSet;

use crate::lifecycle::{Stop, run_in};
use crate::resources::Resources;
use crate::{Clients, Error, Options, machine, shard};

/// The pause before a shard that the cluster has refused may start again.
const RETRY: Duration = Duration::from_secs(5);

/// A shard's view of its host.
pub(crate) struct Host {
    pub(crate) resources: Resources,
    statistics: Arc<CumulativeStatistics>,
    stop: watch::Receiver<bool>,
}

impl Host {
    /// Completes when the shard must stop.
    pub(crate) fn stopped(&self) -> impl Future<Output = ()> + use<> {
        let mut stop = self.stop.clone();
        async move { drop(stop.wait_for(|stop| *stop).await) }
    }
}

/// Starts and stops the shards of a host. Dropping it stops them too.
pub(crate) struct HostedShards {
    options: Options,
    directory: PathBuf,
    resources: Resources,
    statistics: Arc<CumulativeStatistics>,
    stop: watch::Sender<bool>,
}

/// The threads of the shards, each of which ends with its number.
type Threads = JoinSet<Result<u32, Error>>;

/// Returns the shards that have rows but no Raft group yet.
fn unreplicated(data: &Path) -> Result<Vec<u32>, Error> {
    Ok(shard_directories(data)?.iter().filter(|shard| shard.tier.is_none()).map(|shard| shard.number).collect())
}

/// Returns the tier of such shards. The leader needs it to open the catalog before it can list them there.
pub(crate) fn unreplicated_tier(data: &Path) -> Result<Option<RemoteTier>, Error> {
    let mut tier = RemoteTier::named(TIER);
    tier.clusters.extend(unreplicated(data)?.into_iter().map(|number| (format!("{TIER}/{number}").into(), 1)));
    Ok(Some(tier).filter(|tier| !tier.clusters.is_empty()))
}

/// Moves the shards of a restored backup from `tiers/cores-N` to `cores/N`.
pub(crate) fn adopt_restored(data: &Path) -> std::io::Result<()> {
    for entry in std::fs::read_dir(data.join("tiers")).into_iter().flatten() {
        let path = entry?.path();
        let number = path.file_name().and_then(|name| name.to_str()?.strip_prefix("cores-")?.parse::<u32>().ok());
        if let Some(number) = number.filter(|_| !path.join("INSTANCE").exists()) {
            RealDisk.create_dir_all(&data.join(TIER))?;
            RealDisk.rename(&path, &data.join(TIER).join(number.to_string()))?;
            RealDisk.sync_dir(&data.join(TIER))?;
        }
    }
    Ok(())
}

impl HostedShards {
    pub(crate) fn new(
        options: &Options,
        directory: &Path,
        resources: &Resources,
        statistics: Arc<CumulativeStatistics>,
    ) -> Rc<Self> {
        let (options, resources) = (options.clone(), resources.clone());
        Rc::new(Self {
            options,
            directory: directory.to_owned(),
            resources,
            statistics,
            stop: watch::Sender::new(false),
        })
    }

    /// Runs the shards that the directory has or the catalog lists. Completes if one fails.
    pub(crate) async fn run(self: Rc<Self>, replica: Rc<Replica>) -> Error {
        tokio::select! {
            Err(error) = self.create(&replica) => error,
            ended = self.supervise() => ended.map_or_else(|error| error, |never| match never {}),
        }
    }

    /// Stops all shards, and waits for their checkpoints.
    pub(crate) async fn stop(&self) {
        self.stop.send_replace(true);
        self.stop.closed().await;
    }

    async fn create(&self, replica: &Replica) -> Result<(), Error> {
        let (config, stored) = (&self.options.config, unreplicated(&self.directory)?);
        let cores = if config.shard_per_core == Some(true) { machine::cores(config.cores) as u32 } else { 0 };
        if cores > 0 || !stored.is_empty() {
            request_shards(replica, cores, stored).await?;
        }
        Ok(())
    }

    async fn supervise(&self) -> Result<Infallible, Error> {
        let (mut running, mut threads) = (BTreeSet::new(), Threads::new());
        let (routes, existing) = (self.resources.shard_routes(), shard_directories(&self.directory)?);
        routes.cores.get_or_init(|| machine::cores(self.options.config.cores));
        for shard in &existing {
            if let Some(tier) = &shard.tier {
                running.insert(shard.number);
                self.start(shard.number, self.config(shard.number, tier, existing.len()), &mut threads)?;
            }
        }
        loop {
            tokio::select! {
                Some(ended) = threads.join_next() => {
                    running.remove(&ended??);
                }
                (number, missing) = routes.next_missing() => if running.insert(number) {
                    self.start(number, self.prepare(number, missing)?, &mut threads)?;
                },
            }
        }
    }

    /// Prepares the directory of a shard that is about to found or join its group.
    fn prepare(&self, number: u32, missing: MissingShard) -> Result<Config, Error> {
        let MissingShard { replica_set, cluster_id, primary, count } = missing;
        let tier = replica_set.split('/').next().unwrap_or(TIER);
        let config = Config { peers: primary, ..self.config(number, tier, count) };
        let path = &config.data_dir;
        RealDisk.create_dir_all(path).map_err(|error| Error::io(format!("cannot create {}", path.display()), error))?;
        // The shard of a standalone server brings its rows like one from a backup.
        if unreplicated(&self.directory)?.contains(&number) && !path.join("PART").exists() {
            BackupPart { database: cluster_id, cluster: replica_set }.write(path)?;
        }
        Ok(config)
    }

    /// Returns the configuration of one of `count` shards.
    fn config(&self, number: u32, tier: &str, count: usize) -> Config {
        let host = &self.options.config;
        Config {
            instance_name: Config::defaults().instance_name,
            has_explicit_name: false,
            tier: tier.to_owned(),
            data_dir: self.directory.join(TIER).join(number.to_string()),
            iproto_advertise: Some(format!("{}/{number}", host.peer_address())),
            peers: vec![host.peer_address().to_owned()],
            replication_factor: 1,
            own_tiers: Vec::new(),
            tiers: Vec::new(),
            cores: 1,
            shard_per_core: None,
            pg_read_listen: None,
            ..shard::with_memory_share(host, count.max(1))
        }
    }

    fn start(&self, number: u32, config: Config, threads: &mut Threads) -> Result<(), Error> {
        let own = &self.options.config;
        if own.shard_per_core == Some(false) || number as usize > machine::cores(own.cores) {
            tracing::warn!(number, "the replica set has more shards than this instance is configured for; running all");
        }
        let mut options = Options { config, ..self.options.clone() };
        let listener = listen(&mut options, number)?;
        let host = Host {
            resources: self.resources.clone(),
            statistics: self.statistics.clone(),
            stop: self.stop.subscribe(),
        };
        let ((sender, ended), directory) = (oneshot::channel(), self.directory.clone());
        let started = start_detached(std::thread::Builder::new().name(format!("shard-{number}")), move || {
            let _span = tracing::error_span!("shard", number).entered();
            if let Err(Err(error)) = sender.send(run(number, &options, &host, listener.as_ref())) {
                tracing::error!(%error, "cannot stop the shard cleanly");
            }
        });
        started.map_err(|error| Error::io(format!("cannot start shard {number}"), error))?;
        threads.spawn_local(async move {
            match ended.await.unwrap_or(Err(Error::ThreadExited("shard"))) {
                Ok(()) => {}
                Err(Error::Cluster(reason @ cairn_cluster::Error::Refused(_))) => {
                    tracing::warn!(number, %reason, "a shard has stopped");
                    if is_expelled(&reason) {
                        set_aside(&directory, number)
                            .map_err(|error| Error::io("cannot move an expelled shard", error))?;
                    }
                    tokio::time::sleep(RETRY).await;
                }
                Err(error) => return Err(Error::Shard { name: number.to_string(), source: Box::new(error) }),
            }
            Ok(number)
        });
        Ok(())
    }
}

/// Renames the directory of an expelled shard, so that it can join again if its host stays in the cluster.
fn set_aside(data: &Path, number: u32) -> std::io::Result<()> {
    let (shards, name) = (data.join(TIER), format!("expelled-{number}-{:08x}", rand::random::<u32>()));
    RealDisk.rename(&shards.join(number.to_string()), &shards.join(name))?;
    RealDisk.sync_dir(&shards)
}

/// Opens a shard's port, if its host has one. With an advertised address it is `number` above the host's, and otherwise
/// any free port.
fn listen(options: &mut Options, number: u32) -> Result<Option<TcpListener>, Error> {
    let Some(host) = options.client_address else { return Ok(None) };
    let mut address = SocketAddr::new(host.ip(), 0);
    if let Some(advertised) = &mut options.config.pg_advertise {
        let above = |port: u16| port.checked_add(number.try_into().ok()?);
        let shifted = advertised
            .rsplit_once(':')
            .and_then(|(name, port)| Some((format!("{name}:{}", above(port.parse().ok()?)?), above(host.port())?)));
        let (name, port) = shifted.ok_or_else(|| Error::Config(format!("the port of shard {number} exceeds 65535")))?;
        *advertised = name;
        address.set_port(port);
    }
    let failed = |error| Error::io(format!("cannot listen on {address} for the clients of shard {number}"), error);
    let listener = TcpListener::bind(address).map_err(failed)?;
    listener.set_nonblocking(true).map_err(failed)?;
    options.client_address = Some(listener.local_addr().map_err(failed)?);
    Ok(Some(listener))
}

/// Runs a shard on the calling thread.
fn run(number: u32, options: &Options, host: &Host, listener: Option<&TcpListener>) -> Result<(), Error> {
    loop {
        let (listener, stopped) = (listener.map(TcpListener::try_clone), host.stopped());
        let statistics = host.statistics.clone();
        let frontend = move |clients: Clients| async move {
            statistics.set_hosted_shard(number, clients.statistics());
            tokio::select! {
                () = stopped => Ok(()),
                failed = accept(listener, clients) => failed,
            }
        };
        if run_in(Some(host), options.clone(), Box::new(|clients| Box::pin(frontend(clients))))? == Stop::Requested {
            return Ok(());
        }
    }
}

async fn accept(listener: Option<std::io::Result<TcpListener>>, clients: Clients) -> Result<(), BoxError> {
    let Some(listener) = listener else { return std::future::pending().await };
    let listener = tokio::net::TcpListener::from_std(listener?)?;
    loop {
        match listener.accept().await {
            Ok((stream, _)) => {
                // This fails only if the connection is already closed.
                let _ = stream.set_nodelay(true);
                clients.serve_tcp(stream);
            }
            Err(error) => Clients::pause_after_failed_accept(&error).await,
        }
    }
}
