//! Compiled statements, the first case of distributed execution. What does not depend on the parameters is decided once,
//! so that an execution only hashes its key and runs on one shard.

use std::rc::Rc;
use std::sync::Arc;
use std::time::Instant;

use cairn_sql_binder::TableUse;
use cairn_sql_binder::remote::{RemoteDeparser, insert_clauses};
use cairn_sql_binder::tree::{Insert, InsertSource, Statement};
use cairn_sql_catalog::schema::Column;
use cairn_sql_exec::backend::Backend;
use cairn_sql_exec::client::Client;
use cairn_sql_exec::command_name::command_name;
use cairn_sql_exec::execute::modify;
use cairn_sql_exec::execute::statements::{Completed, ResultOptions, is_plain_read};
use cairn_sql_exec::failure::Failure;
use cairn_sql_exec::plan::prepared::Prepared;
use cairn_sql_exec::plan::revalidate::params_of;
use cairn_sql_router::compiled::{CompiledRoute, Target};
use cairn_sql_router::route::table_with_key_update;
use cairn_sql_router::sharding::{insert_values_clause, types_of};
use cairn_sql_types::Datum;

use crate::constraints::cross_shard;
use crate::dml::by_coordinator::has_coordinated_actions;
use crate::dml::insert;
use crate::participant::connection::ExecutionMode;
use crate::participant::local::LONG_TEXT_BYTES;
use crate::participant::{pool, session_context, sole};
use crate::query::local_route::local_target;
use crate::query::shard_statement::{Execution, ShardStatement};
use crate::query::{replicas, routing};
use crate::state::RemoteStateExt;
use crate::transaction::coordinator;

/// How a statement reaches its shard.
pub(crate) enum Compiled {
    /// It is sent unchanged apart from its policies, if its route gives one shard.
    Unchanged(ShardStatement),
    /// The coordinator computes the one row of an INSERT, for example from a sequence, and adds it to the parameters.
    ComputedRow(ShardStatement),
    /// It takes the general path.
    General,
}

/// Returns the route to the rows that a statement names. Its triggers, routines and constraints may need other shards.
pub(crate) fn route_of(prepared: &Prepared) -> Option<&CompiledRoute> {
    let compile = || match prepared.statement()? {
        Statement::Merge(_) | Statement::Ddl(_) | Statement::Utility(_) => None,
        _ if prepared.tables().is_empty() || prepared.text.len() > LONG_TEXT_BYTES => None,
        statement => CompiledRoute::compile(&mut statement.clone()),
    };
    prepared.local_route.get_or_init(compile).as_ref()
}

/// Returns the compiled form of a statement that is bound to the current catalog and settings.
pub(crate) fn compiled(backend: &mut Backend, prepared: &Prepared) -> Rc<Compiled> {
    prepared.attachment(|| compile(backend, prepared).unwrap_or(Compiled::General))
}

/// Runs a statement in its compiled form. Returns `None`, without any effect, if it needs the general path.
pub(crate) async fn run_compiled(
    backend: &mut Backend,
    prepared: &Prepared,
    params: &[Datum],
    options: ResultOptions<'_>,
    deadline: Option<Instant>,
    client: &mut impl Client,
) -> Result<Option<Completed>, Failure> {
    // Writes to global tables must reach their replicas first.
    let has_own_writes = backend.state.active_ref().is_some_and(|active| active.txn.has_writes());
    if prepared.tables().is_empty() || has_own_writes || prepared.has_stale_literals(&backend.settings) {
        return Ok(None);
    }
    let (compiled, with_row) = (compiled(backend, prepared), &mut Vec::new());
    let (statement, shard, params) = match (&*compiled, prepared.statement()) {
        (Compiled::Unchanged(statement), Some(bound)) => {
            let Some(shard) = choose_shard(backend, prepared, params) else { return Ok(None) };
            begin_access(backend, prepared, bound)?;
            (statement, shard, params)
        }
        (Compiled::ComputedRow(statement), Some(bound @ Statement::Insert(new))) => {
            begin_access(backend, prepared, bound)?;
            insert::check_constants(backend, prepared, params)?;
            let (into, rows) = Box::pin(insert::compute_insert_rows(backend, new, prepared, params, deadline)).await?;
            let (shard, row) = insert::route_new_rows(backend, &new.table, &into, rows, deadline)
                .await?
                .pop()
                .expect("the statement has one row");
            with_row.extend(params.iter().take(prepared.params().len()).cloned().chain(row));
            (statement, new.table.clusters[shard].clone(), &with_row[..])
        }
        _ => return Ok(None),
    };
    // The catalog shard logs its sequence values only at the end of the statement.
    let is_whole = options.alone && !backend.in_block() && matches!(*compiled, Compiled::Unchanged(_));
    let target = ShardTarget { statement, shard: &shard, params, is_whole };
    run_on_shard(backend, prepared, target, options, deadline, client).await.map(Some)
}

/// A compiled statement with its shard and its parameters.
pub(super) struct ShardTarget<'a> {
    pub(super) statement: &'a ShardStatement,
    pub(super) shard: &'a Arc<str>,
    pub(super) params: &'a [Datum],
    /// The transaction ends with the statement, which leaves nothing for the coordinator to do.
    pub(super) is_whole: bool,
}

