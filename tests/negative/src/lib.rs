//! # cairn-negative: mutation tests of the simulator
//!
//! These tests show that the simulator's checks can fail. Production code contains one-line deliberate bugs
//! (`cairn_base::fault!`), which compile to `false` without the feature `deliberate-bugs`. Each test enables one bug at
//! a time and runs seeds until a check detects it. `make test` tries the bugs that a few seeds expose, and `make
//! negative` tries all of them.
//!
//! ```text
//!   for each bug:   seed 0, 1, 2 ...  -->  first violation  -->  | bug | check | seeds needed |
//! ```
//! Every bug must be detected within [`SEEDS_MAX`] seeds, and half of them within [`MEDIAN_MAX`].
//!
//! Without the feature this crate has no tests, so that `cargo test --workspace` builds nothing twice.
//!
//! The unit tests of `cairn-serial` do the same for the serializability checker, and the deliberately broken engines in
//! `engines/testkit/tests` for the conformance suite.

/// Seeds within which each bug must be caught.
pub const SEEDS_MAX: u64 = 5_000;

/// Seeds within which half of the bugs must be caught.
pub const MEDIAN_MAX: u64 = 200;
