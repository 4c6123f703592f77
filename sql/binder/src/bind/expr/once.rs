//! Operands that are written once but compared several times: those of a simple CASE, of NULLIF, and of ANY or ALL over
//! an array.
//!
//! Most are copied into each comparison, so that the planners see plain conditions. A volatile operand must be
//! evaluated only once, so it becomes the value of an [`Expr::Once`].

use cairn_sql_types::SqlError;

use super::coerce::LocatedExpr;
use super::collation::column_type;
use crate::bind::Binder;
use crate::tree::Expr;

/// Binds an operand, and then the expression that uses it.
pub(super) fn with_operand(
    binder: &mut Binder<'_>,
    operand: impl FnOnce(&mut Binder<'_>) -> Result<LocatedExpr, SqlError>,
    body: impl FnOnce(&mut Binder<'_>, LocatedExpr) -> Result<Expr, SqlError>,
) -> Result<Expr, SqlError> {
    let was_volatile = std::mem::take(&mut binder.flags.volatile);
    let operand = operand(binder);
    let is_volatile = binder.flags.volatile;
    binder.flags.volatile |= was_volatile;
    let LocatedExpr { expr: value, pos } = match operand? {
        operand if is_volatile => operand,
        operand => return body(binder, operand),
    };
    let body = body(binder, LocatedExpr { expr: Expr::Operand(column_type(&value)), pos })?;
    // Set-returning calls are later extracted from their expression, which would separate them from the operand.
    match [&value, &body].iter().any(|expr| expr.returns_set()) {
        true => body.with_copies_of(&value),
        false => Ok(Expr::Once { ty: body.ty(), value: Box::new(value), body: Box::new(body) }),
    }
}
