//! Holds on the tables that an autocommit statement reads during its last replay.
//!
//! A long statement that reads a busy table would fail validation every time. Its hold makes the table's writers wait
//! at commit. A hold is not a lock: it never fails anyone, it ends by itself, and validation still runs.

use std::cell::RefCell;
use std::time::{Duration, Instant};

use cairn_base::SpaceId;
use cairn_sql_types::SqlError;
use cairn_txn::Rerun;
use tokio::sync::Notify;

use crate::backend::Backend;
use crate::layers::BoxFuture;

/// The longest time that a hold lasts, and that a commit waits for all holds.
const HOLD_TIME_MAX: Duration = Duration::from_secs(1);

struct Hold {
    process: i32,
    spaces: Vec<SpaceId>,
    until: Instant,
}

/// The holds of one core.
#[derive(Default)]
pub(crate) struct Holds {
    open: RefCell<Vec<Hold>>,
    ended: Notify,
}

impl Holds {
    #[inline]
    pub(crate) fn exist(&self) -> bool {
        !self.open.borrow().is_empty()
    }

    /// Ends a session's hold, if it has one.
    #[inline]
    pub(crate) fn end(&self, process: i32) {
        if self.open.borrow().iter().any(|hold| hold.process == process) {
            self.open.borrow_mut().retain(|hold| hold.process != process);
            self.ended.notify_waiters();
        }
    }
}

/// Holds what the running transaction has read.
pub(super) fn begin(backend: &Backend) {
    let Some(active) = backend.state.active_ref() else { return };
    let (spaces, until) = (Rerun::read_spaces(&active.txn), backend.core.instant() + HOLD_TIME_MAX);
    backend.core.holds.open.borrow_mut().push(Hold { process: backend.process, spaces, until });
}

/// Waits until no other session holds a table that the running transaction has written. A transaction waits only once,
/// and leaves half of its `statement_timeout` for the commit.
#[inline(never)]
pub(crate) fn wait(backend: &mut Backend) -> BoxFuture<'_, Result<(), SqlError>> {
    Box::pin(async move {
        if std::mem::replace(&mut backend.transaction.replay.has_waited, true) {
            return Ok(());
        }
        let backend = &*backend;
        let (core, Some(active)) = (&backend.core, backend.state.active_ref()) else { return Ok(()) };
        let began = core.instant();
        let time_left = backend.statement_deadline().map(|deadline| deadline.saturating_duration_since(began));
        let limit = began + time_left.map_or(HOLD_TIME_MAX, |left| HOLD_TIME_MAX.min(left / 2));
        let blocks = |hold: &&Hold| hold.process != backend.process && Rerun::writes_any(&active.txn, &hold.spaces);
        loop {
            let now = core.instant();
            core.holds.open.borrow_mut().retain(|hold| hold.until > now);
            let until = core.holds.open.borrow().iter().find(blocks).map(|hold| hold.until.min(limit));
            let Some(until) = until.filter(|until| *until > now) else { return Ok(()) };
            // The other session may be waiting for this one's hold.
            core.holds.end(backend.process);
            let _ = backend.interruptible(None, core.timeout(until - now, core.holds.ended.notified())).await?;
        }
    })
}
