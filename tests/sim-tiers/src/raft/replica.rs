//! The log driver and the role changes of one member. They follow `cairn_cluster::Replica` step by step.

use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;
use std::rc::Rc;

use cairn_cluster::{BoxError, Deposed};
use cairn_raft::{Group, GroupStatus, Settings};
use cairn_replica::{Change, Committed, Leadership, Proposals, Role};
use cairn_sql_session::{Core, Termination};
use cairn_sql_wire::CancelRegistry;
use cairn_txn::{Persisted, Shard};

use super::peers::Packet;
use super::{Lease, MEMBERS, Peers, journal};
use crate::log::Log;
use crate::server::Server;
use crate::time::{MILLI, SECOND};
use crate::world::World;

const TICK: u64 = cairn_cluster::TICK.as_nanos() as u64;
/// The shortest election timeout that the server accepts, which leaves the smallest margin to the lease.
const ELECTION_TICKS: usize = 8;
/// How long a leadership transfer waits for sessions to end.
const SESSIONS_END: u64 = 200 * MILLI;
/// Longest time for a follower to take over.
const TRANSFER_MAX: u64 = 3 * SECOND;

enum Stage {
    Follower(Box<Shard>),
    Leader {
        core: Rc<Core>,
        cancels: CancelRegistry,
        term: u64,
    },
    /// A placeholder during a change of role.
    Between,
}

/// A running member of a Raft group.
pub struct Replica {
    id: u64,
    server: Server,
    log: Log,
    peers: Rc<Peers>,
    group: Rc<RefCell<Group>>,
    stage: RefCell<Stage>,
    committed: RefCell<Committed>,
    leadership: RefCell<Leadership>,
    deposed: Deposed,
    /// For each leader, the send time of its newest packet that reset this member's election timer.
    heeded: RefCell<BTreeMap<u64, u64>>,
    is_transferring: Cell<bool>,
    /// The index of the last entry that this leader proposed while a client was waiting for a commit.
    last_commit: Cell<u64>,
}

impl Replica {
    /// Recovers a member from its log, and spawns its log driver.
    pub fn start(server: Server, log: Log, peers: Rc<Peers>, id: u64) -> Result<Rc<Self>, BoxError> {
        let mut recovered = server.open_shard(log.clone(), Persisted::default());
        let restored = journal::restore(&log, &mut recovered)?;
        let (start, seed) = (recovered.durable_point(), server.environment.seed());
        // The smaller limit splits the records of schema changes into several entries.
        let entry_bytes_max = if seed.is_multiple_of(4) { 512 } else { 1 << 20 };
        let settings = Settings { id, election_ticks: ELECTION_TICKS, heartbeat_ticks: 1, seed, entry_bytes_max };
        let mut group = Group::open(settings, restored)?;
        if log.records().len() == 1 && peers.term() == 0 {
            // A new group has no lease to wait for, so its first member starts an election at once.
            (0..if id == MEMBERS[0] { 2 * ELECTION_TICKS } else { ELECTION_TICKS }).for_each(|_| group.tick());
        }
        // Packets for the previous process are lost.
        while peers.receive(id, u64::MAX).is_some() {}
        let replica = Rc::new(Self {
            id,
            server,
            log,
            peers,
            group: Rc::new(RefCell::new(group)),
            stage: RefCell::new(Stage::Between),
            committed: RefCell::new(Committed::behind(start.index)),
            leadership: RefCell::default(),
            deposed: Deposed::default(),
            heeded: RefCell::default(),
            is_transferring: Cell::default(),
            last_commit: Cell::default(),
        });
        replica.follow(start);
        let own = replica.clone();
        replica.log.spawn_writer(&replica.server.environment, move |index| {
            own.group.borrow_mut().persisted(index.into());
            own.kick();
        });
        tokio::task::spawn_local(replica.clone().drive());
        Ok(replica)
    }

    fn world(&self) -> &World {
        &self.server.environment.world
    }

