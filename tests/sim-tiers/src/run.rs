//! Runs one seed: schedules the clients and processes, and injects faults.

use std::cell::{Cell, RefCell};
use std::fmt;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::rc::Rc;
use std::sync::{Arc, Once};

use cairn_base::seam::sim::SimRng;
use cairn_sim::chance::Chance;
use cairn_sim::world::Violation;
use cairn_sql_analytics::{Analytics, AnalyticsConfig, ColumnCacheLimits, Threads};
use cairn_sql_session::{JoiningInstance, RemoteTier};
use tokio::runtime::Runtime;
use tokio::task::LocalSet;

use crate::check;
use crate::client::Client;
use crate::net::Net;
use crate::node::{Awake, Environment, Node, OWNER, Setting};
use crate::pipe::HoldUp;
use crate::swarm::{FaultKind, Swarm};
use crate::time::{MILLI, SECOND, Time};
use crate::txn::TxnContext;
use crate::workload;
use crate::world::{COORDINATOR, World};

/// Clients stop after this many commits.
const COMMITS_MAX: u64 = 60;
/// Clients stop after this many faults. If faults come faster than responses, more of them show nothing new.
const FAULTS_MAX: u64 = 30;
/// Clients stop after this simulated time.
const RUN_TIME_MAX: u64 = 20 * SECOND;
/// Time limit for the cluster to converge after the faults stop. Draining two replica sets one row at a time over a
/// slow network takes 150 s.
const CONVERGENCE_TIMEOUT: u64 = 600 * SECOND;
/// Maximum delay of a request.
const REQUEST_DELAY_MAX: u64 = 2 * SECOND;
/// Maximum duration of a log stall.
const STALL_MAX: u64 = 3 * SECOND;
/// Texts that select the request to delay. The empty one matches any request. The others select requests with durable
/// effects, which are too rare to be hit by chance.
const DELAYED_REQUESTS: [&str; 6] = ["", "TABLE", "PREPARE", "COMMIT", "COMMIT\0", SYNC];
/// The Sync message, which commits an autocommit statement.
const SYNC: &str = "S\0\0\0\x04";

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
    let mut run = Run::new(Swarm::draw(&mut rng.split()), rng, plan.print, analytics.clone());
    let world = run.world.clone();
    let done = catch_unwind(AssertUnwindSafe(|| run.play()));
    let panic = PANICS.take().unwrap_or_default().into_iter().next();
    let violation = match panic.or(done.err().map(|_| "panic without a message".to_owned())) {
        Some(what) => Some(Violation { check: "panic", what }),
        None => world.violation(),
    };
    let (hash, lines, last) = world.with_trace(|trace| (trace.hash(), trace.lines(), trace.last()));
    match violation {
        None => Ok(Outcome { hash, lines, commits: world.commits.get() }),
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
    environment: Rc<Environment>,
    nodes: Vec<Node>,
    /// The client tasks.
    tasks: LocalSet,
    awake: Arc<Awake>,
    setting: Setting,
    rng: SimRng,
    instances: u64,
}

impl Run {
    fn new(swarm: Swarm, mut rng: SimRng, print: bool, analytics: Arc<Analytics>) -> Self {
        let time = Time::default();
        let net = Net::new(time.clone(), swarm.messages, rng.split());
        let environment = Rc::new(Environment {
            time: time.clone(),
            net: net.clone(),
            analytics,
            writes: swarm.writes,
            skew: swarm.skew,
        });
        let tiers = vec![
            RemoteTier { clusters: vec![("cold".into(), 1)], ..RemoteTier::named("cold") },
            RemoteTier::named("hot"),
        ];
        let setting = Setting {
            tier: "default".to_owned(),
            tiers,
            weights: Vec::new(),
            rows_moved: swarm.rows_moved as usize,
            settles: swarm.settles,
            moves: swarm.moves,
        };
        let world = World::new(swarm, time, net, print);
        let nodes = vec![Node::new(COORDINATOR), Node::new("cold")];
        Self { world, environment, nodes, tasks: LocalSet::new(), awake: Awake::new(), setting, rng, instances: 0 }
    }

