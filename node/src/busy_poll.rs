//! Busy polling: after a response, the core polls for the next message for a short time before it sleeps.
//!
//! Waking a thread from `epoll_wait`, and its processor with it, takes longer on a virtual machine than a short
//! statement. Thread-per-core databases avoid this in the same way (Seastar's `idle-poll-time-us`). Each poll is one
//! non-blocking `epoll_wait`, so all other tasks keep running.
//!
//! The core does not poll while analytical queries run. They keep the processors awake and can use the time.

use std::rc::Rc;
use std::sync::Arc;
use std::time::{Duration, Instant};

use cairn_sql_analytics::Analytics;
use cairn_sql_wire::ResponseSignal;

/// An analytical query that has read no row for this long is suspended, like a cursor, or almost finished.
const IDLE_QUERY: Duration = Duration::from_millis(100);

/// Returns how long to poll. That is zero with one processor, where polling would keep the client from running.
pub(crate) fn duration(configured: Duration) -> Duration {
    let processors = std::thread::available_parallelism().map_or(1, usize::from);
    if processors > 1 { configured } else { Duration::ZERO }
}

/// Keeps the core awake for `duration` after each response. Never returns.
pub(crate) async fn run(attention: Rc<ResponseSignal>, analytics: Arc<Analytics>, duration: Duration) {
    let (mut rows, mut idle_from) = (0, Instant::now());
    loop {
        attention.answered().await;
        let mut end = Instant::now();
        let read = analytics.running().iter().map(|query| query.rows().0).sum();
        if std::mem::replace(&mut rows, read) < read {
            idle_from = end + IDLE_QUERY;
        }
        if end < idle_from {
            attention.take();
            continue;
        }
        loop {
            if attention.take() {
                end = Instant::now() + duration;
            } else if Instant::now() >= end {
                break;
            }
            tokio::task::yield_now().await;
        }
    }
}
