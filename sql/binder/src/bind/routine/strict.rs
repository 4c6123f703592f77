//! Inlining of STRICT SQL functions, which return NULL if any argument is NULL.
//!
//! The null test evaluates an argument, and the body evaluates it again. An argument with a side effect therefore
//! becomes the value of an [`Expr::Once`]. If that is not possible, its test is omitted when it cannot be NULL or the
//! body is NULL whenever it is.

use cairn_sql_types::kernel::Volatility;
use cairn_sql_types::{Datum, SqlError, TypeId};

use super::effects::{Effect, Effects};
use crate::bind::Binder;
use crate::bind::expr::collation::column_type;
use crate::tree::Expr;

/// Inlines a call so that its one argument with a side effect is evaluated once, first. Returns `None` unless there
/// is exactly one such argument and the body can share its value.
pub(super) fn with_effect_once(
    binder: &mut Binder<'_>,
    args: &[Expr],
    body: impl FnOnce(&mut Binder<'_>, Vec<Expr>) -> Result<Expr, SqlError>,
) -> Result<Option<Expr>, SqlError> {
    if has_null(args) {
        return Ok(None);
    }
    let mut effects = Effects::new(binder.catalog);
    let mut acting = (0..args.len()).filter(|at| args[*at].any(|part| effects.of(part) != Effect::Nothing));
    let (Some(at), None) = (acting.next(), acting.next()) else { return Ok(None) };
    let mut args = args.to_vec();
    let operand = Expr::Operand(column_type(&args[at]));
    let value = std::mem::replace(&mut args[at], operand);
    let body = body(binder, args)?;
    // These are evaluated separately from the enclosing expression, or have their own operand.
    let is_apart = |part: &Expr| match part {
        Expr::Call { function, .. } => function.volatility == Volatility::Volatile,
        part => part.is_subquery() || matches!(part, Expr::Once { .. }),
    };
    let shares = !(body.any(is_apart) || body.returns_set() || value.returns_set());
    Ok(shares.then(|| Expr::Once { ty: body.ty(), value: Box::new(value), body: Box::new(body) }))
}

/// Wraps an inlined body so that it yields NULL if one of `args` is NULL.
pub(super) fn add_null_guard(binder: &Binder<'_>, args: Vec<Expr>, body: Expr) -> Result<Expr, SqlError> {
    let nothing = Expr::Const(Datum::Null, body.ty());
    if has_null(&args) {
        return Ok(nothing);
    }
    let mut effects = Effects::new(binder.catalog);
    let mut null_tests = Vec::new();
    for arg in args.into_iter().filter(|arg| !is_never_null(arg)) {
        let effect = arg.any(|part| effects.of(part) != Effect::Nothing);
        if effect && is_null_with(&body, &arg) {
            continue;
        }
        if arg.any(|part| effects.of(part) == Effect::Changes) {
            let error = SqlError::unsupported("an argument with side effects for this STRICT function");
            return Err(error.hint("Compute the argument in FROM, as in SELECT f(x) FROM (SELECT g() x) s."));
        }
        null_tests.push(Expr::IsNull { arg: Box::new(arg), negated: false });
    }
    let any = match null_tests.len() {
        0 => return Ok(body),
        1 => null_tests.remove(0),
        _ => Expr::Or(null_tests),
    };
    Ok(Expr::Case { ty: body.ty(), branches: vec![(any, nothing)], otherwise: Box::new(body) })
}

/// Returns whether an argument is a NULL constant. In that case PostgreSQL does not evaluate the other arguments
/// either.
fn has_null(args: &[Expr]) -> bool {
    args.iter().any(|arg| matches!(arg, Expr::Const(Datum::Null, _)))
}

/// Returns whether an expression consists only of non-null constants, `nextval` and integer arithmetic.
fn is_never_null(expr: &Expr) -> bool {
    let is_whole = |ty: TypeId| matches!(ty, TypeId::INT2 | TypeId::INT4 | TypeId::INT8);
    match expr {
        Expr::Const(value, _) => !value.is_null(),
        Expr::Relabel(arg, _) | Expr::ViaText(arg, _) | Expr::Length { arg, .. } => is_never_null(arg),
        Expr::Call { function, args, ty } => {
            let computes = (is_whole(ty.id) || ty.id == TypeId::NUMERIC)
                && function.volatility == Volatility::Immutable
                && args.iter().all(|arg| is_whole(arg.ty().id));
            (computes || function.name == "nextval") && args.iter().all(is_never_null)
        }
        _ => false,
    }
}

/// Returns whether `whole` always evaluates `part` and is NULL whenever `part` is.
fn is_null_with(whole: &Expr, part: &Expr) -> bool {
    whole.is_same(part)
        || match whole {
            Expr::Relabel(arg, _) | Expr::ViaText(arg, _) | Expr::Length { arg, .. } => is_null_with(arg, part),
            Expr::Call { function, args, .. } => function.strict && args.iter().any(|arg| is_null_with(arg, part)),
            _ => false,
        }
}
