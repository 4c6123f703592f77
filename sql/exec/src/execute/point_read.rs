//! Point-read fast path. A short autocommit read begins, runs and commits without yielding the core.

use std::rc::Rc;
use std::time::Duration;

use cairn_sql_short::{Deferrals, ExecContext, Limits, ShortPlan};
use cairn_sql_types::Datum;
use cairn_sql_types::kernel::EvalContext;
use cairn_txn::{Access, Txn};

use crate::backend::Backend;
use crate::client::Client;
use crate::core::reader;
use crate::execute::routing::needs_core;
use crate::execute::sinks::ClientOutput;
use crate::execute::statements::{Completed, ResultOptions, is_plain_read};
use crate::plan::prepared::Prepared;
use crate::plan::variants;
use crate::quota;
use crate::settings::Executor;
use crate::transaction::state::isolation_of;
use crate::transaction::{control, explicit_locks, in_doubt};

/// The estimated microseconds up to which a query tries the fast path, and the time after which it gives up.
const MICROS_MAX: f64 = 500.0;
const TIME_MAX: Duration = Duration::from_millis(1);

/// Runs a plain read in a transaction of its own. The backend must be idle. This path never waits or reports an error:
/// it returns `None` with no effects, and the caller runs the statement on the general path.
pub fn run_point_read(
    backend: &mut Backend,
    prepared: &Prepared,
    params: &[Datum],
    options: ResultOptions<'_>,
    client: &mut impl Client,
) -> Option<Completed> {
    let plan = point_read_plan(backend, prepared, params)?;
    let mut txn = begin_point_read(backend)?;
    backend.statement.scratch.discard_progress();
    backend.statement.scratch.view = None;
    backend.offloaded.clear();
    backend.connection.proof.fresh = false;
    let (mark, columns) = (client.mark(), prepared.columns().unwrap_or(&[]));
    if options.describe {
        client.row_description(columns, options.formats);
    }
    let transaction = (&mut txn, &mut Deferrals::default());
    let mut output = ClientOutput::new(columns, options, true, client);
    let bytes_max = quota::limit_buffers(backend, Limits::default().memory_bytes_max);
    let read = |exec: &mut ExecContext<'_>, _: &EvalContext<'_>| {
        (exec.limits.time_max, exec.limits.parts_escalate) = (Some(TIME_MAX), true);
        exec.limits.memory_bytes_max = bytes_max;
        output.execute(&plan, exec, &[], client)
    };
    let done = backend.run_on_core_in(Some(transaction), read, params);
    let committed = match done.is_ok() && output.pending.rows.is_empty() && backend.side_effects.is_empty() {
        true => backend.core.with_shard(|shard| shard.commit(txn)).is_ok_and(|commit| commit.wait.is_none()),
        false => {
            backend.side_effects.undo();
            backend.core.with_shard(|shard| shard.abort(txn));
            false
        }
    };
    if !committed {
        client.rewind(mark);
        prepared.point_read_backoff.fail();
        return None;
    }
    prepared.point_read_backoff.succeed();
    backend.statistics.count_transaction(true);
    Some(Completed::rows("SELECT", output.sent))
}

/// Returns the plan if the statement qualifies for the fast path.
fn point_read_plan(backend: &Backend, prepared: &Prepared, params: &[Datum]) -> Option<Rc<ShortPlan>> {
    if !is_plain_read(prepared) || explicit_locks::may_block(&backend.core, backend.database.oid, prepared) {
        return None;
    }
    let is_cheap = !(prepared.escalation_backoff.is_active() || prepared.point_read_backoff.consume());
    let is_simple = !prepared.bound.as_ref()?.flags.sessions && prepared.notices().is_empty();
    let is_local = !backend.core.has_remote_tiers()
        && !in_doubt::has_in_doubt_transactions(backend)
        && backend.core.last_decision.get() <= backend.core.waits.durable_index()
        && crate::lease::fence::check(backend, prepared).is_ok()
        && crate::transaction::shard_access::check_statement(backend, prepared).is_ok()
        && backend.settings.decoded().executor == Executor::Auto
        && (!backend.core.is_reader() || reader::check_runs_on_reader(backend, prepared).is_ok());
    match is_cheap && is_simple && is_local && prepared.catalog_version == backend.catalog_version() {
        true => variants::plan_for(backend, prepared, Some(params), false)
            .ok()
            .filter(|plan| !needs_core(prepared, plan) && plan.estimated_micros() <= MICROS_MAX),
        false => None,
    }
}

/// Begins the read-only transaction and its statement.
fn begin_point_read(backend: &Backend) -> Option<Txn> {
    let (level, after) = (isolation_of(backend.settings.decoded().isolation), control::newest_acknowledged(backend));
    backend.core.with_shard(|shard| {
        let mut txn = shard.begin_after(level, Access::ReadOnly, after).ok()?;
        match shard.begin_statement(&mut txn) {
            Ok(()) => Some(txn),
            Err(_) => {
                shard.abort(txn);
                None
            }
        }
    })
}
