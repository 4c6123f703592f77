//! Fault injection. Each fault runs the simulation for as long as it lasts, except stalls, delayed requests and network
//! outages, which end by themselves and therefore overlap with later faults.

use std::rc::Rc;

use cairn_sim::chance::Chance;
use cairn_sql_session::JoiningInstance;

use super::Run;
use crate::machine::Host;
use crate::pipe::HoldUp;
use crate::replica_set::ReplicaSet;
use crate::swarm::{FaultKind, Sickness};
use crate::time::{MILLI, SECOND};
use crate::workload::{Workload, has, probes};
use crate::world::COORDINATOR;

/// Faults stop after this simulated time for each commit that the run should have.
const TIME_PER_COMMIT: u64 = 300 * MILLI;
/// Every run has at least this many random faults.
const FAULTS_MIN: u64 = 3;
/// Maximum delay of a request.
const REQUEST_DELAY_MAX: u64 = 2 * SECOND;
/// Maximum duration of a log stall.
const STALL_MAX: u64 = 3 * SECOND;
/// Texts that select the request to delay. The empty one matches any request. The others select requests with durable
/// effects, which are too rare to be hit by chance.
const DELAYED_REQUESTS: [&str; 8] = ["", "TABLE", "PREPARE", "PREPARE", "\"DECIDE\"", "COMMIT", "COMMIT\0", SYNC];
/// The Sync message, which commits an autocommit statement.
const SYNC: &str = "S\0\0\0\x04";
/// Time that is enough for most elections.
const ELECTION_MAX: u64 = 3 * SECOND;
/// Maximum duration of a machine's network outage.
const OUTAGE_MAX: u64 = 5 * SECOND;
/// Maximum duration for which an instance is frozen.
const FREEZE_MAX: u64 = 16 * SECOND;
/// Maximum number of replica sets or per-core shards in the sharded tier.
const SHARDS_MAX: usize = 4;

/// A way in which a replica set loses its leader.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum LeaderFault {
    /// Its process crashes, which closes its connections.
    Crash,
    /// Its machine loses power, which closes no connection.
    PowerLoss,
    /// Its process is suspended until its successor has served clients.
    Pause,
    /// Like `Pause`, and after resuming it receives no Raft packets for a while.
    PauseAndPartition,
    /// It loses contact with its followers, but not with clients or other replica sets.
    Partition,
    /// Its machine loses the network. Whatever it sends meanwhile arrives late.
    Outage,
    /// It transfers its leadership to a follower.
    Transfer,
}

impl LeaderFault {
    /// All kinds.
    pub const ALL: [Self; 7] = [
        Self::Crash,
        Self::PowerLoss,
        Self::Pause,
        Self::PauseAndPartition,
        Self::Partition,
        Self::Outage,
        Self::Transfer,
    ];
}

impl Run {
    /// Injects random faults until the clients have done enough. Returns the time by which all effects have ended.
    pub(super) fn inject_faults(&mut self) -> u64 {
        let end = self.world.time.now() + self.world.swarm.commits * TIME_PER_COMMIT;
        let is_done = |run: &Self| {
            run.world.commits.get() >= run.world.swarm.commits || run.world.time.now() >= end || run.world.is_over.get()
        };
        // Every run rebalances rows and loses a leader, if its replica sets can do that without a restart.
        let mut required = vec![FaultKind::Leader];
        if self.world.swarm.cores == 0 {
            required.insert(self.rng.place(2), FaultKind::Join);
        }
        if self.world.swarm.has_sick_machines {
            required.insert(self.rng.place(3), FaultKind::Sick(self.rng.choose(&Sickness::ALL)));
        }
        for kind in required {
            self.run_between_faults();
            self.inject(kind);
        }
        // If faults come faster than responses, more of them show nothing new.
        for number in 0..self.world.swarm.commits / 2 {
            if number >= FAULTS_MIN && is_done(self) {
                break;
            }
            self.run_between_faults();
            if let Some(place) = self.rng.weighted(self.world.swarm.faults.iter().map(|(_, weight)| *weight)) {
                self.inject(self.world.swarm.faults[place].0);
            }
        }
        self.world.trace(format_args!("faults stop"));
        self.world.net.hold_up(None);
        let delays = self.world.swarm.faults.iter().any(|(kind, weight)| *kind == FaultKind::HoldUp && *weight > 0);
        let repaired =
            |host: Rc<Host>| host.broken_links.borrow().values().copied().fold(host.offline_until.get(), u64::max);
        let outages = self.hosts().into_iter().map(repaired);
        outages.fold(self.world.time.now(), u64::max) + if delays { REQUEST_DELAY_MAX } else { 0 }
    }

