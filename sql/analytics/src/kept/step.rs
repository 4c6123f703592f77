//! Rows that come from the last step of a recursion are kept for one step.
//!
//! DataFusion's recursion hands its work table to the operators of the step when it is made, resets them before every step, and lets one of
//! them read the table. A kept plan is none of these operators, so its readers pass both on. Thus the table may be read by one plan whose rows
//! are read by many.

use std::any::Any;
use std::sync::{Arc, PoisonError};

use datafusion::catalog::cte_worktable::CteWorkTable;
use datafusion::common::tree_node::{Transformed, TransformedResult, TreeNode};
use datafusion::common::{DataFusionError, Result};
use datafusion::logical_expr::LogicalPlan;
use datafusion::physical_plan::ExecutionPlan;
use datafusion::physical_plan::execution_plan::reset_plan_states;
use rustc_hash::FxHashSet;

use super::{Kept, KeptTable, Work, scanned};

/// What goes on from step to step.
#[derive(Default)]
pub(super) struct Step {
    /// The plan that knows the work table.
    pub(super) plan: Option<Arc<dyn ExecutionPlan>>,
    /// Nobody has asked for rows since it was reset.
    pub(super) is_fresh: bool,
    /// The table that was handed over last.
    table: Option<Arc<dyn Any + Send + Sync>>,
    /// Why that failed.
    error: Option<DataFusionError>,
}

/// The names of the recursions around a plan whose last step it reads.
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
            names.extend(scanned::<KeptTable>(scan).into_iter().flat_map(|table| table.0.work_tables.clone()));
        }
        _ => {}
    }
    names
}

impl Kept {
    /// Hands a recursion's work table to the operator that reads it.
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

    /// Forgets the rows of the step before. Every reader says so; the first is heard.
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
