//! # cairn-sql-types: PostgreSQL's types, values, functions and errors
//!
//! This crate defines the SQL type system: how values are represented, parsed, printed, stored, compared and indexed.
//! It also implements every operator, cast, function and aggregate exactly once, as a *kernel* over [`Datum`]s. The row
//! executor and the analytical executor (DataFusion) call the same kernels, so their results cannot diverge. The crate
//! does not execute statements.
//!
//! ```text
//!   text, binary            io ──────┐                 ┌────── row    bytes of a table row
//!   'Jan 8 1999', {1,2}              │                 │
//!                                    ▼                 ▼
//!   TypeId, Type  ── describes ──>  Datum  <── key ──> order-preserving bytes
//!        │                           │  ▲
//!        │ info, type_name           │  │  functions, casts, aggregates (kernels)
//!        │                           ▼  │
//!        └─── resolve ── selects ──> Function(&[Datum]) -> Datum | SqlError
//! ```
//!
//! ## Invariants
//!
//! - **PostgreSQL 15 is the specification** for results, scales, text and binary formats, SQLSTATEs and messages.
//!   `tests/golden` contains thousands of results recorded from PostgreSQL and marks the few intentional differences.
//! - **Kernels depend only on their arguments and an [`kernel::EvalContext`].** The context holds the settings and a
//!   [`kernel::Host`], which provides sequences, object names and the clock. The exception is the process-wide `ctid`
//!   mapping in [`functions::row_address`]. The crate never uses the operating system's locale. Its only I/O is reading
//!   time zone files once each ([`datetime`]) and obtaining secure random bytes ([`secret`]).
//! - **Input is untrusted.** Invalid text, binary values, rows and keys produce errors, never panics. Property tests
//!   check this with random input.
//! - **Hot paths do not allocate.** These include integer output, reading a fixed-width column and encoding common
//!   index keys.
//!
//! ## Values and types
//!
//! A [`Datum`] does not carry its SQL type: `text`, `varchar` and `json` share one representation, and all OID aliases
//! share another. The type comes from the column or expression as a [`Type`], which is an OID and a modifier. Built-in
//! types have PostgreSQL's OIDs, because drivers hard-code them. Functions that must distinguish `char(5)` from `text`,
//! such as [`compare::compare`], [`io::output`] and [`key::encode_key`], take a [`TypeId`] argument.
//!
//! ## Modules, in reading order
//!
//! | module | contents |
//! |---|---|
//! | [`datum`], [`error`] | values; errors with SQLSTATE, message, detail, hint and position |
//! | [`ty`], [`info`], [`type_name`] | type OIDs and modifiers; `pg_type` rows; parsing and printing of type names |
//! | [`kernel`] | the definitions of functions, operators, casts and aggregates, and their context |
//! | [`functions`], [`operators`], [`casts`], [`aggregates`] | the built-in kernels |
//! | [`resolve`] | PostgreSQL's overload resolution and coercion rules |
//! | [`io`], [`mod@format`], [`encoding`] | text and binary formats; `to_char` and its relatives; client encodings |
//! | [`compare`], [`key`], [`row`] | ordering and hashing; index keys; rows (`docs/formats/row.md`) |
//! | [`collation`] | sort keys and case conversion for ICU locales |
//! | [`comparison`], [`members`] | indexable comparisons; hashed `IN` sets |
//! | [`inverted`] | tokens and queries of inverted indexes |
//! | [`numeric`], [`datetime`], [`zone`] | arbitrary-precision decimals; dates, times and intervals; time zones |
//! | [`packed`], [`range`] | network, bit string, money, geometric and vector types; ranges |
//! | [`text_search`] | `tsvector` and `tsquery`, the parser, dictionaries, ranking and headlines |
//! | [`user`], [`extension`] | enums, domains and composite types; objects that belong to extensions |
//! | `guard`, `footprint` | limits on one call's memory and time; size and depth of values |
//! | [`large`], [`memory_quota`] | offloading of slow calls; memory checks; memory accounting per role |
//! | [`password`], [`secret`] | password verifiers; secure random bytes |
//!
//! ## Limits
//!
//! - Month and day names are English.
//! - JSON values nest at most 127 levels deep.

pub mod aggregates;
pub mod casts;
pub mod collation;
pub mod compare;
pub mod comparison;
mod compat;
pub mod datetime;
pub mod datum;
pub mod encoding;
pub mod error;
#[doc(hidden)]
pub mod error_cause;
pub mod extension;
#[doc(hidden)]
pub mod footprint;
pub mod format;
pub mod functions;
#[doc(hidden)]
pub mod guard;
pub mod info;
pub mod inverted;
pub mod io;
pub mod kernel;
pub mod key;
pub mod large;
pub mod lexer;
pub mod members;
pub mod memory_quota;
pub mod numeric;
pub mod operators;
pub mod packed;
pub mod password;
pub mod range;
pub mod resolve;
pub mod row;
pub mod secret;
pub mod text_search;
pub mod ty;
pub mod type_name;
pub mod user;
pub mod zone;

pub use datum::{Array, Datum, Interval, Record};
pub use error::{SqlError, SqlState};
pub use numeric::Numeric;
pub use ty::{Type, TypeId};