    fn run_between_faults(&mut self) {
        let (calm, commits) =
            (self.world.swarm.calm.draw(&mut self.rng), self.rng.between(1, self.world.swarm.commits / 4));
        self.run_for_commits(calm, commits);
        let swarm = &self.world.swarm;
        if has(&self.world, Workload::Marks) && !swarm.replicates_primary && !swarm.replicates_participants {
            self.back_up();
        }
    }

    /// Runs the simulation until `commits` more transactions have committed, for at most `nanos`.
    pub(super) fn run_for_commits(&mut self, nanos: u64, commits: u64) {
        let target = self.world.commits.get() + commits;
        self.run_at_most(nanos, |run| run.world.commits.get() >= target);
    }

    fn inject(&mut self, kind: FaultKind) {
        self.sync_processes();
        match kind {
            FaultKind::CoordinatorCrash => self.crash_some(0),
            FaultKind::ParticipantCrash => {
                let place = 1 + self.rng.place(self.sets.len() - 1);
                self.crash_some(place);
            }
            FaultKind::Leader => self.interrupt_commit(),
            FaultKind::PreparedParticipant => self.fail_prepared_participant(),
            FaultKind::CorePause => self.pause_core(),
            FaultKind::Freeze => self.freeze_one(),
            FaultKind::Stall => self.stall_one(),
            FaultKind::Cut => self.world.net.cut_one(),
            FaultKind::HoldUp => {
                let next = HoldUp {
                    words: self.rng.choose(&DELAYED_REQUESTS),
                    time: self.rng.between(MILLI, REQUEST_DELAY_MAX),
                };
                self.world.trace(format_args!("{next:?}"));
                self.world.net.hold_up(Some(next));
            }
            FaultKind::Join if self.world.swarm.cores > 0 => self.add_core(),
            FaultKind::Join => self.join("hot"),
            FaultKind::Leave => self.leave(),
            FaultKind::Reweigh => self.reweigh(),
            FaultKind::Sick(sickness) => self.sicken(sickness),
        }
    }

    /// Crashes a random member of a replica set, or sometimes all of them.
    fn crash_some(&mut self, place: usize) {
        let count = self.sets[place].members.len();
        let member = self.rng.place(count);
        let members = if self.rng.percent(20) { 0..count } else { member..member + 1 };
        self.crash(place, members);
    }

    /// Crashes members of a replica set, and restarts them after a downtime.
    fn crash(&mut self, place: usize, members: impl IntoIterator<Item = usize>) {
        for member in members {
            self.sets[place].members[member].crash(&self.world, &mut self.rng);
        }
        let absence = self.world.swarm.absence.draw(&mut self.rng);
        self.run_for_commits(absence, self.world.swarm.commits / 3);
        self.start(place);
    }

    /// Crashes and restarts all members of a replica set.
    pub fn restart(&mut self, cluster: &str) {
        let place = self.place_of(cluster);
        self.crash(place, 0..self.sets[place].members.len());
    }

    /// Waits for a commit on a replica set with three members, and makes its leader fail.
    fn interrupt_commit(&mut self) {
        let replicated: Vec<usize> = (0..self.sets.len()).filter(|place| self.sets[*place].members.len() > 1).collect();
        if replicated.is_empty() {
            return;
        }
        // The first is usually the primary replica set, which takes part in every transaction.
        let preferred = if self.rng.percent(40) { replicated[0] } else { self.rng.choose(&replicated) };
        let commits = self.world.commits.get();
        let has_waited = |run: &Self, most: u64| run.world.commits.get() >= commits + most;
        self.run_at_most(SECOND, |run| run.sets[preferred].is_committing() || has_waited(run, 5));
        self.run_at_most(ELECTION_MAX, |run| {
            run.sets.iter().any(ReplicaSet::is_committing) || has_waited(run, run.world.swarm.commits)
        });
        let place = [preferred].into_iter().chain(replicated).find(|place| self.sets[*place].is_committing());
        let name = self.sets[place.unwrap_or(preferred)].name.clone();
        // Only this fault lets two leaders serve clients for long.
        let fault =
            if self.rng.percent(20) { LeaderFault::PauseAndPartition } else { self.rng.choose(&LeaderFault::ALL) };
        self.fail_leader(&name, fault);
    }

