//! Adapter from a statically typed accumulator to an [`AggregateState`].

use std::any::Any;

use crate::datum::Datum;
use crate::error::SqlError;
use crate::kernel::{AggregateState, EvalContext};

/// The computation of one aggregate. [`boxed`] wraps it as an [`AggregateState`].
pub(super) trait Accumulator: Send + Sized + 'static {
    /// Consumes one row's arguments.
    fn update(&mut self, context: &EvalContext<'_>, args: &[Datum]) -> Result<(), SqlError>;
    /// Merges another accumulator, whose rows follow this one's in input order.
    fn merge(&mut self, other: Self) -> Result<(), SqlError>;
    /// Returns the result for the rows consumed so far.
    fn finish(&self, context: &EvalContext<'_>) -> Result<Datum, SqlError>;
    /// See [`AggregateState::copy`].
    fn copy(&self) -> Option<Self> {
        None
    }
    /// Returns the number of heap bytes that the accumulator owns.
    fn heap_bytes(&self) -> usize {
        0
    }
}

/// Wraps an accumulator as an [`AggregateState`].
pub(super) fn boxed(accumulator: impl Accumulator) -> Box<dyn AggregateState> {
    Box::new(State(accumulator))
}

struct State<A>(A);

impl<A: Accumulator> AggregateState for State<A> {
    fn update(&mut self, context: &EvalContext<'_>, args: &[Datum]) -> Result<(), SqlError> {
        self.0.update(context, args)
    }

    fn merge(&mut self, _: &EvalContext<'_>, other: Box<dyn AggregateState>) -> Result<(), SqlError> {
        match other.into_any().downcast::<Self>() {
            Ok(other) => self.0.merge(other.0),
            Err(_) => Err(SqlError::internal("cannot merge states of different aggregates")),
        }
    }

    fn finish(&self, context: &EvalContext<'_>) -> Result<Datum, SqlError> {
        self.0.finish(context)
    }

    fn copy(&self) -> Option<Box<dyn AggregateState>> {
        self.0.copy().map(boxed)
    }

    fn bytes(&self) -> usize {
        size_of::<Self>() + self.0.heap_bytes()
    }

    fn into_any(self: Box<Self>) -> Box<dyn Any> {
        self
    }
}

/// Reads the argument at index `at`.
pub(super) fn argument<'a, T: crate::functions::args::Arg<'a>>(args: &'a [Datum], at: usize) -> Result<T, SqlError> {
    T::get(args.get(at))
}

/// Estimates the number of heap bytes that a datum owns.
pub(super) fn datum_heap_bytes(datum: &Datum) -> usize {
    match datum {
        Datum::Text(text) => text.len(),
        Datum::Bytea(bytes) | Datum::Packed(_, bytes) => bytes.len(),
        Datum::Array(array) => {
            array.elements.iter().map(|element| size_of::<Datum>() + datum_heap_bytes(element)).sum()
        }
        Datum::Record(fields) => fields.iter().map(|field| size_of::<Datum>() + datum_heap_bytes(field)).sum(),
        _ => 0,
    }
}
