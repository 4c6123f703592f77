//! Lease scenario: clients are idle, the leader is partitioned from one instance, and another instance restarts.
//!
//! The partitioned instance campaigns with an up-to-date log, because there are no writes. The restarted instance may
//! have granted the leader a lease. If it voted before that lease expired, two instances could serve clients at once.

use cairn_base::seam::Clock;

use super::Cluster;
use crate::chance::Chance;

/// Duration of the scenario in ticks, which spans several elections.
const TICKS: u64 = 40;

/// A scenario in progress.
pub(super) struct Lull {
    /// The end time on the global clock.
    until: u64,
    /// The instance to restart, and when.
    returns: Option<(usize, u64)>,
}

/// Starts the scenario if a leader and two other instances are running.
pub(super) fn begin(run: &mut Cluster) {
    let Some(leader) = run.serving else { return };
    let mut others: Vec<usize> =
        (0..run.instances.len()).filter(|at| *at != leader && run.instances[*at].life.is_some()).collect();
    if others.len() < 2 {
        return;
    }
    let stranger = others.swap_remove(run.rng.place(others.len()));
    let returns = others[run.rng.place(others.len())];
    run.net.mend();
    run.net.part(run.instances[leader].id, run.instances[stranger].id);
    let now = run.world.clock.monotonic_nanos();
    let at = now + run.rng.between(TICKS / 4, TICKS) * run.tick_nanos;
    run.lull = Some(Lull { until: now + TICKS * run.tick_nanos, returns: Some((returns, at)) });
}

/// Performs the restart, or ends the scenario, when due.
pub(super) fn go_on(run: &mut Cluster) {
    let now = run.world.clock.monotonic_nanos();
    let Some(lull) = &mut run.lull else { return };
    let over = lull.until <= now;
    let returns = lull.returns.take_if(|(_, at)| *at <= now);
    if over {
        run.lull = None;
    }
    if let Some((at, _)) = returns.filter(|(at, _)| run.instances[*at].life.is_some()) {
        let machine = run.rng.percent(50);
        run.stop(at, machine);
        run.start(at);
    }
}
