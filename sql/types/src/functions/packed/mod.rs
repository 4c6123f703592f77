//! What is computed with the types of [`crate::packed`].

mod args;
pub(crate) mod bits;
mod compare;
mod geometry;
pub(crate) mod hstore;
mod money;
mod network;
mod number;
mod shapes;
mod snapshot;
mod timetz;

/// The functions of this family.
pub(crate) static FUNCTIONS: &[&[crate::kernel::Function]] = &[
    bits::FUNCTIONS,
    timetz::FUNCTIONS,
    compare::FUNCTIONS,
    geometry::FUNCTIONS,
    hstore::FUNCTIONS,
    money::FUNCTIONS,
    network::FUNCTIONS,
    number::FUNCTIONS,
    shapes::FUNCTIONS,
    snapshot::FUNCTIONS,
];
