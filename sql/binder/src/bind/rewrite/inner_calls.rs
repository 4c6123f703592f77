//! Calls with side effects in CTEs and in subqueries in FROM. The analytics executor runs these queries. It skips
//! unread columns and cannot call functions that need the shard's core.
//!
//! ```text
//! SELECT count(*) FROM (SELECT f(id) FROM t) s                 a stage: the core calls f before the count runs
//! SELECT count(*) FROM (SELECT pg_advisory_lock(id) FROM t) s  a materialized CTE, which computes every column
//! SELECT id FROM (SELECT id, lo_get(image) FROM t) s           NULL replaces the call, which has no side effect
//! ```
//! A [stage](crate::stages) computes all of its rows, so a query becomes one only if all of its rows are needed.
//! Otherwise a call that needs the core stays in the analytics plan, and raises an error if a row reaches it.

use std::collections::{HashMap, HashSet};

use cairn_sql_types::Datum;

use super::hand_down::{narrow, restrict_sources};
use crate::bind::Binder;
use crate::bind::routine::effects::{Effect, Effects};
use crate::core_calls::{Calls, needs_core};
use crate::ddl::Ddl;
use crate::stages::Visit;
use crate::tree::{
    Body, Cte, CteId, Distinct, Expr, FromItem, InsertSource, OutputColumn, Query, RelId, Select, SetKind, Statement,
    Subquery, Target, Utility,
};
use crate::utility::CopySource;

/// How much of a query is certain to be computed.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug, Default)]
enum Demand {
    /// Possibly nothing, or possibly all rows several times.
    #[default]
    Perhaps,
    /// At least the first row.
    First,
    /// Every row, once.
    All,
}

/// How a nested query is executed.
enum Placement {
    Stays,
    Materialized,
    Stage,
}

/// The rows and columns that the references to a CTE need.
#[derive(Default)]
struct Readers {
    demand: Demand,
    columns: HashSet<usize>,
}

/// Rewrites a statement so that its calls with side effects are evaluated. Returns whether stages were added to it.
pub(crate) fn place_inner_calls(binder: &mut Binder<'_>, statement: &mut Statement) -> bool {
    let (query, demand) = match statement {
        Statement::Utility(utility) => match &mut **utility {
            Utility::Explain { statement, .. } => return place_inner_calls(binder, statement),
            Utility::Declare { query, .. } => (query, Demand::First),
            Utility::Copy(crate::utility::Copy { source: CopySource::Query(query), .. }) => (query, Demand::All),
            _ => return false,
        },
        Statement::Ddl(ddl) => match &mut **ddl {
            Ddl::CreateTableAs { table, query: Some(query) } if !table.exists => (query, Demand::All),
            Ddl::Refresh { query: Some(query), .. } => (query, Demand::All),
            _ => return false,
        },
        _ => {
            let mut walk = Walk::new(binder);
            walk.statement(statement);
            let has_stages = !walk.stages.is_empty();
            if has_stages && let Some(items) = statement.with_items() {
                *items = walk.stages;
            }
            return has_stages;
        }
    };
    // The analytics executor runs the query of a utility or DDL command as a whole.
    let mut walk = Walk::new(binder);
    walk.operand(query, demand);
    query.with.append(&mut walk.stages);
    false
}

/// Traverses a statement from consumers to their sources.
struct Walk<'b, 'a> {
    binder: &'b mut Binder<'a>,
    effects: Effects<'a>,
    read: HashSet<(RelId, usize)>,
    readers: HashMap<CteId, Readers>,
    /// The demand on subqueries in the current expression.
    demand: Demand,
    /// The statement's new WITH list. Each stage follows the CTEs that it may read.
    stages: Vec<Cte>,
}

impl<'b, 'a> Walk<'b, 'a> {
    fn new(binder: &'b mut Binder<'a>) -> Self {
        let (effects, demand) = (Effects::new(binder.catalog), Demand::Perhaps);
        Self { binder, effects, read: HashSet::new(), readers: HashMap::new(), demand, stages: Vec::new() }
    }

