//! # cairn-memtx: the in-memory engine
//!
//! memtx stores each space as an adaptive radix tree of MVCC version chains. Index entries and other keys with
//! short rows move from there into compact blocks. A checkpoint writes all rows of one snapshot to a file. After a
//! restart, the engine loads that file and the shared WAL supplies the later batches.
//!
//! ```text
//!                          writer (one at a time)                   readers (any number, any thread)
//!                      apply, collect, checkpoint start             get, scan
//!                               |                                      |
//!   SpaceId --> directory (two loads) --> Space --> radix tree --> newest version --> older --> older
//!                                           |        edges carry     [ts|key|row]      [..]     [..]
//!                                        counters    the node kind
//! ```
//! **Invariants**, in addition to the engine contract:
//! * `get` and each cursor step are *wait-free*, except that every 128th pin of a thread and the search for an index
//!   block are only lock-free. Opening a cursor increments its space's reference count.
//! * `apply`, `collect` and the start of a checkpoint share a mutex, so concurrent calls by mistake are harmless. The
//!   writer waits for it at most for one bounded step of `collect` or for the listing of spaces.
//! * Memory is reclaimed by epochs (crossbeam-epoch; Fraser 2004), and only the writer frees it. Every pin covers a
//!   bounded amount of work, and an open cursor is not pinned between calls.
//! * Each batch removes as much garbage as it can create. `collect` removes the rest in bounded steps. An old
//!   snapshot retains only the versions that it sees.
//! * `stats` are exact, except that they omit the allocator's overhead. The engine's total includes memory that waits
//!   for readers; a space's figure does not.
//! * After startup, rows stay in the mapped and locked checkpoint file until they change, so loading allocates no
//!   memory for them (`docs/decisions.md`).
//! * At the memory limit, `Admission` rejects new writes. Committed batches are always applied.
//! * A read above the last applied batch sees the part of it that has been applied, key by key.
//!
//! **Limits.** There is no defragmentation and no compression of rows.
//!
//! Reading order: `art` (the tree), `blocks`, `space` and `directory`, `cursor`, `writer` with `sweep`, `prune` and
//! `merge`, `checkpoint` and `checkpoint_file`, `engine`. `sync` and `model` support the concurrency checkers.

mod art;
mod blocks;
mod checkpoint;
mod checkpoint_file;
mod config;
mod cursor;
mod dead_ranges;
mod directory;
mod dropped_spaces;
mod engine;
mod ledger;
#[cfg(any(test, feature = "measure"))]
pub mod measure;
mod merge;
mod merged_walk;
#[cfg(all(test, cairn_loom))]
mod model;
mod prune;
mod recent_batches;
mod retention;
mod space;
mod sweep;
mod sync;
mod writer;

pub use config::MemtxConfig;
pub use engine::{MEMTX_CODE, Memtx};
