//! Planning of one query level.
//!
//! A subquery in FROM that is not [merged into its parent](super::pull_up) gets a [`Demand`]: the parent's conditions on
//! its columns, the columns that the parent reads, and the order and number of rows that it wants. A condition may read
//! the parent's other relations, so a view or a grouped subquery can be the inner side of an index join.

use std::sync::Arc;

use cairn_base::seam::HAS_THREADS;
use cairn_sql_binder::tree::{Body, Expr, FromItem, Query, RelId, SetKind, SortKey, Subquery};
use cairn_sql_catalog::system::generation::is_cached;
use cairn_sql_types::{Datum, TypeId};

use super::assumptions::Subject;
use super::cost::{BUFFER, Cost, ENTRY, LOOPS, UNKNOWN_ROWS};
use super::input::{filtered, is_listed};
use super::select::SelectPath;
use super::{NotShort, Planned, Planner, for_each_item};

/// The time that the analytics executor needs for a small query.
const EXTERNAL_QUERY: f64 = 1500.0;

/// The rows of VALUES above which a query that can run in the analytics executor does so.
const VALUES_ROWS_MAX: usize = 5_000;

/// The factor by which a plan may exceed its estimate before its fallback starts.
const OVERRUN_MAX: f64 = 10.0;

/// What the consumer of a query wants.
#[derive(Clone)]
pub(crate) struct Demand {
    /// The relation through which `conditions` read the query's columns.
    pub(super) rel: RelId,
    pub(super) conditions: Vec<Expr>,
    /// The columns that are read, or `None` for all.
    pub(super) needed: Option<Vec<usize>>,
    /// An order that would save the consumer a sort.
    pub(super) order: Vec<SortKey>,
    /// The rows after which the consumer stops, if they come in that order.
    pub(super) limit: Option<f64>,
    /// The number of executions.
    pub(super) loops: f64,
    /// Whether the consumer is EXISTS, for which not even volatile columns are computed.
    pub(super) is_exists: bool,
}

/// The decisions for a query. [`crate::build`] turns them into operators.
pub(crate) struct QueryPath {
    pub(crate) body: BodyPath,
    /// The consumer's conditions that could not be pushed further, and the relation that they read.
    pub(crate) filter: (RelId, Vec<Expr>),
    pub(crate) cost: Cost,
    /// The cost before LIMIT and the filter.
    pub(crate) unlimited: Cost,
    pub(crate) fallback: Option<Box<Fallback>>,
    /// The number of leading keys of the consumer's order by which it returns its rows.
    pub(crate) sorted: usize,
    /// Whether it has at most one row.
    pub(super) is_single: bool,
}

/// A second plan for a query, which starts if the first exceeds its estimate.
pub(crate) struct Fallback {
    pub(crate) path: QueryPath,
    /// The order that the first plan provides to the consumer, and that this one must be sorted into.
    pub(crate) order: Vec<SortKey>,
    /// The time of the first plan after which this one starts.
    pub(crate) micros: f64,
}

/// The decisions for a query's body.
pub(crate) enum BodyPath {
    Select(Box<SelectPath>),
    Values,
    /// The paths of the [`operands`] of a set operation.
    Set(Vec<QueryPath>),
    /// The paths of the operands of UNION ALL, and the order in which their rows are merged.
    Merge(Vec<QueryPath>, Vec<SortKey>),
    /// The analytics executor runs the whole query.
    External(Arc<Query>),
}

impl QueryPath {
    /// Creates a path without an order, a filter or a fallback.
    pub(super) fn new(body: BodyPath, cost: Cost) -> Self {
        let filter = (RelId(u32::MAX), Vec::new());
        Self { body, filter, cost, unlimited: cost, fallback: None, sorted: 0, is_single: false }
    }

    /// Adds the costs of the query's ORDER BY, LIMIT and OFFSET.
    fn add_order_and_limit(&mut self, query: &Query, limit: Option<f64>, offset: Option<f64>) {
        self.unlimited = self.cost.sorted(query.order_by.len(), self.sorted);
        let (all, offset) = (self.unlimited, offset.unwrap_or(0.0).min(self.unlimited.rows));
        // A scan skips index entries without reading their rows.
        let skips = matches!((&self.body, &query.body), (BodyPath::Select(path), Body::Select(select))
            if path.join.is_plain_scan() && select.grouping.is_none() && self.sorted >= query.order_by.len());
        let cost = match skips {
            true => all.limited(limit).after(Cost::of_rows(offset), true),
            false => all.limited(limit.map(|limit| limit + offset)),
        };
        let rows = (all.rows - offset).max(all.rows.min(1.0));
        self.cost = Cost { rows: limit.map_or(rows, |limit| limit.min(rows)), ..cost };
    }
}

impl Demand {
    /// Returns the demand for all rows and columns.
    pub(crate) fn all(is_correlated: bool) -> Self {
        let (conditions, order, loops) = (Vec::new(), Vec::new(), if is_correlated { LOOPS } else { 1.0 });
        Self { rel: RelId(u32::MAX), conditions, needed: None, order, limit: None, loops, is_exists: false }
    }
}

