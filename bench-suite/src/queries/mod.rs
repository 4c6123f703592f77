//! Query benchmarks: loads the tables once, runs each query on all subjects in interleaved rounds, and verifies the
//! results.
//!
//! A result is correct if it has the same rows, as text, as PostgreSQL's, in any order. If a `LIMIT` over a partial
//! `ORDER BY` selects different rows, the query is run again with a total order. DuckDB, which keeps the tables in
//! memory, has different types and is compared to six significant digits. Without PostgreSQL, it provides the
//! reference results.
//!
//! | metric | meaning |
//! |---|---|
//! | `ms` | time from sending a query to receiving its last row; the first round runs on cold caches |
//! | `wrong rows` | rows that occur in only one of this result and the reference |
//!
//! A query that fails or times out gets a note instead of figures.

mod answer;
mod duckdb;
mod ordered;

use std::path::Path;
use std::time::Instant;

use clap::Args;
use tokio::runtime::Runtime;

use crate::error::BenchError;
use crate::hook::Hook;
use crate::interleave;
use crate::progress::Progress;
use crate::report;
use crate::run::{self, Metric, Run};
use crate::server::{PauseGuard, Subject, client, copy, query, sharded_schema, subjects};
use answer::Answer;
use duckdb::DuckDb;

const DUCKDB: &str = "duckdb";

/// Options shared by all query benchmarks.
#[derive(Clone, Debug, Args)]
pub struct Options {
    /// Numbers of the queries to run; all by default.
    #[arg(long, value_delimiter = ',')]
    pub queries: Vec<u8>,
    /// Systems to measure: as for `pgbench`, `duckdb`, or `memtx/2` for tables sharded over two replica sets. The last
    /// `postgres` provides the reference results, or else `duckdb`.
    #[arg(long, value_delimiter = ',', default_value = "memtx,vinyl,postgres,duckdb")]
    pub subjects: Vec<String>,
    /// Number of rounds; each takes one sample.
    #[arg(long, default_value_t = 3)]
    pub rounds: usize,
    /// Statement timeout in seconds.
    #[arg(long, default_value_t = 300)]
    pub seconds: u32,
}

/// The tables and queries of a benchmark.
#[derive(Clone, Debug)]
pub struct Benchmark {
    /// The `CREATE TABLE` statements.
    pub schema: String,
    /// The distribution column of each sharded table, used if the server is sharded.
    pub spread_by: &'static [(&'static str, &'static str)],
    /// Table names. The data directory has one file of the same name for each.
    pub tables: Vec<String>,
    /// The `CREATE INDEX` statements, run on SQL servers after loading.
    pub indexes: &'static str,
    /// The numbered queries. A query may consist of several statements.
    pub queries: Vec<(u8, String)>,
}

/// Loads all subjects from the files in `data` and runs each query in interleaved rounds.
///
/// # Errors
/// If Cairn or psql is missing, there is no such query, a table cannot be loaded, or a connection breaks.
pub fn measure(
    benchmark: &Benchmark,
    data: &Path,
    options: &Options,
    hook: &Hook,
    run: &mut Run,
    directory: &Path,
) -> Result<(), BenchError> {
    let wanted = |number: &u8| options.queries.is_empty() || options.queries.contains(number);
    let queries: Vec<&(u8, String)> = benchmark.queries.iter().filter(|(number, _)| wanted(number)).collect();
    if let Some(unknown) = options.queries.iter().find(|wanted| !queries.iter().any(|(number, _)| number == *wanted)) {
        return Err(BenchError::parse(&format!("query {unknown}"), "the benchmark's queries"));
    }
    let mut runners = start(benchmark, data, options, run, directory)?;
    let runtime = client::runtime()?;
    let progress = Progress::new(queries.len());
    for (number, text) in queries {
        progress.begin(&format!("query {number}"));
        hook.around(|| one(&runtime, options, &mut runners, *number, text, run))?;
        progress.end();
    }
    progress.finish();
    // The first rounds fill the caches.
    run.notes
        .extend(report::summary(run, "ms", "best", |samples| samples.iter().copied().fold(f64::INFINITY, f64::min)));
    Ok(())
}

/// Splits a text into queries, each preceded by a line with its number and an optional title, such as `-- 7`.
///
/// # Panics
/// If `-- ` is followed by anything but a number.
#[must_use]
pub fn numbered(text: &str) -> Vec<(u8, String)> {
    let parts = text.split("-- ").filter(|part| !part.is_empty());
    parts
        .map(|part| {
            let (heading, text) = part.split_once('\n').expect("a number, then the query");
            let number = heading.split_once(' ').map_or(heading, |(number, _)| number);
            (number.parse().expect("a number"), text.to_owned())
        })
        .collect()
}

/// A system that runs queries.
enum QueryRunner {
    Server(Subject),
    DuckDb(DuckDb),
}

impl QueryRunner {
    /// Returns the name shown in results.
    fn name(&self) -> &str {
        match self {
            Self::Server(subject) => &subject.name,
            Self::DuckDb(_) => DUCKDB,
        }
    }

    /// Returns a server's root process, or `None` for DuckDB, which does no background work.
    fn process(&self) -> Option<u32> {
        match self {
            Self::Server(subject) => Some(subject.server.process()),
            Self::DuckDb(_) => None,
        }
    }

    fn is_postgres(&self) -> bool {
        matches!(self, Self::Server(subject) if subject.engine.is_none())
    }

    fn is_duckdb(&self) -> bool {
        matches!(self, Self::DuckDb(_))
    }

    /// Returns the number of rows that differ from the reference, and a description of the first.
    fn wrong_rows(&self, answer: &Answer, reference: &Self, expected: &Answer) -> (usize, String) {
        let difference =
            |answer: &Answer, expected: &Answer| (answer.differing_rows(expected), answer.first_difference(expected));
        match self.is_duckdb() || reference.is_duckdb() {
            true => difference(&answer.rounded(), &expected.rounded()),
            false => difference(answer, expected),
        }
    }

