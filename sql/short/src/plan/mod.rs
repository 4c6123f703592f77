//! The planner. It estimates the alternatives for a bound statement and decides on access paths, join order and join
//! methods; [`crate::build`] then turns the decisions into operators.
//!
//! A plan is correct for all parameter values. Its [`assumptions`] tell for which values it is also fast.

pub(crate) mod access;
mod assumptions;
pub(crate) mod conjunct;
mod contradiction;
pub(crate) mod cost;
pub(crate) mod cte;
pub(crate) mod filtering;
pub(crate) mod from;
pub(crate) mod input;
pub(crate) mod join_method;
pub(crate) mod join_order;
pub(crate) mod partitions;
mod pull_up;
pub(crate) mod query;
mod range_join;
pub(crate) mod references;
pub(crate) mod select;
mod selectivity;
pub(crate) mod semi_join;
mod single_row;
pub(crate) mod system;
mod terms;
mod trigger_switches;

use std::cell::{Cell, RefCell};
use std::fmt;
use std::sync::Arc;

use cairn_base::SpaceId;
use cairn_sql_binder::plan_tree::Estimate;
use cairn_sql_binder::remote::TableRows;
use cairn_sql_binder::tree::{Body, Cte, CteId, Expr, FromItem, Insert, OutputColumn, Query, RelId, Statement};
use cairn_sql_catalog::Catalog;
use cairn_sql_catalog::schema::{Oid, Table};
use cairn_sql_types::Datum;
use cairn_sql_types::kernel::EvalContext;
use rustc_hash::FxHashMap;

use self::assumptions::{Assumption, Assumptions};
pub(crate) use crate::api::NotShort;
use crate::build::{self, Built, Profile, Rows};
use crate::exec::OperatorPlan;
use crate::explain::{Explain, Names};
use crate::shape::TableShape;
use crate::statistics::{Statistics, TableStatistics};

pub(crate) use conjunct::{is_volatile, is_volatile_call};
pub(crate) use references::{Check, ChildKey, WriteSchema, WriteTable, lock_for};
pub(crate) use single_row::{Lookup, SingleChange, SingleConflictUpdate, SingleRead, SingleWrite};

/// The maximum nesting of queries and joins, which bounds the stack of the planner and of the operators.
const DEPTH_MAX: usize = 160;

/// The maximum number of queries and joins that are planned for one statement, including discarded alternatives.
const LEVELS_MAX: usize = 40_000;

/// The nesting up to which a query gets a fallback. Each such level plans its subqueries once more.
const FALLBACK_DEPTH_MAX: usize = 8;

/// The nesting, and the number of planned queries and joins, up to which a subquery gets two plans.
const TWO_PLANS_DEPTH_MAX: usize = 10;
const TWO_PLANS_LEVELS_MAX: usize = 4_000;

/// The total rows of completely scanned tables up to which they count as small.
const WALKED_MAX: u64 = 10_000;

/// A plan, or the construct that prevents one.
pub(crate) type Planned<T> = Result<T, NotShort>;

/// Planner options.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct PlanOptions {
    /// The statement must run on the core. The plan may then ask the session for the rows of system relations and files.
    pub force: bool,
    /// Let the analytics executor find the rows of a write even if the core could.
    pub away: bool,
    /// The caller fires the triggers, so the plan does not ask for them.
    pub triggers_called: bool,
}

/// What the planner knows beyond the statement and the catalog.
#[derive(Clone, Copy)]
pub struct PlanInputs<'a> {
    /// The statistics of tables.
    pub statistics: &'a dyn Statistics,
    /// The parameter values of the execution that needs the plan, if there is one.
    pub params: Option<&'a [Datum]>,
    /// The context in which operands are evaluated for estimates.
    pub context: &'a EvalContext<'a>,
    /// Whether the operators count their rows and time, for EXPLAIN ANALYZE.
    pub is_measured: bool,
}

/// A planned statement. It can be executed repeatedly with the catalog version that it was planned for.
pub struct ShortPlan {
    pub(crate) kind: Kind,
    /// The fast path of a write, for the sessions that have switched its triggers off.
    pub(crate) without_triggers: Option<Box<SingleWrite>>,
    columns: Vec<OutputColumn>,
    tables: Vec<Oid>,
    row_query: Option<Query>,
    profile: Profile,
    /// The statistics that it is based on.
    statistics: Vec<(Arc<Table>, Arc<TableStatistics>)>,
    assumptions: Vec<Assumption>,
    pub(crate) explain: (Explain, Names),
}

pub(crate) enum Kind {
    SingleRead(Box<SingleRead>),
    SingleWrite(Box<SingleWrite>),
    Operators(Box<OperatorPlan>),
}

