//! # cairn-storage: the engines, transactions and WAL of one core
//!
//! This crate connects a shard to its log and implements recovery, checkpoints and the data directory. The server runs
//! it on a core's thread, and the simulator (`tests/sim`) runs the same code on a simulated disk and crashes it. It
//! therefore starts no threads, reads no clock and uses no async runtime. Blocking work is returned as a value that the
//! caller runs on another thread.
//!
//! ```text
//!   sessions ---> Shard --- submit ---> LogAdapter ---> Wal ---> device
//!                   ^                                    |
//!                   |            Log::turn               |
//!                   +--- durable(index) <----------------+      runs after a submit and after a completed write
//!
//!   large       LargeRecords::write_file (any thread) -> commit: the log gets only a reference
//!   delay       CommitDelay decides whether a group waits for active transactions
//!   startup     DataDir::open -> engines -> open_shard -> recover -> service
//!   checkpoint  begin (core) -> write (any thread) -> end (core)
//! ```
//! **Invariants**
//! - Every commit that `Shard` reports as durable is in the log, as the durability mode defines it.
//! - The log and the engines agree on what committed. [`recover`] fails if they do not.
//! - Engines receive only records that the log has synced.
//!
//! The caller supplies the engines and the threads. Reading order: `engine`, `log`, `commit_delay`, `checkpoint`,
//! `recovery`, `large`, `data_dir`, `log_note`.

mod checkpoint;
mod commit_delay;
mod compat;
mod data_dir;
mod engine;
mod large;
mod log;
mod log_note;
mod recovery;

pub use checkpoint::{Checkpoint, CheckpointError, Done, Written};
pub use commit_delay::CommitDelay;
pub use data_dir::{DataDir, DataDirError, Layout};
pub use engine::{Registered, kept_by_all, kept_by_any, open_shard};
pub use large::LargeRecords;
pub use log::{Log, LogAdapter};
pub use log_note::{LogNote, Noted};
pub use recovery::{LogHome, RecoverError, recover};
