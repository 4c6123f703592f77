//! The unused connections of a database. While one has objects that the others lack, such as a temporary table, it is
//! *pinned*: all calls take turns on it.

use std::sync::{Condvar, Mutex, MutexGuard, PoisonError};
use std::thread::{self, ThreadId};
use std::time::Duration;

use cairn_client::{Connection, Error, PoolSettings, Result};

/// The number of unused connections that a database keeps open.
const IDLE_CONNECTIONS_MAX: usize = 16;
/// Ends the deadlock of a transaction function that waits for another thread's call.
const WAIT_MAX: Duration = Duration::from_secs(60);

#[derive(Default)]
pub(super) struct Pool {
    state: Mutex<State>,
    returned: Condvar,
}

#[derive(Default)]
struct State {
    idle: Vec<Connection>,
    pinned: Option<Connection>,
    /// The thread that has borrowed the pinned connection.
    borrower: Option<ThreadId>,
}

/// One call's use of the pool. Dropping it ends the call's turn.
pub(super) struct Lease<'a> {
    pool: &'a Pool,
    is_pinned: bool,
}

impl Pool {
    /// Returns a live connection if there is one. A call inside the pinned connection's transaction gets another.
    pub(super) fn take(&self) -> Result<(Lease<'_>, Option<Connection>)> {
        let must_wait = |state: &mut State| state.borrower.is_some_and(|id| id != thread::current().id());
        let waited = self.returned.wait_timeout_while(self.state(), WAIT_MAX, must_wait);
        let (mut state, wait) = waited.unwrap_or_else(PoisonError::into_inner);
        if wait.timed_out() {
            return Err(Error::new("55006", "the pooled connection that has session objects is busy; use connect()"));
        }
        let lease = Lease { pool: self, is_pinned: state.pinned.is_some() };
        if lease.is_pinned {
            state.borrower = Some(thread::current().id());
        }
        let mut next = state.pinned.take().or_else(|| state.idle.pop());
        drop(state);
        while next.as_mut().is_some_and(|connection| !connection.is_alive()) {
            next = self.state().idle.pop();
        }
        Ok((lease, next))
    }

    pub(super) fn clear(&self) {
        let mut state = self.state();
        (state.idle, state.pinned) = (Vec::new(), None);
    }

    fn state(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Lease<'_> {
    pub(super) fn put_back(self, connection: Connection) {
        let mut state = self.pool.state();
        if !PoolSettings::has_objects(&connection) {
            if state.idle.len() < IDLE_CONNECTIONS_MAX {
                state.idle.push(connection);
            }
        } else if self.is_pinned || state.pinned.is_none() && state.borrower.is_none() {
            state.pinned = Some(connection);
        }
    }
}

impl Drop for Lease<'_> {
    fn drop(&mut self) {
        if self.is_pinned {
            self.pool.state().borrower = None;
            self.pool.returned.notify_all();
        }
    }
}
