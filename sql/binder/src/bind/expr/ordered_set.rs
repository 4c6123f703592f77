//! Ordered-set aggregates with volatile arguments.
//!
//! The executors evaluate a direct argument for each input row, and a hypothetical-set aggregate copies all of its
//! arguments. If one is volatile, the group's rows are collected instead, and a subquery computes the result:
//!
//! ```text
//! rank(d) WITHIN GROUP (ORDER BY x)   =   (SELECT rank(d') WITHIN GROUP (ORDER BY x')
//!                                          FROM (SELECT d, array_agg(x)) g (d', xs), unnest(xs) x' GROUP BY d')
//! ```

use std::sync::Arc;

use cairn_sql_parser::ast::{self, Call};
use cairn_sql_parser::grammar::parse_statements;
use cairn_sql_parser::lexer::token::Pos;
use cairn_sql_types::SqlError;

use super::aggregate::{bind_aggregate, bind_aggregate_filter, is_hypothetical};
use super::bind_expr;
use super::sublink::bind_scalar_subquery;
use crate::bind::Binder;
use crate::bind::from::make_scope_item;
use crate::bind::scope::{Level, ScopeColumn};
use crate::tree::Expr;

/// Binds a call with WITHIN GROUP. Returns `None` unless it has a volatile argument that would be repeated.
pub(super) fn bind_volatile_ordered_set(
    binder: &mut Binder<'_>,
    call: &Call,
    name: &str,
    pos: Pos,
) -> Result<Option<Expr>, SqlError> {
    let is_known = is_hypothetical(name) || matches!(name, "percentile_cont" | "percentile_disc");
    if !is_known || call.args.len() != call.order_by.len() || !binder.folding || binder.view_edits.is_some() {
        return Ok(None);
    }
    let was_volatile = std::mem::take(&mut binder.flags.volatile);
    let mut has_volatile_filter = false;
    if is_hypothetical(name) {
        bind_aggregate_filter(binder, call)?;
        has_volatile_filter = binder.flags.volatile;
        call.order_by.iter().try_for_each(|sort| bind_expr(binder, &sort.expr).map(drop))?;
    }
    let direct = call.args.iter().map(|arg| bind_expr(binder, &arg.value).map(|bound| bound.expr));
    let direct = direct.collect::<Result<Vec<_>, _>>()?;
    let is_repeated = binder.flags.volatile;
    binder.flags.volatile |= was_volatile;
    if has_volatile_filter && direct.len() > 1 {
        return Err(SqlError::unsupported("a volatile FILTER in a hypothetical-set aggregate with several arguments"));
    }
    let is_nested = |arg: &Expr| arg.any(|part| matches!(part, Expr::Aggregate(..) | Expr::Window(..)));
    if !is_repeated || direct.iter().any(is_nested) {
        return Ok(None);
    }
    let mut columns = Vec::new();
    for (at, (arg, sort)) in direct.into_iter().zip(&call.order_by).enumerate() {
        let values = collect_values(binder, call, &sort.expr, pos)?;
        columns.push(ScopeColumn { name: format!("d{at}").into(), expr: arg, source: None });
        columns.push(ScopeColumn { name: format!("xs{at}").into(), expr: values, source: None });
    }
    let text: Arc<str> = subquery_text(call, name).into();
    let Some(ast::Statement::Query(query)) = parse_statements(&text)?.pop().map(|parsed| parsed.statement) else {
        return Err(SqlError::internal("the expansion of an ordered-set aggregate is not a query"));
    };
    let rel = binder.new_rel();
    let item = make_scope_item(binder, rel, &"arguments".into(), None, columns, None)?;
    binder.levels.push(Level { items: vec![item], ..Level::default() });
    let outer = (std::mem::replace(&mut binder.source, text), binder.variables.take());
    let bound = bind_scalar_subquery(binder, &query, pos);
    (binder.source, binder.variables) = outer;
    binder.levels.pop();
    bound.map(Some).map_err(cairn_sql_parser::position::strip)
}

/// Binds `array_agg(value)` with the call's FILTER, and returns the column by which a subquery reads the result.
fn collect_values(binder: &mut Binder<'_>, call: &Call, value: &ast::Expr, pos: Pos) -> Result<Expr, SqlError> {
    let ty = bind_expr(binder, value)?.ty();
    if ty.nests() || ty.is_record() {
        return Err(SqlError::unsupported("a volatile argument of an ordered-set aggregate over arrays or rows"));
    }
    let collect = Call { filter: call.filter.clone(), ..Call::plain("array_agg", [value.clone()], pos) };
    Ok(match bind_aggregate(binder, &collect, "array_agg", pos)? {
        Expr::Aggregate(index, ty) => {
            let unused = binder.new_rel();
            Expr::Column(*binder.level().aggregate_rel.get_or_insert(unused), index, ty)
        }
        of_outer_query => of_outer_query,
    })
}

/// Writes the subquery. Its outer join keeps a group that has no rows.
fn subquery_text(call: &Call, name: &str) -> String {
    let list = |prefix: &str| (0..call.args.len()).map(|at| format!("{prefix}{at}")).collect::<Vec<_>>().join(", ");
    let key = |(at, sort): (usize, &ast::SortBy)| {
        let (direction, nulls) =
            (if sort.descending { "DESC" } else { "ASC" }, if sort.nulls_first { "FIRST" } else { "LAST" });
        format!("x{at} {direction} NULLS {nulls}")
    };
    let keys = call.order_by.iter().enumerate().map(key).collect::<Vec<_>>().join(", ");
    let (direct, arrays, values) = (list("d"), list("xs"), list("x"));
    format!(
        "SELECT pg_catalog.{name}({direct}) WITHIN GROUP (ORDER BY {keys}) FILTER (WHERE n IS NOT NULL) \
         FROM (SELECT {direct}, {arrays}) g \
         LEFT JOIN pg_catalog.unnest({arrays}) WITH ORDINALITY u ({values}, n) ON true GROUP BY {direct}"
    )
}
