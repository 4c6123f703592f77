//! Statement execution in the simple and the extended query protocol.

use std::rc::Rc;

use cairn_sql_distributed::commit;
use cairn_sql_exec::audit::is_audited;
use cairn_sql_exec::backend::Backend;
use cairn_sql_exec::client::{Client, Formats};
use cairn_sql_exec::client_ref::ClientRef;
use cairn_sql_exec::core::activity;
use cairn_sql_exec::cumulative::record_fetch;
use cairn_sql_exec::execute::statements::{Completed, ResultOptions};
use cairn_sql_exec::execute::suspended::{self, PendingRows};
use cairn_sql_exec::execute::{modify, point_read};
use cairn_sql_exec::failure::Failure;
use cairn_sql_exec::plan::pool_bind;
use cairn_sql_exec::plan::prepare::{self, ParameterizedStatement};
use cairn_sql_exec::plan::prepared::Prepared;
use cairn_sql_exec::tag::Tag;
use cairn_sql_exec::transaction::handover::Mobility;
use cairn_sql_exec::transaction::state::TransactionState;
use cairn_sql_exec::transaction::{control, deferred, deferred_triggers};
use cairn_sql_parser::{parse, with_escapes};
use cairn_sql_types::Datum;

use crate::local::{departure, reader, reader_policy, statements};
use crate::long_messages::{self, LONG_BYTES};
use crate::portal::{NamedStatement, Portal, PortalState, no_portal};
use crate::session::Session;
use crate::state::{NamedObjects, SessionStateExt};
use crate::{audit, cumulative, dispatch, replan};

impl Session {
    /// Handles a Query message. Its statements share an implicit transaction unless they begin or end blocks.
    pub async fn simple_query(&mut self, text: &str, client: &mut impl Client) -> Result<(), Failure> {
        let backend = &mut self.backend;
        backend.begin_message()?;
        backend.end_pipeline();
        backend.record_statement_time();
        activity::report_active(backend, text);
        backend.session_state.get_mut().portals.remove("");
        backend.session_state.get_mut().statements.remove("");
        if commit::shard::is_request(text) && backend.is_participant() {
            return Ok(commit::shard::respond(backend, text, ClientRef::new(client)).await?);
        }
        // The statements that have run before a move may have changed how the text would be read.
        let movement = &mut backend.session_state.get_mut().movement;
        if movement.statements_done == 0 {
            movement.query_has_escapes = backend.settings.decoded().plain_escapes;
        }
        let text = if movement.query_has_escapes { with_escapes(text)? } else { text.into() };
        let text = &*text;
        if text.len() <= LONG_BYTES
            && let Some(ParameterizedStatement { prepared, params }) = prepare::lookup_simple_query(backend, text)
        {
            run_simple(backend, text, prepared, &params, true, client).await?;
            return end_implicit_transaction(backend, client).await;
        }
        let mobility = backend.mobility;
        let done = parse_and_run(backend, text, client).await;
        backend.mobility = mobility;
        done
    }

