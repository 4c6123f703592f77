//! The archiver's tasks: one streams the WAL of each replica set, and one receives backup points. A backup point is
//! written only after the primary replica set's WAL has been written up to it.

use std::cell::{Cell, RefCell};
use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::convert::Infallible;
use std::path::PathBuf;
use std::pin::Pin;
use std::rc::Rc;
use std::sync::Arc;
use std::time::{Duration, Instant};

use cairn_base::Timestamp;
use cairn_base::seam::{Clock, SystemClock};
use cairn_cluster::backup_points::{BackupPoint, BackupPointReport, CommitPosition};
use cairn_cluster::frames::{self, Kind};
use cairn_cluster::handshake::{Answer, Request};
use cairn_cluster::{Credentials, KEEPALIVE_INTERVAL, ask};
use cairn_raft::HistoryEnd;
use tokio::sync::{Mutex, OwnedMutexGuard};
use tokio::task::JoinSet;
use tokio::time::{sleep, timeout};

use crate::Error;
use crate::archive::{ArchiveOptions, Event, directory_of};
use crate::backup::fetch;
use crate::generation::{Generation, Log, Start, generations};

/// Pause before reconnecting.
const RETRY: Duration = Duration::from_secs(1);
/// Interval at which a task polls the shared state.
const POLL_INTERVAL: Duration = Duration::from_millis(50);
/// Time without a frame after which the leader counts as lost.
const READ_TIMEOUT: Duration = Duration::from_secs(10 * KEEPALIVE_INTERVAL.as_secs());
/// Time after which a schema change that delays backup points is reported.
const SCHEMA_CHANGE_NOTICE: Duration = Duration::from_secs(30);
/// Interval at which a backup point is written while nothing is committed.
pub(crate) const IDLE_POINT_INTERVAL: Duration = Duration::from_secs(60);

/// The state that the tasks of one archiver share.
#[derive(Default)]
pub(crate) struct Shared {
    /// Whether to retry when a replica set is unreachable. An archive retries, and a backup fails.
    retries: bool,
    /// Whether the list of replica sets has arrived.
    has_topology: Cell<bool>,
    /// The addresses of the primary replica set.
    primary: RefCell<Vec<String>>,
    /// The addresses of the other replica sets, by name.
    others: RefCell<BTreeMap<String, Vec<String>>>,
    /// Backup points that have been received but not written yet.
    points: RefCell<VecDeque<BackupPoint>>,
    /// The newest backup point that has been written.
    last_point: RefCell<Option<BackupPoint>>,
    /// The base backup and the last archived index of each replica set. The primary one has the empty name.
    restorable: RefCell<BTreeMap<String, (Start, u64)>>,
    /// Held during a base backup, so that only one runs at a time.
    turn: Arc<Mutex<()>>,
}

impl Shared {
    pub(crate) fn new(retries: bool) -> Self {
        Self { retries, ..Self::default() }
    }

    /// Returns whether the WAL of every replica set has been archived up to the newest written backup point.
    fn is_restorable(&self) -> bool {
        let (last_point, restorable) = (self.last_point.borrow(), self.restorable.borrow());
        let Some(point) = last_point.as_ref() else { return false };
        let is_kept = |(cluster, position): (&str, CommitPosition)| {
            restorable.get(cluster).is_some_and(|(start, end)| start.can_restore(*end, position))
        };
        let others = point.others.iter().map(|(cluster, position)| (cluster.as_str(), *position));
        others.chain([("", point.primary)]).all(is_kept)
    }
}

/// Waits until a backup point can be restored.
pub(crate) async fn until_restorable(shared: &Shared) {
    while !shared.is_restorable() {
        sleep(POLL_INTERVAL).await;
    }
}

