//! Server benchmarks driven by pgbench: its built-in scripts, connection rate, YCSB and contention.
//!
//! A case is a script, a protocol, a number of clients and a transport. Every server is loaded once, and each case then
//! runs on all servers in interleaved rounds. Servers that are not being measured are paused.
//!
//! | metric | source |
//! |---|---|
//! | `tps` | pgbench, excluding connection time and failed transactions |
//! | `server CPU us` | `/proc/PID/stat` of the server's processes, per transaction |
//! | `client CPU us` | pgbench's CPU time per transaction, which bounds the throughput of one client thread |
//! | `p50 us`, `p99 us` | pgbench's transaction log |
//! | `failed`, `retried` | transactions that never succeeded, and those retried after 40001 or 40P01 |
//! | `flushes`, `written B` | I/O of the whole disk per transaction, including that of other programs |
//! | `checkpoint s` | the `CHECKPOINT` halfway through a sample of at least a minute |
//! | `lost`, `money off`, `skews` | invariant violations; see the `invariants` module |
//! | `syncs`, `syscalls` | ext4 file syncs and system calls per transaction, counted by `perf` in a separate run |

mod counting;
mod invariants;
#[doc(hidden)]
pub mod latency;
mod options;
#[doc(hidden)]
pub mod output;
mod tables;
mod ycsb;

pub use options::{Mode, Options, Script};

use std::path::Path;
use std::time::{Duration, Instant};

use crate::disk;
use crate::error::{BenchError, output as run_program};
use crate::hook::Hook;
use crate::interleave;
use crate::process::{self, Usage};
use crate::progress::Progress;
use crate::run::{Metric, Run, case_text};
use crate::server::threads::ThreadTimes;
use crate::server::{Subject, Transport, checkpoint, subjects};
use invariants::Invariant;

/// The fraction of transactions logged for fast scripts, to limit the client's overhead. Slow scripts log all.
const SAMPLED_SHARE: f64 = 0.1;
/// pgbench retries after 40001 and 40P01, so that servers that abort transactions complete the same work.
const TRIES_MAX: u32 = 1000;
/// How long to wait for PostgreSQL's backends to exit after their clients.
const BACKENDS_END: Duration = Duration::from_secs(2);

/// A script, a protocol, a number of clients and a transport.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Case {
    script: Script,
    mode: Mode,
    clients: u32,
    transport: Transport,
}

impl Case {
    fn key(self) -> Vec<(String, String)> {
        let clients = self.clients.to_string();
        let mut key = vec![("script", self.script.name()), ("mode", self.mode.name()), ("clients", &clients)];
        if self.transport == Transport::Unix {
            key.push(("through", "Unix socket"));
        }
        key.into_iter().map(|(key, value)| (key.to_owned(), value.to_owned())).collect()
    }

    /// Returns the pgbench arguments for this case.
    fn arguments(self, scale: u32, directory: &Path) -> Result<Vec<String>, BenchError> {
        let clients = self.clients.to_string();
        let mut arguments = self.script.arguments(scale, directory)?;
        // The client takes at most half of the processors.
        let jobs = std::thread::available_parallelism().map_or(1, |count| count.get().div_ceil(2)).to_string();
        arguments.extend(["-n", "-M", self.mode.name(), "-c", &clients, "-j", &jobs].map(str::to_owned));
        Ok(arguments)
    }
}

