//! Functions for text and `bytea`.

pub(super) mod basic;
mod bytes;
mod concat;
mod encode;
mod idents;
mod normal;
mod pad;
mod quote;
pub(super) mod slice;
pub(crate) mod trigram;
pub(super) mod unaccent;

pub(crate) use basic::{lower, lower_by_ctype, lower_letter, translate, upper_by_ctype, upper_letter};
pub use quote::{quote_ident, quote_literal};

/// The function tables of this module.
pub(crate) static FUNCTIONS: &[&[crate::kernel::Function]] = &[
    basic::FUNCTIONS,
    bytes::FUNCTIONS,
    concat::FUNCTIONS,
    encode::FUNCTIONS,
    idents::FUNCTIONS,
    normal::FUNCTIONS,
    pad::FUNCTIONS,
    quote::FUNCTIONS,
    slice::FUNCTIONS,
    trigram::FUNCTIONS,
    unaccent::FUNCTIONS,
];
