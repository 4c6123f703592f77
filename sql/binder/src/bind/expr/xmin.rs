//! Refusal of queries that ask which rows one transaction has written. `xmin` is a hash of the row, so it only shows
//! whether that row has changed.

use cairn_sql_types::functions::row_address::VERSION;
use cairn_sql_types::{SqlError, TypeId};

use crate::bind::Binder;
use crate::tree::{Body, Distinct, Expr, Query, RelId, Select, Subquery};

/// Returns the relation whose `xmin` an expression is, possibly inside casts or scalar subqueries.
fn relation_of(expr: &Expr) -> Option<RelId> {
    match expr {
        Expr::ViaText(arg, _) | Expr::Relabel(arg, _) => relation_of(arg),
        Expr::Call { function, .. } if std::ptr::eq(*function, &raw const VERSION) => {
            expr.columns().first().map(|own| own.0)
        }
        Expr::Scalar(subquery, _) => selected_relation(subquery),
        _ => None,
    }
}

fn is_xmin(expr: &Expr) -> bool {
    relation_of(expr).is_some()
}

fn selected_relation(subquery: &Subquery) -> Option<RelId> {
    match &subquery.query.body {
        Body::Select(select) if subquery.query.columns.len() == 1 => relation_of(&select.targets[0].expr),
        _ => None,
    }
}

fn operands(expr: &Expr) -> Option<[&Expr; 2]> {
    match expr {
        Expr::Call { args, ty, .. } if args.len() == 2 && ty.id == TypeId::BOOL => Some([&args[0], &args[1]]),
        Expr::Distinct { left, right, .. } => Some([&**left, &**right]),
        _ => None,
    }
}

/// Returns the two relations of a test like `a.xmin = b.xmin`.
fn compared_relations(expr: &Expr) -> Option<(RelId, RelId)> {
    match expr {
        Expr::QuantifiedSubquery { subquery, test, .. } => {
            relation_of(operands(test)?[0]).zip(selected_relation(subquery))
        }
        _ => operands(expr).and_then(|[left, right]| relation_of(left).zip(relation_of(right))),
    }
}

fn reads(expr: &Expr, rel: RelId) -> bool {
    expr.columns().iter().any(|own| own.0 == rel)
}

/// Returns the values with which a query compares a relation's columns, other than `xmin`.
fn compared_values(query: &Query, rel: RelId) -> Vec<Expr> {
    let mut values = Vec::new();
    query.any_expr(&mut |expr| {
        for [own, other] in operands(expr).into_iter().flat_map(|[left, right]| [[left, right], [right, left]]) {
            if reads(own, rel) && !is_xmin(own) {
                values.push(other.clone());
            }
        }
        false
    });
    values
}

/// Raises 0A000 if a query compares the `xmin` of two relations, and nothing suggests that they are on the same row. A
/// join condition does, and so does a comparison of each with one value or with values that are not known yet.
pub(crate) fn reject_comparisons(binder: &Binder<'_>, query: &Query) -> Result<(), SqlError> {
    let is_unknown = |value: &Expr| {
        value.any(|part| match part {
            Expr::Param(at, _) => binder.variables.is_some() || !binder.params.is_lifted(*at),
            _ => matches!(part, Expr::Column(..) | Expr::SubColumn(..) | Expr::Element(_)) || part.is_subquery(),
        })
    };
    let may_be_equal = |a: &Expr, b: &Expr| a.is_same(b) || is_unknown(a) || is_unknown(b);
    let are_unrelated = |(a, b): (RelId, RelId)| {
        let others = compared_values(query, b);
        a != b && !compared_values(query, a).iter().any(|own| others.iter().any(|other| may_be_equal(own, other)))
    };
    match query.any_expr(&mut |expr| compared_relations(expr).is_some_and(are_unrelated)) {
        true => Err(SqlError::unsupported("comparing the xmin of different rows")),
        false => Ok(()),
    }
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