/// Starts and loads the servers, runs every case and adds the results to `run`.
///
/// # Errors
/// If Cairn or pgbench is missing or fails. A missing peer only adds a note.
pub fn measure(options: &Options, hook: &Hook, run: &mut Run, directory: &Path) -> Result<(), BenchError> {
    let subjects = subjects::start(&options.subjects, run, directory)?;
    for subject in &subjects {
        tables::load(subject, options)?;
    }
    let (cases, length) = (options.cases(), Duration::from_secs(options.seconds.into()));
    let progress = Progress::new(cases.len() * options.rounds);
    for case in &cases {
        hook.around(|| {
            for round in 0..options.rounds {
                progress.begin(&case_text(&case.key()));
                for place in interleave::order(subjects.len(), round) {
                    let subject = &subjects[place];
                    if tables::runs(subject, *case) {
                        let _paused = subjects::pause_others(subject, &subjects)?;
                        run.undisturbed(|run| {
                            let times = ThreadTimes::begin(subject);
                            checkpoint::within(subject, length, &case.key(), run, |run| {
                                one(options, *case, subject, round, run, directory)
                            })?;
                            times.into_iter().for_each(|times| times.end(&case.key(), run));
                            Ok(())
                        })?;
                    }
                }
                progress.end();
            }
            Ok(())
        })?;
    }
    progress.finish();
    if options.count {
        hook.around(|| counting::measure(options, &subjects, run, directory))?;
    }
    for subject in &subjects {
        tables::check(subject, options, run)?;
    }
    Ok(())
}

/// Measures one round of one case on one subject.
fn one(
    options: &Options,
    case: Case,
    subject: &Subject,
    round: usize,
    run: &mut Run,
    directory: &Path,
) -> Result<(), BenchError> {
    let prefix = directory.join("latency");
    let share = if case.script.is_fast() { SAMPLED_SHARE } else { 1.0 };
    let mut command = subject.program("pgbench", case.transport);
    command.args(case.arguments(options.scale, directory)?).args(["-T", &options.seconds.to_string()]);
    command.arg(format!("--random-seed={}", options.seed + round as u64));
    command.arg(format!("--max-tries={TRIES_MAX}"));
    command.args(["-l", "--log-prefix", &prefix.to_string_lossy(), &format!("--sampling-rate={share}")]);
    let value_before = Invariant::read(case.script, subject)?;
    let before = Counters::now(subject, directory);
    let text = run_program(&mut command)?;
    let after = before.after(subject, directory);
    let summary = output::parse(&text)?;
    let value_after = Invariant::read(case.script, subject)?;
    let mut latencies = latency::take(&prefix)?;
    let transactions = summary.transactions as f64;
    let mut add = |metric: Metric, value: f64| run.add(&case.key(), &subject.name, &metric, value);
    add(Metric::higher("tps"), summary.tps);
    add(Metric::lower("server CPU us"), micros(after.usage.cpu.saturating_sub(before.usage.cpu)) / transactions);
    add(Metric::lower("client CPU us"), micros(after.client.saturating_sub(before.client)) / transactions);
    add(Metric::lower("p50 us"), crate::stats::percentile(&mut latencies, 0.5));
    add(Metric::lower("p99 us"), crate::stats::percentile(&mut latencies, 0.99));
    add(Metric::lower("failed"), summary.failed as f64);
    add(Metric::lower("retried"), summary.retried as f64);
    if let (Some(value_before), Some(value_after)) = (value_before, value_after) {
        let (metric, value) = value_before.figure(value_after, summary.transactions);
        add(metric, value);
    }
    if let (Some(before), Some(after)) = (before.disk, after.disk) {
        add(Metric::lower("flushes"), after.flushes.saturating_sub(before.flushes) as f64 / transactions);
        let written = after.bytes_written.saturating_sub(before.bytes_written);
        add(Metric::lower("written B"), written as f64 / transactions);
    }
    Ok(())
}

fn micros(time: Duration) -> f64 {
    time.as_secs_f64() * 1e6
}

/// A reading of the CPU and disk counters.
struct Counters {
    usage: Usage,
    client: Duration,
    disk: Option<disk::Counters>,
}

impl Counters {
    fn now(subject: &Subject, directory: &Path) -> Self {
        Self {
            usage: process::usage_of_tree(subject.server.process()),
            client: process::ended_children_cpu(),
            disk: disk::counters(directory),
        }
    }

    /// Reads the counters after a run, once its backend processes have exited and their CPU time is accounted for.
    fn after(&self, subject: &Subject, directory: &Path) -> Self {
        let deadline = Instant::now() + BACKENDS_END;
        loop {
            let counters = Self::now(subject, directory);
            if counters.usage.processes <= self.usage.processes || Instant::now() > deadline {
                return counters;
            }
            std::thread::sleep(Duration::from_millis(10));
        }
    }
}
