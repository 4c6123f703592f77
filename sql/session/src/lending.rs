//! Lending of an idle session to its client in the same process, which can then repeat statements without messages.

use std::cell::RefCell;
use std::rc::Rc;

use cairn_sql_exec::audit::is_audited;
use cairn_sql_exec::core::LocalFuture;
use cairn_sql_exec::failure::Failure;
use cairn_sql_exec::plan::prepared::Prepared;
use cairn_sql_exec::tag::Tag;
use cairn_sql_exec::transaction::handover::Mobility;
use cairn_sql_exec::transaction::state::TransactionState;

use crate::Session;
use crate::state::SessionStateExt;

/// The place where a connection leaves its session while it waits for a message.
pub type LoanSlot = Rc<RefCell<Option<Loan>>>;

/// The end of a repeated statement. Without a tag it has had no effect.
pub type Finished = (Box<Session>, Result<Option<Tag>, Failure>);

/// A lent session.
pub enum Loan {
    /// No statement is running.
    Idle(Box<Session>),
    /// A statement must wait or has failed. The connection finishes it, and responds as to an Execute message.
    Unfinished(LocalFuture<Finished>),
}

/// Returns whether the session needs no timer, notification, audit event or other core.
#[doc(hidden)]
#[inline]
pub fn is_lendable(session: &Session) -> bool {
    let backend = &session.backend;
    matches!(backend.state, TransactionState::Idle | TransactionState::Block(_))
        && !backend.has_idle_timeout()
        && !(backend.has_async_messages() || is_audited(backend) || backend.core.has_remote_tiers())
        && !(backend.cancel.is_raised() || backend.cancel.is_terminated())
        && backend.mobility == Mobility::Fixed
        && backend.encoding().is_plain()
        && backend.session_state.get().cursors.is_empty()
}

/// Returns the plan of the unnamed statement.
pub(crate) fn unnamed_statement(session: &Session) -> Option<Rc<Prepared>> {
    session.backend.session_state.get().statements.get("").map(|statement| statement.prepared.borrow().clone())
}
