//! The released package name of [`cairn_raft`]. It re-exports that crate, which new code should use directly.

pub use cairn_raft::*;
