//! Startup of a cluster member, and its periodic supervision.
//!
//! The node calls [`Membership::establish`], [`Membership::open_engines`] and [`Membership::recover`]. If the instance
//! has no Raft state yet, the node calls [`Membership::fetch_first_snapshot`] and recovers again. The instance
//! exchanges no Raft messages before [`Membership::start`].

use std::net::ToSocketAddrs;
use std::path::PathBuf;
use std::rc::Rc;
use std::time::Duration;

use cairn_base::seam::OsRng;
use cairn_config::Config;
use cairn_raft::{Group, Member, Settings};
use cairn_sql_session::LocalFuture;
use cairn_storage::{DataDir, Layout, Log, LogHome, LogNote, Registered};
use cairn_txn::Shard;
use cairn_wal::Place;
use tokio::net::TcpListener;
use tokio::sync::mpsc;
use tokio::time::sleep;

use crate::bootstrap::{self, Admission, Fetched, existing_member, fetch_snapshot, first_snapshot, found, join};
use crate::credentials::Credentials;
use crate::directory::{self, BackupPart, Identity};
use crate::handshake::{HandshakeError, InstanceInfo, Placement, Request, dial};
use crate::hosted::MemberKey;
use crate::hosted::arbiters::{self, is_hosted};
use crate::node::LocalStorage;
use crate::peer_listener::PeerListener;
use crate::replica::{Recovered, Replica, ReplicaParts};
use crate::router::Router;
use crate::storage::wal_options;
use crate::transport::{Packet, Transport};
use crate::{Error, TICK, secret};

/// Interval of the supervisor's checks.
const SUPERVISE_INTERVAL: Duration = Duration::from_secs(1);
/// Capacity of the queue between the peer listener and the log driver, in packets.
const PACKETS_MAX: usize = 1_024;

/// An instance that belongs to a replica set and has not started yet.
pub struct Membership {
    identity: Identity,
    credentials: Credentials,
    own: InstanceInfo,
    listener: Listener,
    /// See [`PeerListener::database`].
    database: Option<Vec<String>>,
}

/// The source of a member's peer connections.
enum Listener {
    Port(TcpListener),
    /// Its host.
    Host(MemberKey),
}

/// A started member. The node must drive the replica and poll the supervisor.
pub struct Running {
    /// The local replica.
    pub replica: Rc<Replica>,
    /// Incoming Raft messages, for [`Replica::receive`].
    pub packets: mpsc::Receiver<Packet>,
    /// Completes when the instance has to stop: to install a snapshot, or because the cluster refuses it.
    pub supervisor: LocalFuture<Result<RestartNeeded, Error>>,
}

/// The instance has received a snapshot, which the next start installs in place of the engines' files.
#[derive(Clone, Copy, Debug)]
pub struct RestartNeeded;

impl Membership {
    /// Binds the peer address, and founds or joins a cluster unless `dir` already belongs to one. For an instance that
    /// was placed in a tier's replica set, `config` is changed to describe that replica set.
    pub async fn establish(
        config: &mut Config,
        dir: &mut DataDir,
        storage: &dyn LocalStorage,
        client_address: String,
    ) -> Result<Self, Error> {
        let is_new = dir.layout == Layout::Single;
        if is_new && config.founds_cluster() {
            secret::make(config)?;
        }
        let credentials = Credentials::read(config)?;
        let listener = match MemberKey::of(config.peer_address()) {
            Some(key) => Listener::Host(key),
            None => Listener::Port(listen(config, &credentials).await?),
        };
        let mut own = describe_self(config, client_address, &listener)?;
        if is_new {
            own.brings = BackupPart::read(&dir.path)?;
        }
        if is_new
            && config.founds_cluster()
            && !directory::has_data(dir)
            && let Listener::Port(listener) = &listener
            && let Some(member) = existing_member(listener, &credentials, &config.cluster_name).await
        {
            let message = "the data directory is empty, but a cluster lists this address: joining as a new instance";
            tracing::warn!(%member, "{message}");
            config.peers = vec![member];
        }
        let configured_peers = config.peers.clone();
        crate::default_shards::configure(config, is_new, !directory::has_data(dir));
        let identity = match &listener {
            _ if !is_new => Identity::read(dir)?,
            Listener::Host(MemberKey::Arbiter(group)) => {
                arbiters::join(config, dir, (&mut own, group), &credentials).await?
            }
            _ => enter(config, dir, storage, &mut own, &credentials).await?,
        };
        let database = match identity.sent_to.clone() {
            // A hosted arbiter is configured with a member of its own group, and stores the addresses of the database.
            Some(others) if !is_hosted(&own.peer) => {
                config.peers = others;
                Some(configured_peers)
            }
            known => known,
        };
        bootstrap::install(dir)?;
        own.arbiter = identity.arbiter;
        Ok(Self { identity, credentials, own, listener, database })
    }

