//! Column read sets ([`ColumnReadSet`]). A query depends only on the columns that it uses of a looked-up row, so a concurrent
//! change of other columns is not a conflict. For example, TPC-C's New-Order reads a warehouse's tax rate while every
//! Payment updates the same row's year-to-date total.

use std::sync::Arc;

use cairn_sql_types::row::RowLayout;
use cairn_txn::ColumnReadSet;

use super::QueryPlan;
use super::used_columns::uses;

/// A set of columns of a row.
#[derive(Debug)]
struct Columns {
    layout: Arc<RowLayout>,
    columns: Box<[usize]>,
}

impl ColumnReadSet for Columns {
    fn same(&self, then: &[u8], now: &[u8]) -> bool {
        self.columns.iter().all(|column| self.layout.same_bytes(then, now, *column).unwrap_or(false))
    }
}

/// Sets the column read set of each step. Queries with row locks depend on whole rows.
pub(super) fn set_read_columns(plan: &mut QueryPlan) {
    if plan.locks.is_some() {
        return;
    }
    for at in 0..plan.steps.len() {
        let mut columns = uses(plan, at as u16).columns;
        columns.sort_unstable();
        columns.dedup();
        let step = &mut plan.steps[at];
        if columns.len() < step.shape.layout.len() {
            step.access.sight = Some(Arc::new(Columns { layout: step.shape.layout.clone(), columns: columns.into() }));
        }
    }
}