/// Plans a statement as if its tables were small. See [`plan_with`].
pub fn plan(statement: &Statement, catalog: &Catalog, options: PlanOptions) -> Result<ShortPlan, NotShort> {
    Planner::new(catalog, options).statement(statement)
}

/// Plans a statement.
///
/// For a query, `Err` names the construct that needs the analytics executor. If only the analytics executor can find the
/// rows of a write, [`ShortPlan::row_query`] returns the query to run.
pub fn plan_with(
    statement: &Statement,
    catalog: &Catalog,
    options: PlanOptions,
    statistics: &dyn Statistics,
) -> Result<ShortPlan, NotShort> {
    Planner { source: Some(statistics), ..Planner::new(catalog, options) }.statement(statement)
}

/// Like [`plan_with`], but estimates conditions by their values.
pub fn plan_for(
    statement: &Statement,
    catalog: &Catalog,
    options: PlanOptions,
    inputs: PlanInputs<'_>,
) -> Result<ShortPlan, NotShort> {
    Planner::with_inputs(catalog, options, inputs).statement(statement)
}

/// Plans a statement whose writes to remote tables find their rows in `targets`, and store them one at a time. All its
/// other references to remote tables must have been replaced by their rows.
pub fn plan_interleaved(
    statement: &Statement,
    catalog: &Catalog,
    targets: &TableRows,
    statistics: &dyn Statistics,
) -> Result<ShortPlan, NotShort> {
    let options = PlanOptions { force: true, ..PlanOptions::default() };
    let planner =
        Planner { source: Some(statistics), fetched_targets: Some(targets), ..Planner::new(catalog, options) };
    let built = build::statement(&planner, statement, Rows::OnCore)?;
    Ok(planner.finish(statement, built))
}

/// Estimates the scan of a table under conditions that read only that table.
pub fn estimate_scan(
    table: &Arc<Table>,
    conditions: &[&Expr],
    catalog: &Catalog,
    inputs: PlanInputs<'_>,
) -> Option<Estimate> {
    let planner = Planner::with_inputs(catalog, PlanOptions::default(), inputs);
    let conjuncts = planner.conjuncts(conditions.iter().copied()).ok()?;
    let rel = conjuncts.iter().find_map(|own| own.relations.first().copied()).unwrap_or(RelId(0));
    let cost = planner.table_inputs(rel, table, &conjuncts, &[], None, &[]).first()?.cost;
    Some(cost.into())
}