    fn play(&mut self) {
        self.world.trace(format_args!("{:?}", self.world.swarm));
        self.prepare();
        let clients = Rc::new(Cell::new(self.world.swarm.clients + 1));
        for who in 0..=self.world.swarm.clients {
            let (world, rng, clients) = (self.world.clone(), self.rng.split(), clients.clone());
            self.tasks.spawn_local(async move {
                workload::live(world, who, rng).await;
                clients.set(clients.get() - 1);
            });
        }
        let end = self.world.time.now() + RUN_TIME_MAX;
        let goes_on =
            |world: &World| world.commits.get() < COMMITS_MAX && world.time.now() < end && !world.is_over.get();
        for number in 0..FAULTS_MAX {
            if number > 0 && !goes_on(&self.world) {
                break;
            }
            let calm = self.world.time.now() + self.world.swarm.calm.draw(&mut self.rng);
            while self.world.time.now() < calm && goes_on(&self.world) {
                self.run_for(MILLI.min(calm - self.world.time.now()));
            }
            // The first event is always a join, so that every run rebalances rows.
            if number == 0 { self.join() } else { self.trouble() }
        }
        self.world.trace(format_args!("faults stop"));
        self.world.is_over.set(true);
        self.world.net.hold_up(None);
        let all_arrived = self.world.time.now() + REQUEST_DELAY_MAX;
        for place in 0..self.nodes.len() {
            self.start(place);
        }
        if !self.run_until(|| clients.get() == 0) {
            let clusters = self.nodes.iter().map(|node| node.name.clone()).collect();
            self.wait_for(check::trace_busy_sessions(self.world.clone(), clusters));
            return self.world.violate("live", "the clients did not finish");
        }
        if self.world.swarm.faults.iter().any(|(trouble, weight)| *trouble == FaultKind::HoldUp && *weight > 0) {
            let world = self.world.clone();
            self.run_until(|| world.time.now() >= all_arrived);
        }
        if self.world.violation().is_none() {
            self.rest();
        }
    }

    /// Starts the initial replica sets and creates all tables.
    fn prepare(&mut self) {
        for place in 0..self.nodes.len() {
            self.start(place);
        }
        for _ in 0..self.world.swarm.clusters {
            self.join();
            self.run_for(200 * MILLI);
            self.sync_processes();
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
        match self.wait_for(check::all(self.world.clone())) {
            Some(Ok(())) => {}
            Some(Err(trouble)) => self.world.violate("live", format!("the final checks failed to run: {trouble}")),
            None => self.world.violate("live", "the cluster did not converge"),
        }
    }

    /// Returns the number of records in a replica set's log.
    pub fn records(&self, cluster: &str) -> Option<usize> {
        self.nodes.iter().find(|node| node.name == cluster).map(Node::records)
    }

    /// Runs a client-side future to completion. Returns `None` on timeout.
    pub fn wait_for<T: 'static>(&mut self, work: impl Future<Output = T> + 'static) -> Option<T> {
        let answer = Rc::new(RefCell::new(None));
        let answered = answer.clone();
        self.tasks.spawn_local(async move {
            let done = work.await;
            *answered.borrow_mut() = Some(done);
        });
        self.run_until(|| answer.borrow().is_some());
        answer.take()
    }

    /// Runs the simulation until the condition holds. Returns `false` on timeout.
    fn run_until(&mut self, condition: impl Fn() -> bool) -> bool {
        let end = self.world.time.now() + CONVERGENCE_TIMEOUT;
        while !condition() && self.world.time.now() < end {
            self.run_for(10 * MILLI);
            self.sync_processes();
        }
        condition()
    }

    /// Runs the simulation for `nanos` of simulated time.
    fn run_for(&mut self, nanos: u64) {
        let end = self.world.time.now() + nanos;
        loop {
            let awake = |place: &usize| match place {
                0 => self.awake.is_on(),
                place => self.nodes[place - 1].is_awake(),
            };
            let awake: Vec<usize> = (0..=self.nodes.len()).filter(awake).collect();
            if awake.is_empty() {
                if !self.world.time.pass(end) {
                    return;
                }
                continue;
            }
            match self.rng.choose(&awake) {
                0 => self.awake.run(&self.tasks),
                place => self.nodes[place - 1].run(),
            }
            if PANICS.with_borrow(|panics| panics.as_ref().is_some_and(|all| !all.is_empty())) {
                std::panic::resume_unwind(Box::new(()));
            }
        }
    }

