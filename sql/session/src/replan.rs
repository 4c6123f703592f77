//! Retrying a client's statement after DDL has invalidated its plan.

use std::rc::Rc;

use cairn_sql_exec::backend::Backend;
use cairn_sql_exec::client::Client;
use cairn_sql_exec::core::activity;
use cairn_sql_exec::execute::select::{self, Route};
use cairn_sql_exec::execute::statements::{self, Completed, ResultOptions, is_plain_read};
use cairn_sql_exec::failure::Failure;
use cairn_sql_exec::pipeline::{self, StatementContext};
use cairn_sql_exec::plan::prepared::Prepared;
use cairn_sql_exec::plan::revalidate::{self, same_columns};
use cairn_sql_exec::plan::{pool_bind, prepare};
use cairn_sql_exec::transaction::state::TransactionState;
use cairn_sql_exec::transaction::{explicit_locks, in_doubt, locks};
use cairn_sql_parser::parse;
use cairn_sql_types::{SqlError, TypeId};

use crate::portal::NamedStatement;

/// The plan of a prepared statement. An outdated plan is replaced, so that later executions need not bind it again.
/// If that fails, the old plan is returned; running it binds it again and reports the error.
#[inline]
pub(crate) fn revalidate_statement(backend: &mut Backend, statement: &NamedStatement) -> Rc<Prepared> {
    let prepared = statement.prepared.borrow().clone();
    if revalidate::is_plan_current(backend, &prepared) || backend.is_failed() {
        return prepared;
    }
    replace_plan(backend, statement, prepared)
}

#[cold]
fn replace_plan(backend: &mut Backend, statement: &NamedStatement, prepared: Rc<Prepared>) -> Rc<Prepared> {
    match prepare::prepare_again(backend, &prepared) {
        Ok(again) if same_columns(again.columns(), prepared.columns()) => {
            statement.prepared.replace(again.clone());
            again
        }
        _ => prepared,
    }
}

/// Retries a failed statement of a simple query if DDL invalidated its plan. `mark` is the start of its output.
pub(crate) async fn retry_if_invalidated(
    backend: &mut Backend,
    (mut prepared, mut failure): (Rc<Prepared>, Failure),
    (text, mark): (&str, usize),
    options: ResultOptions<'_>,
    client: &mut impl Client,
) -> Result<Completed, Failure> {
    while revalidate::is_invalidated_by_ddl(backend, &prepared, &failure).await {
        let Some(statement) = parse(text)?.pop() else { break };
        client.rewind(mark);
        prepared = pool_bind::bind_simple_async(backend, &statement).await?;
        let statement = StatementContext::new(backend, &prepared, &[], options);
        match pipeline::run(backend, &statement, client).await {
            Err(again) => failure = again,
            done => return done,
        }
    }
    Err(failure)
}

/// Returns whether the statement would wait for a transaction that may alter one of its tables. If so, Parse cannot
/// determine its types yet.
pub(crate) fn would_wait_for_ddl(backend: &mut Backend, prepared: &Prepared) -> bool {
    let has_types = prepared.columns().is_some() || !prepared.params().is_empty();
    if !has_types || !backend.core.site().owns_shard() || backend.is_failed() {
        return false;
    }
    if in_doubt::tables_have_in_doubt_ddl(backend, prepared) {
        return true;
    }
    let is_autocommit_read = matches!(backend.state, TransactionState::Idle)
        && is_plain_read(prepared)
        && !explicit_locks::may_block(&backend.core, backend.database.oid, prepared)
        && !backend.accesses_remote_tables(prepared);
    if is_autocommit_read
        && !prepared.escalation_backoff.is_active()
        && matches!(select::choose_executor(backend, prepared), Ok(Route::Short(_)))
    {
        // The read takes no locks unless it escalates to the analytics executor.
        return false;
    }
    let (txn, objects) =
        (backend.state.active_ref().map(|active| &active.txn), backend.database.catalog_spaces.objects);
    backend.core.with_shard(|shard| locks::would_wait(shard, txn, objects, prepared))
}

/// Locks a statement's tables until the transaction ends, which outside a block is at the next Sync. Returns the
/// statement as bound under those locks.
pub(crate) async fn lock_tables_and_prepare(
    backend: &mut Backend,
    mut prepared: Rc<Prepared>,
    types: &[TypeId],
) -> Result<Rc<Prepared>, SqlError> {
    backend.ensure_transaction(None)?;
    backend.begin_statement()?;
    activity::report_active(backend, &prepared.text);
    let deadline = backend.statement_deadline();
    loop {
        if !revalidate::is_plan_current(backend, &prepared) {
            prepared = pool_bind::prepare_on_pool(backend, &prepared.text, types).await?;
            continue;
        }
        let Some(ticket) = locks::try_lock_statement_tables(backend, &prepared)? else { break };
        locks::wait_for_lock(backend, ticket, deadline).await?;
        backend.restart_statement()?;
    }
    statements::leave_snapshot_open(backend);
    Ok(prepared)
}
