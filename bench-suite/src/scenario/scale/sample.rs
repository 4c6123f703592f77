//! The CPU time and the shard counters that a server accumulates during one pgbench run.

use std::process::Command;
use std::time::Duration;

use crate::error::BenchError;
use crate::process::{thread_cpu, thread_cpu_since};
use crate::scenario::summary;
use crate::server::{SqlServer, query};

/// The columns of the table. Those from `CPU us` onwards are per transaction.
pub(super) const HEADER: [&str; 11] = [
    "shards",
    "blocks",
    "tps",
    "capacity",
    "/ plain",
    "CPU us",
    "/ plain",
    "messages",
    "moves",
    "hand-overs",
    "WAL records",
];
const COUNTERS: &str =
    "SELECT sum(messages), sum(connection_moves), sum(handovers), sum(wal_records) FROM cairn_stat_shards";

#[derive(Default)]
pub(super) struct Sample {
    pub(super) transactions: u64,
    seconds: f64,
    busiest_thread: Duration,
    all_threads: Duration,
    /// The growth of [`COUNTERS`]. It is empty if the server reports none.
    counters: Vec<f64>,
}

impl Sample {
    pub(super) fn take(server: &dyn SqlServer, pgbench: &mut Command) -> Result<Self, BenchError> {
        let (counters_before, cpu_before) = (counters(server)?, thread_cpu(server.process()));
        let summary = summary(pgbench)?;
        let cpu = thread_cpu_since(server.process(), &cpu_before);
        if summary.failed > 0 || summary.transactions == 0 {
            let output = format!("{} transactions committed and {} failed", summary.transactions, summary.failed);
            return Err(BenchError::Program { program: "pgbench".to_owned(), output });
        }
        Ok(Self {
            transactions: summary.transactions,
            seconds: summary.transactions as f64 / summary.tps,
            busiest_thread: cpu.iter().copied().max().unwrap_or_default(),
            all_threads: cpu.iter().sum(),
            counters: counters(server)?.iter().zip(counters_before).map(|(after, before)| after - before).collect(),
        })
    }

    /// Adds the transactions and times of another sample of the plain node, which has no shard counters.
    pub(super) fn add(&mut self, other: &Self) {
        self.transactions += other.transactions;
        self.seconds += other.seconds;
        self.busiest_thread += other.busiest_thread;
        self.all_threads += other.all_threads;
    }

    /// Returns a cell for each column of [`HEADER`].
    pub(super) fn cells(&self, shards: &str, blocks: &str, plain: &Self) -> Vec<String> {
        let mut cells = vec![
            shards.to_owned(),
            blocks.to_owned(),
            format!("{:.0}", self.transactions as f64 / self.seconds),
            format!("{:.0}", self.capacity()),
            format!("{:.2}", self.capacity() / plain.capacity()),
            format!("{:.0}", self.cpu_micros()),
            format!("{:.2}", self.cpu_micros() / plain.cpu_micros()),
        ];
        cells.extend(self.counters.iter().map(|count| format!("{:.3}", count / self.transactions as f64)));
        cells.resize(HEADER.len(), String::new());
        cells
    }

    fn capacity(&self) -> f64 {
        self.transactions as f64 / self.busiest_thread.as_secs_f64()
    }

    fn cpu_micros(&self) -> f64 {
        self.all_threads.as_secs_f64() * 1e6 / self.transactions as f64
    }
}

/// Returns the sums over all shards, or nothing if the server has no shards or lacks the view.
fn counters(server: &dyn SqlServer) -> Result<Vec<f64>, BenchError> {
    if query(server, "SELECT to_regclass('cairn_stat_shards') IS NULL")? == "t" {
        return Ok(Vec::new());
    }
    let row = query(server, COUNTERS)?;
    let sums = row.split('|').take_while(|sum| !sum.is_empty());
    sums.map(|sum| sum.parse().map_err(|_| BenchError::parse("the shard counters", &row))).collect()
}
