//! Statement dispatch. Every statement is authorized, then passed to the executor, to a command or to the coordinator.

use std::rc::Rc;

use cairn_sql_audit::EventKind;
use cairn_sql_binder::tree::Statement;
use cairn_sql_commands::authorize::authorize;
use cairn_sql_commands::ddl;
use cairn_sql_distributed::execute;
use cairn_sql_distributed::schema::propagate;
use cairn_sql_distributed::transaction::{follower_reads, move_cursors, snapshot};
use cairn_sql_exec::audit::record_statement;
use cairn_sql_exec::auth::redact::redact;
use cairn_sql_exec::auth::table_owner;
use cairn_sql_exec::backend::Backend;
use cairn_sql_exec::client::{Client, Severity};
use cairn_sql_exec::core::activity;
use cairn_sql_exec::core::reader;
use cairn_sql_exec::core::slots::sources;
use cairn_sql_exec::execute::empty_write;
use cairn_sql_exec::execute::statements::{self, Completed, ResultOptions, is_plain_read};
use cairn_sql_exec::execute::{modify, select, stages};
use cairn_sql_exec::failure::Failure;
use cairn_sql_exec::plan::prepared::Prepared;
use cairn_sql_exec::plan::revalidate;
use cairn_sql_exec::transaction::partition_locks::lock_before_distributed_snapshot;
use cairn_sql_exec::transaction::state::{self, TransactionState};
use cairn_sql_exec::transaction::{explicit_locks, in_doubt, locks};
use cairn_sql_types::{Datum, SqlError, SqlState};
use cairn_txn::Access;

use crate::local::reader::{Admission, classify};
use crate::local::statements::{admit_nested, check_admitted};
use crate::{audit, current_of, utility};

#[cfg(not(target_family = "wasm"))]
pub(crate) use authorize_and_run as run_statement;

/// Calls [`authorize_and_run`] with a type-erased client, so that the module contains each command's code only once.
#[cfg(target_family = "wasm")]
pub(crate) async fn run_statement(
    backend: &mut Backend,
    prepared: Rc<Prepared>,
    params: &[Datum],
    options: ResultOptions<'_>,
    client: &mut impl Client,
) -> Result<Completed, Failure> {
    let client = cairn_sql_exec::client_ref::ClientRef::new(client);
    backend.dispatcher.run_statement(backend, prepared, params, options, client).await
}

/// Runs a statement. The caller reports the result to the client, and calls `statement_failed` on an error.
pub(crate) async fn authorize_and_run(
    backend: &mut Backend,
    mut prepared: Rc<Prepared>,
    params: &[Datum],
    options: ResultOptions<'_>,
    client: &mut impl Client,
) -> Result<Completed, Failure> {
    if backend.core.is_reader() {
        if backend.output_control().is_held {
            prepared = admit_nested(backend, prepared, params).await?;
        } else if backend.core.is_coordinator() {
            check_admitted(backend, &prepared)?;
        } else if classify(backend, &prepared, options) == Admission::Refused {
            return Err(Failure::RetryOnPrimary);
        }
    }
    check_not_failed(&backend.state, &prepared)?;
    send_binder_notices(&prepared, client);
    let mut owner = table_owner::enter_restricted(backend, &prepared);
    if owner.is_none() && table_owner::applies(backend) && table_owner::is_write(&prepared) {
        prepared = Box::pin(revalidate::rebind_if_stale(backend, prepared)).await?;
        owner = table_owner::enter_write(backend, &prepared)?;
    }
    let Some(statement) = prepared.statement() else { return Ok(Completed::Empty) };
    authorize(backend, statement)?;
    if backend.core.slots().has_log() {
        cairn_publisher::refuse_ctid_range(backend, &prepared.text, statement)?;
    }
    let done = match statement {
        Statement::Ddl(_) | Statement::Utility(_)
            if backend.audit.has_log()
                && let Some(kind) = audit::unrecorded_kind(backend, statement) =>
        {
            Box::pin(run_recorded(backend, kind, prepared.clone(), params, options, client)).await
        }
        Statement::Utility(_) => utility::run_utility(backend, prepared.clone(), params, options, client).await,
        _ => run_data_statement(backend, prepared.clone(), params, options, client).await,
    };
    if let Some(owner) = owner {
        owner.leave(backend);
    }
    statements::send_deferred_notices(backend, client);
    if done.is_ok() {
        backend.check_quotas()?;
    }
    done.map_err(|failure| redact(backend, Some(&prepared), failure))
}

