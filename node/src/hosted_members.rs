//! The [nested nodes](crate::nested) of a cluster member, which are members of other Raft groups and share its peer
//! listener.
//!
//! A shard has the directory `DIR/cores/N`, a coordinator and a port for clients. If its storage fails, the host stops.
//! An arbiter has the directory `DIR/arbiters/GROUP`. After a failure it stays stopped, until the host restarts or the
//! catalog leader assigns it again.

use std::collections::BTreeSet;
use std::convert::Infallible;
use std::net::{SocketAddr, TcpListener};
use std::path::Path;
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

use cairn_base::seam::{Disk, RealDisk};
use cairn_cluster::hosted::arbiters::{self, Assignment};
use cairn_cluster::hosted::{MemberKey, MissingShard, TIER, Wanted, is_expelled, request_shards, shard_directories};
use cairn_cluster::{BackupPart, BoxError, Replica};
use cairn_config::Config;
use cairn_plugin_host::Plugins;
use cairn_sql_session::{CumulativeStatistics, RemoteTier};
use tokio::task::JoinSet;

use crate::lifecycle::Frontend;
use crate::nested::{NestedNode, NestedNodes};
use crate::{Clients, Error, Options, machine};

/// The pause before a shard that the cluster has refused may start again.
const RETRY: Duration = Duration::from_secs(5);
/// An arbiter's log is short, and a host may have many.
const ARBITER_SEGMENT_BYTES_MAX: u64 = 8 << 20;

/// The members that run on a host.
pub(crate) struct HostedMembers {
    nodes: Rc<NestedNodes>,
    /// The host's statistics, which list those of its shards.
    statistics: Arc<CumulativeStatistics>,
    running: BTreeSet<MemberKey>,
    /// One task for each running member, which ends with it.
    watchers: JoinSet<Result<MemberKey, Error>>,
}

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

impl HostedMembers {
    /// Runs the members that the directory has or the catalog leader asks for. Completes if a shard fails.
    pub(crate) async fn run(
        nodes: Rc<NestedNodes>,
        replica: Rc<Replica>,
        statistics: Arc<CumulativeStatistics>,
    ) -> Error {
        let mut members = Self { nodes: nodes.clone(), statistics, running: BTreeSet::new(), watchers: JoinSet::new() };
        tokio::select! {
            Err(error) = create_shards(&nodes, &replica) => error,
            ended = members.supervise() => ended.map_or_else(|error| error, |never| match never {}),
        }
    }

    async fn supervise(&mut self) -> Result<Infallible, Error> {
        let (routes, shards) = (self.nodes.resources.hosted_routes(), shard_directories(&self.nodes.directory)?);
        routes.cores.get_or_init(|| machine::cores(self.nodes.options.config.cores));
        for shard in &shards {
            if let Some(tier) = &shard.tier {
                self.start_shard(shard.number, self.shard_config(shard.number, tier, shards.len()))?;
            }
        }
        for group in arbiters::stored(&self.nodes.directory)? {
            self.start_arbiter(group, None);
        }
        loop {
            tokio::select! {
                Some(ended) = self.watchers.join_next() => {
                    self.running.remove(&ended??);
                }
                (key, wanted) = routes.next_wanted() => match wanted {
                    _ if self.running.contains(&key) => {}
                    Wanted::Shard(number, missing) => self.start_shard(number, self.prepare_shard(number, missing)?)?,
                    Wanted::Arbiter(assignment) => self.start_arbiter(assignment.group.clone(), Some(assignment)),
                },
            }
        }
    }

    /// Prepares the directory of a shard that is about to found or join its group.
    fn prepare_shard(&self, number: u32, missing: MissingShard) -> Result<Config, Error> {
        let MissingShard { replica_set, cluster_id, primary, count } = missing;
        let tier = replica_set.split('/').next().unwrap_or(TIER);
        let config = Config { peers: primary, ..self.shard_config(number, tier, count) };
        let path = &config.data_dir;
        RealDisk.create_dir_all(path).map_err(|error| Error::io(format!("cannot create {}", path.display()), error))?;
        // The shard of a standalone server brings its rows like one from a backup.
        if unreplicated(&self.nodes.directory)?.contains(&number) && !path.join("PART").exists() {
            BackupPart { database: cluster_id, cluster: replica_set }.write(path)?;
        }
        Ok(config)
    }

    /// Returns the configuration of one of `count` shards.
    fn shard_config(&self, number: u32, tier: &str, count: usize) -> Config {
        let host: &str = self.nodes.options.config.peer_address();
        Config {
            iproto_advertise: Some(MemberKey::Shard(number).address_on(host)),
            peers: vec![host.to_owned()],
            ..self.nodes.shard_config(number as usize, tier, count)
        }
    }