    /// Handles an Execute message, which starts or resumes a portal. `last` means that Sync follows directly.
    pub async fn execute(
        &mut self,
        name: &str,
        rows_max: Option<u64>,
        last: bool,
        client: &mut impl Client,
    ) -> Result<(), Failure> {
        let backend = &mut self.backend;
        backend.begin_message()?;
        if is_audited(backend) {
            return Box::pin(audit::execute(self, name, rows_max, last, client)).await;
        }
        backend.record_execute_time();
        let portal = backend.session_state.get_mut().portals.get_mut(name).ok_or_else(|| no_portal(name))?;
        let statement = portal.statement.clone();
        let (params, formats) = (std::mem::take(&mut portal.params), std::mem::take(&mut portal.formats));
        let progress = std::mem::replace(&mut portal.progress, PortalState::Done);
        let mut micros = portal.micros;
        let completed = match progress {
            PortalState::New => {
                let prepared = replan::revalidate_statement(backend, &statement);
                activity::report_active(backend, &prepared.text);
                let options = ResultOptions { formats: &formats, rows_max, describe: false, alone: last };
                let completed = if may_move(backend, &prepared, &params, options) {
                    match statements::run(backend, &prepared, &params, options, client).await {
                        Err(Failure::Move) => {
                            if let Some(portal) = backend.session_state.get_mut().portals.get_mut(name) {
                                (portal.params, portal.formats, portal.progress) = (params, formats, PortalState::New);
                            }
                            return Err(Failure::Move);
                        }
                        completed => completed,
                    }
                } else if let Some(completed) = try_point_read(backend, &prepared, &params, options, client) {
                    Ok(completed)
                } else if let Some(name) = prepared.non_transactional_command().filter(|_| !backend.core.is_reader()) {
                    Box::pin(run_and_commit(backend, name, prepared.clone(), options, client)).await
                } else {
                    dispatch::run_statement(backend, prepared.clone(), &params, options, client).await
                };
                if let Ok(completed) = &completed {
                    micros =
                        cumulative::record_execute(backend, prepared, cumulative::rows_of(completed, rows_max), last);
                }
                completed
            }
            PortalState::Rows(pending) => {
                let completed = resume_portal(backend, &statement, pending, &formats, rows_max, client).await;
                if let Ok(completed) = &completed {
                    let rows = cumulative::rows_of(completed, rows_max);
                    micros += record_fetch(backend, &statement.prepared.borrow(), micros, rows);
                }
                completed
            }
            PortalState::Done => {
                dispatch::check_not_failed(&backend.state, &statement.prepared.borrow())?;
                Ok(Completed::Tag(done_tag(&statement)))
            }
        };
        // PostgreSQL suspends a query that reaches the limit even if no row is left. A coordinator needs no such step.
        let is_at_limit = rows_max.is_some()
            && matches!(&completed, Ok(Completed::Tag(tag)) if tag.parts().1 == rows_max)
            && statement.prepared.borrow().query().is_some()
            && !backend.is_participant();
        // BEGIN, COMMIT and DISCARD may have closed the portal.
        let mut portal = backend.session_state.get_mut().portals.get_mut(name);
        if let Some(portal) = &mut portal {
            portal.formats = formats;
        }
        match completed? {
            Completed::Tag(_) if is_at_limit => client.portal_suspended(),
            Completed::Tag(tag) => client.command_complete(&tag),
            Completed::Empty => client.empty_query(),
            Completed::Suspended(pending) => {
                client.portal_suspended();
                if let Some(portal) = portal {
                    (portal.progress, portal.micros) = (PortalState::Rows(pending), micros);
                }
            }
        }
        Ok(())
    }

    /// Handles a Sync message, which ends the implicit transaction. `failed` means that an error has already aborted
    /// it.
    pub async fn sync(&mut self, failed: bool, client: &mut impl Client) -> Result<(), Failure> {
        let backend = &mut self.backend;
        debug_assert!(!failed || !matches!(backend.state, TransactionState::Implicit(_)), "the error has aborted it");
        let statement = backend.statistics.awaiting_commit.take();
        end_implicit_transaction(backend, client).await?;
        cumulative::record_committed(backend, statement);
        Ok(())
    }

    /// Handles a Sync message that has nothing to commit. Returns `false` if the caller must use [`Self::sync`].
    #[inline]
    pub fn try_sync(&mut self) -> bool {
        let backend = &mut self.backend;
        if matches!(backend.state, TransactionState::Implicit(_)) {
            return false;
        }
        backend.end_pipeline();
        let statement = backend.statistics.awaiting_commit.take();
        cumulative::record_committed(backend, statement);
        true
    }
}

