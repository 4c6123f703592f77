//! Runs one seed: starts the replica sets and clients, and schedules their threads.

mod backup;
mod faults;
mod sickness;

use std::cell::RefCell;
use std::fmt;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::rc::Rc;
use std::sync::{Arc, Once};

use cairn_base::seam::sim::SimRng;
use cairn_sim::chance::Chance;
use cairn_sim::world::Violation;
use cairn_sql_analytics::{Analytics, AnalyticsConfig, ColumnCacheLimits, Threads};
use cairn_sql_session::ShardCounter;
use tokio::runtime::Runtime;

pub use self::faults::LeaderFault;
use crate::check;
use crate::client::Client;
use crate::net::Net;
use crate::replica_set::ReplicaSet;
use crate::server::OWNER;
use crate::swarm::Swarm;
use crate::thread::Thread;
use crate::time::{MILLI, SECOND, Time};
use crate::txn::TxnContext;
use crate::workload;
use crate::world::{COORDINATOR, Count, World};

/// Time limit for the cluster to converge after the faults stop. Draining two replica sets one row at a time over a
/// slow network takes 150 s.
const CONVERGENCE_TIMEOUT: u64 = 600 * SECOND;

/// The runs from this seed on include a consumer of a replication slot.
pub const FIRST_PUBLISHING_SEED: u64 = 1_000_000_000;

/// The parameters of a run.
#[derive(Clone, Copy, Debug)]
pub struct Plan {
    /// Determines every random decision.
    pub seed: u64,
    /// Whether to print each trace line.
    pub print: bool,
}

/// The result of a run that passed.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Outcome {
    /// Hash of the trace.
    pub hash: u64,
    /// Lines of the trace.
    pub lines: u64,
    /// Transactions that committed.
    pub commits: u64,
    /// Elections that interrupted a commit.
    pub elections_during_commits: u64,
    /// Transactions that ran entirely on the core of one per-core shard.
    pub local_transactions: u64,
    /// Sessions that such a core handed over to the catalog shard.
    pub handovers: u64,
    /// Audits that a follower answered.
    pub follower_reads: u64,
}

/// The result of a run that failed.
#[derive(Clone, Debug)]
pub struct Failure {
    /// Its seed.
    pub seed: u64,
    /// The failed check and its message.
    pub violation: Violation,
    /// The last lines of the trace.
    pub last: Vec<String>,
}

impl fmt::Display for Failure {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.last.iter().try_for_each(|line| writeln!(f, "{line}"))?;
        write!(f, "seed {}: {}", self.seed, self.violation)
    }
}

thread_local! {
    /// Panics on this thread during a run. Tokio catches a task's panic, so it would otherwise go unnoticed.
    static PANICS: RefCell<Option<Vec<String>>> = const { RefCell::new(None) };
}

fn note_panics() {
    static ONCE: Once = Once::new();
    ONCE.call_once(|| {
        let others = std::panic::take_hook();
        std::panic::set_hook(Box::new(move |panic| {
            let is_noted = PANICS.with_borrow_mut(|panics| panics.as_mut().map(|all| all.push(panic.to_string())));
            is_noted.unwrap_or_else(|| others(panic));
        }));
    });
    PANICS.set(Some(Vec::new()));
}

/// Creates an analytical executor that runs queries on the calling thread.
pub fn analytics() -> Arc<Analytics> {
    let config = AnalyticsConfig {
        query_memory_bytes_max: 64 << 20,
        copies: ColumnCacheLimits::of_memory(0),
        threads: Threads::of_machine(),
        queries_max: 1,
        spill_dir: None,
        thread_start: || {},
    };
    Arc::new(Analytics::without_threads(config).expect("there is a temporary directory"))
}

/// Runs a plan.
pub fn run(plan: Plan, analytics: &Arc<Analytics>) -> Result<Outcome, Box<Failure>> {
    note_panics();
    let runtime = idle_runtime();
    let _entered = runtime.enter();
    let mut rng = SimRng::new(plan.seed);
    let mut swarm = Swarm::draw(&mut rng.split());
    if plan.seed >= FIRST_PUBLISHING_SEED {
        swarm.add_consumer();
    }
    let mut run = Run::new(swarm, rng, plan.print, analytics.clone());
    let world = run.world.clone();
    let done = catch_unwind(AssertUnwindSafe(|| run.play()));
    let panic = PANICS.take().unwrap_or_default().into_iter().next();
    let violation = match panic.or(done.err().map(|_| "panic without a message".to_owned())) {
        Some(what) => Some(Violation { check: "panic", what }),
        None => world.violation(),
    };
    let (hash, lines, last) = world.with_trace(|trace| (trace.hash(), trace.lines(), trace.last()));
    match violation {
        None => Ok(Outcome {
            hash,
            lines,
            commits: world.commits.get(),
            elections_during_commits: world.elections_during_commits.last(),
            local_transactions: world.total(ShardCounter::LocalTransactions),
            handovers: world.total(ShardCounter::Handovers),
            follower_reads: world.follower_reads.last(),
        }),
        Some(violation) => {
            // The state may be inconsistent after a panic, so skip the destructors.
            std::mem::forget(run);
            Err(Box::new(Failure { seed: plan.seed, violation, last }))
        }
    }
}

