//! The general path of the statement pipeline. A statement is admitted, and then runs as a utility or a data statement.

use std::rc::Rc;

use cairn_sql_audit::EventKind;
use cairn_sql_binder::tree::Statement;
use cairn_sql_commands::authorize::authorize;
use cairn_sql_distributed::query::routed;
use cairn_sql_exec::audit::record_statement;
use cairn_sql_exec::auth::table_owner;
use cairn_sql_exec::backend::Backend;
use cairn_sql_exec::client::{Client, Severity};
use cairn_sql_exec::client_ref::ClientRef;
use cairn_sql_exec::execute::statements::{Completed, ResultOptions};
use cairn_sql_exec::failure::Failure;
use cairn_sql_exec::layers::BoxFuture;
use cairn_sql_exec::pipeline::{self, Site, StatementContext};
use cairn_sql_exec::plan::prepared::Prepared;
use cairn_sql_exec::plan::revalidate;
use cairn_sql_exec::transaction::state::{self, TransactionState};
use cairn_sql_exec::transaction::{in_doubt, replay};
use cairn_sql_exec::worker::admit::admits_nested;
use cairn_sql_types::{Datum, SqlError, SqlState};

use crate::data_statement::{self, Scope};
use crate::local::statements::{admit_nested, check_admitted, sibling_with_rows};
use crate::state::SessionStateExt;
use crate::{audit, utility};

/// Runs a statement. The caller reports the result to the client, and calls `statement_failed` on an error.
pub(crate) fn start<'a>(
    backend: &'a mut Backend,
    prepared: Rc<Prepared>,
    params: &'a [Datum],
    options: ResultOptions<'a>,
    mut client: ClientRef<'a>,
) -> BoxFuture<'a, Result<Completed, Failure>> {
    // The first statement of a trigger or routine may take its session to another core: see `admit_nested`.
    let may_route = backend.core.site() == Site::Coordinator
        && (!backend.output_control().is_held || sibling_with_rows(backend, &prepared, params).is_none());
    match if may_route { routed::begin(backend, &prepared, params, options) } else { Ok(None) } {
        Ok(None) => start_general(backend, prepared, params, options, client),
        Ok(Some(route)) => {
            debug_assert!(
                prepared.statement().is_some_and(|bound| check_allowed(backend, &prepared, bound).is_ok()),
                "the routed path has ignored authorization"
            );
            routed::run(backend, route, prepared, (params, options), client)
        }
        Err(error) => {
            Box::pin(std::future::ready(pipeline::conclude(backend, &prepared, Err(error.into()), &mut client)))
        }
    }
}

#[inline(never)]
fn start_general<'a>(
    backend: &'a mut Backend,
    prepared: Rc<Prepared>,
    params: &'a [Datum],
    options: ResultOptions<'a>,
    client: ClientRef<'a>,
) -> BoxFuture<'a, Result<Completed, Failure>> {
    Box::pin(run(backend, prepared, params, options, client))
}