    fn statement(&mut self, statement: &mut Statement) {
        let mark = self.stages.len();
        self.demand = Demand::Perhaps;
        statement.visit_conflict_and_returning(self);
        let (with, from, filter) = match statement {
            Statement::Query(query) => return self.whole(query, Demand::All),
            Statement::Insert(insert) => {
                return match &mut insert.source {
                    InsertSource::Query(query) => self.whole(query, Demand::All),
                    InsertSource::Values(rows) => self.values(rows, Demand::All),
                };
            }
            Statement::Update(update) => {
                update.assignments.iter_mut().for_each(|(_, value)| self.expr(value));
                (&mut update.with, &mut update.from[..], &mut update.filter)
            }
            Statement::Delete(delete) => (&mut delete.with, &mut delete.using[..], &mut delete.filter),
            Statement::Merge(merge) => {
                merge.exprs_mut().for_each(|expr| self.expr(expr));
                (&mut merge.with, std::slice::from_mut(&mut merge.source), &mut None)
            }
            Statement::Ddl(_) | Statement::Utility(_) => return,
        };
        filter.iter_mut().for_each(|filter| self.expr(filter));
        from.iter_mut().for_each(|item| self.as_subqueries(item));
        restrict_sources(from, filter.as_ref(), &mut |inner| self.has_calls(inner));
        from.iter_mut().rev().for_each(|item| self.relation(item, Demand::All));
        self.items(with, mark);
    }

    /// Visits a query whose columns are all computed.
    fn whole(&mut self, query: &mut Query, demand: Demand) {
        let (mark, around) = (self.stages.len(), std::mem::take(&mut self.demand));
        query.limit.iter_mut().chain(&mut query.offset).for_each(|count| self.expr(count));
        if let Body::Select(select) = &mut query.body {
            let is_sure = select.from.is_empty() && select.filter.is_none() && query.limit.is_none();
            self.demand = if is_sure && demand > Demand::Perhaps { Demand::All } else { Demand::Perhaps };
            select.exprs_mut(&mut |expr| self.expr(expr));
            select.from.iter_mut().for_each(|item| self.as_subqueries(item));
        }
        narrow(query, &mut |inner| self.has_calls(inner));
        let (below, is_sorted_on_core) = (demand_below(query, demand), shows_sorted(query));
        match &mut query.body {
            Body::Select(select) => match select.from.as_mut_slice() {
                [FromItem::Subquery { subquery, .. }] if is_sorted_on_core && subquery.outer.is_empty() => {
                    self.whole(&mut subquery.query, below);
                }
                from => from.iter_mut().rev().for_each(|item| self.relation(item, below)),
            },
            Body::Values(rows) => self.values(rows, below),
            Body::SetOperation { left, right, .. } => {
                self.operand(left, below);
                self.operand(right, below);
            }
        }
        self.items(&mut query.with, mark);
        self.demand = around;
    }

    fn values(&mut self, rows: &mut [Vec<Expr>], demand: Demand) {
        self.demand = if demand == Demand::All { demand } else { Demand::Perhaps };
        rows.iter_mut().flatten().for_each(|value| self.expr(value));
    }

    /// Visits an operand of a set operation, or the query of a command.
    fn operand(&mut self, query: &mut Query, demand: Demand) {
        self.whole(query, demand);
        if can_be_stage(query, demand) {
            let columns = query.columns.clone();
            *query = Query::of_item(self.stage(query), columns);
        }
    }

    fn relation(&mut self, item: &mut FromItem, demand: Demand) {
        self.demand = Demand::Perhaps;
        match item {
            FromItem::Join { left, right, on, .. } => {
                on.iter_mut().for_each(|on| self.expr(on));
                self.relation(right, demand);
                self.relation(left, demand);
            }
            FromItem::Subquery { rel, subquery, .. } => {
                let Subquery { query, outer } = &mut **subquery;
                let (rel, read) = (*rel, self.read_of(*rel, query.columns.len()));
                match self.placement(query, &read, if outer.is_empty() { demand } else { Demand::Perhaps }) {
                    Placement::Stays => {}
                    Placement::Materialized => {
                        let own = Cte { outer: outer.clone(), references: 1, ..self.item(query) };
                        *query = Query::of_correlated_item(own.id, own.query.columns.clone(), outer.clone());
                        query.with.push(own);
                    }
                    Placement::Stage => {
                        let columns = query.columns.iter().map(|column| column.ty).collect();
                        *item = FromItem::Cte { rel, cte: self.stage(query), columns, outer: Vec::new() };
                    }
                }
            }
            FromItem::Cte { rel, cte, columns, .. } => {
                let read = self.read_of(*rel, columns.len());
                let readers = self.readers.entry(*cte).or_default();
                readers.demand = readers.demand.max(demand);
                readers.columns.extend(read);
            }
            other => self.inside_source(other),
        }
    }