    /// Returns the name of this instance.
    pub fn instance_name(&self) -> &str {
        &self.identity.name
    }

    /// Returns the name of its cluster, which is the same in all replica sets.
    pub fn cluster_name(&self) -> &str {
        let Identity { cluster_name: group, sent_to, .. } = &self.identity;
        // The group of a placed replica set is named CLUSTER.TIER.NUMBER.
        sent_to.as_ref().and_then(|_| group.rsplitn(3, '.').nth(2)).unwrap_or(group)
    }

    /// Opens the engines of the instance. An arbiter has none.
    pub fn open_engines(&self, dir: &DataDir, storage: &dyn LocalStorage) -> Result<Vec<Registered>, Error> {
        self.identity.open_engines(storage, &directory::engines_directory(dir, &storage.engine_names())?)
    }

    /// Opens the WAL into `log`, and applies the entries that are known to be committed through `shard`. Returns `None`
    /// if the instance has no Raft state and needs its first snapshot.
    pub fn recover(
        &self,
        config: &Config,
        dir: &DataDir,
        log: &Log,
        shard: &mut Shard,
        engines: &[Registered],
    ) -> Result<Option<Recovered>, Error> {
        const FAILED: &str = "cannot recover the Raft log";
        let place = Place { disk: dir.disk.clone(), dir: dir.cluster_log() };
        let noted = LogNote::of_cluster(dir).check()?;
        let wal = LogHome { place, options: wal_options(config), device: None, noted };
        let snapshot = directory::installed_snapshot(dir)?;
        let restored = cairn_replica::restore_with_report(
            wal,
            directory::GROUP,
            &mut OsRng,
            log,
            shard,
            engines,
            snapshot.as_ref(),
        );
        let (restored, replayed) = restored.map_err(|error| Error::failed(FAILED, error))?;
        if let Some(torn) = &replayed.wal.torn {
            tracing::warn!(%torn, "truncated an incomplete record at the end of the WAL");
        }
        if restored.is_some() {
            tracing::info!(
                wal_records = replayed.wal.replayed,
                replayed_transactions = replayed.transactions,
                applied_index = shard.durable_point().index.0,
                undecided_entries = replayed.undecided,
                "recovery complete"
            );
        }
        directory::remove_seal(dir)?;
        let Some(restored) = restored else { return Ok(None) };
        let settings = Settings {
            id: self.identity.id,
            election_ticks: config.election_timeout.as_millis().div_ceil(TICK.as_millis()) as usize,
            heartbeat_ticks: 1,
            entry_bytes_max: 1 << 20,
            seed: u64::from_str_radix(&self.identity.cluster[..16], 16).unwrap_or(0),
        };
        let group = Group::open(settings, restored).map_err(|error| Error::failed(FAILED, error.to_string()))?;
        Ok(Some(Recovered { group, applied: shard.durable_point() }))
    }

    /// Fetches and installs the first snapshot. The engines and the WAL must be closed.
    pub async fn fetch_first_snapshot(
        &self,
        config: &Config,
        dir: &DataDir,
        storage: &dyn LocalStorage,
    ) -> Result<(), Error> {
        let fetch = first_snapshot(config, storage, dir, &self.identity, &self.credentials);
        if is_hosted(&self.own.peer) { arbiters::within_join_timeout(fetch).await } else { fetch.await }
    }

    /// Checks that `config` agrees with the directory on whether the instance is an arbiter, and adapts it to one.
    pub fn apply_role(&self, config: &mut Config) -> Result<(), Error> {
        let invalid = |message: &str| Err(Error::Config(message.to_owned()));
        if !self.identity.arbiter {
            if config.is_arbiter() && self.identity.sent_to.is_none() {
                tracing::warn!("this instance continues to store rows: an arbiter must join with an empty directory");
            }
            return Ok(());
        }
        if !config.is_arbiter() {
            return invalid(
                "the data directory belongs to an arbiter and contains no rows: \
                 start the instance with --tier arbiter, or join with an empty directory",
            );
        }
        if config.pg_read_listen.is_some() {
            return invalid("an arbiter stores no rows to read: instance.pg.read_listen must be empty");
        }
        // Startup reads the whole WAL, and an arbiter's checkpoint writes nothing, so frequent checkpoints are free.
        config.checkpoint_log_bytes = config.checkpoint_log_bytes.min(config.log_segment_bytes);
        Ok(())
    }

