//! SQL/JSON constructors and IS JSON. The parser passes each clause as an argument with a name in upper case.

pub(crate) mod query;
pub(crate) mod xml_table;

use cairn_sql_parser::ast::{self, Call, ExprKind};
use cairn_sql_parser::grammar::parse_expression;
use cairn_sql_parser::lexer::token::Pos;
use cairn_sql_types::functions::json::standard;
use cairn_sql_types::kernel::CastContext;
use cairn_sql_types::resolve::cannot_cast;
use cairn_sql_types::{Datum, SqlError, SqlState, Type, TypeId};

use super::bind_value;
use super::call::{bind_builtin_call, bind_plain_call, reject_aggregate_syntax};
use super::coerce::{LocatedExpr, coerce_explicit, try_coerce};
use super::field_names::with_field_names;
use super::fold::call_or_constant;
use crate::bind::routine::find_routines;
use crate::bind::types::{base_type, resolve_type};
use crate::bind::{Binder, error_at, type_name};
use crate::tree::Expr;

/// Returns whether a call is an SQL/JSON expression. Without a clause, a user's function of that name comes first.
pub(crate) fn is_sql_json(binder: &Binder<'_>, call: &Call) -> bool {
    let [name] = &call.name.parts[..] else { return false };
    let mut names = call.args.iter().filter_map(|arg| arg.name.as_ref());
    let has_clause = names.clone().any(|name| name.text.starts_with(char::is_uppercase));
    match &*name.text {
        _ if call.star || call.distinct || call.variadic => false,
        "IS JSON" | "FORMAT JSON" => true,
        "json" => has_clause,
        "json_object" if !call.args.is_empty() => has_clause,
        "json_array" | "json_arrayagg" | "json_exists" | "json_object" | "json_objectagg" | "json_query"
        | "json_scalar" | "json_serialize" | "json_table" | "json_value" => {
            has_clause || names.next().is_none() && find_routines(binder, &call.name).is_empty()
        }
        _ => false,
    }
}

/// Returns the expressions of the clauses called `name`.
fn clauses<'c>(call: &'c Call, name: &'static str) -> impl Iterator<Item = &'c ast::Expr> {
    call.args.iter().filter(move |arg| arg.name.as_ref().is_some_and(|own| *own.text == *name)).map(|arg| &arg.value)
}

/// Returns the keywords of a clause.
fn words<'c>(call: &'c Call, name: &'static str) -> Option<&'c str> {
    match &clauses(call, name).next()?.kind {
        ExprKind::Text(text) => Some(text),
        _ => None,
    }
}

/// Returns the keys and values.
fn operands(call: &Call) -> Vec<&ast::Expr> {
    let is_operand = |arg: &&ast::Argument| arg.name.as_ref().is_none_or(|name| matches!(&*name.text, "KEY" | "QUERY"));
    call.args.iter().filter(is_operand).map(|arg| &arg.value).collect()
}

fn returning(binder: &mut Binder<'_>, call: &Call) -> Result<Option<Type>, SqlError> {
    match clauses(call, "RETURNING").next().map(|cast| &cast.kind) {
        Some(ExprKind::Cast(_, name)) => resolve_type(binder, name).map(Some),
        _ => Ok(None),
    }
}

fn text(value: &str) -> Expr {
    Expr::Const(Datum::text(value), TypeId::TEXT.into())
}

fn is_string(ty: TypeId) -> bool {
    matches!(ty, TypeId::TEXT | TypeId::VARCHAR | TypeId::BPCHAR | TypeId::NAME | TypeId::BYTEA)
}

fn syntax_error(call: &Call, pos: Pos) -> SqlError {
    error_at(SqlState::SYNTAX_ERROR, format!("invalid use of {}", call.name.last().to_uppercase()), pos)
}

/// Calls `convert_from` or `convert_to` with UTF8.
fn recode(binder: &mut Binder<'_>, name: &str, value: Expr, pos: Pos) -> Result<Expr, SqlError> {
    let encoding = Expr::Const(Datum::text("UTF8"), TypeId::UNKNOWN.into());
    let args = [value, encoding].map(|expr| LocatedExpr { expr, pos });
    bind_plain_call(binder, &Call::plain(name, [], pos), name, args.into(), pos)
}

