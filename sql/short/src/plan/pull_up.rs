//! Merges simple subqueries and views into the join that reads them, so that the join search can order their tables
//! among the others.
//!
//! ```text
//!   SELECT v.n FROM c, (SELECT a.k, b.n + 1 AS n FROM a, b WHERE p) v WHERE v.k = c.k
//!   SELECT b.n + 1 FROM c, a, b WHERE p AND a.k = c.k
//! ```
//! Any other subquery is planned on its own, with its parent's [demand](super::query::Demand).

use cairn_sql_binder::tree::{Body, Distinct, Expr, FrameBound, FromItem, JoinKind, Query, RelId, Select};
use cairn_sql_catalog::hidden_rows::has_policies;

use super::conjunct::{is_movable, is_volatile_call};
use super::from::{item_of, provided_by};
use super::select::replace;
use super::semi_join::is_plain;
use super::{Planner, has_supplied_rows};

/// The relations up to which a join grows. The search of a larger one does not try every first input.
const RELATIONS_MAX: usize = 8;

impl Planner<'_> {
    /// Returns the SELECT with its simple subqueries merged, or `None` if it has none.
    pub(super) fn pull_up(&self, select: &Select) -> Option<Select> {
        let mut merged = None;
        while let Some(next) = self.pull_up_one(merged.as_ref().unwrap_or(select)) {
            merged = Some(next);
        }
        merged
    }

    fn pull_up_one(&self, parent: &Select) -> Option<Select> {
        let mut candidates = Vec::new();
        parent.from.iter().for_each(|item| preserved_subqueries(item, &mut candidates));
        let relations = |select: &Select| select.from.iter().map(|item| provided_by(item).len()).sum::<usize>();
        candidates.into_iter().find_map(|(rel, query)| {
            let (inner, others) = (self.simple_select(query)?, relations(parent) - 1);
            if others > 0 && others + relations(inner) <= RELATIONS_MAX { merge(parent, rel, inner) } else { None }
        })
    }

    /// Returns the body of a query that only joins, filters and projects.
    fn simple_select<'q>(&self, query: &'q Query) -> Option<&'q Select> {
        let Body::Select(select) = &query.body else { return None };
        // A security barrier has an OFFSET.
        let is_bare = query.with.is_empty()
            && query.order_by.is_empty()
            && query.limit.is_none()
            && query.offset.is_none()
            && query.locking.is_empty();
        let is_secured = |rel: RelId| matches!(item_of(&select.from, rel), Some(FromItem::Table { table, .. }) if has_policies(self.catalog, table));
        let is_simple = is_bare
            && is_plain(select)
            && select.distinct == Distinct::No
            && !select.from.iter().flat_map(provided_by).any(is_secured)
            && !has_supplied_rows(query)
            && !query.any_expr(&mut is_volatile_call);
        is_simple.then_some(&**select)
    }
}

/// Collects the subqueries that are not LATERAL, and that no outer join extends with NULLs.
fn preserved_subqueries<'q>(item: &'q FromItem, found: &mut Vec<(RelId, &'q Query)>) {
    match item {
        FromItem::Subquery { rel, subquery, lateral: false, .. } => found.push((*rel, &subquery.query)),
        FromItem::Join { kind, left, right, .. } => {
            if !matches!(kind, JoinKind::Right | JoinKind::Full) {
                preserved_subqueries(left, found);
            }
            if !matches!(kind, JoinKind::Left | JoinKind::Full) {
                preserved_subqueries(right, found);
            }
        }
        _ => {}
    }
}

/// Replaces the relation `rel` of `parent` with the FROM of `inner`. Returns `None` if a nested query reads the
/// relation, or a column that is read cannot be computed in the parent.
fn merge(parent: &Select, rel: RelId, inner: &Select) -> Option<Select> {
    let cross =
        |left, right| FromItem::Join { kind: JoinKind::Cross, left: Box::new(left), right: Box::new(right), on: None };
    let mut joined = Some(inner.from.iter().cloned().reduce(cross)?);
    let mut target = |part: &Expr| match part {
        Expr::Column(own, at, ty) if *own == rel => {
            let value = Some(&inner.targets.get(*at)?.expr).filter(|value| is_movable(value))?.clone();
            Some(Some(if value.ty().id == ty.id { value } else { Expr::Relabel(Box::new(value), *ty) }))
        }
        Expr::RowId(own) if *own == rel => None,
        _ if part.subquery().is_some_and(|nested| nested.outer.iter().any(|(own, ..)| *own == rel)) => None,
        _ => Some(None),
    };
    let mut merged = parent.clone();
    let (mut exprs, mut items) = (Vec::new(), Vec::from_iter(&mut merged.from));
    while let Some(item) = items.pop() {
        if item.outer_columns().iter().any(|(own, ..)| *own == rel) {
            return None;
        }
        if item.relation() == Some(rel) {
            *item = joined.take()?;
            continue;
        }
        match item {
            FromItem::Join { left, right, on, .. } => {
                items.extend([&mut **left, &mut **right]);
                exprs.extend(on);
            }
            FromItem::Function { calls, .. } => exprs.extend(calls),
            _ => {}
        }
    }
    exprs
        .extend(merged.targets.iter_mut().map(|own| &mut own.expr).chain(&mut merged.filter).chain(&mut merged.having));
    if let Some(grouping) = &mut merged.grouping {
        exprs.extend(&mut grouping.keys);
        for call in &mut grouping.aggregates {
            let order = call.order_by.iter_mut().map(|key| &mut key.expr);
            exprs.extend(call.args.iter_mut().chain(order).chain(&mut call.filter));
        }
    }
    for call in &mut merged.windows {
        let order = call.order_by.iter_mut().map(|key| &mut key.expr);
        exprs.extend(call.args.iter_mut().chain(order).chain(&mut call.filter).chain(&mut call.partition_by));
        for bound in [&mut call.frame.start, &mut call.frame.end] {
            if let FrameBound::Preceding(offset) | FrameBound::Following(offset) = bound {
                exprs.push(offset);
            }
        }
    }
    for expr in exprs {
        *expr = replace(expr.clone(), &mut target)?;
    }
    // The subquery's conditions come first, because they may guard its columns.
    merged.filter =
        inner.filter.iter().cloned().chain(merged.filter.take()).reduce(|own, above| Expr::And(vec![own, above]));
    Some(merged)
}
