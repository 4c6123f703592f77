//! The core's cache of table statistics. A table is sampled again after ANALYZE, after a change of its indexes or
//! columns, and when its row count has doubled or halved.

use std::cell::RefCell;
use std::sync::Arc;
use std::time::{Duration, Instant};

use cairn_base::SpaceId;
use cairn_sql_catalog::schema::Table;
use cairn_sql_short::{Statistics, TableStatistics};
use cairn_sql_types::SqlError;
use rustc_hash::FxHashMap;

use crate::backend::Backend;
use crate::execute::interrupts::wait_applied;

/// The number of tables above which the cache is emptied, because it does not learn of dropped ones.
const TABLES_MAX: usize = 8_192;

/// How long a row count is reused if its engine is slow to compute it.
const COUNT_LIFETIME: Duration = Duration::from_secs(1);

/// The statistics of the tables that statements have been planned for, by the space of their rows.
#[derive(Default)]
pub struct StatisticsCache(RefCell<FxHashMap<SpaceId, Sampled>>);

struct Sampled {
    statistics: Arc<TableStatistics>,
    /// The table's number of columns, and its spaces.
    definition: (usize, Vec<SpaceId>),
    /// When its row count was last compared with the sample's.
    checked: Instant,
}

impl StatisticsCache {
    /// Discards all samples.
    pub fn clear(&self) {
        self.0.borrow_mut().clear();
    }
}

/// Waits until the row counts of the engines include all commits, and discards the samples.
#[doc(hidden)]
pub async fn analyze(backend: &Backend, deadline: Option<Instant>) -> Result<(), SqlError> {
    if let Some(newest) = backend.core.with_shard(|shard| shard.request_all_applied()) {
        let spaces: Vec<SpaceId> = backend.catalog().tables().map(|table| table.space).collect();
        wait_applied(backend, newest, &spaces, deadline).await?;
    }
    backend.core.statistics.clear();
    Ok(())
}

impl Statistics for Backend {
    fn of(&self, table: &Arc<Table>) -> Arc<TableStatistics> {
        let (core, cache) = (&self.core, &mut *self.core.statistics.0.borrow_mut());
        let is_current = |known: &mut &mut Sampled| {
            if known.definition.0 != table.columns.len() || !known.definition.1.iter().copied().eq(table.spaces()) {
                return false;
            }
            let Some(engine) = core.engines.get(table.space.engine()) else { return true };
            if engine.capabilities().slow_apply {
                if core.instant().saturating_duration_since(known.checked) < COUNT_LIFETIME {
                    return true;
                }
                known.checked = core.instant();
            }
            !known.statistics.is_outdated(engine.stats(Some(table.space)).rows)
        };
        if let Some(known) = cache.get_mut(&table.space).and_then(|mut known| is_current(&mut known).then_some(known)) {
            return known.statistics.clone();
        }
        if cache.len() == TABLES_MAX {
            cache.clear();
        }
        let at = core.with_shard(|shard| shard.newest());
        let statistics = Arc::new(TableStatistics::sample(table, &self.catalog(), &core.engines, at));
        let definition = (table.columns.len(), table.spaces().collect());
        cache.insert(table.space, Sampled { statistics: statistics.clone(), definition, checked: core.instant() });
        statistics
    }
}
