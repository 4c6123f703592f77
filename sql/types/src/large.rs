//! Calls over large values take long. A thread that must not be held up has them computed elsewhere: its [`Host`] takes the call
//! away ([`Host::compute`]), the statement stops, and finds the result when it runs again.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use crate::datum::Datum;
use crate::error::{SqlError, SqlState};
use crate::io;
use crate::kernel::{EvalContext, ScalarFn, TypedFn};
use crate::ty::{Type, TypeId};

pub use crate::compat::large::*;

/// Bytes from which on a value is large: the slowest kernels take about a millisecond for it.
pub const LARGE_BYTES: usize = 64 << 10;

/// Elements from which on an array is large.
const LARGE_ELEMENTS: usize = 4 << 10;

/// Allocations below this are not asked for first.
const PROBED_BYTES: usize = 16 << 20;

/// State of the error that stands for a call which was taken away. No client ever sees it.
const OFFLOADED: SqlState = SqlState::of(b"CAIRN");

impl Datum {
    /// Does working with this value take long?
    #[inline]
    pub fn is_large(&self) -> bool {
        match self {
            Datum::Text(text) => text.len() > LARGE_BYTES,
            Datum::Bytea(bytes) => bytes.len() > LARGE_BYTES,
            Datum::Array(array) => array.elements.len() > LARGE_ELEMENTS,
            _ => false,
        }
    }

    /// The very same value? May be wrong about values that are not large: `false` is always a safe answer.
    pub fn is_same_as(&self, other: &Datum) -> bool {
        match (self, other) {
            (Datum::Text(a), Datum::Text(b)) => Arc::ptr_eq(a, b) || a == b,
            (Datum::Bytea(a), Datum::Bytea(b)) => Arc::ptr_eq(a, b) || a == b,
            (Datum::Array(a), Datum::Array(b)) => {
                Arc::ptr_eq(a, b)
                    || (a.element == b.element
                        && a.dimensions == b.dimensions
                        && a.elements.len() == b.elements.len()
                        && a.elements.iter().zip(&b.elements).all(|(a, b)| a.is_same_as(b)))
            }
            (Datum::Float4(a), Datum::Float4(b)) => a.to_bits() == b.to_bits(),
            (Datum::Float8(a), Datum::Float8(b)) => a.to_bits() == b.to_bits(),
            (Datum::Text(_) | Datum::Bytea(_) | Datum::Array(_), _) => false,
            // Short, and printed as exactly as they are.
            _ => format!("{self:?}") == format!("{other:?}"),
        }
    }
}

/// What a call calls.
#[derive(Clone, Debug)]
pub enum Callee {
    /// A kernel.
    Scalar(ScalarFn),
    /// A kernel that sees the types of its arguments.
    Typed(TypedFn, Arc<[TypeId]>),
    /// The text form, read as another type.
    ViaText(Type, Type),
}

/// A call with its arguments, ready for another thread.
#[derive(Clone, Debug)]
pub struct Call {
    /// What is called.
    pub callee: Callee,
    /// With what.
    pub args: Vec<Datum>,
}

impl Call {
    /// Computes it, here and now.
    pub fn run(&self, context: &EvalContext<'_>) -> Result<Datum, SqlError> {
        match &self.callee {
            Callee::Scalar(kernel) => kernel(context, &self.args),
            Callee::Typed(kernel, types) => kernel(context, types, &self.args),
            Callee::ViaText(from, to) => io::input(context, *to, &io::output_string(context, from.id, &self.args[0])),
        }
    }

    /// Is it the same call, so that it has the same result within a statement?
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

/// What a host answers that has taken a call away.
pub fn offloaded() -> SqlError {
    SqlError::new(OFFLOADED, "function call was offloaded to a worker thread")
}

/// Is it [`offloaded`]?
pub fn is_offloaded(error: &SqlError) -> bool {
    error.state() == OFFLOADED
}

/// Is the process' memory short? Whoever watches it says so.
static LOW_MEMORY: AtomicBool = AtomicBool::new(false);

/// Says whether there is little memory left. While there is, statements that take more and more are ended.
pub fn set_low_memory(short: bool) {
    LOW_MEMORY.store(short, Ordering::Relaxed);
}

/// 53200 while memory is short: for statements that go on for long, now and then.
pub fn check_low_memory() -> Result<(), SqlError> {
    match LOW_MEMORY.load(Ordering::Relaxed) {
        true => Err(SqlError::new(SqlState::OUT_OF_MEMORY, "out of memory")
            .detail("The server is close to its operating system memory limit.")),
        false => Ok(()),
    }
}

/// 53200 where the system does not give memory for a value of so many bytes and the copies that are made of it. Rust ends the
/// process when an allocation fails, so large ones are tried first.
pub fn check_memory(bytes: usize) -> Result<(), SqlError> {
    /// The value as it is made, as it is kept, in a column, and on its way out.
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