/// Plans an INSERT whose rows the caller supplies, ignoring the statement's own source.
pub(crate) fn plan_given(insert: Insert, catalog: &Catalog, options: PlanOptions) -> Planned<ShortPlan> {
    let (planner, statement) = (Planner::new(catalog, options), Statement::Insert(Box::new(insert)));
    let built = build::statement(&planner, &statement, Rows::Given)?;
    Ok(planner.finish(&statement, Built { row_query: None, ..built }))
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
    #[inline]
    pub fn row_query(&self) -> Option<&Query> {
        self.row_query.as_ref()
    }

    /// Returns whether the tables that are scanned completely are small. `rows` returns the row count of a space.
    pub fn is_small(&self, rows: impl Fn(SpaceId) -> u64) -> bool {
        self.profile.walked.iter().map(|space| rows(*space)).sum::<u64>() <= WALKED_MAX
    }

    /// Returns whether it reads or writes one row by its key. Such a plan is never suspended and needs no statistics.
    #[inline]
    pub fn is_single_row(&self) -> bool {
        !matches!(self.kind, Kind::Operators(_))
    }

    /// Returns the estimated time of an execution, in microseconds.
    pub fn estimated_micros(&self) -> f64 {
        self.profile.micros
    }

    /// Returns the microseconds that the analytics executor needs beyond its scans, because it lacks inverted indexes,
    /// joins by key ranges and the cached rows of system relations.
    #[doc(hidden)]
    pub fn analytics_surcharge(&self) -> f64 {
        // A range join grows faster there than the plan does here, so the plan's own time is a lower bound.
        self.profile.analytics_surcharge + if self.profile.has_range_join { self.profile.micros } else { 0.0 }
    }

    /// Returns the number of tables, subqueries and CTEs that it reads, counting each reference.
    #[doc(hidden)]
    pub fn relation_count(&self) -> usize {
        self.explain.1.relation_count()
    }

    /// Returns the tables that it scans, each with the statistics that it is based on.
    pub fn statistics(&self) -> &[(Arc<Table>, Arc<TableStatistics>)] {
        &self.statistics
    }

    /// Returns whether every access is a lookup by a full unique key, so that no new index could improve the plan.
    pub fn finds_by_key(&self) -> bool {
        !self.profile.scans_ranges
    }

    /// Returns whether the statement neither writes nor locks rows.
    #[inline]
    pub fn is_read_only(&self) -> bool {
        !self.profile.locks && !self.profile.writes
    }

    /// Returns whether the analytics executor can run the statement, for example after
    /// [`Stop::Escalate`](crate::Stop::Escalate).
    #[inline]
    pub fn can_escalate(&self) -> bool {
        self.is_read_only()
    }

    /// Returns whether it is a write whose rows the analytics executor could find instead, and might find faster.
    pub fn can_split(&self) -> bool {
        self.profile.has_row_source && !self.profile.locks
    }

    /// Returns whether an execution never restarts after its first output row, so that rows can be sent immediately.
    pub fn rows_are_final(&self) -> bool {
        self.is_single_row() && self.is_read_only()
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
    pub(crate) is_measured: bool,
    /// In an interleaved plan, the rows of the remote tables that it updates or deletes from.
    pub(crate) fetched_targets: Option<&'a TableRows>,
    /// The relation whose rows the current write finds.
    pub(crate) written: Cell<Option<RelId>>,
    source: Option<&'a dyn Statistics>,
    assumptions: Assumptions<'a>,
    /// Whether parts of the statement may run twice, or be abandoned.
    is_repeatable: bool,
    /// Whether that holds for the subquery that is being planned, although the statement has effects.
    in_repeatable_subquery: Cell<bool>,
    shapes: RefCell<FxHashMap<Oid, Arc<TableShape>>>,
    statistics: RefCell<Vec<(Arc<Table>, Arc<TableStatistics>)>>,
    ctes: RefCell<FxHashMap<CteId, cte::CteUse>>,
    depth: Cell<usize>,
    levels: Cell<usize>,
    /// The number of relations that have been created for semi-joins.
    semi_joins: Cell<u32>,
}

/// One level of the planner's recursion.
pub(crate) struct Level<'a>(&'a Cell<usize>);

impl Drop for Level<'_> {
    fn drop(&mut self) {
        self.0.set(self.0.get() - 1);
    }
}

impl<'a> Planner<'a> {
    pub(crate) fn new(catalog: &'a Catalog, options: PlanOptions) -> Self {
        let (assumptions, shapes, statistics, ctes, depth, levels) = Default::default();
        Self {
            catalog,
            options,
            is_measured: false,
            fetched_targets: None,
            written: Cell::new(None),
            semi_joins: Cell::new(0),
            source: None,
            assumptions,
            is_repeatable: false,
            in_repeatable_subquery: Cell::new(false),
            shapes,
            statistics,
            ctes,
            depth,
            levels,
        }
    }

    fn with_inputs(catalog: &'a Catalog, options: PlanOptions, inputs: PlanInputs<'a>) -> Self {
        let PlanInputs { statistics, params, context, is_measured } = inputs;
        let assumptions = Assumptions::new(params, context);
        Self { source: Some(statistics), assumptions, is_measured, ..Self::new(catalog, options) }
    }

    /// Returns whether the current join should keep its second-best plan.
    fn wants_fallback(&self) -> bool {
        (self.is_repeatable || self.in_repeatable_subquery.get())
            && self.depth.get() <= FALLBACK_DEPTH_MAX
            && self.statistics.borrow().iter().any(|(_, own)| own.row_count() >= access::LARGE_TABLE_ROWS)
    }

    /// Returns whether a subquery may be planned both with and without its join keys. Nested, that takes exponential time.
    fn can_plan_twice(&self) -> bool {
        self.depth.get() <= TWO_PLANS_DEPTH_MAX && self.levels.get() <= TWO_PLANS_LEVELS_MAX
    }

    fn statement(mut self, statement: &Statement) -> Planned<ShortPlan> {
        self.is_repeatable = matches!(statement, Statement::Query(query) if is_repeatable(query));
        let mut names = Names::default();
        let single = if self.options.away { None } else { self.single_row(statement, &mut names) };
        let (single, without_triggers) = match single {
            Some((Kind::SingleWrite(write), _)) if !write.switches.is_empty() => (None, Some(write)),
            single => (single, None),
        };
        let built = match (single, statement) {
            (_, Statement::Ddl(_)) => return Err(NotShort("data definition")),
            (_, Statement::Utility(_)) => return Err(NotShort("a utility statement")),
            (Some((kind, explain)), _) => {
                let locks = matches!(&kind, Kind::SingleRead(read) if read.lock.is_some());
                let profile = Profile { locks, writes: matches!(kind, Kind::SingleWrite(_)), ..Profile::default() };
                Built { kind, explain: (explain, names), profile, row_query: None }
            }
            (None, Statement::Query(_)) => build::statement(&self, statement, Rows::OnCore)?,
            (None, _) if self.options.away => build::statement(&self, statement, Rows::Analytics)?,
            (None, _) => build::statement(&self, statement, Rows::OnCore)
                .or_else(|reason| build::statement(self.restarted(), statement, Rows::Analytics).map_err(|_| reason))?,
        };
        Ok(ShortPlan { without_triggers, ..self.finish(statement, built) })
    }

