//! The admit, begin and lock stages of the routed path. The distributed crate has the rest.

use cairn_sql_types::SqlError;

use super::{Needs, Site};
use crate::backend::Backend;
use crate::execute::{backpressure, statements};
use crate::plan::prepared::Prepared;
use crate::plan::revalidate::is_plan_current;
use crate::transaction::old_snapshot::OldSnapshot;
use crate::transaction::{in_doubt, locks, replay};

/// Returns whether the session lets a statement that needs one shard skip the general path.
#[inline]
pub fn is_allowed(backend: &Backend, prepared: &Prepared) -> bool {
    backend.core.site() == Site::Coordinator
        && backend.settings.decoded().uses_fast_paths
        && prepared.needs() != Needs::Dispatch
        && backend.core.has_remote_tiers()
        && backend.core.has_current_catalog()
        && is_plan_current(backend, prepared)
        && !prepared.has_stale_literals(&backend.settings)
        && !(backend.is_failed() || backend.is_in_past() || backend.dispatcher.has_cursors(backend))
        && !(in_doubt::has_in_doubt_transactions(backend) || backpressure::applies_to(backend, prepared))
}

/// Runs the begin and lock stages. Returns `false` if the statement needs the general path.
#[inline]
pub fn begin_and_lock(backend: &mut Backend, prepared: &Prepared) -> Result<bool, SqlError> {
    replay::check_statement(backend, prepared);
    backend.ensure_transaction(None)?;
    backend.begin_statement()?;
    if OldSnapshot::of(backend).is_some() {
        statements::leave_snapshot_open(backend);
        return Ok(false);
    }
    let ticket = locks::try_lock_statement_tables(backend, prepared)?;
    debug_assert!(ticket.is_none(), "a coordinator hands the session over instead of waiting");
    debug_assert!(backend.state.active_ref().is_some_and(|it| !it.txn.has_writes()), "a coordinator stores no rows");
    Ok(true)
}