/// Runs a Query message that has no cached plan, except for the statements that have run on another core. It may pin
/// the session to the catalog shard.
async fn parse_and_run(backend: &mut Backend, text: &str, client: &mut impl Client) -> Result<(), Failure> {
    let is_on_reader = reader::number(&backend.core, backend.session_state.get()).is_some();
    let is_copy = is_on_reader || backend.mobility == Mobility::OnCoordinator;
    if text.len() > LONG_BYTES {
        if is_on_reader {
            return Err(Failure::Move);
        }
        departure::pin(backend);
        return long_messages::long_query(backend, text, client).await;
    }
    let mut done = std::mem::take(&mut backend.session_state.get_mut().movement.statements_done);
    let statements = parse(text).map_err(|error| if is_on_reader { Failure::Move } else { Failure::from(error) })?;
    if statements.is_empty() {
        client.empty_query();
        return Ok(());
    }
    let alone = statements.len() == 1;
    let run_rest = async {
        while let Some(statement) = statements.get(done) {
            let prepared = match is_copy {
                // The catalog shard reports the error, and audits it.
                true => prepare::bind_simple(backend, statement).map_err(|_| Failure::Move)?,
                false => {
                    let prepared = pool_bind::bind_simple_async(backend, statement).await;
                    prepared.inspect_err(|error| audit::record_unbound(backend, statement.text(), error))?
                }
            };
            if alone {
                prepare::cache_simple_query(backend, text, &prepared);
            }
            run_simple(backend, statement.text(), prepared, &[], alone, client).await?;
            departure::pin_after_work(backend);
            done += 1;
        }
        end_implicit_transaction(backend, client).await
    };
    let result = run_rest.await;
    if matches!(&result, Err(Failure::Move)) {
        backend.session_state.get_mut().movement.statements_done = done;
    }
    result
}

/// Returns whether a client's statement must not take the general path, because the session is on another core or
/// leaves for a shard's coordinator.
#[inline]
fn may_move(backend: &mut Backend, prepared: &Prepared, params: &[Datum], options: ResultOptions<'_>) -> bool {
    if !backend.core.is_reader() {
        reader_policy::record_statement(backend, prepared, options);
    }
    match backend.mobility {
        Mobility::Fixed => reader::number(&backend.core, backend.session_state.get()).is_some(),
        Mobility::OnCatalogShard => departure::should_leave(backend, prepared, params, options),
        Mobility::OnCoordinator => true,
    }
}

/// Runs one statement of a Query message and sends its command tag.
pub(crate) async fn run_simple(
    backend: &mut Backend,
    text: &str,
    prepared: Rc<Prepared>,
    params: &[Datum],
    alone: bool,
    client: &mut impl Client,
) -> Result<(), Failure> {
    if is_audited(backend) {
        return Box::pin(audit::run_simple(backend, text, prepared, params, alone, client)).await;
    }
    let formats = Formats::default();
    let options = ResultOptions { formats: &formats, rows_max: None, describe: true, alone };
    let mark = client.mark();
    let completed = if may_move(backend, &prepared, params, options) {
        statements::run(backend, &prepared, params, options, client).await?
    } else if let Some(completed) = try_point_read(backend, &prepared, params, options, client) {
        completed
    } else {
        match dispatch::run_statement(backend, prepared.clone(), params, options, client).await {
            Ok(completed) => completed,
            Err(failure) => {
                let failed = (prepared.clone(), failure);
                Box::pin(replan::retry_if_invalidated(backend, failed, (text, mark), options, client)).await?
            }
        }
    };
    // A violation of a deferred constraint must not discard the notices that the statement has sent.
    if alone
        && deferred_triggers::has_deferred_triggers(backend)
        && matches!(backend.state, TransactionState::Implicit(_))
    {
        Box::pin(deferred_triggers::fire_before_commit(backend, client)).await?;
    }
    if alone
        && matches!(&backend.state, TransactionState::Implicit(active) if active.deferrals.next_due(true).is_some())
    {
        Box::pin(deferred::check_pending_constraints(backend, true, backend.statement_deadline())).await?;
    }
    // Commit a single statement before completing it. Its output is still buffered, and is discarded if the commit
    // fails.
    if alone && let Err(failure) = end_implicit_transaction(backend, client).await {
        // As for a local constraint, the output precedes the violation of a deferred one on another replica set.
        if !matches!(&failure, Failure::Sql(error) if error.state().as_str().starts_with("23")) {
            client.rewind(mark);
        }
        return Err(failure);
    }
    cumulative::record(backend, &prepared, text, cumulative::rows_of(&completed, None), alone);
    match completed {
        Completed::Tag(tag) => client.command_complete(&tag),
        Completed::Empty => client.empty_query(),
        Completed::Suspended(_) => unreachable!("a simple query has no row limit"),
    }
    Ok(())
}

