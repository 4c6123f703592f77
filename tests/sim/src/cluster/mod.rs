//! Simulation of a replica set. Each instance has its own disk and clock and can crash or pause, and the network is
//! unreliable.
//!
//! ```text
//!   clients (as with one node) ---> the serving leader's shard      oracle: one history across all leaders
//!                                        |
//!   instance 1 ...  instance 7      production code: replica, Raft, storage, txn, WAL, engines
//!        \______ packets ______/    delayed, duplicated, lost, reordered, blocked in one direction
//! ```
//! To clients, a leader change is like the restart of a single node: open transactions abort, and every acknowledged
//! commit must survive.
//!
//! Every fourth run has two replicas and an arbiter, and loses one replica permanently. See `arbiters`.
//!
//! In addition to the single-node checks, there must be at most one leader per term, at most one instance that may
//! respond to clients, one entry per log index, and identical rows on all replicas at the end.

mod arbiters;
mod guarantees;
mod image;
mod instance;
mod lull;
mod net;

use std::collections::BTreeMap;
use std::rc::Rc;

use cairn_base::LogIndex;
use cairn_base::seam::Clock;
use cairn_base::seam::sim::{SimClock, SimRng};
use cairn_engine_api::Persisted;
use cairn_raft::codec::{Reader, put_message, take_message};
use cairn_raft::{Group, Message, MessageType, Role as Vote};
use cairn_replica::{ApplyError, Change, Role, Stage};
use cairn_storage::{Checkpoint, Log};
use cairn_txn::Shard;
use cairn_wal::{Durability, Wal, WalError};

use self::arbiters::Arbiters;
use self::instance::{Instance, journal, member};
use self::lull::Lull;
use self::net::{Load, Net, Packet};
use crate::chance::{Chance, Rng};
use crate::check::{data, quiet};
use crate::device::Pending;
use crate::life;
use crate::scheduler::{BEGINNING_MICROS, DRAIN_STEPS_PER_CLIENT, Task, final_checks, live};
use crate::session::Client;
use crate::swarm::Swarm;
use crate::trace::Trace;
use crate::trim::Trim;
use crate::two_phase::{self, TwoPhase};
use crate::world::{ShardEvents, Violation, World};

/// Voting instances.
const VOTERS: usize = 3;
/// Maximum number of instances in a run, including expelled ones.
const INSTANCES_MAX: u64 = 7;
/// Maximum duration of a process pause, in ticks.
const SLEEP_TICKS_MAX: u64 = 40;
/// Percentage of votes after which the voter crashes and the candidate is isolated. If the vote was not persisted, a
/// second leader can then be elected in the same term.
const CRASH_AFTER_VOTE_PERCENT: u64 = 5;
/// Percentage of crashed instances that restart immediately.
const IMMEDIATE_RESTART_PERCENT: u64 = 50;

/// A step that the scheduler can choose.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Action {
    Client(usize),
    Deliver,
    Turn(usize),
    Device(usize),
    Apply(usize),
    Report(usize),
    Tick(usize),
    Read(usize),
    Checkpoint(usize),
    Collect(usize),
    Stop(usize),
    Start(usize),
    Image(usize),
    Install(usize),
    Sleep(usize),
    Cut,
    Lull,
    Members,
    Audit,
}

/// One simulation run of a replica set.
pub struct Cluster {
    pub(crate) world: Rc<World>,
    rng: SimRng,
    seed: u64,
    /// `None` in a run without arbiters.
    arbiters: Option<Arbiters>,
    instances: Vec<Instance>,
    net: Net,
    tasks: Vec<Task>,
    /// The instance that serves the clients.
    serving: Option<usize>,
    /// Term -> leader.
    leaders: BTreeMap<u64, u64>,
    tick_nanos: u64,
    /// Set while the lease scenario keeps clients idle.
    lull: Option<Lull>,
    /// Faults have stopped.
    quiet: bool,
    /// Whether only the final verification client remains.
    ends: bool,
}