    fn start_shard(&mut self, number: u32, config: Config) -> Result<(), Error> {
        let host = &self.nodes.options.config;
        if host.shard_per_core == Some(false) || number as usize > machine::cores(host.cores) {
            tracing::warn!(number, "the replica set has more shards than this instance is configured for; running all");
        }
        let mut options = Options { config, ..self.nodes.options.clone() };
        let (listener, statistics) = (listen(&mut options, number)?, self.statistics.clone());
        let frontend = Box::new(move || -> Frontend {
            let (listener, statistics) = (listener.as_ref().map(TcpListener::try_clone), statistics.clone());
            Box::new(move |_, clients| {
                statistics.set_hosted_shard(number, clients.statistics());
                Box::pin(accept(listener, clients))
            })
        });
        let (name, resources) = (format!("shard-{number}"), self.nodes.resources.for_replicated_shard());
        let ended = self.nodes.start(NestedNode { name, options, resources, frontend })?;
        let directory = self.nodes.directory.clone();
        self.watch(MemberKey::Shard(number), async move {
            match ended.await {
                Err(Error::Cluster(reason @ cairn_cluster::Error::Refused(_))) => {
                    tracing::warn!(number, %reason, "a shard has stopped");
                    if is_expelled(&reason) {
                        set_aside(&directory, number)
                            .map_err(|error| Error::io("cannot move an expelled shard", error))?;
                    }
                    tokio::time::sleep(RETRY).await;
                    Ok(())
                }
                ended => ended.map_err(|error| Error::Shard { name: number.to_string(), source: Box::new(error) }),
            }
        });
        Ok(())
    }

    /// Starts the arbiter of `group`. With an assignment it joins as a new member.
    fn start_arbiter(&mut self, group: String, assignment: Option<Assignment>) {
        let (nodes, key) = (self.nodes.clone(), MemberKey::Arbiter(group.clone()));
        let options = arbiter_options(&nodes, &group, assignment.as_ref());
        let run = async move {
            let path = options.config.data_dir.clone();
            if assignment.is_some() {
                arbiters::create_directory(&path)?;
            }
            let frontend = Box::new(|| -> Frontend { Box::new(|_, _| Box::pin(std::future::pending())) });
            let (name, resources) = ("arbiter".to_owned(), nodes.resources.for_arbiter());
            let ended = nodes.start(NestedNode { name, options, resources, frontend })?;
            match ended.await {
                Err(Error::Cluster(reason)) if is_expelled(&reason) => arbiters::remove_directory(&path)?,
                ended => return ended,
            }
            tracing::info!(directory = %path.display(), "removed a hosted arbiter");
            Ok(())
        };
        self.watch(key, async move {
            run.await.unwrap_or_else(|error: Error| tracing::warn!(group, %error, "a hosted arbiter has stopped"));
            Ok(())
        });
    }

    fn watch(&mut self, key: MemberKey, ended: impl Future<Output = Result<(), Error>> + 'static) {
        self.running.insert(key.clone());
        self.watchers.spawn_local(async move { ended.await.map(|()| key) });
    }
}

async fn create_shards(nodes: &NestedNodes, replica: &Replica) -> Result<(), Error> {
    let (config, stored) = (&nodes.options.config, unreplicated(&nodes.directory)?);
    let cores = if config.shard_per_core == Some(true) { machine::cores(config.cores) as u32 } else { 0 };
    if cores > 0 || !stored.is_empty() {
        request_shards(replica, cores, stored).await?;
    }
    Ok(())
}

fn arbiter_options(nodes: &NestedNodes, group: &str, assignment: Option<&Assignment>) -> Options {
    let (host, routes) = (&nodes.options.config, nodes.resources.hosted_routes());
    let address: &str = routes.host_address.get().map_or(host.peer_address(), String::as_str);
    let mut config = Config {
        iproto_advertise: Some(MemberKey::Arbiter(group.to_owned()).address_on(address)),
        peers: Vec::from_iter(assignment.map(|assignment| assignment.leader.clone())),
        pg_advertise: Some("-".to_owned()),
        log_segment_bytes: host.log_segment_bytes.min(ARBITER_SEGMENT_BYTES_MAX),
        ..nodes.config(arbiters::directory(&nodes.directory, group), arbiters::TIER)
    };
    if let Some(assignment) = assignment {
        (config.instance_name, config.has_explicit_name) = (assignment.name.clone(), true);
    }
    Options { config, plugins: Plugins::default(), client_address: None, ..nodes.options.clone() }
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
