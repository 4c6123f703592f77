//! # cairn-tests: the end-to-end test harness
//!
//! End-to-end tests start the `cairn` binary named by `CAIRN_BIN`, which the Makefile sets, on a free port and a
//! temporary directory, and connect over the PostgreSQL protocol. They do not link the server, so they observe only
//! what a client can observe.
//!
//! ```text
//!   test thread ---- Client (blocking) ----\
//!   test thread ---- Client --------------- cairn run   (a process: kill -9, SIGTERM, restart)
//!   psql, pgbench, psycopg, pgjdbc, ... ---/
//! ```
//!
//! The tests are the modules of `tests/e2e`, one per subject. `docs/testing.md` explains how to run them.
//!
//! ## Invariants
//!
//! - Dropping a [`Server`] kills its process, even when the test panics.
//! - Every wait has a timeout.
//! - A randomized test prints its seed and accepts it in `CAIRN_SEED`. Its module comment names the environment
//!   variables that enlarge it.
//! - A test fails with installation instructions if a program is missing. A test that needs a tmpfs or ptrace prints
//!   `SKIPPED` if the machine forbids it.
//!
//! ## Reading order
//!
//! | modules | purpose |
//! |---|---|
//! | [`server`], [`client`], [`frames`] | start one server and connect to it |
//! | [`cluster`], [`tiers`] | start replicated and sharded clusters |
//! | [`bank`], [`crash`], [`pairs`], [`lists`], [`traffic`] | workloads with checks of durability, atomicity and isolation |
//! | [`faults`], [`full_disk`], [`files`], [`relay`] | disk faults, file corruption and network faults |
//! | [`corpus`], [`corpus_runner`], [`sql_mutations`] | the SQL corpus and a generator of malformed SQL |
//! | [`excuses`] | ceilings for the cases that a comparison skips |
//! | [`tools`], [`vitals`] | external programs and the server's resource usage |

#![allow(clippy::missing_panics_doc)]

pub mod bank;
pub mod client;
pub mod cluster;
pub mod corpus;
pub mod corpus_runner;
pub mod crash;
pub mod excuses;
pub mod faults;
pub mod files;
pub mod frames;
pub mod full_disk;
pub mod lists;
pub mod pairs;
pub mod postgres;
pub mod redis;
pub mod relay;
pub mod server;
pub mod sql_mutations;
pub mod tiers;
pub mod tools;
pub mod traffic;
pub mod vitals;

pub use bank::Bank;
pub use client::{Answer, Client, Failure};
pub use cluster::Cluster;
pub use postgres::Postgres;
pub use server::Server;
pub use tiers::Tiers;
pub use traffic::Traffic;

/// The engines that every test runs on.
pub const ENGINES: [&str; 2] = ["memtx", "vinyl"];

/// The isolation levels, from the weakest.
pub const LEVELS: [&str; 3] = ["read committed", "repeatable read", "serializable"];

/// Extra time for a machine that is busy with other tests. A deadline only ends a test that hangs.
const BUSY_MACHINE_SECONDS: u64 = 110;

/// Polls `condition` until it holds. Panics after `seconds` plus an allowance for a busy machine.
pub fn eventually(seconds: u64, what: &str, mut condition: impl FnMut() -> bool) {
    let seconds = seconds + BUSY_MACHINE_SECONDS;
    let deadline = std::time::Instant::now() + std::time::Duration::from_secs(seconds);
    while !condition() {
        assert!(std::time::Instant::now() < deadline, "timed out after {seconds} seconds waiting until: {what}");
        std::thread::sleep(std::time::Duration::from_millis(50));
    }
}

/// Returns the number in the environment variable `name`, or `default`.
pub fn number(name: &str, default: u64) -> u64 {
    std::env::var(name).ok().map_or(default, |text| text.parse().unwrap_or_else(|_| panic!("{name} must be a number")))
}

/// Returns and prints the seed of a randomized test: `CAIRN_SEED`, or else 1, so that `make test` gives one commit the
/// same inputs in every run. The long targets pass a new seed each time.
pub fn seed() -> u64 {
    let seed = number("CAIRN_SEED", 1);
    println!("CAIRN_SEED={seed}");
    seed
}
