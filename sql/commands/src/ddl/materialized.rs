//! REFRESH MATERIALIZED VIEW.

use std::sync::Arc;
use std::time::Instant;

use cairn_sql_binder::tree::Query;
use cairn_sql_catalog::Oid;
use cairn_sql_catalog::schema::{Index, Materialized, Table, TableKind};
use cairn_sql_exec::auth::parameters::denied;
use cairn_sql_exec::auth::role_switch::RestrictedScope;
use cairn_sql_exec::backend::Backend;
use cairn_sql_exec::client::Client;
use cairn_sql_exec::execute::stages;
use cairn_sql_exec::execute::statements::Completed;
use cairn_sql_exec::failure::Failure;
use cairn_sql_exec::functions::side_effects;
use cairn_sql_exec::plan::prepared::Prepared;
use cairn_sql_exec::transaction::deferred_triggers::count_deferred_triggers;
use cairn_sql_short::Stop;
use cairn_sql_short::ddl::Task;
use cairn_sql_types::SqlError;

use crate::ddl::{DdlContext, apply, stop_from_catalog_error};

/// Runs the refresh as the view's owner, because the query can call that role's functions. Any parameters that
/// those functions change are restored afterwards.
pub(crate) async fn refresh_materialized_view(
    backend: &mut Backend,
    prepared: &Prepared,
    table: &Table,
    query: Option<&Query>,
    deadline: Option<Instant>,
    client: &mut impl Client,
) -> Result<Completed, Failure> {
    let owner = backend.catalog().action_role(table).unwrap_or_else(|| backend.session_identity().identity.role);
    let scope = RestrictedScope::enter(backend, owner);
    let deferred = count_deferred_triggers(&backend.state);
    let refresh = async {
        let completed = Box::pin(replace_view_rows(backend, prepared, table, query, deadline, client)).await?;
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
    deadline: Option<Instant>,
    client: &mut impl Client,
) -> Result<Completed, Failure> {
    let materialized = match query {
        Some(query) => Box::pin(stages::materialize_staged_query(backend, query, prepared, &[], deadline)).await?,
        None => None,
    };
    let query = materialized.as_ref().and_then(Prepared::query).or(query);
    let empty =
        |ddl: &mut DdlContext<'_>| ddl.reset_materialized_view(table.oid, query.is_some()).map(|()| String::new());
    apply::change_catalog(backend, deadline, client, false, &[empty]).await?;
    if let Some(query) = query {
        let table = backend.catalog().table(table.oid).cloned();
        let table = table.ok_or_else(|| SqlError::internal("locked table is missing from the catalog"))?;
        apply::fill_table_from_query(backend, &table, query, materialized.as_ref().unwrap_or(prepared), &[], deadline)
            .await?;
        let index = |ddl: &mut DdlContext<'_>| {
            let fill = |index: &Arc<Index>| Task::FillIndex { table: table.clone(), index: index.clone() };
            ddl.tasks.extend(table.indexes.iter().map(fill));
            Ok(String::new())
        };
        apply::change_catalog(backend, deadline, client, false, &[index]).await?;
    }
    Ok(Completed::tag("REFRESH MATERIALIZED VIEW"))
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
