//! Top-N pushdown for queries that the coordinator runs. Each shard returns only its first rows in the query's order.

use cairn_sql_types::kernel::Volatility;

use super::TableReference;
use super::barriers::{TableBarrier, with_relation};
use crate::security::restrict;
use crate::tree::{Body, Distinct, Expr, ExprSort, FromItem, RelId, SortKey, Statement};

/// A query that filters, sorts and limits the rows of one table. Its expressions are over that table.
pub(super) struct TopRows {
    pub(super) scan: TableReference,
    pub(super) filter: Option<Expr>,
    pub(super) order: Vec<ExprSort>,
    pub(super) limit: Expr,
    pub(super) offset: Option<Expr>,
}

impl TopRows {
    pub(super) fn of(statement: &Statement) -> Option<Self> {
        let Statement::Query(query) = statement else { return None };
        let (Body::Select(select), Some(limit)) = (&query.body, &query.limit) else { return None };
        let mut changes_rows = |part: &Expr| match part {
            Expr::Call { function, .. } => function.volatility == Volatility::Volatile,
            part => matches!(part, Expr::SetCall { .. }),
        };
        let is_plain = select.grouping.is_none() && select.windows.is_empty() && select.distinct == Distinct::No;
        if !is_plain || query.with_ties || query.any_expr(&mut changes_rows) {
            return None;
        }
        // Text search queries often name their `tsquery` in FROM.
        let (mut values, mut tables) = (Vec::new(), Vec::new());
        for item in &select.from {
            match item {
                FromItem::Function { rel, calls, columns, .. } => match (&calls[..], &columns[..]) {
                    ([call], [ty]) if call.ty().id == ty.id => values.push((*rel, call)),
                    _ => return None,
                },
                FromItem::Table { rel, table, .. } => {
                    tables.push(TableBarrier { outer: *rel, scan: TableReference::new(*rel, table), visible: None });
                }
                other => tables.push(TableBarrier::of(other)?),
            }
        }
        let TableBarrier { outer, scan, visible } = tables.pop().filter(|_| tables.is_empty())?;
        let over_table = |expr: &Expr| with_relation(with_values(expr.clone(), &values), outer, scan.rel);
        let filter = select.filter.as_ref().map(over_table);
        let filter = match visible {
            Some(visible) => Some(restrict(filter, visible.clone(), scan.rel)),
            None => filter,
        };
        let sort = |key: &SortKey| ExprSort {
            expr: over_table(&select.targets[key.target].expr),
            descending: key.descending,
            nulls_first: key.nulls_first,
        };
        let order = query.order_by.iter().map(sort).collect();
        Some(Self { scan, filter, order, limit: limit.clone(), offset: query.offset.clone() })
    }
}

fn with_values(expr: Expr, values: &[(RelId, &Expr)]) -> Expr {
    match expr {
        Expr::Column(rel, ..) if let Some((_, value)) = values.iter().find(|(own, _)| *own == rel) => (*value).clone(),
        other => other.map_children(&mut |part| Ok(with_values(part, values))).expect("the callback never fails"),
    }
}
