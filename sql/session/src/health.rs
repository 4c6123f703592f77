//! The source of the view `cairn_health`.

use cairn_sql_catalog::system::health::HealthReport;
use cairn_sql_distributed::schema::progress;
use cairn_sql_exec::core::Core;
use cairn_sql_types::Datum;

/// Returns the rows of the view. A cluster member has none until it has surveyed the cluster as its leader.
pub(crate) fn rows(core: &Core) -> Vec<Vec<Datum>> {
    match &*core.health.borrow() {
        Some(report) => report.rows(),
        None if core.services.cluster().term.is_some() => Vec::new(),
        None => HealthReport::of_standalone(&progress::rebalancing(core)).rows(),
    }
}
