//! Window function calls.

use cairn_sql_types::kernel::{Body, CastContext};
use cairn_sql_types::resolve::{Callable, FunctionMatch, function};
use cairn_sql_types::{SqlError, SqlState, Type, TypeId};

use super::aggregate::{aggregate_result_type, is_hypothetical, may_share_result, sort_by};
use super::call::coerce_arguments;
use super::coerce::{LocatedExpr, coerce_to_bigint, try_coerce};
use super::collation::{check_collation_known, function_collation_use};
use super::locale::aggregate_sort_keys;
use super::result_domain::call_result_domain;
use super::{bind_condition, bind_expr, bind_value};
use crate::bind::query::order::{check_groupable, check_sortable};
use crate::bind::stored_text::rewrite_extension_name;
use crate::bind::{Binder, Clause, clause_name, error_at, type_name};
use crate::tree::{Expr, ExprSort, Frame, FrameBound, FrameExclusion, FrameUnits, WindowCall, WindowFunction};
use crate::walk::{all_alike, sorts_alike};
use cairn_sql_parser::ast::{self, Call, Name, Over, SortBy, WindowSpec};
use cairn_sql_parser::lexer::token::Pos;

pub(super) fn bind_window_call(binder: &mut Binder<'_>, call: &Call, name: &str, pos: Pos) -> Result<Expr, SqlError> {
    let mut value_type = None;
    let result = place_window_call(binder, call, name, pos, |binder| {
        let mut bound = bind_window_parts(binder, call, name, pos)?;
        if let WindowFunction::Aggregate(aggregate) = &mut bound.function {
            value_type = aggregate_sort_keys(binder, aggregate, &mut bound.args, &mut bound.ty)?;
        }
        Ok(bound)
    })?;
    Ok(value_type.into_iter().fold(result, Expr::key_value))
}

