//! This instance's copy of the data, which follows or leads.
//!
//! ```text
//!                   elected, own first entry applied
//!   Follower(shard) ---------------------------------> Leader(core, door)
//!        ^                                                   |
//!        +----- slow engines have caught up ---- Between <---+   somebody else leads: sessions end, nothing to repair
//! ```
//! Engines hold only what a quorum has. So a change of roles throws away what was on its way, and opens another shard over the same
//! engines.

mod transfer;

use std::cell::{Cell, RefCell};
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

use cairn_base::seam::Clock;
use cairn_config::Config;
use cairn_engine_api::Persisted;
use cairn_raft::governor::Step;
use cairn_raft::{Base, Group, Member, StepDown};
use cairn_replica::{ApplyError, Change, Committed, GroupJournal, Large, Leadership, Proposals, Role};
use cairn_sql_analytics::Analytics;
use cairn_sql_session::{Core, LocalFuture, Termination};
use cairn_sql_wire::{Auth, Cancels, Reception};
use cairn_storage::{Log, LogNote, Noted, Registered};
use cairn_txn::record::RecordError;
use cairn_txn::{CommitLog, Engines, Foreign, LogIndex, NoApplier, Shard, ShardConfig};
use cairn_wal::{Wal, WalError};
use tokio::sync::{Notify, mpsc, oneshot};

use super::TICK;
use super::deposed::Deposed;
use super::front::Front;
use super::home::GROUP;
use super::image::Received;
use super::lease::Lease;
use super::links::{Links, Packet};
use super::reading::{Followed, Freshness, ReadingRoom};
use super::serve_there;
use super::status::Status;
use crate::applier::Appliers;
use crate::cores::Cores;
use crate::hosts::{self, Permit};
use crate::listener::{self, Door};
use crate::machine;
use crate::node::{core_config, shard_config};
use crate::readers::Readers;
use crate::services::{NodeServices, Request};
use crate::tiers::{self, Tiers};
use crate::upkeep::{Seat, ask};

/// Ticks for which a leader keeps entries for a member that fetches an image.
pub(super) const IMAGE_TICKS: usize = 36_000;

/// What the shard is used for.
enum Stage {
    Follower(Followed),
    Leader(Rc<Core>),
    Between,
}

/// One instance's copy.
pub(super) struct Replica {
    pub(super) config: Config,
    /// It has no engines, and never leads for long.
    is_arbiter: bool,
    engines: Rc<Vec<Registered>>,
    log: Log,
    group: Rc<RefCell<Group>>,
    stage: RefCell<Stage>,
    /// Committed and not applied yet.
    committed: RefCell<Committed>,
    /// A large batch that another thread reads.
    reading: RefCell<Option<oneshot::Receiver<Result<Foreign, RecordError>>>>,
    leadership: RefCell<Leadership>,
    /// The term in which it serves, if it does.
    serves_in: Cell<u64>,
    /// A leadership transfer is in progress. The instance does not start to serve clients meanwhile.
    is_transferring: Cell<bool>,
    /// The instance is shutting down, and never serves clients again.
    is_stopping: Cell<bool>,
    /// Those that waited for commits when it stopped.
    pub(super) deposed: Deposed,
    /// Where the engines stood when this instance stopped leading.
    left_at: Cell<Persisted>,
    /// Each time that it stops leading another shard follows.
    shard_number: Cell<u64>,
    /// Other members have entries that this one lacks, and no longer those in between.
    image_wanted: Cell<bool>,
    /// How old the data of a follower is.
    pub(super) freshness: Freshness,
    /// Where sessions read that need no leader.
    pub(super) reading_room: ReadingRoom,
    pub(super) links: Links,
    pub(super) front: Rc<Front>,
    clock: Rc<dyn Clock>,
    analytics: Arc<Analytics>,
    readers: Rc<Readers>,
    requests: mpsc::UnboundedSender<Request>,
    pub(super) cancels: Cancels,
    kick: Rc<Notify>,
    note: LogNote,
    pub(super) tiers: Rc<Tiers>,
    /// The lease, for the other cores of a leader.
    permit: RefCell<Option<Arc<Permit>>>,
}

