//! Functions and operators for the types in [`crate::packed`].

mod args;
pub(crate) mod bits;
mod compare;
mod geometry;
pub(crate) mod hstore;
mod ltree;
mod money;
mod network;
mod number;
mod shapes;
mod snapshot;
mod timetz;
mod vector;

pub(super) use args::Bytes;

/// The function tables of this module.
pub(crate) static FUNCTIONS: &[&[crate::kernel::Function]] = &[
    bits::FUNCTIONS,
    timetz::FUNCTIONS,
    compare::FUNCTIONS,
    geometry::FUNCTIONS,
    hstore::FUNCTIONS,
    ltree::FUNCTIONS,
    money::FUNCTIONS,
    network::FUNCTIONS,
    number::FUNCTIONS,
    shapes::FUNCTIONS,
    vector::FUNCTIONS,
    snapshot::FUNCTIONS,
];
