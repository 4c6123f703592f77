//! Type coercion: implicit, assignment and explicit. PostgreSQL's counterpart is `parse_coerce.c`.

use cairn_sql_catalog::catalog_context;
use cairn_sql_types::kernel::CastContext;
use cairn_sql_types::resolve::{Coercion, cannot_cast, coercion, common_type, length_needed};
use cairn_sql_types::{Datum, SqlError, SqlState, Type, TypeId};

use super::collation::{expr_collation, is_collatable, merge_collations};
use super::fold::{call_or_constant, length_or_constant};
use super::literal::{depends_on_session, input_value};
use super::result_domain::common_domain;
use super::system_columns::reject_numeric_xmin;
use super::user_types::{cast_to_composite, cast_to_domain};
use crate::bind::stored_text::rewrite_literal;
use crate::bind::{Binder, error_at, type_name};
use crate::tree::Expr;
use cairn_sql_parser::lexer::token::Pos;

/// A bound expression with the position of its first token, for error messages.
#[derive(Clone, Debug)]
pub(crate) struct LocatedExpr {
    pub(crate) expr: Expr,
    pub(crate) pos: Pos,
}

impl LocatedExpr {
    pub(crate) fn ty(&self) -> TypeId {
        self.expr.ty().id
    }
}

/// Coerces a value to a type, including its modifier. Returns `None` if no cast is allowed in `context`.
pub(crate) fn try_coerce(
    binder: &mut Binder<'_>,
    arg: LocatedExpr,
    to: Type,
    context: CastContext,
) -> Result<Option<Expr>, SqlError> {
    let from = arg.expr.ty();
    if to.id == TypeId::ANY || from == to {
        return Ok(Some(arg.expr));
    }
    if to.id.is_user_defined() {
        if to.id.is_domain() {
            return cast_to_domain(binder, arg, to, context);
        }
        if let Some(row) = super::user_types::cast_to_parent(binder, &arg.expr, to) {
            return Ok(Some(row));
        }
        if from.id == TypeId::RECORD && to.id.is_record() {
            return cast_to_composite(binder, &arg, to, context);
        }
    }
    if from.id == TypeId::UNKNOWN {
        return coerce_unknown(binder, arg, to, context).map(Some);
    }
    if to.id == TypeId::RECORD && from.id.is_user_defined() && from.id.is_record() && binder.folding {
        return super::field_names::with_field_names(binder, arg.expr).map(Some);
    }
    if !binder.catalog.objects.is_empty()
        && let Some(value) = super::user_operator::apply_user_cast(binder, &arg, to, context)?
    {
        return Ok(Some(value));
    }
    let Some(way) = coercion(from.id, to.id, context) else { return Ok(None) };
    let explicit = context == CastContext::Explicit;
    let plain = Type::plain(to.id);
    if let Coercion::Function(function) = way
        && function.args.len() == 2
    {
        // The cast function needs the length: `5::bit(3)` keeps the low bits.
        let modifier = Expr::Const(Datum::Int4(to.modifier), Type::plain(TypeId::INT4));
        return Ok(Some(call_or_constant(binder, function, vec![arg.expr, modifier], to)));
    }
    let same_id = matches!(way, Coercion::Same);
    let keeps = same_id && !length_needed(from, to);
    // A folded constant has no operand from which to derive its collation.
    let is_collated_constant = matches!(arg.expr, Expr::Const(..)) && is_collatable(to.id);
    let [plain, to] = [plain, to].map(|ty| if is_collated_constant { ty.collated(from.said.collation) } else { ty });
    let value = apply_coercion(binder, arg.expr, &way, plain)?;
    if keeps {
        return Ok(Some(value));
    }
    Ok(Some(if length_needed(from, to) { length_or_constant(binder, value, to, explicit) } else { value }))
}

/// Coerces a value implicitly, or raises 42846.
pub(crate) fn coerce_implicit(binder: &mut Binder<'_>, arg: LocatedExpr, to: TypeId) -> Result<Expr, SqlError> {
    let (from, pos) = (arg.ty(), arg.pos);
    try_coerce(binder, arg, Type::plain(to), CastContext::Implicit)?.ok_or_else(|| cannot_cast(from, to).at(pos + 1))
}

