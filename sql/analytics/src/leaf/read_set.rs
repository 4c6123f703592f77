//! The columns and the filter that a serializable scan records with its reads.

use std::sync::Arc;

use cairn_base::SpaceId;
use cairn_sql_binder::tree::Expr as Tree;
use cairn_sql_catalog::hidden_rows::{BarrierReads, validates_filters};
use cairn_sql_catalog::schema::{Index, Table};
use cairn_sql_eval::Frame;
use cairn_sql_eval::row_filter::{FilterValues, RowFilter};
use cairn_sql_types::Datum;
use cairn_sql_types::row::UPDATES_COLUMN;
use cairn_txn::{ColumnReadSet, SnapshotView};

use super::key::{Access, row_key};
use super::source::ScanSpec;
use crate::context::Run;
use crate::eval::{INPUT, compile_constant};

/// What a scan uses of its table.
#[derive(Debug)]
struct ScanReads {
    table: Arc<Table>,
    index: Option<Arc<Index>>,
    /// The stored columns that it returns or tests.
    columns: Vec<usize>,
    filter: Option<(RowFilter, FilterValues)>,
}

/// Returns the view through which a scan reads its table, if the query has one.
pub(super) fn view_for(table: &Arc<Table>, access: &Access, wanted: &ScanSpec, run: &Run) -> Option<SnapshotView> {
    let view = run.view.as_ref()?;
    if !view.accepts_filters() {
        return Some(view.clone());
    }
    let columns = wanted.columns.iter().chain(&wanted.tested).copied().filter(|column| *column < table.layout.len());
    let columns = columns.chain(wanted.reads(super::stored::updates_column(table)).then_some(UPDATES_COLUMN));
    let (index, filter) = (access.index.clone(), filter_of(table, wanted, run));
    Some(view.with_columns(Arc::new(ScanReads { table: table.clone(), index, columns: columns.collect(), filter })))
}

fn filter_of(table: &Table, wanted: &ScanSpec, run: &Run) -> Option<(RowFilter, FilterValues)> {
    let conjuncts: Vec<&Tree> = wanted.conditions.iter().flat_map(|condition| condition.tree.conjuncts()).collect();
    let (filter, operands) = RowFilter::new(&conjuncts, INPUT, table.layout.len())?;
    // A conflict reveals that a row passed the filter, and the optimizer may have left a policy above the scan.
    let barriers = run.barrier_reads.get_or_init(|| BarrierReads::of(&run.catalog));
    if !validates_filters(&*run.host) || barriers.may_hide_rows(&run.catalog, table) {
        return None;
    }
    let operands = operands.iter().map(compile_constant).collect::<Option<Vec<_>>>()?;
    let values = FilterValues::capture::<&[Datum]>(&operands, &Frame::new(&run.eval(), &run.params, None))?;
    Some((filter, values))
}

impl ColumnReadSet for ScanReads {
    fn same(&self, then: &[u8], now: &[u8]) -> bool {
        self.columns.iter().all(|column| self.table.layout.same_bytes(then, now, *column).unwrap_or(false))
    }

    fn passes(&self, row: &[u8]) -> Option<bool> {
        self.filter.as_ref().map_or(Some(true), |(filter, values)| filter.passes(values, &self.table.layout, row))
    }

    fn indexed_table(&self) -> Option<SpaceId> {
        Some(self.table.space)
    }

    fn row_key<'e>(&self, key: &'e [u8], value: &'e [u8]) -> Option<&'e [u8]> {
        row_key(&self.table, self.index.as_ref()?, key, value).ok()
    }

    fn memory_bytes(&self) -> usize {
        let filter = self.filter.as_ref().map_or(0, |(filter, values)| filter.memory_bytes(values));
        size_of::<Self>() + size_of_val(&*self.columns) + filter
    }
}
