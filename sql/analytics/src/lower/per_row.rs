//! Subqueries that are computed for each row, not for each tuple of the columns that they use: `ORDER BY random() LIMIT 1` has another answer
//! for the next row, however alike the two are. The row's number then belongs to the domain.

use cairn_sql_binder::tree::{Body, Expr as Tree, FromItem, Query, Select, Subquery};

use super::scope::is_volatile;

/// Does it use columns from outside, and a function whose every call counts?
pub(super) fn is_per_row(subquery: &Subquery) -> bool {
    !subquery.outer.is_empty() && in_query(&subquery.query)
}

fn in_query(query: &Query) -> bool {
    match &query.body {
        Body::Select(select) => in_select(select),
        Body::SetOperation { left, right, .. } => in_query(left) || in_query(right),
        Body::Values(rows) => rows.iter().flatten().any(in_expr),
    }
}

fn in_select(select: &Select) -> bool {
    let keys = select.grouping.iter().flat_map(|grouping| &grouping.keys);
    let aggregates = select.grouping.iter().flat_map(|grouping| &grouping.aggregates);
    let aggregates = aggregates.map(|call| (&call.args, &call.filter, &call.order_by));
    let calls = aggregates.chain(select.windows.iter().map(|call| (&call.args, &call.filter, &call.order_by)));
    let arguments =
        calls.flat_map(|(args, filter, order)| args.iter().chain(filter).chain(order.iter().map(|sort| &sort.expr)));
    let partitions = select.windows.iter().flat_map(|call| &call.partition_by);
    let targets = select.targets.iter().map(|target| &target.expr);
    let conditions = select.filter.iter().chain(&select.having);
    targets.chain(conditions).chain(keys).chain(arguments).chain(partitions).any(in_expr)
        || select.from.iter().any(in_item)
}

fn in_item(item: &FromItem) -> bool {
    match item {
        FromItem::Subquery { subquery, .. } => is_per_row(subquery),
        FromItem::Function { calls, .. } => calls.iter().any(in_expr),
        FromItem::Join { left, right, on, .. } => in_item(left) || in_item(right) || on.iter().any(in_expr),
        _ => false,
    }
}

fn in_expr(expr: &Tree) -> bool {
    let in_subquery = |part: &Tree| match part {
        Tree::Scalar(subquery, _)
        | Tree::ArraySubquery(subquery, _)
        | Tree::Exists { subquery, .. }
        | Tree::QuantifiedSubquery { subquery, .. } => is_per_row(subquery),
        _ => false,
    };
    is_volatile(expr) || expr.any(in_subquery)
}