/// Applies an explicit cast, or raises 42846 `cannot cast type a to b`.
pub(super) fn coerce_explicit(binder: &mut Binder<'_>, arg: LocatedExpr, to: Type, pos: Pos) -> Result<Expr, SqlError> {
    let from = arg.ty();
    reject_numeric_xmin(&arg.expr, to.id)?;
    let locate =
        |error: SqlError| if error.state() == SqlState::INSUFFICIENT_PRIVILEGE { error } else { error.at(pos + 1) };
    let cast = try_coerce(binder, arg, to, CastContext::Explicit).map_err(locate)?;
    let mut cast = cast.ok_or_else(|| cannot_cast(from, to.id).at(pos + 1))?;
    if !to.id.is_domain()
        && let Some(said) = cast.annotations_mut()
    {
        said.domain = None;
    }
    Ok(cast)
}

/// Builds the expression that carries out a coercion.
fn apply_coercion(binder: &mut Binder<'_>, value: Expr, way: &Coercion, to: Type) -> Result<Expr, SqlError> {
    Ok(match way {
        Coercion::Same => value,
        Coercion::Relabel => match value {
            // In a stored definition a `regclass` constant keeps its type, so that a dump shows the relation's
            // name.
            Expr::Const(datum, ty) if binder.folding || ty.id != TypeId::REGCLASS => Expr::Const(datum, to),
            value => Expr::Relabel(Box::new(value), to),
        },
        Coercion::Function(function) => call_or_constant(binder, function, vec![value], to),
        Coercion::ViaText => match value {
            Expr::Const(Datum::Null, _) => Expr::Const(Datum::Null, to),
            value => {
                binder.check_input_calls(to.id)?;
                Expr::ViaText(Box::new(value), to)
            }
        },
        Coercion::Array(element_way) => {
            let element = |ty: Type| ty.id.element().map_or(ty, |id| Type::new(id, ty.modifier));
            let inner = Expr::Element(element(value.ty()));
            let cast = apply_coercion(binder, inner, element_way, element(to))?;
            Expr::ArrayCast { arg: Box::new(value), element: Box::new(cast), ty: to }
        }
    })
}

/// Resolves an untyped literal or parameter to the target type.
fn coerce_unknown(binder: &mut Binder<'_>, arg: LocatedExpr, to: Type, context: CastContext) -> Result<Expr, SqlError> {
    let explicit = context == CastContext::Explicit;
    let plain = Type::plain(to.id);
    if matches!(arg.expr, Expr::Const(Datum::Null, _)) {
        return Ok(Expr::Const(Datum::Null, to));
    }
    let (is_literal, pos) = (matches!(arg.expr, Expr::Const(..)), arg.pos);
    binder.check_input_calls(to.id).map_err(|error| if is_literal { error.at(pos + 1) } else { error })?;
    let value = match arg.expr {
        Expr::Const(Datum::Text(text), _) => read_literal(binder, &text, to, arg.pos)?,
        Expr::Param(index, _) => {
            if to.id == TypeId::UNKNOWN {
                return Ok(arg.expr);
            }
            binder.params.resolve(index, to.id, arg.pos)?;
            Expr::Param(index, plain)
        }
        other => Expr::ViaText(Box::new(other), plain),
    };
    Ok(if to.modifier >= 0 { length_or_constant(binder, value, to, explicit) } else { value })
}

/// Reads a literal with the type's input function. Errors point at the literal.
fn read_literal(binder: &mut Binder<'_>, text: &std::sync::Arc<str>, to: Type, pos: Pos) -> Result<Expr, SqlError> {
    let plain = Type::plain(to.id);
    if matches!(to.id, TypeId::TEXT | TypeId::VARCHAR | TypeId::UNKNOWN) {
        return Ok(Expr::Const(Datum::Text(text.clone()), plain));
    }
    binder.flags.session |= depends_on_session(to.id, text);
    // The names in stored text were resolved when it was defined.
    if Binder::is_name_type(to.id) && !binder.is_stored_text() {
        binder.check_named_schema(text).map_err(|error| error.at(pos + 1))?;
    }
    let value = match input_value(binder.context, text, to) {
        // The input function checks the current user, who need not be the role whose privileges apply to this text.
        Err(error)
            if error.state() == SqlState::INSUFFICIENT_PRIVILEGE
                && (Binder::is_name_type(to.id) || binder.is_stored_text()) =>
        {
            catalog_context::with(binder.catalog, |context| input_value(context, text, to))
        }
        value => value,
    };
    let value = value.map_err(|error| error.at(pos + 1))?;
    rewrite_literal(binder, text, pos, &value, to);
    Ok(Expr::Const(value, plain))
}