impl Cluster {
    /// Creates the run for a seed.
    pub fn new(seed: u64, trim: &Trim, print: bool) -> Self {
        let mut rng = SimRng::new(seed ^ 0xC1_057E);
        let mut swarm = Swarm::draw(&mut rng.split());
        trim.apply(&mut swarm);
        // Raft requires acknowledged entries to be durable.
        swarm.node.log.durability = Durability::Sync;
        let clock = SimClock::at(BEGINNING_MICROS);
        let tick_nanos = rng.choose(&[40_000, 150_000]);
        let world = World::new(swarm, TwoPhase::of(seed), clock, Trace::new(print));
        let first = Instance::new(1, false, BEGINNING_MICROS, &mut rng);
        Self {
            world: Rc::new(world),
            rng,
            seed,
            arbiters: Arbiters::of(seed),
            instances: vec![first],
            net: Net::default(),
            tasks: Vec::new(),
            serving: None,
            leaders: BTreeMap::new(),
            tick_nanos,
            lull: None,
            quiet: false,
            ends: false,
        }
    }

    /// Runs `steps` steps of the safety phase, then the liveness phase and the final checks.
    pub fn run(&mut self, steps: u64) -> Result<(), Violation> {
        let config = self.world.swarm.node.clone();
        if let Err(error) = instance::found(&config, &self.instances[0].medium, &mut self.rng) {
            self.world.violate("start", format_args!("could not bootstrap the cluster: {error}"));
        }
        self.instances[0].wants_image = false;
        self.start(0);
        for step in 0..steps {
            self.world.steps.set(step + 1);
            self.step()?;
            if step > steps / 3 {
                arbiters::lose_one(self);
            }
        }
        self.finish()
    }

    fn step(&mut self) -> Result<(), Violation> {
        lull::go_on(self);
        let choices = self.choices();
        match self.rng.weighted(choices.iter().map(|(_, weight)| *weight)) {
            Some(place) => {
                let nanos = 200 + self.rng.below(4_000);
                self.pass(nanos);
                self.perform(choices[place].0);
            }
            None => self.pass(self.tick_nanos / 4),
        }
        self.world.violation().map_or(Ok(()), Err)
    }

    /// Advances every clock at its own rate.
    fn pass(&self, nanos: u64) {
        self.world.clock.advance_nanos(nanos);
        self.instances.iter().for_each(|instance| instance.clock.advance_nanos(nanos * instance.rate / 1_000));
    }

    fn choices(&mut self) -> Vec<(Action, u64)> {
        let world = self.world.clone();
        let weights = &world.swarm.weights;
        let now = world.clock.monotonic_nanos();
        let lull = self.lull.is_some();
        let mut choices = Vec::new();
        let mut add = |possible: bool, action: Action, weight: u64| {
            if possible && weight > 0 {
                choices.push((action, weight));
            }
        };
        // Clients run only if the process is not paused and the leader holds its lease.
        if let Some(at) = self.serving.filter(|at| self.instances[*at].is_awake(now))
            && self.may_answer(at)
        {
            for (place, task) in self.tasks.iter().enumerate() {
                add(!lull && !task.done && world.is_over(task.wait), Action::Client(place), weights.client);
            }
        }
        add(!self.net.is_empty(), Action::Deliver, 2_000);
        for at in 0..self.instances.len() {
            let instance = &self.instances[at];
            if instance.lost {
                continue;
            }
            let Some(life) = &instance.life else {
                add(!instance.wants_image, Action::Start(at), if self.quiet { 500 } else { 10 });
                let asks = instance.wants_image && instance.image.is_none();
                add(asks, Action::Image(at), if self.quiet { 500 } else { 30 });
                add(instance.image.is_some(), Action::Install(at), if self.quiet { 500 } else { 30 });
                continue;
            };
            if !instance.is_awake(now) {
                continue;
            }
            let node = world.node.borrow();
            let node = life.node.as_ref().or(node.as_ref()).expect("a running instance has a node");
            let pending = node.device.pending();
            let applier = node.applier.borrow();
            add(node.kicked.get() || pending == Pending::Ended, Action::Turn(at), weights.turn);
            add(matches!(pending, Pending::Write | Pending::Sync), Action::Device(at), weights.device);
            add(!applier.orders.is_empty(), Action::Apply(at), weights.apply);
            add(!applier.reports.is_empty(), Action::Report(at), weights.report);
            add(life.reading.is_some(), Action::Read(at), weights.background);
            add(instance.clock.monotonic_nanos() >= life.tick_at, Action::Tick(at), 1_000);
            add(instance.wants_image && instance.image.is_none(), Action::Image(at), 100);
            add(instance.image.is_some(), Action::Install(at), 10);
            if lull {
                continue;
            }
            // As in the server, checkpoints do not overlap. Otherwise a slow disk would receive records faster than it
            // writes them.
            let keeps = life.stage != Stage::Between && life.releasing.is_none();
            add(keeps, Action::Checkpoint(at), weights.checkpoint / 2);
            add(life.stage != Stage::Between, Action::Collect(at), weights.collect / 4);
            add(!self.quiet, Action::Stop(at), weights.crash.div_ceil(5));
            add(!self.quiet, Action::Sleep(at), 2);
        }
        if lull {
            return choices;
        }
        add(!self.quiet, Action::Cut, 6);
        add(!self.quiet, Action::Lull, 2);
        add(true, Action::Members, 20);
        add(!self.quiet, Action::Audit, weights.audit);
        choices
    }