    /// Makes the leader of a replica set fail, and waits for its successor. Does nothing if there is no leader.
    pub fn fail_leader(&mut self, cluster: &str, fault: LeaderFault) {
        let place = self.place_of(cluster);
        let Some(member) = self.sets[place].leader_index() else { return };
        let (host, term) = (self.sets[place].members[member].host.clone(), self.sets[place].term());
        self.world.trace(format_args!("{fault:?} of the leader {}", host.name));
        host.is_paused.set(matches!(fault, LeaderFault::Pause | LeaderFault::PauseAndPartition));
        host.is_partitioned.set(matches!(fault, LeaderFault::Partition | LeaderFault::PauseAndPartition));
        if matches!(fault, LeaderFault::PowerLoss | LeaderFault::Outage) {
            host.offline_until.set(self.world.time.now() + self.rng.between(2 * SECOND, OUTAGE_MAX));
        }
        match fault {
            LeaderFault::Crash | LeaderFault::PowerLoss => self.crash(place, [member]),
            LeaderFault::Transfer => self.sets[place].members[member].transfer_leadership(),
            _ => {}
        }
        self.run_at_most(ELECTION_MAX, |run| run.sets[place].term() > term);
        if host.is_paused.get() {
            self.probe(place);
            let commits = self.rng.between(0, 10);
            self.run_for_commits(ELECTION_MAX, commits);
            self.world.trace(format_args!("{} resumes", host.name));
            host.is_paused.set(false);
        }
        if host.is_partitioned.get() {
            self.run_for_commits(SECOND, 10);
            self.world.trace(format_args!("the partition of {} ends", host.name));
            host.is_partitioned.set(false);
        }
    }

    /// Stalls the coordinator's log during a two-phase commit, and replaces a participant that has prepared. Its
    /// successor must protect the transaction from other clients until the decision arrives.
    fn fail_prepared_participant(&mut self) {
        if has(&self.world, Workload::Append) && self.world.swarm.cores == 0 && self.rng.percent(40) {
            return self.fail_between_prepares();
        }
        let loses_decision = self.rng.percent(25);
        if has(&self.world, Workload::Append) {
            self.spawn_client(|world, who| probes::use_all_tiers(world, who, !loses_decision));
        }
        let (limit, before) = (self.world.commits.get() + 10, self.sets[0].prepared());
        self.run_at_most(SECOND, |run| run.sets[0].prepared() > before || run.world.commits.get() >= limit);
        if self.sets[0].prepared() <= before {
            return;
        }
        let round_trip = self.round_trip();
        let stall = 20 * round_trip + 300 * MILLI;
        self.stall(COORDINATOR, stall);
        self.run_for_commits(round_trip + 20 * MILLI, 5);
        let prepared: Vec<usize> = (1..self.sets.len()).filter(|place| self.sets[*place].prepared() > 0).collect();
        if prepared.is_empty() {
            return;
        }
        let place = self.rng.choose(&prepared);
        if loses_decision {
            return self.lose_decision(place, stall);
        }
        self.replace_leader(place);
        self.probe(place);
        self.run_for_commits(stall, 10);
    }

    /// Replaces a participant that has prepared while the PREPARE for the tier `cold` is still in flight. Readers there
    /// do not wait yet, so only the restored locks keep a conflicting transaction from committing first.
    fn fail_between_prepares(&mut self) {
        let (cold, round_trip) = (self.sets[1].name.clone(), self.round_trip());
        let delay = 20 * round_trip + 300 * MILLI;
        let prepared = |run: &Self| (2..run.sets.len()).find(|place| run.sets[*place].prepared() > 0);
        self.world.trace(format_args!("PREPARE reaches {cold} {} ms late", delay / MILLI));
        self.world.net.delay_requests(&cold, Some(HoldUp { words: "PREPARE", time: delay }));
        self.spawn_client(probes::lock_and_append_cold);
        self.run_at_most(SECOND, |run| prepared(run).is_some());
        self.run_for(round_trip);
        self.world.net.delay_requests(&cold, None);
        let Some(place) = prepared(self) else { return };
        self.replace_leader(place);
        self.spawn_client(probes::read_cold_and_append);
        self.run_for_commits(delay, 10);
    }

