//! Runs one seed.

use std::fmt;
use std::panic::{AssertUnwindSafe, catch_unwind};

use crate::cluster::Cluster;
use crate::scheduler::Scheduler;
use crate::trim::Trim;
use crate::world::Violation;

/// Default number of steps in the safety phase.
pub const STEPS: u64 = 1_500;

/// Default number of steps in the safety phase of a cluster run.
pub const CLUSTER_STEPS: u64 = 6_000;

/// The parameters of a run.
#[derive(Clone, Debug)]
pub struct Plan {
    /// Determines every random decision.
    pub seed: u64,
    /// Steps of the safety phase.
    pub steps: u64,
    /// The disabled workloads and faults.
    pub trim: Trim,
    /// Whether to print each trace line.
    pub print: bool,
    /// Whether to simulate a replica set instead of a single node.
    pub cluster: bool,
}

impl Plan {
    /// Returns the default single-node plan for a seed.
    pub fn of(seed: u64) -> Self {
        Self { seed, steps: STEPS, trim: Trim::default(), print: false, cluster: false }
    }

    /// Returns the default cluster plan for a seed.
    pub fn of_cluster(seed: u64) -> Self {
        Self { steps: CLUSTER_STEPS, cluster: true, ..Self::of(seed) }
    }
}

/// The result of a run that passed.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Outcome {
    /// Hash of the trace.
    pub hash: u64,
    /// Lines of the trace.
    pub lines: u64,
    /// Number of commits.
    pub commits: u64,
}

/// The result of a run that failed.
#[derive(Clone, Debug)]
pub struct Failure {
    /// The plan, with `steps` set to the step that failed.
    pub plan: Plan,
    /// The failed check and its message.
    pub violation: Violation,
    /// The last lines of the trace.
    pub last: Vec<String>,
}

impl fmt::Display for Failure {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.last.iter().try_for_each(|line| writeln!(f, "{line}"))?;
        write!(f, "seed {}, step {}: {}", self.plan.seed, self.plan.steps, self.violation)
    }
}

/// Runs a plan. A panic in production code is reported as a violation of the check `panic`.
pub fn run(plan: &Plan) -> Result<Outcome, Box<Failure>> {
    let Plan { seed, steps, ref trim, print, cluster } = *plan;
    let (world, result) = if cluster {
        let mut cluster = Cluster::new(seed, trim, print);
        (cluster.world.clone(), catch_unwind(AssertUnwindSafe(|| cluster.run(steps))))
    } else {
        let mut scheduler = Scheduler::new(seed, trim, print);
        (scheduler.world.clone(), catch_unwind(AssertUnwindSafe(|| scheduler.run(steps))))
    };
    let violation = match result {
        Ok(Ok(())) => None,
        Ok(Err(violation)) => Some(violation),
        Err(panic) => Some(Violation { check: "panic", what: message(panic.as_ref()) }),
    };
    let steps = world.steps.get();
    let (hash, lines, last) = world.with_trace(|trace| (trace.hash(), trace.lines(), trace.last()));
    match violation {
        None => Ok(Outcome { hash, lines, commits: world.oracle.borrow().commits().len() as u64 }),
        Some(violation) => Err(Box::new(Failure { plan: Plan { steps, ..plan.clone() }, violation, last })),
    }
}

fn message(panic: &(dyn std::any::Any + Send)) -> String {
    let text = panic.downcast_ref::<String>().map(String::as_str).or_else(|| panic.downcast_ref::<&str>().copied());
    text.unwrap_or("panic without a message").to_owned()
}
