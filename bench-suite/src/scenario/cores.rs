//! `measure-cores`: the capacity for single-row statements with two cores, relative to one core.
//!
//! On a small machine the clients compete with the server for CPUs, so wall time cannot show scaling. Capacity is
//! therefore statements per CPU second of the server's busiest thread, which is the bottleneck on a larger machine.
//! With few clients two cores often wait for work, and the cost of going to sleep counts as their CPU time.

use std::path::{Path, PathBuf};

use clap::{Args, ValueEnum};

use super::{initialize_pgbench, pgbench, summary, write_script};
use crate::error::BenchError;
use crate::server::{Cairn, Launch, SqlServer, free_address, query};
use crate::{process, stats};

/// Statements per sample, for all clients together.
const STATEMENTS: u32 = 320_000;
const SCALE: u32 = 10;

/// Options of `measure-cores`.
#[derive(Debug, Args)]
pub struct Options {
    /// The server binary.
    cairn: PathBuf,
    /// Number of rounds.
    #[arg(default_value_t = 7, value_parser = clap::value_parser!(u32).range(1..))]
    rounds: u32,
    /// How the server runs.
    #[arg(value_enum, default_value = "node")]
    layout: Layout,
    /// The statements to run.
    #[arg(value_enum, default_value = "reads")]
    workload: Workload,
    /// Number of pgbench clients.
    #[arg(long, env = "CLIENTS", default_value_t = 8, value_parser = clap::value_parser!(u32).range(1..))]
    clients: u32,
    /// Number of pgbench threads.
    #[arg(long, env = "THREADS", default_value_t = 1)]
    threads: u32,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
enum Layout {
    /// A single node in memory.
    Node,
    /// The leader of a cluster.
    Leader,
    /// A single node in memory, with the table sharded over its cores.
    Shards,
}

#[derive(Clone, Copy, Debug, ValueEnum)]
enum Workload {
    /// SELECT by primary key.
    Reads,
    /// UPDATE by primary key.
    Updates,
    /// Transaction blocks of three SELECTs by primary key.
    Blocks,
}

impl Workload {
    /// Returns the name and the statements of one transaction.
    fn transaction(self) -> (&'static str, &'static [&'static str]) {
        const READ: &str = "SELECT abalance FROM pgbench_accounts WHERE aid = :aid";
        match self {
            Self::Reads => ("reads", &[READ]),
            Self::Updates => ("updates", &["UPDATE pgbench_accounts SET abalance = abalance + 1 WHERE aid = :aid"]),
            Self::Blocks => ("blocks", &["BEGIN", READ, READ, READ, "COMMIT"]),
        }
    }
}

pub(super) fn measure(options: &Options, directory: &Path) -> Result<(), BenchError> {
    let (name, statements) = options.workload.transaction();
    let with_key = |statement: &&str| format!("\\set aid random(1, {})\n{statement}", SCALE * 100_000);
    let script = write_script(directory, &statements.iter().map(with_key).collect::<Vec<_>>().join(";\n"))?;
    let (one_core, two_cores) = (start(options, "1", directory)?, start(options, "2", directory)?);
    let mut rounds = Vec::new();
    for _ in 0..options.rounds {
        let (one, two) = (capacity(options, &one_core, &script)?, capacity(options, &two_cores, &script)?);
        rounds.push((two / one, one, two));
    }
    rounds.sort_by(|left, right| left.0.total_cmp(&right.0));
    for (ratio, one, two) in &rounds {
        println!("{ratio:.2} times: {two:.0} {name} with two cores, {one:.0} with one");
    }
    let mut ratios: Vec<f64> = rounds.iter().map(|round| round.0).collect();
    println!("median: {:.2}", stats::percentile(&mut ratios, 0.5));
    Ok(())
}

fn start(options: &Options, cores: &str, directory: &Path) -> Result<Cairn, BenchError> {
    let mut launch = Launch::new(&options.cairn, &directory.join(format!("cores{cores}")))?
        .args(&["--cores", cores])
        .settings(&["instance.pg.busy_poll=0"]);
    if options.layout == Layout::Leader {
        let address = free_address()?;
        launch = launch.args(&["--iproto-listen", &address, "--peer", &address]);
    } else {
        launch.data = None;
    }
    if options.layout == Layout::Shards {
        launch = launch.args(&["--shard-per-core"]);
    }
    let server = launch.start()?;
    initialize_pgbench(&server, SCALE)?;
    if options.layout == Layout::Shards {
        query(&server, "ALTER TABLE pgbench_accounts SET TIER cores DISTRIBUTED BY (aid)")?;
    }
    Ok(server)
}

/// Runs one sample and returns the transactions per CPU second of the server's busiest thread.
fn capacity(options: &Options, server: &Cairn, script: &Path) -> Result<f64, BenchError> {
    let per_client = STATEMENTS / options.workload.transaction().1.len() as u32 / options.clients;
    let mut command = pgbench(server);
    command.args(["-M", "prepared", "-c", &options.clients.to_string(), "-j", &options.threads.to_string()]);
    command.args(["-t", &per_client.to_string(), "-f"]).arg(script);
    let before = process::thread_cpu(server.process());
    summary(&mut command)?;
    let used = process::thread_cpu_since(server.process(), &before).into_iter();
    Ok(f64::from(per_client * options.clients) / used.max().unwrap_or_default().as_secs_f64())
}
