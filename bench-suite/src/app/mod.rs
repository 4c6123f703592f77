//! Application queries: the statements that a web shop and its ORM send, from one client.
//!
//! `schema.sql` creates the shop, and `statements.sql` has the statements, each preceded by a line `-- name`. `{n}` in
//! a statement is a random customer number that changes with each execution. All subjects execute the same texts
//! equally often with the simple query protocol, so their tables stay equal and every result can be compared.
//!
//! | metric | meaning |
//! |---|---|
//! | `ms` | the median time of a round's executions |
//! | `wrong answers` | executions whose rows, row order or row count differ from the last subject's |
//!
//! A statement that fails or times out gets a note instead of figures.

use std::path::Path;
use std::time::Instant;

use cairn_base::seam::Rng;
use cairn_base::seam::sim::SimRng;
use clap::Args;
use tokio::runtime::Runtime;
use tokio_postgres::{Client, SimpleQueryMessage};

use crate::error::BenchError;
use crate::hook::Hook;
use crate::progress::Progress;
use crate::run::{Metric, Run};
use crate::server::{Subject, client, subjects};
use crate::{interleave, report, stats};

const SCHEMA: &str = include_str!("schema.sql");
const STATEMENTS: &str = include_str!("statements.sql");

/// The number of customers at scale 1, and at least.
const CUSTOMERS: f64 = 100_000.0;
const CUSTOMERS_MIN: u64 = 100;

/// PostgreSQL's planner settings for data that is in memory.
const POSTGRES_SETTINGS: &str = "set jit = off; set random_page_cost = 1.1";

/// Options of the workload.
#[derive(Clone, Debug, Args)]
pub struct Options {
    /// Size of the shop. Scale 1 has 100,000 customers and 1.9 million rows.
    #[arg(long, default_value_t = 1.0)]
    pub scale: f64,
    /// Runs only the statements whose names contain one of these texts.
    #[arg(long, value_delimiter = ',')]
    pub statements: Vec<String>,
    /// Systems to measure, as for `pgbench`. The last one provides the reference results.
    #[arg(long, value_delimiter = ',', default_value = "memtx,vinyl,postgres")]
    pub subjects: Vec<String>,
    /// Number of rounds; each takes one sample.
    #[arg(long, default_value_t = 3)]
    pub rounds: usize,
    /// Maximum executions per sample.
    #[arg(long, default_value_t = 40)]
    pub executions: u32,
    /// Slow statements are executed less often, so that a sample takes about this many milliseconds.
    #[arg(long, default_value_t = 100)]
    pub millis: u32,
    /// Statement timeout in seconds.
    #[arg(long, default_value_t = 10)]
    pub seconds: u32,
    /// Random seed.
    #[arg(long, default_value_t = 1)]
    pub seed: u64,
}

/// Returns the statements that create a shop with this many customers.
pub fn schema(customers: u64) -> impl Iterator<Item = String> {
    SCHEMA.split_terminator(";\n").map(move |statement| with_values(statement, customers, 0))
}

/// Fills in the placeholders of a statement.
#[must_use]
pub fn with_values(text: &str, customers: u64, n: u64) -> String {
    text.replace("{n}", &n.to_string()).replace("{customers}", &customers.to_string())
}

/// Returns the name and text of each statement.
pub fn statements() -> impl Iterator<Item = (&'static str, &'static str)> {
    STATEMENTS.split("-- ").filter_map(|part| part.split_once('\n'))
}

/// Creates the shop on all subjects and measures each statement in interleaved rounds.
///
/// # Errors
/// If Cairn is missing, no statement has a wanted name, the shop cannot be created, or a connection breaks.
pub fn measure(options: &Options, hook: &Hook, run: &mut Run, directory: &Path) -> Result<(), BenchError> {
    let is_wanted =
        |name: &str| options.statements.is_empty() || options.statements.iter().any(|part| name.contains(part));
    let wanted: Vec<_> = statements().filter(|(name, _)| is_wanted(name)).collect();
    if wanted.is_empty() {
        return Err(BenchError::parse(&options.statements.join(","), "the names of the statements"));
    }
    let customers = ((options.scale * CUSTOMERS) as u64).max(CUSTOMERS_MIN);
    let subjects = subjects::start(&options.subjects, run, directory)?;
    let runtime = client::runtime()?;
    let clients = subjects.iter().map(|subject| runtime.block_on(open(subject, customers, options.seconds)));
    let clients = clients.collect::<Result<_, _>>()?;
    let mut shop = Shop { options, customers, clients, subjects, runtime, rng: SimRng::new(options.seed) };
    let progress = Progress::new(wanted.len());
    for (name, text) in wanted {
        progress.begin(name);
        hook.around(|| shop.measure(name, text, run))?;
        progress.end();
    }
    progress.finish();
    run.notes.extend(report::summary(run, "ms", "median", stats::median));
    Ok(())
}

