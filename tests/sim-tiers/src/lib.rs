//! # cairn-sim-tiers: deterministic simulation of a sharded cluster
//!
//! The production code for sessions, local transactions, distributed commit, rebalancing, in-doubt resolution, Raft,
//! role changes, link probes and the clock guard runs unchanged. Time, threads, connections, logs and randomness are
//! simulated on one thread and derived from one seed.
//!
//! ```text
//!   clients ---- pipes ----> home ---- pipes ----> cold,  hot/1,  hot/2, ...
//!
//!   each of them:  one standalone server, or three members of a Raft group, of which one may be an arbiter
//!   or else:       hot/1, hot/2, ... are per-core shards in the process of home, each with a coordinator
//! ```
//!
//! `home` is the primary replica set, with the catalog shard. In a [`cluster`], clients also connect to the
//! coordinators of all other instances.
//!
//! **Invariants.**
//!
//! - The same seed produces the same trace, byte for byte.
//! - An acknowledged commit is never lost, and a commit with an unknown outcome is atomic.
//! - After the faults stop, every row reaches its replica set and no session stays blocked.
//!
//! **Reading order.** [`swarm`] (a run's random configuration), [`run`] (the scheduler and fault injection),
//! [`workload`] (clients and their invariants), [`check`] (final checks). They build on [`replica_set`], [`node`] (one
//! instance), [`raft`], [`cores`] and [`server`], and those on [`thread`], [`log`], [`machine`], [`net`], [`pipe`] and
//! [`time`].
//!
//! **Not covered.** Raft snapshots and membership changes (see `cairn_sim::cluster`), engines other than memtx, and
//! races between cores within one poll of a task.

pub mod campaign;
pub mod check;
pub mod client;
pub mod cluster;
pub mod cores;
pub mod log;
pub mod machine;
pub mod net;
pub mod node;
pub mod pipe;
pub mod raft;
pub mod replica_set;
pub mod run;
pub mod script;
pub mod server;
pub mod swarm;
pub mod thread;
pub mod time;
pub mod txn;
pub mod workload;
pub mod world;
