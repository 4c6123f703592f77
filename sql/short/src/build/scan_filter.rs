//! The choice of the conditions that validation tests for a scan.
//!
//! A conflict reveals that some row passed the filter. Where a policy or a security barrier hides rows, a filter must
//! therefore reject all of them, or the scan has none.

use std::sync::Arc;

use cairn_sql_binder::tree::{Expr, RelId};
use cairn_sql_catalog::hidden_rows::has_policies;
use cairn_sql_catalog::schema::Table;
use cairn_sql_eval::row_filter::RowFilter;

use super::Builder;
use crate::exec::scan_filter::{BarrierCheck, FilterPlan};
use crate::plan::access::Method;
use crate::shape::TableShape;

/// What the builder has met that restricts the filters of the following scans.
#[derive(Default)]
pub(super) struct FilterLimits {
    /// The number of security barriers around the part that is being built.
    pub(super) barriers: usize,
    /// The number of semi-joins and subplans around it.
    pub(super) subqueries: usize,
    /// Whether a condition is volatile or has become a semi-join. It may be a policy, and is tested above the scans.
    pub(super) has_late_condition: bool,
    /// Whether a table with policies is scanned. A subquery may then belong to a policy, and get its hidden rows.
    has_policies: bool,
}

/// The terms on which the scans of a table may have a filter.
#[derive(Clone)]
pub(super) struct FilterTerms {
    /// Whether the filter needs all conjuncts, because a policy is among them.
    needs_all: bool,
    barriers: Arc<BarrierCheck>,
}

impl Builder<'_> {
    /// Returns `None` if the scans of this table must not have a filter. `is_detached` says that some of the table's
    /// conjuncts are tested above them.
    pub(super) fn filter_terms(&mut self, table: &Table, is_detached: bool) -> Option<FilterTerms> {
        let (needs_all, limits) = (has_policies(self.planner.catalog, table), &mut self.filter_limits);
        let is_forbidden = match needs_all {
            true => is_detached || limits.has_late_condition,
            false => limits.barriers > 0 || limits.has_policies && limits.subqueries > 0,
        };
        limits.has_policies |= needs_all;
        (!is_forbidden).then(|| FilterTerms { needs_all, barriers: BarrierCheck::new(table.oid) })
    }

    /// Plans the filter of a scan whose method enforces some conjuncts. The others are tested in the given order.
    pub(super) fn scan_filter(
        &mut self,
        (rel, shape, method): (RelId, &TableShape, &Method),
        terms: Option<FilterTerms>,
        [enforced, tested]: [&[&Expr]; 2],
    ) -> Option<Arc<FilterPlan>> {
        // The lookup of one row compares its columns, which needs no allocation.
        let is_lookup = matches!(method, Method::Index(scan) if scan.condition.is_single());
        let FilterTerms { needs_all, barriers } = terms.filter(|_| !is_lookup && !tested.is_empty())?;
        let conjuncts = if needs_all { [enforced, tested].concat() } else { tested.to_vec() };
        let (filter, operands) = RowFilter::new(&conjuncts, rel, shape.layout.len())?;
        if needs_all && !filter.is_complete {
            return None;
        }
        let operands = operands.iter().map(|operand| cairn_sql_eval::compile(operand, self).ok());
        Some(Arc::new(FilterPlan { filter, operands: operands.collect::<Option<_>>()?, barriers }))
    }
}
