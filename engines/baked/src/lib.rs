//! # cairn-baked: immutable database files
//!
//! A baked file holds the spaces of one database. [`Writer`] produces it in one pass, and [`BakedFile`] maps it and
//! serves it as a read-only [`Engine`](cairn_engine_api::Engine). `docs/formats/baked.md` specifies the bytes.
//!
//! Each space is a static B-tree of *row groups*. A group stores its keys and each column in a separate *block*, which
//! is the unit of checksums, compression and deduplication. Column encodings allow random access, so a lookup assembles
//! only its own row. Large values are stored once, in a tree of their own, the *heap*.
//!
//! ```text
//! footer -> directory -> root group -> ... -> leaf group -> key block, column blocks -> heap
//! ```
//!
//! ## Invariants
//!
//! - A row is read back with exactly the bytes that were written, and equal input produces an equal file.
//! - The reader trusts nothing in the file. It verifies a block's checksum before decoding it, and checks each count
//!   against a limit before allocating. Keys increase throughout a tree, so no scan visits a group twice.
//! - Opening reads the header, the footer and the directory. Other blocks are read when a query needs them.
//! - The writer holds one group per tree level in memory, and a hash of each block and large value.
//!
//! ## Reading order
//!
//! 1. Encodings, each with its encoder and decoder: `bytes`, `integers`, `values`, `keys`, `row`.
//! 2. Structure: `block`, `group`, `directory`.
//! 3. `writer`, then the reader: `file`, `cache`, `tree`, `engine`.

mod block;
mod bytes;
mod cache;
mod directory;
mod engine;
mod file;
mod group;
mod integers;
mod keys;
mod row;
mod tree;
mod values;
mod writer;

pub use file::{BakedFile, OpenError};
pub use writer::Writer;
