//! # An instance of a cluster
//!
//! Several instances keep the same data. One leads: its shard runs the transactions, and a commit is answered once more than half of the
//! voting instances have it on their disks. The others apply what is committed, and take over when the leader goes.
//!
//! ```text
//!   psql --> front ----> door of the leader's sessions          on the same thread as the shard
//!              |              |
//!              |           core, shard --- batches ---> group ---> journal (the core's log) ---> disk
//!              |              ^                           |  ^
//!              |              +------ committed ----------+  |
//!              +--> another instance's hosts <--- links <----+----> hosts ----> packets
//! ```
//! Reading order: `home` (the directory), `arrival` (founding and joining), `greeting` and `credentials` (who is who), `hosts` and `links` (in and out), `replica` (follow and lead), `lease`, `deposed`
//! (a commit's fate when the leader changes), `image` (for who lacks too much), `front` and `gateway` (clients), `status`, `archive` (any
//! moment of the past), `marks` (one moment of several clusters), `backup`, `recover` (a quorum lost for good).
//!
//! `command` and `operations` are the two ends of the administrative commands.
//! `asking` finds a leader. `branches` and `watched` lead to other clusters, which keep tables of this one.

mod access;
mod archive;
mod arrival;
mod asking;
mod backup;
mod branches;
mod command;
mod credentials;
mod deposed;
mod forwarded;
mod frames;
mod front;
mod gateway;
mod greeting;
mod history;
mod home;
mod hosts;
mod image;
mod lease;
mod links;
mod marks;
mod operations;
mod reading;
mod recover;
mod replica;
mod secret;
mod staging;
mod status;
mod tiers;
mod tls;
mod watched;

use std::cell::RefCell;
use std::net::ToSocketAddrs;
use std::os::unix::process::CommandExt;
use std::rc::Rc;
use std::time::Duration;

use cairn_base::seam::{Clock, OsRng, SystemClock};
use cairn_config::Config;
use cairn_raft::{Group, Restored, Settings};
use cairn_replica::Proposals;
use cairn_storage::{DataDir, Layout, Log, LogHome, LogNote, Registered, kept_by_all};
use cairn_txn::{CommitLog, CommitLogError, LogIndex, Shard};
use cairn_wal::Place;
use tokio::net::TcpListener;
use tokio::sync::{Notify, mpsc};
use tokio::time::{MissedTickBehavior, interval, sleep};

pub(crate) use self::archive::{Keeping, archive, restore as restore_from_archive};
use self::arrival::{Found, fetch_image, first_image, found, join, missed_by};
pub(crate) use self::asking::NO_LEADER;
use self::asking::ask;
pub(crate) use self::backup::backup;
pub(crate) use self::branches::{Branches, Sought};
pub(crate) use self::command::{Command, WARNING, command, status_report};
use self::credentials::Credentials;
pub(crate) use self::forwarded::ForwardedClient;
use self::front::Front;
pub(crate) use self::gateway::serve_there;
use self::greeting::{Newcomer, NoGreeting, Sent, Wish, dial};
pub(crate) use self::greeting::{TierWish, Transfer, with_peer_hint};
use self::home::Identity;
use self::hosts::Host;
use self::links::{Links, Packet};
pub(crate) use self::recover::recover;
use self::replica::{Parts, Replica, ReplicaSeat, open_shard};
pub(crate) use self::status::Health;
pub(crate) use self::tiers::clusters_now;
use crate::applier::Appliers;
use crate::engines::{Home, Registration};
use crate::node::{READERS, analytics, log_options, take_reports};
use crate::readers::Readers;
use crate::tiers::Tiers;
use crate::upkeep::{Seat, Upkeep};
use crate::{listener, log, process, shutdown};
pub(crate) use lease::Lease;

/// The group's unit of time.
const TICK: Duration = Duration::from_millis(100);
/// How often members and images are looked after.
const GOVERN: Duration = Duration::from_secs(1);
/// Packets that wait for this instance's next turn.
const PACKETS_MAX: usize = 1_024;

