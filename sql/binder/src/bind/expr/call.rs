//! Function calls: overload resolution, argument coercion, and the clauses in which set-returning functions are
//! allowed.
//!
//! [`bind_call`] dispatches calls of user-defined functions, aggregates and window functions to their own modules.

use cairn_sql_catalog::functions::function_schema;
use cairn_sql_catalog::schema::Oid;
use cairn_sql_types::functions::record::row_type;
use cairn_sql_types::functions::replication;
use cairn_sql_types::kernel::{Body, Function};
use cairn_sql_types::resolve::{Callable, FunctionMatch, ResolvedCall, call_signature, function};
use cairn_sql_types::ty::Collated;
use cairn_sql_types::{Datum, SqlError, SqlState, Type, TypeId, aggregates};

use super::aggregate::{bind_aggregate, is_aggregate_call, is_hypothetical};
use super::bind_expr;
use super::coerce::{LocatedExpr, coerce_explicit, coerce_implicit, resolve_unknown};
use super::collation::{
    IMPLICIT_COLLATION, bind_pg_collation_for, check_collation_known, common_collation, expr_collation,
    function_collation_use, merge_collations, with_collation,
};
use super::extensions::{has_function_in, resolve_function};
use super::field_names::{reads_field_names, with_field_names};
use super::fold::call_or_constant;
use super::hypothetical::bind_hypothetical;
use super::json_casts::{builds_json, with_json_casts};
use super::locale::localized_call;
use super::named_args::to_positional_call;
use super::result_domain::call_result_domain;
use super::row::bind_functional_field;
use super::user_types::{add_domain_check, bind_populate_recordset};
use super::window::bind_window_call;
use crate::bind::from::file::file_function_format;
use crate::bind::namespace::find_schema;
use crate::bind::routine::bind_routine_call;
use crate::bind::routine::query_arguments::with_query_rows;
use crate::bind::stored_text::rewrite_extension_name;
use crate::bind::{Binder, Clause, clause_name, error_at};
use crate::core_calls::has_side_effect;
use crate::core_calls::is_core_function;
use crate::tree::Expr;
use cairn_sql_parser::ast::{self, Call};
use cairn_sql_parser::lexer::token::Pos;

/// The maximum number of arguments, as in PostgreSQL.
const ARGUMENTS_MAX: usize = 100;

/// Raises 42809 if a call of a plain function has DISTINCT, WITHIN GROUP, ORDER BY or FILTER.
pub(crate) fn reject_aggregate_syntax(call: &Call, name: &str, pos: Pos) -> Result<(), SqlError> {
    let what = match () {
        () if call.distinct => "DISTINCT",
        () if call.within_group => "WITHIN GROUP",
        () if !call.order_by.is_empty() => "ORDER BY",
        () if call.filter.is_some() => "FILTER",
        () => return Ok(()),
    };
    let message = format!("{what} specified, but {name} is not an aggregate function");
    Err(error_at(SqlState::WRONG_OBJECT_TYPE, message, pos))
}

/// Binds any function call in an expression.
pub(super) fn bind_call(binder: &mut Binder<'_>, call: &Call, pos: Pos) -> Result<Expr, SqlError> {
    if let Some(format) = file_function_format(call) {
        let message = format!("function {} is allowed only in FROM", format.function());
        return Err(error_at(SqlState::FEATURE_NOT_SUPPORTED, message, pos));
    }
    if super::sql_json::is_sql_json(binder, call) {
        return super::sql_json::bind_sql_json(binder, call, pos);
    }
    if let Some(action) = crate::bind::dml::returning::bind_merge_action(binder, call, pos) {
        return Ok(action);
    }
    if let Some(range) = super::user_operator::bind_range_constructor(binder, call, pos)? {
        return Ok(range);
    }
    match bind_routine_call(binder, call, pos).transpose().unwrap_or_else(|| bind_builtin_call(binder, call, pos)) {
        Err(error) if error.state() == SqlState::UNDEFINED_FUNCTION && error.fields().position == Some(pos + 1) => {
            bind_functional_field(binder, call)?.ok_or(error)
        }
        bound => bound,
    }
}

