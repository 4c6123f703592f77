//! The scan of a partitioned table. It prunes the partitions each time it starts, then appends or merges their rows.
//! If the order is that of the range bounds, it starts a partition only when the previous one has ended.
//!
//! Each partition's scan enters the read set as that of an ordinary table does. A pruned partition cannot receive a
//! matching row, and [`locks`] covers changes of the set of partitions, so no phantom is missed.

use std::cmp::Ordering;
use std::sync::Arc;

use cairn_sql_catalog::Catalog;
use cairn_sql_catalog::changes::{has_exclusive_change, is_visible, without_later_partitions};
use cairn_sql_catalog::partition::locks::{self, Reached};
use cairn_sql_catalog::partition::{ColumnMap, Restriction, Strategy};
use cairn_sql_catalog::schema::{Oid, Table};
use cairn_sql_types::compare::compare_ordered;
use cairn_sql_types::{Datum, SqlError};
use cairn_txn::TableLockMode;
use rustc_hash::FxHashMap;

use super::evaluator::{Evaluator, Expressions};
use super::register::RegisterId;
use super::scan::{RowUsage, ScanTarget};
use super::sort::SortColumn;
use super::{Context, Node, Operator};
use crate::api::Stop;
use crate::build::BranchTemplate;
use crate::eval::Source;
use crate::long_values;
use crate::partition::{PerPartition, append_partition, lock_new_followers, lock_reached, locks_partitions};

/// The units of work of starting a partition's scan. They do not count towards escalation, because the analytics
/// executor spends more on each partition.
const BRANCH_UNITS: u64 = 8;

/// The plan of a [`PartitionAppend`].
pub(crate) struct PartitionAppendPlan {
    pub(crate) target: Arc<ScanTarget>,
    pub(crate) table: Arc<Table>,
    /// Whether the statement updates or deletes rows of the table.
    pub(crate) is_changed: bool,
    /// The catalog that the statement was planned with.
    pub(crate) catalog: Catalog,
    /// The subqueries of the conditions, and the register for their values.
    pub(crate) subqueries: (Expressions, RegisterId),
    pub(crate) restrictions: Vec<Restriction>,
    pub(crate) operands: Expressions,
    /// The columns by which the partitions' rows are merged. If empty, they are appended.
    pub(crate) order: Vec<SortColumn>,
    pub(crate) template: BranchTemplate,
    pub(crate) branches: PerPartition<Branch>,
}

impl PartitionAppendPlan {
    /// Returns whether the scan locks its partitions, and so finds them in the current catalog.
    fn takes_locks(&self, cx: &Context<'_, '_>) -> bool {
        locks_partitions(cx.exec, &self.table)
            && locks::tag(cx.exec.catalog, self.table.oid).held_mode(cx.exec.shard, cx.exec.txn.id()).is_some()
    }

    fn lock_mode(&self) -> TableLockMode {
        match self.target.usage.get() {
            _ if self.is_changed => TableLockMode::RowExclusive,
            Some(RowUsage { read: None, .. }) => TableLockMode::RowShare,
            _ => TableLockMode::AccessShare,
        }
    }

    /// Prunes and locks the partitions. Returns them in reverse order.
    fn open_partitions(&self, operands: &[Datum], cx: &mut Context<'_, '_>) -> Result<Vec<Arc<Table>>, Stop> {
        if !locks_partitions(cx.exec, &self.table) {
            return Ok(self
                .catalog
                .prune(&self.table, &self.restrictions, operands)?
                .into_iter()
                .rev()
                .cloned()
                .collect());
        }
        let (takes_locks, fixed) = (self.takes_locks(cx), cx.state.view.fixed_snapshot());
        let catalog = if takes_locks { cx.exec.catalog } else { &self.catalog };
        loop {
            let at = cx.exec.txn.snapshot();
            let earlier = without_later_partitions(catalog, fixed.unwrap_or(at));
            let reached = Reached::of(earlier.as_ref().unwrap_or(catalog), &self.table, &self.restrictions, operands)?;
            for partition in reached.tables() {
                if !takes_locks {
                    cx.exec.scratch.unlocked_partitions.insert(partition.oid);
                    continue;
                }
                if fixed.is_some_and(|at| has_exclusive_change(catalog, partition.oid, at)) && can_restart(cx) {
                    cx.exec.txn.mark_stale();
                    return Err(Stop::Restart);
                }
                lock_reached(cx.exec, partition, self.lock_mode(), fixed)?;
                if self.is_changed {
                    lock_new_followers(cx.exec, (&self.catalog, &*self.table), partition)?;
                }
            }
            // A newer snapshot may see more partitions.
            if at == cx.exec.txn.snapshot() {
                reached.record_read((&*cx.exec.shard, &*cx.exec.txn), catalog, &self.table, &self.restrictions)?;
                return Ok(reached.leaves.into_iter().rev().cloned().collect());
            }
        }
    }