    /// Visits a WITH list. The stages from `mark` on were created by its readers. If there are any stages, the CTEs
    /// move to the statement's WITH list.
    fn items(&mut self, with: &mut Vec<Cte>, mark: usize) {
        let of_readers = self.stages.split_off(mark);
        let mut inner: Vec<Vec<Cte>> = Vec::with_capacity(with.len());
        for item in with.iter_mut().rev() {
            match (&mut item.write, self.readers.remove(&item.id)) {
                (Some(write), _) => self.statement(write),
                (None, None) => {}
                (None, Some(_)) if item.recursive => self.whole(&mut item.query, Demand::Perhaps),
                (None, Some(Readers { demand, columns })) => match self.placement(&mut item.query, &columns, demand) {
                    Placement::Stays => {}
                    Placement::Materialized => item.materialized = Some(true),
                    Placement::Stage => item.calls = true,
                },
            }
            inner.push(self.stages.split_off(mark));
        }
        if !of_readers.is_empty() || inner.iter().any(|stages| !stages.is_empty()) || with.iter().any(|item| item.calls)
        {
            for (item, stages) in with.drain(..).zip(inner.into_iter().rev()) {
                self.stages.extend(stages.into_iter().chain([item]));
            }
            self.stages.extend(of_readers);
        }
    }

    fn placement(&mut self, query: &mut Query, read: &HashSet<usize>, demand: Demand) -> Placement {
        // A call that can only raise justifies a stage, but not a run-time error from the analytics executor.
        let least = if is_taken_whole(query, demand) { Effect::Raises } else { Effect::Changes };
        let would_be_lost = self.prune(query, read, least);
        self.whole(query, demand);
        match can_be_stage(query, demand) {
            true => Placement::Stage,
            false if would_be_lost => Placement::Materialized,
            false => Placement::Stays,
        }
    }

    /// Replaces unread columns whose effect is weaker than `least` with NULL. Returns whether an unread column with a
    /// stronger or equal effect remains.
    fn prune(&mut self, query: &mut Query, read: &HashSet<usize>, least: Effect) -> bool {
        if !query.locking.is_empty() {
            return false;
        }
        let sorted: HashSet<usize> = query.order_by.iter().map(|key| key.target).collect();
        let (values, are_compared, inputs_act): (Vec<(usize, &mut Expr)>, _, _) = match &mut query.body {
            Body::Select(select) => {
                let (are_compared, inputs_act) = (select.distinct != Distinct::No, self.inputs_act(select, least));
                (
                    select.targets.iter_mut().map(|target| &mut target.expr).enumerate().collect(),
                    are_compared,
                    inputs_act,
                )
            }
            Body::Values(rows) => (rows.iter_mut().flat_map(|row| row.iter_mut().enumerate()).collect(), false, false),
            Body::SetOperation { kind: SetKind::Union, all: true, left, right } => {
                let read = read | &sorted;
                return self.prune(left, &read, least) | self.prune(right, &read, least);
            }
            Body::SetOperation { .. } => return false,
        };
        let mut has_unread_effect = false;
        for (at, value) in values.into_iter().filter(|(at, _)| !read.contains(at)) {
            let has_inputs = value.any(|part| matches!(part, Expr::Aggregate(..) | Expr::Window(..)));
            if inputs_act && has_inputs || self.acts(value, least) {
                has_unread_effect = true;
            } else if !are_compared && !sorted.contains(&at) && !value.returns_set() {
                *value = Expr::Const(Datum::Null, value.ty());
            }
        }
        has_unread_effect
    }

    /// Rewrites `FROM nextval('s')` as `FROM (SELECT nextval('s'))` if the analytics executor would not make the call.
    fn as_subqueries(&mut self, item: &mut FromItem) {
        match item {
            FromItem::Join { left, right, .. } => {
                self.as_subqueries(left);
                self.as_subqueries(right);
            }
            FromItem::Function { rel, calls, columns, ordinality: false, .. }
                if calls.iter().map(Expr::ty).eq(columns.iter().copied()) && !calls.iter().any(Expr::returns_set) =>
            {
                let read = self.read_of(*rel, columns.len());
                let mut is_missed = |(at, call): (usize, &mut Expr)| {
                    call.any(needs_core) || !read.contains(&at) && self.acts(call, Effect::Changes)
                };
                if calls.iter_mut().enumerate().any(&mut is_missed) {
                    let mut outer: Vec<_> = calls.iter().flat_map(Expr::columns).collect();
                    outer.sort_by_key(|(rel, at, _)| (rel.0, *at));
                    outer.dedup();
                    let column = |ty: &_| OutputColumn { name: "?column?".into(), ty: *ty, source: None };
                    let targets = calls.drain(..).map(|expr| Target { expr, hidden: false }).collect();
                    let query = Query::select(Vec::new(), None, targets, columns.iter().map(column).collect());
                    let (rel, lateral) = (*rel, !outer.is_empty());
                    *item = FromItem::Subquery {
                        rel,
                        subquery: Box::new(Subquery { query, outer }),
                        lateral,
                        alias: "call".into(),
                    };
                }
            }
            _ => {}
        }
    }

