//! The planner: turns a bound statement into a plan, or returns the reason why the analytics executor must run it.
//!
//! A plan never depends on parameter values, so it can be cached by statement text.

mod access;
mod index_only;
mod join;
mod join_order;
mod merge;
mod min_max;
mod query;
mod read_set;
mod references;
mod terms;
mod used_columns;
mod walk;
mod write;

use std::cell::RefCell;
use std::fmt;
use std::sync::Arc;

use cairn_base::SpaceId;
use cairn_sql_binder::tree::{Insert, OutputColumn, Query, Statement};
use cairn_sql_catalog::Catalog;
use cairn_sql_catalog::schema::{Oid, Table};
use rustc_hash::FxHashMap;

pub(crate) use crate::api::NotShort;
use crate::shape::TableShape;

pub(crate) use access::{Access, Equal, Range};
pub(crate) use merge::{MergeAction, MergePlan};
pub(crate) use query::{
    AggregatePlan, GroupingPlan, LockPlan, Locks, Ordering, QueryPlan, SessionScan, SortSpec, Step, StepKind,
    TABLES_MAX,
};
pub(crate) use references::{ChildKey, ParentKey, WriteSchema, WriteTable};
pub(crate) use walk::is_volatile;
pub(crate) use write::{
    Check, ConflictAction, ConflictPlan, DeletePlan, Find, InsertPlan, InsertRows, UpdatePlan, lock_for,
};

/// Planner options.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct PlanOptions {
    /// Accept unbounded scans too. Tests use this to run one statement on both executors.
    pub force: bool,
    /// Let the analytics executor find the rows of a write even if the core could.
    pub away: bool,
    /// The caller fires the triggers, so tables with triggers are accepted.
    pub triggers_called: bool,
}

/// A planned statement. It can be executed repeatedly with the catalog version that it was planned for.
pub struct ShortPlan {
    pub(crate) kind: Kind,
    pub(crate) columns: Vec<OutputColumn>,
    pub(crate) tables: Vec<Oid>,
    pub(crate) row_query: Option<Query>,
    /// The tables that are scanned without a bound.
    pub(crate) walked: Vec<SpaceId>,
}

/// Maximum total rows of tables that are scanned without a bound. Above it, the analytics executor is faster despite
/// its startup cost.
pub(crate) const WALKED_MAX: u64 = 2_000;

pub(crate) enum Kind {
    Query(QueryPlan),
    Insert(InsertPlan),
    Update(UpdatePlan),
    Delete(DeletePlan),
    Merge(MergePlan),
}

/// Plans a statement.
///
/// For a query, `Err` names the construct that needs the analytics executor. A write is planned unless it uses an
/// unsupported construct. If the analytics executor must find its rows, [`ShortPlan::row_query`] returns the query to
/// run.
pub fn plan(statement: &Statement, catalog: &Catalog, options: PlanOptions) -> Result<ShortPlan, NotShort> {
    // A query without row locks can escalate, so it may scan without a bound.
    let walks = matches!(statement, Statement::Query(query) if query.locking.is_empty());
    let planner = Planner { walks, ..Planner::new(catalog, options) };
    let (kind, columns, row_query) = match statement {
        Statement::Query(query) => (Kind::Query(planner.query(query)?), query.columns.clone(), None),
        Statement::Insert(insert) => {
            let (plan, rows) = planner.insert(insert)?;
            (Kind::Insert(plan), insert.returning_columns.clone(), rows)
        }
        Statement::Update(update) => {
            let (plan, rows) = planner.update(update)?;
            (Kind::Update(plan), update.returning_columns.clone(), rows)
        }
        Statement::Delete(delete) => {
            let (plan, rows) = planner.delete(delete)?;
            (Kind::Delete(plan), delete.returning_columns.clone(), rows)
        }
        Statement::Merge(merge) => (Kind::Merge(planner.merge(merge)?), Vec::new(), Some(merge.row_query())),
        Statement::Ddl(_) => return Err(NotShort("data definition")),
        Statement::Utility(_) => return Err(NotShort("a utility statement")),
    };
    let tables = planner.shapes.into_inner().into_keys().collect();
    Ok(ShortPlan { kind, columns, tables, row_query, walked: planner.walked.into_inner() })
}

