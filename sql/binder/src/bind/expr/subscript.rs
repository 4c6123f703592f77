//! Subscripts of arrays, `jsonb`, `hstore`, geometric types and `name`.

use cairn_sql_types::kernel::CastContext;
use cairn_sql_types::{Datum, SqlError, SqlState, Type, TypeId, functions, operators};

use super::coerce::{coerce_explicit, try_coerce};
use super::fold::call_or_constant;
use super::result_domain::subscript_domain;
use super::{bind_expr, bind_value};
use crate::bind::{Binder, error_at, type_name};
use crate::tree::{Expr, Subscript};
use cairn_sql_parser::ast;
use cairn_sql_parser::lexer::token::Pos;

/// The maximum number of array dimensions.
const DIMENSIONS_MAX: usize = 6;

pub(super) fn bind_subscript(
    binder: &mut Binder<'_>,
    arg: &ast::Expr,
    subscripts: &[ast::Subscript],
) -> Result<Expr, SqlError> {
    let array = bind_value(binder, arg)?;
    if let Some(character) = bind_name_subscript(binder, &array, subscripts)? {
        return Ok(character);
    }
    let ty = array.ty();
    if ty.id == TypeId::JSONB {
        return bind_jsonb_subscript(binder, array, subscripts, arg.pos);
    }
    if ty.id == TypeId::HSTORE {
        return bind_hstore_subscript(binder, array, subscripts, arg.pos);
    }
    if matches!(ty.id, TypeId::POINT | TypeId::LINE | TypeId::LSEG | TypeId::BOX) {
        return bind_geometric_subscript(binder, array, subscripts, arg.pos);
    }
    let Some(element) = ty.id.element() else {
        let shown = type_name(ty.id);
        let message = format!("cannot subscript type {shown} because it does not support subscripting");
        return Err(error_at(SqlState::DATATYPE_MISMATCH, message, arg.pos));
    };
    let bound = bind_array_subscripts(binder, subscripts.iter())?;
    let slices = bound.iter().any(|subscript| matches!(subscript, Subscript::Slice(..)));
    // A slice of an `int2vector` or `oidvector` is a plain array.
    let whole = if ty.id.is_vector() { element.array().unwrap_or(ty.id) } else { ty.id };
    let result = if slices { whole } else { element };
    let result = Type::new(result, ty.modifier).of_domain(subscript_domain(ty, slices));
    Ok(Expr::Subscript { array: Box::new(array), subscripts: bound, ty: result })
}

pub(crate) fn bind_array_subscripts<'s>(
    binder: &mut Binder<'_>,
    subscripts: impl Iterator<Item = &'s ast::Subscript>,
) -> Result<Vec<Subscript>, SqlError> {
    let mut bound = Vec::new();
    for subscript in subscripts {
        if bound.len() == DIMENSIONS_MAX {
            let more = DIMENSIONS_MAX + 1;
            let message = format!("number of array dimensions ({more}) exceeds the maximum allowed ({DIMENSIONS_MAX})");
            return Err(SqlError::new(SqlState::PROGRAM_LIMIT_EXCEEDED, message));
        }
        bound.push(match subscript {
            ast::Subscript::Index(index) => Subscript::Index(bind_subscript_index(binder, index)?),
            ast::Subscript::Slice(low, high) => {
                let low = low.as_ref().map(|low| bind_subscript_index(binder, low)).transpose()?;
                Subscript::Slice(low, high.as_ref().map(|high| bind_subscript_index(binder, high)).transpose()?)
            }
        });
    }
    Ok(bound)
}

/// Binds a subscript of a geometric value, such as `point[0]` or `box[1]`. Subscripts start at 0.
fn bind_geometric_subscript(
    binder: &mut Binder<'_>,
    shape: Expr,
    subscripts: &[ast::Subscript],
    pos: Pos,
) -> Result<Expr, SqlError> {
    let [ast::Subscript::Index(index)] = subscripts else {
        return Err(match subscripts.iter().any(|subscript| matches!(subscript, ast::Subscript::Slice(..))) {
            true => SqlError::new(SqlState::FEATURE_NOT_SUPPORTED, "slices of fixed-length arrays not implemented"),
            false => SqlError::new(SqlState::ARRAY_SUBSCRIPT_ERROR, "wrong number of array subscripts"),
        });
    };
    let index = bind_subscript_index(binder, index)?;
    let mut parts = cairn_sql_types::functions::by_name("cairn_part").iter();
    let function = parts.find(|function| function.args[0] == shape.ty().id);
    let function = function.ok_or_else(|| error_at(SqlState::INTERNAL_ERROR, "a shape without parts", pos))?;
    Ok(call_or_constant(binder, function, vec![shape, index], Type::plain(function.result)))
}