/// Archives all replica sets, including those that are added later. Returns only with an error that is not retried.
#[inline(never)]
pub(crate) fn follow_all(
    options: Rc<ArchiveOptions>,
    shared: Rc<Shared>,
) -> Pin<Box<dyn Future<Output = Result<Infallible, Error>> + 'static>> {
    Box::pin(async move {
        let credentials = Credentials::read(&options.config)?;
        shared.primary.borrow_mut().push(options.peer.clone());
        let archiver = |cluster: &str| Archiver::new(&options, &credentials, &shared, cluster);
        let mut tasks = JoinSet::new();
        tasks.spawn_local(archiver("")?.run());
        tasks.spawn_local(receive_points(options.clone(), credentials.clone(), shared.clone()));
        let mut followed = BTreeSet::new();
        loop {
            let others: Vec<String> = shared.others.borrow().keys().cloned().collect();
            for cluster in others.into_iter().filter(|cluster| !followed.contains(cluster)).collect::<Vec<_>>() {
                tasks.spawn_local(archiver(&cluster)?.run());
                followed.insert(cluster);
            }
            if let Ok(Some(ended)) = timeout(POLL_INTERVAL, tasks.join_next()).await {
                let gone = ended??;
                followed.remove(&gone);
            }
        }
    })
}

/// Receives backup points, and reconnects after failures.
async fn receive_points(
    options: Rc<ArchiveOptions>,
    credentials: Credentials,
    shared: Rc<Shared>,
) -> Result<String, Error> {
    let mut reported = String::new();
    for turn in 0.. {
        let peers = shared.primary.borrow().clone();
        let Err(reason) = receive_points_from(&peers[turn % peers.len()], &options, &credentials, &shared).await;
        if !shared.retries {
            return Err(reason);
        }
        let reason = reason.to_string();
        if reason != reported {
            (options.report)(Event::Delayed(&format!("{reason}; retrying")));
            reported = reason;
        }
        sleep(RETRY).await;
    }
    Ok(String::new())
}

async fn receive_points_from(
    peer: &str,
    options: &ArchiveOptions,
    credentials: &Credentials,
    shared: &Shared,
) -> Result<Infallible, Error> {
    let (mut stream, _) = ask(peer, credentials, || Request::BackupPoints).await?;
    let (mut last_problem, mut changing) = (String::new(), None::<Instant>);
    loop {
        let mut reported = BackupPointReport::read(&mut stream).await?;
        if let (false, Ok(Some(point))) = (shared.retries, &reported.point) {
            // A backup does not need the replica sets that have no rows at this point.
            reported.clusters.retain(|cluster, _| point.others.contains_key(cluster));
        }
        shared.others.replace(reported.clusters);
        shared.has_topology.set(true);
        match reported.point {
            Ok(Some(point)) => {
                shared.points.borrow_mut().push_back(point);
                (last_problem, changing) = (String::new(), None);
            }
            Ok(None) => match changing {
                Some(since) if since.elapsed() > SCHEMA_CHANGE_NOTICE => {
                    (options.report)(Event::Delayed("waiting for a schema change to commit"));
                    changing = None;
                }
                since => changing = since.or(Some(Instant::now())),
            },
            Err(reason) if !shared.retries => return Err(Error::Source(reason)),
            Err(reason) if reason != last_problem => {
                let delay = format!("{reason}: new commits become restorable when all replica sets respond");
                (options.report)(Event::Delayed(&delay));
                last_problem = reason;
            }
            Err(_) => {}
        }
    }
}

/// Why streaming of a replica set's WAL has stopped.
enum Ended {
    /// A new generation is needed: the leader lacks the next entries, or this one has reached its maximum age.
    Generation,
    /// The connection to the leader failed.
    Lost(Error),
    /// The archive cannot be written.
    Broken(Error),
}

/// Archives one replica set.
struct Archiver {
    options: Rc<ArchiveOptions>,
    credentials: Credentials,
    shared: Rc<Shared>,
    /// The name of the replica set. It is empty for the primary one.
    cluster: String,
    archive: PathBuf,
    /// The instances that have not been tried yet. The last is tried next.
    peers: Vec<String>,
    newest: Option<Generation>,
    /// The permission to take a base backup, if this task holds it.
    turn: Option<OwnedMutexGuard<()>>,
    /// The backup point that was written last, and when.
    last_written: Option<(BackupPoint, Instant)>,
}

/// The leader of a replica set.
struct Leader {
    address: String,
    /// The ID of its Raft group.
    number: String,
}

