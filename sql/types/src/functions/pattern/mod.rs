//! Pattern matching: LIKE, SIMILAR TO and POSIX regular expressions.

mod backtrack;
mod citext;
mod dfa;
mod dissect;
pub(super) mod like;
mod nfa;
mod parts;
mod program;
mod regex;
pub(super) mod regex_functions;
mod similar;
#[cfg(test)]
mod tests;
mod translate;

pub(crate) use regex_functions::matches_with;

/// The function tables of this module.
pub(crate) static FUNCTIONS: &[&[crate::kernel::Function]] =
    &[citext::FUNCTIONS, like::FUNCTIONS, similar::FUNCTIONS, regex_functions::FUNCTIONS];
