//! # cairn-sim-tiers: deterministic simulation of a sharded cluster
//!
//! The production code for sessions, distributed commit, rebalancing and in-doubt resolution runs unchanged. Time,
//! connections, logs and randomness are simulated on one thread and derived from one seed.
//!
//! ```text
//!   clients ---- pipes ----> home: Core ---- pipes ----> cold: Core,  hot/1: Core,  hot/2: Core, ...
//!                             | log                        | log        | log         | log
//!   faults: processes crash and restart, connections break, logs stall, replica sets join and leave
//! ```
//!
//! `home` is the primary replica set, which coordinates all transactions.
//!
//! **Invariants.**
//!
//! - The same seed produces the same trace, byte for byte.
//! - An acknowledged commit is never lost, and a commit with an unknown outcome is atomic.
//! - After the faults stop, every row reaches its replica set and no session stays blocked.
//!
//! **Reading order.** [`swarm`] (a run's random configuration), [`run`] (the scheduler and fault injection),
//! [`workload`] (clients and their invariants), [`check`] (final checks). They build on [`node`] (one replica set),
//! [`log`], [`net`], [`pipe`] and [`time`].
//!
//! **Not covered.** Followers and leader changes (see `cairn_sim::cluster`), engines other than memtx, and servers with
//! several cores.

pub mod campaign;
pub mod check;
pub mod client;
pub mod cores;
pub mod log;
pub mod net;
pub mod node;
pub mod pipe;
pub mod raft;
pub mod replica_set;
pub mod run;
pub mod server;
pub mod swarm;
pub mod thread;
pub mod time;
pub mod txn;
pub mod workload;
pub mod world;
