//! Column pruning for materializations.
//!
//! A materialization is created during lowering, but the columns that its readers need are known only after
//! optimization. Readers may themselves be inside materializations, so pruning iterates to a fixed point.

use std::collections::BTreeSet;
use std::sync::Arc;

use datafusion::common::Result;
use datafusion::common::tree_node::{TreeNode, TreeNodeRecursion};
use datafusion::execution::session_state::SessionState;
use datafusion::logical_expr::LogicalPlan;
use rustc_hash::FxHashMap;

use super::{Kept, KeptTable, scanned};

/// The needed columns of each materialization.
type Read = FxHashMap<*const Kept, (Arc<Kept>, BTreeSet<usize>)>;

/// Determines the needed columns of every materialization reachable from an optimized plan.
pub(crate) fn narrow(plan: &LogicalPlan, session: &SessionState) -> Result<()> {
    let mut read = Read::default();
    let mut grown = look(plan, &mut read)?;
    while let Some(kept) = grown.pop() {
        let columns = read.get(&Arc::as_ptr(&kept)).map(|(_, columns)| columns.iter().copied().collect::<Vec<_>>());
        let plan = session.optimize(&kept.only(&columns.unwrap_or_default())?)?;
        for more in look(&plan, &mut read)? {
            if !grown.iter().any(|known| Arc::ptr_eq(known, &more)) {
                grown.push(more);
            }
        }
    }
    for (kept, columns) in read.into_values() {
        // If the columns are already set, keep them.
        let _ = kept.read.set(columns.into_iter().collect());
    }
    Ok(())
}

/// Adds the plan's reads to `read`, and returns the materializations whose needed columns grew.
fn look(plan: &LogicalPlan, read: &mut Read) -> Result<Vec<Arc<Kept>>> {
    let mut grown: Vec<Arc<Kept>> = Vec::new();
    plan.apply(|node| {
        let LogicalPlan::TableScan(scan) = node else { return Ok(TreeNodeRecursion::Continue) };
        let Some(table) = scanned::<KeptTable>(scan) else { return Ok(TreeNodeRecursion::Continue) };
        let kept = &table.0;
        let known = read.len();
        let (_, columns) = read.entry(Arc::as_ptr(kept)).or_insert_with(|| (kept.clone(), BTreeSet::new()));
        let before = columns.len();
        match &scan.projection {
            Some(wanted) if kept.may_lose_columns => columns.extend(wanted),
            _ => columns.extend(0..kept.schema.fields().len()),
        }
        let has_grown = columns.len() > before || read.len() > known;
        if has_grown && !grown.iter().any(|other| Arc::ptr_eq(other, kept)) {
            grown.push(kept.clone());
        }
        Ok(TreeNodeRecursion::Continue)
    })?;
    Ok(grown)
}
