//! Model checking of the publish and reclaim protocol with loom. It explores every interleaving of a writer and a
//! reader up to a preemption bound, and every value that the memory model allows for each load.
//!
//! The tests run the production code, with crossbeam-epoch's loom support. An `AccessCheck` in each header tracks the
//! non-atomic data (prefixes, keys, rows and timestamps), and panics if a read races with its initialization or
//! freeing.
//!
//! `make model` runs the scenarios, and then runs them with deliberate bugs (`planted.rs`), which must all be detected.

mod blocks;
mod chains;
mod cursors;
mod explore;
#[cfg(feature = "deliberate-bugs")]
mod planted;
mod stage;
mod tree;
