//! ORDER BY under linguistic collations. Each such key becomes a hidden target that computes a sort key.

use cairn_sql_types::SqlError;
use cairn_sql_types::kernel::Volatility;

use super::select::TargetEntry;
use crate::bind::Binder;
use crate::bind::expr::collation::column_type;
use crate::bind::expr::locale::sort_key;
use crate::tree::{Body, Distinct, Expr, OutputColumn, Query, SortKey, Subquery, Target};

/// Adds the sort keys to a select list. Returns `false` if a key remains for [`sort_in_outer_query`], because of
/// DISTINCT or because its expression must not be evaluated twice.
pub(super) fn add_sort_keys(
    binder: &Binder<'_>,
    order_by: &mut [SortKey],
    distinct: &mut Distinct,
    targets: &mut Vec<TargetEntry>,
) -> Result<bool, SqlError> {
    let mut is_complete = true;
    for key in order_by {
        let target = &targets[key.target];
        let Some(expr) = sort_key(binder, &target.expr)? else { continue };
        if *distinct == Distinct::All || expr.any(is_volatile) || expr.returns_set() {
            is_complete = false;
            continue;
        }
        targets.push(TargetEntry { expr, hidden: true, source: None, ..target.clone() });
        let value = std::mem::replace(&mut key.target, targets.len() - 1);
        if let Distinct::On(keys) = distinct {
            keys.iter_mut().filter(|own| **own == value).for_each(|own| *own = key.target);
        }
    }
    Ok(is_complete)
}

pub(crate) fn is_volatile(part: &Expr) -> bool {
    let mut is_call =
        |part: &Expr| matches!(part, Expr::Call { function, .. } if function.volatility == Volatility::Volatile);
    is_call(part) || part.subquery().is_some_and(|inner| inner.query.any_expr(&mut is_call))
}

/// Rewrites a query as `SELECT ... FROM (query) ORDER BY ... LIMIT ...` if its ORDER BY needs sort keys.
pub(super) fn sort_in_outer_query(binder: &mut Binder<'_>, mut inner: Query) -> Result<Query, SqlError> {
    let columns = inner.columns.clone();
    if let Body::Select(select) = &mut inner.body {
        if matches!(select.distinct, Distinct::On(_)) || !inner.locking.is_empty() {
            let what = "a volatile or set-returning collated sort key with DISTINCT ON or a locking clause";
            return Err(SqlError::unsupported(what));
        }
        for target in select.targets.iter_mut().filter(|target| target.hidden) {
            target.hidden = false;
            inner.columns.push(OutputColumn { name: "?column?".into(), ty: column_type(&target.expr), source: None });
        }
    } else if !needs_sort_keys(binder, &inner)? {
        return Ok(inner);
    }
    let (rel, mut order_by) = (binder.new_rel(), std::mem::take(&mut inner.order_by));
    let column = |at: usize| Expr::Column(rel, at, inner.columns[at].ty);
    let mut targets: Vec<Target> = (0..columns.len()).map(|at| Target { expr: column(at), hidden: false }).collect();
    for key in &mut order_by {
        let value = column(std::mem::replace(&mut key.target, targets.len()));
        targets.push(Target { expr: sort_key(binder, &value)?.unwrap_or(value), hidden: true });
    }
    let (limit, offset, with_ties) = (inner.limit.take(), inner.offset.take(), std::mem::take(&mut inner.with_ties));
    let subquery = Subquery { query: inner, outer: binder.level().outer.clone() };
    Ok(Query { order_by, limit, offset, with_ties, ..Query::around(subquery, rel, targets, columns) })
}

fn needs_sort_keys(binder: &Binder<'_>, query: &Query) -> Result<bool, SqlError> {
    let mut values = query.order_by.iter().map(|key| Expr::SubColumn(key.target, query.columns[key.target].ty));
    values.try_fold(false, |found, value| Ok(found || sort_key(binder, &value)?.is_some()))
}