    fn name(&self) -> &str {
        &self.server.environment.host.name
    }

    fn kick(&self) {
        self.peers.kick(self.id).notify_one();
    }

    /// Returns the primary core while this member serves as leader.
    pub fn core(&self) -> Option<Rc<Core>> {
        match &*self.stage.borrow() {
            Stage::Leader { core, .. } => Some(core.clone()),
            _ => None,
        }
    }

    /// Returns the state of the group on this member.
    pub fn status(&self) -> GroupStatus {
        self.group.borrow().status()
    }

    pub(super) fn serves_in(&self, wanted: u64) -> bool {
        matches!(*self.stage.borrow(), Stage::Leader { term, .. } if term == wanted)
    }

    /// Returns whether the lease holds.
    pub fn has_lease(&self) -> bool {
        self.leadership.borrow_mut().may_answer(&self.group.borrow(), self.world().time.now(), TICK)
    }

    async fn drive(self: Rc<Self>) {
        let time = &self.world().time;
        let mut next_tick = time.now() + self.server.environment.seed() % TICK;
        loop {
            while let Some(packet) = self.peers.receive(self.id, time.now()) {
                self.receive(packet);
            }
            if time.now() >= next_tick {
                self.group.borrow_mut().tick();
                next_tick = time.now() + TICK;
            }
            if let Err(error) = self.turn() {
                return self.world().violate("replica", format!("{} has failed: {error}", self.name()));
            }
            tokio::select! {
                biased;
                () = self.peers.kick(self.id).notified() => {}
                () = time.until(next_tick.min(self.peers.next_arrival(self.id).unwrap_or(u64::MAX))) => {}
            }
        }
    }

    fn receive(&self, Packet { message, sent, heeded }: Packet) {
        let (mut group, from) = (self.group.borrow_mut(), message.from);
        group.step(message);
        group.answered(from, heeded);
        if group.leader() == Some(from) {
            self.heeded.borrow_mut().insert(from, sent);
        }
    }

    /// Writes entries to the log, sends messages, applies committed entries and changes the role.
    fn turn(self: &Rc<Self>) -> Result<(), BoxError> {
        loop {
            let turn = self.group.borrow_mut().turn(&mut self.log.clone())?;
            for message in turn.messages {
                let heeded = self.heeded.borrow().get(&message.to).copied().unwrap_or(0);
                self.peers.send(Packet { message, sent: self.world().time.now(), heeded }, &self.server.environment);
            }
            // A deposed leader must step down before it applies entries, which may be those of the next leader.
            let changed = self.change_stage()?;
            self.deposed.resolve(&turn.committed);
            if turn.committed.is_empty() && !changed {
                return Ok(());
            }
            self.committed.borrow_mut().add(turn.committed);
            self.apply()?;
        }
    }

    fn apply(&self) -> Result<(), BoxError> {
        let mut committed = self.committed.borrow_mut();
        let mut apply = |role: Role<'_>| committed.apply(&mut self.group.borrow_mut(), &mut self.log.clone(), role);
        let large = match &mut *self.stage.borrow_mut() {
            Stage::Follower(shard) => apply(Role::Follower(shard))?,
            Stage::Leader { core, term, .. } => {
                let large = core.with_shard(|shard| apply(Role::Leader(shard)))?;
                self.peers.set_committing(*term, committed.applied() < self.last_commit.get());
                large
            }
            Stage::Between => apply(Role::Between)?,
        };
        assert!(large.is_none(), "no workload writes a record that needs a decoding thread");
        Ok(())
    }

    /// Starts or stops leading if the Raft state requires it. Returns whether the role has changed.
    fn change_stage(self: &Rc<Self>) -> Result<bool, BoxError> {
        let stage = if self.core().is_some() { cairn_replica::Stage::Leader } else { cairn_replica::Stage::Follower };
        let change = self.leadership.borrow_mut().next(&self.group.borrow(), stage, &self.committed.borrow());
        match change {
            Some(Change::Lead) if !self.is_transferring.get() => self.lead()?,
            Some(Change::StepDown) => self.step_down(),
            _ => return Ok(false),
        }
        Ok(true)
    }