/// Stores the window call that `bind` returns in the current query level, and returns the reference to its result.
pub(crate) fn place_window_call(
    binder: &mut Binder<'_>,
    call: &Call,
    name: &str,
    pos: Pos,
    bind: impl FnOnce(&mut Binder<'_>) -> Result<WindowCall, SqlError>,
) -> Result<Expr, SqlError> {
    check_window_allowed(binder, pos)?;
    if call.distinct {
        let message = "DISTINCT is not implemented for window functions";
        return Err(error_at(SqlState::FEATURE_NOT_SUPPORTED, message, pos));
    }
    if !call.order_by.is_empty() {
        let what = if call.within_group {
            format!("OVER is not supported for ordered-set aggregate {name}")
        } else {
            "aggregate ORDER BY is not implemented for window functions".to_owned()
        };
        return Err(error_at(SqlState::FEATURE_NOT_SUPPORTED, what, pos));
    }
    if !call.args.is_empty() && is_hypothetical(name) {
        let message = format!("WITHIN GROUP is required for ordered-set aggregate {name}");
        return Err(error_at(SqlState::WRONG_OBJECT_TYPE, message, pos));
    }
    binder.level().in_window = true;
    let bound = bind(binder);
    binder.level().in_window = false;
    let window = bound?;
    let ty = window.ty;
    let may_share = may_share_result(binder.clause, window.args.iter().chain(&window.filter));
    let windows = &mut binder.level().windows;
    let known = windows.iter().position(|other| may_share && same_window_call(other, &window));
    let index = known.unwrap_or_else(|| {
        windows.push(window);
        windows.len() - 1
    });
    Ok(Expr::Window(index, ty))
}

fn same_window_call(left: &WindowCall, right: &WindowCall) -> bool {
    let same_function = match (left.function, right.function) {
        (WindowFunction::Pure(a), WindowFunction::Pure(b)) => std::ptr::eq(a, b),
        (WindowFunction::Aggregate(a), WindowFunction::Aggregate(b)) => std::ptr::eq(a, b),
        _ => false,
    };
    let same_bound = |a: &FrameBound, b: &FrameBound| {
        std::mem::discriminant(a) == std::mem::discriminant(b) && all_alike(a.offset(), b.offset())
    };
    same_function
        && left.ty == right.ty
        && all_alike(&left.args, &right.args)
        && all_alike(&left.filter, &right.filter)
        && all_alike(&left.partition_by, &right.partition_by)
        && sorts_alike(&left.order_by, &right.order_by)
        && (left.frame.units, left.frame.exclude) == (right.frame.units, right.frame.exclude)
        && same_bound(&left.frame.start, &right.frame.start)
        && same_bound(&left.frame.end, &right.frame.end)
}

fn bind_window_parts(binder: &mut Binder<'_>, call: &Call, name: &str, pos: Pos) -> Result<WindowCall, SqlError> {
    let args = call.args.iter().map(|arg| bind_expr(binder, &arg.value)).collect::<Result<Vec<_>, _>>()?;
    let types: Vec<TypeId> = args.iter().map(LocatedExpr::ty).collect();
    let resolved = match function(name, &types, call.variadic).map_err(|error| error.at(pos + 1))? {
        FunctionMatch::Call(resolved) => resolved,
        FunctionMatch::Cast(_) => return Err(not_windowed(name, pos)),
    };
    let found = match resolved.callable {
        Callable::Aggregate(aggregate) if aggregate.ordered_set.is_none() => {
            rewrite_extension_name(binder, aggregate.oid, name, pos);
            WindowFunction::Aggregate(aggregate)
        }
        Callable::Function(found) if matches!(found.body, Body::Window) => WindowFunction::Pure(found),
        _ => return Err(not_windowed(name, pos)),
    };
    let (declared, result) = match found {
        WindowFunction::Aggregate(aggregate) => (aggregate.args, aggregate.result),
        WindowFunction::Pure(function) => (function.args, function.result),
    };
    let actual: Vec<Type> = args.iter().map(|arg| arg.expr.ty()).collect();
    let domain = call_result_domain(declared, result, &actual);
    let args = coerce_arguments(binder, args, &resolved)?;
    if let Some(purpose) = function_collation_use(name) {
        check_collation_known(binder, purpose, &args)?;
    }
    let ty = aggregate_result_type(resolved.result, domain, &args);
    bind_window_clauses(binder, call, found, args, ty, pos)
}

/// Binds FILTER and OVER, and builds the call.
pub(crate) fn bind_window_clauses(
    binder: &mut Binder<'_>,
    call: &Call,
    found: WindowFunction,
    args: Vec<Expr>,
    ty: Type,
    pos: Pos,
) -> Result<WindowCall, SqlError> {
    let filter = match (&call.filter, found) {
        (Some(_), WindowFunction::Pure(_)) => {
            let message = "FILTER is not implemented for non-aggregate window functions";
            return Err(error_at(SqlState::FEATURE_NOT_SUPPORTED, message, pos));
        }
        (Some(filter), _) => Some(binder.in_clause(Clause::Filter, |binder| bind_condition(binder, filter, "FILTER"))?),
        (None, _) => None,
    };
    let Some(over) = &call.over else { return Err(SqlError::internal("window function call has no OVER clause")) };
    let spec = effective_window(binder, over)?;
    let partition_by = binder.in_clause(Clause::WindowPartition, |binder| {
        spec.partition_by
            .iter()
            .map(|expr| {
                let value = bind_value(binder, expr)?;
                check_groupable(binder, &value, expr.pos)?;
                Ok(super::nondeterministic::grouping_key(binder, &value)?.unwrap_or(value))
            })
            .collect::<Result<Vec<_>, SqlError>>()
    })?;
    let order_by = binder.in_clause(Clause::WindowOrder, |binder| bind_window_order(binder, &spec.order_by))?;
    let frame =
        binder.in_clause(Clause::WindowFrame, |binder| bind_frame(binder, spec.frame.as_ref(), &order_by, spec.pos))?;
    Ok(WindowCall { function: found, args, filter, partition_by, order_by, frame, ty })
}

fn check_window_allowed(binder: &mut Binder<'_>, pos: Pos) -> Result<(), SqlError> {
    let defining = matches!(binder.clause, Clause::WindowPartition | Clause::WindowOrder | Clause::WindowFrame);
    if binder.level().in_window && !defining {
        return Err(error_at(SqlState::WINDOWING_ERROR, "window function calls cannot be nested", pos));
    }
    if binder.level().in_aggregate {
        let message = "aggregate function calls cannot contain window function calls";
        return Err(error_at(SqlState::GROUPING_ERROR, message, pos));
    }
    match binder.clause {
        Clause::Targets | Clause::OrderBy | Clause::DistinctOn => Ok(()),
        Clause::WindowPartition | Clause::WindowOrder | Clause::WindowFrame => {
            Err(error_at(SqlState::WINDOWING_ERROR, "window functions are not allowed in window definitions", pos))
        }
        clause => {
            let message = format!("window functions are not allowed in {}", clause_name(clause));
            Err(error_at(SqlState::WINDOWING_ERROR, message, pos))
        }
    }
}

/// Raises 42P20 `window "w" is already defined`.
pub(crate) fn check_window_names(binder: &mut Binder<'_>) -> Result<(), SqlError> {
    let names = &binder.level().window_names;
    for (index, (name, _)) in names.iter().enumerate() {
        if names[..index].iter().any(|(other, _)| other.text == name.text) {
            let message = format!("window \"{}\" is already defined", name.text);
            return Err(error_at(SqlState::WINDOWING_ERROR, message, name.pos));
        }
    }
    Ok(())
}

fn named_window(binder: &mut Binder<'_>, name: &Name) -> Result<WindowSpec, SqlError> {
    let found = binder.level().window_names.iter().find(|(known, _)| known.text == name.text);
    found.map(|(_, spec)| spec.clone()).ok_or_else(|| {
        error_at(SqlState::UNDEFINED_OBJECT, format!("window \"{}\" does not exist", name.text), name.pos)
    })
}

/// Returns a window's definition, merged with that of the named window that it refers to.
fn effective_window(binder: &mut Binder<'_>, over: &Over) -> Result<WindowSpec, SqlError> {
    binder.stack.check()?;
    let mut spec = match over {
        Over::Name(name) => {
            return {
                let named = named_window(binder, name)?;
                effective_window(binder, &Over::Spec(Box::new(named)))
            };
        }
        Over::Spec(spec) => (**spec).clone(),
    };
    let Some(name) = spec.base.take() else { return Ok(spec) };
    let named = named_window(binder, &name)?;
    let base = effective_window(binder, &Over::Spec(Box::new(named)))?;
    let refuse = |message: String| Err(error_at(SqlState::WINDOWING_ERROR, message, spec.pos));
    if !spec.partition_by.is_empty() {
        return refuse(format!("cannot override PARTITION BY clause of window \"{}\"", name.text));
    }
    if !spec.order_by.is_empty() && !base.order_by.is_empty() {
        return refuse(format!("cannot override ORDER BY clause of window \"{}\"", name.text));
    }
    if base.frame.is_some() {
        return refuse(format!("cannot copy window \"{}\" because it has a frame clause", name.text));
    }
    spec.partition_by = base.partition_by;
    if spec.order_by.is_empty() {
        spec.order_by = base.order_by;
    }
    Ok(spec)
}

fn bind_window_order(binder: &mut Binder<'_>, order: &[SortBy]) -> Result<Vec<ExprSort>, SqlError> {
    let mut sorts = Vec::with_capacity(order.len());
    for sort in order {
        let expr = bind_value(binder, &sort.expr)?;
        check_sortable(binder, &expr, sort.expr.pos)?;
        sorts.push(sort_by(binder, expr, sort)?);
    }
    Ok(sorts)
}

fn bind_frame(
    binder: &mut Binder<'_>,
    frame: Option<&ast::Frame>,
    order_by: &[ExprSort],
    pos: Pos,
) -> Result<Frame, SqlError> {
    let Some(frame) = frame else {
        return Ok(Frame {
            units: FrameUnits::Range,
            start: FrameBound::UnboundedPreceding,
            end: FrameBound::CurrentRow,
            exclude: FrameExclusion::Nothing,
        });
    };
    check_frame(frame)?;
    let units = match frame.units {
        ast::FrameUnits::Rows => FrameUnits::Rows,
        ast::FrameUnits::Range => FrameUnits::Range,
        ast::FrameUnits::Groups => FrameUnits::Groups,
    };
    if units == FrameUnits::Groups && order_by.is_empty() {
        return Err(error_at(SqlState::WINDOWING_ERROR, "GROUPS mode requires an ORDER BY clause", pos));
    }
    let start = bind_frame_bound(binder, &frame.start, units, order_by, pos)?;
    let end = bind_frame_bound(binder, &frame.end, units, order_by, pos)?;
    let exclude = match frame.exclude {
        ast::FrameExclusion::Nothing => FrameExclusion::Nothing,
        ast::FrameExclusion::CurrentRow => FrameExclusion::CurrentRow,
        ast::FrameExclusion::Group => FrameExclusion::Group,
        ast::FrameExclusion::Ties => FrameExclusion::Ties,
    };
    Ok(Frame { units, start, end, exclude })
}

fn bind_frame_bound(
    binder: &mut Binder<'_>,
    bound: &ast::FrameBound,
    units: FrameUnits,
    order_by: &[ExprSort],
    pos: Pos,
) -> Result<FrameBound, SqlError> {
    Ok(match bound {
        ast::FrameBound::UnboundedPreceding => FrameBound::UnboundedPreceding,
        ast::FrameBound::CurrentRow => FrameBound::CurrentRow,
        ast::FrameBound::UnboundedFollowing => FrameBound::UnboundedFollowing,
        ast::FrameBound::Preceding(offset) => {
            FrameBound::Preceding(bind_frame_offset(binder, offset, units, order_by, pos)?)
        }
        ast::FrameBound::Following(offset) => {
            FrameBound::Following(bind_frame_offset(binder, offset, units, order_by, pos)?)
        }
    })
}

/// Binds a frame offset. It is a `bigint` for ROWS and GROUPS; for RANGE its type depends on the sort column.
fn bind_frame_offset(
    binder: &mut Binder<'_>,
    offset: &ast::Expr,
    units: FrameUnits,
    order_by: &[ExprSort],
    pos: Pos,
) -> Result<Expr, SqlError> {
    let before = binder.level().uses.len();
    let value = bind_expr(binder, offset)?;
    let clause = match units {
        FrameUnits::Rows => "ROWS",
        FrameUnits::Groups => "GROUPS",
        FrameUnits::Range => "RANGE",
    };
    if binder.level().uses.len() > before {
        let message = format!("argument of {clause} must not contain variables");
        return Err(error_at(SqlState::INVALID_COLUMN_REFERENCE, message, offset.pos));
    }
    if units != FrameUnits::Range {
        return coerce_to_bigint(binder, value, clause);
    }
    let [sort] = order_by else {
        let message = "RANGE with offset PRECEDING/FOLLOWING requires exactly one ORDER BY column";
        return Err(error_at(SqlState::WINDOWING_ERROR, message, pos));
    };
    let column = sort.expr.ty().id;
    let wanted = match column {
        TypeId::DATE | TypeId::TIMESTAMP | TypeId::TIMESTAMPTZ | TypeId::TIME | TypeId::INTERVAL => TypeId::INTERVAL,
        TypeId::INT2 | TypeId::INT4 | TypeId::INT8 => TypeId::INT8,
        TypeId::NUMERIC | TypeId::FLOAT8 => column,
        TypeId::FLOAT4 => TypeId::FLOAT8,
        other => {
            let shown = type_name(other);
            let message = format!("RANGE with offset PRECEDING/FOLLOWING is not supported for column type {shown}");
            return Err(error_at(SqlState::FEATURE_NOT_SUPPORTED, message, offset.pos));
        }
    };
    let from = value.ty();
    try_coerce(binder, value, Type::plain(wanted), CastContext::Implicit)?.ok_or_else(|| {
        let (column, from) = (type_name(column), type_name(from));
        let message = format!(
            "RANGE with offset PRECEDING/FOLLOWING is not supported for column type {column} and offset type {from}"
        );
        error_at(SqlState::FEATURE_NOT_SUPPORTED, message, offset.pos)
    })
}

fn not_windowed(name: &str, pos: Pos) -> SqlError {
    let message = format!("OVER specified, but {name} is not a window function nor an aggregate function");
    error_at(SqlState::WRONG_OBJECT_TYPE, message, pos)
}

/// Raises 42P20 if the frame's start and end are in an invalid order.
fn check_frame(frame: &ast::Frame) -> Result<(), SqlError> {
    use ast::FrameBound::{CurrentRow, Following, Preceding, UnboundedFollowing, UnboundedPreceding};
    let message = match (&frame.start, &frame.end) {
        (UnboundedFollowing, _) => "frame start cannot be UNBOUNDED FOLLOWING",
        (_, UnboundedPreceding) => "frame end cannot be UNBOUNDED PRECEDING",
        (CurrentRow, Preceding(_)) => "frame starting from current row cannot have preceding rows",
        (Following(_), Preceding(_) | CurrentRow) => "frame starting from following row cannot have preceding rows",
        _ => return Ok(()),
    };
    Err(error_at(SqlState::WINDOWING_ERROR, message, frame.pos))
}
