//! `scale`: the CPU cost of transaction blocks on several shards, and the rate that it projects for as many machines.
//!
//! One shard gets as many clients as the plain node, so that its commits form groups of the same size. The cost of a
//! transaction is the CPU time of all instances. Equal machines with a load of their own each would share that cost, so
//! N of them reach N divided by the cost, in units of one plain node. This *projection* omits the network's latency. The
//! control is N separate databases, which must project N.
//!
//! The other shards then get only the transactions that leave the first, and sync almost each alone. On real machines
//! those would join the groups of their own clients. `--load-all` includes that, at the price of crowded processors.
//!
//! The cost excludes what the instances use while idle. Each machine pays that once, but here the transactions of one
//! shard would pay it for all.

mod address;
pub mod cluster;
mod deployment;
mod sample;
mod workload;

use std::path::{Path, PathBuf};

use clap::{Args, value_parser};

use self::deployment::Deployment;
pub use self::deployment::Layout;
use self::sample::{HEADER, Sample};
use self::workload::{Bank, Placement, Shards};
use crate::error::BenchError;
use crate::server::binary;
use crate::steal::Disturbed;

/// How often a timed sample is repeated after CPU steal, which makes commit groups smaller and so raises the cost.
const REPETITIONS_MAX: usize = 3;

/// Options of `scale`.
#[derive(Debug, Args)]
pub struct Options {
    /// The server binary. The default is `CAIRN_BIN`, or else the release build.
    pub cairn: Option<PathBuf>,
    /// Numbers of shards. A single shard has one placement, because no block can leave it.
    #[arg(long, value_delimiter = ',', default_value = "1,2,4,8", value_parser = value_parser!(u32).range(1..=64))]
    pub shards: Vec<u32>,
    /// What a shard runs on.
    #[arg(long, value_enum, default_value_t = Layout::Cores)]
    pub layout: Layout,
    /// Number of rounds. Each takes one sample of every row.
    #[arg(long, default_value_t = 1, value_parser = value_parser!(u32).range(1..))]
    pub rounds: u32,
    /// Give every shard and every separate database its clients. The separate databases are then the unit.
    #[arg(long)]
    pub load_all: bool,
    /// A setting of every server.
    #[arg(long = "setting", value_name = "KEY=VALUE")]
    pub settings: Vec<String>,
    /// The transactions and their clients.
    #[command(flatten)]
    pub workload: Workload,
}

/// The options that `scale` and `scale-cluster` share.
#[derive(Debug, Args)]
pub struct Workload {
    /// Percentages of blocks that write to two shards.
    #[arg(long, value_delimiter = ',', default_value = "0,1,10", value_parser = value_parser!(u32).range(..=100))]
    pub crossing: Vec<u32>,
    /// Duration of each sample.
    #[arg(long, default_value_t = 9, value_parser = value_parser!(u32).range(1..))]
    pub seconds: u32,
    /// Transactions per client in each sample, instead of a duration.
    #[arg(long, conflicts_with = "seconds", value_parser = value_parser!(u32).range(1..))]
    pub transactions: Option<u32>,
    /// Number of clients of each shard that is under load.
    #[arg(long, default_value_t = 32, value_parser = value_parser!(u32).range(1..=1000))]
    pub clients: u32,
    /// The query protocol.
    #[arg(long, default_value = "prepared", value_parser = ["simple", "extended", "prepared"])]
    pub protocol: String,
    /// Debit through a ledger table with a serial key, two foreign keys and a trigger.
    #[arg(long)]
    pub ledger: bool,
    /// Send each transfer as one call of a PL/pgSQL function with the block's statements.
    #[arg(long, conflicts_with = "ledger")]
    pub routine: bool,
}

impl Workload {
    fn placements(&self, shards: u32) -> Vec<Placement> {
        let fixed = self.crossing.iter().map(|&crossing_percent| Placement::Fixed { crossing_percent });
        if shards == 1 { vec![Placement::LOCAL] } else { fixed.chain([Placement::Random]).collect() }
    }
}

/// Runs the benchmark with its servers in `directory`, and returns a Markdown table.
///
/// # Errors
/// If a server or pgbench fails, or if the balances do not match the committed transactions.
pub fn measure(options: &Options, directory: &Path) -> Result<String, BenchError> {
    let cairn = options.cairn.clone().map_or_else(binary, Ok)?;
    let load = |mut deployment: Deployment| {
        let load_one = |(number, shards): (usize, &Shards)| {
            Bank::create_schema(&shards.database)?;
            Bank::load(&options.workload, shards.clone(), &directory.join(format!("script{number}")))
        };
        let banks: Result<Vec<Bank<'_>>, BenchError> = deployment.databases.iter().enumerate().map(load_one).collect();
        banks.map(|banks| {
            deployment.measure_idle_load();
            (deployment, banks)
        })
    };
    let (plain, mut plain_bank) = load(Deployment::separate(&cairn, options, 1, &directory.join("plain"))?)?;
    let again_max: usize = if options.workload.transactions.is_some() { 0 } else { REPETITIONS_MAX };
    let mut disturbed = Disturbed { again_max, ..Disturbed::default() };
    let mut table = vec![HEADER.map(str::to_owned).to_vec()];
    for (position, &shards) in options.shards.iter().enumerate() {
        let place = |name: &str| directory.join(format!("{name}{position}"));
        let (separate, mut separate_bank) = load(Deployment::separate(&cairn, options, shards, &place("separate"))?)?;
        let (sharded, mut bank) = load(Deployment::sharded(&cairn, options, shards, &place("sharded"))?)?;
        let (mut baseline, mut control) = (Sample::default(), Sample::default());
        let mut samples: Vec<_> =
            options.workload.placements(shards).into_iter().map(|it| (it, Sample::default())).collect();
        // The speed of a machine drifts, so the samples that are compared alternate.
        for _ in 0..options.rounds {
            baseline.add(disturbed.repeat(|| Sample::take(&plain, &mut plain_bank, Placement::LOCAL))?);
            control.add(disturbed.repeat(|| Sample::take(&separate, &mut separate_bank, Placement::LOCAL))?);
            for (placement, sum) in &mut samples {
                sum.add(disturbed.repeat(|| Sample::take(&sharded, &mut bank, *placement))?);
            }
        }
        let unit: &Sample = if options.load_all { &control } else { &baseline };
        table.extend([baseline.cells(1, "plain node", unit), control.cells(shards, "separate databases", unit)]);
        table.extend(samples.iter().map(|(placement, sum)| sum.cells(shards, &placement.to_string(), unit)));
    }
    if let Some(note) = disturbed.note() {
        eprintln!("{note}");
    }
    Ok(markdown(&table))
}

/// Formats a header and its rows with right-aligned columns.
fn markdown(table: &[Vec<String>]) -> String {
    let width = |column: usize| table.iter().map(|row| row[column].len()).max().unwrap_or(0);
    let line = |row: &Vec<String>| {
        let cells: Vec<_> = row.iter().enumerate().map(|(at, cell)| format!("{cell:>0$}", width(at))).collect();
        format!("| {} |\n", cells.join(" | "))
    };
    let rule = (0..table[0].len()).map(|column| format!("{:->1$}", ":", width(column))).collect();
    [&table[0], &rule].into_iter().chain(&table[1..]).map(line).collect()
}
