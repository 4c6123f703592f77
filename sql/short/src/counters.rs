//! Cumulative statistics of the tables and indexes that a plan uses. A plan runs on one core, so its table shapes look
//! up that core's counters on first use and keep them.

use std::sync::Arc;

use cairn_sql_catalog::cumulative::{RelationCounter, RelationCounters};
use cairn_sql_catalog::{Catalog, Oid};

use crate::api::ExecContext;
use crate::scratch::Scratch;
use crate::shape::{IndexRef, TableShape};

/// One core's counters for a table and its indexes.
pub(crate) struct ShapeCounters {
    pub(crate) table: Arc<RelationCounters>,
    primary: Arc<RelationCounters>,
    /// Those of [`TableShape::indexes`], followed by those of the inverted indexes.
    indexes: Vec<(Oid, Arc<RelationCounters>)>,
}

impl TableShape {
    /// Returns the counters of the core that runs the plan.
    #[inline]
    pub(crate) fn counters(&self, exec: &ExecContext<'_>) -> &ShapeCounters {
        self.counters.get_or_init(|| self.find_counters(exec.scratch, exec.catalog))
    }

    #[cold]
    fn find_counters(&self, scratch: &Scratch, catalog: &Catalog) -> ShapeCounters {
        let of = |relation| scratch.statistics.relation(catalog.home.database, &self.table, relation);
        let inverted = self.table.indexes.iter().filter(|index| index.inverted);
        let indexes = self.indexes.iter().map(|shape| &shape.index).chain(inverted);
        ShapeCounters {
            table: of(self.table.oid),
            primary: of(self.table.key_relation()),
            indexes: indexes.map(|index| (index.oid, of(index.oid))).collect(),
        }
    }
}

impl ShapeCounters {
    /// Returns the counters of the primary key or of a B-tree index.
    #[inline]
    pub(crate) fn index(&self, which: IndexRef) -> &RelationCounters {
        match which {
            IndexRef::Primary => &self.primary,
            IndexRef::Index(at) => &self.indexes[at].1,
        }
    }

    /// Adds to a counter of the index with this OID.
    pub(crate) fn add_to_index(&self, index: Oid, counter: RelationCounter) {
        if let Some((_, counters)) = self.indexes.iter().find(|(oid, _)| *oid == index) {
            counters.add(counter, 1);
        }
    }

    /// Counts a lookup by a unique key that has found `rows` rows.
    #[inline]
    pub(crate) fn count_lookup(&self, index: IndexRef, rows: u64) {
        let counters = self.index(index);
        counters.add(RelationCounter::Scans, 1);
        counters.add(RelationCounter::IndexRows, rows);
    }
}
