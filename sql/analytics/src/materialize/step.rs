//! Materializations that read the work table of a recursive query. Their rows are valid for one iteration.
//!
//! DataFusion passes the work table to the operators of the recursive term, resets them before each iteration, and
//! allows one reader of the table. A materialized plan is not a child of these operators, so its readers forward both
//! calls. This also lets several readers share one scan of the work table.

use std::any::Any;
use std::sync::{Arc, PoisonError};

use datafusion::catalog::cte_worktable::CteWorkTable;
use datafusion::common::tree_node::{Transformed, TransformedResult, TreeNode};
use datafusion::common::{DataFusionError, Result};
use datafusion::logical_expr::LogicalPlan;
use datafusion::physical_plan::ExecutionPlan;
use datafusion::physical_plan::execution_plan::reset_plan_states;
use rustc_hash::FxHashSet;

use super::{Materialized, MaterializedTable, Work, scanned};

/// The state that persists across iterations.
#[derive(Default)]
pub(super) struct Step {
    /// The physical plan, bound to the work table.
    pub(super) plan: Option<Arc<dyn ExecutionPlan>>,
    /// Whether no rows have been requested since the last reset.
    pub(super) is_fresh: bool,
    /// The most recently bound work table.
    table: Option<Arc<dyn Any + Send + Sync>>,
    /// The error from binding it, raised at the next iteration.
    error: Option<DataFusionError>,
}

/// Returns the names of the enclosing recursive queries whose work table the plan reads.
pub(crate) fn work_tables(plan: &LogicalPlan) -> FxHashSet<String> {
    let mut names: FxHashSet<String> = plan.inputs().into_iter().flat_map(work_tables).collect();
    match plan {
        LogicalPlan::RecursiveQuery(query) => {
            names.remove(&query.name);
        }
        LogicalPlan::TableScan(scan) if scanned::<CteWorkTable>(scan).is_some() => {
            names.insert(scan.table_name.table().to_owned());
        }
        LogicalPlan::TableScan(scan) => {
            names.extend(scanned::<MaterializedTable>(scan).into_iter().flat_map(|table| table.0.work_tables.clone()));
        }
        _ => {}
    }
    names
}

impl Materialized {
    /// Binds a work table to the operator that reads it.
    pub(super) fn hand_over(&self, table: Arc<dyn Any + Send + Sync>) {
        if self.work_tables.is_empty() {
            return;
        }
        let step = &mut self.work.lock().unwrap_or_else(PoisonError::into_inner).step;
        let is_known = step.table.as_ref().is_some_and(|known| Arc::ptr_eq(known, &table));
        let Some(plan) = step.plan.as_ref().or(self.physical.get()).filter(|_| !is_known).cloned() else { return };
        let offer = |operator: Arc<dyn ExecutionPlan>| match operator.with_new_state(table.clone()) {
            Some(reader) => Ok(Transformed::yes(reader)),
            None => Ok(Transformed::no(operator)),
        };
        match plan.transform_down(offer).data() {
            Ok(plan) => (step.plan, step.table) = (Some(plan), Some(table)),
            Err(error) => step.error = Some(error),
        }
    }

    /// Discards the rows of the previous iteration. Every reader calls this, and only the first call has an effect.
    pub(super) fn begin_step(&self) -> Result<()> {
        if self.work_tables.is_empty() {
            return Ok(());
        }
        let mut work = self.work.lock().unwrap_or_else(PoisonError::into_inner);
        if let Some(error) = work.step.error.take() {
            return Err(error);
        }
        if !work.step.is_fresh {
            let plan = work.step.plan.clone().map(reset_plan_states).transpose()?;
            let step = Step { plan, is_fresh: true, ..std::mem::take(&mut work.step) };
            *work = Work { step, ..Work::default() };
        }
        Ok(())
    }
}
