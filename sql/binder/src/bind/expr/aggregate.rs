//! Aggregate calls. Each call is stored in the query level that evaluates it, and expressions refer to it by index.

use cairn_sql_types::kernel::Aggregate;
use cairn_sql_types::resolve::{Callable, FunctionMatch, ResolvedCall};
use cairn_sql_types::ty::Collated;
use cairn_sql_types::{SqlError, SqlState, Type, TypeId, aggregates};

use super::call::{bind_call_arguments, coerce_arguments};
use super::coerce::LocatedExpr;
use super::collation::{
    CollationState, check_collation_known, check_one_collation, common_collation, function_collation_use,
    is_collatable, with_collation,
};
use super::extensions::resolve_function;
use super::locale::{aggregate_sort_keys, sort_locale, sort_operand};
use super::nondeterministic;
use super::result_domain::call_result_domain;
use super::{bind_condition, bind_expr, bind_value};
use crate::bind::query::collated_order::is_volatile;
use crate::bind::query::order::check_sortable;
use crate::bind::scope::ScopeItem;
use crate::bind::stored_text::rewrite_extension_name;
use crate::bind::{Binder, Clause, clause_name, error_at};
use crate::tree::{AggregateCall, Expr, ExprSort, RelId};
use crate::walk::{all_alike, sorts_alike};
use cairn_sql_parser::ast::{Call, SortBy};
use cairn_sql_parser::lexer::token::Pos;

/// Returns whether a call refers to an aggregate. Some names, such as `rank`, are aggregates only with WITHIN GROUP
/// and window functions otherwise.
pub(super) fn is_aggregate_call(call: &Call, name: &str) -> bool {
    call.within_group
        || aggregates::by_name(name).iter().any(|aggregate| aggregate.ordered_set.is_none())
        || cairn_sql_types::functions::by_name(name).is_empty()
}

/// Binds an aggregate call. If it uses only columns of enclosing queries, it belongs to the innermost of those.
pub(super) fn bind_aggregate(binder: &mut Binder<'_>, call: &Call, name: &str, pos: Pos) -> Result<Expr, SqlError> {
    let mut value_type = None;
    let result = place_aggregate(binder, pos, |binder| {
        let (mut bound, mut ty) = bind_aggregate_parts(binder, call, name, pos)?;
        value_type = aggregate_sort_keys(binder, &mut bound.aggregate, &mut bound.args, &mut ty)?;
        Ok((AggregateCall { ty, ..bound }, ty))
    })?;
    Ok(value_type.into_iter().fold(result, Expr::key_value))
}