    fn perform(&mut self, action: Action) {
        match action {
            Action::Client(place) => {
                self.tasks[place].step(&self.world);
                self.after_client();
            }
            Action::Deliver => self.deliver(),
            Action::Turn(at) => self.turn(at),
            Action::Device(at) => self.with_node(at, |node| node.device.step()),
            Action::Apply(at) => self.apply(at),
            Action::Report(at) => self.report(at),
            Action::Tick(at) => self.tick(at),
            Action::Read(at) => self.read(at),
            Action::Checkpoint(at) => self.checkpoint(at),
            Action::Collect(at) => self.collect(at),
            Action::Stop(at) => {
                let machine = self.rng.percent(70);
                self.stop(at, machine);
                // Some instances restart before their peers notice the crash.
                if self.rng.percent(IMMEDIATE_RESTART_PERCENT) && !self.instances[at].wants_image {
                    self.start(at);
                }
            }
            Action::Start(at) => self.start(at),
            Action::Image(at) => image::fetch(self, at),
            Action::Install(at) => image::install(self, at),
            Action::Sleep(at) => {
                let until = self.world.clock.monotonic_nanos() + self.rng.below(SLEEP_TICKS_MAX * self.tick_nanos);
                self.instances[at].asleep_until = until;
            }
            Action::Cut => self.net.change(&mut self.rng, self.instances.len() as u64),
            Action::Lull => lull::begin(self),
            Action::Members => self.govern(),
            Action::Audit => self.audit(),
        }
    }

    /// Returns whether this instance may respond to clients, and checks that no two instances may.
    fn may_answer(&mut self, at: usize) -> bool {
        let tick = self.tick_nanos;
        let may = |instance: &mut Instance| {
            let now = instance.clock.monotonic_nanos();
            instance.life.as_mut().is_some_and(|life| {
                life.stage == Stage::Leader && life.leadership.may_answer(&life.group.borrow(), now, tick)
            })
        };
        let able: Vec<u64> = self.instances.iter_mut().filter_map(|one| may(one).then_some(one.id)).collect();
        if able.len() > 1 {
            self.world.violate("lease", format_args!("instances {able:?} hold a lease at the same time"));
        }
        able == [self.instances[at].id]
    }

    /// Disconnects the clients if the log rejects writes. The leader has then been deposed, which its Raft group
    /// reports on its next turn.
    fn after_client(&mut self) {
        if self.world.is_poisoned()
            && let Some(at) = self.serving
        {
            self.part(at);
        }
    }

