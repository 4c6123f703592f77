//! The invariant checks. Violations and `docs/testing.md` refer to each check by its name.

pub mod data;
pub mod log;
pub mod quiet;
pub mod reads;
