//! The admit stage of the fast paths. It is the only place that decides when one is safe.
//!
//! A feature that adds a step to the general path must make [`choose_path`] decline the statements that need the step.
//! Test builds check that with `Dispatcher::assert_needs_no_dispatch`.

use std::rc::Rc;

use cairn_sql_binder::tree::Statement;
use cairn_sql_short::ShortPlan;
use cairn_sql_types::Datum;

use super::Site;
use crate::auth::table_owner;
use crate::backend::Backend;
use crate::execute::statements::{ResultOptions, is_plain_read};
use crate::execute::{backpressure, on_demand, routing};
use crate::lease::fence;
use crate::plan::prepared::Prepared;
use crate::plan::revalidate::is_plan_current;
use crate::plan::variants;
use crate::settings::Executor;
use crate::transaction::state::TransactionState;
use crate::transaction::{explicit_locks, in_doubt, shard_access};
use crate::worker;

/// The estimated microseconds up to which a query runs as a point read.
const POINT_READ_MICROS_MAX: f64 = 500.0;

/// The most that a bound statement needs, whatever the session.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Needs {
    /// It only reads.
    Snapshot,
    /// It writes, locks rows or calls functions that may do so.
    Locks,
    /// It needs the higher crates, or runs in several stages.
    Dispatch,
}

impl Needs {
    pub(crate) fn of(prepared: &Prepared) -> Self {
        let Some(bound) = &prepared.bound else { return Self::Dispatch };
        let is_command = matches!(bound.statement, Statement::Ddl(_) | Statement::Utility(_));
        match () {
            () if is_command || prepared.is_fragment || bound.flags.sessions || !bound.notices.is_empty() => {
                Self::Dispatch
            }
            () if is_plain_read(prepared) => Self::Snapshot,
            () if bound.flags.staged => Self::Dispatch,
            () => Self::Locks,
        }
    }
}

/// The way in which a statement runs. See the [module](super).
pub(crate) enum Path {
    PointRead(Rc<ShortPlan>),
    Immediate,
    General,
}

/// Compares what a statement needs with what the session allows.
#[inline]
pub(crate) fn choose_path(
    backend: &Backend,
    prepared: &Prepared,
    params: &[Datum],
    options: ResultOptions<'_>,
) -> Path {
    let needs = prepared.needs();
    let is_autocommit_read =
        needs == Needs::Snapshot && options.alone && matches!(backend.state, TransactionState::Idle);
    // A point read cannot keep the rows beyond a limit, and only the general path locks rows as a portal asks for them.
    let has_row_limit = options.rows_max.is_some() && prepared.columns().is_some();
    let needs_portal = has_row_limit && (is_autocommit_read || needs == Needs::Locks);
    if needs == Needs::Dispatch || needs_portal || !allows_fast_paths(backend, prepared) {
        return Path::General;
    }
    let path = match is_autocommit_read {
        true => point_read_plan(backend, prepared, params).map_or(Path::General, Path::PointRead),
        false if allows_immediate(backend, prepared) => Path::Immediate,
        false => Path::General,
    };
    if cfg!(debug_assertions) && !matches!(path, Path::General) {
        backend.dispatcher.assert_needs_no_dispatch(backend, prepared, options, matches!(path, Path::Immediate));
    }
    path
}

#[inline]
fn allows_fast_paths(backend: &Backend, prepared: &Prepared) -> bool {
    let settings = backend.settings.decoded();
    settings.uses_fast_paths
        && routing::executor_for(backend, prepared) == Executor::Auto
        && !backend.core.has_remote_tiers()
        && !in_doubt::has_in_doubt_transactions(backend)
        && is_plan_current(backend, prepared)
        // Only a current plan can name the owners of its tables.
        && !table_owner::needs_scope(backend, prepared)
}

#[inline]
fn allows_immediate(backend: &Backend, prepared: &Prepared) -> bool {
    let (core, settings) = (&backend.core, backend.settings.decoded());
    // A declined statement begins twice, and these would report it twice to the coordinator.
    let is_watched = settings.captured_tables.is_some() || settings.views != (0, 0);
    // The general path refuses `ctid` at the snapshot of a replication slot.
    let may_read_slot =
        core.slots().has_log() && backend.state.active_ref().is_some_and(|active| active.txn.exported().is_some());
    (core.site().owns_shard() || core.site() == Site::Worker && worker::admit::admits_nested(backend, prepared))
        && !backpressure::applies_to(backend, prepared)
        && !(backend.is_failed() || is_watched || may_read_slot || on_demand::is_batch_wanted(&backend.state))
        // The session follows the current rows of its cursors through each write.
        && (prepared.query().is_some() || !backend.dispatcher.has_cursors(backend))
}

/// A point read can neither wait nor fail, so whatever the lock stage would wait for or refuse declines it.
fn point_read_plan(backend: &Backend, prepared: &Prepared, params: &[Datum]) -> Option<Rc<ShortPlan>> {
    let (core, durable) = (&backend.core, backend.core.waits.durable_index());
    let is_allowed = !explicit_locks::may_block(core, backend.database.oid, prepared)
        && !prepared.escalation_backoff.is_active()
        && !prepared.point_read_backoff.consume()
        && core.last_decision.get() <= durable
        && fence::check(backend, prepared).is_ok()
        && shard_access::check_statement(backend, prepared).is_ok()
        && match core.site() {
            Site::Worker => worker::admit::admits_nested(backend, prepared),
            // A participant's `last_commit` only asks for the newest snapshot.
            _ => backend.last_commit <= durable || backend.is_participant(),
        };
    let plan = is_allowed.then(|| variants::plan_for(backend, prepared, Some(params), false))?.ok()?;
    (!routing::needs_core(prepared, &plan) && plan.estimated_micros() <= POINT_READ_MICROS_MAX).then_some(plan)
}
