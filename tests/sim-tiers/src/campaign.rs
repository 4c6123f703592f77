//! Many seeds on several threads.

use std::collections::BTreeMap;
use std::ops::Range;
use std::sync::Mutex;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering::Relaxed};

use crate::run::{Failure, Outcome, Plan, Run, analytics, run, run_script};
use crate::swarm::Swarm;

/// Stack of a thread: expressions and plans are walked recursively.
const STACK_BYTES: usize = 64 << 20;

/// What came of it.
#[derive(Debug, Default)]
pub struct Report {
    /// Seeds that ran.
    pub seeds: u64,
    /// Commits in all of them.
    pub commits: u64,
    /// Failures, by seed.
    pub failures: BTreeMap<u64, Box<Failure>>,
}

/// Runs seeds; `progress` is called with the number of seeds done, from any thread. `go_on`: also after a failure.
pub fn campaign(seeds: Range<u64>, threads: usize, go_on: bool, progress: &(dyn Fn(u64) + Sync)) -> Report {
    let next = AtomicU64::new(seeds.start);
    let stop = AtomicBool::new(false);
    let report = Mutex::new(Report::default());
    let work = || {
        let analytics = analytics();
        while !stop.load(Relaxed) {
            let seed = next.fetch_add(1, Relaxed);
            if seed >= seeds.end {
                return;
            }
            let outcome = run(Plan { seed, print: false }, &analytics);
            let mut report = report.lock().expect("no thread panics while it counts");
            report.seeds += 1;
            match outcome {
                Ok(outcome) => report.commits += outcome.commits,
                Err(failure) => {
                    report.failures.insert(seed, failure);
                    stop.fetch_or(!go_on, Relaxed);
                }
            }
            progress(report.seeds);
        }
    };
    std::thread::scope(|scope| {
        for _ in 0..threads {
            let thread = std::thread::Builder::new().stack_size(STACK_BYTES);
            thread.spawn_scoped(scope, work).expect("the system gives threads");
        }
    });
    report.into_inner().expect("no thread panics while it counts")
}

/// Runs one seed on a thread of its own.
pub fn alone(plan: Plan) -> Result<Outcome, Box<Failure>> {
    on_large_stack(move || run(plan, &analytics()))
}

/// Starts the first clusters of a swarm, and lets a script do the rest: for counting what something costs, and for
/// races that chance seldom finds.
pub fn scripted<T: Send + 'static>(swarm: Swarm, script: impl FnOnce(&mut Run) -> T + Send + 'static) -> T {
    on_large_stack(move || run_script(swarm, script))
}

fn on_large_stack<T: Send + 'static>(work: impl FnOnce() -> T + Send + 'static) -> T {
    let thread = std::thread::Builder::new().stack_size(STACK_BYTES).spawn(work).expect("the system gives a thread");
    thread.join().unwrap_or_else(|panic| std::panic::resume_unwind(panic))
}
