//! Storage engines measured through SQL: one server per engine, compared with PostgreSQL.
//!
//! [`pgbench`] provides the scripts and the measurement. This module keeps only the metrics that depend on the engine.

use std::path::Path;

use clap::Args;

use super::Options;
use crate::error::BenchError;
use crate::hook::Hook;
use crate::pgbench::{self, Mode, Script};
use crate::run::{Run, Series};
use crate::server::{Cairn, Transport, query, subjects};

/// Point reads, small and larger write transactions, and short range scans.
const SCRIPTS: [Script; 4] = [Script::SelectOnly, Script::SimpleUpdate, Script::TpcbLike, Script::YcsbE];
const CLIENTS: u32 = 8;
const METRICS: [&str; 3] = ["tps", "p99 us", "server CPU us"];

/// Options of the SQL workloads.
#[derive(Clone, Debug, Args)]
pub struct SqlOptions {
    /// Seconds per sample of the SQL workloads; 0 skips them.
    #[arg(long, default_value_t = 3)]
    pub seconds: u32,
    /// Size of the SQL workloads' tables: 100,000 rows per unit.
    #[arg(long, default_value_t = 5)]
    pub scale: u32,
}

impl SqlOptions {
    /// Returns the pgbench options for `subjects`.
    fn pgbench(&self, subjects: Vec<String>, &Options { rounds, seed, .. }: &Options) -> pgbench::Options {
        pgbench::Options {
            scripts: SCRIPTS.to_vec(),
            modes: vec![Mode::Prepared],
            clients: vec![CLIENTS],
            ways: vec![Transport::Tcp],
            subjects,
            scale: self.scale,
            rounds,
            seconds: self.seconds,
            count: false,
            seed,
        }
    }
}

/// Runs the SQL workloads on the engines in `using` and adds the results to the subjects of the same names in `run`.
/// Rounds and seed come from `alone`. An engine that the server lacks, or any failure, only adds a note, so that the
/// engine-level results are kept.
pub fn measure(using: &[String], alone: &Options, options: &SqlOptions, hook: &Hook, run: &mut Run, directory: &Path) {
    if options.seconds == 0 {
        return;
    }
    let mut servers = Run { subjects: Vec::new(), notes: Vec::new(), series: Vec::new(), ..run.clone() };
    let done = supported_engines(using, run, directory)
        .and_then(|names| pgbench::measure(&options.pgbench(names, alone), hook, &mut servers, directory));
    run.subjects.extend(servers.subjects.into_iter().filter(|subject| subject.peer));
    run.notes.append(&mut servers.notes);
    run.disturbed = servers.disturbed;
    let selected = servers.series.into_iter().filter(|series| METRICS.contains(&series.metric.name.as_str()));
    run.series
        .extend(selected.map(|series| Series { subject: subjects::engine_of(&series.subject).to_owned(), ..series }));
    if let Err(error) = done {
        run.notes.push(format!("could not complete the SQL workloads: {error}"));
    }
}

/// Returns the engines that the server supports, followed by PostgreSQL.
fn supported_engines(using: &[String], run: &mut Run, directory: &Path) -> Result<Vec<String>, BenchError> {
    let mut names = Vec::new();
    for engine in using {
        match rejection(engine, directory)? {
            None => names.push(engine.clone()),
            Some(error) => run
                .notes
                .push(format!("{engine}: SQL workloads were skipped because the server rejects this engine: {error}")),
        }
    }
    names.push(subjects::POSTGRES.to_owned());
    Ok(names)
}

/// Returns the error with which the server rejects `engine` as the default table access method, if it does.
fn rejection(engine: &str, directory: &Path) -> Result<Option<BenchError>, BenchError> {
    let data_directory = tempfile::tempdir_in(directory).map_err(BenchError::io("create a directory in", directory))?;
    let server = Cairn::start(data_directory.path(), engine)?;
    Ok(query(&server, "select 1").err())
}
