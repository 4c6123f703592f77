//! Operands that are written once but compared several times: those of a simple CASE, of NULLIF, and of ANY or ALL over
//! an array.
//!
//! Most are copied into each comparison, so that the planners see plain conditions. A volatile operand must be
//! evaluated only once, so it becomes the value of an [`Expr::Once`].

use cairn_sql_types::SqlError;

use super::Binder;
use super::coerce::Placed;
use super::collation::column_type;
use crate::tree::Expr;

impl Binder<'_> {
    /// Binds an operand, and then the expression that uses it.
    pub(super) fn with_operand(
        &mut self,
        operand: impl FnOnce(&mut Self) -> Result<Placed, SqlError>,
        body: impl FnOnce(&mut Self, Placed) -> Result<Expr, SqlError>,
    ) -> Result<Expr, SqlError> {
        let was_volatile = std::mem::take(&mut self.flags.volatile);
        let operand = operand(self);
        let is_volatile = self.flags.volatile;
        self.flags.volatile |= was_volatile;
        let Placed { expr: value, pos } = match operand? {
            operand if is_volatile => operand,
            operand => return body(self, operand),
        };
        let body = body(self, Placed { expr: Expr::Operand(column_type(&value)), pos })?;
        // Set-returning calls are later extracted from their expression, which would separate them from the operand.
        match [&value, &body].iter().any(|expr| expr.returns_set()) {
            true => body.with_copies_of(&value),
            false => Ok(Expr::Once { ty: body.ty(), value: Box::new(value), body: Box::new(body) }),
        }
    }
}