/// Stores the aggregate call that `bind` returns in its query level, and returns the reference to its result.
pub(crate) fn place_aggregate(
    binder: &mut Binder<'_>,
    pos: Pos,
    bind: impl FnOnce(&mut Binder<'_>) -> Result<(AggregateCall, Type), SqlError>,
) -> Result<Expr, SqlError> {
    if binder.level().in_aggregate {
        check_aggregate_allowed(binder.clause, pos)?;
        return Err(error_at(SqlState::GROUPING_ERROR, "aggregate function calls cannot be nested", pos));
    }
    let outer: Vec<usize> = binder.levels.iter().map(|level| level.outer.len()).collect();
    binder.level().in_aggregate = true;
    let bound = binder.in_clause(Clause::AggregateArgument, bind);
    binder.level().in_aggregate = false;
    let (aggregate_call, ty) = bound?;
    let here = binder.levels.len() - 1;
    let owner = aggregate_level(binder, &aggregate_call);
    let clause = if owner == here { Some(binder.clause) } else { binder.levels[owner].clause };
    check_aggregate_allowed(clause.unwrap_or(binder.clause), pos)?;
    if binder.levels[owner].in_from {
        let message = "aggregate functions are not allowed in FROM clause of their own query level";
        return Err(error_at(SqlState::GROUPING_ERROR, message, pos));
    }
    let may_share = may_share_result(binder.clause, aggregate_call.args.iter().chain(&aggregate_call.filter));
    let aggregates = &mut binder.levels[owner].aggregates;
    let known = aggregates.iter().position(|other| may_share && same_aggregate(other, &aggregate_call));
    let index = known.unwrap_or_else(|| {
        aggregates.push(aggregate_call);
        aggregates.len() - 1
    });
    if owner == here {
        return Ok(Expr::Aggregate(index, ty));
    }
    // The queries in between depend on the aggregate's result, not on its input columns.
    let rel = match binder.levels[owner].aggregate_rel {
        Some(rel) => rel,
        None => {
            let rel = binder.new_rel();
            binder.levels[owner].aggregate_rel = Some(rel);
            rel
        }
    };
    for (level, known) in binder.levels.iter_mut().zip(outer).skip(owner + 1) {
        level.outer.truncate(known);
        if !level.outer.contains(&(rel, index, ty)) {
            level.outer.push((rel, index, ty));
        }
    }
    Ok(Expr::Column(rel, index, ty))
}

/// Returns the innermost query level that supplies one of the aggregate's columns, or the current level if it uses
/// none.
fn aggregate_level(binder: &Binder<'_>, call: &AggregateCall) -> usize {
    let here = binder.levels.len() - 1;
    let mut rels: Vec<RelId> = call.args.iter().chain(&call.filter).flat_map(Expr::columns).map(|c| c.0).collect();
    rels.dedup();
    let owner = rels.into_iter().filter_map(|rel| level_of(binder, rel)).max().unwrap_or(here);
    // In an inlined function body, arguments count as plain values even if they are columns of the calling query.
    if binder.parameter_level.is_some_and(|level| owner <= level) { here } else { owner }
}

fn level_of(binder: &Binder<'_>, rel: RelId) -> Option<usize> {
    let offers = |item: &ScopeItem| item.columns.iter().any(|column| column.expr.columns().iter().any(|c| c.0 == rel));
    let by_name = binder.levels.iter().rposition(|level| level.items.iter().any(|item| item.rel == Some(rel)));
    by_name.or_else(|| binder.levels.iter().rposition(|level| level.items.iter().any(offers)))
}

fn bind_aggregate_parts(
    binder: &mut Binder<'_>,
    call: &Call,
    name: &str,
    pos: Pos,
) -> Result<(AggregateCall, Type), SqlError> {
    let mut args = bind_call_arguments(binder, call, name)?;
    // Converting a row before it is aggregated avoids a copy of its field names in each sorted or batched value.
    let rows = matches!(name, "json_agg" | "jsonb_agg")
        && !call.distinct
        && matches!(&args[..], [row] if row.ty().is_record());
    if let ([row], true) = (args.as_mut_slice(), rows) {
        row.expr = super::field_names::builtin_call("to_json", vec![row.expr.clone()], Type::plain(TypeId::JSON))?;
    }
    // As in PostgreSQL, `json_agg` of rows writes each object on its own line.
    let name = if rows && name == "json_agg" { "cairn_json_agg_rows" } else { name };
    if call.within_group {
        for sort in &call.order_by {
            let arg = bind_expr(binder, &sort.expr)?;
            check_one_collation(binder, &arg.expr, "string comparison", sort.expr.pos)?;
            args.push(arg);
        }
    }
    let actual: Vec<Type> = args.iter().map(|arg| arg.expr.ty()).collect();
    let (aggregate, resolved) = resolve_aggregate(binder, call, name, &args, pos)?;
    let written: Vec<Expr> = match call.distinct && !call.order_by.is_empty() {
        true => args.iter().map(|arg| arg.expr.clone()).collect(),
        false => Vec::new(),
    };
    let mut args = coerce_arguments(binder, args, &resolved)?;
    if let Some(purpose) = function_collation_use(name) {
        check_collation_known(binder, purpose, &args)?;
    }
    let order_by = match aggregate.ordered_set {
        Some(direct) => ordered_set_sort_keys(binder, &args[direct.min(args.len())..], &call.order_by)?,
        None => bind_aggregate_order(binder, call, &args, &written, pos)?,
    };
    match (name, args.as_mut_slice()) {
        ("count", [value]) if call.distinct => {
            *value = nondeterministic::grouping_key(binder, value)?.unwrap_or_else(|| value.clone())
        }
        ("mode", values) => nondeterministic::reject(binder, values, "mode()")?,
        _ => {}
    }
    let filter = bind_aggregate_filter(binder, call)?;
    let domain = call_result_domain(aggregate.args, aggregate.result, &actual);
    let ty = aggregate_result_type(resolved.result, domain, &args);
    Ok((AggregateCall { aggregate, args, distinct: call.distinct, order_by, filter, ty }, ty))
}

/// Binds the FILTER clause of an aggregate call.
pub(crate) fn bind_aggregate_filter(binder: &mut Binder<'_>, call: &Call) -> Result<Option<Expr>, SqlError> {
    let bind = |filter| binder.in_clause(Clause::Filter, |binder| bind_condition(binder, filter, "FILTER"));
    call.filter.as_ref().map(bind).transpose()
}

fn resolve_aggregate(
    binder: &mut Binder<'_>,
    call: &Call,
    name: &str,
    args: &[LocatedExpr],
    pos: Pos,
) -> Result<(&'static Aggregate, ResolvedCall), SqlError> {
    if !call.star && args.is_empty() && name == "count" {
        let message = "count(*) must be used to call a parameterless aggregate function";
        return Err(error_at(SqlState::WRONG_OBJECT_TYPE, message, pos));
    }
    let types: Vec<TypeId> = args.iter().map(LocatedExpr::ty).collect();
    let resolved = match resolve_function(binder, name, &types, call.variadic).map_err(|error| error.at(pos + 1))? {
        FunctionMatch::Call(resolved) => resolved,
        FunctionMatch::Cast(_) => return Err(SqlError::internal("aggregate call unexpectedly resolved to a cast")),
    };
    let Callable::Aggregate(aggregate) = resolved.callable else {
        let message = format!("{name} is not an aggregate function");
        return Err(error_at(SqlState::WRONG_OBJECT_TYPE, message, pos));
    };
    rewrite_extension_name(binder, aggregate.oid, name, pos);
    match (aggregate.ordered_set.is_some(), call.within_group) {
        (true, false) => {
            let message = format!("WITHIN GROUP is required for ordered-set aggregate {name}");
            Err(error_at(SqlState::WRONG_OBJECT_TYPE, message, pos))
        }
        (false, true) => {
            let message = format!("{name} is not an ordered-set aggregate, so it cannot have WITHIN GROUP");
            Err(error_at(SqlState::WRONG_OBJECT_TYPE, message, pos))
        }
        _ => Ok((aggregate, resolved)),
    }
}

/// Binds the ORDER BY of an aggregate call. With DISTINCT, each sort key must be an argument, before coercion
/// (`written`) or after it (`args`).
pub(crate) fn bind_aggregate_order(
    binder: &mut Binder<'_>,
    call: &Call,
    args: &[Expr],
    written: &[Expr],
    pos: Pos,
) -> Result<Vec<ExprSort>, SqlError> {
    let mut order = Vec::with_capacity(call.order_by.len());
    for sort in &call.order_by {
        let mut expr = bind_value(binder, &sort.expr)?;
        check_sortable(binder, &expr, sort.expr.pos)?;
        let argument = |list: &[Expr]| list.iter().position(|arg| crate::walk::alike(arg, &expr));
        let argument = argument(args).or_else(|| argument(written));
        if let Some(argument) = argument.filter(|_| call.distinct) {
            // A COLLATE clause on the sort key alone still applies.
            let collation = expr.ty().said.collation;
            expr = args[argument].clone();
            if matches!(collation, Collated::Explicit(_)) && is_collatable(expr.ty().id) {
                expr = with_collation(expr, collation);
            }
        } else if call.distinct {
            let message = "in an aggregate with DISTINCT, ORDER BY expressions must appear in argument list";
            return Err(error_at(SqlState::INVALID_COLUMN_REFERENCE, message, sort.expr.pos));
        }
        order.push(sort_by(binder, expr, sort)?);
    }
    if call.distinct {
        for arg in args {
            check_sortable(binder, arg, pos)?;
            if !matches!(call.name.last(), "count" | "min" | "max") {
                nondeterministic::reject(binder, std::slice::from_ref(arg), "DISTINCT in this aggregate")?;
            }
        }
        // PostgreSQL finds duplicates by sorting, and applications rely on the resulting order.
        if order.is_empty()
            && !matches!(call.name.last(), "count" | "min" | "max")
            && let Some(first) = args.get(..1)
            && let Some(locale) = sort_locale(binder, first)?
        {
            order.push(ExprSort { expr: first[0].clone().sort_key(&locale), descending: false, nulls_first: false });
        }
    }
    Ok(order)
}

fn check_aggregate_allowed(clause: Clause, pos: Pos) -> Result<(), SqlError> {
    let clause = match clause {
        Clause::Targets
        | Clause::Having
        | Clause::OrderBy
        | Clause::DistinctOn
        | Clause::WindowPartition
        | Clause::WindowOrder => return Ok(()),
        Clause::AggregateArgument => {
            return Err(error_at(SqlState::GROUPING_ERROR, "aggregate function calls cannot be nested", pos));
        }
        Clause::WindowFrame => "window frame offsets",
        clause => clause_name(clause),
    };
    Err(error_at(SqlState::GROUPING_ERROR, format!("aggregate functions are not allowed in {clause}"), pos))
}

/// Returns whether the name is both a window function and a hypothetical-set aggregate.
pub(super) fn is_hypothetical(name: &str) -> bool {
    matches!(name, "rank" | "dense_rank" | "percent_rank" | "cume_dist")
}

/// Returns the sort keys of an ordered-set aggregate, which are its aggregated arguments.
fn ordered_set_sort_keys(binder: &Binder<'_>, args: &[Expr], order: &[SortBy]) -> Result<Vec<ExprSort>, SqlError> {
    args.iter().zip(order).map(|(arg, sort)| sort_by(binder, arg.clone(), sort)).collect()
}

/// Builds a sort key of an aggregate or a window, under the value's collation.
pub(super) fn sort_by(binder: &Binder<'_>, value: Expr, sort: &SortBy) -> Result<ExprSort, SqlError> {
    Ok(ExprSort { expr: sort_operand(binder, value)?, descending: sort.descending, nulls_first: sort.nulls_first })
}

/// Returns the result type of an aggregate or window function. The type records the arguments' collation, because the
/// expression that refers to the result does not contain them.
pub(super) fn aggregate_result_type(result: TypeId, domain: Option<TypeId>, args: &[Expr]) -> Type {
    let order = common_collation(args);
    let ty = Type::plain(result).of_domain(domain);
    match order {
        CollationState::Explicit(_) => order.note(ty),
        _ if is_collatable(result) && order != CollationState::None => ty.collated(order.into()),
        _ => ty,
    }
}

fn same_aggregate(left: &AggregateCall, right: &AggregateCall) -> bool {
    std::ptr::eq(left.aggregate, right.aggregate)
        && left.distinct == right.distinct
        && all_alike(&left.args, &right.args)
        && sorts_alike(&left.order_by, &right.order_by)
        && all_alike(&left.filter, &right.filter)
}

/// Returns whether an aggregate or window call with these operands may use the result of an equal, earlier one. With
/// volatile operands, only a sort key may, because it stands for the equal entry of the select list.
pub(super) fn may_share_result<'e>(clause: Clause, operands: impl IntoIterator<Item = &'e Expr>) -> bool {
    matches!(clause, Clause::OrderBy | Clause::DistinctOn) || !operands.into_iter().any(|own| own.any(is_volatile))
}