/// Plans an INSERT whose rows the caller supplies, ignoring the statement's own source.
pub(crate) fn plan_given(insert: &Insert, catalog: &Catalog, options: PlanOptions) -> Result<ShortPlan, NotShort> {
    let planner = Planner::new(catalog, options);
    let kind = Kind::Insert(planner.insert_given(insert)?);
    let tables = planner.shapes.into_inner().into_keys().collect();
    Ok(ShortPlan { kind, columns: Vec::new(), tables, row_query: None, walked: Vec::new() })
}

impl ShortPlan {
    /// Returns the output columns of the query or of RETURNING.
    pub fn columns(&self) -> &[OutputColumn] {
        &self.columns
    }

    /// Returns every table that an execution reads, writes or checks. The session locks them against DDL.
    pub fn tables(&self) -> &[Oid] {
        &self.tables
    }

    /// Returns the query that finds the rows of a write, if the analytics executor must run one. Run it in the
    /// statement's transaction and pass its rows to [`ShortPlan::execute_with_rows`].
    pub fn row_query(&self) -> Option<&Query> {
        self.row_query.as_ref()
    }

    /// Returns whether the tables that are scanned without a bound are small. `rows` returns the row count of a space.
    pub fn is_small(&self, rows: impl Fn(SpaceId) -> u64) -> bool {
        self.walked.iter().map(|space| rows(*space)).sum::<u64>() <= WALKED_MAX
    }

    /// Returns whether every access is a lookup by a full unique key, so that no new index could improve the plan.
    pub fn finds_by_key(&self) -> bool {
        let all = |steps: &[Step]| steps.iter().all(|step| step.access.point);
        let here = |find: &Find| matches!(find, Find::OnCore { step, .. } if step.access.point);
        match &self.kind {
            Kind::Query(query) => all(&query.steps),
            Kind::Insert(insert) => match &insert.rows {
                InsertRows::Values(_) => true,
                InsertRows::Query(query) => all(&query.steps),
                InsertRows::Given => false,
            },
            Kind::Update(update) => here(&update.find),
            Kind::Delete(delete) => here(&delete.find),
            Kind::Merge(_) => false,
        }
    }

    /// Returns whether the statement is a query without a locking clause.
    pub fn is_read_only(&self) -> bool {
        matches!(&self.kind, Kind::Query(query) if query.locks.is_none())
    }

    /// Returns whether the analytics executor can run the statement, for example after
    /// [`Stop::Escalate`](crate::Stop::Escalate).
    pub fn can_escalate(&self) -> bool {
        self.is_read_only()
    }

    /// Returns whether an execution never restarts after its first output row, so that rows can be sent immediately.
    pub fn rows_are_final(&self) -> bool {
        matches!(&self.kind, Kind::Query(query) if query.rows_are_final())
    }
}

impl fmt::Debug for ShortPlan {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_list().entries(self.explain()).finish()
    }
}

/// The planner state for one statement.
pub(crate) struct Planner<'a> {
    pub(crate) catalog: &'a Catalog,
    pub(crate) options: PlanOptions,
    shapes: RefCell<FxHashMap<Oid, Arc<TableShape>>>,
    /// Whether unbounded scans are allowed.
    walks: bool,
    /// The tables that are scanned without a bound.
    walked: RefCell<Vec<SpaceId>>,
}

impl<'a> Planner<'a> {
    pub(crate) fn new(catalog: &'a Catalog, options: PlanOptions) -> Self {
        Self { catalog, options, shapes: RefCell::default(), walks: false, walked: RefCell::default() }
    }

    /// Records an unbounded scan, or rejects it.
    pub(crate) fn walk(&self, space: SpaceId) -> Result<(), NotShort> {
        if !self.walks {
            return Err(NotShort("no index bounds what is read"));
        }
        self.walked.borrow_mut().push(space);
        Ok(())
    }

    /// Returns the shape of a table, which is built once per statement.
    pub(crate) fn shape(&self, table: &Arc<Table>) -> Arc<TableShape> {
        let mut shapes = self.shapes.borrow_mut();
        shapes.entry(table.oid).or_insert_with(|| Arc::new(TableShape::new(table, self.catalog))).clone()
    }
}
