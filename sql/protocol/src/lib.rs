//! # cairn-sql-protocol: the codec of the PostgreSQL protocol
//!
//! Encodes and decodes the messages of protocol 3.0 and the text, CSV and binary formats of COPY. The crate uses no
//! socket, session or clock, so it can be fuzzed without the rest of the server. `cairn-sql-wire` runs the protocol
//! over connections.
//!
//! ```text
//!   bytes --> frontend::startup, frontend::next --> Frame --decode--> Frontend<'_>    borrows the input
//!   bytes <-- backend::*                                                              appends to one buffer
//!   CopyData --> copy::LineReader --> fields        fields --> copy::write_line --> CopyData
//! ```
//!
//! **Invariants**
//! - Every length is validated before use, and no memory is allocated on the basis of a declared length.
//! - COPY data decodes to the same rows however it is split into messages.
//!
//! **Reading order:** [`frontend`], [`backend`], [`copy`].

pub mod backend;
pub mod copy;
pub mod frontend;
