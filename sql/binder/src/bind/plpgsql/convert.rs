//! PL/pgSQL's conversions. A value takes its assignment cast if it has one, and is converted through text otherwise.
//! A row is converted field by field, by position.

use std::sync::Arc;

use cairn_sql_types::functions::record;
use cairn_sql_types::kernel::{Body, CastContext, Function, Volatility};
use cairn_sql_types::{Datum, SqlError, SqlState, Type, TypeId};

use super::null;
use crate::bind::Binder;
use crate::bind::expr::coerce::{LocatedExpr, resolve_unknown, try_coerce};
use crate::bind::expr::user_types::add_domain_check;
use crate::bind::routine::result::row_fields;
use crate::plpgsql::Shape;
use crate::tree::Expr;

/// True for any row that is not itself NULL. IS NOT NULL would test the fields.
static ROW_EXISTS: Function = Function {
    oid: 0,
    name: "row_exists",
    args: &[TypeId::RECORD],
    optional: 0,
    variadic: false,
    result: TypeId::BOOL,
    strict: true,
    volatility: Volatility::Immutable,
    body: Body::Scalar(|_, _| Ok(Datum::Bool(true))),
};

/// An expression and its shape.
pub(super) struct Value {
    pub(super) expr: Expr,
    pub(super) shape: Arc<Shape>,
}

/// Returns the shape of a type that is not a domain.
pub(super) fn shape_of_type(binder: &Binder<'_>, ty: Type) -> Arc<Shape> {
    let row = ty.id.element().map_or(ty, Type::plain);
    let fields = row_fields(binder, row).ok().flatten().unwrap_or_default();
    // The modifier of a `record` may have a meaning only for this binder.
    let ty = if ty.id == TypeId::RECORD { Type::plain(ty.id) } else { ty };
    Shape::new(ty, fields.into_iter().map(|field| (field.name, field.ty.of_domain(field.domain))).collect())
}

/// Returns the shape of an expression's values.
pub(super) fn shape_of(binder: &Binder<'_>, expr: &Expr) -> Arc<Shape> {
    let known = |ty: Type| if ty.id == TypeId::UNKNOWN { TypeId::TEXT.into() } else { ty };
    match expr {
        Expr::Row(fields, ty) if ty.id == TypeId::RECORD => {
            Shape::of_types(fields.iter().map(|field| known(field.ty())))
        }
        expr => shape_of_type(binder, expr.ty()),
    }
}

/// Returns the expression that reads a field of a row by position.
pub(super) fn field_of(row: Expr, at: usize, ty: Type) -> Expr {
    let position = Expr::Const(Datum::Int4(at as i32), TypeId::INT4.into());
    Expr::Call { function: &record::FIELD, args: vec![row, position], ty }
}

/// Returns a value's text form with type `unknown`, which any type's input function accepts.
pub(super) fn untyped(value: Expr) -> Expr {
    Expr::Relabel(Box::new(Expr::ViaText(Box::new(value), TypeId::TEXT.into())), TypeId::UNKNOWN.into())
}

/// Converts a value for a variable with a declared type.
pub(super) fn convert(binder: &mut Binder<'_>, value: Value, to: &Shape) -> Result<Expr, SqlError> {
    let from = value.expr.ty().id;
    let is_other_row = from.is_record() && to.ty.id.is_record() && (from != to.ty.id || from == TypeId::RECORD);
    if is_other_row && !value.shape.is_unknown_record() && !to.is_unknown_record() {
        let row = convert_row(binder, value, to)?;
        to.ty.said.domain.map(|domain| binder.check_domain_calls(domain)).transpose()?;
        return Ok(match to.ty.said.domain {
            Some(domain) => add_domain_check(binder, row, domain),
            None => row,
        });
    }
    let target = to.ty.said.domain.map_or(to.ty, Type::plain);
    let cast = |binder: &mut Binder<'_>, expr| {
        try_coerce(binder, LocatedExpr { expr, pos: 0 }, target, CastContext::Assignment)
    };
    let direct = cast(binder, value.expr.clone())?;
    // A literal such as 'now' is read at each execution.
    match direct.filter(|_| !std::mem::take(&mut binder.flags.session)) {
        Some(converted) => Ok(converted),
        None => cast(binder, untyped(value.expr))?.ok_or_else(|| cairn_sql_types::resolve::cannot_cast(from, to.ty.id)),
    }
}

