//! SQL functions for dates, times and intervals. [`crate::datetime`] implements the arithmetic. This module declares
//! the functions and supplies the session's time zone and clock.

mod arithmetic;
mod clock;
mod compare;
mod convert;
pub(crate) mod overlaps;
mod parts;
mod series;

/// The function tables of this module.
pub(crate) static FUNCTIONS: &[&[crate::kernel::Function]] = &[
    arithmetic::FUNCTIONS,
    clock::FUNCTIONS,
    compare::FUNCTIONS,
    convert::FUNCTIONS,
    overlaps::FUNCTIONS,
    parts::FUNCTIONS,
    series::FUNCTIONS,
];
