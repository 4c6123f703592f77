//! Calls a scalar function with evaluated arguments.

use crate::datum::Datum;
use crate::error::SqlError;
use crate::kernel::{Body, EvalContext, Function};
use crate::ty::TypeId;

/// Calls a scalar function's kernel, or the host. A strict function returns NULL if any argument is NULL. `types` gives
/// the argument types, which only [`Body::Typed`] kernels use.
///
/// Propagates the kernel's errors. Fails with XX000 for set-returning and window functions.
#[inline]
pub fn call(
    function: &'static Function,
    context: &EvalContext<'_>,
    types: &[TypeId],
    args: &[Datum],
) -> Result<Datum, SqlError> {
    if function.strict && args.iter().any(Datum::is_null) {
        return Ok(Datum::Null);
    }
    match function.body {
        Body::Scalar(kernel) => kernel(context, args),
        Body::Typed(kernel) => kernel(context, types, args),
        Body::Host => context.host.call(function, context, args),
        Body::Set(..) | Body::Window => {
            Err(SqlError::internal(format!("cannot call {function:?} as a scalar function")))
        }
    }
}
