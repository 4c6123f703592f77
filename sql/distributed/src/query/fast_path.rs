//! Single-shard fast path. A session on a reader core or on another shard's coordinator forwards a statement to the
//! shard that stores its rows.
//!
//! ```text
//!   client ---> offloaded session ---- statement, Sync ----> a shard of this server, on any core
//!          <---                   <--- rows, tag ----------
//! ```
//!
//! A fast-path statement is a transaction of its own on one shard: a query, or a write of one row that no constraint
//! ties to other rows. The primary core is not involved, and the fast-path gate makes that safe.

use std::pin::pin;
use std::rc::Rc;
use std::sync::Arc;

use cairn_sql_binder::remote::TableReference;
use cairn_sql_binder::tree::{Insert, InsertSource, Statement};
use cairn_sql_catalog::schema::Column;
use cairn_sql_exec::backend::Backend;
use cairn_sql_exec::client::Client;
use cairn_sql_exec::core::reader::retry_on_primary_error;
use cairn_sql_exec::execute::locality;
use cairn_sql_exec::execute::statements::{Completed, ResultOptions};
use cairn_sql_exec::failure::Failure;
use cairn_sql_exec::plan::prepared::Prepared;
use cairn_sql_exec::plan::revalidate;
use cairn_sql_exec::quota;
use cairn_sql_router::placement::StatementLocation;
use cairn_sql_router::route::{FastPathStatement, table_with_key_update};
use cairn_sql_router::sharding::{distribution_columns, set_for_values};
use cairn_sql_short::{RowView, eval_constant};
use cairn_sql_types::{Datum, SqlError, SqlState};

use crate::constraints::cross_shard;
use crate::participant::connection::{ExecutionMode, RemoteSession, RowBatch};
use crate::participant::settings::{self, set_command};
use crate::participant::{databases, replica_sets, session_context};
use crate::query::results::{self, RemoteResult};
use crate::query::routing;
use crate::state::RemoteStateExt;

/// The `lock_timeout` of a fast-path statement. After it the statement is retried on the primary core, which detects
/// deadlocks and may itself be waiting for the permit.
const LOCK_TIMEOUT: &str = "10ms";

/// The outcome of a statement on the single-shard fast path.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub enum FastPathOutcome {
    /// The result is final, even if it is an error. The statement must not be run again.
    Answered,
    /// The statement had no effect, because of a temporary conflict such as a lock or a closed gate.
    Hindered,
    /// The statement had no effect, and must run on the primary core.
    #[default]
    Refused,
}

/// An offloaded session's connection to one shard.
pub(crate) struct ShardConnection {
    shard: Arc<str>,
    remote: RemoteSession,
    /// The catalog version for which the remote session has received its `search_path`.
    catalog_version: u64,
}

/// Returns the outcome of the last fast-path statement.
pub fn fast_path_outcome(backend: &Backend) -> FastPathOutcome {
    backend.remote_state.get().fast_path_outcome
}

/// Closes the session's connections to shards when it leaves this core, because its settings may then change.
pub fn close_shard_connections(backend: &mut Backend) {
    backend.remote_state.get_mut().shard_connections.clear();
}

/// Returns the shard to which an autocommit statement can be sent on the fast path, and whether the statement
/// writes.
pub(crate) fn fast_path_target(
    backend: &mut Backend,
    prepared: &Prepared,
    params: &[Datum],
) -> Option<(Arc<str>, bool)> {
    match (
        prepared.fast_path.get_or_init(|| classify_for_fast_path(backend, prepared)).as_ref()?,
        prepared.statement()?,
    ) {
        (FastPathStatement::Query(mentions), _) => {
            let mut shards = mentions.iter().map(|mention| single_shard_of(backend, mention, params));
            let first = shards.next()??;
            shards.all(|other| other.as_ref() == Some(&first)).then_some((first, false))
        }
        (FastPathStatement::Change(mention), _) => {
            routing::keys_from_conditions(backend, mention, mention.table.primary_key(), params)
                .filter(|keys| keys.len() == 1)?;
            Some((single_shard_of(backend, mention, params)?, true))
        }
        (FastPathStatement::Insert, Statement::Insert(insert)) => {
            Some((shard_of_new_row(backend, insert, params)?, true))
        }
        (FastPathStatement::Insert, _) => None,
    }
}

