//! Decides which statements a per-core shard can run alone, as part of a local transaction.
//!
//! Such a statement has the same meaning on the shard as on the coordinator, and needs nothing from the catalog shard:
//! no trigger, sequence, routine, system view or cross-shard constraint.

use std::sync::Arc;

use cairn_sql_binder::TableUse;
use cairn_sql_binder::tree::{Insert, Statement};
use cairn_sql_binder::utility::IsolationLevel;
use cairn_sql_catalog::schema::Column;
use cairn_sql_exec::backend::Backend;
use cairn_sql_exec::plan::prepared::Prepared;
use cairn_sql_exec::plan::revalidate::is_plan_current;
use cairn_sql_router::compiled::CompiledRoute;
pub use cairn_sql_router::compiled::Target;
use cairn_sql_router::route::table_with_key_update;
use cairn_sql_types::Datum;
use cairn_txn::Access;

use crate::constraints::cross_shard;
use crate::participant::session_context;
use crate::query::routing;
use crate::state::RemoteStateExt;

/// Returns the route of a statement, or `None` if it cannot be part of a local transaction. No statement may be running.
#[inline]
pub fn local_route<'p>(backend: &mut Backend, prepared: &'p Prepared) -> Option<&'p CompiledRoute> {
    if !is_plan_current(backend, prepared) || prepared.has_stale_literals(&backend.settings) {
        return None;
    }
    prepared.local_route.get_or_init(|| compile(backend, prepared)).as_ref()
}

/// Returns the shard that one execution needs, or `None` if it needs several.
#[inline]
pub fn local_target<'r>(backend: &Backend, route: &'r CompiledRoute, params: &[Datum]) -> Option<Target<'r>> {
    match route.needs_context() {
        true => backend.with_fold_context(|context| Ok(route.target(params, Some(context)))).ok()?,
        false => route.target(params, None),
    }
}

/// Returns the transaction's only participant, if a client's query of global tables should read the replicas there. A
/// SERIALIZABLE read on the catalog shard would require two-phase commit, which pauses all local transactions.
pub(crate) fn participant_for_global_read(backend: &Backend, prepared: &Prepared) -> Option<Arc<str>> {
    let (route, active) = (prepared.local_route.get()?.as_ref()?, backend.state.active_ref()?);
    let mut enlisted = backend.remote_state.get().participants.iter().filter(|participant| participant.is_enlisted);
    let (Some(participant), None) = (enlisted.next(), enlisted.next()) else { return None };
    let catalog = backend.catalog();
    let is_in_snapshot =
        |used: &TableUse| catalog.table(used.table).is_some_and(|table| table.rewritten_at <= participant.newest);
    let saves_prepare = (active.isolation, active.access) == (IsolationLevel::Serializable, Access::ReadWrite)
        && !(active.txn.has_reads() || active.txn.has_writes() || prepared.tables().is_empty());
    let can_read = backend.call_depth() == 0
        && !prepared.has_stale_literals(&backend.settings)
        && backend.core.services.has_shard(&participant.replica_set)
        && route.has_replicas_on(&participant.replica_set)
        && prepared.tables().iter().all(is_in_snapshot);
    (saves_prepare && can_read).then(|| participant.replica_set.clone())
}

#[cold]
fn compile(backend: &mut Backend, prepared: &Prepared) -> Option<CompiledRoute> {
    let (flags, statement, catalog) = (prepared.bound.as_ref()?.flags, prepared.statement()?, backend.catalog());
    let is_supported = match statement {
        Statement::Query(_) | Statement::Update(_) | Statement::Delete(_) => true,
        Statement::Insert(insert) => shard_has_defaults(insert),
        Statement::Merge(_) | Statement::Ddl(_) | Statement::Utility(_) => false,
    };
    let needs_session = flags.acts || flags.on_core || flags.procedures || flags.staged;
    let reads_catalog = flags.system || flags.sequences || flags.sizes || flags.relation_counts;
    let is_on_shards = |used: &TableUse| {
        catalog.table(used.table).is_some_and(|table| match table.clusters.is_empty() {
            true => {
                // A replica has no policies.
                let has_row_security = catalog.row_security(table.oid).is_some_and(|security| security.enabled);
                !(table.copies.is_empty() || used.write || used.locked || has_row_security)
            }
            false => {
                table.clusters.iter().all(|set| backend.core.services.has_shard(set))
                    && !(used.write && session_context::has_role_dependent_check(table, &catalog))
            }
        })
    };
    if !is_supported || needs_session || reads_catalog || !prepared.tables().iter().all(is_on_shards) {
        return None;
    }
    // The constraints depend on this field, which the previous statement may have set.
    backend.remote_state.get_mut().relocating_table = None;
    let mut statement = statement.clone();
    let is_local = prepared.notices().is_empty()
        && table_with_key_update(&statement).is_none()
        && !cross_shard::affects_cross_shard_constraints(backend, prepared)
        && routing::can_push_down(backend, prepared, &mut statement);
    is_local.then(|| CompiledRoute::compile(&mut statement))?
}

/// Returns whether a shard's definition of the table has the defaults that an INSERT uses. It may lack those of domains.
fn shard_has_defaults(insert: &Insert) -> bool {
    let columns = &insert.table.columns;
    !columns.iter().any(Column::has_coordinator_default)
        && insert.defaults.iter().all(|(column, _)| columns[*column].default.is_some())
}
