//! # cairn-sim: deterministic simulation of storage, transactions and replication
//!
//! The production code of memtx, `txn`, `wal` and `storage` runs unchanged on a simulated disk and clock. A scheduler
//! derives every decision from one seed: which task runs next, how long the disk takes, what fails, when the machine
//! crashes, and which unsynced bytes survive. [`cluster`] adds Raft and a simulated network.
//!
//! ```text
//!        workloads (futures)                 faults (scheduler)
//!   bank  append  ...                crashes  faults  checkpoints  collection  clock
//!        \   |   /                        |      |        |           |         |
//!         session: every result checked   |      |        |           |         |
//!            |                            |      |        |           |         |
//!   oracle --+-> Shard -> Log -> Wal -> device -> BootDisk -> SimDisk (live and durable bytes)
//!                  |                                 |
//!                  +-> memtx, slow engine -----------+
//! ```
//!
//! A run has a *safety phase* with faults, and a *liveness phase* without faults in which every client must finish.
//!
//! **Invariant.** The same seed produces the same trace, byte for byte. `golden.txt` holds the hashes of twelve traces,
//! so changing a trace line or the order of random draws requires regenerating it.
//!
//! **Reading order.** [`swarm`] (a run's random configuration), [`scheduler`] (the possible steps), [`session`] (client
//! transactions), [`workload`] (application invariants), [`oracle`] (the expected state), [`check`] (comparisons with
//! the oracle), [`life`] (crash recovery), [`cluster`] (replication).
//!
//! **Not covered.** Data races inside memtx, which its stress tests and the sanitizers look for; io_uring and real file
//! systems, which `tests/tests/e2e/crash.rs` covers; and RocksDB, which is replaced by a model of its behaviour.

pub mod campaign;
pub mod chance;
pub mod check;
pub mod cluster;
pub mod engine;
pub mod filtered_reads;
pub mod oracle;
pub mod policy;
pub mod run;
pub mod session;
pub mod shrink;
pub mod swarm;
pub mod trace;
pub mod trim;
pub mod two_phase;
pub mod workers;
pub mod world;

pub mod checkpoint;
pub mod device;
pub mod disk;
pub mod faults;
pub mod life;
pub mod node;
pub mod scheduler;
pub mod stepped_thread;
pub mod workload;

pub use run::{Failure, Outcome, run};
