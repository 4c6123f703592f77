//! Subtransactions, in which a handler can recover from a failed statement. Each is a savepoint that SQL cannot name.
//! The runner counts them per call, so a handler cannot end one of its caller's.

use cairn_plugin::messages::Request;
use cairn_plugin::runtime::{BEGIN_SUBTRANSACTION, COMMIT_SUBTRANSACTION, ROLLBACK_SUBTRANSACTION};
use cairn_sql_exec::backend::Backend;
use cairn_sql_exec::client::NullClient;
use cairn_sql_exec::transaction::savepoint;
use cairn_sql_types::SqlError;
use cairn_sql_types::error_cause::Cause;

use crate::error::{Result, error};

const SAVEPOINT: &str = "\0plugin";
const DEPTH_MAX: usize = 64;

/// A request that begins or ends a subtransaction.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Control {
    Begin,
    Commit,
    Rollback,
}

impl Control {
    pub(crate) fn of(request: &Request) -> Option<Self> {
        let Request::Execute(statement) = request else { return None };
        match statement.sql.as_str() {
            BEGIN_SUBTRANSACTION => Some(Self::Begin),
            COMMIT_SUBTRANSACTION => Some(Self::Commit),
            ROLLBACK_SUBTRANSACTION => Some(Self::Rollback),
            _ => None,
        }
    }

    pub(crate) async fn execute(self, backend: &mut Backend) -> Result<()> {
        if self == Self::Begin {
            return savepoint::define_savepoint(backend, SAVEPOINT.to_owned());
        } else if self == Self::Rollback {
            backend.statement_failed();
            savepoint::rollback_to_savepoint(backend, SAVEPOINT, &mut NullClient)?;
            backend.remote.roll_back_participants(backend).await?;
        }
        savepoint::release_savepoint(backend, SAVEPOINT)
    }
}

/// Returns the number of open subtransactions after a request has succeeded. Fails if the request is not allowed.
pub(crate) fn depth_after(request: &Request, depth: usize) -> Result<usize> {
    match Control::of(request) {
        None if depth > 0 && matches!(request, Request::Commit) => Err(still_open()),
        None => Ok(depth),
        Some(Control::Begin) if depth < DEPTH_MAX => Ok(depth + 1),
        Some(Control::Begin) => Err(error(b"54001", format!("subtransactions are nested more than {DEPTH_MAX} deep"))),
        Some(_) => depth.checked_sub(1).ok_or_else(|| error(b"3B001", "the handler has no open subtransaction")),
    }
}

pub(crate) fn still_open() -> SqlError {
    error(b"2D000", "a handler cannot commit or return while a subtransaction is open")
}

/// Returns whether a rollback of a subtransaction can recover from this error.
pub(crate) fn is_recoverable(error: &SqlError) -> bool {
    let ends_transaction = ["08", "40", "57", "XX"].iter().any(|class| error.state().as_str().starts_with(class));
    !(ends_transaction || error.fields().fatal || matches!(error.cause_data(), Some(Cause::RetryOnPrimary)))
}