/// Runs a statement that has passed [`begin_access`].
pub(super) async fn run_on_shard(
    backend: &mut Backend,
    prepared: &Prepared,
    ShardTarget { statement, shard, params, is_whole }: ShardTarget<'_>,
    options: ResultOptions<'_>,
    deadline: Option<Instant>,
    client: &mut impl Client,
) -> Result<Completed, Failure> {
    backend.statistics.flag_shards(&backend.core, std::slice::from_ref(shard));
    let state = backend.remote_state.get_mut();
    state.is_autocommit = is_whole && pool::has_no_local_work(&backend.state);
    let mode = if is_plain_read(prepared) { ExecutionMode::Autocommit } else { ExecutionMode::Incremental };
    let alone = state.can_commit_alone().then_some(mode);
    if alone.is_some() && prepared.query().is_none() && !backend.core.is_coordinator() {
        Box::pin(coordinator::wait_for_catalog_log(backend, deadline)).await?;
    }
    options.describe_to(prepared, client);
    statement.run(backend, Execution { shard, params, options, alone, deadline }, client).await
}

/// Checks and records what the statement is about to do to its tables.
pub(super) fn begin_access(backend: &mut Backend, prepared: &Prepared, statement: &Statement) -> Result<(), Failure> {
    let only_reads = prepared.query().is_some() && !prepared.locks();
    if !only_reads {
        backend.check_tables_writable(command_name(statement), prepared.tables())?;
        statement.target().inspect(|table| backend.activity.record_remote_write(table.oid));
    }
    backend.remote_state.get_mut().only_reads = only_reads;
    Ok(())
}

pub(crate) fn choose_shard(backend: &Backend, prepared: &Prepared, params: &[Datum]) -> Option<Arc<str>> {
    let route = route_of(prepared)?;
    match local_target(backend, route, params)? {
        Target::Shard(shard) => route.has_replicas_on(shard).then(|| shard.clone()),
        Target::Any if let Some(shard) = sole::shard(backend).filter(|shard| route.has_replicas_on(shard)) => {
            Some(shard.clone())
        }
        Target::Any => replicas::shard_for_global_query(backend, prepared).filter(|shard| route.has_replicas_on(shard)),
    }
}

#[cold]
fn compile(backend: &mut Backend, prepared: &Prepared) -> Option<Compiled> {
    let (flags, statement, catalog) = (prepared.bound.as_ref()?.flags, prepared.statement()?, backend.catalog());
    let is_on_shards = |used: &TableUse| {
        catalog.table(used.table).is_some_and(|table| match table.clusters.is_empty() {
            true => replicas::can_read_replica(table, used),
            false => !(used.write && session_context::has_role_dependent_check(table, &catalog)),
        })
    };
    let reads_catalog = flags.system || flags.clusters || flags.sequences || flags.sizes || flags.relation_counts;
    if flags.procedures
        || flags.staged
        || reads_catalog
        || prepared.text.len() > LONG_TEXT_BYTES
        || !prepared.tables().iter().all(is_on_shards)
        || modify::fires_triggers(backend, prepared)
        || has_cross_shard_effects(backend, prepared)
    {
        return None;
    }
    let columns = prepared.columns().unwrap_or(&[]).to_vec();
    if flags.has_policies {
        if flags.acts || flags.on_core || prepared.locks() || has_coordinated_actions(statement, &catalog) {
            return None;
        }
        let settings = route_of(prepared).map(|_| backend.bind_settings())?;
        let text = backend.with_eval_context(|eval| {
            Ok(RemoteDeparser { catalog: &catalog, settings: &settings, eval, params: &[] }
                .secured_statement(statement))
        });
        return Some(Compiled::Unchanged(ShardStatement::new(text.ok()??, params_of(prepared), columns)));
    }
    let has_defaults = !matches!(statement, Statement::Insert(insert) if !shard_has_defaults(insert));
    if has_defaults
        && !(flags.acts || flags.on_core)
        && route_of(prepared).is_some()
        && routing::can_push_down(backend, prepared, &mut statement.clone())
    {
        let text = prepared.text_as_bound().to_owned();
        return Some(Compiled::Unchanged(ShardStatement::new(text, params_of(prepared), columns)));
    }
    let Statement::Insert(new) = statement else { return None };
    let is_one_row =
        matches!(&new.source, InsertSource::Values(rows) if rows.len() == 1) && new.source.to_query().is_none();
    if !is_one_row
        || statement.split_returning().is_some()
        || !insert::can_forward_insert_clauses(&backend.catalog(), new, prepared)
    {
        return None;
    }
    let clauses = insert_clauses(prepared.text_as_bound()).ok()?;
    let into = Vec::from_iter(new.columns.iter().copied().chain(new.defaults.iter().map(|(column, _)| *column)));
    let alias = if clauses.alias.is_empty() { String::new() } else { format!(" AS {}", clauses.alias) };
    let values = insert_values_clause(&new.table, &into, 1, prepared.params().len());
    let text = format!("INSERT INTO {}{alias} {values} {}", backend.qualified_table_name(&new.table), clauses.tail);
    let params = [params_of(prepared), types_of(&new.table, &into)].concat();
    Some(Compiled::ComputedRow(ShardStatement::new(text, params, columns)))
}

/// Returns whether a write may move rows to another shard, or affect a cross-shard constraint.
pub(crate) fn has_cross_shard_effects(backend: &mut Backend, write: &Prepared) -> bool {
    // The constraints depend on this field, which another statement may have set.
    let relocating = backend.remote_state.get_mut().relocating_table.take();
    let is_constrained = cross_shard::affects_cross_shard_constraints(backend, write);
    backend.remote_state.get_mut().relocating_table = relocating;
    is_constrained || write.statement().and_then(table_with_key_update).is_some()
}

/// Returns whether a shard's definition of the table has the defaults that an INSERT uses. It may lack those of domains.
fn shard_has_defaults(insert: &Insert) -> bool {
    let columns = &insert.table.columns;
    !columns.iter().any(Column::has_coordinator_default)
        && insert.defaults.iter().all(|(column, _)| columns[*column].default.is_some())
}
