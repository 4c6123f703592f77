//! The local replica: a Raft group member whose shard either follows or leads.
//!
//! ```text
//!                    elected, and its first entry is applied
//!   Follower(shard) -----------------------------------------> Leader(core)
//!        ^                                                         |
//!        +---- appliers have drained ---- Between <---- deposed ---+
//! ```
//!
//! Engines contain only committed entries. A deposed leader therefore terminates its sessions, discards its shard, and
//! opens a new one over the same engines. Nothing is rolled back.

mod transfer;

use std::cell::{Cell, RefCell};
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

use cairn_base::seam::{Clock, SystemClock};
use cairn_config::Config;
use cairn_engine_api::Persisted;
use cairn_raft::governor::Step;
use cairn_raft::{Base, Group, Member, StepDown};
use cairn_replica::{ApplyError, Change, Committed, GroupJournal, Large, Leadership, Proposals, Role};

use cairn_sql_session::{AuditLog, Core, ReplicaSetOverview, Termination};
use cairn_sql_wire::{CancelRegistry, ClientAddress, Stream};
use cairn_storage::{Log, LogNote, Noted, Registered};
use cairn_txn::record::RecordError;
use cairn_txn::{LogIndex, NoApplier, ReplicatedRecord, Shard, ShardConfig};
use cairn_wal::{Wal, WalError};
use tokio::sync::{Notify, oneshot};

use crate::access::AccessControl;
use crate::catalog_lease::{self, CatalogLease};
use crate::deposed::Deposed;
use crate::directory::GROUP;
use crate::follower_reads::{FollowerShard, Freshness, ReadEndpoint};
use crate::lease::{Lease, SharedLease};
use crate::node::{Leading, LocalNode};
use crate::remote::RemoteSets;
use crate::router::Router;
use crate::snapshot::Received;
use crate::status::Status;
use crate::transport::{Packet, Transport};
use crate::version::Versions;
use crate::vitals::{LastStall, MachineVitals};
use crate::{Error, TICK};

/// Ticks for which a leader retains log entries for a member that fetches a snapshot: one hour.
pub(crate) const SNAPSHOT_TICKS: usize = 36_000;

/// The role of the replica, with the owner of its shard.
enum Stage {
    Follower(FollowerShard),
    Leader(Rc<Core>),
    Between,
}

/// This instance's replica of the data.
pub struct Replica {
    pub(crate) config: Config,
    /// An arbiter has no engines, and passes on its leadership as soon as it can.
    is_arbiter: bool,
    engines: Rc<Vec<Registered>>,
    log: Log,
    group: Rc<RefCell<Group>>,
    stage: RefCell<Stage>,
    /// Entries that are committed but not applied yet.
    committed: RefCell<Committed>,
    /// The result of a large commit record that a background thread is decoding.
    reading: RefCell<Option<oneshot::Receiver<Result<ReplicatedRecord, RecordError>>>>,
    leadership: RefCell<Leadership>,
    /// The term in which this instance last started to serve as leader.
    serving_term: Cell<u64>,
    /// A leadership transfer is in progress. The instance does not start to serve clients meanwhile.
    is_transferring: Cell<bool>,
    /// The instance is shutting down, and never serves clients again.
    is_stopping: Cell<bool>,
    /// The cores of past terms whose sessions wait for commit outcomes.
    pub(crate) deposed: Deposed,
    /// The last durable commit when this instance stepped down. The next shard starts from it.
    stepped_down_at: Cell<Persisted>,
    /// Incremented whenever a new shard replaces that of a deposed leader.
    shard_number: Cell<u64>,
    /// The leader no longer has the entries that this instance lacks.
    snapshot_wanted: Cell<bool>,
    /// The staleness of a follower's data.
    pub(crate) freshness: Freshness,
    /// The endpoint for follower reads.
    pub(crate) read_endpoint: ReadEndpoint,
    pub(crate) transport: Transport,
    pub(crate) router: Rc<Router>,
    clock: Rc<dyn Clock>,
    pub(crate) node: Rc<dyn LocalNode>,
    pub(crate) cancels: CancelRegistry,
    kick: Rc<Notify>,
    note: LogNote,
    pub(crate) tiers: Rc<RemoteSets>,
    pub(crate) catalog_lease: CatalogLease,
    pub(crate) versions: Versions,
    pub(crate) last_stall: LastStall,
    pub(crate) survey: RefCell<Arc<[MachineVitals]>>,
    /// The lease as the leader's reader cores see it.
    shared_lease: RefCell<Option<Arc<SharedLease>>>,
    /// A received snapshot supersedes the engines and the log, so the replica takes no further part in Raft.
    is_superseded: Cell<bool>,
}

