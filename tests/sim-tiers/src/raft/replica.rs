//! The log driver of one member, and the listeners that the server's role changes open and close.

use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;
use std::rc::{Rc, Weak};
use std::time::Duration;

use cairn_base::LogPlace;
use cairn_cluster::{BoxError, Error, Lease, RoleHost, Roles};
use cairn_raft::{Group, GroupStatus, Journal, RecordKind, Settings};
use cairn_replica::Proposals;
use cairn_sql_session::{Core, LocalFuture, Termination};
use cairn_sql_wire::{CancelRegistry, LeaderLease, ListenerContext};
use cairn_txn::{CommitLog, Persisted, Shard};
use cairn_wal::WalError;

use super::lane::Lane;
use super::peers::Packet;
use super::{MEMBERS, Peers, READ_AGE_MAX, READS, journal};
use crate::log::Log;
use crate::server::{SESSIONS, Server, accept};
use crate::time::MILLI;
use crate::world::{COORDINATOR, World};

const TICK: u64 = cairn_cluster::TICK.as_nanos() as u64;
/// The shortest election timeout that the server accepts, which leaves the smallest margin to the lease.
const ELECTION_TICKS: usize = 8;
/// The longest time for which a deposed leader waits for its appliers.
const DRAIN_MAX: u64 = 5 * MILLI;

/// A running member of a Raft group.
pub struct Replica {
    id: u64,
    server: Server,
    log: Log,
    peers: Rc<Peers>,
    group: Rc<RefCell<Group>>,
    roles: Rc<Roles>,
    /// The registries of the leader's sessions, and of a follower's read-only ones.
    cancels: CancelRegistry,
    readers: RefCell<Option<CancelRegistry>>,
    lanes: [Rc<Lane>; 3],
    /// For each leader, the send time of its newest packet that reset this member's election timer.
    heeded: RefCell<BTreeMap<u64, u64>>,
    /// The index of the last entry that this leader proposed while a client was waiting for a commit.
    last_commit: Cell<u64>,
}

impl Replica {
    /// Recovers a member from its log, and spawns its log driver.
    pub fn start(server: Server, log: Log, peers: Rc<Peers>, id: u64) -> Result<Rc<Self>, BoxError> {
        let mut recovered = server.open_shard(log.clone(), Persisted::default());
        let restored = journal::restore(&log, &mut recovered, server.environment.world.swarm.is_arbiter(id))?;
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
        let (group, cancels) = (Rc::new(RefCell::new(group)), CancelRegistry::seeded(SESSIONS, seed));
        let replica = Rc::new_cyclic(|own: &Weak<Self>| {
            let (shard, clock) = (server.open_shard(proposals(own, &group), start), server.environment.clock.clone());
            Self {
                id,
                roles: Roles::new(own.clone(), group.clone(), shard, clock, cancels.clone()),
                lanes: MEMBERS.map(|other| Lane::direct(peers.host(id), peers.host(other))),
                server,
                log,
                peers,
                group,
                cancels,
                readers: RefCell::default(),
                heeded: RefCell::default(),
                last_commit: Cell::default(),
            }
        });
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

    /// Returns the primary core while this member serves as leader.
    pub fn core(&self) -> Option<Rc<Core>> {
        self.roles.core()
    }

    /// Returns the state of the group on this member.
    pub fn status(&self) -> GroupStatus {
        self.group.borrow().status()
    }

    /// Returns whether the lease holds.
    pub fn has_lease(&self) -> bool {
        self.roles.has_lease()
    }

    async fn drive(self: Rc<Self>) {
        let time = &self.world().time;
        let mut next_tick = time.now() + self.server.environment.seed() % TICK;
        // The task that hands over from a stalled disk. The server has one that polls.
        let mut disk_watch: Option<tokio::task::JoinHandle<()>> = None;
        loop {
            while let Some(packet) = self.peers.receive(self.id, time.now()) {
                self.receive(packet);
            }
            let mut done = Ok(());
            if time.now() >= next_tick {
                done = self.tick(&mut disk_watch);
                next_tick = time.now() + TICK;
            }
            if let Err(error) = done.and_then(|()| self.turn()) {
                return self.world().violate("replica", format!("{} has failed: {error}", self.name()));
            }
            if self.roles.is_changing_role() {
                time.sleep(self.server.environment.seed() % DRAIN_MAX).await;
                self.roles.follow_again();
            }
            tokio::select! {
                biased;
                () = self.peers.kick(self.id).notified() => {}
                () = time.until(next_tick.min(self.peers.next_arrival(self.id).unwrap_or(u64::MAX))) => {}
            }
        }
    }

    fn tick(self: &Rc<Self>, disk_watch: &mut Option<tokio::task::JoinHandle<()>>) -> Result<(), Error> {
        self.group.borrow_mut().tick();
        if self.group.borrow().disk_wait_ticks() > 1 && disk_watch.as_ref().is_none_or(|task| task.is_finished()) {
            let own = self.clone();
            *disk_watch = Some(tokio::task::spawn_local(async move { own.roles.hand_over_if_disk_stalled().await }));
        }
        // Other instances read only the second member of a shard.
        let is_read = self.world().swarm.reads_followers && (self.server.name == COORDINATOR || self.id == MEMBERS[1]);
        if is_read { self.roles.open_for_reads(Duration::from_nanos(READ_AGE_MAX)) } else { Ok(()) }
    }

    fn receive(&self, Packet { message, sent, heeded, committed, shared }: Packet) {
        let from = message.from;
        if self.roles.receive(from, vec![message], heeded, committed) {
            self.heeded.borrow_mut().insert(from, sent);
        }
        shared.into_iter().for_each(|index| self.group.borrow_mut().forget_shared(index));
    }

    /// Writes entries to the log, sends messages, applies committed entries and changes the role.
    fn turn(&self) -> Result<(), Error> {
        let (environment, time) = (&self.server.environment, &self.world().time);
        loop {
            let turn = self.group.borrow_mut().turn(&mut self.log.clone())?;
            for message in turn.messages {
                let (to, committed) = (message.to, self.status().committed);
                let heeded = self.heeded.borrow().get(&to).copied().unwrap_or(0);
                let shared = self.world().swarm.is_arbiter(to).then(|| self.group.borrow_mut().shared()).flatten();
                if self.lanes[to as usize - 1].carries(&environment.machine, time) {
                    self.peers.send(Packet { message, sent: time.now(), heeded, committed, shared }, environment);
                }
            }
            let is_idle = turn.committed.is_empty();
            if !self.roles.advance(turn.committed)? && is_idle {
                return Ok(());
            }
            if self.core().is_some() {
                self.peers.set_committing(self.status().term, self.roles.applied() < self.last_commit.get());
            }
        }
    }

    fn proposed(&self) {
        if self.world().committing.get() > 0 {
            let status = self.status();
            self.last_commit.set(status.last);
            self.peers.set_committing(status.term, true);
        }
        self.kick();
    }

    /// Stops serving, and asks followers to take over. If none does, this member stands for election again.
    pub async fn transfer_leadership(self: Rc<Self>) {
        let leader = self.roles.transfer_leadership(None).await;
        self.world().trace(format_args!("{} has handed over: {leader:?}", self.name()));
    }
}

fn proposals(replica: &Weak<Replica>, group: &Rc<RefCell<Group>>) -> Proposals {
    let replica = replica.clone();
    let log = cairn_storage::Log::new(move || replica.upgrade().iter().for_each(|replica| replica.proposed()));
    Proposals { group: group.clone(), log }
}

/// Lets a [`Server`] open a shard on any commit log.
struct AnyLog(Box<dyn CommitLog>);

impl CommitLog for AnyLog {
    fn submit(&mut self, record: &[u8]) -> Result<cairn_txn::LogIndex, cairn_txn::CommitLogError> {
        self.0.submit(record)
    }
}

impl RoleHost for Replica {
    fn sleep(&self, time: Duration) -> LocalFuture<()> {
        Box::pin(self.world().time.sleep(time.as_nanos() as u64))
    }