/// Binds `value['key'][0]` on a `jsonb` value.
fn bind_jsonb_subscript(
    binder: &mut Binder<'_>,
    value: Expr,
    subscripts: &[ast::Subscript],
    pos: Pos,
) -> Result<Expr, SqlError> {
    const JSONB_EXTRACT_PATH: u32 = 3217;
    let (path, _) = bind_jsonb_path(binder, subscripts.iter(), pos)?;
    let function = cairn_sql_types::functions::by_oid(JSONB_EXTRACT_PATH);
    let function = function.ok_or_else(|| SqlError::internal("could not find function jsonb_extract_path"))?;
    Ok(call_or_constant(binder, function, vec![value, path], Type::plain(TypeId::JSONB)))
}

/// Binds `jsonb` subscripts as a `text[]` path. Also returns whether the first subscript is an integer.
pub(crate) fn bind_jsonb_path<'s>(
    binder: &mut Binder<'_>,
    subscripts: impl Iterator<Item = &'s ast::Subscript>,
    pos: Pos,
) -> Result<(Expr, bool), SqlError> {
    let (mut path, mut number_first) = (Vec::new(), false);
    for subscript in subscripts {
        let step = match subscript {
            ast::Subscript::Index(step) => step,
            ast::Subscript::Slice(low, high) => {
                let pos = high.as_ref().or(low.as_ref()).map_or(pos, |bound| bound.pos);
                return Err(error_at(SqlState::DATATYPE_MISMATCH, "jsonb subscript does not support slices", pos));
            }
        };
        let arg = bind_expr(binder, step)?;
        let fits = |to| {
            let context = cairn_sql_types::kernel::CastContext::Implicit;
            cairn_sql_types::resolve::can_coerce(&[arg.ty()], &[to], context)
        };
        let number = arg.ty() != TypeId::UNKNOWN && fits(TypeId::INT4);
        if arg.ty() != TypeId::UNKNOWN && !number && !fits(TypeId::TEXT) {
            let message = format!("subscript type {} is not supported", type_name(arg.ty()));
            return Err(error_at(SqlState::DATATYPE_MISMATCH, message, step.pos)
                .hint("jsonb subscript must be coercible to either integer or text."));
        }
        number_first |= path.is_empty() && number;
        path.push(coerce_explicit(binder, arg, Type::plain(TypeId::TEXT), step.pos)?);
    }
    let texts =
        TypeId::TEXT.array().ok_or_else(|| SqlError::internal("could not find array type for data type text"))?;
    Ok((Expr::Array { elements: path, ty: Type::plain(texts), nested: false }, number_first))
}

fn bind_subscript_index(binder: &mut Binder<'_>, index: &ast::Expr) -> Result<Expr, SqlError> {
    let arg = bind_expr(binder, index)?;
    let context = cairn_sql_types::kernel::CastContext::Assignment;
    try_coerce(binder, arg, Type::plain(TypeId::INT4), context)?
        .ok_or_else(|| error_at(SqlState::DATATYPE_MISMATCH, "array subscript must have type integer", index.pos))
}

/// Binds `value['key']` on an `hstore` value.
fn bind_hstore_subscript(
    binder: &mut Binder<'_>,
    value: Expr,
    subscripts: &[ast::Subscript],
    pos: Pos,
) -> Result<Expr, SqlError> {
    let [ast::Subscript::Index(key)] = subscripts else {
        return Err(error_at(SqlState::FEATURE_NOT_SUPPORTED, "hstore allows only one subscript", pos));
    };
    let arg = bind_expr(binder, key)?;
    let key = try_coerce(binder, arg, Type::plain(TypeId::TEXT), CastContext::Assignment)?
        .ok_or_else(|| error_at(SqlState::DATATYPE_MISMATCH, "hstore subscript must have type text", key.pos))?;
    let fetch = operators::exact("->", Some(TypeId::HSTORE), TypeId::TEXT);
    let fetch = fetch.ok_or_else(|| SqlError::internal("could not find operator -> for hstore"))?;
    Ok(call_or_constant(binder, fetch.function, vec![value, key], Type::plain(TypeId::TEXT)))
}

/// Binds a subscript of a `name`, which PostgreSQL treats as an array of bytes starting at 0. pg_dump uses
/// `typname[0]` to recognize array types. Returns `None` for other types and for slices.
fn bind_name_subscript(
    binder: &mut Binder<'_>,
    value: &Expr,
    subscripts: &[ast::Subscript],
) -> Result<Option<Expr>, SqlError> {
    let [ast::Subscript::Index(index)] = subscripts else { return Ok(None) };
    if value.ty().id != TypeId::NAME {
        return Ok(None);
    }
    let index = bind_subscript_index(binder, index)?;
    let number = |number| Expr::Const(Datum::Int4(number), Type::plain(TypeId::INT4));
    let call = |oid, args, ty| {
        let function = functions::by_oid(oid)
            .ok_or_else(|| SqlError::internal("could not find a function for subscripting type name"))?;
        Ok::<_, SqlError>(Expr::Call { function, args, ty: Type::plain(ty) })
    };
    // `substr(value, int4pl(index, 1), 1)`, because `substr` counts from 1.
    let place = call(177, vec![index, number(1)], TypeId::INT4)?;
    call(877, vec![value.clone(), place, number(1)], TypeId::CHAR).map(Some)
}
