//! A query's optimized logical plan, for its next runs.
//!
//! ```text
//!  a second run --plans--> plan, and its premises: what planning has looked at
//!                            |
//!  the next run: do the premises hold for its parameters, settings and tables? -- no --> it plans, and replaces the plan
//!                            | yes
//!                          the plan, fitted to this run
//! ```
//! So a plan serves other parameters as long as they lead to about as many rows. Physical plans are never used again: their operators have state.

mod fit;
mod premises;

use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex, PoisonError};

use cairn_sql_types::{SqlError, TypeId};
use datafusion::logical_expr::LogicalPlan;

use self::fit::fitted;
use self::premises::Premise;
pub(crate) use self::premises::Premises;
use crate::context::Run;

/// A plan and its columns' types.
pub(crate) type Planned = (LogicalPlan, Vec<TypeId>);

/// The last plan of one query.
#[derive(Debug, Default)]
pub(crate) struct CachedPlan {
    last: Mutex<Option<Arc<Entry>>>,
    made: AtomicU64,
}

#[derive(Debug)]
struct Entry {
    /// Of a run without data: it holds on to no snapshot.
    plan: LogicalPlan,
    types: Vec<TypeId>,
    premises: Vec<Premise>,
}

impl CachedPlan {
    /// The last plan if it is right for this run, or else a new one.
    pub(crate) fn or_plan(
        &self,
        run: &Arc<Run>,
        plan: impl FnOnce() -> Result<Planned, SqlError>,
    ) -> Result<Planned, SqlError> {
        let last = self.last.lock().unwrap_or_else(PoisonError::into_inner).clone();
        if let Some(last) = last.filter(|last| last.premises.iter().all(|premise| premise.holds(run)))
            && let Ok(plan) = fitted(&last.plan, run)
        {
            return Ok((plan, last.types.clone()));
        }
        // Most queries that are asked once are never asked again, and their plans would only take memory.
        if self.made.fetch_add(1, Ordering::Relaxed) == 0 {
            return plan();
        }
        let (planned, premises) = run.premises.of(plan);
        let (plan, types) = planned?;
        let entry = premises.and_then(|premises| {
            let plan = fitted(&plan, &Arc::new(Run::without_data(run.params.len()))).ok()?;
            Some(Arc::new(Entry { plan, types: types.clone(), premises }))
        });
        *self.last.lock().unwrap_or_else(PoisonError::into_inner) = entry;
        Ok((plan, types))
    }

    /// How many runs had to plan.
    pub(crate) fn made(&self) -> u64 {
        self.made.load(Ordering::Relaxed)
    }
}
