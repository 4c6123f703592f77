//! Comparison operators. Strings compare byte by byte; every order is total, as indexes need it.

mod container;
mod datetime;
mod float;
mod scalar;
mod text;

pub use container::of_dissimilar;

/// The function tables of this module.
pub(crate) static FUNCTIONS: &[&[crate::kernel::Function]] =
    &[scalar::FUNCTIONS, float::FUNCTIONS, text::FUNCTIONS, datetime::FUNCTIONS, container::FUNCTIONS];
