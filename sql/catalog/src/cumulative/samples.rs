//! The registry of the planner's table samples, through which the cores and `pg_stats` share them. A sample lives as
//! long as a core refers to it.

use std::any::Any;
use std::sync::{Arc, Weak};

use cairn_base::SpaceId;
use cairn_txn::Engines;
use rustc_hash::FxHashMap;

use super::{CumulativeStatistics, lock};
use crate::schema::{Oid, Table};
use crate::snapshot::Catalog;

/// The holder of a table's newest sample.
pub trait SampledTable: Any + Send + Sync {
    /// Summarizes a column, if it has been sampled.
    fn summary(&self, table: &Table, column: usize, catalog: &Catalog) -> Option<ColumnSummary>;
}

/// One row of `pg_stats`.
#[derive(Debug)]
pub struct ColumnSummary {
    /// `null_frac`
    pub null_fraction: f32,
    /// `avg_width`
    pub width: i32,
    /// `n_distinct`
    pub distinct: f32,
    /// `most_common_vals` as the text of an array, and `most_common_freqs`.
    pub common: Option<(String, Vec<f32>)>,
    /// `histogram_bounds` as the text of an array.
    pub histogram: Option<String>,
    /// `correlation`
    pub correlation: Option<f32>,
}

/// The address of a table's engine, which tells the shards of one process apart, and its space and OID.
type SampleKey = (usize, SpaceId, Oid);

#[derive(Default)]
pub(super) struct Samples {
    by_table: FxHashMap<SampleKey, Weak<dyn SampledTable>>,
    /// The number of entries that remained when the unused ones were last removed.
    kept: usize,
}

fn key_of(engines: &Engines, table: &Table) -> SampleKey {
    let engine = engines.get(table.space.engine()).map_or(0, |engine| Arc::as_ptr(engine).cast::<()>().addr());
    (engine, table.space, table.oid)
}

impl CumulativeStatistics {
    /// Returns the holder of a table's sample, and registers a new one if there is none.
    #[doc(hidden)]
    pub fn register_sample<T: SampledTable + Default>(&self, engines: &Engines, table: &Table) -> Arc<T> {
        let (mut samples, key) = (lock(&self.samples), key_of(engines, table));
        if let Some(known) = samples.by_table.get(&key).and_then(Weak::upgrade) {
            let known: Arc<dyn Any + Send + Sync> = known;
            if let Ok(known) = known.downcast::<T>() {
                return known;
            }
        }
        if samples.by_table.len() > 2 * samples.kept {
            samples.by_table.retain(|_, holder| holder.strong_count() > 0);
            samples.kept = samples.by_table.len();
        }
        let new = Arc::new(T::default());
        let weak: Weak<T> = Arc::downgrade(&new);
        samples.by_table.insert(key, weak);
        new
    }

    pub(crate) fn sample_of(&self, engines: &Engines, table: &Table) -> Option<Arc<dyn SampledTable>> {
        lock(&self.samples).by_table.get(&key_of(engines, table))?.upgrade()
    }
}
