//! The scan of a partitioned table. It prunes the partitions each time it starts, then appends or merges their rows.
//! If the order is that of the range bounds, it starts a partition only when the previous one has ended.
//!
//! Each partition's scan enters the read set as that of an ordinary table does. A pruned partition cannot receive a
//! matching row, and the table lock keeps the set of partitions fixed, so no phantom is missed.

use std::cmp::Ordering;
use std::sync::Arc;

use cairn_sql_catalog::Catalog;
use cairn_sql_catalog::partition::{ColumnMap, Restriction, Strategy};
use cairn_sql_catalog::schema::{Oid, Table};
use cairn_sql_types::compare::compare_ordered;
use cairn_sql_types::{Datum, SqlError};
use rustc_hash::FxHashMap;

use super::evaluator::{Evaluator, Expressions};
use super::register::RegisterId;
use super::scan::{RowUsage, ScanTarget};
use super::sort::SortColumn;
use super::{Context, Node, Operator};
use crate::api::Stop;
use crate::build::BranchTemplate;
use crate::eval::Source;
use crate::partition::{PerPartition, append_partition};

/// The units of work of starting a partition's scan. They do not count towards escalation, because the analytics
/// executor spends more on each partition.
const BRANCH_UNITS: u64 = 8;

/// The plan of a [`PartitionAppend`].
pub(crate) struct PartitionAppendPlan {
    pub(crate) target: Arc<ScanTarget>,
    pub(crate) table: Arc<Table>,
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
    }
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
        self.waiting.extend(plan.catalog.prune(&plan.table, &plan.restrictions, &operands)?.into_iter().rev().cloned());
        self.successors.extend(self.waiting.extract_if(.., |partition| plan.is_ordered_by_bound(partition)));
        if plan.order.first().is_some_and(|key| key.order.descending) {
            self.successors.reverse();
        }
        self.waiting.extend(self.successors.pop());
        self.phase = if self.waiting.len() > 1 && !plan.order.is_empty() { Phase::Merging } else { Phase::Appending };
        Ok(())
    }

    fn start(&mut self, partition: &Arc<Table>) -> Result<Running, SqlError> {
        let plan = &*self.plan;
        let mut running = match self.idle.remove(&partition.oid) {
            Some(running) => running,
            None => {
                let branch = plan.branches.get(partition.oid, || {
                    let (map, usage) =
                        (ColumnMap::new(&plan.table, partition), plan.target.usage.get_or_init(RowUsage::default));
                    Ok(Branch { node: plan.template.build(&map, usage, &plan.catalog)?, map })
                })?;
                Running {
                    operator: branch.node.start(),
                    branch,
                    key: Vec::new(),
                    row: Vec::new(),
                    sort_key: Vec::new(),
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
                map.convert(row, &mut self.row)?;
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
        if matches!(self.phase, Phase::Subqueries | Phase::Pruning) {
            self.prune(cx)?;
        }
        loop {
            if let Some(running) = &mut self.current {
                let has_row = running.advance(self.plan.template.register, cx)?;
                if has_row && self.phase == Phase::Appending {
                    break;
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
            self.current = self.waiting.pop().map(|partition| self.start(&partition)).transpose()?;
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
