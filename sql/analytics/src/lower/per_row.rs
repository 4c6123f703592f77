//! Correlated subqueries with volatile functions, such as `ORDER BY random() LIMIT 1`. They must be evaluated for each
//! outer row, even for rows with equal values, so the row number is added to the domain.

use cairn_sql_binder::tree::{Body, Expr as Tree, FromItem, Query, RelId, Select, Subquery};
use cairn_sql_types::SqlError;

use super::Lowerer;
use super::scope::{Name, Plan, is_volatile};
use super::window::operands;

impl Lowerer {
    /// Returns the row number columns of a subquery's domain: the plan's own if the subquery is volatile, and those on
    /// which a CTE in scope depends.
    pub(super) fn numbers_for(
        &mut self,
        plan: &mut Plan,
        subquery: &Subquery,
    ) -> Result<Vec<(RelId, usize)>, SqlError> {
        if subquery.outer.is_empty() {
            return Ok(Vec::new());
        }
        let is_needed = |rel: &RelId| self.has_item_by(*rel) && plan.scope.contains_key(&Name::Column(*rel, 0));
        let mut rels: Vec<RelId> = self.row_numbers.iter().copied().filter(is_needed).collect();
        if is_per_row(subquery) {
            let (rel, number) = (self.fresh_rel(), self.counted(plan)?);
            plan.scope.insert(Name::Column(rel, 0), number);
            self.row_numbers.push(rel);
            rels.push(rel);
        }
        Ok(rels.into_iter().map(|rel| (rel, 0)).collect())
    }
}

/// Returns whether the subquery is correlated and calls a volatile function.
pub(super) fn is_per_row(subquery: &Subquery) -> bool {
    !subquery.outer.is_empty() && in_query(&subquery.query)
}

fn in_query(query: &Query) -> bool {
    let in_body = match &query.body {
        Body::Select(select) => in_select(select),
        Body::SetOperation { left, right, .. } => in_query(left) || in_query(right),
        Body::Values(rows) => rows.iter().flatten().any(in_expr),
    };
    in_body
        || query.limit.iter().chain(&query.offset).any(in_expr)
        || query.with.iter().any(|item| !item.outer.is_empty() && in_query(&item.query))
}

fn in_select(select: &Select) -> bool {
    let keys = select.grouping.iter().flat_map(|grouping| &grouping.keys);
    let aggregates = select.grouping.iter().flat_map(|grouping| &grouping.aggregates);
    let arguments = aggregates
        .flat_map(|call| call.args.iter().chain(&call.filter).chain(call.order_by.iter().map(|sort| &sort.expr)));
    let windows = select.windows.iter().flat_map(operands);
    let targets = select.targets.iter().map(|target| &target.expr);
    let conditions = select.filter.iter().chain(&select.having);
    targets.chain(conditions).chain(keys).chain(arguments).chain(windows).any(in_expr)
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
