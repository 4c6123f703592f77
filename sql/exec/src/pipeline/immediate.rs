//! The immediate path: a statement on local tables, in the session's transaction.

use cairn_sql_short::Stop;
use cairn_sql_types::SqlError;

use super::{Attempt, StatementContext, check_constraints_early, conclude};
use crate::backend::Backend;
use crate::client::Client;
use crate::client_ref::ClientRef;
use crate::execute::driver::Started;
use crate::execute::routing::{Route, needs_core};
use crate::execute::statements::{self, Completed, needs_end_statement};
use crate::execute::{modify, on_demand, select};
use crate::failure::Failure;
use crate::plan::prepared::Prepared;
use crate::tag::Tag;
use crate::transaction::old_snapshot::OldSnapshot;
use crate::transaction::{held_tables, in_doubt};

/// A statement whose first time slice has run.
pub struct Unfinished<'a>(Started<'a>);

/// Runs the begin and lock stages. Returns `false` if the statement needs the general path.
#[inline]
pub(super) fn begin_and_lock(backend: &mut Backend, prepared: &Prepared) -> Result<bool, SqlError> {
    backend.ensure_transaction(None)?;
    backend.begin_statement()?;
    in_doubt::check_snapshot_covers_resolved_commits(backend, prepared)?;
    // At an old snapshot, the statement may have to be bound without a newer index.
    let is_locked = OldSnapshot::of(backend).is_none() && held_tables::lock_without_waiting(backend, prepared)?;
    if !is_locked {
        statements::leave_snapshot_open(backend);
    }
    Ok(is_locked)
}

/// Runs all stages, unless the plan stops.
#[inline]
pub(super) fn start<'a>(
    backend: &mut Backend,
    statement: &StatementContext<'a>,
    client: &mut ClientRef<'_>,
) -> Result<Attempt<'a>, Failure> {
    let StatementContext { prepared, params, options, .. } = *statement;
    if !begin_and_lock(backend, prepared)? {
        return Ok(Attempt::Declined);
    }
    check_constraints_early(backend, statement);
    let is_query = prepared.query().is_some();
    match is_query {
        true => select::check_locking_allowed(backend, prepared)?,
        false => modify::begin_write(backend, prepared)?,
    }
    // The statements that this one runs must not inherit the demand.
    let demand = on_demand::replace_demand(&mut backend.state, None);
    let route = match prepared.single_row_plan() {
        Some(plan) => Some((plan, false)),
        None if is_query => match select::choose_route(backend, prepared, params, demand)? {
            Route::Short(plan) => Some((plan, false)),
            Route::Analytics => None,
        },
        None => Some(modify::choose_write_plan_for(backend, prepared, Some(params))?),
    };
    let Some((plan, can_split)) = route.filter(|(plan, _)| plan.row_query().is_none()) else {
        on_demand::replace_demand(&mut backend.state, demand);
        statements::leave_snapshot_open(backend);
        return Ok(Attempt::Declined);
    };
    debug_assert!(
        !is_query || options.rows_max.is_none() || plan.is_read_only(),
        "it would lock rows beyond the limit"
    );
    options.describe_to(prepared, client);
    let can_escalate = if is_query { !needs_core(prepared, &plan) } else { can_split };
    let mut started = Started::new(statement, plan, can_escalate, demand, client);
    let slice = started.run_first_slice(backend, statement, client);
    if let Ok(done) = &slice
        && !client.is_laden()
        && started.output.pending.rows.is_empty()
    {
        let tag = match is_query {
            true => Tag::rows("SELECT", started.output.sent),
            false => modify::complete_write(backend, prepared, params, done.rows)?,
        };
        // Most statements that need an end only store sequence positions, for which they need not wait.
        if !needs_end_statement(backend) || backend.store_sequence_values().map(|()| !needs_end_statement(backend))? {
            return Ok(Attempt::Done(tag));
        }
    }
    started.first_slice = Some(slice);
    Ok(Attempt::Unfinished(Box::new(Unfinished(started))))
}

impl<'a> Unfinished<'a> {
    pub(super) async fn finish(
        mut self: Box<Self>,
        backend: &mut Backend,
        statement: &StatementContext<'a>,
        mut client: ClientRef<'_>,
    ) -> Result<Completed, Failure> {
        let mut done = match statement.prepared.query() {
            Some(_) => select::continue_query(backend, statement, &mut self.0, &mut client).await,
            None => {
                let written = modify::continue_write(backend, statement, &mut self.0, &mut client).await;
                modify::check_constant_errors(backend, statement.prepared, statement.params, written)
            }
        };
        if done.is_ok() && needs_end_statement(backend) {
            done = Box::pin(backend.end_statement(statement.deadline, &mut client)).await.and(done);
        }
        conclude(backend, statement.prepared, done, &mut client)
    }

    /// Undoes a plain read, for a caller that cannot wait.
    pub(super) fn abandon(mut self, backend: &mut Backend, client: &mut impl Client) -> Result<(), SqlError> {
        if let Some(Err(Stop::Wait(ticket))) = self.0.first_slice {
            backend.core.with_shard(|shard| shard.cancel_wait(ticket));
        }
        self.0.output.discard(client);
        backend.restart_statement()?;
        statements::leave_snapshot_open(backend);
        Ok(())
    }
}
