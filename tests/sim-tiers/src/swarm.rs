//! What a run varies. Each lives in its own corner: a fault often needs one kind of trouble to be frequent and the others to be absent.

use cairn_base::seam::sim::SimRng;
use cairn_sim::chance::Chance;

use crate::node::OWNER;
use crate::pipe::Delay;
use crate::time::{MICRO, MILLI, SECOND};
use crate::workload::Workload;

/// Everything that a run varies.
#[derive(Clone, Debug)]
pub struct Swarm {
    /// Clients.
    pub clients: u64,
    /// What they do, and how often.
    pub workloads: Vec<(Workload, u64)>,
    /// The database in which they do it.
    pub database: &'static str,
    /// How they send their statements.
    pub speech: Speech,
    /// Have accounts a primary key?
    pub has_keys: bool,
    /// Are children looked at only when their transaction ends?
    pub defers: bool,
    /// Longest pause between two transactions, in nanoseconds.
    pub pause: u64,
    /// How often in a hundred times a client thinks between two statements of a transaction.
    pub thinks: u64,
    /// How long messages take.
    pub messages: Delay,
    /// How long the logs take to write.
    pub writes: Delay,
    /// Time between two troubles, in nanoseconds.
    pub calm: Delay,
    /// How often each trouble comes.
    pub troubles: Vec<(Trouble, u64)>,
    /// How long a cluster is away, in nanoseconds.
    pub absence: Delay,
    /// Clusters of the tier whose tables are spread, at the beginning.
    pub clusters: u64,
    /// Rows that move at a time.
    pub rows_moved: u64,
    /// Pause between two looks whether transactions are to be settled, in nanoseconds.
    pub settles: u64,
    /// The same for rows that are to move.
    pub moves: u64,
    /// How far the clusters' clocks may be apart, in nanoseconds.
    pub skew: u64,
}

/// How clients send a statement.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Speech {
    /// As a simple query.
    Simple,
    /// By the extended protocol.
    Unnamed,
    /// The same, prepared once in each session.
    Named,
}

/// What happens to clusters.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Trouble {
    /// The database's own cluster dies and comes back.
    HomeDies,
    /// Another one does.
    OtherDies,
    /// A cluster's log stands still, and perhaps the cluster dies of it.
    Stall,
    /// A connection breaks.
    Cut,
    /// A request to another cluster arrives long after its sender has given up.
    HoldUp,
    /// A cluster comes.
    Join,
    /// One is told to go.
    Leave,
}

impl Swarm {
    /// For a script: so many clusters and no workload, with a fixed time for each message and each write of a log.
    pub fn fixed(clusters: u64, message: u64, write: u64) -> Self {
        let fixed = |time| Delay { least: time, most: time, late: 0 };
        let (messages, writes) = (fixed(message), fixed(write));
        Self { workloads: Vec::new(), database: OWNER, clusters, messages, writes, ..Self::draw(&mut SimRng::new(0)) }
    }

    /// The corner of this seed.
    pub fn draw(rng: &mut SimRng) -> Self {
        let delay = |least, most| Delay { least, most, late: 0 };
        // Each has tables that must be made, moved and looked at.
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
            workloads,
            database: rng.choose(&[OWNER, OWNER, OWNER, "second"]),
            speech: rng.choose(&[Speech::Simple, Speech::Simple, Speech::Simple, Speech::Unnamed, Speech::Named]),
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
            troubles: vec![
                (Trouble::HomeDies, rng.choose(&[0, 1, 3])),
                (Trouble::OtherDies, rng.choose(&[0, 1, 5])),
                (Trouble::Stall, rng.choose(&[0, 1, 3])),
                (Trouble::Cut, rng.choose(&[0, 1, 5])),
                (Trouble::HoldUp, rng.choose(&[0, 1, 3])),
                (Trouble::Join, rng.choose(&[1, 3])),
                (Trouble::Leave, rng.choose(&[1, 3])),
            ],
            absence: rng.choose(&[delay(0, MILLI), delay(MILLI, 100 * MILLI), delay(100 * MILLI, 3 * SECOND)]),
            clusters: rng.between(1, 3),
            rows_moved: rng.choose(&[1, 2, 5, 500]),
            // Each look asks all clusters.
            settles: rng.choose(&[100 * MILLI, 500 * MILLI, 2 * SECOND]),
            moves: rng.choose(&[5 * MILLI, 50 * MILLI, 500 * MILLI]),
            skew: rng.choose(&[0, 2 * MILLI, 10 * SECOND, 10 * SECOND]),
        };
        swarm.messages.late = rng.choose(&[0, 0, 5, 20]);
        swarm
    }
}
