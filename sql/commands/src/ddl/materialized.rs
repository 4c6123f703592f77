//! REFRESH MATERIALIZED VIEW.

use std::sync::Arc;
use std::time::Instant;

use cairn_sql_binder::tree::Query;
use cairn_sql_catalog::Oid;
use cairn_sql_catalog::schema::{Index, Materialized, Table, TableKind};
use cairn_sql_exec::auth::parameters::denied;
use cairn_sql_exec::auth::role_switch::RestrictedScope;
use cairn_sql_exec::backend::Backend;
use cairn_sql_exec::client::{Client, Severity};
use cairn_sql_exec::execute::statements::Completed;
use cairn_sql_exec::execute::{select, stages};
use cairn_sql_exec::failure::Failure;
use cairn_sql_exec::functions::side_effects;
use cairn_sql_exec::plan::prepared::Prepared;
use cairn_sql_exec::transaction::deferred_triggers::count_deferred_triggers;
use cairn_sql_short::Stop;
use cairn_sql_short::ddl::row_changes::Replacement;
use cairn_sql_short::ddl::{ScanPosition, Task};
use cairn_sql_types::memory_quota::MemoryCharge;
use cairn_sql_types::{SqlError, SqlState};

use crate::ddl::{DdlContext, apply, stop_from_catalog_error};

/// Runs the refresh as the view's owner, because the query can call that role's functions. Any parameters that
/// those functions change are restored afterwards.
pub(crate) async fn refresh_materialized_view(
    backend: &mut Backend,
    prepared: &Prepared,
    table: &Table,
    query: Option<&Query>,
    is_concurrent: bool,
    deadline: Option<Instant>,
    client: &mut impl Client,
) -> Result<Completed, Failure> {
    let owner = backend.catalog().action_role(table).unwrap_or_else(|| backend.session_identity().identity.role);
    let scope = RestrictedScope::enter(backend, owner);
    let deferred = count_deferred_triggers(&backend.state);
    let refresh = async {
        let completed =
            Box::pin(replace_view_rows(backend, prepared, table, query, is_concurrent, deadline, client)).await?;
        side_effects::apply_side_effects(backend, deadline, client).await?;
        if count_deferred_triggers(&backend.state) > deferred {
            return Err(Failure::from(denied("cannot fire deferred trigger within security-restricted operation")));
        }
        Ok(completed)
    };
    let refreshed = refresh.await;
    scope.leave(backend);
    refreshed
}

async fn replace_view_rows(
    backend: &mut Backend,
    prepared: &Prepared,
    table: &Table,
    query: Option<&Query>,
    is_concurrent: bool,
    deadline: Option<Instant>,
    client: &mut impl Client,
) -> Result<Completed, Failure> {
    let materialized = match query {
        Some(query) => stages::materialize_staged_query(backend, query, prepared, &[], deadline).await?,
        None => None,
    };
    let query = materialized.as_ref().and_then(Prepared::query).or(query);
    if let Some(query) = query.filter(|_| is_concurrent) {
        if write_differences(backend, materialized.as_ref().unwrap_or(prepared), table, query, deadline).await? {
            return Ok(Completed::tag("REFRESH MATERIALIZED VIEW"));
        }
        let message =
            format!("materialized view \"{}\" is too large to refresh without blocking its readers", table.name);
        client.notice(Severity::Notice, &SqlError::new(SqlState::SUCCESSFUL_COMPLETION, message));
    }
    let empty =
        |ddl: &mut DdlContext<'_>| ddl.reset_materialized_view(table.oid, query.is_some()).map(|()| String::new());
    apply::change_catalog(backend, deadline, client, false, &[empty]).await?;
    if let Some(query) = query {
        let table = backend.catalog().table(table.oid).cloned();
        let table = table.ok_or_else(|| SqlError::internal("locked table is missing from the catalog"))?;
        let running =
            select::start_query(backend, query, materialized.as_ref().unwrap_or(prepared), &[], deadline).await?;
        apply::fill_table_from_query(backend, &table, running, deadline).await?;
        let index = |ddl: &mut DdlContext<'_>| {
            let fill = |index: &Arc<Index>| Task::FillIndex { table: table.clone(), index: index.clone() };
            ddl.tasks.extend(table.indexes.iter().map(fill));
            Ok(String::new())
        };
        apply::change_catalog(backend, deadline, client, false, &[index]).await?;
    }
    Ok(Completed::tag("REFRESH MATERIALIZED VIEW"))
}

/// Updates the view in place, so that readers continue at their snapshots. Returns `false` and writes nothing if the old
/// or the new rows might not fit in a transaction.
async fn write_differences(
    backend: &mut Backend,
    prepared: &Prepared,
    table: &Table,
    query: &Query,
    deadline: Option<Instant>,
) -> Result<bool, Failure> {
    /// The estimated size of one deletion in the write set.
    const DELETE_BYTES: u64 = 64;
    apply::require_all_rows_visible(backend, table.oid)?;
    let limit = backend.core.with_shard(|shard| shard.batch_bytes_max()).min(backend.memory_quota().available());
    let bytes_max = limit / (2 * table.spaces().count());
    let engine = backend.core.engines.get(table.space.engine());
    if engine.is_some_and(|engine| engine.estimate_rows(table.space) * DELETE_BYTES > bytes_max as u64) {
        return Ok(false);
    }
    let (mut replacement, mut memory) = (Replacement::default(), MemoryCharge::default());
    let mut running = select::start_query(backend, query, prepared, &[], deadline).await?;
    while let Some(rows) = backend.interruptible(deadline, running.rows.next()).await? {
        let bytes = replacement.add(table, &rows?)?;
        if bytes > bytes_max {
            return Ok(false);
        }
        backend.charge_memory(&mut memory, bytes)?;
        backend.yield_and_check(deadline).await?;
    }
    select::finish_query(backend, &running);
    drop(running);
    let (catalog, table) = (backend.catalog(), Arc::new(table.clone()));
    let step = |backend: &mut Backend, place: &mut ScanPosition| {
        backend.run_ddl_step(&catalog, |mut data| replacement.step(&mut data, &table, place))
    };
    apply::run_steps(backend, step, deadline).await.map_err(apply::Interruption::into_failure)?;
    Ok(true)
}

impl DdlContext<'_> {
    /// Empties the materialized view and sets its `populated` flag.
    fn reset_materialized_view(&mut self, oid: Oid, populated: bool) -> Result<(), Stop> {
        self.empty_table(oid)?;
        let mut changed = (*self.table(oid)?).clone();
        let query = changed.materialized().ok_or_else(|| SqlError::internal("materialized view has no query"))?;
        changed.kind = TableKind::Materialized(Arc::new(Materialized { view: query.view.clone(), populated }));
        self.edit.put_table(changed).map_err(stop_from_catalog_error)?;
        Ok(())
    }
}
