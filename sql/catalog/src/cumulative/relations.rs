//! Counters of scans and written rows, by table and index.
//!
//! As in PostgreSQL, a sequential scan counts for the table, and an index scan for the index.

use std::sync::Arc;

use rustc_hash::FxHashMap;

use super::counter::{Counters, Slot, Tally, add_all};
use super::{CoreStatistics, CumulativeStatistics, lock};
use crate::schema::{Oid, Table, TableKey};
use crate::snapshot::Catalog;

const COUNTERS: usize = RelationCounter::Deleted as usize + 1;

/// The key under which temporary and dropped relations count towards their database.
const UNLISTED: Oid = Oid(0);

/// One of a relation's counters.
#[derive(Clone, Copy, Debug)]
pub enum RelationCounter {
    /// Sequential scans of a table, or scans of an index.
    Scans,
    /// Rows that sequential scans have read.
    SequentialRows,
    /// Rows that index scans have read.
    IndexRows,
    /// Inserted rows.
    Inserted,
    /// Updated rows.
    Updated,
    /// Deleted rows.
    Deleted,
}

impl From<RelationCounter> for usize {
    #[inline]
    fn from(counter: RelationCounter) -> Self {
        counter as Self
    }
}

/// One core's counters for a table or an index.
pub type RelationCounters = Counters<COUNTERS>;

/// The values of a relation's counters.
#[derive(Clone, Copy, Debug, Default)]
pub struct RelationCounts([u64; COUNTERS]);

impl RelationCounts {
    /// Returns one value.
    pub fn get(&self, counter: RelationCounter) -> i64 {
        self.0[counter as usize].cast_signed()
    }

    /// Adds to one value.
    pub fn add(&mut self, counter: RelationCounter, amount: u64) {
        self.0[counter as usize] = self.0[counter as usize].wrapping_add(amount);
    }

    /// Adds the values of another relation or replica set.
    pub fn add_all(&mut self, other: &Self) {
        add_all(&mut self.0, &other.0);
    }
}

#[derive(Default)]
pub(super) struct Relations(FxHashMap<Oid, OfDatabase>);

#[derive(Default)]
struct OfDatabase {
    by_oid: FxHashMap<Oid, Tally<COUNTERS>>,
    /// The counts that each process of a remote replica set last reported for a relation.
    remote: FxHashMap<(Oid, String), RelationCounts>,
    /// The number of entries that remained when dropped relations were last removed.
    kept: usize,
}

impl Relations {
    fn counters(&mut self, slot: Slot, database: Oid, table: &Table, relation: Oid) -> &Arc<RelationCounters> {
        let relation = if table.is_temporary() { UNLISTED } else { relation };
        self.0.entry(database).or_default().by_oid.entry(relation).or_default().cores.of(slot)
    }

    pub(super) fn reset(&mut self, database: Oid) {
        self.0.get_mut(&database).into_iter().flat_map(|own| own.by_oid.values_mut()).for_each(Tally::reset);
    }

    pub(super) fn remove(&mut self, database: Oid) {
        self.0.remove(&database);
    }
}

impl Table {
    /// Returns the relation for which a scan by the table's own key counts. Without a primary key that is the table.
    pub fn key_relation(&self) -> Oid {
        match &self.key {
            TableKey::Primary { oid, .. } => *oid,
            TableKey::RowId => self.oid,
        }
    }
}

impl CoreStatistics {
    /// Returns this core's counters for `relation`, which is `table` or one of its indexes.
    pub fn relation(&self, database: Oid, table: &Table, relation: Oid) -> Arc<RelationCounters> {
        lock(&self.instance.relations).counters(self.slot, database, table, relation).clone()
    }
}

impl CumulativeStatistics {
    /// Counts scans of `relation`, which is `table` or one of its indexes, from any thread. It takes a lock.
    pub fn count_scans(&self, database: Oid, table: &Table, relation: Oid, scans: u64, rows: u64) {
        let mut relations = lock(&self.relations);
        let counters = relations.counters(Slot::Locked, database, table, relation);
        counters.add(RelationCounter::Scans, scans);
        let is_sequential = relation == table.oid;
        counters.add(if is_sequential { RelationCounter::SequentialRows } else { RelationCounter::IndexRows }, rows);
    }

    /// Adds the increase of a relation's counts that a process of a remote replica set reports.
    pub fn merge_remote_counts(&self, database: Oid, relation: Oid, process: String, counts: &RelationCounts) {
        let mut relations = lock(&self.relations);
        let own = relations.0.entry(database).or_default();
        let counters = own.by_oid.entry(relation).or_default().cores.of(Slot::Locked);
        let known = own.remote.entry((relation, process)).or_default();
        for (counter, (known, reported)) in known.0.iter_mut().zip(counts.0).enumerate() {
            // Concurrent requests may complete out of order.
            counters.add(counter, reported.saturating_sub(*known));
            *known = reported.max(*known);
        }
    }

    /// Returns the counts of a table or index.
    pub fn relation_counts(&self, database: Oid, relation: Oid) -> RelationCounts {
        let relations = lock(&self.relations);
        let tally = relations.0.get(&database).and_then(|own| own.by_oid.get(&relation));
        RelationCounts(tally.map(Tally::since_reset).unwrap_or_default())
    }

    /// Returns the sums over all relations of a database, including temporary and dropped ones.
    pub fn relation_totals(&self, database: Oid) -> RelationCounts {
        let (relations, mut totals) = (lock(&self.relations), RelationCounts::default());
        for tally in relations.0.get(&database).into_iter().flat_map(|own| own.by_oid.values()) {
            add_all(&mut totals.0, &tally.since_reset());
        }
        totals
    }

    /// Frees the counters of the relations that a newly committed catalog lacks, once their number has doubled. Those
    /// that a plan still uses remain, because they may belong to an uncommitted table.
    pub fn remove_dropped_relations(&self, catalog: &Catalog) {
        let mut relations = lock(&self.relations);
        let Some(own) = relations.0.get_mut(&catalog.home.database) else { return };
        if own.by_oid.len() <= 2 * own.kept {
            return;
        }
        let mut dropped = [0; COUNTERS];
        own.by_oid.retain(|oid, tally| {
            let is_kept = *oid == UNLISTED || catalog.relation_by_oid(*oid).is_some() || tally.cores.is_in_use();
            if !is_kept {
                add_all(&mut dropped, &tally.since_reset());
            }
            is_kept
        });
        let unlisted = own.by_oid.entry(UNLISTED).or_default().cores.of(Slot::Locked);
        dropped.into_iter().enumerate().for_each(|(counter, amount)| unlisted.add(counter, amount));
        own.remote.retain(|(oid, _), _| catalog.relation_by_oid(*oid).is_some());
        own.kept = own.by_oid.len();
    }
}