async fn run(
    backend: &mut Backend,
    mut prepared: Rc<Prepared>,
    params: &[Datum],
    options: ResultOptions<'_>,
    mut client: ClientRef<'_>,
) -> Result<Completed, Failure> {
    // A statement that must move is refused first, because the next core repeats its notices and errors.
    match backend.core.site() {
        Site::Coordinator if backend.output_control().is_held => {
            prepared = admit_nested(backend, prepared, params).await?
        }
        Site::Coordinator => check_admitted(backend, &prepared)?,
        Site::Worker if !admits_nested(backend, &prepared) => return Err(Failure::Move),
        Site::Primary | Site::Follower | Site::Baked | Site::Worker => {}
    }
    check_not_failed(&backend.state, &prepared)?;
    send_binder_notices(&prepared, &mut client);
    // The role is switched before the privileges are checked.
    let mut owner = table_owner::enter_restricted(backend, &prepared);
    if owner.is_none() && table_owner::applies(backend) && table_owner::is_write(&prepared) {
        prepared = Box::pin(revalidate::rebind_if_stale(backend, prepared)).await?;
        owner = table_owner::enter_write(backend, &prepared)?;
    }
    let Some(bound) = prepared.statement() else { return Ok(Completed::Empty) };
    replay::check_statement(backend, &prepared);
    check_allowed(backend, &prepared, bound)?;
    let statement = StatementContext::new(backend, &prepared, params, options);
    let done = match bound {
        Statement::Ddl(_) | Statement::Utility(_)
            if backend.audit.has_log()
                && let Some(kind) = audit::unrecorded_kind(backend, bound) =>
        {
            Box::pin(run_recorded(backend, kind, &statement, &mut client)).await
        }
        Statement::Utility(_) => utility::run_utility(backend, &statement, &mut client).await,
        // This future is large, and BEGIN and COMMIT would copy it too.
        _ => Box::pin(data_statement::run(backend, &statement, &mut client)).await,
    };
    // An error is redacted for the client's role, and not for the owner.
    if let Some(owner) = owner {
        owner.leave(backend);
    }
    pipeline::conclude(backend, &prepared, done, &mut client)
}

fn check_allowed(backend: &Backend, prepared: &Prepared, statement: &Statement) -> Result<(), SqlError> {
    authorize(backend, statement)?;
    match backend.core.slots().has_log() {
        true => cairn_publisher::refuse_ctid_range(backend, &prepared.text, statement),
        false => Ok(()),
    }
}

/// Panics unless each step of the general path that the fast paths omit would pass without an effect.
pub(crate) fn assert_needs_no_dispatch(
    backend: &Backend,
    prepared: &Prepared,
    options: ResultOptions<'_>,
    locks_tables: bool,
) {
    let statement = prepared.statement().expect("an empty statement takes the general path");
    let is_admitted = match backend.core.site() {
        Site::Coordinator => false,
        Site::Worker => admits_nested(backend, prepared),
        Site::Primary | Site::Follower | Site::Baked => true,
    };
    let steps = [
        ("the site", is_admitted),
        ("a failed block", check_not_failed(&backend.state, prepared).is_ok()),
        ("the binder's notices", prepared.notices().is_empty()),
        ("a role switch", table_owner::enter_restricted(backend, prepared).is_none()),
        ("authorization", check_allowed(backend, prepared, statement).is_ok()),
        ("a command", !matches!(statement, Statement::Ddl(_) | Statement::Utility(_))),
        ("in-doubt transactions", !in_doubt::has_in_doubt_transactions(backend)),
        ("table locks", locks_tables || Scope::of(backend, prepared, options) == Scope::UnlockedRead),
        ("a stale plan", revalidate::is_plan_current(backend, prepared)),
        ("open cursors", prepared.query().is_some() || backend.session_state.get().cursors.is_empty()),
        ("other replica sets", !backend.core.has_remote_tiers()),
    ];
    for (step, can_skip) in steps {
        assert!(can_skip, "a fast path has ignored {step}");
    }
}

/// Runs a statement that the audit log records for every role.
async fn run_recorded(
    backend: &mut Backend,
    kind: EventKind,
    statement: &StatementContext<'_>,
    client: &mut ClientRef<'_>,
) -> Result<Completed, Failure> {
    replay::forbid(backend);
    let event = audit::begin_administrative(backend, kind, statement.prepared, statement.params).await?;
    let done = match statement.prepared.statement() {
        Some(Statement::Utility(_)) => utility::run_utility(backend, statement, client).await,
        _ => data_statement::run(backend, statement, client).await,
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
    use cairn_sql_binder::utility::Utility::{Commit, PrepareTransaction, Rollback, RollbackTo};
    match prepared.utility() {
        _ if !transaction.is_failed() || prepared.statement().is_none() => Ok(()),
        Some(Commit { .. } | Rollback { .. } | RollbackTo(_) | PrepareTransaction(_)) => Ok(()),
        _ => Err(state::in_failed_transaction_error()),
    }
}