/// The parts of the node that a replica works with.
pub struct ReplicaParts {
    /// The configuration of the instance.
    pub config: Config,
    /// Opens shards and cores.
    pub node: Rc<dyn LocalNode>,
    /// The storage engines. An arbiter has none.
    pub engines: Rc<Vec<Registered>>,
    /// The recovered WAL.
    pub log: Log,
    /// Wakes the log driver.
    pub kick: Rc<Notify>,
    /// The recovered Raft state.
    pub recovered: Recovered,
    /// The clock for leases and timeouts.
    pub clock: SystemClock,
    /// The registry of the leader's sessions.
    pub cancels: CancelRegistry,
    /// The remote replica sets.
    pub remote: Rc<RemoteSets>,
}

/// The state of a Raft group after recovery.
pub struct Recovered {
    pub(crate) group: Group,
    /// The last commit that was handed to the engines.
    pub(crate) applied: Persisted,
}

impl Replica {
    pub(crate) fn new(parts: ReplicaParts, transport: Transport, router: Rc<Router>, note: LogNote) -> Rc<Self> {
        let ReplicaParts { config, node, engines, log, kick, recovered, clock, cancels, remote: tiers } = parts;
        let is_arbiter = recovered.group.is_arbiter();
        let group = Rc::new(RefCell::new(recovered.group));
        let shard = node.open_shard(Box::new(Proposals { group: group.clone(), log: log.clone() }), recovered.applied);
        let committed = RefCell::new(Committed::behind(shard.durable_point().index));
        Rc::new(Self {
            config,
            is_arbiter,
            engines,
            log,
            group,
            stage: RefCell::new(Stage::Follower(FollowerShard::Bare(Box::new(shard)))),
            freshness: Freshness::default(),
            read_endpoint: ReadEndpoint::default(),
            committed,
            reading: RefCell::default(),
            leadership: RefCell::default(),
            serving_term: Cell::default(),
            is_transferring: Cell::new(false),
            is_stopping: Cell::new(false),
            deposed: Deposed::default(),
            stepped_down_at: Cell::default(),
            shard_number: Cell::default(),
            snapshot_wanted: Cell::new(false),
            transport,
            router,
            clock: Rc::new(clock),
            node,
            cancels,
            kick,
            note,
            tiers,
            catalog_lease: CatalogLease::default(),
            versions: Versions::default(),
            last_stall: LastStall::default(),
            survey: RefCell::default(),
            shared_lease: RefCell::default(),
            is_superseded: Cell::new(false),
        })
    }

    pub(crate) fn engines(&self) -> &[Registered] {
        &self.engines
    }