impl Archiver {
    fn new(
        options: &Rc<ArchiveOptions>,
        credentials: &Credentials,
        shared: &Rc<Shared>,
        cluster: &str,
    ) -> Result<Self, Error> {
        let archive = match cluster.is_empty() {
            true => options.archive.clone(),
            false => directory_of(cluster, &options.archive),
        };
        std::fs::create_dir_all(&archive)
            .map_err(|error| Error::failed(format!("cannot create {}", archive.display()), error))?;
        Ok(Self {
            options: options.clone(),
            credentials: credentials.clone(),
            shared: shared.clone(),
            cluster: cluster.to_owned(),
            newest: generations(&archive)?.pop(),
            archive,
            peers: Vec::new(),
            turn: None,
            last_written: None,
        })
    }

    /// Archives the replica set for as long as it belongs to the database, and then returns its name.
    async fn run(mut self) -> Result<String, Error> {
        let mut reported = String::new();
        while self.is_wanted() {
            match self.follow().await {
                Ended::Generation => self.newest = None,
                Ended::Broken(reason) => return Err(reason),
                Ended::Lost(reason) => {
                    let reason = if self.cluster.is_empty() { reason } else { Error::failed(&self.cluster, reason) };
                    if !self.shared.retries {
                        return Err(reason);
                    }
                    let reason = reason.to_string();
                    if reason != reported {
                        (self.options.report)(Event::Delayed(&format!("{reason}; retrying")));
                        reported = reason;
                    }
                    sleep(RETRY).await;
                }
            }
        }
        self.shared.restorable.borrow_mut().remove(&self.cluster);
        Ok(self.cluster)
    }

    fn is_wanted(&self) -> bool {
        self.cluster.is_empty() || self.shared.others.borrow().contains_key(&self.cluster)
    }

    /// Finds the leader, and refreshes the addresses, because the instance that answered may fail next.
    async fn leader(&mut self) -> Result<Leader, Error> {
        if self.peers.is_empty() {
            self.peers = match self.cluster.is_empty() {
                true => self.shared.primary.borrow().clone(),
                false => self.shared.others.borrow().get(&self.cluster).cloned().unwrap_or_default(),
            };
        }
        let peer =
            self.peers.pop().ok_or_else(|| Error::Source("no address is known for the replica set".to_owned()))?;
        // An instance of a tier redirects to the primary replica set, unless the request is wrapped.
        let request = || match self.cluster.is_empty() {
            true => Request::Status,
            false => Request::ThisReplicaSet(Box::new(Request::Status)),
        };
        let (_, Answer::Status(status)) = ask(&peer, &self.credentials, request).await? else {
            return Err(Error::Source(format!("invalid answer to a status request from {peer}")));
        };
        let leader = Leader { address: status.leader_address().unwrap_or(&peer).to_owned(), number: status.number };
        self.peers = status.instances.into_iter().map(|instance| instance.address).collect();
        if self.cluster.is_empty() {
            self.shared.primary.replace(self.peers.clone());
        }
        Ok(leader)
    }

    /// Appends committed entries to the newest generation, starting one if necessary, until streaming stops.
    async fn follow(&mut self) -> Ended {
        let leader = match self.leader().await {
            Ok(leader) => leader,
            Err(reason) => return Ended::Lost(reason),
        };
        let is_its =
            |generation: &Generation| generation.start.cluster.is_empty() || generation.start.cluster == leader.number;
        let generation = match self.newest.take().filter(is_its) {
            Some(generation) => generation,
            None => match self.begin(&leader).await {
                Ok(generation) => generation,
                Err(reason) => return Ended::Lost(reason),
            },
        };
        let ended = match generation.open() {
            Ok(mut log) => {
                let ended = self.stream_wal(&generation, &mut log, &leader).await;
                log.sync().map_or_else(Ended::Broken, |()| ended)
            }
            Err(reason) => Ended::Broken(reason),
        };
        self.newest = Some(generation);
        ended
    }

