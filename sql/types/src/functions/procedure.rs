//! The placeholder for calls to PL/pgSQL functions, which the host executes.

use crate::kernel::{Body, Function, Volatility};
use crate::ty::TypeId;

/// `(function OID, arguments...)`. The call has the return type of the called function.
pub static CALL: Function = Function {
    oid: 0,
    name: "call_procedure",
    args: &[TypeId::OID, TypeId::ANY],
    optional: 0,
    variadic: true,
    result: TypeId::ANY,
    strict: false,
    volatility: Volatility::Volatile,
    body: Body::Host,
};

/// Returns whether the name is that of [`CALL`].
pub fn is_call(function: &str) -> bool {
    function == CALL.name
}