    /// Returns the longest time that a request with a replicated write usually takes.
    fn round_trip(&self) -> u64 {
        4 * self.world.swarm.messages.most + 2 * self.world.swarm.writes.most
    }

    /// Replaces the leader of a replica set without waiting for an election timeout.
    fn replace_leader(&mut self, place: usize) {
        if let [standalone] = &mut self.sets[place].members[..] {
            standalone.crash(&self.world, &mut self.rng);
            self.start(place);
        } else {
            self.fail_leader(&self.sets[place].name.clone(), LeaderFault::Transfer);
        }
    }

    /// Makes a participant lose the decision that it receives after `delay`. It crashes only after the resolver
    /// has had a chance to delete the coordinator's decision record.
    fn lose_decision(&mut self, place: usize, delay: u64) {
        let (name, time) = (self.sets[place].name.clone(), delay + 2 * self.world.swarm.settles);
        self.stall(&name, time + 1);
        self.run_for_commits(time, self.world.swarm.commits);
        self.restart(&name);
    }

    /// Starts a client that writes on a replica set whose leader has just changed.
    fn probe(&mut self, place: usize) {
        let name = self.sets[place].name.clone();
        self.spawn_client(|world, who| probes::append_on(world, who, name));
    }

    /// Deschedules one core of the coordinator's process while the others continue.
    fn pause_core(&mut self) {
        let (core, time) = (self.rng.place(self.sets[0].members[0].cores()), self.rng.between(MILLI, 300 * MILLI));
        let pause = |run: &Self, is_paused| {
            run.world.trace(format_args!("core {} is paused: {is_paused}", core + 1));
            run.sets[0].members[0].threads().get(core).inspect(|thread| thread.is_paused.set(is_paused));
        };
        pause(self, true);
        self.run_for_commits(time, 5);
        pause(self, false);
    }

    fn freeze_one(&mut self) {
        let members = &self.sets[self.rng.place(self.sets.len())].members;
        let (host, time) = (members[self.rng.place(members.len())].host.clone(), self.rng.between(1, FREEZE_MAX));
        self.world.trace(format_args!("{} freezes", host.name));
        host.is_paused.set(true);
        self.run_for_commits(time, self.world.swarm.commits);
        self.world.trace(format_args!("{} resumes", host.name));
        host.is_paused.set(false);
    }

    /// Returns the machine of a replica set's leader.
    pub fn leader_host(&self, cluster: &str) -> Option<Rc<Host>> {
        Some(self.sets[self.place_of(cluster)].leader()?.host.clone())
    }

    /// Suspends or resumes all members of a replica set.
    pub fn set_paused(&self, cluster: &str, is_paused: bool) {
        self.sets[self.place_of(cluster)].members.iter().for_each(|node| node.host.is_paused.set(is_paused));
    }

    /// Crashes all members of a replica set, and leaves them down.
    pub fn kill(&mut self, cluster: &str) {
        let place = self.place_of(cluster);
        self.sets[place].members.iter_mut().for_each(|node| node.crash(&self.world, &mut self.rng));
    }

    /// Restarts the coordinator with one more per-core shard.
    fn add_core(&mut self) {
        if self.sets[0].members[0].cores() < SHARDS_MAX {
            self.sets[0].members[0].add_core();
            self.crash(0, [0]);
        }
    }

    /// Stalls the logs of a random shard and usually crashes its leader afterwards. Other shards may by then have seen
    /// writes that the crash loses.
    fn stall_one(&mut self) {
        let names: Vec<String> = self.sets.iter().flat_map(ReplicaSet::shard_names).collect();
        // All other shards depend on the coordinator's log.
        let name = if self.rng.percent(40) { COORDINATOR } else { &names[self.rng.place(names.len())] };
        let time = self.rng.between(MILLI, STALL_MAX);
        self.stall(name, time);
        if self.rng.percent(70) {
            self.run_for_commits(time - 1, self.world.swarm.commits / 3);
            let place = self.place_of(name);
            self.crash(place, self.sets[place].leader_index());
        }
    }