/// What a replica is made of.
pub(super) struct Parts {
    pub(super) config: Config,
    pub(super) engines: Rc<Vec<Registered>>,
    pub(super) log: Log,
    pub(super) group: Rc<RefCell<Group>>,
    pub(super) shard: Shard,
    pub(super) links: Links,
    pub(super) front: Rc<Front>,
    pub(super) clock: Rc<dyn Clock>,
    pub(super) analytics: Arc<Analytics>,
    pub(super) readers: Rc<Readers>,
    pub(super) requests: mpsc::UnboundedSender<Request>,
    pub(super) kick: Rc<Notify>,
    pub(super) note: LogNote,
    pub(super) tiers: Rc<Tiers>,
}

/// A shard over engines that have everything up to `start`.
pub(super) fn open_shard(
    config: &Config,
    engines: &[Registered],
    appliers: &Appliers,
    log: Box<dyn CommitLog>,
    clock: Rc<dyn Clock>,
    start: Persisted,
) -> Shard {
    let table = Engines::new(engines.iter().map(|registered| (registered.code, registered.engine.clone())));
    Shard::new(shard_config(config), table, log, Box::new(appliers.hand()), clock, start)
}

impl Replica {
    pub(super) fn new(parts: Parts) -> Rc<Self> {
        let Parts {
            config,
            engines,
            log,
            group,
            shard,
            links,
            front,
            clock,
            analytics,
            readers,
            requests,
            kick,
            note,
            tiers,
        } = parts;
        let committed = RefCell::new(Committed::behind(shard.durable_point().index));
        let is_arbiter = group.borrow().is_arbiter();
        let cancels = Cancels::new(config.pg_connections_max);
        Rc::new(Self {
            config,
            is_arbiter,
            engines,
            log,
            group,
            stage: RefCell::new(Stage::Follower(Followed::Alone(Box::new(shard)))),
            freshness: Freshness::default(),
            reading_room: ReadingRoom::default(),
            committed,
            reading: RefCell::default(),
            leadership: RefCell::default(),
            serves_in: Cell::default(),
            is_transferring: Cell::new(false),
            is_stopping: Cell::new(false),
            deposed: Deposed::default(),
            left_at: Cell::default(),
            shard_number: Cell::default(),
            image_wanted: Cell::new(false),
            links,
            front,
            clock,
            analytics,
            readers,
            requests,
            cancels,
            kick,
            note,
            tiers,
            permit: RefCell::default(),
        })
    }

    pub(super) fn engines(&self) -> &[Registered] {
        &self.engines
    }

