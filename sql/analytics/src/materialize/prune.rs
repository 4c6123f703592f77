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

use super::{Materialized, MaterializedTable, scanned};

/// The needed columns of each materialization.
type Read = FxHashMap<*const Materialized, (Arc<Materialized>, BTreeSet<usize>)>;

/// Determines the needed columns of every materialization reachable from an optimized plan.
pub(crate) fn prune_columns(plan: &LogicalPlan, session: &SessionState) -> Result<()> {
    let mut read = Read::default();
    let mut grown = look(plan, &mut read)?;
    while let Some(materialized) = grown.pop() {
        let columns =
            read.get(&Arc::as_ptr(&materialized)).map(|(_, columns)| columns.iter().copied().collect::<Vec<_>>());
        let plan = session.optimize(&materialized.only(&columns.unwrap_or_default())?)?;
        for more in look(&plan, &mut read)? {
            if !grown.iter().any(|known| Arc::ptr_eq(known, &more)) {
                grown.push(more);
            }
        }
    }
    for (materialized, columns) in read.into_values() {
        // If the columns are already set, keep them.
        let _ = materialized.read.set(columns.into_iter().collect());
    }
    Ok(())
}

/// Adds the plan's reads to `read`, and returns the materializations whose needed columns grew.
fn look(plan: &LogicalPlan, read: &mut Read) -> Result<Vec<Arc<Materialized>>> {
    let mut grown: Vec<Arc<Materialized>> = Vec::new();
    plan.apply(|node| {
        let LogicalPlan::TableScan(scan) = node else { return Ok(TreeNodeRecursion::Continue) };
        let Some(table) = scanned::<MaterializedTable>(scan) else { return Ok(TreeNodeRecursion::Continue) };
        let materialized = &table.0;
        let known = read.len();
        let (_, columns) =
            read.entry(Arc::as_ptr(materialized)).or_insert_with(|| (materialized.clone(), BTreeSet::new()));
        let before = columns.len();
        match &scan.projection {
            Some(wanted) if materialized.may_lose_columns => columns.extend(wanted),
            _ => columns.extend(0..materialized.schema.fields().len()),
        }
        let has_grown = columns.len() > before || read.len() > known;
        if has_grown && !grown.iter().any(|other| Arc::ptr_eq(other, materialized)) {
            grown.push(materialized.clone());
        }
        Ok(TreeNodeRecursion::Continue)
    })?;
    Ok(grown)
}
