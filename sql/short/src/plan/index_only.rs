//! Index-only scans: if an index key contains every column that a query uses, the table rows are not read.

use super::used_columns::{Uses, uses};
use super::{QueryPlan, Step};
use crate::shape::{IndexRef, is_lossless};

/// Marks the steps that can use an index-only scan.
pub(super) fn mark_index_only(plan: &mut QueryPlan) {
    for at in 0..plan.steps.len() {
        let locked = plan.locks.as_ref().is_some_and(|locks| locks.plans.iter().any(|lock| lock.step == at));
        if !locked && matches!(plan.steps[at].access.which, IndexRef::Index(_)) {
            plan.steps[at].access.covering = covers(&plan.steps[at], &uses(plan, at as u16));
        }
    }
}

fn covers(step: &Step, used: &Uses) -> bool {
    let IndexRef::Index(index) = step.access.which else { return false };
    let index = &step.shape.indexes[index];
    let parts = index.parts.iter().chain(&step.shape.key);
    let kept: Vec<usize> = parts.filter(|part| is_lossless(part.encoding.ty)).map(|part| part.column).collect();
    !used.row_id && index.is_decodable() && used.columns.iter().all(|column| kept.contains(column))
}
