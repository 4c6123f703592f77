//! Functions for `json` and `jsonb`. A `json` value is its input text. A `jsonb` value is canonical text: keys are
//! sorted by length and then bytewise, there are no duplicate keys, and one space follows `:` and `,`. Any sub-value of
//! canonical text is itself canonical, so the extraction functions serve both types.
//!
//! The binder rewrites `json_to_record` and other functions that need a column definition list into the kernels in
//! [`record`].

mod assign;
pub(crate) mod build;
mod cast;
mod compare;
mod contain;
mod edit;
mod get;
#[doc(hidden)]
pub mod offsets;
pub(crate) mod path;
mod populate;
pub mod record;
mod sets;
#[doc(hidden)]
pub mod standard;
mod tree;
mod update;
mod value;

pub use assign::SET_PART;
pub use contain::{Contained, exist, exists};
pub use get::{as_text, element, follow, jsonb_element, jsonb_member, kind, length, member, readable};
pub(crate) use tree::{Reader, Value, write_string};

/// The function tables of this module.
pub(crate) static FUNCTIONS: &[&[crate::kernel::Function]] = &[
    build::FUNCTIONS,
    cast::FUNCTIONS,
    compare::FUNCTIONS,
    contain::FUNCTIONS,
    edit::FUNCTIONS,
    get::FUNCTIONS,
    path::FUNCTIONS,
    populate::FUNCTIONS,
    sets::FUNCTIONS,
    update::FUNCTIONS,
];
