//! `scale`: the capacity and CPU cost of transaction blocks with one shard per core, relative to a plain node.
//!
//! Capacity is transactions per CPU second of the server's busiest thread, so it can be measured with more shards than
//! processors. The plain node runs before each sharded server, and the sum of its samples is the baseline.

mod sample;
mod workload;

use std::path::{Path, PathBuf};

use clap::{Args, value_parser};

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
    /// Number of clients. Use a multiple of each number of shards, for an even load.
    #[arg(long, default_value_t = 32, value_parser = value_parser!(u32).range(1..=1000))]
    pub clients: u32,
    /// The query protocol.
    #[arg(long, default_value = "prepared", value_parser = ["simple", "extended", "prepared"])]
    pub protocol: String,
}

/// Runs the benchmark with its servers in `directory`, and returns a Markdown table.
///
/// # Errors
/// If a server or pgbench fails, or if the balances do not match the committed transactions.
pub fn measure(options: &Options, directory: &Path) -> Result<String, BenchError> {
    let cairn = options.cairn.clone().map_or_else(binary, Ok)?;
    let mut plain = Bank::start(options, &cairn, None, &directory.join("plain"))?;
    let (mut baseline, mut rows) = (Sample::default(), Vec::new());
    for (position, &shards) in options.shards.iter().enumerate() {
        baseline.add(&plain.run(Placement::LOCAL, options.seconds)?);
        let mut bank = Bank::start(options, &cairn, Some(shards), &directory.join(position.to_string()))?;
        let fixed = options.crossing.iter().map(|&crossing_percent| Placement::Fixed { crossing_percent });
        let placements = if shards == 1 { vec![Placement::LOCAL] } else { fixed.chain([Placement::Random]).collect() };
        for placement in placements {
            rows.push((shards.to_string(), placement.to_string(), bank.run(placement, options.seconds)?));
        }
    }
    let mut table = vec![HEADER.map(str::to_owned).to_vec(), baseline.cells("plain", "", &baseline)];
    table.extend(rows.iter().map(|(shards, blocks, sample)| sample.cells(shards, blocks, &baseline)));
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
