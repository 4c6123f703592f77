//! The timer on which a log driver sleeps while a commit group waits for more commits.

use std::io;
use std::time::Duration;

use cairn_wal::device::TimerFd;
use tokio::io::Interest;
use tokio::io::unix::AsyncFd;

/// A timer with microsecond precision. Times are monotonic nanoseconds.
pub(crate) struct CommitTimer {
    timer: AsyncFd<TimerFd>,
    /// The deadline of the running timer. All commits of a group share it, and so one system call.
    deadline: Option<u64>,
}

impl CommitTimer {
    #[expect(deprecated, reason = "the timer owns its descriptor; the replacement is unsafe")]
    pub(crate) fn new() -> io::Result<Self> {
        Ok(Self { timer: AsyncFd::with_interest(TimerFd::new()?, Interest::READABLE)?, deadline: None })
    }

    /// Sleeps until `deadline` at the latest. It may return early if the previous sleep was cancelled.
    pub(crate) async fn sleep_until(&mut self, deadline: u64, now: u64) -> io::Result<()> {
        if self.deadline.replace(deadline) != Some(deadline) {
            self.timer.get_ref().start(Duration::from_nanos(deadline.saturating_sub(now)))?;
        }
        self.timer.readable().await?.clear_ready();
        self.deadline = None;
        Ok(())
    }
}
