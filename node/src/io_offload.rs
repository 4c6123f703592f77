//! Policy for socket I/O offload. Other cores take over the socket I/O of clients while the primary core is saturated
//! and a processor is idle.
//!
//! Offload starts when the primary core is 90 % busy, and stops below 40 %. It roughly halves that core's load, so the
//! gap between the thresholds prevents oscillation.

use std::fs::read_to_string;
use std::rc::Weak;
use std::time::{Duration, Instant};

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

/// Switches offload on or off as `wanted`, or adapts it to the load if that is `None`.
pub(crate) async fn run(wanted: Option<bool>, hosts: Weak<ReaderCores>) {
    match wanted {
        Some(enabled) => hosts.upgrade().iter().for_each(|hosts| hosts.set_io_offload(enabled)),
        None => match Ticker::start(BUSY_INTERVAL, || {}) {
            Ok(ticker) => adapt(hosts, ticker).await,
            Err(error) => tracing::warn!(%error, "cannot start the load monitor; I/O offload stays off"),
        },
    }
}

/// Samples the load for as long as the reader cores exist. No event signals a change of load, so this polls.
async fn adapt(hosts: Weak<ReaderCores>, ticker: Ticker) {
    let metrics = Handle::current().metrics();
    let (mut last, mut enabled) = (Sample::take(&metrics), false);
    loop {
        let pause = if last.busy < STOP_BELOW { IDLE_INTERVAL } else { BUSY_INTERVAL };
        // Ticks arrive slightly early or late.
        while last.at.elapsed() < pause - BUSY_INTERVAL / 2 {
            ticker.next().await;
        }
        let Some(hosts) = hosts.upgrade() else { return };
        last = last.next(&metrics);
        let wanted =
            if enabled { last.busy > STOP_BELOW } else { last.busy > START_ABOVE && last.idle >= IDLE_PROCESSORS_MIN };
        if wanted != enabled {
            enabled = wanted;
            hosts.set_io_offload(enabled);
            tracing::info!(enabled, busy = last.busy, idle = last.idle, "I/O offload changed");
        }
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
}

impl Sample {
    fn take(metrics: &RuntimeMetrics) -> Self {
        let busy_time = metrics.worker_total_busy_duration(0);
        Self { at: Instant::now(), busy_time, ticks: Ticks::now(), busy: 0.0, idle: 0.0 }
    }

    fn next(&self, metrics: &RuntimeMetrics) -> Self {
        let now = Self::take(metrics);
        let busy = (now.busy_time - self.busy_time).as_secs_f64() / (now.at - self.at).as_secs_f64();
        Self { busy, idle: now.ticks.idle_since(self.ticks), ..now }
    }
}

/// The processor times in `/proc/stat`.
#[derive(Clone, Copy, Default, PartialEq, Debug)]
struct Ticks {
    idle: u64,
    all: u64,
    processors: usize,
}

impl Ticks {
    /// Returns zeros if `/proc/stat` is unreadable, so that no processor appears idle.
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
            // The fields are user, nice, system, idle, iowait, irq, softirq and steal. Later ones are included in
            // these.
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
