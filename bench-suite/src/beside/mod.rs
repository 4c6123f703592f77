//! Workload isolation: how analytical queries and short transactions slow each other down on one server.
//!
//! pgbench runs alone, and then concurrently with connections that repeat TPC-H queries. The queries run alone, and
//! then concurrently with pgbench limited to a tenth of the throughput that it just reached.
//!
//! | metric | meaning |
//! |---|---|
//! | `tps`, `p99 us` | pgbench's throughput and latency |
//! | `report ms` | total time of the selected queries, run sequentially |

use std::path::{Path, PathBuf};
use std::process::Stdio;
use std::time::Instant;

use clap::Args;

use crate::error::{BenchError, output};
use crate::hook::Hook;
use crate::interleave;
use crate::pgbench::{latency, output as summary};
use crate::process::Background;
use crate::progress::Progress;
use crate::queries::{self, Benchmark};
use crate::run::{Metric, Run};
use crate::server::{Subject, Transport, client, subjects};
use crate::tpch;

/// Options of the workload.
#[derive(Clone, Debug, Args)]
pub struct Options {
    /// Servers to measure, as for `pgbench`.
    #[arg(long, value_delimiter = ',', default_value = "memtx,postgres")]
    pub subjects: Vec<String>,
    /// Directory written by `bench-suite tpch-data`.
    #[arg(long)]
    pub data: PathBuf,
    /// Numbers of the TPC-H queries to run, in order.
    #[arg(long, value_delimiter = ',', default_value = "1,3,5,6,10,12,14,18,19")]
    pub queries: Vec<u8>,
    /// Number of connections that repeat the queries.
    #[arg(long, default_value_t = 2)]
    pub reports: usize,
    /// pgbench scale factor.
    #[arg(long, default_value_t = 10)]
    pub scale: u32,
    /// Number of pgbench clients.
    #[arg(long, default_value_t = 8)]
    pub clients: u32,
    /// Duration of each pgbench run, in seconds.
    #[arg(long, default_value_t = 10)]
    pub seconds: u32,
    /// Number of rounds; each takes one sample.
    #[arg(long, default_value_t = 4)]
    pub rounds: usize,
}

/// Loads all servers and measures them in interleaved rounds.
///
/// # Errors
/// If Cairn, psql or pgbench is missing or fails, or a query fails.
pub fn measure(options: &Options, hook: &Hook, run: &mut Run, directory: &Path) -> Result<(), BenchError> {
    let benchmark = tpch::benchmark();
    let subjects = subjects::start(&options.subjects, run, directory)?;
    for subject in subjects.iter().filter(|subject| !subject.shared) {
        queries::load(subject, &benchmark, &options.data)?;
        output(subject.program("pgbench", Transport::Tcp).args(["-i", "-q", "-s", &options.scale.to_string()]))?;
    }
    let texts = texts(&benchmark, &options.queries);
    let script = directory.join("report.sql");
    std::fs::write(&script, texts.join("\n")).map_err(BenchError::io("write", &script))?;
    let progress = Progress::new(options.rounds * subjects.len());
    for round in 0..options.rounds {
        for place in interleave::order(subjects.len(), round) {
            let subject = &subjects[place];
            progress.begin(&subject.name);
            let _paused = subjects::pause_others(subject, &subjects)?;
            hook.around(|| one(options, &texts, subject, run, directory))?;
            progress.end();
        }
    }
    progress.finish();
    Ok(())
}

fn texts(benchmark: &Benchmark, wanted: &[u8]) -> Vec<String> {
    let text =
        |wanted: &u8| benchmark.queries.iter().find(|(number, _)| number == wanted).map(|(_, text)| text.clone());
    wanted.iter().filter_map(text).collect()
}

fn one(
    options: &Options,
    texts: &[String],
    subject: &Subject,
    run: &mut Run,
    directory: &Path,
) -> Result<(), BenchError> {
    let case =
        |work: &str, beside: &str| [("work", work), ("beside", beside)].map(|(key, value)| (key.into(), value.into()));
    let alone = transactions(options, subject, directory)?;
    let script = directory.join("report.sql");
    let reports =
        ["-c".to_owned(), options.reports.to_string(), "-f".to_owned(), script.to_string_lossy().into_owned()];
    let load = start_load(subject, &reports)?;
    let beside = transactions(options, subject, directory);
    drop(load);
    for (beside, (tps, p99)) in [("nothing", alone), ("endless reports", beside?)] {
        run.add(&case("pgbench", beside), &subject.name, &Metric::higher("tps"), tps);
        run.add(&case("pgbench", beside), &subject.name, &Metric::lower("p99 us"), p99);
    }
    // Discard one run: it is still throttled because of the preceding load, and it fills the column caches that the
    // background connections did not reach.
    report(texts, subject)?;
    let quiet = report(texts, subject)?;
    let rate = format!("{:.0}", (alone.0 / 10.0).max(1.0));
    let load =
        start_load(subject, &["-M", "prepared", "-c", &options.clients.to_string(), "-R", &rate].map(str::to_owned))?;
    // Discard the first run: pgbench's startup uses a CPU without sending transactions.
    let beside = report(texts, subject).and_then(|_| report(texts, subject));
    drop(load);
    for (beside, millis) in [("nothing", quiet), ("a tenth of pgbench", beside?)] {
        run.add(&case("report", beside), &subject.name, &Metric::lower("report ms"), millis);
    }
    Ok(())
}

/// Runs pgbench and returns its throughput and p99 latency.
fn transactions(options: &Options, subject: &Subject, directory: &Path) -> Result<(f64, f64), BenchError> {
    let prefix = directory.join("latency");
    let mut command = subject.program("pgbench", Transport::Tcp);
    command.args(["-n", "-M", "prepared", "-j", "1", "-c", &options.clients.to_string()]);
    command.args(["-T", &options.seconds.to_string(), "-l", "--log-prefix", &prefix.to_string_lossy()]);
    let tps = summary::parse(&output(&mut command)?)?.tps;
    Ok((tps, crate::stats::percentile(&mut latency::take(&prefix)?, 0.99)))
}

/// Runs pgbench until the result is dropped.
fn start_load(subject: &Subject, arguments: &[String]) -> Result<Background, BenchError> {
    let mut command = subject.program("pgbench", Transport::Tcp);
    command.args(["-n", "-j", "1", "-T", "86400"]).args(arguments).stdout(Stdio::null()).stderr(Stdio::null());
    Background::spawn(&mut command)
}

/// Runs all queries once and returns the total time in milliseconds.
fn report(texts: &[String], subject: &Subject) -> Result<f64, BenchError> {
    client::runtime()?.block_on(async {
        let client = client::connect(subject).await.map_err(|error| client::failed(subject, &error))?;
        let begun = Instant::now();
        for text in texts {
            client.simple_query(text).await.map_err(|error| client::failed(subject, &error))?;
        }
        Ok(begun.elapsed().as_secs_f64() * 1e3)
    })
}