    /// Returns the plan for a partition. It uses no index that is newer than the snapshot.
    fn branch(&self, partition: &Arc<Table>, cx: &Context<'_, '_>) -> Result<Arc<Branch>, SqlError> {
        let catalog = if self.takes_locks(cx) { cx.exec.catalog } else { &self.catalog };
        let build = |partition: &Arc<Table>| -> Result<Branch, SqlError> {
            let (map, usage) =
                (ColumnMap::new(&self.table, partition), self.target.usage.get_or_init(RowUsage::default));
            Ok(Branch { node: self.template.build(&map, usage, catalog)?, map })
        };
        let at = cx.state.view.fixed_snapshot().unwrap_or(cx.exec.txn.snapshot());
        if partition.indexes.iter().all(|index| is_visible(index, at)) {
            return self.branches.get(catalog, partition.oid, || build(partition));
        }
        let mut older = Table::clone(partition);
        older.indexes.retain(|index| is_visible(index, at));
        build(&Arc::new(older)).map(Arc::new)
    }

    /// Returns whether the bound of this partition places its rows before or after those of all other such partitions.
    fn is_ordered_by_bound(&self, partition: &Table) -> bool {
        let (Some(key), Some(link), [first, rest @ ..]) =
            (self.table.partition_key(), &partition.partitioning.parent, &self.order[..])
        else {
            return false;
        };
        key.strategy == Strategy::Range
            && key.columns[0].column() == Some(first.column)
            && (key.columns.len() == 1 || rest.is_empty())
            && link.parent == self.table.oid
            && !link.bound.is_default()
            // The rows are ordered by the bytes of the column.
            && !link.bound.is_collated()
    }
}

/// Returns whether a restart can give the scan a newer snapshot.
fn can_restart(cx: &Context<'_, '_>) -> bool {
    cx.exec.scratch.cursor.is_none() && cx.exec.scratch.view.is_none()
}

/// The plan of one partition's scan.
pub(crate) struct Branch {
    map: ColumnMap,
    node: Node,
}

/// A partition's scan, with its last row in the parent's format.
struct Running {
    branch: Arc<Branch>,
    operator: Box<dyn Operator>,
    key: Vec<u8>,
    row: Vec<u8>,
    /// The row's values in the merge order.
    sort_key: Vec<Datum>,
    /// Whether the fetch of a long value for `sort_key` has stopped.
    is_fetching: bool,
}

/// Returns the rows of the partitions that remain after pruning.
pub(crate) struct PartitionAppend {
    plan: Arc<PartitionAppendPlan>,
    subqueries: Evaluator,
    operands: Evaluator,
    phase: Phase,
    /// The partitions that have not been started, the next one last.
    waiting: Vec<Arc<Table>>,
    /// For a merge, the partitions that start one after another, the next one last.
    successors: Vec<Arc<Table>>,
    /// The scan from which the next row is read.
    current: Option<Running>,
    /// For a merge, the scans whose row has not been returned, the one with the first row last.
    heads: Vec<Running>,
    /// The scans that are not in use, for reuse after a rewind.
    idle: FxHashMap<Oid, Running>,
    bound: Option<u64>,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Phase {
    Subqueries,
    Pruning,
    /// The scan has waited for a partition. The statement restarts, to see what the holder of the lock has committed.
    Blocked,
    Appending,
    Merging,
}

impl PartitionAppend {
    pub(crate) fn plan(plan: PartitionAppendPlan) -> Node {
        let plan = Arc::new(plan);
        Node::new(move || Self {
            subqueries: Evaluator::new(&plan.subqueries.0),
            operands: Evaluator::new(&plan.operands),
            plan: plan.clone(),
            phase: Phase::Subqueries,
            waiting: Vec::new(),
            successors: Vec::new(),
            current: None,
            heads: Vec::new(),
            idle: FxHashMap::default(),
            bound: None,
        })
    }

    fn prune(&mut self, cx: &mut Context<'_, '_>) -> Result<(), Stop> {
        let plan = &*self.plan;
        if self.phase == Phase::Subqueries {
            self.subqueries.store(plan.subqueries.1, cx)?;
            self.phase = Phase::Pruning;
        }
        let operands = std::mem::take(self.operands.values(cx)?);
        let opened = plan.open_partitions(&operands, cx);
        if matches!(opened, Err(Stop::Wait(_))) && can_restart(cx) {
            self.phase = Phase::Blocked;
        }
        self.waiting = opened?;
        self.successors.extend(self.waiting.extract_if(.., |partition| plan.is_ordered_by_bound(partition)));
        if plan.order.first().is_some_and(|key| key.order.descending) {
            self.successors.reverse();
        }
        self.waiting.extend(self.successors.pop());
        self.phase = if self.waiting.len() > 1 && !plan.order.is_empty() { Phase::Merging } else { Phase::Appending };
        Ok(())
    }