/// Runs an instance until it is told to stop, or cannot go on.
pub(crate) async fn run(
    mut config: Config,
    registrations: &[Registration],
    dir: DataDir,
    tcp: TcpListener,
) -> Result<(), String> {
    if dir.layout == Layout::Single && config.founds_cluster() {
        secret::make(&config)?;
    }
    let credentials = Credentials::read(&config)?;
    let hosts = listen(&config, &credentials).await?;
    let mut own = newcomer(&config, &tcp, &hosts)?;
    if dir.layout == Layout::Single {
        own.brings = home::Part::read(&dir.path)?;
    }
    if dir.layout == Layout::Single
        && config.founds_cluster()
        && !home::has_data(&dir)
        && let Some(member) = missed_by(&hosts, &credentials, &config.cluster_name).await
    {
        tracing::warn!(%member, "a cluster knows this address, and the directory is empty: joining it as a new instance");
        config.peers = vec![member];
    }
    let asked = config.peers.clone();
    let (dir, identity) = match dir.layout {
        Layout::Cluster => {
            let identity = Identity::read(&dir)?;
            (dir, identity)
        }
        Layout::Single if config.founds_cluster() => found(&config, registrations, dir, &own, None)?,
        Layout::Single => match join(&config, dir, &own, &credentials, None).await? {
            Found::Here(dir, identity) => (dir, identity),
            Found::Elsewhere(dir, Sent { cluster_name, name, copies, others }) => {
                let sent_to = Some(others.clone());
                (own.cluster_name, own.name, own.arbiter) = (cluster_name.clone(), Some(name), false);
                config = Config { cluster_name, replication_factor: copies, peers: others, ..config };
                match config.founds_cluster() {
                    true => found(&config, registrations, dir, &own, sent_to)?,
                    false => match join(&config, dir, &own, &credentials, sent_to).await? {
                        Found::Here(dir, identity) => (dir, identity),
                        Found::Elsewhere(..) => return Err("it is sent from one cluster to the next".to_owned()),
                    },
                }
            }
        },
    };
    let database = identity.sent_to.clone().map(|others| {
        config.peers = others;
        asked
    });
    home::install_image(&dir).map_err(|error| format!("cannot install an image: {error}"))?;
    let life = match open(&config, registrations, &dir, &identity)? {
        Opened::Whole(life) => *life,
        Opened::Empty => {
            first_image(&config, registrations, &dir, &identity, &credentials).await?;
            match open(&config, registrations, &dir, &identity)? {
                Opened::Whole(life) => *life,
                Opened::Empty => return Err("the image that came holds nothing".to_owned()),
            }
        }
    };
    if identity.arbiter {
        config = for_arbiter(config)?;
    } else if config.is_arbiter() && identity.sent_to.is_none() {
        tracing::warn!("this instance keeps rows, as it has done before: an arbiter joins with an empty directory");
    }
    own.arbiter = identity.arbiter;
    let instance = Instance { config, identity, credentials, own, dir, database };
    instance.live(registrations, life, tcp, hosts).await
}

/// What is different for an instance that has no rows.
fn for_arbiter(config: Config) -> Result<Config, String> {
    if !config.is_arbiter() {
        return Err("this directory is an arbiter's, which has no rows: start it with --tier arbiter, or join with an empty one".to_owned());
    }
    if config.pg_read_listen.is_some() {
        return Err("an arbiter has no rows that anybody could read: instance.pg.read_listen must be empty".to_owned());
    }
    // The whole log is read at a start, and nothing has to be written down before it can go.
    let checkpoint_log_bytes = config.checkpoint_log_bytes.min(config.log_segment_bytes);
    Ok(Config { checkpoint_log_bytes, ..config })
}

/// Opens the way in for other instances. Without credentials whoever can reach it could be one.
async fn listen(config: &Config, credentials: &Credentials) -> Result<TcpListener, String> {
    let address = &config.iproto_listen;
    let wrong = |reason: String| format!("cannot listen on {address} for other instances: {reason}");
    let resolved = address.to_socket_addrs().map_err(|error| wrong(error.to_string()))?;
    if credentials.are_none() && resolved.clone().any(|address| !address.ip().is_loopback()) {
        return Err(wrong("beyond this machine instances must know each other: see cluster.secret_file and instance.iproto.tls_certificate".to_owned()));
    }
    TcpListener::bind(resolved.collect::<Vec<_>>().as_slice()).await.map_err(|error| wrong(error.to_string()))
}

fn newcomer(config: &Config, tcp: &TcpListener, hosts: &TcpListener) -> Result<Newcomer, String> {
    let address = |listener: &TcpListener| listener.local_addr().map_err(|error| error.to_string());
    let own = address(hosts)?;
    let host = config.iproto_listen.rsplit_once(':').map_or(config.iproto_listen.as_str(), |(host, _)| host);
    let peer = config.iproto_advertise.clone().unwrap_or_else(|| format!("{host}:{}", own.port()));
    if own.ip().is_unspecified() && config.iproto_advertise.is_none() {
        return Err(format!(
            "nobody can connect to {peer}: say where others reach this instance, with --iproto-advertise"
        ));
    }
    Ok(Newcomer {
        cluster_name: config.cluster_name.clone(),
        // The default says nothing.
        name: Some(config.instance_name.clone()).filter(|name| *name != Config::defaults().instance_name),
        peer,
        clients: config.pg_advertise.clone().map_or_else(|| address(tcp).map(|own| own.to_string()), Ok)?,
        tier: config.tier.clone(),
        failure_domain: config.failure_domain.clone(),
        brings: None,
        arbiter: config.is_arbiter(),
    })
}