    pub(super) fn group(&self) -> std::cell::Ref<'_, Group> {
        self.group.borrow()
    }

    pub(super) fn group_mut(&self) -> std::cell::RefMut<'_, Group> {
        self.kick.notify_one();
        self.group.borrow_mut()
    }

    /// The core, where this instance leads.
    pub(super) fn core(&self) -> Option<Rc<Core>> {
        match &*self.stage.borrow() {
            Stage::Leader(core) => Some(core.clone()),
            _ => None,
        }
    }

    /// Which shard it is; [`Self::ask`] asks another one after a change of roles.
    pub(super) fn shard_number(&self) -> u64 {
        self.shard_number.get()
    }

    /// Asks the shard something, whoever uses it. `None`: it is between two roles.
    pub(super) fn ask<T>(self: &Rc<Self>, question: impl FnOnce(&mut Shard) -> T) -> Option<T> {
        ask(&ReplicaSeat(self.clone()), question)
    }

    /// A member's name, for messages.
    pub(super) fn name_of(&self, member: u64) -> String {
        name_of(&self.group(), member)
    }

    /// Does it know of no leader?
    pub(super) fn is_lonely(&self) -> bool {
        self.group.borrow().leader().is_none()
    }

    /// Does this instance need an image?
    pub(super) fn wants_image(&self) -> bool {
        self.image_wanted.get()
    }

    /// An image has come. If it is of use still, this process begins anew with it, and does not return.
    pub(super) fn take_image(&self, mut image: Received) -> Result<(), String> {
        self.image_wanted.set(false);
        // Nothing happens between this answer and the new beginning: there is one thread.
        if self.group_mut().welcomes(&mut image.base) {
            image.seal()?;
            return Err(super::begin_anew());
        }
        Ok(())
    }

    /// The leader has entries from here on only.
    pub(super) fn told_behind(&self, first: u64) {
        if self.group_mut().lacks(first) {
            self.image_wanted.set(true);
        }
    }

    /// Does it lead, and have what it leads about?
    pub(super) fn leads(&self) -> bool {
        let group = self.group.borrow();
        group.is_leader() && !group.is_arbiter()
    }

    pub(super) fn base_for_arbiter(&self, member: u64) -> Option<Base> {
        self.group.borrow_mut().base_for_arbiter(member, IMAGE_TICKS)
    }

    pub(super) fn base_for_image(&self, member: u64, index: u64) -> Option<Base> {
        self.group.borrow_mut().base_for_image(member, index, IMAGE_TICKS)
    }

    /// Takes in what others say.
    pub(super) fn take(&self, packet: Packet) {
        let mut group = self.group.borrow_mut();
        for message in packet.messages {
            if !group.step(message) {
                tracing::debug!(member = packet.from, "a message of another instance made no sense");
            }
        }
        group.answered(packet.from, packet.heeded);
        if group.leader() == Some(packet.from) {
            self.links.heed(packet.from, packet.sent);
            self.freshness.hear(packet.committed, self.now());
            self.freshness.reach(self.committed.borrow().applied());
        }
    }

    /// The group's way to the core's log.
    fn journal(&self) -> GroupJournal<'_> {
        GroupJournal { log: &self.log, group: GROUP }
    }

    /// Everything that can be done without waiting: entries to the log, messages to others, committed entries to the shard. An error ends
    /// this instance; the others go on.
    pub(super) fn turn(self: &Rc<Self>) -> Result<(), String> {
        loop {
            let synced = self.log.with(Wal::poll_completion).map_err(|error| error.to_string())?;
            let turn = {
                let mut group = self.group.borrow_mut();
                // A checkpoint may have heard of a write's end.
                group.persisted(self.log.with(|wal| wal.synced()).into());
                group.turn(&mut self.journal()).map_err(|error| error.to_string())?
            };
            self.log.with(Wal::submit).map_err(|error| error.to_string())?;
            self.links.committed(self.group.borrow().status().committed);
            self.links.send(turn.messages);
            if let Some((member, first)) = turn.behind {
                self.links.tell_behind(member, first);
            }
            let idle = synced.is_none() && turn.committed.is_empty();
            // First: what is committed now may be another leader's.
            let replaced = self.change_stage()?;
            self.deposed.hear(&turn.committed);
            self.committed.borrow_mut().add(turn.committed);
            let changed = self.apply()? | self.change_stage()? | replaced;
            if idle && !changed {
                return Ok(());
            }
        }
    }

    /// Applies what is committed. Answers whether there was something.
    fn apply(&self) -> Result<bool, String> {
        let applied = || self.committed.borrow().applied();
        let before = applied();
        self.finish_reading()?;
        if !self.committed.borrow().is_done() {
            self.give_to_shard()?;
        }
        let changed = applied() > before;
        if changed {
            self.links.follow(self.group.borrow().members().present());
            self.refresh_readers()?;
        }
        Ok(changed)
    }

    fn give_to_shard(&self) -> Result<(), String> {
        let mut committed = self.committed.borrow_mut();
        let mut apply = |role: Role<'_>| committed.apply(&mut self.group.borrow_mut(), &mut self.journal(), role);
        let large = match &mut *self.stage.borrow_mut() {
            Stage::Follower(followed) if self.is_arbiter => followed.with(|shard| apply(Role::Arbiter(shard))),
            Stage::Follower(followed) => followed.with(|shard| apply(Role::Follower(shard))),
            Stage::Leader(core) => core.with_shard(|shard| apply(Role::Leader(shard))),
            Stage::Between => apply(Role::Between),
        };
        if let Some(large) = large.map_err(|error| error.to_string())? {
            self.begin_reading(large);
        }
        Ok(())
    }

    /// Lets another thread read a batch.
    fn begin_reading(&self, large: Large) {
        let (sender, receiver) = oneshot::channel();
        *self.reading.borrow_mut() = Some(receiver);
        let kick = self.kick.clone();
        tokio::task::spawn_local(async move {
            let read = tokio::task::spawn_blocking(move || large.read()).await;
            if let Ok(read) = read {
                // This instance may have ended.
                let _ = sender.send(read);
            }
            kick.notify_one();
        });
    }

    /// Applies the batch that another thread has read, if it has.
    fn finish_reading(&self) -> Result<(), String> {
        let mut reading = self.reading.borrow_mut();
        let Some(receiver) = reading.as_mut() else { return Ok(()) };
        // Only followers read, and no role changes before it is done.
        let Stage::Follower(followed) = &mut *self.stage.borrow_mut() else { return Ok(()) };
        let record = match receiver.try_recv() {
            Ok(record) => record,
            Err(oneshot::error::TryRecvError::Empty) => return Ok(()),
            Err(oneshot::error::TryRecvError::Closed) => {
                return Err("a thread that read a large batch has ended".to_owned());
            }
        };
        *reading = None;
        let mut committed = self.committed.borrow_mut();
        let done: Result<(), ApplyError<WalError>> =
            followed.with(|shard| committed.go_on(&mut self.group.borrow_mut(), shard, record));
        done.map_err(|error| error.to_string())
    }

    /// Begins to lead, or stops. Answers whether anything has changed.
    fn change_stage(self: &Rc<Self>) -> Result<bool, String> {
        let stage = match &*self.stage.borrow() {
            Stage::Follower(_) if self.is_arbiter => cairn_replica::Stage::Arbiter,
            Stage::Follower(_) => cairn_replica::Stage::Follower,
            Stage::Leader(_) => cairn_replica::Stage::Leader,
            Stage::Between => cairn_replica::Stage::Between,
        };
        let change = {
            let group = self.group.borrow();
            let leader = group.leader().and_then(|leader| group.members().get(leader));
            self.front.leader_is(leader.filter(|leader| leader.id != group.id()).map(|leader| leader.peer.clone()));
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

    fn lead(self: &Rc<Self>) -> Result<(), String> {
        let Stage::Follower(followed) = self.stage.replace(Stage::Between) else { return Ok(()) };
        let core_config = core_config(&self.config, &self.engines, self.clock.as_ref());
        let lease = Rc::new(Lease::new(self.clone()));
        let core = Core::open(
            core_config.clone(),
            self.without_readers(followed),
            self.analytics.clone(),
            self.clock.clone(),
            self.services(Some(Lease::clone(&lease))),
            rand::random(),
        );
        let core = core.map_err(|error| format!("cannot open the database: {error}"))?;
        core.tell_later();
        self.serves_in.set(self.group.borrow().status().term);
        lease.give_to(&core);
        let most = self.config.pg_connections_max;
        let permit = Arc::new(Permit::default());
        let cores = Cores::start(machine::cores(self.config.cores))?;
        let hosts = hosts::start(
            &self.config,
            (&core, core_config),
            &self.analytics,
            permit.clone(),
            (&cores, &self.tiers.shards),
        );
        self.permit.replace(hosts.is_some().then_some(permit));
        let reception = || {
            let reception = listener::reception(&self.config, core.clone(), self.cancels.clone(), Some(lease.clone()))?;
            Ok::<_, String>(Reception { hosts: hosts.clone(), ..reception })
        };
        let inner = Reception { auth: Auth::Trust, keeps_readers: true, ..reception()? };
        let access = Some(self.front.access.clone());
        let doors = (Rc::new(Door::new(reception()?, access, most)), Rc::new(Door::new(inner, None, most)));
        super::access::maintain(self, &core);
        tiers::look_after(&self.tiers, &core)?;
        serve_there(&self.tiers, &core, &doors.0);
        self.stage.replace(Stage::Leader(core));
        self.cancels.reopen();
        self.front.open(Some(doors));
        tracing::info!(term = self.group.borrow().status().term, "this instance leads the cluster");
        self.kick.notify_one();
        Ok(())
    }

    fn services(self: &Rc<Self>, lease: Option<Lease>) -> Rc<NodeServices> {
        let replica = self.clone();
        Rc::new(NodeServices {
            log: self.log.clone(),
            readers: self.readers.clone(),
            requests: self.requests.clone(),
            cluster: Box::new(move || Status::of(&replica.group(), "").now()),
            tiers: self.tiers.clone(),
            lease,
        })
    }

    /// Lets sessions read from the shard of a follower, where the configuration has a port for them. Without a catalog there is nothing
    /// to read yet.
    pub(super) fn invite_readers(self: &Rc<Self>) -> Result<(), String> {
        let mut stage = self.stage.borrow_mut();
        if self.config.pg_read_listen.is_none() || !matches!(*stage, Stage::Follower(Followed::Alone(_))) {
            return Ok(());
        }
        let Stage::Follower(Followed::Alone(shard)) = std::mem::replace(&mut *stage, Stage::Between) else {
            return Ok(());
        };
        let core = Core::open_copy(
            core_config(&self.config, &self.engines, self.clock.as_ref()),
            *shard,
            self.analytics.clone(),
            self.clock.clone(),
            self.services(None),
            rand::random(),
        );
        let followed = match core {
            Ok(core) => {
                self.reading_room.open(self, core.clone())?;
                Followed::Read(core)
            }
            Err(no) => {
                tracing::debug!(reason = %no.reason, "nobody can read here yet");
                Followed::Alone(Box::new(no.shard))
            }
        };
        *stage = Stage::Follower(followed);
        Ok(())
    }

    /// Readers learn of new tables.
    fn refresh_readers(&self) -> Result<(), String> {
        match &*self.stage.borrow() {
            Stage::Follower(Followed::Read(core)) => {
                core.refresh().map_err(|error| format!("cannot read the catalog: {error}"))
            }
            _ => Ok(()),
        }
    }

    fn without_readers(&self, followed: Followed) -> Shard {
        match followed {
            Followed::Alone(shard) => *shard,
            Followed::Read(core) => {
                self.reading_room.close();
                let (engines, start) = core.with_shard(|shard| (shard.engines().clone(), shard.durable_point()));
                let log = Box::new(Proposals { group: self.group.clone(), log: self.log.clone() });
                let (config, applier) = (ShardConfig::default(), Box::new(NoApplier));
                core.give_up(Shard::new(config, engines, log, applier, self.clock.clone(), start))
            }
        }
    }

    pub(super) fn config(&self) -> &Config {
        &self.config
    }

    pub(super) fn now(&self) -> u64 {
        self.clock.monotonic_nanos()
    }

    /// Do sessions still read through this core?
    pub(super) fn is_read_through(&self, core: &Rc<Core>) -> bool {
        matches!(&*self.stage.borrow(), Stage::Follower(Followed::Read(reading)) if Rc::ptr_eq(reading, core))
    }

    /// Stops serving clients. Their commits wait until the history tells.
    fn step_down(&self, reason: &str) {
        let Some(core) = self.core() else { return };
        tracing::info!(term = self.serves_in.get(), %reason, "stepped down as leader");
        self.permit.take().iter().for_each(|permit| permit.set(None));
        self.front.open(None);
        self.stage.replace(Stage::Between);
        self.left_at.set(core.with_shard(|shard| shard.durable_point()));
        core.with_shard(|shard| shard.poison("another instance leads the cluster now"));
        self.cancels.terminate_all(Termination::LeaderChange);
        self.deposed.add(core, self.serves_in.get());
    }

    /// The engines have applied everything that they were given: follows from there.
    pub(super) fn follow_again(&self, appliers: &Appliers) {
        let start = self.left_at.get();
        let proposals = Proposals { group: self.group.clone(), log: self.log.clone() };
        let shard = open_shard(&self.config, &self.engines, appliers, Box::new(proposals), self.clock.clone(), start);
        self.shard_number.set(self.shard_number.get() + 1);
        self.stage.replace(Stage::Follower(Followed::Alone(Box::new(shard))));
        self.kick.notify_one();
    }

    pub(super) fn is_between(&self) -> bool {
        matches!(*self.stage.borrow(), Stage::Between)
    }

    /// Lets as many members vote as are wanted, makes this instance's own addresses known, and tells arbiters what they may forget.
    pub(super) fn govern(&self, own: &Member) {
        let mut group = self.group_mut();
        let arbiters: Vec<u64> = group.members().present().filter(|it| it.arbiter).map(|it| it.id).collect();
        if !arbiters.is_empty()
            && let Some(shared) = group.shared()
        {
            arbiters.iter().for_each(|arbiter| self.links.tell_shared(*arbiter, shared));
        }
        if let Some(step) = group.govern() {
            let (Step::Promote(id) | Step::Demote(id)) = step;
            let instance = group.members().get(id).map(|member| member.name.as_str());
            tracing::info!(
                instance,
                votes = matches!(step, Step::Promote(_)),
                "an instance's part in the cluster changes"
            );
        } else if group.is_leader() && group.members().get(own.id) != Some(own) {
            // Another leader may have come in between: it hears of them, too.
            let _ = group.describe(own);
        }
    }

    /// Time passes for the group.
    pub(super) fn tick(&self) {
        let mut group = self.group_mut();
        let followed = group.leader().filter(|leader| *leader != group.id());
        group.tick();
        if let Some(leader) = followed.filter(|_| group.leader().is_none()) {
            let leader = name_of(&group, leader);
            tracing::warn!(%leader, "no heartbeat from the leader within the election timeout; starting an election");
        }
        drop(group);
        self.links.core_ticked();
        self.pass_lease_on();
    }

    /// Tells a leader's other cores until when they may answer.
    fn pass_lease_on(&self) {
        if let Some(permit) = &*self.permit.borrow() {
            permit.set(self.group.borrow().lease_until(self.now(), TICK.as_nanos() as u64));
        }
    }

    /// Is nobody else elected yet, for certain?
    pub(super) fn has_lease(&self) -> bool {
        let now = self.clock.monotonic_nanos();
        self.leadership.borrow_mut().may_answer(&self.group.borrow(), now, TICK.as_nanos() as u64)
    }
}

fn name_of(group: &Group, member: u64) -> String {
    group.members().get(member).map_or_else(|| format!("instance {member}"), |member| member.name.clone())
}

/// Why this instance lost its leadership, for the server log.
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

/// What upkeep sees of a replica.
pub(super) struct ReplicaSeat(pub(super) Rc<Replica>);

impl Seat for ReplicaSeat {
    fn on_shard(&self, work: &mut dyn FnMut(&mut Shard)) {
        match self.0.core() {
            Some(core) => core.with_shard(work),
            None => {
                if let Stage::Follower(followed) = &mut *self.0.stage.borrow_mut() {
                    followed.with(work);
                }
            }
        }
    }

    fn monotonic_nanos(&self) -> u64 {
        self.0.clock.monotonic_nanos()
    }

    /// Everything that is acknowledged is on a quorum's disks.
    fn settle(&self) -> LocalFuture<Result<(), String>> {
        Box::pin(std::future::ready(Ok(())))
    }

    fn release(&self, covered: LogIndex) -> LocalFuture<Result<usize, String>> {
        let replica = self.0.clone();
        Box::pin(async move {
            let log = &replica.log;
            let written = replica.group_mut().compact(covered.0, &mut replica.journal());
            let written = written.map_err(|error| error.to_string())?;
            while log.with(|wal| wal.synced()) < written.into() {
                tokio::time::sleep(Duration::from_millis(5)).await;
            }
            let needed = LogIndex::from(replica.group_mut().needed_from(written));
            // Files may go in any order, should the machine stop meanwhile: the next start must know where the log begins.
            let (note, noted) = (replica.note.clone(), Noted { synced: log.with(|wal| wal.synced()), from: needed });
            let written = tokio::task::spawn_blocking(move || note.write(noted)).await;
            let written = written.map_err(|error| error.to_string())?;
            written.map_err(|error| format!("cannot note where the log begins: {error}"))?;
            log.with(|wal| wal.truncate_before(needed)).map_err(|error| error.to_string())
        })
    }
}