    /// Opens a follower's shard over the engine.
    fn follow(self: &Rc<Self>, start: Persisted) {
        let replica = Rc::downgrade(self);
        let log = cairn_storage::Log::new(move || replica.upgrade().iter().for_each(|replica| replica.proposed()));
        let shard = self.server.open_shard(Proposals { group: self.group.clone(), log }, start);
        self.stage.replace(Stage::Follower(Box::new(shard)));
    }

    fn proposed(&self) {
        if self.world().committing.get() > 0 {
            let status = self.status();
            self.last_commit.set(status.last);
            self.peers.set_committing(status.term, true);
        }
        self.kick();
    }

    fn lead(self: &Rc<Self>) -> Result<(), BoxError> {
        let Stage::Follower(shard) = self.stage.replace(Stage::Between) else { unreachable!("only a follower leads") };
        let term = self.status().term;
        self.world().trace(format_args!("{} leads in term {term}", self.name()));
        self.peers.record_leader(term, self.world());
        self.last_commit.set(0);
        let lease = Lease { replica: Rc::downgrade(self), term, time: self.world().time.clone() };
        let core = self.server.open_core(*shard, Some(lease.clone()))?;
        core.defer_commit_outcomes();
        let listener = self.server.listener(&core, Some(lease.clone()));
        crate::cluster::lead(&self.server, &listener, Some(lease))?;
        self.stage.replace(Stage::Leader { core, cancels: listener.cancels.clone(), term });
        self.server.listen(listener);
        Ok(())
    }

    /// Stops accepting sessions, and terminates the open ones. Returns their registry if this member is the leader.
    fn terminate_sessions(&self) -> Option<CancelRegistry> {
        let Stage::Leader { cancels, .. } = &*self.stage.borrow() else { return None };
        self.world().net.stop_leading(&self.server.environment.host);
        cancels.terminate_all(Termination::LeaderChange);
        Some(cancels.clone())
    }

    fn step_down(self: &Rc<Self>) {
        let (core, term) = match &*self.stage.borrow() {
            Stage::Leader { core, term, .. } => (core.clone(), *term),
            _ => return,
        };
        self.world().trace(format_args!("{} steps down", self.name()));
        let start = core.with_shard(|shard| shard.durable_point());
        core.with_shard(|shard| shard.poison("this instance is no longer the leader"));
        self.terminate_sessions();
        self.server.leading.take();
        self.deposed.add(core, term);
        self.follow(start);
    }

    /// Stops serving, and asks followers to take over. If none does, this member stands for election again.
    pub async fn transfer_leadership(self: Rc<Self>) {
        if self.is_transferring.get() || self.group.borrow().successor(None).is_none() {
            return;
        }
        let Some(sessions) = self.terminate_sessions() else { return };
        self.is_transferring.set(true);
        let (time, term) = (&self.world().time, self.status().term);
        self.wait_until(SESSIONS_END, || sessions.is_empty()).await;
        self.leadership.borrow_mut().give_up();
        self.step_down();
        let (deadline, is_replaced) = (time.now() + TRANSFER_MAX, || !self.group.borrow().leads_in(term));
        while !is_replaced() && time.now() < deadline && self.group.borrow_mut().transfer_leadership(None) {
            self.kick();
            self.wait_until(TICK, is_replaced).await;
        }
        self.group.borrow_mut().start_new_term();
        self.is_transferring.set(false);
        self.kick();
    }

    async fn wait_until(&self, timeout: u64, condition: impl Fn() -> bool) {
        let time = &self.world().time;
        let deadline = time.now() + timeout;
        while !condition() && time.now() < deadline {
            time.sleep(5 * MILLI).await;
        }
    }
}
