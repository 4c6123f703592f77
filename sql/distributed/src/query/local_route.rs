//! The routes of statements that one shard can run unchanged.

use cairn_sql_exec::backend::Backend;
use cairn_sql_exec::plan::prepared::Prepared;
use cairn_sql_exec::plan::revalidate::is_plan_current;
use cairn_sql_router::compiled::CompiledRoute;
pub use cairn_sql_router::compiled::Target;
use cairn_sql_types::Datum;

use crate::query::compiled::{self, Compiled};

/// Returns the route of a statement, or `None` if the coordinator must do more than send it to a shard.
pub fn local_route<'p>(backend: &mut Backend, prepared: &'p Prepared) -> Option<&'p CompiledRoute> {
    if !is_plan_current(backend, prepared) || prepared.has_stale_literals(&backend.settings) {
        return None;
    }
    compiled::route_of(prepared).filter(|_| matches!(*compiled::compiled(backend, prepared), Compiled::Unchanged(_)))
}

/// Returns the shard that one execution needs, or `None` if it needs several.
#[inline]
pub fn local_target<'r>(backend: &Backend, route: &'r CompiledRoute, params: &[Datum]) -> Option<Target<'r>> {
    match route.needs_context() {
        true => backend.with_fold_context(|context| Ok(route.target(params, Some(context)))).ok()?,
        false => route.target(params, None),
    }
}
