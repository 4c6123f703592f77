//! `measure-joining`: a leader's pgbench throughput before, during and after a new replica copies its data.

use std::path::{Path, PathBuf};
use std::process::Stdio;
use std::thread::sleep;
use std::time::{Duration, Instant};

use clap::Args;

use super::{create, field, initialize_pgbench, pgbench, read};
use crate::error::BenchError;
use crate::process::Background;
use crate::server::{Cluster, query};

/// Rows have 1 kB, so one batch is a tenth of a gigabyte.
const BATCH_ROWS: u64 = 100_000;
const WARM_UP_SECONDS: u64 = 3;
const SECONDS_BEFORE: u64 = 15;
const SECONDS_AFTER: u64 = 10;
const JOIN_TIMEOUT: Duration = Duration::from_secs(3600);

/// Options of `measure-joining`.
#[derive(Debug, Args)]
pub struct Options {
    /// The server binary.
    cairn: PathBuf,
    /// Size of the data to copy, in addition to pgbench's tables.
    #[arg(default_value_t = 5)]
    gigabytes: u64,
}

pub(super) fn measure(options: &Options, directory: &Path) -> Result<(), BenchError> {
    let mut cluster = Cluster::bootstrap(&options.cairn, directory, 2, &[])?;
    cluster.server_mut(0).retry_query("create table big (id int primary key, v text)")?;
    let leader = cluster.server(0);
    initialize_pgbench(leader, 10)?;
    for batch in 0..options.gigabytes * 10 {
        let rows = format!("generate_series({}, {})", batch * BATCH_ROWS + 1, (batch + 1) * BATCH_ROWS);
        query(leader, &format!("insert into big select i, repeat(md5(i::text), 31) from {rows} i"))?;
    }
    query(leader, "checkpoint")?;

    let log = directory.join("progress");
    let mut command = pgbench(leader);
    command.args(["-N", "-M", "prepared", "-c", "8", "-T", "3600", "-P", "1"]);
    let _clients = Background::spawn(command.stdout(Stdio::null()).stderr(create(&log)?))?;
    sleep(Duration::from_secs(SECONDS_BEFORE));
    let begun = Instant::now();
    cluster.join(&[])?;
    cluster.wait_until_healthy("well: 2 ", JOIN_TIMEOUT)?;
    let seconds = begun.elapsed().as_secs_f64().round() as u64;
    sleep(Duration::from_secs(SECONDS_AFTER));

    let (progress, joined) = (read(&log)?, SECONDS_BEFORE + seconds);
    let before = mean_tps(&progress, WARM_UP_SECONDS, SECONDS_BEFORE);
    let during = mean_tps(&progress, SECONDS_BEFORE, joined);
    let after = mean_tps(&progress, joined + 1, joined + SECONDS_AFTER - 1);
    println!(
        "{} GB copied in {seconds} s. Transactions per second (pgbench -N, 8 clients): \
         {before:.0} before, {during:.0} during the copy, {after:.0} with two replicas",
        options.gigabytes
    );
    Ok(())
}

/// Averages the lines `progress: 4.0 s, 6438.2 tps, ...` in the seconds `(from, to]`. Returns 0 if there are none.
fn mean_tps(progress: &str, from: u64, to: u64) -> f64 {
    let reports = progress.lines().filter(|line| line.starts_with("progress:"));
    let within = reports.filter(|line| field(line, 1).is_some_and(|at| at > from as f64 && at <= to as f64));
    let rates: Vec<f64> = within.filter_map(|line| field(line, 3)).collect();
    if rates.is_empty() { 0.0 } else { rates.iter().sum::<f64>() / rates.len() as f64 }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_reports_within_the_interval_are_averaged() {
        let progress = "progress: 1.0 s, 900.0 tps, lat 1 ms\nprogress: 2.0 s, 100.0 tps, lat 1 ms\n\
            pgbench: 2.5 s, 7 tps\nprogress: 3.0 s, 300.0 tps, lat 1 ms\nprogress: 4.0 s, 900.0 tps, lat 1 ms\n";
        assert_eq!(mean_tps(progress, 1, 3), 200.0);
        assert_eq!(mean_tps(progress, 4, 9), 0.0);
    }
}
