//! Periodic wake-ups from a separate thread. A pending tokio timer would make the core read the clock several times
//! before each sleep, which costs 2 % of a short transaction.

use std::io;
use std::sync::Arc;
use std::thread::{Builder, sleep};
use std::time::Duration;

use tokio::sync::Notify;

/// A source of ticks. Its thread exits within one interval after this is dropped.
pub(crate) struct Ticker(Arc<Notify>);

impl Ticker {
    /// Starts the thread. It runs `work` before each tick.
    pub(crate) fn start(interval: Duration, work: impl Fn() + Send + 'static) -> io::Result<Self> {
        let tick = Arc::new(Notify::new());
        let receiver = Arc::downgrade(&tick);
        Builder::new().name("ticker".to_owned()).spawn(move || {
            while let Some(tick) = receiver.upgrade() {
                work();
                tick.notify_one();
                drop(tick);
                sleep(interval);
            }
        })?;
        Ok(Self(tick))
    }

    /// Waits for the next tick. Missed ticks are merged into one.
    pub(crate) async fn next(&self) {
        self.0.notified().await;
    }
}
