//! Offloading of slow function calls, and memory checks for large values.
//!
//! A call on a large value can block its thread for too long. The [`Host`] of a latency-sensitive thread therefore
//! hands the call to a worker in [`Host::compute`] and returns the [`offloaded`] error. The statement stops, and reuses
//! the worker's result when it is restarted.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use crate::datum::Datum;
use crate::error::{SqlError, SqlState};
use crate::guard;
use crate::io;
use crate::kernel::{EvalContext, Host, ScalarFn, TypedFn};
use crate::ty::{Type, TypeId};

pub use crate::compat::large::*;

/// The size in bytes above which a value is large. The slowest kernels take about a millisecond at this size.
pub const LARGE_BYTES: usize = 64 << 10;

/// The number of elements above which an array is large.
const LARGE_ELEMENTS: usize = 4 << 10;

/// Allocations smaller than this are not probed in advance.
const PROBED_BYTES: usize = 16 << 20;

/// The time limit of a pure routine's call where it can be neither offloaded nor cancelled.
const INLINE_TIME_MAX: Duration = Duration::from_secs(2);

/// The internal SQLSTATE that signals an offloaded call. It is never sent to a client.
const OFFLOADED: SqlState = SqlState::of(b"CAIRN");

impl Datum {
    /// Returns whether operating on this value may be slow.
    #[inline]
    pub fn is_large(&self) -> bool {
        match self {
            Datum::Text(text) => text.len() > LARGE_BYTES,
            Datum::Bytea(bytes) | Datum::Packed(TypeId::TSVECTOR, bytes) => bytes.len() > LARGE_BYTES,
            Datum::Packed(_, bytes) => bytes.len() > 16 * LARGE_BYTES,
            Datum::Array(array) => array.elements.len() > LARGE_ELEMENTS,
            _ => false,
        }
    }

    /// Returns whether two values are identical, not merely equal. Callers must tolerate a false negative.
    pub fn is_same_as(&self, other: &Datum) -> bool {
        match (self, other) {
            (Datum::Text(a), Datum::Text(b)) => Arc::ptr_eq(a, b) || a == b,
            (Datum::Bytea(a), Datum::Bytea(b)) => Arc::ptr_eq(a, b) || a == b,
            (Datum::Packed(own, a), Datum::Packed(others, b)) => own == others && a == b,
            (Datum::Array(a), Datum::Array(b)) => {
                Arc::ptr_eq(a, b)
                    || (a.element == b.element
                        && a.dimensions == b.dimensions
                        && a.elements.len() == b.elements.len()
                        && a.elements.iter().zip(&b.elements).all(|(a, b)| a.is_same_as(b)))
            }
            (Datum::Float4(a), Datum::Float4(b)) => a.to_bits() == b.to_bits(),
            (Datum::Float8(a), Datum::Float8(b)) => a.to_bits() == b.to_bits(),
            (Datum::Null, Datum::Null) => true,
            (Datum::Bool(a), Datum::Bool(b)) => a == b,
            (Datum::Int2(a), Datum::Int2(b)) => a == b,
            (Datum::Int4(a), Datum::Int4(b)) | (Datum::Date(a), Datum::Date(b)) => a == b,
            (Datum::Int8(a), Datum::Int8(b))
            | (Datum::Timestamp(a), Datum::Timestamp(b))
            | (Datum::Timestamptz(a), Datum::Timestamptz(b)) => a == b,
            (Datum::Oid(a), Datum::Oid(b)) => a == b,
            (Datum::Uuid(a), Datum::Uuid(b)) => a == b,
            (Datum::Text(_) | Datum::Bytea(_) | Datum::Array(_), _) => false,
            // These values are short, and their `Debug` output is exact.
            _ => format!("{self:?}") == format!("{other:?}"),
        }
    }
}

/// The operation that a [`Call`] performs.
#[derive(Clone, Debug)]
pub enum Callee {
    /// A kernel.
    Scalar(ScalarFn),
    /// A kernel that sees the types of its arguments.
    Typed(TypedFn, Arc<[TypeId]>),
    /// An I/O conversion cast from the first type to the second.
    ViaText(Type, Type),
}

/// A call with its arguments, ready for another thread.
#[derive(Clone, Debug)]
pub struct Call {
    /// The operation.
    pub callee: Callee,
    /// The arguments.
    pub args: Vec<Datum>,
}

impl Call {
    /// Runs the call on the current thread, under the host's limits.
    pub fn run(&self, context: &EvalContext<'_>) -> Result<Datum, SqlError> {
        let call = || match &self.callee {
            Callee::Scalar(kernel) => kernel(context, &self.args),
            Callee::Typed(kernel, types) => kernel(context, types, &self.args),
            Callee::ViaText(from, to) => io::input(context, *to, &io::output_string(context, from.id, &self.args[0])),
        };
        guard::run(|| context.host.limits(), call)
    }

