//! The queue between the cores and the writer. Its size counts an event until the writer has written it.

use std::io;
use std::path::Path;
use std::sync::{Arc, Condvar, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use cairn_sql_types::{SqlError, SqlState};
use tokio::sync::Notify;

use crate::event::{Event, EventKind};
use crate::writer::Writer;

/// Above this size of the queue, audited statements wait.
const SOFT_LIMIT_BYTES: usize = 4 << 20;
/// Above this size, all recorded statements fail, and the events that cannot be refused are dropped.
const HARD_LIMIT_BYTES: usize = 64 << 20;
/// Above the soft limit, the text of a statement that was not admitted is cut to this length.
const TRUNCATED_BYTES: usize = 1 << 10;
/// How long a shutdown waits for the writer.
const CLOSE_TIMEOUT: Duration = Duration::from_secs(10);
/// A failed statement's text must not fill the queue by itself, because any client can send one.
const UNADMITTED_BYTES_MAX: usize = 1 << 20;

/// A handle of an instance's audit log. No method blocks, except [`Self::open`] and [`Self::close`].
#[derive(Clone, Debug)]
pub struct AuditLog(Arc<Queue>);

#[derive(Debug, Default)]
pub(crate) struct Queue {
    state: Mutex<State>,
    /// Wakes the writer, and the thread that waits for its end.
    pub(crate) changed: Condvar,
    /// Wakes the statements that wait for room.
    pub(crate) written: Notify,
}

#[derive(Debug, Default)]
pub(crate) struct State {
    pub(crate) events: Vec<Event>,
    /// The size of `events` and of the writer's current batch.
    pub(crate) bytes: usize,
    /// The number of dropped events that are not reported yet.
    pub(crate) dropped: u64,
    /// The error of the last write, if it failed.
    pub(crate) failure: Option<SqlError>,
    pub(crate) must_reopen: bool,
    pub(crate) is_closing: bool,
    pub(crate) is_closed: bool,
}

impl Queue {
    pub(crate) fn state(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn push(&self, mut state: MutexGuard<'_, State>, event: Event) {
        state.bytes += event.bytes();
        state.events.push(event);
        if state.events.len() == 1 {
            self.changed.notify_all();
        }
    }
}

impl AuditLog {
    /// Opens the file for appending, and starts the writer.
    pub fn open(path: &Path) -> io::Result<Self> {
        let queue = Arc::<Queue>::default();
        Writer::start(path, queue.clone())?;
        Ok(Self(queue))
    }

    /// Admits a statement of an audited role. Waits while the writer is behind, and fails while its writes fail.
    pub async fn wait_for_room(&self) -> Result<(), SqlError> {
        loop {
            let written = self.0.written.notified();
            if self.has_room()? {
                return Ok(());
            }
            written.await;
        }
    }

    /// Returns whether [`Self::wait_for_room`] would succeed at once, or the error with which it would fail.
    pub fn has_room(&self) -> Result<bool, SqlError> {
        let state = self.0.state();
        state.failure.clone().map_or(Ok(state.bytes < SOFT_LIMIT_BYTES), Err)
    }

    /// Admits a recorded statement of a role that is not audited, such as DDL. Fails only at the hard limit.
    pub fn check_capacity(&self) -> Result<(), SqlError> {
        let state = self.0.state();
        if state.bytes < HARD_LIMIT_BYTES {
            return Ok(());
        }
        Err(state.failure.clone().unwrap_or_else(|| SqlError::new(SqlState::of(b"53000"), "audit log queue is full")))
    }

    /// Records an event of an admitted statement.
    pub fn record_admitted(&self, event: Event) {
        self.0.push(self.0.state(), event);
    }

    /// Records an event that was not admitted.
    pub fn record(&self, mut event: Event) {
        let mut state = self.0.state();
        if state.bytes >= HARD_LIMIT_BYTES {
            state.dropped += 1;
            return;
        }
        event.truncate(if state.bytes < SOFT_LIMIT_BYTES { UNADMITTED_BYTES_MAX } else { TRUNCATED_BYTES });
        self.0.push(state, event);
    }

    /// Makes the writer open its path again, after the file was renamed.
    pub fn reopen(&self) {
        self.0.state().must_reopen = true;
        self.0.changed.notify_all();
    }

    /// Records the `stop` event, and waits until the writer has written and synced the queue, or has failed to.
    pub fn close(&self, detail: &str) {
        self.record_admitted(Event::new(EventKind::Stop, None).with_detail(detail));
        let mut state = self.0.state();
        state.is_closing = true;
        self.0.changed.notify_all();
        let waited = self.0.changed.wait_timeout_while(state, CLOSE_TIMEOUT, |state| !state.is_closed);
        if waited.unwrap_or_else(PoisonError::into_inner).0.bytes > 0 {
            tracing::error!("the last events could not be written to the audit log");
        }
    }
}
