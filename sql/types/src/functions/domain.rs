//! `value::domain`: the value, if the domain's rules allow it.

use crate::datum::Datum;
use crate::error::SqlError;
use crate::functions::types;
use crate::kernel::{Body, EvalContext, Function, Volatility};

/// Arguments are the value, of the domain's base type, and the domain's number. The binder writes it where a value is cast to a domain or
/// goes into a column of one.
pub static CHECKED: Function = Function {
    oid: 0,
    name: "domain_check",
    args: &[types::ANYELEMENT, types::OID],
    optional: 0,
    variadic: false,
    result: types::ANYELEMENT,
    // NULL may be forbidden, too.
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
