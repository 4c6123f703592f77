//! Sleeps and timeouts. They use the core's clock, so that a simulation can stop or advance time.

use std::future::Future;
use std::time::{Duration, Instant};

use crate::core::{Core, LocalFuture};

/// The error of a wait that timed out.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Elapsed;

impl Core {
    /// Returns the current instant on the core's clock.
    pub fn instant(&self) -> Instant {
        let (began, nanos) = self.clock_origin;
        began + Duration::from_nanos(self.clock.monotonic_nanos().saturating_sub(nanos))
    }

    /// Sleeps for `time`.
    pub fn sleep(&self, time: Duration) -> LocalFuture<()> {
        self.services.pause(time)
    }

    /// Awaits `work` with a timeout.
    pub async fn timeout<T>(&self, time: Duration, work: impl Future<Output = T>) -> Result<T, Elapsed> {
        tokio::select! {
            biased;
            done = work => Ok(done),
            // The timer is created lazily, so work that is ready at once needs none.
            () = async { self.sleep(time).await } => Err(Elapsed),
        }
    }
}