    fn read_of(&self, rel: RelId, width: usize) -> HashSet<usize> {
        (0..width).filter(|at| self.read.contains(&(rel, *at))).collect()
    }

    fn acts(&mut self, expr: &mut Expr, least: Effect) -> bool {
        Calls::are_in_expr(expr, &mut |part| self.effects.of(part) >= least)
    }

    /// Returns whether an argument of an aggregate or window function has at least this effect.
    fn inputs_act(&mut self, select: &mut Select, least: Effect) -> bool {
        let aggregates = select.grouping.iter_mut().flat_map(|grouping| &mut grouping.aggregates);
        let mut inputs =
            aggregates.map(|call| &mut call.args).chain(select.windows.iter_mut().map(|call| &mut call.args)).flatten();
        inputs.any(|input| self.acts(input, least))
    }

    fn has_calls(&mut self, query: &mut Query) -> bool {
        Calls::are_in(query, &mut |part| needs_core(part) || self.effects.of(part) > Effect::Nothing)
    }

    /// Moves the query into a new CTE.
    fn item(&mut self, query: &mut Query) -> Cte {
        Cte::of(self.binder.new_cte(), std::mem::replace(query, Query::without_rows(Vec::new())))
    }

    fn stage(&mut self, query: &mut Query) -> CteId {
        let stage = Cte { calls: true, ..self.item(query) };
        let id = stage.id;
        self.stages.push(stage);
        id
    }
}

impl Visit for Walk<'_, '_> {
    fn expr(&mut self, expr: &mut Expr) {
        let around = self.demand;
        match expr {
            Expr::Column(rel, at, _) => _ = self.read.insert((*rel, *at)),
            Expr::Exists { subquery, .. } => {
                self.prune(&mut subquery.query, &HashSet::new(), Effect::Changes);
                self.demand = around.min(Demand::First);
            }
            Expr::QuantifiedSubquery { .. } => self.demand = around.min(Demand::First),
            Expr::Case { .. } | Expr::Coalesce(..) | Expr::And(_) | Expr::Or(_) => self.demand = Demand::Perhaps,
            _ => {}
        }
        self.inside_expr(expr);
        self.demand = around;
    }

    fn subquery(&mut self, subquery: &mut Subquery) {
        self.whole(&mut subquery.query, if subquery.outer.is_empty() { self.demand } else { Demand::Perhaps });
    }
}

/// Returns the demand that a query places on its sources.
fn demand_below(query: &Query, demand: Demand) -> Demand {
    let select = match &query.body {
        Body::Select(select) => Some(select),
        Body::Values(_) | Body::SetOperation { .. } => None,
    };
    let conditions = select.and_then(|select| select.filter.as_ref()).map(Expr::conjuncts).unwrap_or_default();
    let is_empty = matches!(query.limit, Some(Expr::Const(Datum::Int8(0), _)))
        || conditions.iter().any(|condition| matches!(condition, Expr::Const(Datum::Bool(false) | Datum::Null, _)));
    if demand == Demand::Perhaps || is_empty {
        Demand::Perhaps
    } else if !query.order_by.is_empty() || select.is_some_and(|select| select.grouping.is_some()) {
        Demand::All
    } else if query.limit.is_some() {
        Demand::First
    } else {
        demand
    }
}

/// Returns whether a query has the shape that [`late_calls`](super::late_calls) produces. The short executor runs that
/// as one query.
fn shows_sorted(query: &Query) -> bool {
    let Body::Select(select) = &query.body else { return false };
    matches!(select.from.as_slice(), [FromItem::Subquery { subquery, .. }] if !subquery.query.order_by.is_empty())
        && select.targets.iter().any(|target| target.expr.any(needs_core))
}

fn is_taken_whole(query: &Query, demand: Demand) -> bool {
    let is_one_row = matches!(&query.body, Body::Select(select)
        if select.from.is_empty() && !select.targets.iter().any(|target| target.expr.returns_set()));
    demand == Demand::All || demand == Demand::First && is_one_row
}

fn can_be_stage(query: &mut Query, demand: Demand) -> bool {
    is_taken_whole(query, demand)
        && query.locking.is_empty()
        && !query.columns.is_empty()
        && Calls::are_in(query, &mut needs_core)
}
