//! TPC-C with all five transactions, followed by its consistency checks.
//!
//! ```text
//!   data.rs        writes the initial population to files
//!   load.rs        loads the files with COPY
//!   terminal.rs    a client: picks a random transaction, runs it, and retries after 40001 and 40P01
//!   transactions/  New-Order 45 %, Payment 43 %, Order-Status 4 %, Delivery 4 %, Stock-Level 4 %
//!   check.rs       the consistency conditions of clause 3.3.2
//! ```
//!
//! The figures are not official TPC results. The workload differs from the specification (revision 5.11) in three ways.
//! Terminals have no keying or think time, so a warehouse can exceed 12.86 tpmC. There may be fewer than ten clients
//! per warehouse. Deliveries are not queued.
//!
//! Each client is a thread with a fixed home warehouse and a minimal connection ([`crate::server::prepared`]). It sends
//! prepared statements one at a time, as a driver would.
//!
//! | metric | meaning |
//! |---|---|
//! | `tpmC` | committed New-Orders per minute, excluding the 1 % that roll back |
//! | `tps` | transactions of all kinds per second |
//! | `p50 ms`, `p99 ms` | latency of New-Order, including retries |
//! | `retried` | retries after 40001 or 40P01, per 1000 transactions |
//! | `aborts per commit: ...` | retries per transaction by cause, for subjects that name a policy |
//! | `server CPU us` | CPU time of the server's processes per transaction |
//! | `violations` | rows that violate a consistency condition after the run |

mod check;
mod data;
mod load;
mod random;
mod statements;
mod terminal;
mod transactions;

use std::path::Path;
use std::time::Duration;

use clap::Args;

use crate::error::BenchError;
use crate::hook::Hook;
use crate::interleave;
use crate::process;
use crate::progress::Progress;
use crate::run::{Metric, Run};
use crate::server::prepared::AbortCause;
use crate::server::threads::ThreadTimes;
use crate::server::{Subject, checkpoint, subjects};
use crate::stats;
pub use check::CONDITIONS;
pub use data::{TABLES, write};
pub use load::{BY_WAREHOUSE, INDEXES, SCHEMA};
pub use statements::Failure;
use terminal::Sample;
pub use terminal::{Tally, Terminal};

/// Options of the workload.
#[derive(Clone, Debug, Args)]
pub struct Options {
    /// Number of warehouses.
    #[arg(long, default_value_t = 10)]
    pub warehouses: i32,
    /// Customers and initial orders per district. The specification requires 3000; fewer shorten the run.
    #[arg(long, default_value_t = 3000, value_parser = clap::value_parser!(i32).range(10..=3000))]
    pub customers: i32,
    /// Number of items, and of stock rows per warehouse. The specification requires 100,000.
    #[arg(long, default_value_t = 100_000, value_parser = clap::value_parser!(i32).range(100..=100_000))]
    pub items: i32,
    /// Numbers of clients.
    #[arg(long, value_delimiter = ',', default_value = "8,32")]
    pub clients: Vec<usize>,
    /// Servers to measure: as for `pgbench`, `memtx/2` for tables sharded over two replica sets, or `memtx+no-wait` for
    /// a concurrency control policy.
    #[arg(long, value_delimiter = ',', default_value = "memtx,vinyl,postgres-serializable,postgres-read-committed")]
    pub subjects: Vec<String>,
    /// Number of rounds; each takes one sample.
    #[arg(long, default_value_t = 3)]
    pub rounds: usize,
    /// Seconds per sample.
    #[arg(long, default_value_t = 30)]
    pub seconds: u64,
    /// Seconds of warm-up for each subject before the first sample of a case. PostgreSQL reaches only a third of its
    /// throughput in the first ten seconds after loading.
    #[arg(long, default_value_t = 10)]
    pub warm_up: u64,
    /// Random seed.
    #[arg(long, default_value_t = 42)]
    pub seed: u64,
}

/// The size of the database.
#[derive(Clone, Copy, Debug)]
pub struct Size {
    /// Warehouses.
    pub warehouses: i32,
    /// Customers per district.
    pub customers: i32,
    /// Items.
    pub items: i32,
}

impl Size {
    const DISTRICTS: i32 = 10;