impl Planner<'_> {
    /// Plans a subquery in an expression.
    pub(crate) fn subquery(&self, subquery: &Subquery, is_exists: bool) -> Planned<QueryPath> {
        let mut demand = Demand::all(!subquery.outer.is_empty());
        if is_exists {
            (demand.needed, demand.limit, demand.is_exists) = (Some(Vec::new()), Some(1.0), true);
        }
        let path = self.closed_query(subquery, &demand)?;
        Ok(QueryPath { cost: path.cost.limited(demand.limit), ..path })
    }

    /// Plans a subquery whose outer references are known. One that needs the analytics executor, and nothing from the
    /// rest of the statement, runs there as a whole.
    pub(super) fn closed_query(&self, subquery: &Subquery, demand: &Demand) -> Planned<QueryPath> {
        if !(HAS_THREADS && self.options.force && subquery.outer.is_empty() && is_external(&subquery.query)) {
            let is_repeatable = !self.is_repeatable && subquery.outer.is_empty() && is_self_contained(&subquery.query);
            let outer = self.in_repeatable_subquery.replace(is_repeatable);
            let path = self.query(&subquery.query, demand);
            self.in_repeatable_subquery.set(outer);
            return path;
        }
        let (body, filter) =
            (BodyPath::External(Arc::new(subquery.query.clone())), (demand.rel, demand.conditions.clone()));
        let cost = Cost { once: EXTERNAL_QUERY, ..Cost::of_rows(UNKNOWN_ROWS) };
        Ok(QueryPath { filter, ..QueryPath::new(body, cost) })
    }

    /// Plans a query.
    pub(crate) fn query(&self, query: &Query, demand: &Demand) -> Planned<QueryPath> {
        let _level = self.descend()?;
        let with = self.declare_ctes(&query.with)?;
        let is_barrier = query.admits_leakproof_conditions();
        let (limit, offset) =
            (self.row_count(query.limit.as_ref()), self.row_count(query.offset.as_ref().filter(|_| !is_barrier)));
        let mut inner = Demand { order: query.order_by.clone(), ..demand.clone() };
        let mut sorted = demand.order.iter().zip(&query.order_by).take_while(|(wanted, own)| wanted == own).count();
        let passes_order = query.order_by.is_empty() && limit.is_none() && offset.is_none();
        if passes_order {
            inner.order.clone_from(&demand.order);
        } else if limit.is_some() || sorted < demand.order.len() {
            inner.limit = limit.map(|limit| limit + offset.unwrap_or(0.0));
        }
        if let Some(needed) = &mut inner.needed {
            needed.extend(query.order_by.iter().map(|key| key.target));
            let columns = demand.conditions.iter().flat_map(Expr::columns);
            needed.extend(columns.filter(|(rel, ..)| *rel == demand.rel).map(|(_, column, _)| column));
        }
        // LIMIT and OFFSET count the rows before the consumer's conditions, and a security barrier hides its rows.
        let is_withheld = |condition: &mut Expr| {
            limit.is_some() || offset.is_some() || is_barrier && !condition.is_leakproof(Some(demand.rel))
        };
        let withheld: Vec<Expr> = inner.conditions.extract_if(.., is_withheld).collect();
        let mut path = self.body(query, &inner)?;
        if passes_order {
            sorted = path.sorted;
        }
        path.filter.1.extend(withheld);
        path.add_order_and_limit(query, limit, offset);
        // Without an order, the plan decides which rows a page has, so it should not change between executions.
        path.fallback
            .take_if(|_| inner.order.is_empty() && (inner.limit.is_some() || offset.is_some()) && !demand.is_exists);
        if let Some(fallback) = &mut path.fallback {
            fallback.path.add_order_and_limit(query, limit, offset);
            fallback.order = if passes_order { demand.order[..sorted].to_vec() } else { Vec::new() };
            let micros =
                |cost: Cost| cost.limited(demand.limit.filter(|_| sorted > 0 || demand.order.is_empty())).per_loop(1.0);
            let second = fallback.path.cost.sorted(fallback.order.len(), fallback.path.sorted);
            fallback.micros = (OVERRUN_MAX * micros(path.cost)).min(2.0 * micros(second));
        }
        let cost = filtered(path.cost, &self.conjuncts(&path.filter.1)?, path.cost.rows).after(with, true);
        Ok(QueryPath { cost, sorted, ..path })
    }

    fn body(&self, query: &Query, demand: &Demand) -> Planned<QueryPath> {
        let unpushed = (demand.rel, demand.conditions.clone());
        match &query.body {
            Body::Select(select) => self.select(select, demand),
            // Such a list usually holds the rows of a remote table, and is not worth compiling.
            Body::Values(rows) if rows.len() > VALUES_ROWS_MAX && !self.options.force => {
                Err(NotShort("a long VALUES list"))
            }
            Body::Values(rows) => {
                let mut cost = Cost::of_rows(rows.len() as f64);
                for value in rows.iter().flatten().filter(|value| value.any(Expr::needs_query)) {
                    cost = cost.after(self.expression_cost(value)?, true);
                }
                Ok(QueryPath { filter: unpushed, is_single: rows.len() == 1, ..QueryPath::new(BodyPath::Values, cost) })
            }
            Body::SetOperation { kind, all, .. } => {
                let (is_union, is_append) = (*kind == SetKind::Union, *kind == SetKind::Union && *all);
                let filter = if is_union { (demand.rel, Vec::new()) } else { unpushed };
                Ok(QueryPath { filter, ..self.set_operation(query, is_union, is_append, demand)? })
            }
        }
    }

    /// Plans a set operation. Under a limit, UNION ALL asks its operands for the order, and merges them if one has it.
    fn set_operation(&self, query: &Query, is_union: bool, is_append: bool, demand: &Demand) -> Planned<QueryPath> {
        let is_comparable = |key: &SortKey| query.columns[key.target].ty.id != TypeId::RECORD;
        let limit = demand.limit.filter(|_| is_append && demand.order.iter().all(is_comparable));
        let each = Demand {
            conditions: if is_union { demand.conditions.clone() } else { Vec::new() },
            needed: demand.needed.clone().filter(|_| is_append),
            order: if limit.is_some() { demand.order.clone() } else { Vec::new() },
            limit,
            is_exists: false,
            ..*demand
        };
        let paths = operands(query).into_iter().map(|operand| self.query(operand, &each));
        let paths = paths.collect::<Planned<Vec<_>>>()?;
        if paths.iter().any(|path| path.sorted > 0 && !path.is_single) {
            let sorted = each.order.len();
            let costs = paths.iter().map(|path| path.cost.sorted(sorted, path.sorted));
            let cost = costs.fold(Cost::default(), |all, next| Cost {
                startup: all.startup + next.startup,
                ..all.followed_by(next)
            });
            return Ok(QueryPath {
                sorted,
                ..QueryPath::new(BodyPath::Merge(paths, each.order), cost.then(ENTRY, 1.0))
            });
        }
        let cost = paths.iter().map(|path| path.cost).reduce(Cost::followed_by).unwrap_or_default();
        Ok(QueryPath::new(BodyPath::Set(paths), cost.then(if is_append { 0.0 } else { BUFFER }, 1.0)))
    }

    /// Estimates the value of LIMIT or OFFSET.
    fn row_count(&self, expr: Option<&Expr>) -> Option<f64> {
        Some(match expr? {
            Expr::Const(Datum::Int8(count), _) => (*count as f64).max(0.0),
            Expr::Const(Datum::Null, _) => f64::from(u32::MAX),
            other => self
                .assumptions
                .estimate(Subject::Count, &[other], 1.0)
                .map_or(UNKNOWN_ROWS, |own| own.fraction.max(0.0)),
        })
    }
}