/// An instance with its data, before it speaks to anybody.
struct Life {
    engines: Rc<Vec<Registered>>,
    appliers: Appliers,
    reports: mpsc::UnboundedReceiver<crate::applier::Report>,
    log: Log,
    kick: Rc<Notify>,
    group: Rc<RefCell<Group>>,
    shard: Shard,
    clock: SystemClock,
}

enum Opened {
    Whole(Box<Life>),
    /// It never had anything.
    Empty,
}

/// Opens engines and log, and applies what was certainly committed.
fn open(config: &Config, registrations: &[Registration], dir: &DataDir, identity: &Identity) -> Result<Opened, String> {
    let names = ["memtx", "vinyl"].into_iter().chain(registrations.iter().map(|registration| registration.name));
    let place = home::engines_home(dir, names)?;
    let engines = Rc::new(identity.open_engines(config, &place, registrations)?);
    let (appliers, reports) = Appliers::start(&engines).map_err(|error| error.to_string())?;
    let system = SystemClock::new();
    let clock: Rc<dyn Clock> = Rc::new(system);
    let (log, kick) = log::new();
    let start = kept_by_all(&engines);
    let mut shard = open_shard(config, &engines, &appliers, Box::new(NotYet), clock.clone(), start);
    let restored = restore(config, dir, &log, &mut shard, &engines)?;
    let Some(restored) = restored else { return Ok(Opened::Empty) };
    let settings = Settings {
        id: identity.id,
        election_ticks: config.election_timeout.as_millis().div_ceil(TICK.as_millis()) as usize,
        heartbeat_ticks: 1,
        entry_bytes_max: 1 << 20,
        seed: u64::from_str_radix(&identity.cluster[..16], 16).unwrap_or(0),
    };
    let group =
        Group::open(settings, restored).map_err(|error| format!("cannot take up the cluster's log: {error}"))?;
    let group = Rc::new(RefCell::new(group));
    let proposals = Box::new(Proposals { group: group.clone(), log: log.clone() });
    let shard = open_shard(config, &engines, &appliers, proposals, clock.clone(), shard.durable_point());
    Ok(Opened::Whole(Box::new(Life { engines, appliers, reports, log, kick, group, shard, clock: system })))
}

/// The log of a shard that only takes up what was left.
struct NotYet;

impl CommitLog for NotYet {
    fn submit(&mut self, _: &[u8]) -> Result<LogIndex, CommitLogError> {
        Err(CommitLogError::Refused("the instance is starting".to_owned()))
    }
}

/// Reads the log. What was certainly committed goes to the engines that lack it. `None`: there is no history.
fn restore(
    config: &Config,
    dir: &DataDir,
    log: &Log,
    shard: &mut Shard,
    engines: &[Registered],
) -> Result<Option<Restored>, String> {
    let place = Place { disk: dir.disk.clone(), dir: dir.cluster_log() };
    let noted = LogNote::of_cluster(dir).check().map_err(|error| error.to_string())?;
    let home = LogHome { place, options: log_options(config), device: None, noted };
    let image = home::installed_image(dir)?;
    let restored =
        cairn_replica::restore_with_report(home, home::GROUP, &mut OsRng, log, shard, engines, image.as_ref());
    let (restored, replayed) = restored.map_err(|error| format!("cannot take up the cluster's log: {error}"))?;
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
    home::forget_image(dir).map_err(|error| error.to_string())?;
    Ok(restored)
}

/// Everything that lasts as long as the process.
struct Instance {
    config: Config,
    identity: Identity,
    credentials: Credentials,
    own: Newcomer,
    dir: DataDir,
    /// See [`Host::database`].
    database: Option<Vec<String>>,
}

