//! The point-read path. A short autocommit query begins, runs and commits without yielding the core.

use std::time::Duration;

use cairn_sql_short::{Deferrals, ExecContext, Limits, ShortPlan};
use cairn_sql_types::Datum;
use cairn_sql_types::kernel::EvalContext;
use cairn_txn::{Access, Txn};

use crate::backend::Backend;
use crate::client::Client;
use crate::client_ref::ClientRef;
use crate::execute::sinks::ClientOutput;
use crate::execute::statements::ResultOptions;
use crate::plan::prepared::Prepared;
use crate::quota;
use crate::tag::Tag;
use crate::transaction::control;
use crate::transaction::state::isolation_of;

/// The time after which a point read gives up.
const TIME_MAX: Duration = Duration::from_millis(1);

/// Returns `None` without any effect if the query must wait, takes too long or fails.
#[inline]
pub(crate) fn run(
    backend: &mut Backend,
    prepared: &Prepared,
    plan: &ShortPlan,
    params: &[Datum],
    options: ResultOptions<'_>,
    client: &mut ClientRef<'_>,
) -> Option<Tag> {
    let mut txn = begin(backend)?;
    let (mark, columns) = (client.mark(), prepared.columns().unwrap_or(&[]));
    options.describe_to(prepared, client);
    let transaction = (&mut txn, &mut Deferrals::default());
    let mut output = ClientOutput::new(columns, options, true, client);
    let bytes_max = quota::limit_buffers(backend, Limits::default().memory_bytes_max);
    let read = |exec: &mut ExecContext<'_>, _: &EvalContext<'_>| {
        (exec.limits.time_max, exec.limits.parts_escalate) = (Some(TIME_MAX), true);
        exec.limits.memory_bytes_max = bytes_max;
        output.execute(plan, exec, &[], client)
    };
    let done = backend.run_on_core_in(Some(transaction), read, params);
    let committed = match done.is_ok() && backend.side_effects.is_empty() {
        // Rows that are not yet durable must not reach the client, and this path cannot wait for the log.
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
    Some(Tag::rows("SELECT", output.sent))
}

/// Begins the read-only transaction and its statement.
#[inline]
fn begin(backend: &mut Backend) -> Option<Txn> {
    backend.statement.scratch.discard_progress();
    backend.statement.scratch.view = None;
    backend.offloaded.clear();
    backend.connection.proof.fresh = false;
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
