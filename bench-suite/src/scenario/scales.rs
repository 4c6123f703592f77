//! `measure-scales`: TPC-H at scale factor 10 relative to scale factor 1, using each query's best round.
//!
//! The tables use vinyl and have only their primary keys. The data directories are kept for later runs, because
//! loading can take an hour. The first two rounds of a query fill the column cache.

use std::collections::BTreeMap;
use std::fs::File;
use std::path::{Path, PathBuf};
use std::thread::sleep;
use std::time::Duration;

use clap::Args;

use super::{create, field, write_script};
use crate::error::{BenchError, output};
use crate::queries::Benchmark;
use crate::server::{Cairn, Launch, SqlServer, psql, query};
use crate::{process, tpch};

const SETTINGS: [&str; 3] =
    ["instance.analytics.copies=5G", "instance.analytics.memory=2G", "instance.analytics.budget=3G"];
const IDLE_INTERVAL: Duration = Duration::from_secs(5);

/// Milliseconds by query number.
type Times = BTreeMap<u8, f64>;

/// Options of `measure-scales`.
#[derive(Debug, Args)]
pub struct Options {
    /// The server binary.
    cairn: PathBuf,
    /// Contains `tpch-1` and `tpch-10` from `bench-suite tpch-data`. The first run loads them into databases there.
    directory: PathBuf,
    /// Number of rounds; 0 only loads the data.
    #[arg(default_value_t = 6)]
    rounds: u32,
}

pub(super) fn measure(options: &Options, temporary: &Path) -> Result<(), BenchError> {
    let benchmark = tpch::benchmark();
    let servers = [start(options, &benchmark, 1, temporary)?, start(options, &benchmark, 10, temporary)?];
    let queries: Vec<String> =
        benchmark.queries.iter().map(|(number, text)| format!("\\echo query {number}\n{text}")).collect();
    let script = write_script(temporary, &format!("\\timing on\n{}", queries.join("\n")))?;
    let mut best = [Times::new(), Times::new()];
    for _ in 0..options.rounds {
        for (server, best) in servers.iter().zip(&mut best) {
            let text = output(psql::command(server).args(["-o", "/dev/null", "-f"]).arg(&script))?;
            for (number, millis) in parse_times(&text) {
                let fastest = best.entry(number).or_insert(millis);
                *fastest = fastest.min(millis);
            }
        }
    }
    if options.rounds > 0 {
        let [small, large] = &best;
        for ((number, small), large) in small.iter().zip(large.values()) {
            print_row(&number.to_string(), *small, *large);
        }
        print_row("all", small.values().sum(), large.values().sum());
        if let Some(bytes) = process::peak_memory_bytes(servers[1].process()) {
            println!("peak memory at scale factor 10: {:.1} GiB", bytes as f64 / f64::from(1 << 30));
        }
    }
    // A clean shutdown writes a checkpoint, so that the next run does not replay the load.
    servers.into_iter().try_for_each(Cairn::stop)
}

fn print_row(name: &str, small: f64, large: f64) {
    println!("{name:5} {small:8.0} ms {large:8.0} ms {:5.1} times", large / small);
}

/// Starts the server for one scale factor, loads it unless an earlier run did, and waits until it is idle.
fn start(options: &Options, benchmark: &Benchmark, scale: u32, temporary: &Path) -> Result<Cairn, BenchError> {
    let name = format!("vinyl-{scale}");
    let (data, marker) = (options.directory.join(&name), options.directory.join(format!("{name}.loaded")));
    let loaded = marker.exists();
    if !loaded && data.exists() {
        std::fs::remove_dir_all(&data).map_err(BenchError::io("remove", &data))?;
    }
    let mut launch = Launch::new(&options.cairn, &temporary.join(&name))?.engine("vinyl").settings(&SETTINGS);
    launch.data = Some(data);
    let server = launch.start()?;
    if !loaded {
        load(&server, benchmark, &options.directory.join(format!("tpch-{scale}")))?;
        create(&marker)?;
    }
    wait_until_idle(&server);
    Ok(server)
}

/// Loads each table with a single `COPY`, which takes the server's bulk load path for empty tables.
fn load(server: &Cairn, benchmark: &Benchmark, files: &Path) -> Result<(), BenchError> {
    query(server, &benchmark.schema)?;
    for table in &benchmark.tables {
        let path = files.join(table);
        let rows = File::open(&path).map_err(BenchError::io("open", &path))?;
        let copy = format!("copy {table} from stdin with (format csv, delimiter '|')");
        output(psql::command(server).arg("-c").arg(copy).stdin(rows))?;
    }
    query(server, "analyze").map(drop)
}

/// Waits until the server uses less than 5 % of a CPU, which means that RocksDB has finished its compactions.
fn wait_until_idle(server: &Cairn) {
    let cpu = || process::usage_of_tree(server.process()).cpu;
    loop {
        let before = cpu();
        sleep(IDLE_INTERVAL);
        if cpu().saturating_sub(before) < IDLE_INTERVAL / 20 {
            return;
        }
    }
}

/// Sums psql's `Time:` lines under the preceding `query N` line. A query may consist of several statements.
fn parse_times(text: &str) -> Times {
    let (mut times, mut current) = (Times::new(), 0);
    for line in text.lines() {
        if let Some(number) = line.strip_prefix("query ").and_then(|number| number.parse::<u8>().ok()) {
            current = number;
        } else if let Some(millis) = line.strip_prefix("Time:").and_then(|rest| field(rest, 0)) {
            *times.entry(current).or_default() += millis;
        }
    }
    times
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_statements_of_a_query_are_summed() {
        let text = "query 14\nTime: 2.500 ms\nquery 15\nTime: 1.000 ms\nTime: 1200.000 ms (00:01.200)\n";
        assert_eq!(parse_times(text), Times::from([(14, 2.5), (15, 1201.0)]));
    }
}
