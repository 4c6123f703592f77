//! Full text search: the types `tsvector` and `tsquery`, and the algorithms behind their functions.
//!
//! ```text
//!   text ── parser ──> tokens ── dictionary ──> lexemes ──> vector ──┐
//!                                                  │                 ├──> matching, rank, headline
//!   query text ── query_input ─────────────────────┴──────> query ───┘
//! ```
//!
//! Both types are [packed](crate::packed), and `docs/formats/row.md` specifies their bytes. Built-in configurations
//! and dictionaries have fixed OIDs. The host provides the user-defined ones.
//!
//! Stored vectors and expression indexes contain the output of the parser, the stemmers and the stop word lists. That
//! output must therefore never change for an existing configuration.

mod affix_file;
#[doc(hidden)]
pub mod configuration;
#[doc(hidden)]
pub mod definition;
pub mod dictionary;
mod greek;
pub(crate) mod headline;
pub(crate) mod headline_options;
mod ispell;
pub(crate) mod matching;
pub mod parser;
pub(crate) mod query;
pub(crate) mod query_input;
pub(crate) mod rank;
pub(crate) mod rewrite;
pub(crate) mod scanner;
pub(crate) mod vector;
pub(crate) mod vector_io;
#[doc(hidden)]
pub mod word_list;

#[doc(hidden)]
pub use self::query::tsquery_sort_key;

use crate::error::SqlError;

/// The OID of `tsvector_update_trigger`.
pub const UPDATE_TRIGGER: u32 = 3752;

/// The maximum length of a lexeme in bytes.
const LEXEME_BYTES_MAX: usize = 2046;

/// Called for each unit of work by algorithms whose time is not linear in their input. An error ends the algorithm.
pub(crate) type CheckInterrupt<'a> = &'a mut dyn FnMut() -> Result<(), SqlError>;

/// Fails with 53200 unless there is memory for a token or node for every few bytes of a text.
pub(crate) fn check_memory(text: &str) -> Result<(), SqlError> {
    crate::large::check_memory(text.len().saturating_mul(16))
}
