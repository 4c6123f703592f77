//! Swarm testing: each seed draws its own configuration. A bug often needs one kind of fault to be frequent and the
//! others to be absent.

use cairn_base::seam::sim::SimRng;
use cairn_sim::chance::Chance;

use crate::pipe::Delay;
use crate::raft::MEMBERS;
use crate::server::OWNER;
use crate::time::{MICRO, MILLI, SECOND};
use crate::workload::Workload;

/// The randomized configuration of a run.
#[derive(Clone, Debug)]
pub struct Swarm {
    /// Number of clients.
    pub clients: u64,
    /// Faults stop after this many commits.
    pub commits: u64,
    /// The workloads and their weights.
    pub workloads: Vec<(Workload, u64)>,
    /// The database that holds the tables.
    pub database: &'static str,
    /// The protocol that clients use.
    pub protocol: QueryProtocol,
    /// Whether the account tables have a primary key.
    pub has_keys: bool,
    /// Whether the foreign key of `child` is deferred.
    pub defers: bool,
    /// Longest pause between two transactions, in nanoseconds.
    pub pause: u64,
    /// Percentage of statements after which a client pauses inside its transaction.
    pub thinks: u64,
    /// The network latency.
    pub messages: Delay,
    /// The latency of a log write.
    pub writes: Delay,
    /// The time between two faults.
    pub calm: Delay,
    /// The faults and their weights.
    pub faults: Vec<(FaultKind, u64)>,
    /// The downtime of a crashed replica set.
    pub absence: Delay,
    /// Initial number of replica sets in the sharded tier.
    pub clusters: u64,
    /// Whether the primary replica set has three members instead of one.
    pub replicates_primary: bool,
    /// Whether the other replica sets have three members instead of one.
    pub replicates_participants: bool,
    /// Initial number of per-core shards in the coordinator's process. If there are any, they are the sharded tier.
    pub cores: usize,
    /// Which instances coordinate.
    pub coordinators: Coordinators,
    /// Whether the replica set of the tier `cold` joins like the others. Otherwise it is external, and only the catalog
    /// shard runs statements once it has a table.
    pub forms_cold: bool,
    /// Whether commits wait for the measured offset of the clocks.
    pub measures_clocks: bool,
    /// Whether the third member of each Raft group is an arbiter.
    pub has_arbiters: bool,
    /// Whether followers serve read-only sessions.
    pub reads_followers: bool,
    /// Whether the instances watch their links and clocks, which [`FaultKind::Sick`] needs.
    pub has_sick_machines: bool,
    /// Number of rows per rebalancing batch.
    pub rows_moved: u64,
    /// Interval between resolutions of in-doubt transactions, in nanoseconds.
    pub settles: u64,
    /// Interval between rebalancing rounds, in nanoseconds.
    pub moves: u64,
    /// Maximum clock skew between replica sets, in nanoseconds.
    pub skew: u64,
}

/// The instances that coordinate transactions.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Coordinators {
    /// Only the process of the catalog shard.
    Standalone,
    /// At first only the catalog leader, with the formats of a rolling upgrade, and later all instances.
    Upgrading,
    /// All instances.
    Everywhere,
}

/// How clients send a statement.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum QueryProtocol {
    /// As a simple query.
    Simple,
    /// With the extended protocol and the unnamed statement.
    Unnamed,
    /// With the extended protocol, prepared once per session.
    Named,
}

/// A fault or membership change.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum FaultKind {
    /// The coordinator crashes and restarts.
    CoordinatorCrash,
    /// Another replica set crashes and restarts.
    ParticipantCrash,
    /// A replica set's log stalls, and its process may then crash.
    Stall,
    /// A connection breaks.
    Cut,
    /// A request reaches a participant long after the coordinator has given up on it.
    HoldUp,
    /// The leader of a replica set with three members fails, if possible during a commit.
    Leader,
    /// A participant fails with a prepared transaction, whose decision is delayed until it has recovered.
    PreparedParticipant,
    /// One core of the coordinator's process is descheduled.
    CorePause,
    /// An instance is suspended, often for longer than its catalog lease and its remote sessions last.
    Freeze,
    /// A replica set joins, or the coordinator restarts with one more core.
    Join,
    /// A replica set is expelled.
    Leave,
    /// A replica set gets another weight, and the move is usually cancelled part of the way.
    Reweigh,
    /// A machine or a link fails without stopping any process.
    Sick(Sickness),
}