/// Connects, and creates the shop unless another subject of the same server does.
async fn open(subject: &Subject, customers: u64, seconds: u32) -> Result<Client, BenchError> {
    let failed = |error| client::failed(subject, &error);
    let client = client::connect(subject).await.map_err(failed)?;
    client.batch_execute("set time zone 'UTC'").await.map_err(failed)?;
    if subject.engine.is_none() {
        client.batch_execute(POSTGRES_SETTINGS).await.map_err(failed)?;
    }
    if !subject.shared {
        for statement in schema(customers) {
            client.batch_execute(&statement).await.map_err(failed)?;
        }
    }
    client.batch_execute(&format!("set statement_timeout = '{seconds}s'")).await.map_err(failed)?;
    Ok(client)
}

/// The rows of a result as text, followed by a row with the count from its command tag.
type Answer = Vec<Vec<Option<String>>>;

/// The executions of one sample.
#[derive(Default)]
struct Sample {
    millis: Vec<f64>,
    answers: Vec<Answer>,
}

/// The loaded subjects, each with its connection.
struct Shop<'a> {
    options: &'a Options,
    customers: u64,
    clients: Vec<Client>,
    subjects: Vec<Subject>,
    runtime: Runtime,
    rng: SimRng,
}

impl Shop<'_> {
    /// Runs all rounds of one statement, after an unrecorded one that warms the caches and finds its duration.
    fn measure(&mut self, name: &str, text: &str, run: &mut Run) -> Result<(), BenchError> {
        let case = [("statement".to_owned(), name.to_owned())];
        // `None` once the statement has failed on a subject.
        let mut wrong: Vec<Option<usize>> = vec![Some(0); self.subjects.len()];
        let mut executions = 2;
        for round in 0..=self.options.rounds {
            let texts: Vec<String> = (0..executions).map(|_| self.with_random_values(text)).collect();
            let mut samples: Vec<Option<Sample>> = self.subjects.iter().map(|_| None).collect();
            for place in interleave::order(self.subjects.len(), round).filter(|place| wrong[*place].is_some()) {
                match self.sample(place, &texts)? {
                    Ok(sample) => samples[place] = Some(sample),
                    Err(message) => run.notes.push(format!("{name}, {}: {message}", self.subjects[place].name)),
                }
            }
            let expected = samples.last().and_then(Option::as_ref).map_or(&[][..], |sample| sample.answers.as_slice());
            for ((subject, sample), wrong) in self.subjects.iter().zip(&samples).zip(&mut wrong) {
                let (Some(sample), Some(before)) = (sample, *wrong) else {
                    *wrong = None;
                    continue;
                };
                let differing: Vec<_> = (0..expected.len()).filter(|at| sample.answers[*at] != expected[*at]).collect();
                if let (0, Some(first)) = (before, differing.first()) {
                    run.notes.push(format!("{name}, {}: wrong answer to {}", subject.name, texts[*first].trim()));
                }
                *wrong = Some(before + differing.len());
                if round > 0 {
                    run.add(&case, &subject.name, &Metric::lower("ms"), stats::median(&sample.millis));
                }
            }
            let slowest = samples.iter().flatten().map(|sample| stats::median(&sample.millis)).fold(0.0, f64::max);
            executions = ((f64::from(self.options.millis) / slowest) as u32).min(self.options.executions).max(1);
        }
        for (subject, wrong) in self.subjects.iter().zip(wrong) {
            if let Some(wrong) = wrong {
                run.add(&case, &subject.name, &Metric::lower("wrong answers"), wrong as f64);
            }
        }
        Ok(())
    }

    /// Fills in the placeholders. `{n}` avoids the first hundredth and the last tenth of the customers.
    fn with_random_values(&mut self, text: &str) -> String {
        let n = self.customers / 100 + self.rng.below(self.customers * 89 / 100);
        with_values(text, self.customers, n)
    }

    /// Executes the texts on one subject. Returns the sample or the server's error message.
    fn sample(&self, place: usize, texts: &[String]) -> Result<Result<Sample, String>, BenchError> {
        let subject = &self.subjects[place];
        let _paused = subjects::pause_others(subject, &self.subjects)?;
        self.runtime.block_on(async {
            let mut sample = Sample::default();
            for text in texts {
                let begun = Instant::now();
                let messages = match self.clients[place].simple_query(text).await {
                    Ok(messages) => messages,
                    Err(error) => {
                        let refused = error.as_db_error().map(ToString::to_string);
                        return refused.map(Err).ok_or_else(|| client::failed(subject, &error));
                    }
                };
                sample.millis.push(begun.elapsed().as_secs_f64() * 1e3);
                sample.answers.push(messages.iter().filter_map(row_of).collect());
            }
            Ok(Ok(sample))
        })
    }
}

fn row_of(message: &SimpleQueryMessage) -> Option<Vec<Option<String>>> {
    match message {
        SimpleQueryMessage::Row(row) => Some((0..row.len()).map(|column| row.get(column).map(str::to_owned)).collect()),
        SimpleQueryMessage::CommandComplete(count) => Some(vec![Some(count.to_string())]),
        _ => None,
    }
}