/// Casts a JSON value or its text. A `bytea` holds the text in UTF-8.
fn cast(binder: &mut Binder<'_>, value: Expr, to: TypeId, pos: Pos) -> Result<Expr, SqlError> {
    let expr = if value.ty().id == TypeId::BYTEA { recode(binder, "convert_from", value, pos)? } else { value };
    coerce_explicit(binder, LocatedExpr { expr, pos }, to.into(), pos)
}

/// Binds a value that becomes part of a document.
fn bind_member(binder: &mut Binder<'_>, syntax: &ast::Expr) -> Result<Expr, SqlError> {
    let value = match bind_value(binder, syntax)? {
        row @ Expr::Row(..) => with_field_names(binder, row)?,
        value => value,
    };
    Ok(super::json_casts::with_json_casts(binder, &value, syntax.pos)?.unwrap_or(value))
}

/// Binds the query of JSON_ARRAY as an array. Values that are arrays themselves become JSON first, because an array of
/// arrays admits neither NULL nor different lengths.
fn bind_members_query(binder: &mut Binder<'_>, query: &ast::Query, pos: Pos) -> Result<Expr, SqlError> {
    let bind = |binder: &mut Binder<'_>, query: ast::Query| {
        bind_member(binder, &ast::Expr { kind: ExprKind::ArrayQuery(Box::new(query)), pos })
    };
    let members = bind(binder, query.clone())?;
    let Expr::ArraySubquery(rows, _) = &members else { return Ok(members) };
    if rows.query.columns[0].ty.id.element().is_none() || binder.is_validating() {
        return Ok(members);
    }
    let wrapper = parse_expression("ARRAY(SELECT pg_catalog.to_json(member) FROM (SELECT) members (member))")?;
    if let ExprKind::ArrayQuery(mut wrapper) = wrapper.kind
        && let ast::Body::Select(select) = &mut wrapper.body
    {
        select.from[0].kind = ast::TableRefKind::Query(Box::new(query.clone()));
        return bind(binder, *wrapper);
    }
    Err(SqlError::internal("unexpected form of the query of JSON_ARRAY"))
}