    fn start(&mut self, place: usize) {
        let node = &mut self.nodes[place];
        if node.core().is_some() {
            return;
        }
        self.world.trace(format_args!("{} starts", node.name));
        let tier = node.name.split('/').next().unwrap_or_default().to_owned();
        let other = Setting { tier, ..Setting::default() };
        let setting = if place == 0 { &self.setting } else { &other };
        if let Err(reason) = node.start(&self.environment, setting, &mut self.rng) {
            self.world.violate("start", format!("{} does not start: {reason}", node.name));
        }
    }

    fn die(&mut self, place: usize) {
        let node = &mut self.nodes[place];
        self.world.trace(format_args!("{} dies", node.name));
        node.die(&mut self.rng);
        let absence = self.world.swarm.absence.draw(&mut self.rng);
        self.run_for(absence);
        self.start(place);
    }

    /// Stalls a random log and usually crashes its process afterwards. Other replica sets may by then have seen writes
    /// that the crash loses.
    fn stall_one(&mut self) {
        let (place, time) = (self.rng.place(self.nodes.len()), self.rng.between(MILLI, STALL_MAX));
        self.stall(&self.nodes[place].name, time);
        if self.rng.percent(70) {
            self.run_for(time - 1);
            self.die(place);
        }
    }

    /// Stalls a replica set's log for `time` nanoseconds.
    pub fn stall(&self, cluster: &str, time: u64) {
        self.world.trace(format_args!("the log of {cluster} stalls for {} ms", time / MILLI));
        self.nodes[self.place_of(cluster)].stall_until(self.world.time.now() + time);
    }

    /// Crashes and restarts a replica set.
    pub fn restart(&mut self, cluster: &str) {
        self.die(self.place_of(cluster));
    }

    fn place_of(&self, cluster: &str) -> usize {
        self.nodes.iter().position(|node| node.name == cluster).expect("the replica set exists")
    }

    /// Injects a random fault or membership change.
    fn trouble(&mut self) {
        self.sync_processes();
        let faults = self.world.swarm.faults.clone();
        let Some(place) = self.rng.weighted(faults.iter().map(|(_, weight)| *weight)) else { return };
        match faults[place].0 {
            FaultKind::CoordinatorCrash => self.die(0),
            FaultKind::ParticipantCrash => {
                let place = self.rng.between(1, self.nodes.len() as u64 - 1) as usize;
                self.die(place);
            }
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
            FaultKind::Join => self.join(),
            FaultKind::Leave => self.leave(),
        }
    }

    /// Registers a new instance in the tier `hot`.
    fn join(&mut self) {
        let Some(core) = self.nodes[0].core().cloned() else { return };
        if core.replica_sets().len() >= 4 {
            return;
        }
        self.instances += 1;
        let (world, address) = (self.world.clone(), format!("instance {}", self.instances));
        self.nodes[0].spawn(async move {
            if let Ok(place) =
                core.place_instance("hot", 1, JoiningInstance { address: &address, failure_domain: &[] }).await
            {
                world.trace(format_args!("{address} is {}", place.set));
            }
        });
    }

    /// Expels a random instance.
    fn leave(&mut self) {
        let Some(core) = self.nodes[0].core().cloned() else { return };
        let sets = core.replica_sets();
        let names: Vec<&str> = sets.iter().flat_map(|set| &set.instances).map(|one| one.name.as_str()).collect();
        if names.len() < 2 {
            return;
        }
        let name = self.rng.choose(&names).to_owned();
        self.release(name);
    }

    /// Expels the named instance.
    pub fn release(&mut self, name: String) {
        let Some(core) = self.nodes[0].core().cloned() else { return };
        let world = self.world.clone();
        self.nodes[0].spawn(async move {
            let released = core.release_instance(&name).await;
            world.trace(format_args!("{name} is expelled: {:?}", released.map_err(|error| error.to_string())));
        });
    }

    /// Starts processes for the replica sets that the coordinator has formed, and stops those that it has removed.
    fn sync_processes(&mut self) {
        let Some(core) = self.nodes[0].core().cloned() else { return };
        let sets: Vec<String> = core.replica_sets().iter().map(|set| set.name()).collect();
        for name in &sets {
            if !self.nodes.iter().any(|node| node.name == *name) {
                self.nodes.push(Node::new(name));
                self.start(self.nodes.len() - 1);
            }
        }
        while let Some(place) = self.nodes.iter().skip(2).position(|node| !sets.contains(&node.name)) {
            let mut gone = self.nodes.remove(place + 2);
            self.world.trace(format_args!("{} ends", gone.name));
            gone.die(&mut self.rng);
        }
    }
}