    pub(crate) fn with_node<T>(&mut self, at: usize, work: impl FnOnce(&mut crate::node::Node) -> T) -> T {
        match self.instances[at].life.as_mut().and_then(|life| life.node.as_mut()) {
            Some(node) => work(node),
            None => work(self.world.node.borrow_mut().as_mut().expect("a running instance has a node")),
        }
    }

    /// Runs `work` on an instance's shard. Shard events are recorded only for the serving instance.
    pub(crate) fn with_shard<T>(&mut self, at: usize, work: impl FnOnce(&mut Shard) -> T) -> T {
        if self.serving == Some(at) {
            return self.world.with_shard(work);
        }
        self.instances[at].life.as_mut().expect("the instance is running").with_shard(work)
    }

    fn log(&mut self, at: usize) -> Log {
        self.with_node(at, |node| node.log.clone())
    }

    fn deliver(&mut self) {
        let Some(packet) = self.net.take(&mut self.rng, !self.quiet) else { return };
        let now = self.world.clock.monotonic_nanos();
        let Some(at) = self.instances.iter().position(|instance| instance.id == packet.to) else { return };
        if !self.instances[at].is_awake(now) {
            // The kernel buffers packets for a paused process.
            if self.instances[at].life.is_some() {
                self.net.send(packet);
            }
            return;
        }
        let Instance { life, wants_image, .. } = &mut self.instances[at];
        let life = life.as_mut().expect("it is awake");
        let mut group = life.group.borrow_mut();
        match packet.load {
            Load::Behind(first) => *wants_image |= group.lacks(first),
            Load::Shared(index) => group.forget_shared(index),
            Load::Message(bytes) => {
                let message = take_message(&mut Reader::new(bytes.into(), "message")).expect("as it was sent");
                group.step(message);
                group.answered(packet.from, packet.heeded);
                if group.leader() == Some(packet.from) {
                    let heeded = life.heeded.entry(packet.from).or_default();
                    *heeded = packet.sent.max(*heeded);
                }
            }
        }
        drop(group);
        self.turn(at);
    }

    fn tick(&mut self, at: usize) {
        let instance = &mut self.instances[at];
        let life = instance.life.as_mut().expect("only those that run tick");
        // Ticks missed during a pause are not made up.
        life.tick_at = instance.clock.monotonic_nanos() + self.tick_nanos;
        life.group.borrow_mut().tick();
        self.with_shard(at, Shard::tick);
        self.turn(at);
    }

    /// Drives the WAL and the Raft group until idle, like the server's replica loop.
    fn turn(&mut self, at: usize) {
        let log = self.log(at);
        self.with_node(at, |node| node.kicked.set(false));
        loop {
            let turned = self.turn_once(at, &log);
            match turned {
                Ok(true) => {}
                Ok(false) => return,
                Err(error) => return self.world.violate("errors", format_args!("instance {}: {error}", at + 1)),
            }
        }
    }

    fn turn_once(&mut self, at: usize, log: &Log) -> Result<bool, ApplyError<WalError>> {
        let synced = log.with(Wal::poll_completion).map_err(ApplyError::Log)?;
        let Some(life) = &mut self.instances[at].life else { return Ok(false) };
        let group = life.group.clone();
        let turn = {
            let mut group = group.borrow_mut();
            // A checkpoint may already have consumed a write's completion.
            group.persisted(log.with(|wal| wal.synced()).into());
            group.turn(&mut journal(log)).map_err(ApplyError::Log)?
        };
        log.with(Wal::submit).map_err(ApplyError::Log)?;
        self.check_elected(at, &group.borrow());
        let (from, sent) = (self.instances[at].id, self.instances[at].clock.monotonic_nanos());
        let granted =
            |message: &&Message| message.get_msg_type() == MessageType::MsgRequestVoteResponse && !message.reject;
        let voted_for = turn.messages.iter().find(granted).map(|message| message.to);
        let Instance { life, guarantees, .. } = &mut self.instances[at];
        let life = life.as_mut().expect("the instance is still running");
        guarantees.look(&group.borrow());
        for message in turn.messages {
            guarantees.note(&group.borrow(), &message);
            let mut bytes = Vec::new();
            put_message(&mut bytes, &message);
            let heeded = life.heeded.get(&message.to).copied().unwrap_or(0);
            self.net.send(Packet { from, to: message.to, sent, heeded, load: Load::Message(bytes) });
        }
        if let Some((to, first)) = turn.behind {
            self.net.send(Packet { from, to, sent, heeded: 0, load: Load::Behind(first) });
        }
        if let Some(candidate) = voted_for
            && !self.quiet
            && self.rng.percent(CRASH_AFTER_VOTE_PERCENT)
        {
            self.net.strand(candidate, self.instances.len() as u64);
            self.stop(at, true);
            return Ok(false);
        }
        let idle = synced.is_none() && turn.committed.is_empty();
        // Change the role first, because the newly committed entries may come from another leader.
        let replaced = self.change_stage(at);
        self.instances[at].life.as_mut().expect("the instance is still running").committed.add(turn.committed);
        let changed = self.take_committed(at, &group, log)? | self.change_stage(at) | replaced;
        self.release(at, log)?;
        Ok(!idle || changed)
    }