/// Returns whether [`bind_builtin_call`] only binds the arguments and passes them to [`bind_plain_call`].
pub(crate) fn is_plain_builtin_call(call: &Call) -> bool {
    let name = call.name.last();
    let is_special = reads_field_names(name) || builds_json(name) || name.ends_with("populate_recordset");
    let is_scalar = aggregates::by_name(name).is_empty() && call.over.is_none() && !call.star;
    is_scalar && !is_special && call.args.iter().all(|arg| arg.name.is_none())
}

/// Binds a call of a built-in function or aggregate.
pub(crate) fn bind_builtin_call(binder: &mut Binder<'_>, call: &Call, pos: Pos) -> Result<Expr, SqlError> {
    let name = call.name.last().to_owned();
    check_call(binder, call, &name, pos)?;
    if call.args.iter().any(|arg| arg.name.is_some()) {
        let positional = to_positional_call(binder, call, &name, pos)?;
        return bind_builtin_call(binder, &positional, pos);
    }
    if call.within_group
        && let Some(value) = super::ordered_set::bind_volatile_ordered_set(binder, call, &name, pos)?
    {
        return Ok(value);
    }
    if call.within_group && is_hypothetical(&name) {
        return bind_hypothetical(binder, call, &name, pos);
    }
    let aggregate = !aggregates::by_name(&name).is_empty();
    if aggregate && call.over.is_none() && is_aggregate_call(call, &name) {
        return bind_aggregate(binder, call, &name, pos);
    }
    if call.over.is_some() {
        return bind_window_call(binder, call, &name, pos);
    }
    if matches!(&*name, "json_populate_recordset" | "jsonb_populate_recordset") {
        return bind_populate_recordset(binder, call, &name, pos);
    }
    let args = bind_call_arguments(binder, call, &name)?;
    bind_plain_call(binder, call, &name, args, pos)
}

/// Binds a call's arguments.
pub(super) fn bind_call_arguments(
    binder: &mut Binder<'_>,
    call: &Call,
    name: &str,
) -> Result<Vec<LocatedExpr>, SqlError> {
    // A table's row that carries its names saves the function a catalog lookup for each row.
    let adds_names = reads_field_names(name) && !call.distinct && binder.clause != Clause::TriggerCondition;
    let mut args = Vec::with_capacity(call.args.len());
    for arg in &call.args {
        let LocatedExpr { expr, pos } = bind_expr(binder, &arg.value)?;
        let is_whole_row = matches!(arg.value.kind, ast::ExprKind::Column(_) | ast::ExprKind::Star(_))
            && (matches!(expr, Expr::Row(..)) || matches!(expr, Expr::Case { .. }) && name != "hstore");
        let expr = if adds_names && is_whole_row { with_field_names(binder, expr)? } else { expr };
        let converted = if builds_json(name) { with_json_casts(binder, &expr, pos)? } else { None };
        if converted.is_some() && call.distinct {
            return Err(SqlError::unsupported(format!("{name}(DISTINCT ...) of a type with a cast to json")));
        }
        args.push(LocatedExpr { expr: converted.unwrap_or(expr), pos });
    }
    // JDBC sends a parameter of type void for the result of `{? = call f(?)}`. It is not an argument.
    args.retain(|arg| !matches!(arg.expr, Expr::Param(_, ty) if ty.id == TypeId::VOID));
    Ok(args)
}

/// Returns whether a built-in or extension function of this name belongs to the schema.
pub(crate) fn is_builtin_in_schema(binder: &Binder<'_>, name: &str, schema: Oid) -> bool {
    schema == function_schema(name) || has_function_in(binder, name, schema)
}

fn check_call(binder: &Binder<'_>, call: &Call, name: &str, pos: Pos) -> Result<(), SqlError> {
    if let [.., schema, _] = call.name.parts.as_slice() {
        let found = find_schema(binder, &schema.text);
        if found.is_some_and(|found| is_builtin_in_schema(binder, name, found)) {
            return check_arguments(call, name, pos);
        }
        if found.is_none() {
            let message = format!("schema \"{}\" does not exist", schema.text);
            return Err(error_at(SqlState::INVALID_SCHEMA_NAME, message, pos));
        }
        let message = format!("function {}({}) does not exist", call.name.display(), if call.star { "*" } else { "" });
        return Err(error_at(SqlState::UNDEFINED_FUNCTION, message, pos));
    }
    check_arguments(call, name, pos)
}

