//! CREATE, ALTER and DROP STATISTICS. A statistics object is stored in its table's definition.

use std::sync::Arc;

use cairn_sql_binder::ddl::StatisticsChange;
use cairn_sql_catalog::Oid;
use cairn_sql_catalog::notes::Statistics;
use cairn_sql_short::Stop;

use crate::ddl::{DdlContext, stop_from_catalog_error};

impl DdlContext<'_> {
    pub(crate) fn change_statistics(&mut self, change: &StatisticsChange) -> Result<(), Stop> {
        let mut table = (*self.table(change.table.oid)?).clone();
        if let Some(before) = change.before {
            table.statistics.retain(|existing| existing.oid != before.0);
        }
        if let Some(after) = &change.after {
            let oid = if change.before.is_some() {
                after.oid
            } else {
                self.edit.new_oid().map_err(stop_from_catalog_error)?.0
            };
            table.statistics.push(Arc::new(Statistics { oid, ..after.clone() }));
        }
        self.edit.put_table(table).map_err(stop_from_catalog_error).map(drop)
    }

    /// Removes a statistics object, unless its table has already been dropped.
    pub(crate) fn drop_statistics(&mut self, table: Oid, statistics: Oid) -> Result<(), Stop> {
        match self.catalog().table(table).cloned() {
            Some(table) => self.change_statistics(&StatisticsChange { table, before: Some(statistics), after: None }),
            None => Ok(()),
        }
    }
}
