//! Looking for the next message before going to sleep.
//!
//! A thread that sleeps in `epoll_wait` has to be woken by whoever sends to it, and its processor with it: on a virtual
//! machine that takes longer than a short statement. So when a client has its answer the core looks for new messages for a
//! while, as databases with a thread per core do (Seastar's `idle-poll-time-us`), and only then sleeps. Everything else goes
//! on meanwhile: a look is one `epoll_wait` without a wait.
//!
//! ```text
//!   answer --> look, look, look ... message --> answer --> look ... nothing for the whole time --> sleep
//! ```
//! Beside large queries it sleeps at once: they keep the processors awake, and have a use for the time.

use std::rc::Rc;
use std::sync::Arc;
use std::time::{Duration, Instant};

use cairn_sql_analytics::Analytics;
use cairn_sql_wire::Attention;

/// A query that has read no row for so long waits, as a cursor's does, or is near its end.
const STILL: Duration = Duration::from_millis(100);

/// How long to look, on this machine: with one processor the client could not go on meanwhile.
pub(crate) fn patience(configured: Duration) -> Duration {
    let processors = std::thread::available_parallelism().map_or(1, usize::from);
    if processors > 1 { configured } else { Duration::ZERO }
}

/// Keeps the core awake for `patience` after each answer, for ever.
pub(crate) async fn run(attention: Rc<Attention>, analytics: Arc<Analytics>, patience: Duration) {
    let (mut rows, mut still_from) = (0, Instant::now());
    loop {
        attention.answered().await;
        let mut end = Instant::now();
        let read = analytics.running().iter().map(|query| query.rows().0).sum();
        if std::mem::replace(&mut rows, read) < read {
            still_from = end + STILL;
        }
        if end < still_from {
            attention.take();
            continue;
        }
        loop {
            if attention.take() {
                end = Instant::now() + patience;
            } else if Instant::now() >= end {
                break;
            }
            tokio::task::yield_now().await;
        }
    }
}