fn classify_for_fast_path(backend: &mut Backend, prepared: &Prepared) -> Option<FastPathStatement> {
    let (StatementLocation::Remote(location), flags) =
        (locality::locate_statement(backend, prepared), prepared.bound.as_ref()?.flags)
    else {
        return None;
    };
    let needs_primary = flags.volatile || flags.acts || flags.on_core || flags.procedures || flags.sequences;
    let is_plain =
        !(needs_primary || flags.system || flags.sizes || flags.relation_counts || flags.locking || flags.staged);
    if !is_plain
        || !prepared.notices().is_empty()
        || !location.sets.iter().all(|set| backend.core.services.has_shard(set))
    {
        return None;
    }
    let mut statement = prepared.statement()?.clone();
    let is_tied = statement.target().is_some_and(|table| {
        routing::has_shard_local_foreign_keys(backend, table)
            || session_context::has_role_dependent_check(table, &backend.catalog())
    });
    if is_tied
        || table_with_key_update(&statement).is_some()
        || cross_shard::affects_cross_shard_constraints(backend, prepared)
    {
        return None;
    }
    if !routing::can_push_down(backend, prepared, &mut statement) {
        return None;
    }
    let mut mentions = statement.table_references();
    match &statement {
        Statement::Query(_) => {
            mentions.retain(|mention| mention.table.copies.is_empty());
            Some(FastPathStatement::Query(mentions))
        }
        Statement::Update(update)
            if update.assignments.iter().any(|(column, _)| update.table.primary_key().contains(column)) =>
        {
            None
        }
        Statement::Update(_) | Statement::Delete(_) if mentions.len() == 1 => {
            mentions.pop().map(FastPathStatement::Change)
        }
        // The coordinator and the shard both evaluate the key, so it must be immutable. Only the primary core
        // evaluates defaults.
        Statement::Insert(insert) if mentions.is_empty() && !flags.stable && insert.defaults.is_empty() => {
            (!insert.table.columns.iter().any(Column::has_coordinator_default)).then_some(FastPathStatement::Insert)
        }
        _ => None,
    }
}

/// Returns the only shard that can have the rows. Errors are ignored, because the primary core runs into them again
/// and reports them.
fn single_shard_of(backend: &Backend, mention: &TableReference, params: &[Datum]) -> Option<Arc<str>> {
    let [shard] = routing::route_mention(backend, mention, params).ok()?.sets.try_into().ok()?;
    Some(shard)
}

fn shard_of_new_row(backend: &Backend, insert: &Insert, params: &[Datum]) -> Option<Arc<str>> {
    let (table, InsertSource::Values(rows)) = (&insert.table, &insert.source) else { return None };
    let [row] = rows.as_slice() else { return None };
    if table.spread.is_none() {
        return table.clusters.first().cloned();
    }
    let value = |column: &usize| {
        let (value, ty) = (&row[insert.columns.iter().position(|given| given == column)?], table.columns[*column].ty);
        backend
            .with_fold_context(|context| eval_constant(value, ty, params, context))
            .ok()
            .filter(|value| !value.is_null())
    };
    let key: Vec<Datum> = distribution_columns(table).iter().map(value).collect::<Option<_>>()?;
    table.clusters.get(set_for_values(table, &key).ok()?).cloned()
}

/// Runs an offloaded session's statement on remote tables.
pub async fn run_fast_path(
    backend: &mut Backend,
    prepared: Rc<Prepared>,
    params: &[Datum],
    options: ResultOptions<'_>,
    client: &mut impl Client,
) -> Result<Completed, Failure> {
    backend.remote_state.get_mut().fast_path_outcome = FastPathOutcome::Refused;
    let (core, prepared) = (backend.core.clone(), revalidate::rebind_if_stale(backend, prepared).await?);
    let (Some(reader), Some((shard, changes))) = (&core.reader, fast_path_target(backend, &prepared, params)) else {
        return Err(retry_on_primary_error().into());
    };
    let values = results::encode_params(backend, &prepared, params)?;
    reader.started.set(true);
    backend.remote_state.get_mut().fast_path_outcome = FastPathOutcome::Hindered;
    // Take the permit before checking the snapshot guard: DDL may have closed and reopened the gate since the guard
    // was taken.
    let permit = reader.catalog_snapshot.gate.try_permit(changes);
    let permit = permit
        .filter(|_| reader.snapshot_guard.get().is_some_and(|guard| reader.catalog_snapshot.tide.is_valid(guard)));
    let permit = permit.ok_or_else(retry_on_primary_error)?;
    backend.remote_state.get_mut().fast_path_outcome = FastPathOutcome::Refused;
    let mut connection = take_shard_connection(backend, &shard).await?;
    results::queue_remote_statement_with_mode(
        backend,
        ExecutionMode::Autocommit,
        &mut connection.remote,
        (prepared.text_as_bound(), &values),
    )?;
    let response = await_fast_path_result(backend, connection, changes).await;
    let was_locked = response.as_ref().is_err_and(|error| error.state() == SqlState::LOCK_NOT_AVAILABLE);
    // If the gate closed meanwhile, a query may have missed a multi-shard transaction and seen a later one.
    if was_locked || !(changes || permit.is_valid()) {
        backend.remote_state.get_mut().fast_path_outcome = FastPathOutcome::Hindered;
        return Err(retry_on_primary_error().into());
    }
    drop(permit);
    let is_all =
        |all: &RowBatch| all.tag.is_some() && options.rows_max.is_none_or(|most| all.rows.len() as u64 <= most);
    if !changes && response.as_ref().is_ok_and(|batch| !is_all(batch)) {
        return Err(retry_on_primary_error().into());
    }
    backend.remote_state.get_mut().fast_path_outcome = FastPathOutcome::Answered;
    backend.statistics.count_transaction(response.is_ok());
    if let (Err(error), true) = (&response, backend.repeats_failures()) {
        backend.statistics.count_error(error);
    }
    let RowBatch { rows, tag } = response?;
    let mut answer = RemoteResult::begin(&prepared, options, client);
    let rows = results::decode_rows(backend, &rows, answer.columns.iter().map(|column| column.ty.id))?;
    backend.with_eval_context(|context| {
        rows.iter().try_for_each(|row| client.row(context, answer.columns, options.formats, &RowView::values(row)))
    })?;
    tag.inspect(|tag| answer.add_command_tag(tag));
    Ok(answer.finish())
}

