//! Evaluation of expressions that read no rows, such as EXECUTE arguments and column defaults.

use cairn_sql_binder::tree::Expr;
use cairn_sql_types::casts::coerce_length;
use cairn_sql_types::kernel::{Body, CastContext, EvalContext};
use cairn_sql_types::resolve::{Coercion, coercion};
use cairn_sql_types::{Datum, SqlError, SqlState, Type, io};

use crate::eval::{Code, Frame, compile};

/// Evaluates an expression without columns and subqueries, and applies the assignment cast to `ty`.
pub fn eval_constant(expr: &Expr, ty: Type, params: &[Datum], context: &EvalContext<'_>) -> Result<Datum, SqlError> {
    let value = eval(expr, params, context)?;
    coerce_length(assigned(value, expr.ty(), ty, context)?, ty, false)
}

/// Evaluates an expression without columns and subqueries.
pub(crate) fn eval(expr: &Expr, params: &[Datum], context: &EvalContext<'_>) -> Result<Datum, SqlError> {
    if expr.any(Expr::is_subquery) {
        return Err(SqlError::unsupported("a subquery in this context"));
    }
    let code = compile(expr, None).map_err(|reason| SqlError::unsupported(reason.0))?;
    code.eval(&Frame::new(context, params, None))
}

fn assigned(value: Datum, from: Type, to: Type, context: &EvalContext<'_>) -> Result<Datum, SqlError> {
    if value.is_null() {
        return Ok(value);
    }
    let mismatch = || {
        let message = format!(
            "parameter of type {} cannot be coerced to the expected type {}",
            from.id.sql_name(),
            to.id.sql_name()
        );
        SqlError::new(SqlState::DATATYPE_MISMATCH, message).hint("You will need to rewrite or cast the expression.")
    };
    match coercion(from.id, to.id, CastContext::Assignment) {
        None => Err(mismatch()),
        Some(Coercion::Same | Coercion::Relabel) => Ok(value),
        Some(Coercion::Function(function)) => match function.body {
            Body::Scalar(kernel) => kernel(context, &[value]),
            Body::Typed(kernel) => kernel(context, &[from.id], &[value]),
            _ => Err(mismatch()),
        },
        Some(Coercion::ViaText | Coercion::Array(_)) => {
            io::input(context, to, &io::output_string(context, from.id, &value))
        }
    }
}

/// A compiled condition that depends only on parameters.
pub struct Condition(Code);

impl std::fmt::Debug for Condition {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("Condition")
    }
}

impl Condition {
    /// Compiles an expression without columns and subqueries.
    pub fn new(expr: &Expr) -> Result<Self, SqlError> {
        compile(expr, None).map(Self).map_err(|reason| SqlError::unsupported(reason.0))
    }

    /// Returns whether the condition is false, as opposed to true or NULL.
    pub fn is_false(&self, params: &[Datum], context: &EvalContext<'_>) -> Result<bool, SqlError> {
        Ok(matches!(self.0.eval(&Frame::new(context, params, None))?, Datum::Bool(false)))
    }
}
