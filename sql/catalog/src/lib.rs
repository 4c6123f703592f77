//! # cairn-sql-catalog: the schema is data
//!
//! Schemas, tables, sequences and views are rows of three system spaces under the same transactions as every other row.
//! A statement does not read those rows: it works on a [`Catalog`], an immutable value built from them, shared by `Arc`.
//!
//! ```text
//!   system spaces (memtx)                        memory
//!   objects    kind, oid -> description  --load-->  Arc<Catalog> v7  <-- every session's next statement
//!   sequences  oid -> position                         |
//!   counters   name -> next number                     | Edit::begin (DDL lock), a private copy
//!                      ^                               v
//!                      +------ rows of the change -- Catalog v7' -- commit --> published as v8
//! ```
//!
//! **Promises.** DDL is a transaction like any other: its rows commit or vanish with it, and the private copy is published
//! only when they commit. One transaction at a time changes the catalog (it holds a row lock), so a private copy never has
//! to be merged. Name lookup is at the newest committed catalog, as in PostgreSQL, not at the transaction's snapshot; a table
//! whose rows were rewritten after a snapshot says so in `rewritten_at`, and the reader must move its snapshot or fail with
//! 40001.
//!
//! Each database has a catalog of its own; [`shared`] is what they have in common, [`role`]s among it. [`rights`] says whose an object is and
//! who may do what with it; the binder asks.

pub mod access;
pub mod check_text;
pub mod collation;
pub mod comment;
pub mod copied;
mod counters;
pub mod decided;
pub mod edit;
pub mod error;
pub mod extension;
mod extension_classes;
pub mod functions;
mod index;
pub mod large_objects;
pub mod load;
pub mod name_list;
pub mod notes;
pub mod operator_class;
pub mod outline;
pub mod prepared;
pub mod replica_sets;
pub mod rights;
pub mod role;
pub mod routine;
pub mod schema;
pub mod sequence;
pub mod shared;
mod shared_map;
mod snapshot;
pub mod spaces;
pub mod spread;
mod stored;
mod stored_index;
mod stored_types;
pub mod system;
pub mod temporary;
pub mod trigger;
mod user_types;

pub use edit::Edit;
pub use error::CatalogError;
pub use schema::Oid;
pub use snapshot::Catalog;
pub use temporary::Temporary;
pub use user_types::has_row_type;