/// Runs a statement that the audit log records for every role.
async fn run_recorded(
    backend: &mut Backend,
    kind: EventKind,
    prepared: Rc<Prepared>,
    params: &[Datum],
    options: ResultOptions<'_>,
    client: &mut impl Client,
) -> Result<Completed, Failure> {
    let event = audit::begin_administrative(backend, kind, &prepared, params).await?;
    let done = match prepared.statement() {
        Some(Statement::Utility(_)) => utility::run_utility(backend, prepared, params, options, client).await,
        _ => run_data_statement(backend, prepared, params, options, client).await,
    };
    record_statement(backend, event, done.as_ref().err());
    done
}

fn send_binder_notices(prepared: &Prepared, client: &mut impl Client) {
    for notice in prepared.notices() {
        let warns = matches!(notice.state, SqlState::WARNING | SqlState::INVALID_PARAMETER_VALUE);
        let severity = if warns { Severity::Warning } else { Severity::Notice };
        client.notice(severity, &SqlError::new(notice.state, notice.message.clone()));
    }
}

/// Fails with 25P02 in a failed block, unless the statement ends the block or rolls back to a savepoint.
pub(crate) fn check_not_failed(transaction: &TransactionState, prepared: &Prepared) -> Result<(), SqlError> {
    use cairn_sql_binder::utility::Utility;
    if !transaction.is_failed() {
        return Ok(());
    }
    match prepared.statement() {
        None => Ok(()),
        Some(Statement::Utility(utility)) => match **utility {
            Utility::Commit { .. } | Utility::Rollback { .. } | Utility::RollbackTo(_) => Ok(()),
            Utility::PrepareTransaction(_) => Ok(()),
            _ => Err(state::in_failed_transaction_error()),
        },
        Some(_) => Err(state::in_failed_transaction_error()),
    }
}

