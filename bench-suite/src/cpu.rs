//! Per-thread CPU time, which is less sensitive to machine load than wall time.

use std::time::Instant;

/// A CPU time stopwatch for the calling thread.
#[derive(Debug)]
pub struct ThreadClock {
    wall: Instant,
    cpu: Option<u64>,
}

impl ThreadClock {
    /// Starts the stopwatch.
    pub fn start() -> Self {
        Self { wall: Instant::now(), cpu: spent() }
    }

    /// Returns the nanoseconds of CPU time since the start. Memory stalls count; time in the run queue does not. Falls
    /// back to wall time if the kernel has no `schedstat`.
    pub fn nanos(&self) -> f64 {
        match (self.cpu, spent()) {
            (Some(before), Some(now)) => (now - before) as f64,
            _ => self.wall.elapsed().as_nanos() as f64,
        }
    }
}

/// Returns the calling thread's total CPU time in nanoseconds.
fn spent() -> Option<u64> {
    // The kernel updates the counter only on a context switch or a timer tick (every 4 ms), so force a switch.
    std::thread::yield_now();
    let text = std::fs::read_to_string("/proc/thread-self/schedstat").ok()?;
    text.split_whitespace().next()?.parse().ok()
}
