//! The filter that a serializable scan records with its reads, so that it does not conflict with the writers of rows
//! that it rejects.

use std::fmt;
use std::sync::{Arc, OnceLock};

use cairn_base::SpaceId;
use cairn_sql_catalog::hidden_rows::{BarrierReads, validates_filters};
use cairn_sql_catalog::{Catalog, Oid};
use cairn_sql_eval::Code;
use cairn_sql_eval::row_filter::{FilterValues, RowFilter};
use cairn_txn::ColumnReadSet;

use super::Context;
use super::scan::ScanPlan;

/// The conditions of a table's scans that validation can test.
pub(crate) struct FilterPlan {
    pub(crate) filter: RowFilter,
    pub(crate) operands: Box<[Code]>,
    pub(crate) barriers: Arc<BarrierCheck>,
}

/// Whether a view with a security barrier reads a table. The partitions of a table share it.
pub(crate) struct BarrierCheck {
    table: Oid,
    /// The search visits the whole catalog, so it is left to the first execution that needs it.
    is_read: OnceLock<bool>,
}

impl BarrierCheck {
    pub(crate) fn new(table: Oid) -> Arc<Self> {
        Arc::new(Self { table, is_read: OnceLock::new() })
    }

    fn is_read(&self, catalog: &Catalog) -> bool {
        *self.is_read.get_or_init(|| BarrierReads::of(catalog).contains(self.table))
    }
}

/// A filter with the values of one run of a scan.
struct ScanFilter {
    scan: Arc<ScanPlan>,
    values: FilterValues,
}

/// The filter of a running scan, in its own type and in that of the read set.
pub(super) struct RecordedFilter {
    own: Arc<ScanFilter>,
    pub(super) columns: Arc<dyn ColumnReadSet>,
}

impl RecordedFilter {
    /// Makes `current` the filter for the present outer rows and settings, or none. Returns whether it has changed.
    #[inline(never)]
    pub(super) fn update(current: &mut Option<Self>, scan: &Arc<ScanPlan>, cx: &Context<'_, '_>) -> bool {
        let Some(FilterPlan { operands, barriers, .. }) = scan.filter.as_deref() else { return false };
        let is_allowed = current.is_some()
            || !scan.target.usage().skips_locked
                && cx.exec.txn.accepts_filters()
                && validates_filters(cx.exec.eval.host)
                && !barriers.is_read(cx.first_catalog());
        let values = is_allowed.then(|| FilterValues::capture(operands, &cx.frame())).flatten();
        if values.as_ref().zip(current.as_ref()).is_some_and(|(new, old)| new.is_same_as(&old.own.values)) {
            return false;
        }
        let new = values.filter(|_| cx.exec.txn.accepts_filters()).map(|values| {
            let own = Arc::new(ScanFilter { scan: scan.clone(), values });
            Self { columns: own.clone(), own }
        });
        std::mem::replace(current, new).is_some() || current.is_some()
    }
}

impl ScanFilter {
    fn filter(&self) -> &RowFilter {
        &self.scan.filter.as_ref().expect("the values belong to a filter").filter
    }
}

impl ColumnReadSet for ScanFilter {
    fn same(&self, then: &[u8], now: &[u8]) -> bool {
        self.scan.target.usage().columns.as_ref().map_or_else(|| then == now, |columns| columns.same(then, now))
    }

    fn passes(&self, row: &[u8]) -> Option<bool> {
        self.filter().passes(&self.values, &self.scan.target.shape.layout, row)
    }

    fn indexed_table(&self) -> Option<SpaceId> {
        Some(self.scan.target.shape.table.space)
    }

    fn row_key<'e>(&self, key: &'e [u8], value: &'e [u8]) -> Option<&'e [u8]> {
        self.scan.target.shape.index(self.scan.index)?.primary_of(key, value).ok()
    }

    fn memory_bytes(&self) -> usize {
        self.filter().memory_bytes(&self.values)
    }
}

impl fmt::Debug for ScanFilter {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("ScanFilter").field("table", &self.scan.target.shape.table.name).finish_non_exhaustive()
    }
}