/// A fault that no process reports by ending.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Sickness {
    /// A leader's disk completes no write for seconds.
    StalledDisk,
    /// A system clock jumps, and later back.
    ClockJump,
    /// The link between two machines drops all packets, in one direction or in both.
    BrokenLink,
    /// The machines are cut into groups, for up to half a minute.
    LongPartition,
}

impl Sickness {
    /// All kinds.
    pub const ALL: [Self; 4] = [Self::StalledDisk, Self::ClockJump, Self::BrokenLink, Self::LongPartition];
}

impl Swarm {
    /// Returns a configuration for a script: `clusters` sharded replica sets of one member, no workload, and fixed
    /// network and log latencies.
    pub fn fixed(clusters: u64, message: u64, write: u64) -> Self {
        let fixed = |time| Delay { least: time, most: time, late: 0 };
        let (messages, writes) = (fixed(message), fixed(write));
        Self {
            workloads: Vec::new(),
            database: OWNER,
            clusters,
            messages,
            writes,
            ..Self::draw_unreplicated(&mut SimRng::new(0))
        }
    }

    /// Draws the configuration of a run.
    pub fn draw(rng: &mut SimRng) -> Self {
        let mut swarm = Self::draw_deployment(rng);
        if swarm.clients > 1 && rng.percent(30) {
            swarm.workloads.push((Workload::Tally, rng.choose(&[10, 50])));
        }
        swarm
    }

    /// Draws the replica sets and cores, with the workloads and faults that apply to them.
    fn draw_deployment(rng: &mut SimRng) -> Self {
        let mut swarm = Self::draw_unreplicated(rng);
        // Most runs are short and poll less often, because an election takes seconds of simulated time.
        if rng.percent(85) {
            swarm.commits = 24;
            swarm.rows_moved = swarm.rows_moved.max(5);
            swarm.settles = swarm.settles.max(500 * MILLI);
            swarm.moves = swarm.moves.max(50 * MILLI);
        }
        if rng.percent(40) {
            swarm.workloads.push((Workload::Marks, rng.choose(&[5, 20])));
        }
        swarm.replicates_participants = rng.percent(60);
        swarm.faults.push((FaultKind::Leader, rng.choose(&[0, 1, 5])));
        swarm.faults.push((FaultKind::PreparedParticipant, rng.choose(&[0, 3, 10])));
        swarm.measures_clocks = swarm.skew < SECOND && rng.percent(50);
        if rng.percent(60) {
            swarm.forms_cold = rng.percent(80);
            if swarm.forms_cold {
                swarm.coordinators = if rng.percent(20) { Coordinators::Upgrading } else { Coordinators::Everywhere };
                swarm.faults.push((FaultKind::Freeze, rng.choose(&[0, 0, 1])));
            }
            swarm.replicates_primary = rng.percent(75);
            if swarm.replicates_primary && rng.percent(35) {
                swarm.require_lists();
            }
            swarm.draw_cluster_features(rng);
            return swarm;
        }
        // Only a standalone server can have per-core shards.
        (swarm.cores, swarm.clusters, swarm.forms_cold) = (rng.choose(&[2, 2, 3]), 0, true);
        swarm.faults.push((FaultKind::CorePause, rng.choose(&[0, 3, 10])));
        swarm.require_lists();
        swarm.workloads.push((Workload::Local, rng.choose(&[3, 10, 20])));
        swarm
    }

    /// Adds arbiters, follower reads, cancelled moves and sick machines to some of the runs without per-core shards.
    fn draw_cluster_features(&mut self, rng: &mut SimRng) {
        self.has_arbiters = rng.percent(40);
        self.faults.push((FaultKind::Reweigh, rng.choose(&[0, 2, 6])));
        if self.coordinators != Coordinators::Everywhere {
            return;
        }
        self.reads_followers = self.replicates_primary && rng.percent(35);
        if self.reads_followers && self.workloads.iter().all(|(workload, _)| *workload != Workload::Bank) {
            self.workloads.push((Workload::Bank, 2));
        }
        self.has_sick_machines = rng.percent(50);
        if self.has_sick_machines {
            self.faults.extend(Sickness::ALL.map(|sickness| (FaultKind::Sick(sickness), rng.choose(&[0, 1, 4]))));
        }
    }

