//! Constant folding. Calls of immutable functions on constants are evaluated during binding. A call that fails is left
//! in place, so that the error is raised only if execution reaches it.

use cairn_sql_types::kernel::{Body, Function, Volatility};
use cairn_sql_types::{Datum, Type, TypeId, casts, guard};

use crate::bind::Binder;
use crate::tree::Expr;

/// Builds a function call, folded to a constant if possible.
pub(super) fn call_or_constant(
    binder: &mut Binder<'_>,
    function: &'static Function,
    args: Vec<Expr>,
    ty: Type,
) -> Expr {
    binder.record_volatility(function.volatility);
    let folded = match function.volatility {
        Volatility::Immutable if binder.folding => fold_call(binder, function, &args),
        _ => None,
    };
    match folded {
        Some(value) => Expr::Const(value, ty),
        None => crate::run_as::call(function, args, ty, binder.definer()),
    }
}

fn fold_call(binder: &Binder<'_>, function: &'static Function, args: &[Expr]) -> Option<Datum> {
    let mut values = Vec::with_capacity(args.len());
    let mut types: Vec<TypeId> = Vec::with_capacity(args.len());
    for arg in args {
        let Expr::Const(value, ty) = arg else { return None };
        values.push(value.clone());
        types.push(ty.id);
    }
    if function.strict && values.iter().any(Datum::is_null) {
        return Some(Datum::Null);
    }
    match function.body {
        Body::Scalar(kernel) => guard::attempt(|| kernel(binder.context, &values)).ok(),
        Body::Typed(kernel) => guard::attempt(|| kernel(binder.context, &types, &values)).ok(),
        Body::Host | Body::Set(..) | Body::Window => None,
    }
}

/// Builds a length coercion, folded to a constant if possible.
pub(super) fn length_or_constant(binder: &Binder<'_>, arg: Expr, ty: Type, explicit: bool) -> Expr {
    if binder.folding
        && let Expr::Const(value, _) = &arg
        && let Ok(value) = guard::attempt(|| casts::coerce_length(value.clone(), ty, explicit))
    {
        return Expr::Const(value, ty);
    }
    Expr::Length { arg: Box::new(arg), ty, explicit }
}

/// Returns whether an expression is a NULL constant.
pub(super) fn is_null_constant(expr: &Expr) -> bool {
    matches!(expr, Expr::Const(Datum::Null, _))
}