    /// Checks that each term has at most one elected leader, even if that leader never serves.
    fn check_elected(&mut self, at: usize, group: &Group) {
        if group.is_leader() {
            let (id, term) = (self.instances[at].id, group.status().term);
            let known = *self.leaders.entry(term).or_insert(id);
            if known != id {
                self.world.violate("leader", format_args!("{known} and {id} are elected in term {term}"));
            }
        }
    }

    fn take_committed(
        &mut self,
        at: usize,
        group: &Rc<std::cell::RefCell<Group>>,
        log: &Log,
    ) -> Result<bool, ApplyError<WalError>> {
        let life = self.instances[at].life.as_mut().expect("the instance is running");
        let (stage, mut committed) = (life.stage, std::mem::take(&mut life.committed));
        let before = committed.applied();
        let apply = |shard: &mut Shard| {
            let role = match stage {
                Stage::Follower => Role::Follower(shard),
                Stage::Leader => Role::Leader(shard),
                Stage::Between => Role::Between,
                Stage::Arbiter => Role::Arbiter(shard),
            };
            committed.apply(&mut group.borrow_mut(), &mut journal(log), role)
        };
        let large = self.with_shard(at, apply);
        let life = self.instances[at].life.as_mut().expect("the instance is still running");
        let changed = committed.applied() > before;
        life.committed = committed;
        if let Some(large) = large? {
            life.reading = Some(large);
        }
        Ok(changed)
    }

    fn read(&mut self, at: usize) {
        let life = self.instances[at].life.as_mut().expect("the instance is running");
        let record = life.reading.take().expect("this action is enabled only when work is pending").read();
        let (group, mut committed) = (life.group.clone(), std::mem::take(&mut life.committed));
        let done: Result<(), ApplyError<WalError>> =
            self.with_shard(at, |shard| committed.apply_parsed(&mut group.borrow_mut(), shard, record));
        if let Some(life) = &mut self.instances[at].life {
            life.committed = committed;
        }
        if let Err(error) = done {
            self.world.violate("errors", format_args!("instance {}: {error}", at + 1));
        }
        self.turn(at);
    }

    /// Takes over or gives up leadership if necessary. Returns whether the role changed.
    fn change_stage(&mut self, at: usize) -> bool {
        let life = self.instances[at].life.as_mut().expect("the instance is running");
        let change = life.leadership.next(&life.group.borrow(), life.stage, &life.committed);
        match change {
            Some(Change::Lead) => {
                life.stage = Stage::Leader;
                self.serve(at);
            }
            Some(Change::StepDown) => {
                self.part(at);
                let life = self.instances[at].life.as_mut().expect("the instance is still running");
                life.left_at = life.with_shard(|shard| shard.durable_point());
                life.with_shard(|shard| shard.poison("another instance leads"));
                life.stage = Stage::Between;
            }
            None => {
                let config = &self.world.swarm.node;
                let clock = self.instances[at].clock.clone();
                let life = self.instances[at].life.as_mut().expect("the instance is still running");
                let drained = |life: &instance::Life| {
                    let applier = life.node.as_ref().expect("the instance is not serving").applier.borrow();
                    applier.orders.is_empty() && applier.reports.is_empty()
                };
                if life.stage != Stage::Between || !drained(life) {
                    return false;
                }
                life.follow_again(config, &clock);
            }
        }
        true
    }