/// Binds a call that [`is_sql_json`] accepts.
pub(super) fn bind_sql_json(binder: &mut Binder<'_>, call: &Call, pos: Pos) -> Result<Expr, SqlError> {
    let name = call.name.last();
    if name.ends_with("agg") {
        return bind_json_aggregate(binder, call, pos);
    }
    reject_aggregate_syntax(call, name, pos)?;
    let unique = if words(call, "UNIQUE") == Some("WITH UNIQUE") { " WITH UNIQUE KEYS" } else { "" };
    match (name, &operands(call)[..]) {
        _ if call.over.is_some() => Err(syntax_error(call, pos)),
        ("json_exists" | "json_query" | "json_value", _) => query::bind_query_function(binder, call, pos),
        ("json_array" | "json_object", values) => {
            let (function, options) = match words(call, "ON NULL") {
                nulls if name == "json_object" => (&standard::OBJECT, nulls.unwrap_or("NULL ON NULL")),
                _ if clauses(call, "QUERY").next().is_some() => (&standard::ARRAY, "QUERY"),
                nulls => (&standard::ARRAY, nulls.unwrap_or("ABSENT ON NULL")),
            };
            let mut args = vec![text(&format!("{options}{unique}"))];
            for value in values {
                args.push(match &value.kind {
                    ExprKind::ArrayQuery(query) if options == "QUERY" => bind_members_query(binder, query, value.pos)?,
                    _ => bind_member(binder, value)?,
                });
            }
            let member_type = |arg: &Expr| if options == "QUERY" { arg.ty().id.element() } else { Some(arg.ty().id) };
            let has_jsonb = args.iter().any(|arg| member_type(arg) == Some(TypeId::JSONB));
            let value = call_or_constant(binder, function, args, TypeId::JSON.into());
            apply_returning(binder, call, value, if has_jsonb { TypeId::JSONB } else { TypeId::JSON }, pos)
        }
        ("json_scalar", [value]) => {
            let expr = bind_member(binder, value)?;
            bind_plain_call(binder, &Call::plain("to_json", [], pos), "to_json", vec![LocatedExpr { expr, pos }], pos)
        }
        ("IS JSON", [value]) => {
            let value = bind_value(binder, value)?;
            let ty = value.ty().id;
            if !is_string(ty) && !matches!(ty, TypeId::JSON | TypeId::JSONB) {
                let message = format!("cannot use type {} in IS JSON predicate", type_name(ty));
                return Err(SqlError::new(SqlState::DATATYPE_MISMATCH, message));
            }
            let options = text(&format!("{}{unique}", words(call, "KIND").unwrap_or("VALUE")));
            let args = vec![options, cast(binder, value, TypeId::TEXT, pos)?];
            Ok(call_or_constant(binder, &standard::PREDICATE, args, TypeId::BOOL.into()))
        }
        ("FORMAT JSON" | "json" | "json_serialize", [value]) => {
            let value = bind_value(binder, value)?;
            let keeps_type = name == "FORMAT JSON" && value.ty().id == TypeId::JSONB;
            let value = if keeps_type { value } else { cast(binder, value, TypeId::JSON, pos)? };
            match name {
                "json_serialize" => apply_returning(binder, call, value, TypeId::TEXT, pos),
                _ if unique.is_empty() => Ok(value),
                _ => Ok(call_or_constant(binder, &standard::UNIQUE, vec![text(unique), value], TypeId::JSON.into())),
            }
        }
        _ => Err(syntax_error(call, pos)),
    }
}

/// Binds `JSON_ARRAYAGG` or `JSON_OBJECTAGG` as `json_agg_strict` or one of its relatives.
fn bind_json_aggregate(binder: &mut Binder<'_>, call: &Call, pos: Pos) -> Result<Expr, SqlError> {
    let (is_array, values) = (call.name.last() == "json_arrayagg", operands(call));
    let base = if is_array { "json_agg" } else { "json_object_agg" };
    let unique = if words(call, "UNIQUE") == Some("WITH UNIQUE") { "_unique" } else { "" };
    let omits_nulls = words(call, "ON NULL").map_or(is_array, |words| words.starts_with("ABSENT"));
    let name = format!("{base}{unique}{}", if omits_nulls { "_strict" } else { "" });
    // The value's type decides the result's. The aggregate binds the value again, perhaps for an enclosing query.
    let outer_columns = Vec::from_iter(binder.levels.iter().map(|level| level.outer.len()));
    let ty = bind_value(binder, values.last().ok_or_else(|| syntax_error(call, pos))?)?.ty().id;
    binder.levels.iter_mut().zip(outer_columns).for_each(|(level, known)| level.outer.truncate(known));
    let Call { name, args, .. } = Call::plain(&name, values.into_iter().cloned(), pos);
    let value = bind_builtin_call(binder, &Call { name, args, ..call.clone() }, pos)?;
    apply_returning(binder, call, value, if ty == TypeId::JSONB { ty } else { TypeId::JSON }, pos)
}

/// Converts a constructor's `json` value to its RETURNING type.
fn apply_returning(
    binder: &mut Binder<'_>,
    call: &Call,
    json: Expr,
    default: TypeId,
    pos: Pos,
) -> Result<Expr, SqlError> {
    let to = returning(binder, call)?.unwrap_or(default.into());
    let expr = match base_type(binder, to)?.0.id {
        TypeId::BYTEA => {
            let text = cast(binder, json, TypeId::TEXT, pos)?;
            recode(binder, "convert_to", text, pos)?
        }
        _ => json,
    };
    let value = try_coerce(binder, LocatedExpr { expr, pos }, to, CastContext::Assignment)?;
    value.ok_or_else(|| cannot_cast(TypeId::JSON, to.id).at(pos + 1))
}