impl Instance {
    async fn live(
        self,
        registrations: &[Registration],
        life: Life,
        tcp: TcpListener,
        hosts: TcpListener,
    ) -> Result<(), String> {
        let Life { engines, appliers, reports, log, kick, group, shard, clock } = life;
        let Self { config, identity, credentials, own, dir, database } = self;
        let (requests, inbox) = mpsc::unbounded_channel();
        let place = Home { disk: dir.disk.clone(), directory: dir.path.clone(), persistent: true };
        let front = Front::new(credentials.clone(), &identity, &config.tier);
        let links = Links::start(identity.id, own.peer.clone(), identity.cluster.clone(), credentials.clone(), clock);
        let links = links.map_err(|error| format!("cannot start the links to other instances: {error}"))?;
        let clock: Rc<dyn Clock> = Rc::new(clock);
        let replica = Replica::new(Parts {
            engines: engines.clone(),
            log: log.clone(),
            group,
            shard,
            links,
            front: front.clone(),
            clock,
            analytics: analytics(&config, &place)?,
            readers: Rc::new(Readers::start(READERS).map_err(|error| format!("cannot start the readers: {error}"))?),
            requests,
            kick: kick.clone(),
            config: config.clone(),
            note: LogNote::of_cluster(&dir),
            tiers: Tiers::of_cluster(&config)?,
        });
        replica.links.follow(replica.group().members().present());
        let wanted = replica.group().members().copies();
        if config.replication_factor > 1 && config.replication_factor as usize != wanted {
            let why = "cluster.default_replication_factor is for new clusters; `cairn copies` changes this one";
            tracing::warn!(copies = wanted, "{why}");
        }
        let before = replica.group().members().get(identity.id).map(|member| member.peer.clone());
        if let Some(old) = before.filter(|before| database.is_some() && *before != own.peer) {
            tracing::warn!(%old, "the database will look for this instance at its old address only");
        }
        let seat = Rc::new(ReplicaSeat(replica.clone()));
        let upkeep = Upkeep::new(&config, seat.clone(), log.clone(), None, engines, appliers)?;
        let (packets, incoming) = mpsc::channel(PACKETS_MAX);
        let host = Rc::new(Host {
            identity: identity.clone(),
            credentials: credentials.clone(),
            replica: replica.clone(),
            database,
            packets,
            places: tokio::sync::Mutex::default(),
        });

        let mut tasks = tokio::task::JoinSet::new();
        let mut doors = tokio::task::JoinSet::new();
        let way: listener::Way = Rc::new(move |stream| front.welcome(stream));
        let address = tcp.local_addr().map_err(|error| error.to_string())?;
        doors.spawn_local(listener::tcp(tcp, way.clone()));
        if let Some(address) = config.pg_read_listen {
            let readers = TcpListener::bind(address).await;
            let readers = readers.map_err(|error| format!("cannot listen on {address}: {error}"))?;
            let replica = replica.clone();
            doors.spawn_local(listener::tcp(readers, Rc::new(move |stream| Front::welcome_reader(&replica, stream))));
        }
        let mut sockets = Vec::new();
        for directory in &config.pg_socket_dirs {
            match listener::bind_unix(directory, address.port()) {
                Ok((unix, socket)) => {
                    doors.spawn_local(listener::unix(unix, way.clone()));
                    sockets.push(socket);
                }
                Err(error) => tracing::warn!(dir = %directory.display(), %error, "no Unix socket here"),
            }
        }
        tasks.spawn_local(host.listen(hosts));
        tasks.spawn_local(upkeep.clone().run(inbox));
        let driver = tokio::task::spawn_local(drive(replica.clone(), upkeep.clone(), log, kick, incoming));
        let receiver = tokio::task::spawn_local(take_reports(seat as Rc<dyn Seat>, reports));
        let version = env!("CARGO_PKG_VERSION");
        process::announce(&format!(
            "cairn {version}, instance {} of cluster {}, is ready: psql -h {} -p {}",
            identity.name,
            identity.cluster_name,
            address.ip(),
            address.port()
        ));
        let governor = async {
            let own = own.member(identity.id, identity.name.clone());
            loop {
                sleep(GOVERN).await;
                replica.govern(&own);
                if let Err(reason) = replica.invite_readers() {
                    tracing::warn!(%reason, "nobody can read here");
                }
                if replica.is_lonely()
                    && let Some(reason) = refusal(&replica, &config, &credentials, &identity).await
                {
                    return reason;
                }
                introduce(&replica, &own, &config, &credentials, &identity).await;
                if replica.wants_image()
                    && let Some(leader) = replica.front.leader()
                {
                    let image = fetch_image(&config, registrations, &dir, &identity, &credentials, &leader).await;
                    if let Err(reason) = image.map_err(|_| String::new()).and_then(|image| replica.take_image(image)) {
                        tracing::debug!(%reason, "no image was taken");
                    }
                }
            }
        };
        let ended = tokio::select! {
            biased;
            reason = driver => Err(reason.unwrap_or_else(|error| error.to_string())),
            reason = receiver => Err(reason.unwrap_or_else(|error| error.to_string())),
            signal = shutdown::requested() => signal.map_err(|error| format!("cannot wait for signals: {error}")),
            reason = governor => Err(reason),
        };
        drop(sockets);
        doors.shutdown().await;
        let ended = match ended {
            Ok(signal) => {
                tracing::info!(signal, "shutting down");
                stop(&replica, &upkeep).await
            }
            Err(reason) => {
                tracing::error!(%reason, "stopping; the other instances go on, and the next start recovers");
                Err(reason)
            }
        };
        // Its lock goes with the process, after everything that still has the directory's files open.
        std::mem::forget(dir);
        ended
    }
}