    /// Returns whether two calls are identical, and so have the same result within one statement.
    pub fn is_same_as(&self, other: &Call) -> bool {
        let same_callee = match (&self.callee, &other.callee) {
            (Callee::Scalar(a), Callee::Scalar(b)) => std::ptr::fn_addr_eq(*a, *b),
            (Callee::Typed(a, types), Callee::Typed(b, others)) => std::ptr::fn_addr_eq(*a, *b) && types == others,
            (Callee::ViaText(from, to), Callee::ViaText(other_from, other_to)) => (from, to) == (other_from, other_to),
            _ => false,
        };
        let args = || self.args.iter().zip(&other.args).all(|(a, b)| a.is_same_as(b));
        same_callee && self.args.len() == other.args.len() && args()
    }
}

/// Returns a function for a kernel whose time does not follow from the size of its arguments. The kernel calls it for
/// each unit of work and returns its error, which is [`offloaded`] if the call should move to another thread.
pub(crate) fn interrupt_check(host: &dyn Host) -> impl FnMut() -> Result<(), SqlError> {
    const UNITS_PER_CHECK: u64 = 256;
    let (mut units, mut started) = (0_u64, None);
    move || {
        units += 1;
        if units.is_multiple_of(UNITS_PER_CHECK) { host.check_long_call(&mut started, true) } else { Ok(()) }
    }
}

/// Returns the error with which a host signals that it has offloaded a call.
pub fn offloaded() -> SqlError {
    SqlError::new(OFFLOADED, "function call was offloaded to a worker thread")
}

/// Returns whether the error is [`offloaded`].
pub fn is_offloaded(error: &SqlError) -> bool {
    error.state() == OFFLOADED
}

/// Fails with 57014 if a call that blocks its thread has run for too long.
pub fn check_inline_time(elapsed: Duration) -> Result<(), SqlError> {
    if elapsed < INLINE_TIME_MAX {
        return check_low_memory();
    }
    Err(long_call_error(INLINE_TIME_MAX))
}

pub(crate) fn long_call_error(limit: Duration) -> SqlError {
    let detail = format!("A function call in this context must finish within {} s.", limit.as_secs_f64());
    SqlError::new(SqlState::QUERY_CANCELED, "canceling statement due to a long function call").detail(detail)
}

/// Whether the process is low on memory. Set through [`set_low_memory`].
static LOW_MEMORY: AtomicBool = AtomicBool::new(false);

/// Records whether the process is low on memory. While it is, statements that keep allocating fail.
pub fn set_low_memory(short: bool) {
    LOW_MEMORY.store(short, Ordering::Relaxed);
}

/// Fails with 53200 while the process is low on memory. Long-running statements call this periodically.
pub fn check_low_memory() -> Result<(), SqlError> {
    match LOW_MEMORY.load(Ordering::Relaxed) {
        true => Err(SqlError::new(SqlState::OUT_OF_MEMORY, "out of memory")
            .detail("The server is close to its operating system memory limit.")),
        false => Ok(()),
    }
}

/// Fails with 53200 if the system cannot provide memory for a value of this size and its copies. Rust aborts the
/// process when an allocation fails, so large allocations are probed first.
pub fn check_memory(bytes: usize) -> Result<(), SqlError> {
    /// The value is copied when it is built, stored, placed in a column and sent to the client.
    const COPIES: usize = 4;
    if bytes >= PROBED_BYTES {
        check_low_memory()?;
    }
    if bytes < PROBED_BYTES || Vec::<u8>::new().try_reserve_exact(bytes.saturating_mul(COPIES)).is_ok() {
        return Ok(());
    }
    Err(SqlError::new(SqlState::OUT_OF_MEMORY, "out of memory").detail(format!("Failed on request of size {bytes}.")))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn call(args: &[Datum]) -> Call {
        Call { callee: Callee::Scalar(|_, args| Ok(args[0].clone())), args: args.to_vec() }
    }

    #[test]
    fn calls_differ_by_their_arguments() {
        let long = "x".repeat(LARGE_BYTES + 1);
        let one = call(&[Datum::text(long.as_str()), Datum::Int4(1)]);
        assert!(one.args[0].is_large() && !one.args[1].is_large());
        assert!(one.is_same_as(&call(&[Datum::text(long.as_str()), Datum::Int4(1)])));
        assert!(!one.is_same_as(&call(&[Datum::text(long.as_str()), Datum::Int4(2)])));
        assert!(!one.is_same_as(&call(&[Datum::text(&long[1..]), Datum::Int4(1)])));
        assert!(!one.is_same_as(&call(&[Datum::text(long.as_str())])));
    }

    #[test]
    fn an_impossible_allocation_is_rejected() {
        assert!(check_memory(1 << 20).is_ok());
        assert_eq!(check_memory(usize::MAX / 8).unwrap_err().state(), SqlState::OUT_OF_MEMORY);
    }
}
