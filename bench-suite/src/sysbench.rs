//! sysbench's OLTP scripts, run by the unmodified `sysbench` program.
//!
//! | metric | meaning |
//! |---|---|
//! | `tps` | transactions per second |
//! | `server CPU us` | CPU time of the server's processes per transaction |
//! | `retries` | failed attempts per committed transaction |

use std::path::Path;
use std::process::Command;
use std::time::Duration;

use clap::Args;

use crate::error::{BenchError, output};
use crate::hook::Hook;
use crate::progress::Progress;
use crate::run::{Metric, Run};
use crate::server::threads::ThreadTimes;
use crate::server::{self, Subject, Transport, checkpoint, subjects};
use crate::{interleave, process};

const SCRIPTS: &str = "oltp_read_only,oltp_read_write,oltp_update_index,oltp_insert,select_random_ranges";

/// Options of the workload.
#[derive(Clone, Debug, Args)]
#[non_exhaustive]
pub struct Options {
    /// sysbench's scripts.
    #[arg(long, value_delimiter = ',', default_value = SCRIPTS)]
    pub scripts: Vec<String>,
    /// Rows in each of the two tables. A row has about 200 bytes.
    #[arg(long, default_value_t = 200_000)]
    pub rows: u64,
    /// The distribution of the keys, as for sysbench's `--rand-type`.
    #[arg(long, default_value = "special")]
    pub distribution: String,
    /// Number of clients.
    #[arg(long, default_value_t = 8)]
    pub clients: u32,
    /// Systems to measure, as for `pgbench`. `vinyl:32` and `postgres:32` have a cache of 32 MiB.
    #[arg(long, value_delimiter = ',', default_value = "memtx,vinyl,postgres")]
    pub subjects: Vec<String>,
    /// Number of rounds; each takes one sample.
    #[arg(long, default_value_t = 3)]
    pub rounds: usize,
    /// Seconds per sample.
    #[arg(long, default_value_t = 5, value_parser = clap::value_parser!(u32).range(1..))]
    pub seconds: u32,
}

/// Loads all servers and measures each script in interleaved rounds.
///
/// # Errors
/// If Cairn, sysbench or psql is missing, or sysbench fails.
pub fn measure(options: &Options, hook: &Hook, run: &mut Run, directory: &Path) -> Result<(), BenchError> {
    let subjects = subjects::start(&options.subjects, run, directory)?;
    for subject in subjects.iter().filter(|subject| !subject.shared) {
        sysbench(subject, options, &["oltp_read_write", "prepare"])?;
        server::query(subject.server.as_ref(), "vacuum analyze")?;
        server::query(subject.server.as_ref(), "checkpoint")?;
    }
    let progress = Progress::new(options.scripts.len());
    for script in &options.scripts {
        progress.begin(script);
        hook.around(|| {
            for place in (0..options.rounds).flat_map(|round| interleave::order(subjects.len(), round)) {
                let _paused = subjects::pause_others(&subjects[place], &subjects)?;
                run.undisturbed(|run| sample(&subjects[place], options, script, run))?;
            }
            Ok(())
        })?;
        progress.end();
    }
    progress.finish();
    Ok(())
}

fn sample(subject: &Subject, options: &Options, script: &str, run: &mut Run) -> Result<(), BenchError> {
    let cpu = || process::usage_of_tree(subject.server.process()).cpu;
    let (threads, time) = (format!("--threads={}", options.clients), format!("--time={}", options.seconds));
    let (case, length) = ([("script".to_owned(), script.to_owned())], Duration::from_secs(options.seconds.into()));
    let (before, thread_times) = (cpu(), ThreadTimes::begin(subject));
    let load = |_: &mut Run| sysbench(subject, options, &[&threads, &time, script, "run"]);
    let report = checkpoint::within(subject, length, &case, run, load)?;
    let micros = cpu().saturating_sub(before).as_secs_f64() * 1e6;
    let (count, rate) = transactions(&report).ok_or_else(|| BenchError::parse("the transaction rate", &report))?;
    run.add(&case, &subject.name, &Metric::higher("tps"), rate);
    thread_times.into_iter().for_each(|times| times.end(&case, run));
    run.add(&case, &subject.name, &Metric::lower("server CPU us"), micros / count);
    let (retries, _) = counter(&report, "ignored errors:").ok_or_else(|| BenchError::parse("the retries", &report))?;
    run.add(&case, &subject.name, &Metric::lower("retries"), retries / count);
    Ok(())
}

fn sysbench(subject: &Subject, options: &Options, arguments: &[&str]) -> Result<String, BenchError> {
    let mut command = subject.program("sysbench", Transport::Tcp);
    connect(&mut command, subject.server.port());
    command.args(["--tables=2", &format!("--table-size={}", options.rows)]);
    output(command.arg(format!("--rand-type={}", options.distribution)).args(arguments))
}

/// Adds sysbench's arguments for a local server.
pub(crate) fn connect(command: &mut Command, port: u16) {
    command.args(["--db-driver=pgsql", "--pgsql-host=127.0.0.1", "--pgsql-user=postgres", "--pgsql-db=postgres"]);
    command.arg(format!("--pgsql-port={port}"));
}

/// Returns the number of transactions in sysbench's report, and their rate.
pub(crate) fn transactions(report: &str) -> Option<(f64, f64)> {
    counter(report, "transactions:")
}

/// Returns the count and the rate on the report's line with this label.
fn counter(report: &str, label: &str) -> Option<(f64, f64)> {
    let line = report.lines().find_map(|line| line.trim_start().strip_prefix(label))?;
    let (count, rate) = line.split_once('(')?;
    Some((count.trim().parse().ok()?, rate.split(' ').next()?.parse().ok()?))
}

#[cfg(test)]
mod tests {
    use super::transactions;

    #[test]
    fn the_report_gives_count_and_rate() {
        let report = "    total:   160\n    transactions:       10  (2.50 per sec.)\n    queries: 160 (40.00 per sec.)";
        assert_eq!(transactions(report), Some((10.0, 2.5)));
        assert_eq!(transactions("FATAL: no connection"), None);
    }
}
