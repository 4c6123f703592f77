//! Decides when worker cores take writes and socket I/O from the primary core. Both cost messages between threads, so they
//! start only when that core is 90 % busy and a processor is idle.
//!
//! I/O offload stops when the primary core is less than 40 % busy, and parallel writes stop when all threads together are.
//! Each roughly doubles that load at most, so the gap between the thresholds prevents oscillation.

use std::fs::read_to_string;
use std::rc::Weak;
use std::sync::Arc;
use std::time::{Duration, Instant};

use cairn_sql_session::{CatalogSnapshot, worker};
use cairn_sql_wire::ReaderCores;
use tokio::runtime::{Handle, RuntimeMetrics};

use crate::ticker::Ticker;

/// Sampling intervals under load and when idle.
const BUSY_INTERVAL: Duration = Duration::from_millis(100);
const IDLE_INTERVAL: Duration = Duration::from_secs(1);
/// Thresholds for the fraction of time that the primary core is busy.
const START_ABOVE: f64 = 0.9;
const STOP_BELOW: f64 = 0.4;
/// Offload helps only if at least this many processors are idle.
const IDLE_PROCESSORS_MIN: f64 = 0.75;

/// Samples the load for as long as the workers exist. No event signals a change of load, so this polls. `io_offload` is
/// `None` unless the configuration has switched that on or off.
pub(crate) async fn run(io_offload: Option<bool>, hosts: Weak<ReaderCores>, published: Arc<CatalogSnapshot>) {
    hosts.upgrade().iter().for_each(|hosts| hosts.set_io_offload(io_offload == Some(true)));
    let ticker = match Ticker::start(BUSY_INTERVAL, || {}) {
        Ok(ticker) => ticker,
        Err(error) => return tracing::warn!(%error, "cannot start the load monitor; one core executes all writes"),
    };
    let metrics = Handle::current().metrics();
    let (mut last, mut offloads) = (Sample::take(&metrics), Offloads::default());
    loop {
        let pause = if last.busy < STOP_BELOW { IDLE_INTERVAL } else { BUSY_INTERVAL };
        // Ticks arrive slightly early or late.
        while last.at.elapsed() < pause - BUSY_INTERVAL / 2 {
            ticker.next().await;
        }
        let Some(hosts) = hosts.upgrade() else { return };
        last = last.next(&metrics);
        let wanted = offloads.after(last.busy, last.process, last.idle);
        if wanted != std::mem::replace(&mut offloads, wanted) {
            hosts.set_io_offload(io_offload.unwrap_or(wanted.io));
            worker::set_busy(&published, wanted.writes);
            tracing::info!(wanted.io, wanted.writes, busy = last.busy, idle = last.idle, "offload changed");
        }
    }
}

/// The work that the primary core gives away.
#[derive(Clone, Copy, Default, PartialEq, Eq, Debug)]
struct Offloads {
    io: bool,
    writes: bool,
}

impl Offloads {
    /// The arguments are the processors that the primary core uses, that the process uses, and that are idle.
    fn after(self, primary: f64, process: f64, idle: f64) -> Self {
        let starts = primary > START_ABOVE && idle >= IDLE_PROCESSORS_MIN;
        Self { io: starts || self.io && primary > STOP_BELOW, writes: starts || self.writes && process > STOP_BELOW }
    }
}

/// One measurement of the load.
struct Sample {
    at: Instant,
    busy_time: Duration,
    ticks: Ticks,
    /// The fraction of time that this core was busy since the previous sample.
    busy: f64,
    /// The average number of idle processors since the previous sample.
    idle: f64,
    /// The same for the processors that this process has used.
    process: f64,
}

impl Sample {
    fn take(metrics: &RuntimeMetrics) -> Self {
        let busy_time = metrics.worker_total_busy_duration(0);
        Self { at: Instant::now(), busy_time, ticks: Ticks::now(), busy: 0.0, idle: 0.0, process: 0.0 }
    }

    fn next(&self, metrics: &RuntimeMetrics) -> Self {
        let now = Self::take(metrics);
        let busy = (now.busy_time - self.busy_time).as_secs_f64() / (now.at - self.at).as_secs_f64();
        Self { busy, idle: now.ticks.idle_since(self.ticks), process: now.ticks.own_since(self.ticks), ..now }
    }
}

/// The processor times in `/proc/stat`.
#[derive(Clone, Copy, Default, PartialEq, Debug)]
struct Ticks {
    idle: u64,
    all: u64,
    /// The time of this process, from `/proc/self/stat`.
    own: u64,
    processors: usize,
}

impl Ticks {
    /// Returns zeros if `/proc/stat` is unreadable, so that no processor appears idle.
    fn now() -> Self {
        let ticks = read_to_string("/proc/stat").map(|text| Self::read(&text)).unwrap_or_default();
        let own = read_to_string("/proc/self/stat").unwrap_or_default();
        // The user and system times are the 12th and 13th fields after the program's name, which may contain anything.
        let times = own.rsplit(')').next().unwrap_or_default().split_whitespace().skip(11).take(2);
        Self { own: times.filter_map(|time| time.parse::<u64>().ok()).sum(), ..ticks }
    }

    fn read(text: &str) -> Self {
        let mut ticks = Self::default();
        for line in text.lines().take_while(|line| line.starts_with("cpu")) {
            let mut words = line.split_whitespace();
            if words.next() != Some("cpu") {
                ticks.processors += 1;
                continue;
            }
            let numbers: Vec<u64> = words.filter_map(|word| word.parse().ok()).collect();
            // The fields are user, nice, system, idle, iowait, irq, softirq and steal. Later ones are included in
            // these.
            ticks.all = numbers.iter().take(8).sum();
            ticks.idle = numbers.iter().skip(3).take(2).sum();
        }
        ticks
    }

    fn idle_since(self, before: Self) -> f64 {
        self.processors_for(self.idle.saturating_sub(before.idle), before)
    }

    fn own_since(self, before: Self) -> f64 {
        self.processors_for(self.own.saturating_sub(before.own), before)
    }

    fn processors_for(self, ticks: u64, before: Self) -> f64 {
        ticks as f64 / self.all.saturating_sub(before.all).max(1) as f64 * self.processors as f64
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn writes_stay_parallel_while_the_workers_relieve_the_primary_core() {
        let (none, both) = (Offloads::default(), Offloads { io: true, writes: true });
        assert_eq!(none.after(0.95, 1.1, 0.2), none, "the clients use the other processors");
        assert_eq!(none.after(0.95, 1.1, 6.0), both);
        let relieved = both.after(0.2, 3.0, 4.0);
        assert_eq!(relieved, Offloads { io: false, writes: true });
        assert_eq!(relieved.after(0.05, 0.3, 7.0), none);
    }

    #[test]
    fn idle_processors_are_counted() {
        let before = Ticks::read("cpu  10 0 10 100 0 0 0 0 0 0\ncpu0 1\ncpu1 1\ncpu2 1\ncpu3 1\nintr 1 cpu\n");
        assert_eq!(before, Ticks { idle: 100, all: 120, own: 0, processors: 4 });
        let after = Ticks::read("cpu  40 0 30 130 20 0 0 0 9 9\ncpu0 1\ncpu1 1\ncpu2 1\ncpu3 1\n");
        assert_eq!(after.idle_since(before), 2.0);
        assert_eq!(Ticks::read("").idle_since(Ticks::default()), 0.0);
        assert!(Ticks::now().processors > 0);
    }
}