/// Converts a row. Missing fields become NULL, and further ones are ignored.
fn convert_row(binder: &mut Binder<'_>, row: Value, to: &Shape) -> Result<Expr, SqlError> {
    let operand = Expr::Operand(row.shape.ty);
    let mut build = |given: Vec<Expr>| {
        let (mut given, mut fields) = (given.into_iter(), Vec::with_capacity(to.fields.len()));
        for (_, ty) in &to.fields {
            let expr = given.next().unwrap_or_else(null);
            let (value, to) = (Value { shape: shape_of(binder, &expr), expr }, shape_of_type(binder, *ty));
            fields.push(convert(binder, value, &to)?);
        }
        Ok::<_, SqlError>(Expr::Row(fields, to.ty))
    };
    if let Expr::Row(fields, _) = row.expr {
        return build(fields);
    }
    let fields = row.shape.fields.iter().enumerate().map(|(at, (_, ty))| field_of(operand.clone(), at, *ty));
    let converted = build(fields.collect())?;
    let exists = Expr::Call { function: &ROW_EXISTS, args: vec![operand], ty: TypeId::BOOL.into() };
    let otherwise = Box::new(Expr::Const(Datum::Null, to.ty));
    let body = Box::new(Expr::Case { branches: vec![(exists, converted)], otherwise, ty: to.ty });
    Ok(Expr::Once { value: Box::new(row.expr), body, ty: to.ty })
}

/// Prepares a value for a variable that takes the value's shape. Untyped literals become `text`.
pub(super) fn to_dynamic(binder: &mut Binder<'_>, value: Value, to: &Arc<Shape>) -> Result<Value, SqlError> {
    let mut typed = |expr| resolve_unknown(binder, LocatedExpr { expr, pos: 0 });
    let Value { expr, shape } = value;
    match expr {
        Expr::Row(fields, ty) => {
            Ok(Value { expr: Expr::Row(fields.into_iter().map(typed).collect::<Result<_, _>>()?, ty), shape })
        }
        expr if expr.ty().id.is_record() => Ok(Value { expr, shape }),
        expr @ Expr::Const(Datum::Null, _) if to.ty.id == TypeId::RECORD => Ok(Value { expr, shape: to.clone() }),
        _ if to.ty.id == TypeId::RECORD => {
            Err(SqlError::new(SqlState::DATATYPE_MISMATCH, "cannot assign non-composite value to a record variable"))
        }
        expr if expr.ty().id == TypeId::UNKNOWN => {
            Ok(Value { expr: typed(expr)?, shape: Shape::new(TypeId::TEXT.into(), Vec::new()) })
        }
        expr => Ok(Value { expr, shape }),
    }
}

/// Fails with 42804 unless the operand of RETURN or RETURN NEXT is NULL or a row with the declared number of fields.
pub(super) fn check_returned_row(value: &Value, to: &Shape, is_set: bool) -> Result<(), SqlError> {
    let mismatch = |message: &str| SqlError::new(SqlState::DATATYPE_MISMATCH, message);
    if !value.shape.ty.id.is_record() && !matches!(value.expr, Expr::Const(Datum::Null, _)) {
        return Err(mismatch("cannot return non-composite value from function returning composite type"));
    }
    let (given, wanted) = (value.shape.fields.len(), to.fields.len());
    if given == wanted || given == 0 || to.is_unknown_record() {
        return Ok(());
    }
    let message = match is_set {
        true => "wrong record type supplied in RETURN NEXT",
        false => "returned record type does not match expected record type",
    };
    let detail = format!("Number of returned columns ({given}) does not match expected column count ({wanted}).");
    Err(mismatch(message).detail(detail))
}