    /// Routes clients to this instance, and checks that it has every acknowledged commit.
    fn serve(&mut self, at: usize) {
        if let Some(before) = self.serving {
            self.part(before);
        }
        let life = self.instances[at].life.as_mut().expect("the leader is running");
        let node = life.node.take().expect("the instance is not serving yet");
        let point = node.shard.durable_point();
        let world = self.world.clone();
        world.trace(format_args!("instance {} serves from {}", at + 1, point.index.0));
        let acknowledged = world.oracle.borrow().acknowledged();
        let kept = world.oracle.borrow().index_at(point.at);
        let needed = world.oracle.borrow().commits().iter().rfind(|one| one.index <= acknowledged).map(|one| one.index);
        if needed.is_some_and(|needed| needed > kept) {
            world.violate("durable", format_args!("{needed:?} was acknowledged, but the new leader ends at {kept:?}"));
        }
        world.oracle.borrow_mut().recovered(kept);
        if world.oracle.borrow().newest().1 != point.at && point.at != cairn_base::Timestamp::ZERO {
            world.violate("half", format_args!("the new leader has a commit at {:?} that no client made", point.at));
        }
        world.history.borrow_mut().recovered(kept.0);
        *world.events.borrow_mut() = ShardEvents::serving(point.index, node.shard.is_applied(point.index));
        *world.node.borrow_mut() = Some(node);
        self.serving = Some(at);
        two_phase::restore_prepared_transactions(&world, kept);
        if world.oracle.borrow().newest().0 == LogIndex::ZERO {
            life::genesis(&world);
        }
        let clients = if self.quiet && world.draining.get() { 0 } else { world.swarm.clients };
        self.tasks = (0..clients).map(|id| Task::new(live(self.client(id)))).collect();
        if self.ends {
            // The previous leader did not complete the final verification.
            let reader = self.client(usize::MAX);
            self.tasks.push(Task::new(final_checks(reader)));
        }
        let left = world.two_phase.borrow().undecided();
        if !left.is_empty() {
            self.tasks.push(Task::new(async move { two_phase::coordinate(&world, left).await }));
        }
    }

    fn client(&mut self, id: usize) -> Client {
        Client { world: self.world.clone(), rng: self.rng.split(), id }
    }

    /// Disconnects the clients of this instance.
    fn part(&mut self, at: usize) {
        if self.serving != Some(at) {
            return;
        }
        self.serving = None;
        self.tasks.clear();
        self.world.snapshots.borrow_mut().clear();
        let node = self.world.node.borrow_mut().take();
        if let Some(life) = &mut self.instances[at].life {
            life.node = node;
        }
    }

    fn stop(&mut self, at: usize, machine: bool) {
        self.world.trace(format_args!("instance {} stops, {}", at + 1, if machine { "machine" } else { "process" }));
        self.part(at);
        self.instances[at].stop(machine, &mut self.rng);
    }

    pub(crate) fn start(&mut self, at: usize) {
        self.boot(at, None);
    }

    pub(crate) fn boot(&mut self, at: usize, image: Option<&cairn_raft::Base>) {
        let config = self.world.swarm.node.clone();
        match self.instances[at].boot(&config, self.seed, &mut self.rng, image) {
            Ok(started) => {
                self.world.trace(format_args!("instance {} starts: {started}", at + 1));
                self.instances[at].wants_image = !started;
                if started {
                    self.check_raft_guarantees(at);
                    self.turn(at);
                }
            }
            Err(error) => self.world.violate("start", format_args!("instance {} refuses to start: {error}", at + 1)),
        }
    }

