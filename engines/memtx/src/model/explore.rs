//! Running a scenario under loom.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::time::{Duration, Instant};

use crate::sync::release_kept;

/// Maximum number of preemptions per execution. Bugs that need more than two are rare (Musuvathi and Qadeer, PLDI
/// 2007).
const PREEMPTIONS: usize = 2;
/// Maximum number of steps per execution, far above what any scenario needs.
const BRANCHES_MAX: usize = 100_000;

/// Runs `scene` in every interleaving. It marks its concurrent part with [`loom::explore`] and
/// [`loom::stop_exploring`].
///
/// `CAIRN_PREEMPTIONS=n` changes the preemption bound. `CAIRN_MODEL_SECONDS=n` limits the time per scenario, and the
/// output reports a cutoff.
pub(super) fn explore(name: &str, scene: impl Fn() + Send + Sync + 'static) {
    let mut builder = loom::model::Builder::new();
    builder.max_branches = BRANCHES_MAX;
    builder.preemption_bound = Some(number("CAIRN_PREEMPTIONS").map_or(PREEMPTIONS, |n| n as usize));
    builder.max_duration = number("CAIRN_MODEL_SECONDS").map(Duration::from_secs);
    builder.checkpoint_interval = 100;
    builder.expect_explicit_explore = true;
    let (limit, start) = (builder.max_duration, Instant::now());
    let executions = Arc::new(AtomicU64::new(0));
    let count = executions.clone();
    builder.check(move || {
        release_kept();
        count.fetch_add(1, Relaxed);
        scene();
    });
    release_kept();
    let took = start.elapsed();
    let cut = if limit.is_some_and(|limit| took >= limit) { ", cut off" } else { "" };
    println!("{name}: {} executions in {:.1} s{cut}", executions.load(Relaxed), took.as_secs_f64());
}

fn number(name: &str) -> Option<u64> {
    std::env::var(name).ok().map(|text| text.parse().unwrap_or_else(|_| panic!("{name} is not a number")))
}
