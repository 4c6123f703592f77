//! # bench-peers: benchmarks of Cairn's crates against other libraries
//!
//! ```text
//! bench-peers index [options]     memtx's tree, congee, masstree, scc, crossbeam-skiplist, BTreeMap
//! bench-peers engine [options]    memtx, fjall, LMDB (`bench-suite engines` has RocksDB and redb)
//! bench-peers keyvalue [options]  single rows and small transactions: Cairn, PostgreSQL, Redis, Tarantool, SQLite
//! ```
//!
//! This crate is a separate workspace, built by `make bench-peers`, so that ordinary builds and tests do not compile
//! the competing libraries. It contains only one adapter per library; the workloads, statistics and reports come from
//! `cairn-bench-suite`. Each adapter uses the calls that the library's documentation recommends, and a comment explains
//! any choice.
//!
//! Results have the same JSON format as those of `bench-suite`, whose `show`, `report` and `compare` read them.
//!
//! Memory is counted as the bytes requested from the allocator, without its overhead, so memory per key is exact and
//! independent of the machine.

mod engine;
mod index;
mod keyvalue;

use std::path::PathBuf;
use std::process::ExitCode;

use cairn_bench_suite::BenchError;
use cairn_bench_suite::session::{Common, counted, measured};
use cairn_engine_testkit::allocator::Counting;
use clap::{Parser, Subcommand};
use mimalloc::MiMalloc;

/// The server's allocator, wrapped to count allocations.
#[global_allocator]
static ALLOCATOR: Counting<MiMalloc> = Counting(MiMalloc);

#[derive(Debug, Parser)]
// `scripts/bench` appends the user's options to its own. The last value wins, but list options accumulate.
#[command(name = "bench-peers", about = "Benchmarks Cairn's crates against other libraries", args_override_self = true)]
struct Cli {
    #[command(subcommand)]
    command: Command,
}

#[derive(Debug, Subcommand)]
enum Command {
    /// Compares in-memory ordered indexes.
    Index {
        /// Indexes to measure, by their names in the result; all by default.
        #[arg(long, value_delimiter = ',')]
        subjects: Vec<String>,
        #[command(flatten)]
        options: cairn_bench_suite::index::Options,
        #[command(flatten)]
        common: Common,
    },
    /// Compares embedded key-value stores.
    Engine {
        #[command(flatten)]
        options: cairn_bench_suite::engine::Options,
        #[command(flatten)]
        common: Common,
    },
    /// Compares servers and SQLite on single-row operations and small transactions.
    Keyvalue {
        #[command(flatten)]
        options: cairn_bench_suite::keyvalue::Options,
        #[command(flatten)]
        common: Common,
    },
    /// Generates the TPC-H tables, like `bench-suite tpch-data`.
    TpchData {
        /// Output directory.
        directory: PathBuf,
        /// Scale factor, roughly in gigabytes.
        #[arg(long, default_value_t = 1.0)]
        scale: f64,
    },
}

fn main() -> ExitCode {
    match run(Cli::parse().command) {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) => {
            eprintln!("bench-peers: {error}");
            ExitCode::FAILURE
        }
    }
}

fn run(command: Command) -> Result<(), BenchError> {
    match command {
        Command::TpchData { directory, scale } => cairn_bench_suite::tpch::data::write(&directory, scale),
        Command::Index { subjects, options, common } => {
            let (mut entries, recorded) = (index::entries(), format!("{options:?}"));
            entries.retain(|entry| subjects.is_empty() || subjects.contains(&entry.subject.name));
            if options.counted.is_some() {
                return counted(&common, |_| cairn_bench_suite::index::count(&options, &entries));
            }
            measured("index", options.seed, &recorded, &common, |run, hook, directory| {
                cairn_bench_suite::index::measure(&options, &entries, hook, run, directory)
            })
        }
        Command::Engine { options, common } => {
            let (entries, recorded) = (engine::entries(), format!("{options:?}"));
            if options.counted.is_some() {
                return counted(&common, |directory| cairn_bench_suite::engine::count(&options, &entries, directory));
            }
            measured("engine", options.seed, &recorded, &common, |run, hook, directory| {
                cairn_bench_suite::engine::measure(&options, &entries, hook, run, directory)
            })
        }
        Command::Keyvalue { options, common } => {
            let recorded = format!("{options:?}");
            measured("keyvalue", options.seed, &recorded, &common, |run, hook, directory| {
                cairn_bench_suite::keyvalue::measure(&options, &keyvalue::linked(), hook, run, directory)
            })
        }
    }
}
