//! Cache of a query's optimized logical plan.
//!
//! ```text
//!  second run --plans--> plan + assumptions (the values and estimates that planning used)
//!                          |
//!  later run: do they hold for its parameters, settings and tables? -- no --> plan again and replace the entry
//!                          | yes
//!                        the cached plan, rebound to this run
//! ```
//! A plan therefore serves other parameters as long as they give similar row estimates. Physical plans are never
//! reused, because their operators have state.

mod assumptions;
mod rebind;

use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex, PoisonError};

use cairn_sql_types::{SqlError, TypeId};
use datafusion::logical_expr::LogicalPlan;

use self::assumptions::Assumption;
pub(crate) use self::assumptions::Assumptions;
use self::rebind::rebind;
use crate::context::Run;

/// A plan and its columns' types.
pub(crate) type Planned = (LogicalPlan, Vec<TypeId>);

/// The most recent plan of one query.
#[derive(Debug, Default)]
pub(crate) struct CachedPlan {
    last: Mutex<Option<Arc<Entry>>>,
    made: AtomicU64,
}

#[derive(Debug)]
struct Entry {
    /// Bound to a run without data, so that it does not retain a snapshot.
    plan: LogicalPlan,
    types: Vec<TypeId>,
    assumptions: Vec<Assumption>,
    /// The partitions come from the catalog of the run, which may differ from the one that the query was bound to.
    catalog_version: u64,
}

impl CachedPlan {
    /// Returns the cached plan if its assumptions hold for this run, and otherwise calls `plan`.
    pub(crate) fn or_plan(
        &self,
        run: &Arc<Run>,
        plan: impl FnOnce() -> Result<Planned, SqlError>,
    ) -> Result<Planned, SqlError> {
        let last = self.last.lock().unwrap_or_else(PoisonError::into_inner).clone();
        let last = last.filter(|last| last.catalog_version == run.catalog.version);
        if let Some(last) = last.filter(|last| last.assumptions.iter().all(|assumption| assumption.holds(run)))
            && let Ok(plan) = rebind(&last.plan, run)
        {
            return Ok((plan, last.types.clone()));
        }
        // The first plan is not cached, because most queries run only once.
        if self.made.fetch_add(1, Ordering::Relaxed) == 0 {
            return plan();
        }
        let (planned, assumptions) = run.assumptions.of(plan);
        let (plan, types) = planned?;
        let entry = assumptions.and_then(|assumptions| {
            let plan = rebind(&plan, &Arc::new(Run::without_data(run.params.len()))).ok()?;
            Some(Arc::new(Entry { plan, types: types.clone(), assumptions, catalog_version: run.catalog.version }))
        });
        *self.last.lock().unwrap_or_else(PoisonError::into_inner) = entry;
        Ok((plan, types))
    }

    /// Returns how many runs had to plan the query.
    pub(crate) fn made(&self) -> u64 {
        self.made.load(Ordering::Relaxed)
    }
}