    /// Returns whether this member of a Raft group is an arbiter.
    pub fn is_arbiter(&self, member: u64) -> bool {
        self.has_arbiters && member == MEMBERS[2]
    }

    /// Replaces the workloads with transfers and their consumer. Tables still move if they would have.
    pub(crate) fn add_consumer(&mut self) {
        self.workloads.retain(|(workload, _)| *workload == Workload::Travel);
        self.workloads.extend([(Workload::Bank, 6), (Workload::Consume, 2)]);
    }

    /// Makes `Append` one of the workloads. It detects stale reads, and `Local` uses its tables.
    fn require_lists(&mut self) {
        if !self.workloads.iter().any(|(workload, _)| *workload == Workload::Append) {
            self.workloads.push((Workload::Append, 2));
        }
    }

    /// Draws a configuration in which every replica set is one process with one core.
    fn draw_unreplicated(rng: &mut SimRng) -> Self {
        let delay = |least, most| Delay { least, most, late: 0 };
        // Use at most two workloads, because each has tables to create, move and check.
        let first = rng.place(Workload::ALL.len());
        let second = rng.place(2 * Workload::ALL.len());
        let workloads = Workload::ALL.iter().enumerate();
        let workloads = workloads.filter(|(place, _)| [first, second].contains(place));
        let mut workloads: Vec<_> = workloads.map(|(_, workload)| (*workload, rng.between(1, 3))).collect();
        if rng.percent(30) {
            workloads.push((Workload::Travel, 1));
        }
        if rng.percent(40) {
            workloads.push((Workload::Migrate, 1));
        }
        let mut swarm = Self {
            clients: rng.between(1, 6),
            commits: 60,
            workloads,
            database: rng.choose(&[OWNER, OWNER, OWNER, "second"]),
            protocol: rng.choose(&[
                QueryProtocol::Simple,
                QueryProtocol::Simple,
                QueryProtocol::Simple,
                QueryProtocol::Unnamed,
                QueryProtocol::Named,
            ]),
            has_keys: rng.percent(70),
            defers: rng.percent(30),
            pause: rng.choose(&[0, MILLI, 20 * MILLI]),
            thinks: rng.choose(&[0, 0, 5, 30]),
            messages: rng.choose(&[
                delay(0, 0),
                delay(20 * MICRO, 100 * MICRO),
                delay(20 * MICRO, 2 * MILLI),
                delay(MILLI, 20 * MILLI),
            ]),
            writes: rng.choose(&[
                delay(10 * MICRO, 100 * MICRO),
                delay(100 * MICRO, 5 * MILLI),
                delay(MILLI, 50 * MILLI),
            ]),
            calm: rng.choose(&[
                delay(MILLI, 50 * MILLI),
                delay(10 * MILLI, 500 * MILLI),
                delay(100 * MILLI, 2 * SECOND),
            ]),
            faults: vec![
                (FaultKind::CoordinatorCrash, rng.choose(&[0, 1, 3])),
                (FaultKind::ParticipantCrash, rng.choose(&[0, 1, 5])),
                (FaultKind::Stall, rng.choose(&[0, 1, 3])),
                (FaultKind::Cut, rng.choose(&[0, 1, 5])),
                (FaultKind::HoldUp, rng.choose(&[0, 1, 3])),
                (FaultKind::Join, rng.choose(&[1, 3])),
                (FaultKind::Leave, rng.choose(&[1, 3])),
            ],
            absence: rng.choose(&[delay(0, MILLI), delay(MILLI, 100 * MILLI), delay(100 * MILLI, 3 * SECOND)]),
            clusters: rng.between(1, 3),
            replicates_primary: false,
            replicates_participants: false,
            cores: 0,
            coordinators: Coordinators::Standalone,
            forms_cold: false,
            measures_clocks: false,
            has_arbiters: false,
            reads_followers: false,
            has_sick_machines: false,
            rows_moved: rng.choose(&[1, 2, 5, 500]),
            // Each round queries all replica sets.
            settles: rng.choose(&[100 * MILLI, 500 * MILLI, 2 * SECOND]),
            moves: rng.choose(&[5 * MILLI, 50 * MILLI, 500 * MILLI]),
            skew: rng.choose(&[0, 2 * MILLI, 10 * SECOND, 10 * SECOND]),
        };
        swarm.messages.late = rng.choose(&[0, 0, 5, 20]);
        swarm
    }
}