    /// Returns whether the generation should end. An old one continues while its WAL is empty, because a new base
    /// backup would be the same, and then until this task may take one.
    fn is_expired(&mut self, generation: &Generation, log: &Log) -> bool {
        let age = SystemClock::new().wall_micros().saturating_sub(Timestamp(generation.start.at).micros());
        let is_old =
            Duration::from_micros(age) > self.options.generation_age_max && log.end().index > generation.start.index;
        if is_old && self.turn.is_none() {
            self.turn = self.shared.turn.clone().try_lock_owned().ok();
        }
        is_old && self.turn.is_some()
    }

    /// Starts a generation with a new base backup.
    async fn begin(&mut self, leader: &Leader) -> Result<Generation, Error> {
        while !self.shared.has_topology.get() {
            sleep(POLL_INTERVAL).await;
        }
        let _turn = match self.turn.take() {
            Some(turn) => turn,
            None => self.shared.turn.clone().lock_owned().await,
        };

        let place = Generation::prepare_staging(&self.archive)?;
        let received = fetch(&*self.options.storage, &self.credentials, &leader.address, &place, |_, _| Ok(())).await?;
        let start = Start {
            index: received.base.index,
            term: received.base.term,
            at: received.at.0,
            consistent_at: if received.whole > received.base.index { received.whole } else { 0 },
            cluster: leader.number.clone(),
            has_other_sets: self.cluster.is_empty() && !self.shared.others.borrow().is_empty(),
        };
        let generation = Generation::publish(&self.archive, start)?;
        (self.options.report)(Event::NewGeneration(&generation.data()));
        Ok(generation)
    }

    /// Appends the entries that are committed after the end of `log`, as they arrive.
    async fn stream_wal(&mut self, generation: &Generation, log: &mut Log, leader: &Leader) -> Ended {
        self.last_written = match generation.points() {
            Ok(mut points) => points.pop().map(|last| (last, Instant::now())),
            Err(reason) => return Ended::Broken(reason),
        };
        let HistoryEnd { index, term } = log.end();
        let mut stream = match ask(&leader.address, &self.credentials, || Request::History(index, term)).await {
            Ok((stream, _)) => stream,
            Err(error) => return Ended::Lost(error.into()),
        };
        while !self.is_expired(generation, log) {
            let piece = match timeout(READ_TIMEOUT, frames::read(&mut stream)).await {
                Ok(Ok((kind, piece))) if kind == Kind::History as u8 => piece,
                Ok(Ok(_)) => break,
                Ok(Err(_)) | Err(_) => {
                    return Ended::Lost(Error::Source("lost the connection to the leader".to_owned()));
                }
            };
            if let Err(reason) = log.add(&piece).and_then(|()| self.add_points(generation, log.end().index)) {
                return Ended::Broken(reason);
            }
            let archived = (generation.start.clone(), log.end().index);
            self.shared.restorable.borrow_mut().insert(self.cluster.clone(), archived);
            if !self.is_wanted() {
                break;
            }
        }
        Ended::Generation
    }

    /// Writes the received backup points up to index `upto`. Only the task of the primary replica set does so.
    fn add_points(&mut self, generation: &Generation, upto: u64) -> Result<(), Error> {
        let shared = self.shared.clone();
        let mut points = shared.points.borrow_mut();
        while let Some(point) = points.pop_front_if(|point| self.cluster.is_empty() && point.primary.index <= upto) {
            let (is_new, had_others) = match &self.last_written {
                Some((last, when)) => {
                    (!point.has_same_state(last) || when.elapsed() > IDLE_POINT_INTERVAL, !last.others.is_empty())
                }
                None => (true, generation.start.has_other_sets),
            };
            // With a single replica set, the WAL alone determines every restorable state.
            if is_new && (had_others || !point.others.is_empty()) {
                // The end of an idle period distinguishes that period from an outage of the archiver.
                if let Some((last, _)) = self.last_written.as_ref().filter(|(last, _)| !point.has_same_state(last))
                    && let Some(idle) =
                        generation.latest_point().filter(|idle| idle.at > last.at && idle.has_same_state(last))
                {
                    generation.add(&idle)?;
                }
                generation.add(&point)?;
                self.last_written = Some((point.clone(), Instant::now()));
            }
            generation.set_latest_point(&point)?;
            shared.last_point.replace(Some(point));
        }
        Ok(())
    }
}
