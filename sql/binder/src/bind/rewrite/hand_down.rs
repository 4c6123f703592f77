//! Pushdown of conditions and limits into subqueries in FROM, so that their functions are called only for the rows that
//! the outer query needs.
//!
//! ```text
//! SELECT * FROM (SELECT id, f(id) FROM t) v WHERE id > 5 LIMIT 1
//! SELECT * FROM (SELECT id, f(id) FROM t WHERE id > 5 LIMIT 1) v WHERE id > 5
//! ```

use cairn_sql_types::Datum;
use cairn_sql_types::functions::by_name;
use cairn_sql_types::kernel::Volatility;

use crate::tree::{Body, Distinct, Expr, FromItem, JoinKind, Query, RelId, SetKind, Target};

/// Decides whether to push conditions into a subquery.
pub(crate) type Wanted<'a> = &'a mut dyn FnMut(&mut Query) -> bool;

/// Pushes down a query's conditions, and its limit if it returns exactly the rows of its only subquery.
pub(super) fn narrow(query: &mut Query, wanted: Wanted<'_>) {
    let Body::Select(select) = &mut query.body else { return };
    let has_all = restrict_sources(&mut select.from, select.filter.as_ref(), wanted);
    let passes_rows = select.grouping.is_none()
        && select.windows.is_empty()
        && select.distinct == Distinct::No
        && !select.targets.iter().any(|target| target.expr.returns_set())
        && query.order_by.is_empty();
    let is_known = query.limit.iter().chain(&query.offset).all(|count| is_steady(count) && count.columns().is_empty());
    if let [FromItem::Subquery { subquery, .. }] = select.from.as_mut_slice()
        && (has_all && passes_rows && is_known && query.limit.is_some() && gives_all(&subquery.query))
    {
        (subquery.query.limit, subquery.query.offset) = (query.limit.take(), query.offset.take());
    } else if is_known && let Some(limit) = &query.limit {
        restrict_sources(&mut select.from, is_not_zero(limit).as_ref(), wanted);
    }
}

/// Builds the condition `limit IS DISTINCT FROM 0`. Tools use LIMIT 0 to get a query's columns, and expect that nothing
/// is executed.
fn is_not_zero(limit: &Expr) -> Option<Expr> {
    let zero = Expr::Const(Datum::Int8(0), limit.ty());
    let equal = by_name("int8eq").first()?;
    Some(Expr::Distinct { equal, left: Box::new(limit.clone()), right: Box::new(zero), negated: false })
}

/// Copies each conjunct of `filter` into the subquery that it refers to. Returns whether the last FROM item received
/// all of them.
pub(super) fn restrict_sources(from: &mut [FromItem], filter: Option<&Expr>, wanted: Wanted<'_>) -> bool {
    let conditions = filter.map(Expr::conjuncts).unwrap_or_default();
    let mut has_all = false;
    for item in from {
        has_all = restrict_source(item, &conditions, wanted);
    }
    has_all
}

fn restrict_source(item: &mut FromItem, conditions: &[&Expr], wanted: Wanted<'_>) -> bool {
    match item {
        FromItem::Join { kind, left, right, on } => {
            let own = on.as_ref().map(Expr::conjuncts).unwrap_or_default();
            let both = [conditions, &own].concat();
            let (for_left, for_right): (&[&Expr], &[&Expr]) = match kind {
                JoinKind::Inner | JoinKind::Cross => (&both, &both),
                JoinKind::Left => (conditions, &own),
                JoinKind::Right => (&own, conditions),
                JoinKind::Full => (&[], &[]),
            };
            restrict_source(left, for_left, wanted);
            restrict_source(right, for_right, wanted);
            false
        }
        FromItem::Subquery { rel, subquery, .. } => {
            if !wanted(&mut subquery.query) {
                return false;
            }
            let mut has_all = true;
            for condition in conditions {
                let is_own = is_steady(condition) && condition.columns().iter().all(|(of, ..)| of == rel);
                has_all &= is_own && restrict(&mut subquery.query, *rel, condition);
            }
            has_all
        }
        _ => false,
    }
}

/// Adds a condition on the columns of `rel` to the query that produces them. Returns `false` if that is not safe.
fn restrict(query: &mut Query, rel: RelId, condition: &Expr) -> bool {
    if !gives_all(query) {
        return false;
    }
    match &mut query.body {
        Body::Select(select) if select.windows.is_empty() && select.distinct == Distinct::No => {
            if !condition
                .columns()
                .iter()
                .all(|(_, at, _)| select.targets.get(*at).is_some_and(|own| is_steady(&own.expr)))
            {
                return false;
            }
            let own = over_targets(condition.clone(), rel, &select.targets);
            let place = if select.grouping.is_some() { &mut select.having } else { &mut select.filter };
            *place = Some(match place.take() {
                None => own,
                Some(before) => Expr::And(before.conjuncts().into_iter().cloned().chain([own]).collect()),
            });
            true
        }
        Body::SetOperation { kind: SetKind::Union, all: true, left, right } => {
            restrict(left, rel, condition) & restrict(right, rel, condition)
        }
        _ => false,
    }
}

fn over_targets(expr: Expr, rel: RelId, targets: &[Target]) -> Expr {
    match expr {
        Expr::Column(of, at, ty) if of == rel => match targets[at].expr.clone() {
            value if value.ty() == ty => value,
            value => Expr::Relabel(Box::new(value), ty),
        },
        expr => {
            expr.map_children(&mut |child| Ok(over_targets(child, rel, targets))).expect("the closure is infallible")
        }
    }
}

/// Returns whether a query has no LIMIT, OFFSET or locking clause.
fn gives_all(query: &Query) -> bool {
    query.limit.is_none() && query.offset.is_none() && query.locking.is_empty()
}

/// Returns whether an expression can be duplicated: it has no volatile call, set-returning call, row id or subquery.
fn is_steady(expr: &Expr) -> bool {
    !expr.any(|part| match part {
        Expr::Call { function, .. } => function.volatility == Volatility::Volatile,
        Expr::SetCall { .. } | Expr::RowId(_) => true,
        _ => part.is_subquery(),
    })
}
