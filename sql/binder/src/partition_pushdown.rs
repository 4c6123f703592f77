//! Predicate pushdown into views and subqueries over partitioned tables, so that the analytics executor can prune them.
//!
//! A condition is copied, and the original stays. Only a leakproof one qualifies, which cannot fail on a row or reveal it.

use cairn_sql_types::SqlError;
use cairn_sql_types::kernel::Volatility;

use crate::stages::Visit;
use crate::tree::{Body, Distinct, Expr, FromItem, JoinKind, Query, RelId, Select, Target};

/// Returns a query with the same result, whose subqueries also have the conditions that their parents apply to them.
pub fn with_pushed_conditions(query: &Query) -> Query {
    let mut query = query.clone();
    if reads_partitions(&query) {
        Pushdown.query(&mut query);
    }
    query
}

struct Pushdown;

impl Visit for Pushdown {
    fn query(&mut self, query: &mut Query) {
        query.with.iter_mut().for_each(|item| self.query(&mut item.query));
        if let Body::Select(select) = &mut query.body
            && let Select { from, filter: Some(filter), .. } = &mut **select
        {
            let conditions =
                Vec::from_iter(filter.conjuncts().into_iter().filter(|own| is_pure(own) && own.is_leakproof(None)));
            from.iter_mut().for_each(|item| push_into(item, &conditions));
        }
        self.body(query);
    }
}

fn reads_partitions(query: &Query) -> bool {
    let mut found = false;
    query.for_each_query(&mut |own| {
        let Body::Select(select) = &own.body else { return };
        for item in &select.from {
            item.walk(&mut |item| found |= matches!(item, FromItem::Table { table, .. } if table.is_partitioned()));
        }
    });
    found
}

fn is_pure(expr: &Expr) -> bool {
    !expr.any(|part| match part {
        Expr::Call { function, .. } if function.volatility == Volatility::Volatile => true,
        _ => {
            matches!(part, Expr::SetCall { .. } | Expr::RowId(_) | Expr::Operand(_))
                || part.is_subquery()
                || part.needs_query()
        }
    })
}

/// Descends only into the sides of joins that get no NULL rows.
fn push_into(item: &mut FromItem, conditions: &[&Expr]) {
    match item {
        FromItem::Join { kind, left, right, .. } => {
            if !matches!(kind, JoinKind::Right | JoinKind::Full) {
                push_into(left, conditions);
            }
            if !matches!(kind, JoinKind::Left | JoinKind::Full) {
                push_into(right, conditions);
            }
        }
        FromItem::Subquery { rel, subquery, .. } if reads_partitions(&subquery.query) => {
            add_conditions(&mut subquery.query, *rel, conditions)
        }
        _ => {}
    }
}

fn add_conditions(query: &mut Query, rel: RelId, conditions: &[&Expr]) {
    let keeps_all_rows = query.limit.is_none() && query.offset.is_none() && query.locking.is_empty();
    let Body::Select(select) = &mut query.body else { return };
    if !(keeps_all_rows
        && select.grouping.is_none()
        && select.windows.is_empty()
        && select.distinct == Distinct::No
        && select.targets.iter().all(|target| !target.hidden && is_pure(&target.expr)))
    {
        return;
    }
    for condition in conditions.iter().filter(|own| !own.columns().is_empty()) {
        if let Ok(inner) = over_targets((*condition).clone(), rel, &select.targets) {
            select.filter = Some(match select.filter.take() {
                Some(filter) => Expr::And(vec![filter, inner]),
                None => inner,
            });
        }
    }
}

/// Replaces the columns of `rel` with those that its targets return. Fails if the expression needs any other value.
fn over_targets(expr: Expr, rel: RelId, targets: &[Target]) -> Result<Expr, SqlError> {
    match expr {
        Expr::Column(own, at, ty) => match targets.get(at).map(|target| &target.expr) {
            Some(inner @ Expr::Column(_, _, of_inner)) if own == rel && *of_inner == ty => Ok(inner.clone()),
            _ => Err(SqlError::internal("condition reads a computed or outer column")),
        },
        other => other.map_children(&mut |child| over_targets(child, rel, targets)),
    }
}
