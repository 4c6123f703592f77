//! Calls such as `concat(VARIADIC array)`, which pass an array to a function declared `VARIADIC "any"`.

use crate::datum::Datum;
use crate::error::{SqlError, SqlState};
use crate::functions::declare::{functions, typed};
use crate::kernel::{Body, EvalContext, Function};
use crate::ty::TypeId;

/// Adding this to a function's OID gives the OID of its variant in this module.
const OID_OFFSET: u32 = 9_100_000;

/// Returns the variant of a function that takes its variadic arguments as one array.
pub fn variadic_form(function: &Function) -> Option<&'static Function> {
    super::by_oid(OID_OFFSET + function.oid)
}

/// Calls function `OID` with the array's elements as arguments. A NULL array gives NULL, except that `format` treats it
/// as empty.
fn with_elements<const OID: u32>(
    context: &EvalContext<'_>,
    types: &[TypeId],
    args: &[Datum],
) -> Result<Datum, SqlError> {
    let function = super::by_oid(OID).ok_or_else(|| SqlError::internal("cache lookup failed for variadic function"))?;
    let fixed = function.args.len() - 1;
    let mut types = types.to_vec();
    if types.get(fixed).and_then(|ty| ty.element()).is_none() {
        return Err(SqlError::new(SqlState::DATATYPE_MISMATCH, "VARIADIC argument must be an array"));
    }
    let mut values = args[..fixed].to_vec();
    types.truncate(fixed);
    match args.get(fixed) {
        Some(Datum::Array(array)) => {
            types.extend(array.elements.iter().map(|_| array.element));
            values.extend(array.elements.iter().cloned());
        }
        _ if function.name == "format" => {}
        _ => return Ok(Datum::Null),
    }
    match function.body {
        Body::Scalar(kernel) => kernel(context, &values),
        Body::Typed(kernel) => kernel(context, &types, &values),
        _ => Err(SqlError::internal("variadic function has no scalar kernel")),
    }
}

functions! {
    9100438 num_nulls_of(ANY) -> INT4 [lax] = typed(with_elements::<438>);
    9100440 num_nonnulls_of(ANY) -> INT4 [lax] = typed(with_elements::<440>);
    9103058 concat_of(ANY) -> TEXT [stable, lax] = typed(with_elements::<3058>);
    9103059 concat_ws_of(TEXT, ANY) -> TEXT [stable, lax] = typed(with_elements::<3059>);
    9103198 json_build_array_of(ANY) -> JSON [stable, lax] = typed(with_elements::<3198>);
    9103200 json_build_object_of(ANY) -> JSON [stable, lax] = typed(with_elements::<3200>);
    9103271 jsonb_build_array_of(ANY) -> JSONB [stable, lax] = typed(with_elements::<3271>);
    9103273 jsonb_build_object_of(ANY) -> JSONB [stable, lax] = typed(with_elements::<3273>);
    9103539 format_of(TEXT, ANY) -> TEXT [stable, lax] = typed(with_elements::<3539>);
}