/// Resolves an untyped literal or parameter to `text`. Other expressions are unchanged.
pub(crate) fn resolve_unknown(binder: &mut Binder<'_>, arg: LocatedExpr) -> Result<Expr, SqlError> {
    match arg.ty() {
        TypeId::UNKNOWN => coerce_implicit(binder, arg, TypeId::TEXT),
        _ => Ok(arg.expr),
    }
}

/// Coerces to `boolean`, or raises 42804 `argument of WHERE must be type boolean, not type integer`.
pub(super) fn coerce_to_boolean(binder: &mut Binder<'_>, arg: LocatedExpr, what: &str) -> Result<Expr, SqlError> {
    let (from, pos) = (arg.ty(), arg.pos);
    try_coerce(binder, arg, Type::plain(TypeId::BOOL), CastContext::Assignment)?.ok_or_else(|| {
        let message = format!("argument of {what} must be type boolean, not type {}", type_name(from));
        error_at(SqlState::DATATYPE_MISMATCH, message, pos)
    })
}

/// Coerces to `bigint`, or raises 42804 `argument of LIMIT must be type bigint, not type text`.
pub(crate) fn coerce_to_bigint(binder: &mut Binder<'_>, arg: LocatedExpr, what: &str) -> Result<Expr, SqlError> {
    let (from, pos) = (arg.ty(), arg.pos);
    try_coerce(binder, arg, Type::plain(TypeId::INT8), CastContext::Assignment)?.ok_or_else(|| {
        let message = format!("argument of {what} must be type bigint, not type {}", type_name(from));
        error_at(SqlState::DATATYPE_MISMATCH, message, pos)
    })
}

/// Coerces all expressions to their common type. The result keeps a type modifier only if they all share it.
pub(crate) fn coerce_to_common_type(
    binder: &mut Binder<'_>,
    context: &str,
    args: Vec<LocatedExpr>,
) -> Result<(Vec<Expr>, Type), SqlError> {
    let types: Vec<TypeId> = args.iter().map(LocatedExpr::ty).collect();
    let id = common_type(context, &types).map_err(|(index, error)| error.at(args[index].pos + 1))?;
    let domain = common_domain(args.iter().map(|arg| arg.expr.ty()));
    let ty = Type::new(id, common_modifier(args.iter().map(|arg| &arg.expr), id)).of_domain(domain);
    let mut coerced = Vec::with_capacity(args.len());
    for arg in args {
        coerced.push(coerce_in_context(binder, context, arg, ty.id)?);
    }
    let order = merge_collations(binder, coerced.iter().map(expr_collation))?;
    Ok((coerced, order.note(ty)))
}

/// Coerces one input of a construct such as CASE or UNION to the common type. `context` names the construct in
/// errors.
pub(crate) fn coerce_in_context(
    binder: &mut Binder<'_>,
    context: &str,
    arg: LocatedExpr,
    id: TypeId,
) -> Result<Expr, SqlError> {
    let (from, pos) = (arg.ty(), arg.pos);
    if from == id {
        return Ok(arg.expr);
    }
    try_coerce(binder, arg, Type::plain(id), CastContext::Implicit)?.ok_or_else(|| {
        let message = format!("{context} could not convert type {} to {}", type_name(from), type_name(id));
        error_at(SqlState::CANNOT_COERCE, message, pos)
    })
}

/// Coerces a value for storage in a column, or raises 42804 `column "a" is of type integer but expression is of
/// type text`.
pub(crate) fn coerce_for_assignment(
    binder: &mut Binder<'_>,
    arg: LocatedExpr,
    to: Type,
    column: &str,
) -> Result<Expr, SqlError> {
    let (from, pos) = (arg.ty(), arg.pos);
    try_coerce(binder, arg, to, CastContext::Assignment)?.ok_or_else(|| {
        let message = format!(
            "column \"{column}\" is of type {} but expression is of type {}",
            type_name(to.id),
            type_name(from)
        );
        error_at(SqlState::DATATYPE_MISMATCH, message, pos).hint("You will need to rewrite or cast the expression.")
    })
}

/// Returns the type modifier if all expressions have type `id` and the same modifier, and -1 otherwise.
pub(crate) fn common_modifier<'a>(mut exprs: impl Iterator<Item = &'a Expr>, id: TypeId) -> i32 {
    let Some(first) = exprs.next().map(Expr::ty) else { return -1 };
    let alike = first.id == id && exprs.all(|expr| expr.ty() == first);
    if alike { first.modifier } else { -1 }
}
