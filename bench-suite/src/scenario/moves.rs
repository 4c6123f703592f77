//! `measure-moves`: the duration of `SET TIER` for pgbench's accounts, and the longest concurrent transaction.

use std::path::{Path, PathBuf};
use std::process::Stdio;
use std::thread::sleep;
use std::time::{Duration, Instant};

use clap::Args;

use super::{HEALTHY_TIMEOUT, create, field, initialize_pgbench, pgbench, read};
use crate::error::BenchError;
use crate::pgbench::latency;
use crate::process::Background;
use crate::server::{Cluster, SqlServer, query};

/// How long pgbench runs before and after each move.
const MARGIN: Duration = Duration::from_secs(2);
const CHECK: &str = "select 'accounts and history agree: ' || \
    ((select sum(abalance) from pgbench_accounts) = (select sum(delta) from pgbench_history))";

/// Options of `measure-moves`.
#[derive(Debug, Args)]
pub struct Options {
    /// The server binary.
    cairn: PathBuf,
    /// pgbench scale factor.
    #[arg(default_value_t = 10)]
    scale: u32,
}

pub(super) fn measure(options: &Options, directory: &Path) -> Result<(), BenchError> {
    let tiers = ["-c", "cluster.tier.hot.replication_factor=1", "-c", "cluster.tier.cold.replication_factor=1"];
    let mut cluster = Cluster::bootstrap(&options.cairn, directory, 1, &tiers)?;
    cluster.wait_until_healthy("", HEALTHY_TIMEOUT)?;
    for tier in ["cold", "hot"] {
        cluster.join(&["--tier", tier])?;
        cluster.wait_until_healthy(&format!("{tier}/1"), HEALTHY_TIMEOUT)?;
    }
    let server = cluster.server(0);
    initialize_pgbench(server, options.scale)?;
    for tier in ["cold", "hot", "default"] {
        move_accounts(server, tier, directory)?;
    }
    println!("{}", query(server, CHECK)?);
    Ok(())
}

fn move_accounts(server: &dyn SqlServer, tier: &str, directory: &Path) -> Result<(), BenchError> {
    let (prefix, errors) = (directory.join("latency"), directory.join("pgbench.stderr"));
    let mut command = pgbench(server);
    command.args(["-N", "-M", "prepared", "-c", "4", "-R", "200", "-T", "3600", "--max-tries", "10"]);
    command.args(["-l", "--log-prefix"]).arg(&prefix).stdout(Stdio::null()).stderr(create(&errors)?);
    let mut clients = Background::spawn(&mut command)?;
    sleep(MARGIN);
    let begun = Instant::now();
    query(server, &format!("alter table pgbench_accounts set tier {tier}"))?;
    let seconds = begun.elapsed().as_secs_f64();
    sleep(MARGIN);
    // pgbench treats SIGALRM as the end of its run, and flushes its log.
    if !clients.stop("-ALRM")?.success() {
        return Err(BenchError::Program { program: "pgbench".to_owned(), output: read(&errors)? });
    }
    println!("to {tier} in {seconds:.0} s: {}", summarize(&latency::take_log(&prefix)?));
    Ok(())
}

/// Summarizes the log of a rate-limited pgbench run. The third field is the time since the scheduled start, or a word
/// if the transaction failed. The seventh is the schedule lag, which is subtracted.
fn summarize(log: &str) -> String {
    let micros: Vec<f64> = log.lines().filter_map(|line| Some(field(line, 2)? - field(line, 6)?)).collect();
    let transactions = log.lines().count();
    let longest = micros.iter().copied().fold(0.0, f64::max) / 1e3;
    format!("{transactions} transactions, {} failed, the longest took {longest:.0} ms", transactions - micros.len())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn schedule_lag_is_subtracted_and_failures_are_counted() {
        let log = "0 1 9000 0 1700 5 8000 0\n1 1 5000 0 1700 6 1000 2\n2 1 failed 0 1700 7 10 9\n";
        assert_eq!(summarize(log), "3 transactions, 1 failed, the longest took 4 ms");
    }
}