/// Runs an autocommit read on the point-read fast path. Returns `None` if it must take the general path.
#[inline]
pub(crate) fn try_point_read(
    backend: &mut Backend,
    prepared: &Prepared,
    params: &[Datum],
    options: ResultOptions<'_>,
    client: &mut impl Client,
) -> Option<Completed> {
    // Checked first, because statements in a transaction block never take this path.
    if !(options.alone && options.rows_max.is_none() && matches!(backend.state, TransactionState::Idle)) {
        return None;
    }
    let completed = point_read::run_point_read(backend, prepared, params, options, client)?;
    close_transaction_portals(backend.session_state.get_mut());
    Some(completed)
}

/// Commits the implicit transaction, at the end of a Query message or at Sync.
pub(crate) async fn end_implicit_transaction(backend: &mut Backend, client: &mut impl Client) -> Result<(), Failure> {
    backend.end_pipeline();
    match &backend.state {
        TransactionState::Implicit(active) if active.is_plain_read => Ok(control::commit_plain_read(backend).await?),
        TransactionState::Implicit(_) if backend.mobility == Mobility::OnCoordinator => {
            statements::commit_implicit(backend, client).await
        }
        TransactionState::Implicit(_) => Ok(control::commit_transaction(backend, client).await?),
        _ => Ok(()),
    }
}

/// Executes a command that must be alone in its transaction. As in PostgreSQL it commits without waiting for Sync,
/// so the messages that follow it, and when they arrive, make no difference.
async fn run_and_commit(
    backend: &mut Backend,
    command: &str,
    prepared: Rc<Prepared>,
    options: ResultOptions<'_>,
    client: &mut impl Client,
) -> Result<Completed, Failure> {
    dispatch::check_not_failed(&backend.state, &prepared)?;
    control::check_outside_block(backend, command, options)?;
    let completed =
        dispatch::run_statement(backend, prepared, &[], ResultOptions { alone: true, ..options }, client).await?;
    end_implicit_transaction(backend, client).await?;
    Ok(completed)
}

async fn resume_portal(
    backend: &mut Backend,
    statement: &NamedStatement,
    mut pending: PendingRows,
    formats: &Formats,
    rows_max: Option<u64>,
    client: &mut impl Client,
) -> Result<Completed, Failure> {
    dispatch::check_not_failed(&backend.state, &statement.prepared.borrow())?;
    let columns = statement.columns.clone().unwrap_or_else(|| [].into());
    let limit = rows_max.unwrap_or(u64::MAX);
    let sent = suspended::send_pending_rows(
        backend,
        &mut pending,
        &columns,
        formats,
        limit,
        backend.statement_deadline(),
        client,
    )
    .await?;
    Ok(match pending.rows.is_empty() && pending.more.is_none() {
        false => Completed::Suspended(pending),
        true => match &**statement.prepared.borrow() {
            write if write.statement().is_some_and(|write| write.target().is_some()) => {
                Completed::Tag(modify::write_tag(write, sent)?)
            }
            _ => Completed::rows("SELECT", sent),
        },
    })
}

/// Closes the portals that end with the transaction.
pub(crate) fn close_transaction_portals(named: &mut NamedObjects) {
    named.portals.retain(Portal::is_holdable);
}

/// The tag of a portal that is executed again after its end.
fn done_tag(statement: &NamedStatement) -> Tag {
    if statement.columns.is_some() { Tag::rows("SELECT", 0) } else { Tag::words("") }
}
