//! Row-by-row expression evaluation on the coordinator, for remote tables.
//!
//! A call on a large value, which is offloaded to the worker pool, or a call of a PL/pgSQL function interrupts the
//! evaluation. The coordinator then makes the call and evaluates the same row again.

use std::time::Instant;

use cairn_sql_binder::tree::{Expr, Statement};
use cairn_sql_exec::backend::Backend;
use cairn_sql_exec::failure::Failure;
use cairn_sql_short::{Stop, eval_constant};
use cairn_sql_types::kernel::EvalContext;
use cairn_sql_types::large::is_offloaded;
use cairn_sql_types::{Datum, SqlError};

use crate::query::locking::retries_exhausted;

/// Evaluates the expressions of one row. `work` may run several times; the effects of its calls happen once.
pub(crate) async fn evaluate_row<T>(
    backend: &mut Backend,
    params: &[Datum],
    deadline: Option<Instant>,
    work: impl Fn(&EvalContext<'_>) -> Result<T, SqlError>,
) -> Result<T, Failure> {
    backend.retain_side_effects();
    loop {
        match backend.run_on_core(|_, context| work(context), params) {
            Err(error) if is_offloaded(&error) => {}
            done => {
                backend.offloaded.end_slice();
                return Ok(done?);
            }
        }
        backend.mark_progress();
        backend.resolve_stop(Stop::Aside, deadline).await?;
        if !backend.resume_statement()? {
            return Err(retries_exhausted().into());
        }
        backend.undo_side_effects();
    }
}

/// Replaces `currval()` and `lastval()` by their values where they are constant for the statement. The analytics
/// executor, which reads the fetched rows, cannot call them; and a constant can select a shard and an index.
pub(crate) fn inline_sequence_values(
    backend: &Backend,
    statement: &mut Statement,
    params: &[Datum],
) -> Result<(), SqlError> {
    if matches!(&*statement, Statement::Query(query) if query.split_core_calls().is_some()) {
        return Ok(());
    }
    backend.with_eval_context(|context| {
        statement.inline_sequence_values(&|expr: &Expr| eval_constant(expr, expr.ty(), params, context))
    })
}
