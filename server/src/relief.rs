//! When other cores carry the bytes of clients' connections: while the one that runs their statements has no time left, and a processor has.
//!
//! ```text
//!   busy 90 %, and a processor idle --> they do --> busy less than 40 % --> they do not
//! ```
//! What they carry makes this core half as busy, so it stays at that.

use std::fs::read_to_string;
use std::rc::Weak;
use std::time::{Duration, Instant};

use cairn_sql_wire::Hosts;
use tokio::runtime::{Handle, RuntimeMetrics};

use crate::beat::Beat;

/// Between two looks while there is much to do, and otherwise.
const SOON: Duration = Duration::from_millis(100);
const LATER: Duration = Duration::from_secs(1);
/// Shares of its time that the core has something to do.
const TIRED: f64 = 0.9;
const RESTED: f64 = 0.4;
/// Idle processors without which nothing is gained.
const SPARE: f64 = 0.75;

/// Lets `hosts` carry connections always, or never; or, if nothing is `wanted`, when it helps.
pub(crate) async fn run(wanted: Option<bool>, hosts: Weak<Hosts>) {
    match wanted {
        Some(carry) => hosts.upgrade().iter().for_each(|hosts| hosts.set_carry(carry)),
        None => match Beat::start(SOON, || {}) {
            Ok(beat) => look(hosts, beat).await,
            Err(error) => tracing::warn!(%error, "no thread to watch the core: it keeps its sockets"),
        },
    }
}

/// Looks as long as there are hosts: a share of time is measured over some time, and nobody tells when it changes.
async fn look(hosts: Weak<Hosts>, beat: Beat) {
    let metrics = Handle::current().metrics();
    let (mut last, mut carries) = (Reading::take(&metrics), false);
    loop {
        let pause = if last.busy < RESTED { LATER } else { SOON };
        // Beats are a little early or late.
        while last.at.elapsed() < pause - SOON / 2 {
            beat.next().await;
        }
        let Some(hosts) = hosts.upgrade() else { return };
        last = last.next(&metrics);
        let wanted = if carries { last.busy > RESTED } else { last.busy > TIRED && last.idle >= SPARE };
        if wanted != carries {
            carries = wanted;
            hosts.set_carry(carries);
            tracing::info!(carries, busy = last.busy, idle = last.idle, "sockets on other cores");
        }
    }
}

/// What a look has found.
struct Reading {
    at: Instant,
    worked: Duration,
    ticks: Ticks,
    /// The share of its time that this core was busy since the last one.
    busy: f64,
    /// How many processors had nothing to do since then.
    idle: f64,
}

impl Reading {
    fn take(metrics: &RuntimeMetrics) -> Self {
        let worked = metrics.worker_total_busy_duration(0);
        Self { at: Instant::now(), worked, ticks: Ticks::now(), busy: 0.0, idle: 0.0 }
    }

    fn next(&self, metrics: &RuntimeMetrics) -> Self {
        let now = Self::take(metrics);
        let busy = (now.worked - self.worked).as_secs_f64() / (now.at - self.at).as_secs_f64();
        Self { busy, idle: now.ticks.idle_since(self.ticks), ..now }
    }
}

/// Time of the machine's processors, as the system counts it.
#[derive(Clone, Copy, Default, PartialEq, Debug)]
struct Ticks {
    idle: u64,
    all: u64,
    processors: usize,
}

impl Ticks {
    /// Nothing where the system does not tell: then no processor seems idle.
    fn now() -> Self {
        read_to_string("/proc/stat").map(|text| Self::read(&text)).unwrap_or_default()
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
            // What guests take is part of what comes first: user, nice, system, idle, iowait, irq, softirq, steal.
            ticks.all = numbers.iter().take(8).sum();
            ticks.idle = numbers.iter().skip(3).take(2).sum();
        }
        ticks
    }

    fn idle_since(self, before: Self) -> f64 {
        let all = self.all.saturating_sub(before.all).max(1);
        self.idle.saturating_sub(before.idle) as f64 / all as f64 * self.processors as f64
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn idle_processors_are_counted() {
        let before = Ticks::read("cpu  10 0 10 100 0 0 0 0 0 0\ncpu0 1\ncpu1 1\ncpu2 1\ncpu3 1\nintr 1 cpu\n");
        assert_eq!(before, Ticks { idle: 100, all: 120, processors: 4 });
        let after = Ticks::read("cpu  40 0 30 130 20 0 0 0 9 9\ncpu0 1\ncpu1 1\ncpu2 1\ncpu3 1\n");
        assert_eq!(after.idle_since(before), 2.0);
        assert_eq!(Ticks::read("").idle_since(Ticks::default()), 0.0);
        assert!(Ticks::now().processors > 0);
    }
}
