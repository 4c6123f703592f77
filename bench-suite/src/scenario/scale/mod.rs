//! `scale`: the capacity and CPU cost of transaction blocks on several shards.
//!
//! Capacity is transactions per CPU second of the busiest thread or process, so it can be measured with more shards than
//! processors. The ideal is the capacity of as many separate unsharded databases, loaded at the same time. One plain
//! node runs before each sharded database, and the sum of its samples is the other baseline.

mod deployment;
mod sample;
mod workload;

use std::path::{Path, PathBuf};

use clap::{Args, value_parser};

use self::deployment::Deployment;
pub use self::deployment::Layout;
use self::sample::{HEADER, Sample};
use self::workload::{Bank, Placement};
use crate::error::BenchError;
use crate::server::binary;

/// Options of `scale`.
#[derive(Debug, Args)]
pub struct Options {
    /// The server binary. The default is `CAIRN_BIN`, or else the release build.
    pub cairn: Option<PathBuf>,
    /// Numbers of shards. A single shard has one row, because no block can leave it.
    #[arg(long, value_delimiter = ',', default_value = "1,2,4,8", value_parser = value_parser!(u32).range(1..=64))]
    pub shards: Vec<u32>,
    /// Percentages of blocks that write to two shards.
    #[arg(long, value_delimiter = ',', default_value = "0,1,10", value_parser = value_parser!(u32).range(..=100))]
    pub crossing: Vec<u32>,
    /// Duration of each sample.
    #[arg(long, default_value_t = 9, value_parser = value_parser!(u32).range(1..))]
    pub seconds: u32,
    /// Transactions per client in each sample, instead of a duration.
    #[arg(long, conflicts_with = "seconds", value_parser = value_parser!(u32).range(1..))]
    pub transactions: Option<u32>,
    /// Number of clients. Use a multiple of each number of shards, for an even load.
    #[arg(long, default_value_t = 32, value_parser = value_parser!(u32).range(1..=1000))]
    pub clients: u32,
    /// The query protocol.
    #[arg(long, default_value = "prepared", value_parser = ["simple", "extended", "prepared"])]
    pub protocol: String,
    /// What a shard runs on.
    #[arg(long, value_enum, default_value_t = Layout::Cores)]
    pub layout: Layout,
    /// Debit through a ledger table with a serial key, two foreign keys and a trigger.
    #[arg(long)]
    pub ledger: bool,
    /// A setting of every server.
    #[arg(long = "setting", value_name = "KEY=VALUE")]
    pub settings: Vec<String>,
}

/// Runs the benchmark with its servers in `directory`, and returns a Markdown table.
///
/// # Errors
/// If a server or pgbench fails, or if the balances do not match the committed transactions.
pub fn measure(options: &Options, directory: &Path) -> Result<String, BenchError> {
    let cairn = options.cairn.clone().map_or_else(binary, Ok)?;
    let separate = |count: u32, name: &str| {
        Bank::load(options, Deployment::separate(&cairn, options, count, &directory.join(name))?, directory)
    };
    let mut plain = separate(1, "plain")?;
    let (mut baseline, mut results) = (Sample::default(), Vec::new());
    for (position, &shards) in options.shards.iter().enumerate() {
        baseline.add(&plain.run(Placement::LOCAL, options.seconds)?);
        let ideal = separate(shards, &format!("ideal{position}"))?.run(Placement::LOCAL, options.seconds)?;
        let sharded = Deployment::sharded(&cairn, options, shards, &directory.join(position.to_string()))?;
        let mut bank = Bank::load(options, sharded, directory)?;
        let fixed = options.crossing.iter().map(|&crossing_percent| Placement::Fixed { crossing_percent });
        let placements = if shards == 1 { vec![Placement::LOCAL] } else { fixed.chain([Placement::Random]).collect() };
        let mut samples = Vec::new();
        for placement in placements {
            samples.push((placement.to_string(), bank.run(placement, options.seconds)?));
        }
        results.push((shards.to_string(), ideal, samples));
    }
    let mut table = vec![HEADER.map(str::to_owned).to_vec(), baseline.cells("plain", "", &baseline, &baseline)];
    for (shards, ideal, samples) in &results {
        table.extend(samples.iter().map(|(blocks, sample)| sample.cells(shards, blocks, &baseline, ideal)));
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
    let rule = (0..HEADER.len()).map(|column| format!("{:->1$}", ":", width(column))).collect();
    [&table[0], &rule].into_iter().chain(&table[1..]).map(line).collect()
}