/// Returns the operands of a set operation. A chain of UNIONs has all of its members as operands.
pub(crate) fn operands(mut query: &Query) -> Vec<&Query> {
    let mut operands = Vec::new();
    let Body::SetOperation { kind: outer_kind, all: outer_all, .. } = query.body else { return operands };
    while let Body::SetOperation { kind, all, left, right } = &query.body {
        let is_bare =
            query.with.is_empty() && query.order_by.is_empty() && query.limit.is_none() && query.offset.is_none();
        let continues = outer_kind == SetKind::Union && *kind == SetKind::Union && (*all || !outer_all) && is_bare;
        if !operands.is_empty() && !continues {
            break;
        }
        operands.push(&**right);
        query = left;
    }
    operands.push(query);
    operands.reverse();
    operands
}

/// Returns whether a query has no effects, and reads no CTE, which might have some.
fn is_self_contained(query: &Query) -> bool {
    let mut reads_cte = false;
    for_each_item(query, &mut |item| reads_cte |= matches!(item, FromItem::Cte { .. }));
    !reads_cte && super::is_repeatable(query)
}

/// Returns whether a query reads a relation that only the analytics executor has, and can run there by itself.
fn is_external(query: &Query) -> bool {
    let (mut declared, mut locks) = (Vec::new(), false);
    query.for_each_query(&mut |inner| {
        declared.extend(inner.with.iter().map(|cte| cte.id));
        locks |= !inner.locking.is_empty();
    });
    let (mut has_external, mut is_closed) = (false, true);
    for_each_item(query, &mut |item| match item {
        FromItem::System { relation, .. } => has_external |= !is_listed(relation) && !is_cached(relation),
        FromItem::Sequence { .. } | FromItem::File { .. } => has_external = true,
        FromItem::Cte { cte, .. } => is_closed &= declared.contains(cte),
        _ => {}
    });
    has_external
        && is_closed
        && !locks
        && !query.any_expr(&mut |part| part.needs_core() || super::is_volatile_call(part))
}
