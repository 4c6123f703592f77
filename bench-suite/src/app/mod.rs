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
//! A statement that fails or times out gets a note instead of figures. [`script`] measures applications with skewed
//! data in the same way.

mod runner;
pub mod script;

use std::path::Path;

use cairn_base::seam::Rng;
use cairn_base::seam::sim::SimRng;
use clap::Args;

use crate::error::BenchError;
use crate::hook::Hook;
use crate::progress::Progress;
use crate::run::Run;
use crate::{report, stats};
use runner::Runner;

const SCHEMA: &str = include_str!("schema.sql");
const STATEMENTS: &str = include_str!("statements.sql");

/// The number of customers at scale 1, and at least.
const CUSTOMERS: f64 = 100_000.0;
const CUSTOMERS_MIN: u64 = 100;

/// Options of the workload.
#[derive(Clone, Debug, Args)]
pub struct Options {
    /// Size of the database. At scale 1, the shop has 100,000 customers and 1.9 million rows.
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

impl Options {
    fn wants(&self, name: &str) -> bool {
        self.statements.is_empty() || self.statements.iter().any(|part| name.contains(part))
    }

    fn no_such_statement(&self) -> BenchError {
        BenchError::parse(&self.statements.join(","), "the names of the statements")
    }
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
    named_parts(STATEMENTS)
}

/// Splits a file at its lines of the form `-- name`.
fn named_parts(file: &str) -> impl Iterator<Item = (&str, &str)> {
    file.split("-- ").filter_map(|part| part.split_once('\n'))
}

/// Creates the shop on all subjects and measures each statement in interleaved rounds.
///
/// # Errors
/// If Cairn is missing, no statement has a wanted name, the shop cannot be created, or a connection breaks.
pub fn measure(options: &Options, hook: &Hook, run: &mut Run, directory: &Path) -> Result<(), BenchError> {
    let wanted: Vec<_> = statements().filter(|(name, _)| options.wants(name)).collect();
    if wanted.is_empty() {
        return Err(options.no_such_statement());
    }
    let customers = ((options.scale * CUSTOMERS) as u64).max(CUSTOMERS_MIN);
    let runner = Runner::start(options, run, directory)?;
    schema(customers).try_for_each(|statement| runner.set_up(&statement))?;
    let mut rng = SimRng::new(options.seed);
    // `{n}` avoids the first hundredth and the last tenth of the customers.
    let mut next_n = || customers / 100 + rng.below(customers * 89 / 100);
    let progress = Progress::new(wanted.len());
    for (name, text) in wanted {
        progress.begin(name);
        hook.around(|| runner.measure(name, || with_values(text, customers, next_n()), run))?;
        progress.end();
    }
    progress.finish();
    run.notes.extend(report::summary(run, "ms", "median", stats::median));
    Ok(())
}
