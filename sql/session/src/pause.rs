//! Sleeps and timeouts. They use the core's clock, so that a simulation can stop or advance time.

use std::future::Future;
use std::time::{Duration, Instant};

use crate::core::{Core, LocalFuture};

/// The error of a wait that timed out.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) struct TooLong;

impl Core {
    /// Returns the current instant on the core's clock.
    pub(crate) fn moment(&self) -> Instant {
        let (began, nanos) = self.began;
        began + Duration::from_nanos(self.clock.monotonic_nanos().saturating_sub(nanos))
    }

    /// Sleeps for `time`.
    pub(crate) fn pause(&self, time: Duration) -> LocalFuture<()> {
        self.services.pause(time)
    }

    /// Awaits `work` with a timeout.
    pub(crate) async fn within<T>(&self, time: Duration, work: impl Future<Output = T>) -> Result<T, TooLong> {
        tokio::select! {
            biased;
            done = work => Ok(done),
            // The timer is created lazily, so work that is ready at once needs none.
            () = async { self.pause(time).await } => Err(TooLong),
        }
    }
}
