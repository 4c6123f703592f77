//! Refusal of queries that ask which rows one transaction has written. `xmin` is a hash of the row, so it only shows
//! whether that row has changed.

use cairn_sql_types::SqlError;
use cairn_sql_types::functions::row_address::VERSION;

use crate::tree::{Body, Distinct, Expr, Select, Subquery};

/// Returns whether an expression is `xmin`, possibly inside casts or scalar subqueries.
fn is_xmin(expr: &Expr) -> bool {
    match expr {
        Expr::ViaText(arg, _) | Expr::Relabel(arg, _) => is_xmin(arg),
        Expr::Call { function, .. } => std::ptr::eq(*function, &raw const VERSION),
        Expr::Scalar(subquery, _) => selects_xmin(subquery),
        _ => false,
    }
}

fn selects_xmin(subquery: &Subquery) -> bool {
    subquery.query.columns.len() == 1
        && matches!(&subquery.query.body, Body::Select(own) if is_xmin(&own.targets[0].expr))
}

fn compares_xmin(expr: &Expr) -> bool {
    match expr {
        Expr::Call { args, .. } => args.len() == 2 && args.iter().all(is_xmin),
        Expr::Distinct { left, right, .. } => is_xmin(left) && is_xmin(right),
        Expr::QuantifiedSubquery { subquery, test, .. } => selects_xmin(subquery) && test.any(is_xmin),
        Expr::Not(arg) => compares_xmin(arg),
        _ => false,
    }
}

/// Raises 0A000 for a test like `a.xmin = b.xmin`.
pub(super) fn reject_comparison(test: Expr) -> Result<Expr, SqlError> {
    if compares_xmin(&test) { Err(SqlError::unsupported("comparing the xmin of two rows")) } else { Ok(test) }
}

/// Raises 0A000 if `xmin` is the only key of GROUP BY, DISTINCT or PARTITION BY. ORMs list it beside a row's other columns.
pub(crate) fn reject_grouping(select: &Select) -> Result<(), SqlError> {
    let is_alone = |keys: &[Expr]| matches!(keys, [key] if is_xmin(key));
    let in_distinct = match &select.distinct {
        Distinct::No => false,
        Distinct::All => matches!(&select.targets[..], [only] if is_xmin(&only.expr)),
        Distinct::On(keys) => matches!(keys[..], [only] if is_xmin(&select.targets[only].expr)),
    };
    let in_groups = select.grouping.as_ref().is_some_and(|grouping| {
        is_alone(&grouping.keys) || grouping.aggregates.iter().any(|call| call.distinct && is_alone(&call.args))
    });
    match in_distinct || in_groups || select.windows.iter().any(|call| is_alone(&call.partition_by)) {
        true => Err(SqlError::unsupported("grouping rows by xmin")),
        false => Ok(()),
    }
}