/// Runs a script without random faults or workload clients.
pub(crate) fn run_script<T>(swarm: Swarm, script: impl FnOnce(&mut Run) -> T) -> T {
    let runtime = idle_runtime();
    let _entered = runtime.enter();
    let mut run = Run::new(swarm, SimRng::new(0), false, analytics());
    run.prepare();
    script(&mut run)
}

/// Creates a runtime for the connections' Tokio timers. It is never driven, so they never fire.
fn idle_runtime() -> Runtime {
    tokio::runtime::Builder::new_current_thread().enable_time().build().expect("a runtime")
}

/// A simulation in progress.
pub struct Run {
    /// The state shared with the clients.
    pub world: Rc<World>,
    analytics: Arc<Analytics>,
    /// The primary replica set, `cold`, and the remote replica sets of the tier `hot`.
    sets: Vec<ReplicaSet>,
    clients: Thread,
    clients_started: u64,
    clients_finished: Rc<Count>,
    rng: SimRng,
    instances: u64,
}

impl Run {
    fn new(swarm: Swarm, mut rng: SimRng, print: bool, analytics: Arc<Analytics>) -> Self {
        let time = Time::default();
        let net = Net::new(time.clone(), swarm.messages, swarm.has_sick_machines, rng.split());
        let world = World::new(swarm, time, net, print);
        let cold = if world.swarm.forms_cold { "cold/1" } else { "cold" };
        let sets = vec![ReplicaSet::new(COORDINATOR, &world), ReplicaSet::new(cold, &world)];
        Self {
            world,
            analytics,
            sets,
            clients: Thread::default(),
            clients_started: 0,
            clients_finished: Rc::default(),
            rng,
            instances: 0,
        }
    }

    fn play(&mut self) {
        self.world.trace(format_args!("{:?}", self.world.swarm));
        self.prepare();
        for _ in 0..=self.world.swarm.clients {
            let rng = self.rng.split();
            self.spawn_client(|world, who| workload::live(world, who, rng));
        }
        self.spawn_client(workload::probes::read_after_commits);
        if self.world.swarm.reads_followers {
            let rng = self.rng.split();
            self.spawn_client(|world, who| workload::read_followers(world, who, rng));
        }
        let all_arrived = self.inject_faults();
        self.world.is_over.set(true);
        if !self.run_until(|run| run.clients_finished.last() == run.clients_started) {
            let clusters = self.sets.iter().flat_map(ReplicaSet::shard_names).collect();
            self.wait_for(check::trace_busy_sessions(self.world.clone(), clusters));
            return self.world.violate("live", "the clients did not finish");
        }
        if !self.run_until(|run| run.world.time.now() >= all_arrived && run.sets.iter().all(ReplicaSet::is_stable)) {
            return self.world.violate("live", "a replica set has no stable leader");
        }
        if self.world.violation().is_none() {
            self.rest();
        }
    }

