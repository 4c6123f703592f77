//! The analytics executor's side of `cairn-sql-eval`: scalar expressions over one row of datums.
//!
//! [`crate::lower`] first rewrites columns, group keys, aggregates, window results and subqueries to columns of the
//! relation [`INPUT`]. Parameters must have been replaced by constants.

use cairn_sql_binder::tree::{Expr, RelId};
use cairn_sql_eval::{Code, Frame, Scope, Unsupported};
use cairn_sql_types::functions::array::build;
use cairn_sql_types::kernel::{Body, EvalContext, Function};
use cairn_sql_types::{Datum, SqlError, SqlState, TypeId};

/// The relation of an expression's inputs: column `n` is the `n`th argument.
pub(crate) const INPUT: RelId = RelId(u32::MAX);

type Evaluated = Result<Datum, SqlError>;

/// An expression compiled for one execution of a query. It caches the hash sets of its IN lists, whose members may
/// call stable functions, so it must not be reused for another execution.
///
/// A compilation error is raised by the first evaluation, so an expression that no row reaches cannot fail.
#[derive(Debug)]
pub(crate) struct RowExpr(Result<Code, Unsupported>);

impl RowExpr {
    pub(crate) fn new(expr: &Expr) -> Self {
        Self(cairn_sql_eval::compile(expr, &mut Inputs { hashes: true }))
    }

    /// Evaluates the expression for one row.
    #[inline]
    pub(crate) fn eval(&self, context: &EvalContext<'_>, row: &[Datum]) -> Evaluated {
        match &self.0 {
            Ok(code) => code.eval(&Frame { sources: &[row], ..Frame::new(context, &[], None) }),
            Err(reason) => Err(SqlError::unsupported(format_args!("{} in this context", reason.0))),
        }
    }
}

/// Compiles and evaluates an expression that is needed for only one row.
pub(crate) fn eval_once(expr: &Expr, context: &EvalContext<'_>, row: &[Datum]) -> Evaluated {
    match expr {
        Expr::Const(value, _) => Ok(value.clone()),
        _ => RowExpr(cairn_sql_eval::compile(expr, &mut Inputs { hashes: false })).eval(context, row),
    }
}

/// Compiles an expression without inputs.
pub(crate) fn compile_constant(expr: &Expr) -> Option<Code> {
    cairn_sql_eval::compile(expr, &mut Inputs { hashes: false }).ok()
}

/// Maps every column to the same position in the frame's only row.
struct Inputs {
    /// Whether long IN lists are hashed, which pays off only over several rows.
    hashes: bool,
}

impl Scope for Inputs {
    fn column(&self, _: RelId, column: usize, _: TypeId) -> Result<Code, Unsupported> {
        let column = u16::try_from(column).map_err(|_| Unsupported("an expression with more than 65536 inputs"))?;
        Ok(Code::Column { source: 0, column })
    }

    fn is_single_execution(&self) -> bool {
        self.hashes
    }
}

/// Takes the value and row count of a scalar subquery. Returns the value, or raises 21000 if there are several rows.
pub(crate) static SINGLE_ROW: Function = Function {
    oid: 0,
    name: "single_row",
    args: &[TypeId::ANYELEMENT, TypeId::INT8],
    optional: 0,
    variadic: false,
    result: TypeId::ANYELEMENT,
    strict: false,
    volatility: cairn_sql_types::kernel::Volatility::Immutable,
    body: Body::Scalar(single_row),
};

fn single_row(_: &EvalContext<'_>, args: &[Datum]) -> Evaluated {
    match args {
        [_, Datum::Int8(2..)] => Err(SqlError::new(
            SqlState::CARDINALITY_VIOLATION,
            "more than one row returned by a subquery used as an expression",
        )),
        [value, _] => Ok(value.clone()),
        _ => Err(SqlError::internal("single_row takes two arguments")),
    }
}

/// Builds the result of `ARRAY(subquery)`.
pub(crate) fn collect(values: Vec<Datum>, ty: TypeId) -> Evaluated {
    let element = ty.element().ok_or_else(|| SqlError::internal("result of ARRAY is not an array type"))?;
    build(values, element, false)
}