    /// Returns the first order of a district that is initially undelivered. The last 30 % are undelivered.
    fn first_undelivered(self) -> i32 {
        self.customers - self.customers * 3 / 10 + 1
    }
}

/// Loads all servers, measures them in interleaved rounds, and checks their consistency.
///
/// # Errors
/// If Cairn or psql is missing, or a server refuses a statement for another reason than a conflict.
pub fn measure(options: &Options, hook: &Hook, run: &mut Run, directory: &Path) -> Result<(), BenchError> {
    let size = Size { warehouses: options.warehouses, customers: options.customers, items: options.items };
    let subjects = subjects::start(&options.subjects, run, directory)?;
    let files = directory.join("tpcc");
    data::write(&files, size, options.seed).map_err(BenchError::io("write the population into", &files))?;
    for subject in subjects.iter().filter(|subject| !subject.shared) {
        load::load(subject.server.as_ref(), &files)?;
    }
    let progress = Progress::new(options.clients.len() * options.rounds * subjects.len());
    for &clients in &options.clients {
        let case = [("warehouses", options.warehouses.to_string()), ("clients", clients.to_string())];
        let case = case.map(|(key, value)| (key.to_owned(), value));
        hook.around(|| {
            for subject in subjects.iter().filter(|_| options.warm_up > 0) {
                let _paused = subjects::pause_others(subject, &subjects)?;
                one(subject, size, clients, Duration::from_secs(options.warm_up), options.seed)?;
            }
            for round in 0..options.rounds {
                for subject in interleave::order(subjects.len(), round).map(|place| &subjects[place]) {
                    progress.begin(&format!("{clients} clients, {}", subject.name));
                    let seed = options.seed + 1 + round as u64;
                    let _paused = subjects::pause_others(subject, &subjects)?;
                    run.undisturbed(|run| {
                        let times = ThreadTimes::begin(subject);
                        let length = Duration::from_secs(options.seconds);
                        let sample = |_: &mut Run| one(subject, size, clients, length, seed);
                        let figures = checkpoint::within(subject, length, &case, run, sample)?;
                        times.into_iter().for_each(|times| times.end(&case, run));
                        figures.iter().for_each(|(metric, value)| run.add(&case, &subject.name, metric, *value));
                        Ok(())
                    })?;
                    progress.end();
                }
            }
            Ok(())
        })?;
    }
    progress.finish();
    check::all(&subjects, run)
}

/// Measures one round on one subject.
fn one(
    subject: &Subject,
    size: Size,
    clients: usize,
    time: Duration,
    seed: u64,
) -> Result<Vec<(Metric, f64)>, BenchError> {
    let process = subject.server.process();
    let sample = terminal::run(subject, size, clients, time, seed, || process::usage_of_tree(process).cpu)?;
    let aborts = abort_figures(sample.aborts, sample.tally.transactions).filter(|_| subject.chooses_a_policy());
    Ok(figures(sample).into_iter().chain(aborts).collect())
}

/// Returns the aborts per commit for each [`AbortCause`].
pub fn abort_figures(aborts: [u64; 3], commits: u64) -> impl Iterator<Item = (Metric, f64)> {
    let metrics = AbortCause::NAMES.map(|cause| Metric::lower(&format!("aborts per commit: {cause}")));
    metrics.into_iter().zip(aborts.map(|count| count as f64 / commits.max(1) as f64))
}

fn figures(Sample { mut tally, seconds, cpu, .. }: Sample) -> Vec<(Metric, f64)> {
    let transactions = tally.transactions as f64;
    let new_orders = tally.new_order_millis.len() as f64;
    vec![
        (Metric::higher("tpmC"), new_orders * 60.0 / seconds),
        (Metric::higher("tps"), transactions / seconds),
        (Metric::lower("p50 ms"), stats::percentile(&mut tally.new_order_millis, 0.5)),
        (Metric::lower("p99 ms"), stats::percentile(&mut tally.new_order_millis, 0.99)),
        (Metric::lower("retried"), tally.retries as f64 * 1000.0 / transactions),
        (Metric::lower("server CPU us"), cpu.as_secs_f64() * 1e6 / transactions),
    ]
}