    /// Starts the Raft transport and the peer listener. The instance begins as a follower.
    pub fn start(self, dir: &DataDir, storage: Rc<dyn LocalStorage>, parts: ReplicaParts) -> Result<Running, Error> {
        let Self { identity, credentials, own, listener, database } = self;
        let router = Router::new(credentials.clone(), &identity, &parts.config.tier);
        let transport =
            Transport::start(identity.id, own.peer.clone(), identity.cluster.clone(), credentials.clone(), parts.clock)
                .map_err(|error| Error::failed("cannot start the Raft transport", error))?;
        let replica = Replica::new(parts, transport, router, LogNote::of_cluster(dir));
        replica.transport.follow(replica.group().members().present());
        let (configured, replication_factor) =
            (replica.config.replication_factor, replica.group().members().replication_factor());
        if configured > 1 && configured as usize != replication_factor {
            tracing::warn!(
                replication_factor,
                "cluster.default_replication_factor applies only to new clusters; use `cairn replication-factor`"
            );
        }
        let before = replica.group().members().get(identity.id).map(|member| member.peer.clone());
        if let Some(old) = before.filter(|before| database.is_some() && *before != own.peer) {
            tracing::warn!(%old, "the address of this instance has changed, but the coordinator uses only the old one");
        }
        let (sender, packets) = mpsc::channel(PACKETS_MAX);
        let peers = Rc::new(PeerListener {
            identity: identity.clone(),
            credentials: credentials.clone(),
            replica: replica.clone(),
            database,
            packets: sender,
            placement_lock: tokio::sync::Mutex::default(),
            kept_term: Default::default(),
            failures: Default::default(),
            hosted_lock: tokio::sync::Mutex::default(),
        });
        if peers.database.is_none() {
            tokio::task::spawn_local(peers.clone().maintain_hosted_shards());
        }
        tokio::task::spawn_local(peers.clone().balance());
        tokio::task::spawn_local(peers.clone().survey());
        crate::vitals::start(&replica, &own.peer);
        // The listener also runs during a shutdown, for the leadership transfer. It ends with the node's runtime.
        match listener {
            Listener::Port(listener) => {
                if let Some(routes) = replica.node.hosted_routes() {
                    routes.host_address.get_or_init(|| own.peer.clone());
                }
                tokio::task::spawn_local(peers.listen(listener));
            }
            Listener::Host(key) => drop(tokio::task::spawn_local(peers.listen_as_hosted(key))),
        }
        let own = own.member(identity.id, identity.name.clone());
        let staging = directory::snapshot_dir(dir);
        let supervisor = Supervisor { replica: replica.clone(), identity, credentials, own, storage, staging };
        Ok(Running { replica, packets, supervisor: Box::pin(supervisor.run()) })
    }
}

/// Founds or joins a cluster, and follows a placement in a tier's replica set.
async fn enter(
    config: &mut Config,
    dir: &mut DataDir,
    storage: &dyn LocalStorage,
    own: &mut InstanceInfo,
    credentials: &Credentials,
) -> Result<Identity, Error> {
    if config.founds_cluster() {
        return found(config, storage, dir, own, None);
    }
    let Placement { cluster_name, name, copies, others } = match join(config, dir, own, credentials, None).await? {
        Admission::Joined(identity) => return Ok(identity),
        Admission::Placed(placement) => placement,
    };
    let sent_to = Some(others.clone());
    (own.cluster_name, own.name, own.arbiter) = (cluster_name, Some(name), false);
    (config.replication_factor, config.peers) = (copies, others);
    if config.founds_cluster() {
        return found(config, storage, dir, own, sent_to);
    }
    match join(config, dir, own, credentials, sent_to).await? {
        Admission::Joined(identity) => Ok(identity),
        Admission::Placed(_) => {
            Err(Error::Protocol("cannot join: the assigned replica set placed this instance again".to_owned()))
        }
    }
}

/// Binds the address for other instances. Without credentials any process that reaches it could act as a member, so
/// only loopback addresses are allowed then.
async fn listen(config: &Config, credentials: &Credentials) -> Result<TcpListener, Error> {
    let context = format!("cannot listen on {} for other instances", config.iproto_listen);
    let resolved = config.iproto_listen.to_socket_addrs().map_err(|error| Error::failed(&context, error))?;
    if credentials.are_empty() && resolved.clone().any(|address| !address.ip().is_loopback()) {
        return Err(Error::Config(format!(
            "{context}: a non-loopback address requires authentication. \
             Set cluster.secret_file or instance.iproto.tls_certificate"
        )));
    }
    TcpListener::bind(resolved.collect::<Vec<_>>().as_slice()).await.map_err(|error| Error::failed(&context, error))
}