fn check_arguments(call: &Call, name: &str, pos: Pos) -> Result<(), SqlError> {
    if call.args.len() > ARGUMENTS_MAX {
        let message = format!("cannot pass more than {ARGUMENTS_MAX} arguments to a function");
        return Err(error_at(SqlState::of(b"54023"), message, pos));
    }
    if call.star && aggregates::by_name(name).is_empty() {
        return Err(error_at(SqlState::UNDEFINED_FUNCTION, format!("function {name}() does not exist"), pos).hint(
            "No function matches the given name and argument types. You might need to add explicit type casts.",
        ));
    }
    Ok(())
}

pub(crate) fn bind_plain_call(
    binder: &mut Binder<'_>,
    call: &Call,
    name: &str,
    args: Vec<LocatedExpr>,
    pos: Pos,
) -> Result<Expr, SqlError> {
    let types: Vec<TypeId> = args.iter().map(LocatedExpr::ty).collect();
    // As an overload, `age(xid)` would make calls with an untyped argument ambiguous.
    let name = if name == "age" && types == [TypeId::XID] { "mxid_age" } else { name };
    if matches!(name, "to_json" | "to_jsonb")
        && call.args.iter().zip(&args).any(|(written, arg)| {
            matches!(written.value.kind, cairn_sql_parser::ast::ExprKind::Column(_))
                && is_anyarray_column(binder, &arg.expr)
        })
    {
        return Err(SqlError::unsupported(format!("{name}() of a column of type anyarray"))
            .hint("Cast it to text, and then to an array type."));
    }
    if name == "pg_typeof" && is_untyped_constant(binder, &args) {
        return Ok(Expr::Const(Datum::Oid(TypeId::UNKNOWN.0), Type::plain(TypeId::REGTYPE)));
    }
    if name == "pg_collation_for" && is_untyped_constant(binder, &args) {
        return Ok(Expr::Const(Datum::Null, Type::plain(TypeId::TEXT)));
    }
    if let ("pg_collation_for", [value]) = (name, args.as_slice()) {
        return bind_pg_collation_for(binder, &value.expr);
    }
    if let (IMPLICIT_COLLATION, [value]) = (name, args.as_slice())
        && let Some(collation) = value.expr.ty().said.collation.oid()
    {
        return Ok(with_collation(value.expr.clone(), Collated::Implicit(collation)));
    }
    let refused = |error: SqlError| match (call.variadic && error.state() == SqlState::DATATYPE_MISMATCH, args.last()) {
        (true, Some(array)) => error.at(array.pos + 1),
        _ => error.at(pos + 1),
    };
    let resolved = match resolve_function(binder, name, &types, call.variadic).map_err(refused)? {
        FunctionMatch::Cast(to) => {
            let arg =
                args.into_iter().next().ok_or_else(|| SqlError::internal("function-style cast has no argument"))?;
            return coerce_explicit(binder, arg, Type::plain(to), pos);
        }
        FunctionMatch::Call(resolved) => resolved,
    };
    let Callable::Function(found) = resolved.callable else {
        return Err(SqlError::internal("function call unexpectedly resolved to an aggregate"));
    };
    reject_aggregate_syntax(call, name, pos)?;
    rewrite_extension_name(binder, found.oid, name, pos);
    let actual: Vec<Type> = args.iter().map(|arg| arg.expr.ty()).collect();
    let mut args = coerce_arguments(binder, args, &resolved)?;
    if let Some(purpose) = function_collation_use(name) {
        check_collation_known(binder, purpose, &args)?;
    }
    if let ("pg_typeof", Some(arg)) = (name, args.first_mut())
        && let Some(domain) = arg.ty().said.domain
    {
        // The kernel reports its argument's type, so relabel the argument as the domain.
        let value = std::mem::replace(arg, Expr::GroupingId(Vec::new()));
        *arg = Expr::Relabel(Box::new(value), Type::plain(domain));
    }
    let domain = call_result_domain(found.args, found.result, &actual);
    let ty = common_collation(&args).note(Type::plain(resolved.result).of_domain(domain));
    let populates_row = matches!(name, "json_populate_record" | "jsonb_populate_record");
    if populates_row {
        binder.check_input_calls(domain.unwrap_or(ty.id))?;
    }
    let call = finish_call(binder, found, args, ty, pos)?;
    // A row populated from JSON must satisfy the domain of the first argument.
    Ok(match domain {
        Some(domain) if populates_row => add_domain_check(binder, call, domain),
        _ => call,
    })
}

