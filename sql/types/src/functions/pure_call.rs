//! Calls of pure user-defined routines, which the expression evaluator executes without the session.
//!
//! A call's first argument is a handle: a record that holds the routine's OID and has the bound body attached.

use std::any::Any;
use std::sync::Arc;

use crate::datum::{Datum, Record};
use crate::kernel::{Body, Function, Volatility};
use crate::ty::TypeId;

/// `(handle, arguments...)`: a call of a pure routine that is declared IMMUTABLE. It has the routine's result type.
pub static IMMUTABLE: Function = Function {
    oid: 0,
    name: "call_pure_routine",
    args: &[TypeId::RECORD, TypeId::ANY],
    optional: 0,
    variadic: true,
    result: TypeId::ANY,
    strict: false,
    volatility: Volatility::Immutable,
    body: Body::Host,
};

/// Like [`IMMUTABLE`], for any other pure routine.
pub static STABLE: Function = Function { volatility: Volatility::Stable, ..IMMUTABLE };

/// Returns whether the function is [`IMMUTABLE`] or [`STABLE`].
pub fn is_pure_call(function: &Function) -> bool {
    function.name == IMMUTABLE.name
}

/// Creates a handle.
pub fn handle(routine: u32, body: Arc<dyn Any + Send + Sync>) -> Datum {
    Datum::Record(Arc::new(Record::new([TypeId::OID], vec![Datum::Oid(routine)]).with_attachment(body)))
}

/// Returns the body that is attached to a handle.
#[inline]
pub fn body_of(handle: &Datum) -> Option<&(dyn Any + Send + Sync)> {
    if let Datum::Record(record) = handle { record.attachment() } else { None }
}