    fn start(&mut self, partition: &Arc<Table>, cx: &Context<'_, '_>) -> Result<Running, SqlError> {
        let plan = &*self.plan;
        let mut running = match self.idle.remove(&partition.oid) {
            Some(running) => running,
            None => {
                let branch = plan.branch(partition, cx)?;
                Running {
                    operator: branch.node.start(),
                    branch,
                    key: Vec::new(),
                    row: Vec::new(),
                    sort_key: Vec::new(),
                    is_fetching: false,
                }
            }
        };
        if let Some(rows) = self.bound {
            running.operator.set_bound(rows);
        }
        Ok(running)
    }

    fn park(&mut self, mut running: Running) {
        running.operator.rewind();
        running.is_fetching = false;
        self.idle.insert(running.branch.map.partition.oid, running);
    }

    /// Adds a scan that has a row to those that are merged.
    fn add_head(&mut self, mut running: Running) -> Result<(), SqlError> {
        let (order, layout) = (&self.plan.order, &self.plan.table.layout);
        running.sort_key.clear();
        for key in order {
            running.sort_key.push(layout.decode_column(&running.row, key.column)?);
        }
        let is_later = |other: &Running| {
            let pairs = order.iter().zip(other.sort_key.iter().zip(&running.sort_key));
            let mut results = pairs.map(|(key, (a, b))| compare_ordered(key.ty, key.order, a, b));
            results.find(|result| result.is_ne()) == Some(Ordering::Greater)
        };
        let at = self.heads.partition_point(is_later);
        self.heads.insert(at, running);
        Ok(())
    }
}

impl Running {
    /// Attaches the long values by which the rows are merged.
    fn fetch_sort_key(&mut self, plan: &PartitionAppendPlan, cx: &Context<'_, '_>) -> Result<(), Stop> {
        self.is_fetching = true;
        let is_key = |column| plan.order.iter().any(|key| key.column == column);
        long_values::fetch((cx.exec.shard, cx.exec.txn), &plan.table.layout, (&self.key, &mut self.row), &is_key)?;
        self.is_fetching = false;
        Ok(())
    }

    /// Reads the next row. All branches share one register, so the row is copied from it.
    fn advance(&mut self, register: RegisterId, cx: &mut Context<'_, '_>) -> Result<bool, Stop> {
        let map = &self.branch.map;
        cx.register(register).set_layout(&map.partition.layout);
        if !self.operator.next(cx)? {
            return Ok(false);
        }
        self.key.clear();
        match cx.state.registers[register].source() {
            Source::Row { key, row, .. } => {
                self.key.extend_from_slice(key);
                long_values::convert(map, (key, row), &mut self.row)?;
            }
            // An index-only scan, whose consumers do not read the key.
            Source::Values(values) => {
                self.row.clear();
                map.parent.layout.encode(&map.to_parent(values.to_vec()), &mut self.row).map_err(SqlError::from)?;
            }
            Source::Empty => return Err(SqlError::internal("scan of a partition returned no row").into()),
        }
        append_partition(&mut self.key, map.partition.oid);
        Ok(true)
    }
}

impl Operator for PartitionAppend {
    fn next(&mut self, cx: &mut Context<'_, '_>) -> Result<bool, Stop> {
        match self.phase {
            Phase::Subqueries | Phase::Pruning => self.prune(cx)?,
            Phase::Blocked => return Err(Stop::Restart),
            Phase::Appending | Phase::Merging => {}
        }
        loop {
            if let Some(running) = &mut self.current {
                let has_row = running.is_fetching || running.advance(self.plan.template.register, cx)?;
                if has_row && self.phase == Phase::Appending {
                    break;
                }
                if has_row {
                    running.fetch_sort_key(&self.plan, cx)?;
                }
                match self.current.take() {
                    Some(running) if has_row => self.add_head(running)?,
                    Some(running) => {
                        if self.plan.is_ordered_by_bound(&running.branch.map.partition) {
                            self.waiting.extend(self.successors.pop());
                        }
                        self.park(running);
                    }
                    None => {}
                }
            }
            if self.waiting.is_empty() {
                self.current = self.heads.pop();
                break;
            }
            cx.work.count(BRANCH_UNITS)?;
            cx.work.allow(2 * BRANCH_UNITS);
            self.current = self.waiting.pop().map(|partition| self.start(&partition, cx)).transpose()?;
        }
        let Some(running) = &self.current else { return Ok(false) };
        cx.register(self.plan.target.output).set_stored(&running.key, &running.row);
        Ok(true)
    }

    fn rewind(&mut self) {
        while let Some(running) = self.current.take().or_else(|| self.heads.pop()) {
            self.park(running);
        }
        self.waiting.clear();
        self.successors.clear();
        (self.phase, self.bound) = (Phase::Subqueries, None);
    }

    fn set_bound(&mut self, rows: u64) {
        self.bound = Some(rows);
    }
}