    fn kick(&self) {
        self.peers.kick(self.id).notify_one();
    }

    fn append(&self, kind: RecordKind, payload: &[u8]) -> Result<LogPlace, WalError> {
        self.log.clone().append(kind, payload)
    }

    fn proposals(self: Rc<Self>) -> Box<dyn CommitLog> {
        Box::new(proposals(&Rc::downgrade(&self), &self.group))
    }

    fn open_shard(&self, log: Box<dyn CommitLog>, start: Persisted) -> Shard {
        self.server.open_shard(AnyLog(log), start)
    }

    fn open_leader(self: Rc<Self>, shard: Shard, lease: &Lease, term: u64) -> Result<Rc<Core>, Error> {
        self.world().trace(format_args!("{} leads in term {term}", self.name()));
        self.peers.record_leader(term, self.world());
        self.last_commit.set(0);
        let core = self.server.open_core(shard, Some(lease.clone())).map_err(Error::Node)?;
        core.defer_commit_outcomes();
        let listener =
            ListenerContext { cancels: self.cancels.clone(), ..self.server.listener(&core, Some(lease.clone())) };
        crate::cluster::lead(&self.server, &listener, Some((lease.clone(), term))).map_err(Error::Node)?;
        self.server.listen(listener);
        Ok(core)
    }

    fn refuse_sessions(&self) {
        self.world().trace(format_args!("{} accepts no sessions", self.name()));
        self.world().net.stop_leading(&self.server.environment.host);
        self.server.leading.take();
    }

    fn open_follower(self: Rc<Self>, shard: Shard) -> Result<Rc<Core>, Box<Shard>> {
        self.server.open_follower(shard)
    }

    fn accept_readers(self: Rc<Self>, core: Rc<Core>, freshness: Rc<dyn LeaderLease>) -> Result<(), Error> {
        let listener = ListenerContext { standing: Some(freshness.clone()), ..self.server.listener(&core, None) };
        self.readers.replace(Some(listener.cancels.clone()));
        let arrivals = self.world().net.listen(&format!("{}{READS}", self.name()), &self.server.environment.host);
        tokio::task::spawn_local(accept(Rc::new(listener), arrivals, move || freshness.holds()));
        Ok(())
    }

    fn end_readers(&self) {
        self.world().net.close(&format!("{}{READS}", self.name()));
        self.readers.take().iter().for_each(|readers| readers.terminate_all(Termination::LeaderChange));
    }
}