    fn check_raft_guarantees(&self, at: usize) {
        let Instance { guarantees, life, .. } = &self.instances[at];
        let status = life.as_ref().expect("it has started").group.borrow().status();
        if let Some(forgotten) = guarantees.broken(&status) {
            self.world.violate("persistence", format_args!("instance {} has forgotten {forgotten}", at + 1));
        }
    }

    /// Runs one task of the slow engine's applier thread.
    fn apply(&mut self, at: usize) {
        if let Err(error) = self.with_node(at, |node| node.run_applier_step()) {
            self.world.violate("errors", format_args!("the slow engine's thread: {error}"));
        }
    }

    fn report(&mut self, at: usize) {
        let (engine, index) = self
            .with_node(at, |node| node.applier.borrow_mut().reports.pop_front())
            .expect("this action is enabled only when work is pending");
        self.with_shard(at, |shard| shard.applied(engine, index));
        self.turn(at);
    }

    fn checkpoint(&mut self, at: usize) {
        let (log, engines) = self.with_node(at, |node| (node.log.clone(), node.engines.clone()));
        if self.with_shard(at, |shard| shard.poisoned().is_some()) {
            return;
        }
        let checkpoint = self.with_shard(at, |shard| Checkpoint::begin(&log, shard, &engines));
        let (covered, bytes) = match checkpoint.write(&|_, _| {}).covered() {
            Ok(covered) => covered,
            Err(error) => return self.world.violate("errors", format_args!("checkpoint failed: {error}")),
        };
        log.checkpointed(bytes);
        let life = self.instances[at].life.as_mut().expect("the instance is running");
        let written = life.group.borrow_mut().compact(covered.0, &mut journal(&log));
        life.releasing = Some(written.expect("the log works"));
        self.world.trace(format_args!("instance {} keeps everything up to {}", at + 1, covered.0));
        self.turn(at);
    }

    /// Truncates the WAL once the record that marks the new start of the Raft log is synced.
    fn release(&mut self, at: usize, log: &Log) -> Result<(), ApplyError<WalError>> {
        let Some(life) = &mut self.instances[at].life else { return Ok(()) };
        if let Some(written) = life.releasing
            && log.with(|wal| wal.synced()) >= written.into()
        {
            life.releasing = None;
            let needed = LogIndex::from(life.group.borrow_mut().needed_from(written));
            self.with_node(at, |node| node.note_log(needed)).expect("the disk works");
            log.with(|wal| wal.truncate_before(needed)).map_err(ApplyError::Log)?;
        }
        Ok(())
    }

    fn collect(&mut self, at: usize) {
        self.with_shard(at, |shard| shard.publish_snapshots());
        let watermark = self.with_shard(at, |shard| shard.watermark());
        if let Err(error) = self.with_node(at, |node| node.collect(watermark)) {
            self.world.violate("errors", error);
        }
    }

    fn audit(&self) {
        if let Some(node) = self.world.node.borrow().as_ref() {
            data::engines(&self.world, node);
            data::snapshots(&self.world, node);
        }
    }

    /// Maintains the number of voters with one membership change at a time, like the server's governor. Occasionally
    /// expels a member.
    fn govern(&mut self) {
        if self.arbiters.is_some() {
            return arbiters::govern(self);
        }
        let leads = |instance: &Instance| instance.life.as_ref().is_some_and(|life| life.group.borrow().is_leader());
        let Some(at) = self.instances.iter().position(leads) else { return };
        let group = self.instances[at].life.as_ref().expect("the leader is running").group.clone();
        let mut joins = None;
        {
            let mut group = group.borrow_mut();
            if group.is_changing() {
                return;
            }
            let present: Vec<_> = group.members().present().cloned().collect();
            let voters = present.iter().filter(|member| group.role(member.id) == Vote::Voter).count();
            let next = group.members().next_id();
            // If this leader has been deposed, its successor makes the change.
            if let Some(ripe) = group.promotable_learner().cloned().filter(|_| voters < VOTERS) {
                let _ = group.promote(&ripe);
            } else if present.len() < VOTERS && next <= INSTANCES_MAX {
                let _ = group.add(&member(next, false));
                joins = Some(next);
            } else if voters == VOTERS && next <= INSTANCES_MAX && !self.quiet && self.rng.percent(10) {
                let other = present.iter().find(|member| member.id != group.id()).expect("there are three");
                let _ = group.expel(other);
            }
        }
        if let Some(id) = joins.filter(|id| *id as usize > self.instances.len()) {
            self.instances.push(Instance::new(id, false, BEGINNING_MICROS, &mut self.rng));
        }
        self.turn(at);
    }

