//! The simulation state shared by the clients and the fault injector.

use std::cell::{Cell, RefCell};
use std::fmt;
use std::rc::Rc;
use std::sync::Arc;

use cairn_base::seam::sim::SimRng;
use cairn_sim::chance::Chance;
use cairn_sim::trace::Trace;
use cairn_sim::world::Violation;
use cairn_sql_session::{ShardCounter, ShardCounters};

use crate::client::{Client, ClientError, OUTDATED, Rows};
use crate::cluster::CLIENTS;
use crate::net::Net;
use crate::swarm::{QueryProtocol, Swarm};
use crate::time::{MILLI, Time};
use crate::workload::Ledger;

/// Name of the primary replica set, which is the coordinator.
pub const COORDINATOR: &str = "home";

/// The shared state of a run.
pub struct World {
    /// The configuration of this run.
    pub swarm: Swarm,
    /// The simulated clock.
    pub time: Time,
    /// The network.
    pub net: Rc<Net>,
    /// The history that clients have observed.
    pub ledger: Ledger,
    /// Set when clients must stop.
    pub is_over: Cell<bool>,
    /// Number of committed transactions.
    pub commits: Cell<u64>,
    /// Number of clients that are waiting for the response to a commit.
    pub committing: Cell<u64>,
    /// Number of replica sets that were stopped after their expulsion.
    pub removed_sets: Cell<u64>,
    /// Counts the elections that interrupted a commit. See [`crate::raft::Peers::is_committing`].
    pub elections_during_commits: Count,
    /// The counters of all per-core shards, including those of crashed processes.
    pub shard_counters: RefCell<Vec<Arc<ShardCounters>>>,
    /// Counts the starts of a catalog shard without Raft, in place of terms.
    pub restarts: Count,
    /// Counts the audits that a follower has answered.
    pub follower_reads: Count,
    trace: RefCell<Trace>,
    violation: RefCell<Option<Violation>>,
}

/// SQLSTATEs that conflicts and injected faults can cause.
const EXPLAINED: [&str; 7] = ["40001", "40P01", "40003", "55P03", "08000", "57P01", "57014"];

impl World {
    /// Creates the initial state.
    pub fn new(swarm: Swarm, time: Time, net: Rc<Net>, print: bool) -> Rc<Self> {
        let (ledger, is_over, commits, committing, elections_during_commits, shard_counters, violation) =
            Default::default();
        let trace = RefCell::new(Trace::new(print));
        Rc::new(Self {
            swarm,
            time,
            net,
            ledger,
            is_over,
            commits,
            committing,
            removed_sets: Cell::new(0),
            elections_during_commits,
            shard_counters,
            restarts: Count::default(),
            follower_reads: Count::default(),
            trace,
            violation,
        })
    }

    /// Returns the sum of a counter over all per-core shards.
    pub fn total(&self, counter: ShardCounter) -> u64 {
        self.shard_counters.borrow().iter().map(|shard| shard.get(counter)).sum()
    }

    /// Adds a line to the trace.
    pub fn trace(&self, text: fmt::Arguments<'_>) {
        self.trace.borrow_mut().line(self.time.now(), text);
    }

    /// Passes the trace to `work`.
    pub fn with_trace<T>(&self, work: impl FnOnce(&Trace) -> T) -> T {
        work(&self.trace.borrow())
    }

    /// Reports a failed check and stops the clients. Only the first violation is kept.
    pub fn violate(&self, check: &'static str, what: impl Into<String>) {
        let what = what.into();
        self.trace(format_args!("{check}: {what}"));
        self.violation.borrow_mut().get_or_insert(Violation { check, what });
        self.is_over.set(true);
    }

    /// Returns the first violation.
    pub fn violation(&self) -> Option<Violation> {
        self.violation.borrow().clone()
    }

    /// Runs a command and traces its result. An error is a violation unless it is in `EXPLAINED` or in `allowed`.
    pub async fn ask(&self, who: u64, client: &mut Client, command: &str, allowed: &str) -> Result<Rows, ClientError> {
        let answer = client.ask_with(self.swarm.protocol, command).await;
        match &answer {
            Ok(rows) if rows.is_empty() => self.trace(format_args!("{who}: {command}")),
            Ok(rows) => self.trace(format_args!("{who}: {command} -> {}", words(rows))),
            Err(error) => self.trace(format_args!("{who}: {command} -> {error}")),
        }
        if let Err(ClientError::Refused { state, message }) = &answer
            && !EXPLAINED.contains(&state.as_str())
            && !allowed.contains(state.as_str())
            && !(self.swarm.protocol == QueryProtocol::Named && message == OUTDATED)
        {
            self.violate("errors", format!("{command}: {state} {message}"));
        }
        answer
    }

    /// Connects to the workloads' database on the coordinator.
    pub async fn session(&self) -> Result<Client, ClientError> {
        Client::connect_to(&self.net, COORDINATOR, self.swarm.database).await
    }

    /// Connects to a random coordinator, until that succeeds. Some clients abandon a leader that has been replaced and
    /// others wait for it, so that two leaders have clients at once. Returns `None` if clients must stop.
    pub async fn connect(&self, rng: &mut SimRng) -> Option<Client> {
        while !self.is_over.get() {
            let patience = rng.percent(75).then_some(100 * MILLI);
            let instances = self.net.addresses(CLIENTS);
            let address = instances.get(rng.place(instances.len() + 1)).map_or(COORDINATOR, String::as_str);
            if let Ok(client) = Client::open(&self.net, address, self.swarm.database, patience).await {
                return Some(client);
            }
            let pause = rng.between(1, 20) * MILLI;
            self.time.sleep(pause).await;
        }
        None
    }
}

/// Formats rows on one line.
pub fn words(rows: &Rows) -> String {
    let value = |value: &Option<String>| value.clone().unwrap_or_else(|| "-".to_owned());
    rows.iter().map(|row| row.iter().map(value).collect::<Vec<_>>().join(",")).collect::<Vec<_>>().join(";")
}

/// A counter.
#[derive(Debug, Default)]
pub struct Count(Cell<u64>);

impl Count {
    /// Returns the next number, starting at 1.
    pub fn next(&self) -> u64 {
        self.0.set(self.0.get() + 1);
        self.0.get()
    }

    /// Returns the last number issued.
    pub fn last(&self) -> u64 {
        self.0.get()
    }
}
