//! Stopping a running statement from outside.

use std::future::poll_fn;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, OnceLock};
use std::task::Poll;

use cairn_sql_types::{SqlError, SqlState};
use futures::task::AtomicWaker;

/// Why the server terminates a session.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Termination {
    /// A shutdown, `pg_terminate_backend` or `DROP DATABASE`.
    Administrator,
    /// Another instance becomes the leader of the replica set.
    LeaderChange,
    /// The instance that forwards the client's connection has stopped responding.
    ForwarderLost,
}

impl Termination {
    /// The FATAL error that the client receives. Its SQLSTATE is always 57P01, on which pools reconnect.
    pub fn error(self) -> SqlError {
        let terminating = |why: &str| SqlError::new(SqlState::ADMIN_SHUTDOWN, format!("terminating connection {why}"));
        let mut error = match self {
            Self::Administrator => terminating("due to administrator command"),
            Self::LeaderChange => terminating("due to a leader change").hint("Reconnect to any running instance."),
            Self::ForwarderLost => terminating("because the instance that forwarded it stopped responding")
                .hint("Reconnect to any running instance."),
        };
        error.fields_mut().fatal = true;
        error
    }
}

/// Raised by a cancel request, lowered when a statement begins.
#[derive(Clone, Debug, Default)]
pub struct CancelFlag(Arc<Inner>);

#[derive(Debug, Default)]
struct Inner {
    raised: AtomicBool,
    ended: OnceLock<Termination>,
    /// Only the session's own task waits.
    waiting: AtomicWaker,
}

impl CancelFlag {
    /// Asks the running statement to stop. Any thread.
    pub fn raise(&self) {
        self.0.raised.store(true, Ordering::Release);
        self.0.waiting.wake();
    }

    /// Asks the whole session to end (the server shuts down). Any thread.
    pub fn end_session(&self) {
        self.terminate(Termination::Administrator);
    }

    /// Asks the whole session to end. The client is told the first reason that was given. Any thread.
    pub fn terminate(&self, reason: Termination) {
        self.0.ended.get_or_init(|| reason);
        self.raise();
    }

    /// A new statement begins: what was asked before does not concern it.
    pub(crate) fn lower(&self) {
        self.0.raised.store(false, Ordering::Release);
    }

    /// Has somebody asked?
    pub fn is_raised(&self) -> bool {
        self.0.raised.load(Ordering::Acquire)
    }

    /// Shall the session end?
    pub(crate) fn is_ended(&self) -> bool {
        self.0.ended.get().is_some()
    }

    /// Waits until somebody asks. Only one task may wait at a time.
    pub async fn raised(&self) {
        poll_fn(|context| {
            self.0.waiting.register(context.waker());
            if self.is_raised() || self.is_ended() { Poll::Ready(()) } else { Poll::Pending }
        })
        .await;
    }

    /// What a statement that was asked to stop answers.
    pub fn error(&self) -> SqlError {
        if let Some(reason) = self.0.ended.get() {
            return reason.error();
        }
        SqlError::new(SqlState::QUERY_CANCELED, "canceling statement due to user request")
    }
}