fn peer_address(config: &Config, listener: &Listener) -> Result<String, Error> {
    let Listener::Port(listener) = listener else { return Ok(config.peer_address().to_owned()) };
    let own = listener.local_addr()?;
    let host = config.iproto_listen.rsplit_once(':').map_or(config.iproto_listen.as_str(), |(host, _)| host);
    let peer = config.iproto_advertise.clone().unwrap_or_else(|| format!("{host}:{}", own.port()));
    if own.ip().is_unspecified() && config.iproto_advertise.is_none() {
        return Err(Error::Config(format!(
            "other instances cannot connect to {peer}: specify a reachable address with --iproto-advertise"
        )));
    }
    Ok(peer)
}

fn describe_self(config: &Config, client_address: String, listener: &Listener) -> Result<InstanceInfo, Error> {
    let peer = peer_address(config, listener)?;
    Ok(InstanceInfo {
        cluster_name: config.cluster_name.clone(),
        // Without a name, the cluster assigns one.
        name: config.chosen_name().map(str::to_owned),
        peer,
        clients: config.pg_advertise.clone().unwrap_or(client_address),
        tier: config.tier.clone(),
        failure_domain: config.failure_domain.clone(),
        brings: None,
        arbiter: config.is_arbiter(),
    })
}

/// Periodic work of a member: runs the governor, opens follower reads, reports address changes and fetches snapshots.
struct Supervisor {
    replica: Rc<Replica>,
    identity: Identity,
    credentials: Credentials,
    own: Member,
    storage: Rc<dyn LocalStorage>,
    /// The directory into which a snapshot is received.
    staging: PathBuf,
}

impl Supervisor {
    async fn run(self) -> Result<RestartNeeded, Error> {
        let replica = &self.replica;
        loop {
            sleep(SUPERVISE_INTERVAL).await;
            replica.govern(&self.own);
            if let Err(reason) = replica.open_for_reads() {
                tracing::warn!(%reason, "cannot accept read-only sessions");
            }
            // An expelled arbiter starts no election, so it goes on naming a leader that no longer sends to it.
            if (replica.is_leaderless() || is_hosted(&self.own.peer) && !replica.group().hears_leader())
                && let Some(refusal) = self.refusal().await
            {
                return Err(Error::Refused(refusal));
            }
            self.report_addresses().await;
            if replica.wants_snapshot()
                && let Some(leader) = replica.router.leader()
            {
                match self.catch_up(&leader).await {
                    Ok(true) => return Ok(RestartNeeded),
                    Ok(false) => {}
                    Err(reason) => tracing::debug!(%reason, "cannot fetch a snapshot; retrying"),
                }
            }
        }
    }

    /// Fetches a snapshot from the leader, and returns whether it was sealed for installation.
    async fn catch_up(&self, leader: &str) -> Result<bool, Error> {
        match fetch_snapshot(&*self.storage, &self.staging, &self.identity, &self.credentials, leader).await? {
            Fetched::Received(snapshot) => self.replica.take_snapshot(*snapshot),
            Fetched::Redirect(_) => Ok(false),
        }
    }

    /// Contacts all known instances. Returns a refusal if at least one refuses this instance and none accepts it.
    async fn refusal(&self) -> Option<String> {
        let (config, identity) = (&self.replica.config, &self.identity);
        let mut peers = config.peers.clone();
        peers.retain(|peer| peer != config.peer_address());
        if peers.is_empty() && MemberKey::of(&self.own.peer).is_none() {
            return None;
        }
        let mut refusal = None;
        peers.extend(
            self.replica.group().members().present().filter(|it| it.id != identity.id).map(|it| it.peer.clone()),
        );
        for peer in peers {
            match dial(&peer, &self.credentials, (Some(identity.cluster.as_str()), identity.id), Request::Status).await
            {
                Ok(_) => return None,
                Err(HandshakeError::Refused(reason)) => refusal = Some(format!("{peer} refuses: {reason}")),
                Err(HandshakeError::Lost(_)) => {}
            }
        }
        refusal
    }

    /// Sends this instance's addresses to the leader if they differ from those in the membership.
    async fn report_addresses(&self) {
        let is_current = self.replica.group().members().get(self.own.id) == Some(&self.own);
        let Some(leader) = self.replica.router.leader().filter(|_| !is_current) else { return };
        let cluster_name = self.replica.config.cluster_name.clone();
        let Member { id, peer, clients, tier, failure_domain, arbiter, .. } = self.own.clone();
        let info =
            InstanceInfo { cluster_name, name: None, peer, clients, tier, failure_domain, brings: None, arbiter };
        // After a failure, the next check sends them again.
        let _ =
            dial(&leader, &self.credentials, (Some(self.identity.cluster.as_str()), id), Request::Describe(info)).await;
    }
}
