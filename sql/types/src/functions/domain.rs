//! Domain constraint checks for `value::domain`.

use crate::datum::Datum;
use crate::error::SqlError;
use crate::functions::types;
use crate::kernel::{Body, EvalContext, Function, Volatility};

/// `(value of the base type, domain OID)`: returns the value if it satisfies the domain's constraints. The binder
/// inserts this call where a value is cast or assigned to a domain.
pub static CHECKED: Function = Function {
    oid: 0,
    name: "domain_check",
    args: &[types::ANYELEMENT, types::OID],
    optional: 0,
    variadic: false,
    result: types::ANYELEMENT,
    // Not strict, because a domain may forbid NULL.
    strict: false,
    volatility: Volatility::Stable,
    body: Body::Scalar(checked),
};

fn checked(context: &EvalContext<'_>, args: &[Datum]) -> Result<Datum, SqlError> {
    match args {
        [value, Datum::Oid(domain)] => context.host.check_domain(crate::TypeId(*domain), value.clone(), context),
        _ => Err(SqlError::internal("invalid arguments to domain_check")),
    }
}