/// Takes the group through its turns. Ends when this instance cannot go on, with the reason.
async fn drive(
    replica: Rc<Replica>,
    upkeep: Rc<Upkeep>,
    log: Log,
    kick: Rc<Notify>,
    mut packets: mpsc::Receiver<Packet>,
) -> String {
    let wake = match log.with(|wal| wal.wake_fd()).map(log::watch).transpose() {
        Ok(Some(wake)) => wake,
        Ok(None) => return "the log has no device".to_owned(),
        Err(error) => return format!("cannot wait for the log device: {error}"),
    };
    let mut tick = interval(TICK);
    // After a pause one tick is enough: many at once would call an election, and end a promise early.
    tick.set_missed_tick_behavior(MissedTickBehavior::Delay);
    loop {
        tokio::select! {
            biased;
            ready = wake.readable() => match ready {
                Ok(mut ready) => ready.clear_ready(),
                Err(error) => return format!("cannot wait for the log device: {error}"),
            },
            Some(packet) = packets.recv() => {
                replica.take(packet);
                while let Ok(packet) = packets.try_recv() {
                    replica.take(packet);
                }
            }
            _ = tick.tick() => replica.tick(),
            () = kick.notified() => {}
        }
        if let Err(reason) = replica.turn() {
            return reason;
        }
        if replica.is_between() {
            upkeep.appliers().drained().await;
            replica.follow_again(upkeep.appliers());
        }
    }
}

/// An instance that finds no leader asks all that it knows of. If they refuse it, and nobody does not, this is why.
async fn refusal(replica: &Replica, config: &Config, credentials: &Credentials, identity: &Identity) -> Option<String> {
    let mut peers = config.peers.clone();
    peers.retain(|peer| peer != config.peer_address());
    if peers.is_empty() {
        return None;
    }
    let mut refusal = None;
    peers.extend(replica.group().members().present().filter(|it| it.id != identity.id).map(|it| it.peer.clone()));
    for peer in peers {
        match dial(&peer, credentials, (Some(identity.cluster.as_str()), identity.id), Wish::Status).await {
            Ok(_) => return None,
            Err(NoGreeting::Refused(reason)) => refusal = Some(format!("{peer} refuses: {reason}")),
            Err(NoGreeting::Lost(_)) => {}
        }
    }
    refusal
}

/// Tells the leader where this instance is now, if the cluster knows another address.
async fn introduce(
    replica: &Replica,
    own: &cairn_raft::Member,
    config: &Config,
    credentials: &Credentials,
    identity: &Identity,
) {
    let known = replica.group().members().get(own.id) == Some(own);
    let Some(leader) = replica.front.leader().filter(|_| !known) else { return };
    let cluster_name = config.cluster_name.clone();
    let cairn_raft::Member { peer, clients, tier, failure_domain, arbiter, .. } = own.clone();
    let newcomer = Newcomer { cluster_name, name: None, peer, clients, tier, failure_domain, brings: None, arbiter };
    // If it does not get there, the next second tries again.
    let _ = dial(&leader, credentials, (Some(identity.cluster.as_str()), own.id), Wish::Describe(newcomer)).await;
}

/// Terminates the sessions, transfers leadership and writes a checkpoint.
async fn stop(replica: &Rc<Replica>, upkeep: &Rc<Upkeep>) -> Result<(), String> {
    replica.stop_serving().await;
    upkeep.checkpoint().await?;
    tracing::info!("stopped");
    Ok(())
}

/// Begins this process anew: an image takes the place of what the engines have open.
fn begin_anew() -> String {
    let mut arguments = std::env::args_os();
    let program = std::env::current_exe().ok().or_else(|| arguments.next().map(Into::into));
    let Some(program) = program else { return "cannot find the program".to_owned() };
    let error = std::process::Command::new(program).args(std::env::args_os().skip(1)).exec();
    format!("cannot begin anew with an image: {error}")
}
