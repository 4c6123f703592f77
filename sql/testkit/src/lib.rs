//! Test harness that runs statements on the short executor, without a session.
//!
//! A [`World`] consists of a shard with one engine, a log that is durable immediately, and a catalog that tests edit
//! directly. Statements are given as bound trees or as text.
//!
//! ```text
//!   text --binder--> bound tree --short--> plan --execute--> rows as text
//!                        ^                            |
//!   tree built by a test +                            v
//!                                      Shard (txn) with the model engine or any other
//! ```
//! Execution is deterministic: the clock is fixed and the random number is a constant. Each statement runs in its own
//! transaction unless the test opens one.
//!
//! DDL as text, settings, portals and cursors need a session and are not available. Running a statement that needs the
//! analytics executor panics with the planner's reason.
//!
//! Read `world`, then `text`.

mod text;
mod world;

pub use world::{Answer, Collect, ENGINE, NewKey, NewTable, NoHost, World, settings};