    pub(crate) fn group(&self) -> std::cell::Ref<'_, Group> {
        self.group.borrow()
    }

    pub(crate) fn group_mut(&self) -> std::cell::RefMut<'_, Group> {
        self.kick.notify_one();
        self.group.borrow_mut()
    }

    /// Returns the primary core while this instance serves as leader.
    pub fn core(&self) -> Option<Rc<Core>> {
        match &*self.stage.borrow() {
            Stage::Leader(core) => Some(core.clone()),
            _ => None,
        }
    }

    /// Identifies the shard that [`Self::with_shard`] uses. The number changes after this instance steps down.
    pub(crate) fn shard_number(&self) -> u64 {
        self.shard_number.get()
    }

    /// Runs `work` on the current shard. Returns `None` during a change of role, when there is no shard.
    pub fn with_shard<T>(&self, work: impl FnOnce(&mut Shard) -> T) -> Option<T> {
        match self.core() {
            Some(core) => Some(core.with_shard(work)),
            None => match &mut *self.stage.borrow_mut() {
                Stage::Follower(followed) => Some(followed.with(work)),
                _ => None,
            },
        }
    }

    /// Serves a PostgreSQL client, or forwards it to the instance that does.
    pub fn serve_client(&self, stream: Stream, address: ClientAddress) {
        self.router.serve(stream, address, false);
    }

    /// Like [`Self::serve_client`], for a client of the admin socket.
    pub fn serve_admin(&self, stream: Stream) {
        let address = ClientAddress::of(&stream);
        self.router.serve(stream, address, true);
    }

    /// Returns the instance's audit log, if it has one.
    pub fn audit_log(&self) -> Option<AuditLog> {
        self.node.audit_log()
    }

    /// Returns whether this instance serves as leader, or follows one.
    pub fn reaches_leader(&self) -> bool {
        self.router.endpoint().is_some() || self.router.leader().is_some()
    }

    /// Serves a read-only client from this instance's own data.
    pub fn serve_read_only(self: &Rc<Self>, stream: Stream) {
        Router::serve_read_only(self, stream);
    }

    /// Returns the access control that applies to the clients of this instance.
    pub fn access(&self) -> Rc<AccessControl> {
        self.router.access.clone()
    }

    /// Returns the state of the replica set for the system views.
    pub fn cluster_view(&self) -> ReplicaSetOverview {
        ReplicaSetOverview { group_id: self.router.cluster.clone(), ..Status::of(&self.group(), "").now() }
    }

    /// Returns a member's name, for messages.
    pub(crate) fn name_of(&self, member: u64) -> String {
        name_of(&self.group(), member)
    }

    /// Returns whether this instance knows of no leader.
    pub(crate) fn is_leaderless(&self) -> bool {
        self.group.borrow().leader().is_none()
    }

    /// Returns whether this instance needs a snapshot to catch up.
    pub(crate) fn wants_snapshot(&self) -> bool {
        self.snapshot_wanted.get()
    }

    /// Seals a received snapshot if it is still needed, and returns whether it was. In that case the replica stops
    /// processing Raft messages, and the node must restart to install the snapshot.
    pub(crate) fn take_snapshot(&self, mut snapshot: Received) -> Result<bool, Error> {
        self.snapshot_wanted.set(false);
        // The group cannot change between this check and the flag below, because both run on the log driver's thread.
        if self.group_mut().accepts_snapshot(&mut snapshot.base) {
            snapshot.seal()?;
            self.is_superseded.set(true);
        }
        Ok(self.is_superseded.get())
    }

    /// Records that the leader's log starts at entry `first`.
    pub(crate) fn note_leader_log_start(&self, first: u64) {
        if self.group_mut().lacks(first) {
            self.snapshot_wanted.set(true);
        }
    }

    /// Returns whether this instance is the leader and stores rows.
    pub(crate) fn leads(&self) -> bool {
        let group = self.group.borrow();
        group.is_leader() && !group.is_arbiter()
    }

    pub(crate) fn base_for_arbiter(&self, member: u64) -> Option<Base> {
        self.group.borrow_mut().base_for_arbiter(member, SNAPSHOT_TICKS)
    }

    pub(crate) fn base_for_image(&self, member: u64, index: u64) -> Option<Base> {
        self.group.borrow_mut().base_for_snapshot(member, index, SNAPSHOT_TICKS)
    }

    /// Passes received Raft messages to the group.
    pub fn receive(&self, packet: Packet) {
        let mut group = self.group.borrow_mut();
        for message in packet.messages {
            if !group.step(message) {
                tracing::debug!(member = packet.from, "ignored an invalid Raft message");
            }
        }
        group.answered(packet.from, packet.heeded);
        if group.leader() == Some(packet.from) {
            self.transport.heed(packet.from, packet.sent);
            self.freshness.record_leader_commit(packet.committed, self.now());
            self.freshness.record_applied(self.committed.borrow().applied());
        }
    }

    /// Returns the adapter through which the group writes to the WAL.
    fn journal(&self) -> GroupJournal<'_> {
        GroupJournal { log: &self.log, group: GROUP }
    }

    /// Does all work that needs no waiting: writes entries to the WAL, sends messages, applies committed entries and
    /// changes the role. After an error the instance must stop; the other members continue.
    pub fn turn(self: &Rc<Self>) -> Result<(), Error> {
        if self.is_superseded.get() {
            return Ok(());
        }
        loop {
            let synced = self.log.with(Wal::poll_completion)?;
            let turn = {
                let mut group = self.group.borrow_mut();
                // A checkpoint may have consumed the completion of a write.
                group.persisted(self.log.with(|wal| wal.synced()).into());
                group.turn(&mut self.journal())?
            };
            self.log.with(Wal::submit)?;
            self.transport.committed(self.group.borrow().status().committed);
            self.transport.send(turn.messages);
            if let Some((member, first)) = turn.behind {
                self.transport.send_behind(member, first);
            }
            let idle = synced.is_none() && turn.committed.is_empty();
            // A deposed leader must step down before it applies entries, which may be those of the next leader.
            let replaced = self.change_stage()?;
            self.deposed.resolve(&turn.committed);
            self.committed.borrow_mut().add(turn.committed);
            let changed = self.apply()? | self.change_stage()? | replaced;
            if idle && !changed {
                return Ok(());
            }
        }
    }

    /// Applies committed entries, and returns whether there were any.
    fn apply(&self) -> Result<bool, Error> {
        let applied = || self.committed.borrow().applied();
        let before = applied();
        self.finish_reading()?;
        if !self.committed.borrow().is_done() {
            self.give_to_shard()?;
        }
        let changed = applied() > before;
        if changed {
            self.transport.follow(self.group.borrow().members().present());
            self.refresh_readers()?;
        }
        Ok(changed)
    }

    fn give_to_shard(&self) -> Result<(), Error> {
        let mut committed = self.committed.borrow_mut();
        let mut apply = |role: Role<'_>| committed.apply(&mut self.group.borrow_mut(), &mut self.journal(), role);
        let large = match &mut *self.stage.borrow_mut() {
            Stage::Follower(followed) if self.is_arbiter => followed.with(|shard| apply(Role::Arbiter(shard))),
            Stage::Follower(followed) => followed.with(|shard| apply(Role::Follower(shard))),
            Stage::Leader(core) => core.with_shard(|shard| apply(Role::Leader(shard))),
            Stage::Between => apply(Role::Between),
        };
        if let Some(large) = large? {
            self.begin_reading(large);
        }
        Ok(())
    }

    /// Starts to decode a large commit record on a background thread.
    fn begin_reading(&self, large: Large) {
        let (sender, receiver) = oneshot::channel();
        *self.reading.borrow_mut() = Some(receiver);
        let kick = self.kick.clone();
        tokio::task::spawn_local(async move {
            let read = tokio::task::spawn_blocking(move || large.read()).await;
            if let Ok(read) = read {
                // The instance may have stopped meanwhile.
                let _ = sender.send(read);
            }
            kick.notify_one();
        });
    }

    /// Applies the large commit record if its decoding has finished.
    fn finish_reading(&self) -> Result<(), Error> {
        let mut reading = self.reading.borrow_mut();
        let Some(receiver) = reading.as_mut() else { return Ok(()) };
        // Only followers decode in the background, and the role does not change until that is done.
        let Stage::Follower(followed) = &mut *self.stage.borrow_mut() else { return Ok(()) };
        let record = match receiver.try_recv() {
            Ok(record) => record,
            Err(oneshot::error::TryRecvError::Empty) => return Ok(()),
            Err(oneshot::error::TryRecvError::Closed) => {
                return Err(Error::failed("cannot decode a large commit record", "the decoding thread exited"));
            }
        };
        *reading = None;
        let mut committed = self.committed.borrow_mut();
        let done: Result<(), ApplyError<WalError>> =
            followed.with(|shard| committed.apply_parsed(&mut self.group.borrow_mut(), shard, record));
        done.map_err(Error::from)
    }

    /// Starts or stops leading if the Raft state requires it. Returns whether the role has changed.
    fn change_stage(self: &Rc<Self>) -> Result<bool, Error> {
        let stage = match &*self.stage.borrow() {
            Stage::Follower(_) if self.is_arbiter => cairn_replica::Stage::Arbiter,
            Stage::Follower(_) => cairn_replica::Stage::Follower,
            Stage::Leader(_) => cairn_replica::Stage::Leader,
            Stage::Between => cairn_replica::Stage::Between,
        };
        let change = {
            let group = self.group.borrow();
            let leader = group.leader().and_then(|leader| group.members().get(leader));
            self.router.set_leader(leader.filter(|leader| leader.id != group.id()).map(|leader| leader.peer.clone()));
            self.leadership.borrow_mut().next(&group, stage, &self.committed.borrow())
        };
        match change {
            Some(Change::Lead) if self.is_transferring.get() || self.is_stopping.get() => return Ok(false),
            Some(Change::Lead) => self.lead()?,
            Some(Change::StepDown) => {
                let reason = step_down_reason(&mut self.group.borrow_mut());
                self.step_down(&reason);
            }
            None => return Ok(false),
        }
        Ok(true)
    }

    /// Opens the database for writing and starts to serve clients.
    fn lead(self: &Rc<Self>) -> Result<(), Error> {
        let Stage::Follower(followed) = self.stage.replace(Stage::Between) else { return Ok(()) };
        let lease = Lease::new(self.clone());
        let leading = self.node.open_leader(self, self.without_readers(followed), &lease).map_err(Error::Node)?;
        let Leading { core, clients, participants, shared_lease } = leading;
        self.serving_term.set(self.group.borrow().status().term);
        lease.bind_to(&core);
        let replica = Rc::downgrade(self);
        core.watch_replica_versions(Box::new(move || {
            replica.upgrade().and_then(|own| own.versions.oldest_replica(&own.group()))
        }));
        catalog_lease::grant(self, &core, lease, self.serving_term.get())?;
        self.shared_lease.replace(shared_lease);
        crate::access_sync::maintain(self, &core);
        self.stage.replace(Stage::Leader(core));
        self.cancels.reopen();
        self.router.open(Some((clients, participants)));
        tracing::info!(term = self.group.borrow().status().term, "this instance is now the leader");
        self.kick.notify_one();
        Ok(())
    }

    /// Opens a follower's shard for read-only sessions if `instance.pg.read_listen` is set or another instance has
    /// asked for one. Does nothing until the catalog has been replicated.
    pub(crate) fn open_for_reads(self: &Rc<Self>) -> Result<(), Error> {
        let mut stage = self.stage.borrow_mut();
        let has_port = self.config.pg_read_listen.is_some();
        if has_port && self.router.catalog_leader.borrow().is_none() {
            // A read of sharded tables asks the leader, whose addresses otherwise come with the catalog lease.
            self.tiers.primary.replace(self.group().members().present().map(|member| member.peer.clone()).collect());
        }
        let is_wanted = has_port || self.read_endpoint.is_requested.get() && !self.is_arbiter;
        if !is_wanted || !matches!(*stage, Stage::Follower(FollowerShard::Bare(_))) {
            return Ok(());
        }
        let Stage::Follower(FollowerShard::Bare(shard)) = std::mem::replace(&mut *stage, Stage::Between) else {
            return Ok(());
        };
        let followed = match self.node.open_follower(self, *shard) {
            Ok(core) => {
                self.read_endpoint.open(self, core.clone())?;
                FollowerShard::Read(core)
            }
            Err(shard) => FollowerShard::Bare(shard),
        };
        *stage = Stage::Follower(followed);
        Ok(())
    }

    /// Reloads the catalog of the read-only core after a schema change.
    fn refresh_readers(&self) -> Result<(), Error> {
        match &*self.stage.borrow() {
            Stage::Follower(FollowerShard::Read(core)) => {
                core.refresh().map_err(|error| Error::failed("cannot read the catalog", error))
            }
            _ => Ok(()),
        }
    }

    fn without_readers(&self, followed: FollowerShard) -> Shard {
        match followed {
            FollowerShard::Bare(shard) => *shard,
            FollowerShard::Read(core) => {
                self.read_endpoint.close();
                let (engines, start) = core.with_shard(|shard| (shard.engines().clone(), shard.durable_point()));
                let log = Box::new(Proposals { group: self.group.clone(), log: self.log.clone() });
                let (config, applier) = (ShardConfig::default(), Box::new(NoApplier));
                core.take_shard(Shard::new(config, engines, log, applier, self.clock.clone(), start))
            }
        }
    }

    pub(crate) fn config(&self) -> &Config {
        &self.config
    }

    /// Returns the monotonic time in nanoseconds.
    pub fn now(&self) -> u64 {
        self.clock.monotonic_nanos()
    }

    /// Returns whether `core` still serves the follower reads.
    pub(crate) fn is_read_through(&self, core: &Rc<Core>) -> bool {
        matches!(&*self.stage.borrow(), Stage::Follower(FollowerShard::Read(reading)) if Rc::ptr_eq(reading, core))
    }

    /// Stops serving clients. Their in-flight commits wait until the next leader's log decides them.
    fn step_down(&self, reason: &str) {
        let Some(core) = self.core() else { return };
        tracing::info!(term = self.serving_term.get(), %reason, "stepped down as leader");
        self.shared_lease.take().iter().for_each(|shared_lease| shared_lease.set(None));
        self.router.open(None);
        self.stage.replace(Stage::Between);
        self.stepped_down_at.set(core.with_shard(|shard| shard.durable_point()));
        core.with_shard(|shard| shard.poison("this instance is no longer the leader"));
        self.cancels.terminate_all(Termination::LeaderChange);
        self.deposed.add(core, self.serving_term.get());
    }

    /// Resumes as a follower with a new shard. The appliers must have drained.
    pub fn follow_again(&self) {
        let start = self.stepped_down_at.get();
        let proposals = Proposals { group: self.group.clone(), log: self.log.clone() };
        let shard = self.node.open_shard(Box::new(proposals), start);
        self.shard_number.set(self.shard_number.get() + 1);
        self.stage.replace(Stage::Follower(FollowerShard::Bare(Box::new(shard))));
        self.kick.notify_one();
    }

    /// Returns whether the replica has stepped down and has no shard until [`Self::follow_again`].
    pub fn is_changing_role(&self) -> bool {
        matches!(*self.stage.borrow(), Stage::Between)
    }

    /// Adjusts the voters to the replication factor, updates the leader's own addresses in the membership, and lets
    /// arbiters discard entries that all replicas have.
    pub(crate) fn govern(&self, own: &Member) {
        let mut group = self.group_mut();
        let arbiters: Vec<u64> = group.members().present().filter(|it| it.arbiter).map(|it| it.id).collect();
        if !arbiters.is_empty()
            && let Some(shared) = group.shared()
        {
            arbiters.iter().for_each(|arbiter| self.transport.send_shared(*arbiter, shared));
        }
        if let Some(step) = group.govern() {
            let (Step::Promote(id) | Step::Demote(id)) = step;
            let instance = group.members().get(id).map(|member| member.name.as_str());
            tracing::info!(
                instance,
                votes = matches!(step, Step::Promote(_)),
                "changed the voting status of an instance"
            );
        } else if group.is_leader() && group.members().get(own.id) != Some(own) {
            // If the leader has changed meanwhile, the supervisor reports the addresses to the new one.
            let _ = group.describe(own);
        }
    }

    /// Advances the Raft clock by one tick, and publishes the lease.
    pub fn tick(&self) {
        let mut group = self.group_mut();
        let followed = group.leader().filter(|leader| *leader != group.id());
        group.tick();
        if let Some(leader) = followed.filter(|_| group.leader().is_none()) {
            let leader = name_of(&group, leader);
            tracing::warn!(%leader, "no heartbeat from the leader within the election timeout; starting an election");
        }
        drop(group);
        self.transport.core_ticked();
        self.publish_lease();
    }

    /// Publishes the end of the lease to the reader cores.
    fn publish_lease(&self) {
        if let Some(shared_lease) = &*self.shared_lease.borrow() {
            shared_lease.set(self.group.borrow().lease_until(self.now(), TICK.as_nanos() as u64));
        }
    }

    /// Compacts the Raft log after a checkpoint that covers `covered`, and returns the number of WAL segments released.
    pub async fn compact_log(&self, covered: LogIndex) -> Result<usize, Error> {
        let log = &self.log;
        let written = self.group_mut().compact(covered.0, &mut self.journal())?;
        while log.with(|wal| wal.synced()) < written.into() {
            tokio::time::sleep(Duration::from_millis(5)).await;
        }
        let needed = LogIndex::from(self.group_mut().needed_from(written));
        // After a crash, any subset of the removed segments may remain, so recovery must know where the log starts.
        let (note, noted) = (self.note.clone(), Noted { synced: log.with(|wal| wal.synced()), from: needed });
        let written = tokio::task::spawn_blocking(move || note.write(noted)).await?;
        written.map_err(|error| Error::failed("cannot record the start of the WAL", error))?;
        Ok(log.with(|wal| wal.truncate_before(needed))?)
    }

    /// Drops the cores and endpoints, which refer back to the replica, so that all of them can be freed. The replica
    /// serves nothing afterwards.
    pub fn close(&self) {
        self.shared_lease.take().iter().for_each(|shared_lease| shared_lease.set(None));
        self.router.open(None);
        self.router.accepted.close();
        self.read_endpoint.close();
        self.deposed.clear();
        self.stage.replace(Stage::Between);
    }

    /// Returns whether the lease holds, which proves that no other leader has been elected.
    #[doc(hidden)]
    pub fn has_lease(&self) -> bool {
        let now = self.clock.monotonic_nanos();
        self.leadership.borrow_mut().may_answer(&self.group.borrow(), now, TICK.as_nanos() as u64)
    }
}

fn name_of(group: &Group, member: u64) -> String {
    group.members().get(member).map_or_else(|| format!("instance {member}"), |member| member.name.clone())
}

/// Returns why this instance lost its leadership, for the server log.
fn step_down_reason(group: &mut Group) -> String {
    match group.take_step_down() {
        Some(StepDown::QuorumLost { silent }) => {
            let silent: Vec<String> = silent.into_iter().map(|member| name_of(group, member)).collect();
            format!("quorum lost: no response from {} within the election timeout", silent.join(", "))
        }
        Some(StepDown::HigherTerm { member, term }) => format!("{} reported term {term}", name_of(group, member)),
        None => "this instance was removed from the replica set".to_owned(),
    }
}