    /// Starts a client with the next number. The final checks wait for it.
    fn spawn_client<F: Future + 'static>(&mut self, client: impl FnOnce(Rc<World>, u64) -> F) {
        let (work, finished) = (client(self.world.clone(), self.clients_started), self.clients_finished.clone());
        self.clients_started += 1;
        self.clients.spawn(async move {
            work.await;
            finished.next();
        });
    }

    /// Starts the initial replica sets and creates all tables.
    fn prepare(&mut self) {
        for place in 0..self.sets.len() {
            self.start(place);
        }
        self.run_until(|run| run.sets.iter().all(ReplicaSet::is_stable));
        if self.world.swarm.forms_cold {
            self.join("cold");
            self.run_until(|run| run.sets[0].core().is_some_and(|core| !core.replica_sets().is_empty()));
        }
        for joined in 1..=self.world.swarm.clusters as usize {
            self.join("hot");
            self.run_for(200 * MILLI);
            self.sync_processes();
            self.run_until(|run| run.sets.len() == 2 + joined);
        }
        let world = self.world.clone();
        let ready = self.wait_for(async move {
            if world.swarm.database != OWNER {
                let make = format!("create database {}", world.swarm.database);
                Client::connect(&world.net, COORDINATOR).await.ok()?.ask(&make).await.ok()?;
            }
            let mut client = world.session().await.ok();
            world.trace(format_args!("connected: {}", client.is_some()));
            for (workload, _) in world.swarm.workloads.iter().filter(|(_, weight)| *weight > 0) {
                workload.prepare(TxnContext { world: &world, who: 0, client: &mut client, allowed: "" }).await?;
            }
            Some(())
        });
        if ready.flatten().is_none() {
            self.world.violate("start", "could not create the tables");
        }
    }

    /// Waits for the cluster to converge and runs the final checks.
    fn rest(&mut self) {
        self.give_some_set_a_weight();
        match self.wait_for(check::all(self.world.clone())) {
            Some(Ok(())) => {}
            Some(Err(trouble)) => self.world.violate("live", format!("the final checks failed to run: {trouble}")),
            None => self.world.violate("live", "the cluster did not converge"),
        }
    }

    /// Returns the leader of a replica set.
    pub fn leader_of(&self, name: &str) -> Option<&crate::node::Node> {
        self.sets.iter().find(|set| set.name == name)?.leader()
    }

    /// Returns the number of records in the log of a replica set's leader.
    pub fn records(&self, cluster: &str) -> Option<usize> {
        Some(self.sets.iter().find(|set| set.name == cluster)?.leader()?.records())
    }

    /// Runs a client-side future to completion. Returns `None` on timeout.
    pub fn wait_for<T: 'static>(&mut self, work: impl Future<Output = T> + 'static) -> Option<T> {
        let answer = Rc::new(RefCell::new(None));
        let answered = answer.clone();
        self.clients.spawn(async move {
            let done = work.await;
            *answered.borrow_mut() = Some(done);
        });
        self.run_until(|_| answer.borrow().is_some());
        answer.take()
    }

    /// Runs the simulation until the condition holds. Returns `false` on timeout.
    fn run_until(&mut self, condition: impl Fn(&Self) -> bool) -> bool {
        let end = self.world.time.now() + CONVERGENCE_TIMEOUT;
        while !condition(self) && self.world.time.now() < end {
            self.run_for(10 * MILLI);
            self.sync_processes();
        }
        condition(self)
    }

    /// Runs the simulation for `nanos` of simulated time.
    pub fn run_for(&mut self, nanos: u64) {
        self.run_at_most(nanos, |_| false);
    }

    /// Like [`Self::run_for`], but stops at the first scheduling step at which the condition holds.
    fn run_at_most(&mut self, nanos: u64, condition: impl Fn(&Self) -> bool) {
        let end = self.world.time.now() + nanos;
        let members = self.sets.iter().flat_map(|set| &set.members).filter(|node| !node.host.is_paused.get());
        let threads: Vec<&Thread> = members.flat_map(|node| node.threads()).chain([&self.clients]).collect();
        let mut runnable = Vec::new();
        while !condition(self) {
            runnable.clear();
            runnable.extend(threads.iter().copied().filter(|thread| thread.is_runnable()));
            if !runnable.is_empty() {
                self.rng.choose(&runnable).run();
            } else if !self.world.time.pass(end) {
                return;
            }
            if PANICS.with_borrow(|panics| panics.as_ref().is_some_and(|all| !all.is_empty())) {
                std::panic::resume_unwind(Box::new(()));
            }
        }
    }

    /// Starts the members of a replica set that are down.
    fn start(&mut self, place: usize) {
        self.sets[place].start(&self.world, &self.analytics, &mut self.rng);
    }

    /// Starts processes for the replica sets that the coordinator has formed, and stops those that it has removed.
    fn sync_processes(&mut self) {
        let Some(core) = self.sets[0].core() else { return };
        let names: Vec<String> = core.replica_sets().iter().map(|set| set.name()).collect();
        for name in &names {
            if !self.sets.iter().any(|set| set.name == *name) {
                self.sets.push(ReplicaSet::new(name, &self.world));
                self.start(self.sets.len() - 1);
            }
        }
        for removed in self.sets.extract_if(2.., |set| !names.contains(&set.name)) {
            removed.remove(&self.world, &mut self.rng);
        }
    }
}