    /// Resets the limits for another attempt.
    fn restarted(&self) -> &Self {
        self.levels.set(0);
        self
    }

    fn finish(self, statement: &Statement, built: Built) -> ShortPlan {
        let Built { kind, explain, profile, row_query } = built;
        let columns = statement.returned_columns().unwrap_or_default().to_vec();
        let (tables, statistics) = (self.shapes.into_inner().into_keys().collect(), self.statistics.into_inner());
        let assumptions = self.assumptions.finish(profile.micros);
        let without_triggers = None;
        ShortPlan { kind, without_triggers, columns, tables, row_query, profile, statistics, assumptions, explain }
    }

    /// Enters a nested query or join.
    pub(crate) fn descend(&self) -> Planned<Level<'_>> {
        self.levels.set(self.levels.get() + 1);
        if self.depth.get() == DEPTH_MAX || self.levels.get() > LEVELS_MAX {
            return Err(NotShort("a statement with this many nested queries or joins"));
        }
        self.depth.set(self.depth.get() + 1);
        Ok(Level(&self.depth))
    }

    /// Returns the shape of a table, which is built once per statement.
    pub(crate) fn shape(&self, table: &Arc<Table>) -> Arc<TableShape> {
        let mut shapes = self.shapes.borrow_mut();
        let new = || Arc::new(TableShape::new(table, self.catalog));
        match shapes.entry(table.oid).or_insert_with(new) {
            // The statement names a partitioned table both with and without ONLY.
            known if known.table.is_append_relation() != table.is_append_relation() => new(),
            known => known.clone(),
        }
    }

    /// Returns whether the statistics that the plan is based on say that a table is on disk.
    pub(crate) fn is_on_disk(&self, table: &Table) -> bool {
        self.statistics.borrow().iter().any(|(own, statistics)| own.oid == table.oid && statistics.is_on_disk)
    }

    fn statistics(&self, table: &Arc<Table>) -> Arc<TableStatistics> {
        let mut known = self.statistics.borrow_mut();
        if let Some((_, statistics)) = known.iter().find(|(own, _)| own.oid == table.oid) {
            return statistics.clone();
        }
        let statistics = self.source.map_or_else(Arc::default, |source| source.of(table));
        known.push((table.clone(), statistics.clone()));
        statistics
    }
}

/// Returns whether a query has no effects and no rows that the session supplies.
fn is_repeatable(query: &Query) -> bool {
    let mut is_plain = !query
        .any_expr(&mut |part| is_volatile_call(part) || part.needs_core() || part.needs_query() && !part.is_subquery());
    query.for_each_query(&mut |inner| is_plain &= inner.locking.is_empty() && !inner.with.iter().any(Cte::is_stage));
    is_plain && !has_supplied_rows(query)
}

/// Returns whether a query reads rows that the session supplies.
fn has_supplied_rows(query: &Query) -> bool {
    let mut found = false;
    for_each_item(query, &mut |item| {
        found |= matches!(item, FromItem::System { .. } | FromItem::Sequence { .. } | FromItem::File { .. });
    });
    found
}

/// Calls `visit` for each FROM item of a query and of the queries nested in it.
fn for_each_item<'q>(query: &'q Query, visit: &mut dyn FnMut(&'q FromItem)) {
    query.for_each_query(&mut |inner| {
        if let Body::Select(select) = &inner.body {
            select.from.iter().for_each(|item| item.walk(visit));
        }
    });
}

/// Returns the values of an inserted row and the defaults of its other columns, in PostgreSQL's order of evaluation.
pub(crate) fn inserted_values<'e>(insert: &'e Insert, row: &'e [Expr]) -> Vec<(usize, &'e Expr)> {
    let defaults = insert.defaults.iter().map(|(column, default)| (*column, default));
    let mut values: Vec<_> = insert.columns.iter().copied().zip(row).chain(defaults).collect();
    values.sort_by_key(|(column, _)| *column);
    values
}