    /// Stops injecting faults, and checks that all clients finish and all instances converge.
    fn finish(&mut self) -> Result<(), Violation> {
        self.world.trace(format_args!("faults stop"));
        self.quiet = true;
        self.lull = None;
        self.net.mend();
        self.instances.iter_mut().for_each(|instance| instance.asleep_until = 0);
        self.world.draining.set(true);
        self.drain("the clients", |run| run.serving.is_some() && run.tasks.iter().all(|task| task.done))?;
        let client = self.client(usize::MAX);
        self.ends = true;
        self.tasks = vec![Task::new(final_checks(client))];
        self.drain("the last reader", |run| run.serving.is_some() && run.tasks.iter().all(|task| task.done))?;
        // A leader elected in the meantime starts its own verification client.
        self.drain("the instances", |run| run.tasks.iter().all(|task| task.done) && run.are_equal())?;
        let world = self.world.clone();
        if let Some(node) = world.node.borrow().as_ref() {
            quiet::check_no_leaks(&world, node);
        }
        for instance in &self.instances {
            if let Some(node) = instance.life.as_ref().and_then(|life| life.node.as_ref())
                && !instance.arbiter
                && !self.has_left(instance.id)
            {
                data::engines(&world, node);
            }
        }
        if let Err(anomaly) = cairn_serial::check(&world.history.borrow()) {
            world.violate("serial", anomaly);
        }
        world.violation().map_or(Ok(()), Err)
    }

    fn drain(&mut self, whom: &str, done: impl Fn(&mut Self) -> bool) -> Result<(), Violation> {
        let limit = DRAIN_STEPS_PER_CLIENT * (self.world.swarm.clients as u64 + 4);
        for _ in 0..limit {
            if done(self) {
                return Ok(());
            }
            self.step()?;
        }
        let states: Vec<String> = self.instances.iter().map(Instance::state).collect();
        self.world.violate("live", format_args!("{whom} did not finish: {}", states.join("; ")));
        self.world.violation().map_or(Ok(()), Err)
    }

    fn has_left(&self, id: u64) -> bool {
        let Some(at) = self.serving else { return false };
        let life = self.instances[at].life.as_ref().expect("it serves");
        let group = life.group.borrow();
        group.members().is_expelled(id) || group.members().get(id).is_none()
    }

    /// Returns whether the serving leader counts this instance as a voter.
    fn votes(&self, id: u64) -> bool {
        let life = self.serving.and_then(|at| self.instances[at].life.as_ref());
        life.is_some_and(|life| life.group.borrow().role(id) == Vote::Voter)
    }

    /// Returns whether every member has applied the whole log, including in its slow engine.
    fn are_equal(&mut self) -> bool {
        let Some(at) = self.serving else { return false };
        let point = |run: &mut Self, at: usize| -> Option<Persisted> {
            run.instances[at].life.as_ref()?;
            let (point, done) = run.with_shard(at, |shard| {
                let point = shard.durable_point();
                (point, shard.is_applied(point.index) && shard.newest() == point.at)
            });
            done.then_some(point)
        };
        let Some(leader) = point(self, at) else { return false };
        (0..self.instances.len()).all(|other| {
            let Instance { id, arbiter, lost, .. } = self.instances[other];
            let has_all = |one: Persisted| one == leader || (arbiter && one.index == leader.index);
            // A non-voting arbiter may be stuck waiting for the lost replica.
            lost || self.has_left(id) || (arbiter && !self.votes(id)) || point(self, other).is_some_and(has_all)
        })
    }
}
