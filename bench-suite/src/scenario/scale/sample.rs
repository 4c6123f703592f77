//! The CPU time and the shard counters that the servers accumulate during one pgbench run.

use std::time::{Duration, Instant};

use super::deployment::Deployment;
use super::workload::{Bank, Placement, Rate};
use crate::error::BenchError;
use crate::server::query;

/// The columns of the table. Those from `CPU us` onwards are per transaction, except the last: half the range of the rounds'
/// projections.
pub(super) const HEADER: [&str; 12] = [
    "shards",
    "blocks",
    "projection",
    "tps",
    "CPU us",
    "/ plain",
    "idle us",
    "messages",
    "moves",
    "hand-overs",
    "WAL records",
    "spread %",
];
const COUNTERS: &str =
    "SELECT sum(messages), sum(connection_moves), sum(handovers), sum(wal_records) FROM cairn_stat_shards";

#[derive(Default)]
pub(super) struct Sample {
    rate: Rate,
    /// The CPU time of all instances, without `idle`.
    cpu: Duration,
    /// The CPU time that they would have used without clients.
    idle: Duration,
    /// The growth of [`COUNTERS`]. It is empty if the server reports none.
    counters: Vec<f64>,
    /// The CPU seconds per transaction in each round.
    rounds: Vec<f64>,
}

impl Sample {
    pub(super) fn take(
        deployment: &Deployment,
        banks: &mut [Bank<'_>],
        placement: Placement,
    ) -> Result<Self, BenchError> {
        let counters_before: Vec<f64> = counters(deployment)?;
        let began = Instant::now();
        let (rates, total) = deployment.with_cpu(|| {
            std::thread::scope(|scope| {
                let runs =
                    Vec::from_iter(banks.iter_mut().map(|bank| scope.spawn(move || bank.run_unchecked(placement))));
                runs.into_iter().map(|run| run.join().expect("a database's thread")).collect::<Result<Vec<Rate>, _>>()
            })
        });
        // In a sample of few transactions, the error of the idle load could exceed their cost.
        let (rates, idle) = (rates?, began.elapsed().mul_f64(deployment.idle_load).min(total / 2));
        let transactions: u64 = rates.iter().map(|rate| rate.transactions).sum();
        let rate = Rate { transactions, seconds: rates.iter().map(|rate| rate.seconds).fold(0.0, f64::max) };
        let counters = counters(deployment)?.iter().zip(counters_before).map(|(now, before)| now - before).collect();
        banks.iter().try_for_each(Bank::check_balances)?;
        let cpu: Duration = total.saturating_sub(idle);
        Ok(Self { rate, cpu, idle, counters, rounds: vec![cpu.as_secs_f64() / transactions as f64] })
    }

    /// Adds another sample of the same servers and placement.
    pub(super) fn add(&mut self, other: Self) {
        self.rate.transactions += other.rate.transactions;
        self.rate.seconds += other.rate.seconds;
        self.cpu += other.cpu;
        self.idle += other.idle;
        self.rounds.extend(other.rounds);
        self.counters.resize(other.counters.len(), 0.0);
        self.counters.iter_mut().zip(other.counters).for_each(|(sum, count)| *sum += count);
    }

    /// Returns a cell for each column of [`HEADER`].
    pub(super) fn cells(&self, shards: u32, blocks: &str, plain: &Self) -> Vec<String> {
        let cost: f64 = self.micros_each(self.cpu) / plain.micros_each(plain.cpu);
        let mut cells = vec![
            shards.to_string(),
            blocks.to_owned(),
            format!("{:.2}", f64::from(shards) / cost),
            format!("{:.0}", self.rate.rate()),
            format!("{:.0}", self.micros_each(self.cpu)),
            format!("{cost:.2}"),
            format!("{:.0}", self.micros_each(self.idle)),
        ];
        cells.extend(self.counters.iter().map(|count| format!("{:.3}", count / self.rate.transactions as f64)));
        cells.resize(HEADER.len() - 1, String::new());
        let shares = || plain.rounds.iter().zip(&self.rounds).map(|(plain, own)| plain / own * cost);
        let range: f64 = shares().fold(f64::MIN, f64::max) - shares().fold(f64::MAX, f64::min);
        cells.push(format!("{:.0}", 50.0 * range));
        cells
    }

    fn micros_each(&self, time: Duration) -> f64 {
        time.as_secs_f64() * 1e6 / self.rate.transactions as f64
    }
}

/// Returns the sums over all shards, or nothing for unsharded databases.
fn counters(deployment: &Deployment) -> Result<Vec<f64>, BenchError> {
    if deployment.databases[0].tier.is_none() {
        return Ok(Vec::new());
    }
    let row = query(&deployment.servers[0], COUNTERS)?;
    let sums = row.split('|').take_while(|sum| !sum.is_empty());
    sums.map(|sum| sum.parse().map_err(|_| BenchError::parse("the shard counters", &row))).collect()
}
