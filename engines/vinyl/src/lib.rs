//! # cairn-vinyl: tables larger than memory, on RocksDB
//!
//! Vinyl implements [`cairn_engine_api::Engine`] with one RocksDB database.
//!
//! ```text
//!   applier thread                  any thread                 the core
//!        | apply(batch)                 | get, scan                | get_resident, scan_resident
//!        v                              v                          v
//!   memtables (no RocksDB WAL) -> block cache -> SST files      memtables -> block cache -> NotResident
//!        ^  one WriteBatch: rows at the commit timestamp + "applied up to index n"
//! ```
//!
//! **Stored keys.** Each space gets an internal number that is never reused. A row's key is that number (4 bytes,
//! big-endian) followed by the user's key. The commit timestamp is RocksDB's *user-defined timestamp*, so RocksDB
//! itself implements versions, snapshot reads, both scan directions and the removal of old versions.
//! `docs/decisions.md` has the reason behind that choice.
//!
//! **No separate WAL.** The shared log already has every batch. A crash leaves a prefix of the batches, because they
//! all go through the memtables of one column family, which are flushed in order. Each batch stores its log index, from
//! which recovery replays. [`Engine::checkpoint`] is a flush.
//!
//! **Bloom filters** cover the keys without timestamps, so they work for point reads at any timestamp.
//!
//! **Reads on the core** use [`ResidentRead`], which accesses only memtables and the block cache. `apply` can stall
//! behind compactions, so it runs on the applier thread, and [`Admission`] slows only the writers of this engine.
//!
//! **Two caches precede RocksDB:** `row_cache` for point reads, and `range_cache` for the scans of a core.
//!
//! **Garbage collection.** [`Engine::collect`] advances the timestamp below which compactions may drop superseded
//! versions, and occasionally starts a full compaction. RocksDB drops a tombstone only when no older version remains.
//!
//! **Estimates.** `stats` counts entries, so `rows` equals `versions` and includes uncollected versions and one record
//! per unflushed batch. A space's share is proportional to its files. Below a thousand rows they are counted exactly,
//! because a planner that mistakes a small table for an empty one chooses a bad join order.
//!
//! **Limits.** There are no per-table settings (`WITH (...)` is rejected) and no ingestion of sorted files.
//! Garbage below a fifth of the data is not compacted away.
//!
//! Reading order: `keys`, `catalog`, `store`, `reads`, `cursor`, `engine`, then `collector` with `policy` and
//! `garbage`.
//!
//! [`Engine`]: cairn_engine_api::Engine
//! [`Engine::checkpoint`]: cairn_engine_api::Engine::checkpoint
//! [`Engine::collect`]: cairn_engine_api::Engine::collect
//! [`ResidentRead`]: cairn_engine_api::ResidentRead
//! [`Admission`]: cairn_engine_api::Admission

mod admission;
mod catalog;
mod collector;
mod config;
mod cursor;
mod empty;
mod engine;
mod erase;
mod error;
mod format;
mod fronts;
mod full;
mod garbage;
mod keys;
mod lazy;
mod options;
mod policy;
mod range_cache;
mod reads;
mod row_cache;
mod shared_threads;
mod store;
mod tuning;

use cairn_engine_api::EngineCode;

pub use config::{Compression, VinylConfig};
pub use engine::Vinyl;
#[doc(hidden)]
pub use lazy::LazyVinyl;
#[doc(hidden)]
pub use shared_threads::{set_open_hook, stop_shared_threads};
pub use store::ReadCounters;
pub use tuning::bare_options;

/// The engine code of vinyl, which is part of each of its space ids. It is stored on disk and must never change.
pub const VINYL_CODE: EngineCode = EngineCode(2);