    /// Stalls the logs of a replica set, or that of a per-core shard, for `time` nanoseconds.
    pub fn stall(&self, cluster: &str, time: u64) {
        self.world.trace(format_args!("the log of {cluster} stalls for {} ms", time / MILLI));
        for node in &self.sets[self.place_of(cluster)].members {
            node.stall_until(cluster, self.world.time.now() + time);
        }
    }

    fn place_of(&self, cluster: &str) -> usize {
        self.sets.iter().position(|set| set.shard_names().any(|name| name == cluster)).expect("the replica set exists")
    }

    /// Registers a new instance in a tier.
    pub(super) fn join(&mut self, tier: &'static str) {
        let Some(core) = self.sets[0].core() else { return };
        if core.replica_sets().iter().filter(|set| set.tier == tier).count()
            >= SHARDS_MAX.max(self.world.swarm.clusters as usize)
        {
            return;
        }
        self.instances += 1;
        let (world, address) = (self.world.clone(), format!("instance {}", self.instances));
        self.sets[0].spawn(async move {
            if let Ok(place) =
                core.place_instance(tier, 1, JoiningInstance { address: &address, failure_domain: &[] }).await
            {
                world.trace(format_args!("{address} is {}", place.set));
            }
        });
    }

    /// Starts a bucket move, and usually cancels it after a random time.
    fn reweigh(&mut self) {
        let names = Vec::from_iter(self.sets[2..].iter().map(|set| set.name.clone()));
        if names.is_empty() {
            return;
        }
        let (name, weight) = (&names[self.rng.place(names.len())], self.rng.choose(&[0, 1, 2, 5]));
        self.set_weight(name, weight);
        if self.rng.percent(75) {
            let time = self.rng.between(0, self.world.swarm.moves + 40 * self.round_trip() + 50 * MILLI);
            self.run_for_commits(time, self.world.swarm.commits / 3);
            self.cancel_rebalancing();
        }
    }

    /// Starts to change the weight of a replica set.
    pub fn set_weight(&self, set: &str, weight: u32) {
        let Some(core) = self.sets[0].core() else { return };
        let (world, set) = (self.world.clone(), set.to_owned());
        self.sets[0].spawn(async move {
            let is_set = core.set_replica_set_weight(&set, weight).await.is_ok();
            world.trace(format_args!("{set} has the weight {weight}: {is_set}"));
        });
    }

    /// Starts to cancel the rebalancing of all tiers.
    pub fn cancel_rebalancing(&self) {
        let Some(core) = self.sets[0].core() else { return };
        let world = self.world.clone();
        self.sets[0].spawn(async move {
            let weights = core.cancel_rebalancing(None).await.map_err(|error| error.to_string());
            world.trace(format_args!("rebalancing is cancelled: {weights:?}"));
        });
    }

    /// Lets expelled replica sets drain if all others have the weight 0.
    pub(super) fn give_some_set_a_weight(&self) {
        let sets = self.sets[0].core().map(|core| core.replica_sets()).unwrap_or_default();
        let staying = Vec::from_iter(sets.iter().filter(|set| set.tier == "hot" && !set.leaves));
        if let Some(first) = staying.first().filter(|_| staying.iter().all(|set| set.weight == Some(0))) {
            self.set_weight(&first.name(), 1);
        }
    }

    /// Expels a random instance.
    fn leave(&mut self) {
        let Some(core) = self.sets[0].core() else { return };
        let sets = core.replica_sets();
        let sharded = sets.iter().filter(|set| set.tier == "hot");
        let names: Vec<&str> = sharded.flat_map(|set| &set.instances).map(|one| one.name.as_str()).collect();
        if names.len() < 2 {
            return;
        }
        let name = self.rng.choose(&names).to_owned();
        self.release(name);
    }

    /// Expels the named instance.
    pub fn release(&mut self, name: String) {
        let Some(core) = self.sets[0].core() else { return };
        let world = self.world.clone();
        self.sets[0].spawn(async move {
            let released = core.release_instance(&name).await;
            world.trace(format_args!("{name} is expelled: {:?}", released.map_err(|error| error.to_string())));
        });
    }
}