/// Returns whether the only argument is an untyped literal. Other functions resolve such a literal to `text`.
fn is_untyped_constant(binder: &Binder<'_>, args: &[LocatedExpr]) -> bool {
    match args {
        [LocatedExpr { expr: Expr::Const(_, ty), .. }] => ty.id == TypeId::UNKNOWN,
        [LocatedExpr { expr: Expr::Param(index, ty), .. }] => {
            ty.id == TypeId::UNKNOWN && binder.params.is_lifted(*index)
        }
        _ => false,
    }
}

pub(super) fn finish_call(
    binder: &mut Binder<'_>,
    found: &'static Function,
    args: Vec<Expr>,
    ty: Type,
    pos: Pos,
) -> Result<Expr, SqlError> {
    let args = with_query_rows(binder, found, args)?;
    match found.body {
        Body::Window => {
            let message = format!("window function {} requires an OVER clause", found.name);
            Err(error_at(SqlState::WRONG_OBJECT_TYPE, message, pos))
        }
        Body::Set(..) => {
            check_set_returning_allowed(binder, pos)?;
            binder.record_volatility(found.volatility);
            binder.flags.on_core |= found.name.starts_with("pg_event_trigger_");
            if matches!(found.name, "cairn_locate" | "cairn_shard_map") {
                (binder.flags.sessions, binder.flags.clusters) = (true, true);
            }
            let args = if found.name == "cairn_locate" { key_as_text(args) } else { args };
            let args = match replication::needs_slot_call(found) {
                true => {
                    let name = Expr::Const(Datum::text(found.name), Type::plain(TypeId::TEXT));
                    let (args, rows) = (
                        std::iter::once(name).chain(args).collect(),
                        Type::plain(TypeId::RECORD.array().unwrap_or(TypeId::ANY)),
                    );
                    vec![finish_call(binder, &replication::SLOT_CALL, args, rows, pos)?]
                }
                false => args,
            };
            Ok(Expr::SetCall { function: found, args, ty: row_type(found, ty.id).of_domain(ty.said.domain) })
        }
        _ => {
            // Advancing a sequence is a write.
            if matches!(found.name, "nextval" | "setval") {
                binder.flags.read_only = false;
                binder.flags.moves_sequence = Some(found.name);
            }
            binder.flags.on_core |= is_core_function(found.name);
            binder.flags.on_core |= cairn_sql_types::functions::uses_transaction_ids(found.name);
            binder.flags.large_objects |= cairn_sql_types::functions::is_of_large_objects(found.name);
            // These suspend their statement in the same way.
            binder.flags.large_objects |= replication::is_call(found.name);
            binder.flags.acts |= has_side_effect(found.name);
            binder.flags.sizes |= cairn_sql_catalog::functions::size::tells_sizes(found.name);
            binder.flags.relation_counts |= cairn_sql_catalog::functions::uses_relation_counts(found.name);
            binder.flags.sequences |= found.name == "pg_sequence_last_value";
            binder.flags.sessions |= found.name == "pg_blocking_pids";
            binder.flags.waits |=
                matches!(found.name, "pg_blocking_pids" | "pg_cancel_backend" | "pg_terminate_backend");
            let args = if found.name == "cairn_bucket" { key_as_text(args) } else { args };
            Ok(localized_call(binder, found, &args, ty)?.unwrap_or_else(|| call_or_constant(binder, found, args, ty)))
        }
    }
}

/// Passes a distribution key as text, because its types depend on the table, which may be a parameter.
fn key_as_text(args: Vec<Expr>) -> Vec<Expr> {
    let as_text = |(at, arg)| if at == 0 { arg } else { Expr::ViaText(Box::new(arg), Type::plain(TypeId::TEXT)) };
    args.into_iter().enumerate().map(as_text).collect()
}

