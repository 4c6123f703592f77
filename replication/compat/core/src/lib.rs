//! The released package name of [`cairn_replica`]. It re-exports that crate, which new code should use directly.

pub use cairn_replica::*;