async fn run_data_statement(
    backend: &mut Backend,
    prepared: Rc<Prepared>,
    params: &[Datum],
    options: ResultOptions<'_>,
    client: &mut impl Client,
) -> Result<Completed, Failure> {
    let is_remote = backend.accesses_remote_tables(&prepared);
    let is_autocommit = options.alone && matches!(backend.state, TransactionState::Idle);
    let is_autocommit_read = is_autocommit
        && is_plain_read(&prepared)
        && !is_remote
        && !explicit_locks::may_block(&backend.core, backend.database.oid, &prepared)
        && !locks::may_be_moving(&backend.core, backend.database.catalog_spaces.objects, &prepared);
    if in_doubt::has_in_doubt_transactions(backend) && matches!(backend.state, TransactionState::Idle) {
        // Resolve in-doubt transactions first, or they would commit after this transaction's snapshot.
        in_doubt::wait_for_in_doubt_writes(backend, &prepared, backend.statement_deadline()).await?;
    }
    backend.ensure_transaction(is_autocommit_read.then_some(Access::ReadOnly))?;
    backend.begin_statement()?;
    let deadline = backend.statement_deadline();
    if empty_write::is_blocked(backend, &prepared)
        && !prepared.statement().map_or(Ok(false), |own| current_of::check_current_row(backend, own))?
        && let Some(completed) = empty_write::try_complete(backend, &prepared, params, deadline).await?
    {
        options.describe_to(&prepared, client);
        return Ok(completed);
    }
    let mut prepared = match is_autocommit_read {
        true => {
            if in_doubt::has_in_doubt_transactions(backend)
                && in_doubt::wait_for_in_doubt_writes(backend, &prepared, deadline).await?
            {
                backend.restart_statement()?;
            }
            let prepared = revalidate::rebind_if_stale(backend, prepared).await?;
            cairn_sql_exec::lease::fence::check(backend, &prepared)?;
            cairn_sql_exec::transaction::shard_access::check_statement(backend, &prepared)?;
            prepared
        }
        false if matches!(prepared.statement(), Some(Statement::Ddl(_))) => {
            Box::pin(ddl::lock_order::lock_ddl_tables(backend, prepared, deadline)).await?
        }
        false => locks::lock_statement_tables(backend, prepared, deadline).await?,
    };
    if is_autocommit_read && backend.accesses_remote_tables(&prepared) {
        prepared = locks::lock_statement_tables(backend, prepared, deadline).await?;
    }
    // A statement that writes in one step can check deferred constraints as it goes. Functions, triggers and
    // data-modifying WITH items write in several steps, and a later step may repair what an earlier one violates.
    if options.alone
        && !(prepared.calls_procedures() || prepared.is_staged() || modify::fires_triggers(backend, &prepared))
        && let TransactionState::Implicit(active) = &mut backend.state
    {
        active.deferrals.check_at_statement_end();
    }
    let needs_row = prepared.statement().map_or(Ok(false), |own| current_of::check_current_row(backend, own))?;
    if backend.core.is_reader() {
        match backend.core.is_coordinator() {
            // The statement may have been bound again since it was admitted.
            true => check_admitted(backend, &prepared)?,
            false => reader::check_runs_on_reader(backend, &prepared)?,
        }
    }
    if backend.core.has_remote_tiers() {
        if backend.core.slots().sources.exist() && sources::reads_current_lsn(&prepared) {
            backend.interruptible(deadline, cairn_publisher::collect_changes(&backend.core)).await??;
        }
        if backend.core.is_read_only {
            follower_reads::begin_statement(backend, &prepared, options.alone, deadline).await?;
            prepared = revalidate::rebind_if_stale(backend, prepared).await?;
        } else if !(is_autocommit && execute::runs_on_one_shard(backend, &prepared, params)) {
            if !is_autocommit_read {
                lock_before_distributed_snapshot(backend, &prepared, params, deadline).await?;
            }
            if move_cursors::uses_moving_table(&backend.catalog(), &prepared) {
                snapshot::lock_cursors_first(backend, &prepared, params, deadline).await?;
            }
            backend.remote.begin_distributed_read(backend, &prepared, options.alone, deadline).await?;
        }
        if !matches!(prepared.statement(), Some(Statement::Ddl(_))) {
            propagate::prepare_write_capture(backend, &prepared);
        }
        match execute::run_distributed(backend, prepared, params, options, deadline, client).await? {
            Ok(completed) => {
                current_of::check_row_found(needs_row, &completed)?;
                backend.end_statement(deadline, client).await?;
                return Ok(completed);
            }
            Err(rest) => prepared = rest,
        }
    }
    activity::take_activity_snapshot(backend, &prepared);
    let prepared = if prepared.may_have_stages() {
        stages::run_stages_and_locks(backend, prepared, params, deadline).await?
    } else {
        prepared
    };
    let completed = match prepared.statement() {
        Some(Statement::Query(_)) => select::run_query(backend, prepared, params, options, deadline, client).await?,
        Some(Statement::Ddl(_)) => {
            Box::pin(ddl::run_ddl_statement(backend, prepared, params, options.alone, deadline, client)).await?
        }
        Some(_) => match modify::run_write(backend, prepared.clone(), params, options, deadline, client).await {
            Ok(Completed::Tag(tag)) if tag.parts().1 != Some(0) => Completed::Tag(tag),
            written => modify::check_constant_errors(backend, &prepared, params, written)?,
        },
        None => Completed::Empty,
    };
    current_of::check_row_found(needs_row, &completed)?;
    if is_autocommit_read && backend.side_effects.is_empty() {
        let has_participants = backend.core.has_remote_tiers() && backend.remote.has_participants(backend);
        // A query that is still running on the pool may yet have side effects.
        if let (Completed::Tag(_), TransactionState::Implicit(active)) = (&completed, &mut backend.state) {
            // After rebinding, the statement may have used other replica sets.
            active.is_plain_read = active.suspended_reads.is_empty() && !has_participants;
        }
    } else if statements::needs_end_statement(backend) {
        backend.end_statement(deadline, client).await?;
    }
    Ok(completed)
}
