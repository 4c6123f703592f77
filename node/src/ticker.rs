//! Periodic wake-ups from a separate thread. A pending tokio timer would make the core read the clock several times
//! before each sleep, which costs 2 % of a short transaction.

use std::io;
use std::sync::Arc;
use std::sync::mpsc::{self, RecvTimeoutError};
use std::thread::Builder;
use std::time::Duration;

use cairn_sql_analytics::start_detached;
use tokio::sync::Notify;

/// A source of ticks. Its thread exits when this is dropped.
pub(crate) struct Ticker {
    tick: Arc<Notify>,
    _stop: mpsc::Sender<()>,
}

impl Ticker {
    /// Starts the thread. It runs `work` before each tick.
    pub(crate) fn start(interval: Duration, work: impl Fn() + Send + 'static) -> io::Result<Self> {
        let (tick, (stop, stopped)) = (Arc::new(Notify::new()), mpsc::channel());
        let ticker = Self { tick: tick.clone(), _stop: stop };
        start_detached(Builder::new().name("ticker".to_owned()), move || {
            loop {
                work();
                tick.notify_one();
                if stopped.recv_timeout(interval) != Err(RecvTimeoutError::Timeout) {
                    return;
                }
            }
        })?;
        Ok(ticker)
    }

    /// Waits for the next tick. Missed ticks are merged into one.
    pub(crate) async fn next(&self) {
        self.tick.notified().await;
    }
}
