//! Campaigns: parallel runs of many seeds.

use std::collections::BTreeMap;
use std::ops::Range;
use std::sync::Mutex;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering::Relaxed};

use crate::run::{Failure, Outcome, Plan, Run, analytics, run, run_script};
use crate::swarm::Swarm;

/// Stack size of a worker thread. Expressions and plans are traversed recursively.
const STACK_BYTES: usize = 64 << 20;

/// The result of a campaign.
#[derive(Debug, Default)]
pub struct Report {
    /// Number of seeds run.
    pub seeds: u64,
    /// Total number of commits.
    pub commits: u64,
    /// Number of seeds that passed and in which an election interrupted a commit.
    pub seeds_with_election: u64,
    /// Number of seeds that passed and had a hand-over.
    pub seeds_with_handover: u64,
    /// Total number of local transactions.
    pub local_transactions: u64,
    /// Total number of audits on followers.
    pub follower_reads: u64,
    /// Failures, by seed.
    pub failures: BTreeMap<u64, Box<Failure>>,
}

/// Runs the seeds and calls `progress`, from any thread, with the number completed. Stops at the first failure unless
/// `go_on` is set.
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
                Ok(outcome) => {
                    report.commits += outcome.commits;
                    report.seeds_with_election += u64::from(outcome.elections_during_commits > 0);
                    report.seeds_with_handover += u64::from(outcome.handovers > 0);
                    report.local_transactions += outcome.local_transactions;
                    report.follower_reads += outcome.follower_reads;
                }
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
            thread.spawn_scoped(scope, work).expect("a thread can be spawned");
        }
    });
    report.into_inner().expect("no thread panics while it counts")
}

/// Runs one seed on a thread of its own.
pub fn alone(plan: Plan) -> Result<Outcome, Box<Failure>> {
    on_large_stack(move || run(plan, &analytics()))
}

/// Starts the initial replica sets of a configuration and runs `script` against them. Used to count costs and to
/// reproduce races that random runs rarely hit.
pub fn scripted<T: Send + 'static>(swarm: Swarm, script: impl FnOnce(&mut Run) -> T + Send + 'static) -> T {
    on_large_stack(move || run_script(swarm, script))
}

fn on_large_stack<T: Send + 'static>(work: impl FnOnce() -> T + Send + 'static) -> T {
    let thread = std::thread::Builder::new().stack_size(STACK_BYTES).spawn(work).expect("a thread can be spawned");
    thread.join().unwrap_or_else(|panic| std::panic::resume_unwind(panic))
}
