//! # cairn-cql-protocol: the syntax of Cassandra's native protocol, version 4
//!
//! This crate decodes everything that a CQL client sends. It does no I/O and knows no tables, so the fuzzer runs it
//! without a server. `cairn-cql` executes the statements.
//!
//! ```text
//!   bytes --frame--> body --request--> text --parser--> ast::Statement
//!                                 \--> bound values --value::decode--> Value
//! ```
//!
//! **Input is untrusted.** No allocation depends on a declared count, a declared length is checked before its bytes are
//! read, and expressions and types have a maximum depth.
//!
//! The modules, in reading order: `error`, `frame`, `request`, `response`, `types`, `value`, `ast`, `parser`, `token`.
//! They are public only for the server and the fuzzer.

#[doc(hidden)]
pub mod ast;
#[doc(hidden)]
pub mod error;
#[doc(hidden)]
pub mod frame;
#[doc(hidden)]
pub mod parser;
#[doc(hidden)]
pub mod request;
#[doc(hidden)]
pub mod response;
#[doc(hidden)]
pub mod token;
#[doc(hidden)]
pub mod types;
#[doc(hidden)]
pub mod value;