    fn run_query(
        &mut self,
        runtime: &Runtime,
        seconds: u32,
        text: &str,
    ) -> Result<Result<(Answer, f64), String>, BenchError> {
        match self {
            Self::Server(subject) => run_query(runtime, subject, seconds, text),
            Self::DuckDb(duckdb) => duckdb.run_query(text),
        }
    }
}

/// Starts and loads all subjects. Skips those that are not installed, with a note.
fn start(
    benchmark: &Benchmark,
    data: &Path,
    options: &Options,
    run: &mut Run,
    directory: &Path,
) -> Result<Vec<QueryRunner>, BenchError> {
    let (others, servers): (Vec<String>, _) = options.subjects.iter().cloned().partition(|name| name == DUCKDB);
    let mut runners = Vec::new();
    for subject in subjects::start(&servers, run, directory)? {
        if !subject.shared {
            load(&subject, benchmark, data)?;
        }
        runners.push(QueryRunner::Server(subject));
    }
    for name in others {
        match DuckDb::start(data, &benchmark.schema) {
            Ok(duckdb) => {
                run.subjects.push(run::Subject { name, version: duckdb.version.clone(), peer: true });
                runners.push(QueryRunner::DuckDb(duckdb));
            }
            Err(BenchError::Missing(what)) => run.notes.push(format!("{name} was skipped: {what} is not installed")),
            Err(error) => return Err(error),
        }
    }
    Ok(runners)
}

/// Creates, loads and indexes the tables.
pub(crate) fn load(subject: &Subject, benchmark: &Benchmark, data: &Path) -> Result<(), BenchError> {
    let server = subject.server.as_ref();
    query(server, &sharded_schema(&benchmark.schema, benchmark.spread_by, server.clusters()))?;
    for table in &benchmark.tables {
        copy(server, table, &data.join(table))?;
    }
    query(server, benchmark.indexes)?;
    query(server, "analyze").map(|_| ())
}

/// Runs all rounds of one query on all subjects.
fn one(
    runtime: &Runtime,
    options: &Options,
    runners: &mut [QueryRunner],
    number: u8,
    text: &str,
    run: &mut Run,
) -> Result<(), BenchError> {
    let case = [("query".to_owned(), number.to_string())];
    let mut answers: Vec<Option<Answer>> = runners.iter().map(|_| None).collect();
    for round in 0..options.rounds {
        for place in interleave::order(runners.len(), round) {
            // Do not repeat a query that failed.
            if round > 0 && answers[place].is_none() {
                continue;
            }
            let _paused = PauseGuard::new(runners[place].process(), runners.iter().filter_map(QueryRunner::process))?;
            match runners[place].run_query(runtime, options.seconds, text)? {
                Ok((answer, millis)) => {
                    run.add(&case, runners[place].name(), &Metric::lower("ms"), millis);
                    answers[place] = Some(answer);
                }
                Err(message) => run.notes.push(format!("query {number}, {}: {message}", runners[place].name())),
            }
        }
    }
    let postgres = runners.iter().rposition(QueryRunner::is_postgres);
    let Some(reference) = postgres.or_else(|| runners.iter().rposition(QueryRunner::is_duckdb)) else { return Ok(()) };
    let Some(expected) = answers[reference].take() else { return Ok(()) };
    let mut expected_in_order = None;
    for place in (0..runners.len()).filter(|place| *place != reference) {
        let Some(answer) = &answers[place] else { continue };
        let (mut wrong, mut first) = runners[place].wrong_rows(answer, &runners[reference], &expected);
        if wrong > 0
            && let Some(text) = ordered::with_total_order(text, expected.width())
        {
            if expected_in_order.is_none() {
                expected_in_order = runners[reference].run_query(runtime, options.seconds, &text)?.ok();
            }
            let answer = runners[place].run_query(runtime, options.seconds, &text)?.ok();
            if let (Some((answer, _)), Some((expected, _))) = (&answer, &expected_in_order) {
                (wrong, first) = runners[place].wrong_rows(answer, &runners[reference], expected);
            }
        }
        run.add(&case, runners[place].name(), &Metric::lower("wrong rows"), wrong as f64);
        if wrong > 0 {
            run.notes.push(format!("query {number}, {}: {wrong} wrong rows; {first}", runners[place].name()));
        }
    }
    run.add(&case, runners[reference].name(), &Metric::lower("wrong rows"), 0.0);
    Ok(())
}

/// Runs a query. Returns its result and duration in milliseconds, or the server's error message.
fn run_query(
    runtime: &Runtime,
    subject: &Subject,
    seconds: u32,
    text: &str,
) -> Result<Result<(Answer, f64), String>, BenchError> {
    runtime.block_on(async {
        let client = client::connect(subject).await.map_err(|error| client::failed(subject, &error))?;
        let limit = format!("set statement_timeout = '{seconds}s'");
        client.batch_execute(&limit).await.map_err(|error| client::failed(subject, &error))?;
        let begun = Instant::now();
        let mut messages = Vec::new();
        // Run each statement in its own transaction, as psql would.
        for statement in text.split(';').filter(|statement| !statement.trim().is_empty()) {
            match client.simple_query(statement).await {
                Ok(answer) => messages.extend(answer),
                Err(error) => match error.as_db_error() {
                    Some(refused) => return Ok(Err(refused.to_string())),
                    None => return Err(client::failed(subject, &error)),
                },
            }
        }
        let millis = begun.elapsed().as_secs_f64() * 1e3;
        Ok(Ok((Answer::of_messages(&messages), millis)))
    })
}
