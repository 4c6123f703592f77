//! # cairn-fuzz-targets: fuzz targets and their checks
//!
//! Each module is one target. [`Target::run`] passes untrusted or corrupted input to production code and panics if the
//! result is wrong. The same function serves the fuzzer and the regression tests:
//!
//! ```text
//!   libFuzzer (fuzz/fuzz_targets)  -------------+
//!                                               +--> run(bytes) --> production code, unchanged --> checks
//!   fuzz/corpus, fuzz/regressions (tests)  -----+
//! ```
//! **Invariant.** A target is deterministic. It depends on no clock, thread timing, real file or randomness other than
//! its input. A failing input therefore fails on every machine under `cargo test` until the bug is fixed.
//!
//! **Input formats.** Text targets use the bytes directly. The others decode them into choices with
//! [`arbitrary::Unstructured`], such as the number of records and the position of a corruption. A small mutation of the
//! input then makes a small change to the test case. Choices past the end of the input are zero.
//!
//! **Not covered.** RocksDB, sockets, races between threads, and DataFusion, whose instrumented build takes longer than
//! all fuzzing runs. `make torture` sends generated SQL through the whole server instead.

pub mod baked;
pub mod config;
pub mod cql;
mod damage;
pub mod engine;
pub mod image;
pub mod keys;
pub mod log;
pub mod rdb;
pub mod sql;
pub mod wire;

/// A fuzz target.
#[derive(Clone, Copy, Debug)]
pub struct Target {
    /// The name of its binary and of its corpus directory.
    pub name: &'static str,
    /// Runs one input and checks the results.
    ///
    /// # Panics
    /// Panics if a result is wrong.
    pub run: fn(&[u8]),
}

/// All targets.
pub const TARGETS: &[Target] = &[
    Target { name: "keys", run: keys::run },
    Target { name: "wire", run: wire::run },
    Target { name: "sql", run: sql::run },
    Target { name: "log", run: log::run },
    Target { name: "image", run: image::run },
    Target { name: "baked", run: baked::run },
    Target { name: "engine", run: engine::run },
    Target { name: "config", run: config::run },
    Target { name: "rdb", run: rdb::run },
    Target { name: "cql", run: cql::run },
];
