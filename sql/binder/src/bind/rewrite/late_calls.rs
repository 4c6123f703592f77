//! Postponed calls in the select list of a sorted query. As in PostgreSQL, calls with side effects are evaluated after
//! the sort, and only for the rows that pass LIMIT.
//!
//! ```text
//! SELECT nextval('s'), p FROM t ORDER BY p LIMIT 3
//! SELECT nextval('s'), x.p FROM (SELECT p FROM t ORDER BY p LIMIT 3) x
//! ```

use cairn_sql_types::kernel::Volatility;
use cairn_sql_types::{Datum, SqlError, Type, TypeId};

use crate::bind::Binder;
use crate::tree::{Body, Distinct, Expr, OutputColumn, Query, RelId, Subquery, Target};

/// Volatile functions whose evaluation order is not observable.
const PURE: &[&str] = &["random", "gen_random_uuid", "uuid_generate_v4", "clock_timestamp", "timeofday"];

/// Moves order-sensitive calls into an enclosing query, if the query has any that can be moved.
pub(crate) fn with_late_calls(binder: &mut Binder<'_>, query: Query) -> Result<Query, SqlError> {
    if query.order_by.is_empty() || !query.locking.is_empty() || !binder.flags.volatile {
        return Ok(query);
    }
    let Body::Select(select) = &query.body else { return Ok(query) };
    let late: Vec<bool> =
        select.targets.iter().map(|target| !target.hidden && is_order_sensitive(&target.expr)).collect();
    let sorted_by = query.order_by.iter().any(|key| late[key.target]);
    let movable = |expr: &Expr| !expr.any(Expr::is_subquery) && !expr.returns_set();
    let mut candidates = select.targets.iter().zip(&late).filter(|(_, late)| **late);
    if sorted_by
        || select.distinct != Distinct::No
        || !late.contains(&true)
        || !candidates.all(|(target, _)| movable(&target.expr))
    {
        return Ok(query);
    }
    postponed(binder, query, &late)
}

fn postponed(binder: &mut Binder<'_>, mut query: Query, late: &[bool]) -> Result<Query, SqlError> {
    let rel = binder.new_rel();
    let Body::Select(select) = &mut query.body else { return Ok(query) };
    let visible = query.columns.len();
    let mut needed = Vec::new();
    let mut targets = Vec::with_capacity(visible);
    for (at, target) in select.targets.iter_mut().enumerate().take(visible) {
        let ty = target.expr.ty();
        let expr = match late[at] {
            true => {
                let nothing = Expr::Const(Datum::Null, Type::plain(TypeId::INT4));
                let call = std::mem::replace(&mut target.expr, nothing);
                extract_inputs(call, rel, visible, &mut needed)?
            }
            false => Expr::Column(rel, at, ty),
        };
        targets.push(Target { expr, hidden: false });
    }
    // Hidden targets stay last.
    let count = needed.len();
    for key in query.order_by.iter_mut().filter(|key| key.target >= visible) {
        key.target += count;
    }
    let (columns, with) = (std::mem::take(&mut query.columns), std::mem::take(&mut query.with));
    let inner = select.targets[..visible].iter().map(|target| target.expr.ty());
    let inner = inner.chain(needed.iter().map(Expr::ty));
    query.columns = inner.map(|ty| OutputColumn { name: "?column?".into(), ty, source: None }).collect();
    select.targets.splice(visible..visible, needed.into_iter().map(|expr| Target { expr, hidden: false }));
    Ok(Query { with, ..Query::around(Subquery { query, outer: Vec::new() }, rel, targets, columns) })
}

/// Returns whether the time at which an expression is evaluated is observable. This covers more calls than those with
/// [side effects](crate::bind::routine::effects): `currval` observes `nextval`.
pub(crate) fn is_order_sensitive(expr: &Expr) -> bool {
    expr.any(|part| match part {
        Expr::Call { function, .. } => function.volatility == Volatility::Volatile && !PURE.contains(&function.name),
        _ => false,
    })
}

/// Rewrites an expression over the columns of `rel` from position `visible` on. Appends the inputs that those columns
/// must provide to `needed`.
pub(crate) fn extract_inputs(expr: Expr, rel: RelId, visible: usize, needed: &mut Vec<Expr>) -> Result<Expr, SqlError> {
    let is_input = matches!(
        expr,
        Expr::Column(..)
            | Expr::RowId(_)
            | Expr::Group(..)
            | Expr::Aggregate(..)
            | Expr::GroupingId(_)
            | Expr::Window(..)
    );
    if !is_input {
        return expr.map_children(&mut |child| extract_inputs(child, rel, visible, needed));
    }
    let ty = expr.ty();
    let at = needed.iter().position(|known| known.is_same(&expr)).unwrap_or_else(|| {
        needed.push(expr);
        needed.len() - 1
    });
    Ok(Expr::Column(rel, visible + at, ty))
}