/// Takes or opens the connection to a shard. An offloaded session cannot change its settings, but a change of
/// schemas, roles or privileges can change how its `search_path` resolves.
async fn take_shard_connection(backend: &mut Backend, shard: &Arc<str>) -> Result<ShardConnection, SqlError> {
    // Read before any wait, during which the catalog may change.
    let catalog_version = backend.catalog_version();
    let connections = &mut backend.remote_state.get_mut().shard_connections;
    connections.retain_mut(|connection| connection.shard != *shard || connection.remote.is_open());
    let known = connections.iter().position(|connection| connection.shard == *shard);
    let known = match known.map(|at| connections.swap_remove(at)) {
        Some(connection) if connection.catalog_version == catalog_version => return Ok(connection),
        known => known,
    };
    let mut settings = settings::remote_settings(backend, &[])?;
    settings.retain(|(name, _)| name != "lock_timeout");
    settings.push(("lock_timeout".to_owned(), LOCK_TIMEOUT.to_owned()));
    let out_of_band = || replica_sets::out_of_band_sender(&backend.core, shard);
    let mut remote = match known {
        Some(connection) => connection.remote,
        None => {
            databases::open_remote_session(
                &backend.core,
                shard,
                &backend.activity.user,
                backend.database.oid,
                out_of_band,
            )
            .await?
        }
    };
    remote.command(&set_command(&settings)).await?;
    Ok(ShardConnection { shard: shard.clone(), remote, catalog_version })
}

/// Waits for the response, even after a cancel request: only the shard knows whether the cancellation arrived in
/// time.
async fn await_fast_path_result(
    backend: &mut Backend,
    mut connection: ShardConnection,
    changes: bool,
) -> Result<RowBatch, SqlError> {
    let (response, is_stopped) = {
        let (stop, mut answer) = (connection.remote.cancel_handle(), pin!(connection.remote.next_batch()));
        // The statement is a transaction of its own, which exists only on the shard.
        let timeout = async {
            match quota::transaction_timeout(backend) {
                Some(timeout) => backend.core.sleep(timeout).await,
                None => std::future::pending().await,
            }
        };
        tokio::select! {
            biased;
            response = &mut answer => (response, false),
            () = timeout => {
                stop();
                (answer.await.map_err(|error| report_timeout(backend, error)), true)
            }
            () = backend.cancel.raised() => {
                stop();
                (answer.await, true)
            }
        }
    };
    let response = response.map_err(|error| if changes { connection.remote.commit_error(error) } else { error });
    // If the result exceeds one batch, the remaining rows and the connection are discarded.
    if !connection.remote.in_flight && !is_stopped {
        backend.remote_state.get_mut().shard_connections.push(connection);
    }
    response
}

/// Terminates the session if the transaction timeout has cancelled its statement. The statement's error is not FATAL,
/// because only the primary core can close the connection, which it does next.
fn report_timeout(backend: &Backend, error: SqlError) -> SqlError {
    if error.state() != SqlState::QUERY_CANCELED {
        return error;
    }
    let mut error = quota::terminate_for_timeout(backend);
    error.fields_mut().fatal = false;
    error
}