/// Coerces arguments to the overload's parameter types. Trailing variadic arguments become one array.
pub(super) fn coerce_arguments(
    binder: &mut Binder<'_>,
    args: Vec<LocatedExpr>,
    resolved: &ResolvedCall,
) -> Result<Vec<Expr>, SqlError> {
    let mut bound = Vec::with_capacity(args.len());
    for (arg, ty) in args.into_iter().zip(&resolved.args) {
        bound.push(match *ty {
            TypeId::ANY | TypeId::UNKNOWN => resolve_unknown(binder, arg)?,
            // A row keeps its own type, which carries its field names.
            TypeId::RECORD if arg.ty().is_record() => arg.expr,
            ty => coerce_implicit(binder, arg, ty)?,
        });
    }
    if let Some(gather) = resolved.gather {
        let elements = bound.split_off(gather.from);
        let array = gather
            .element
            .array()
            .ok_or_else(|| SqlError::internal("could not find array type for variadic arguments"))?;
        bound.push(Expr::Array { elements, ty: Type::plain(array), nested: false });
    }
    merge_collations(binder, bound.iter().map(expr_collation))?;
    Ok(bound)
}

/// Binds a call of a `pg_catalog` function that SQL syntax implies, such as `timezone` for AT TIME ZONE.
pub(super) fn bind_system_call(
    binder: &mut Binder<'_>,
    name: &str,
    args: &[&ast::Expr],
    pos: Pos,
) -> Result<Expr, SqlError> {
    let args = args.iter().map(|arg| bind_expr(binder, arg)).collect::<Result<Vec<_>, _>>()?;
    let types: Vec<TypeId> = args.iter().map(LocatedExpr::ty).collect();
    match function(name, &types, false) {
        Ok(FunctionMatch::Call(ResolvedCall { callable: Callable::Function(found), args: wanted, result, gather })) => {
            let resolved = ResolvedCall { callable: Callable::Function(found), args: wanted, result, gather };
            let args = coerce_arguments(binder, args, &resolved)?;
            let ty = common_collation(&args).note(Type::plain(result));
            finish_call(binder, found, args, ty, pos)
        }
        Ok(_) => Err(SqlError::internal(format!("could not find function {name}"))),
        Err(error) => Err(qualify_function_in_error(error, name, &types).at(pos + 1)),
    }
}

/// Raises 0A000 if a set-returning function is not allowed at this point.
pub(crate) fn check_set_returning_allowed(binder: &Binder<'_>, pos: Pos) -> Result<(), SqlError> {
    let in_aggregate =
        binder.levels.last().is_some_and(|level| level.in_aggregate) || binder.clause == Clause::AggregateArgument;
    let in_window = binder.levels.last().is_some_and(|level| level.in_window)
        && matches!(binder.clause, Clause::Targets | Clause::OrderBy | Clause::DistinctOn);
    if in_aggregate || in_window {
        let kind = if in_aggregate { "aggregate" } else { "window" };
        let message = format!("{kind} function calls cannot contain set-returning function calls");
        return Err(error_at(SqlState::FEATURE_NOT_SUPPORTED, message, pos)
            .hint("You might be able to move the set-returning function into a LATERAL FROM item."));
    }
    if let Some(what) = binder.levels.last().and_then(|level| level.conditional) {
        let message = format!("set-returning functions are not allowed in {what}");
        return Err(error_at(SqlState::FEATURE_NOT_SUPPORTED, message, pos)
            .hint("You might be able to move the set-returning function into a LATERAL FROM item."));
    }
    match binder.clause {
        Clause::Targets | Clause::FromFunction | Clause::OrderBy | Clause::GroupBy | Clause::DistinctOn => Ok(()),
        clause => {
            let message = format!("set-returning functions are not allowed in {}", clause_name(clause));
            Err(error_at(SqlState::FEATURE_NOT_SUPPORTED, message, pos))
        }
    }
}

/// Adds `pg_catalog` to the function name in a 42883 error, as PostgreSQL does for calls that SQL syntax implies.
fn qualify_function_in_error(mut error: SqlError, name: &str, types: &[TypeId]) -> SqlError {
    if error.state() == SqlState::UNDEFINED_FUNCTION {
        error.fields_mut().message = format!("function pg_catalog.{} does not exist", call_signature(name, types));
    }
    error
}

/// Returns whether a value is a system column that has type `anyarray` in PostgreSQL, and `text` in Cairn.
fn is_anyarray_column(binder: &Binder<'_>, value: &Expr) -> bool {
    let Some((relation, number)) = crate::bind::query::target::source_of(binder, value) else { return false };
    let Some(cairn_sql_catalog::schema::Relation::System(system)) = binder.catalog.relation_by_oid(relation) else {
        return false;
    };
    matches!(
        system.columns.get((number - 1) as usize),
        Some(("attmissingval" | "histogram_bounds" | "most_common_vals", _))
    )
}
