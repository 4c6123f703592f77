//! ClickBench: 43 queries over one wide table of page views, with [verified results](crate::queries).
//!
//! The schema and queries are read from `create.sql` and `queries.sql` in the `postgresql` directory of a
//! [ClickBench](https://github.com/ClickHouse/ClickBench) checkout. The original 100 million rows are a 14 GB download,
//! so this workload generates synthetic rows that contain the values that the queries filter on.

mod hits;

use std::path::{Path, PathBuf};

use clap::Args;

use crate::error::BenchError;
use crate::hook::Hook;
use crate::queries::{self, Benchmark};
use crate::run::Run;

const TABLE: &str = "hits";

/// Options of the workload.
#[derive(Clone, Debug, Args)]
// clap names a group after its struct, and the flattened struct has the same name.
#[group(skip)]
pub struct Options {
    /// The `postgresql` directory of a ClickBench checkout.
    #[arg(long)]
    pub definition: PathBuf,
    /// Number of rows to generate.
    #[arg(long, default_value_t = 1_000_000)]
    pub rows: u64,
    /// Random seed.
    #[arg(long, default_value_t = 1)]
    pub seed: u64,
    /// Queries and servers to measure.
    #[command(flatten)]
    pub asked: queries::Options,
}

/// Generates the rows, loads all servers and runs each query in interleaved rounds.
///
/// # Errors
/// If a file is missing, and as [`queries::measure`].
pub fn measure(options: &Options, hook: &Hook, run: &mut Run, directory: &Path) -> Result<(), BenchError> {
    let read = |name: &str| {
        let file = options.definition.join(name);
        std::fs::read_to_string(&file).map_err(BenchError::io("read", &file))
    };
    let benchmark = Benchmark {
        schema: read("create.sql")?,
        tables: vec![TABLE.to_owned()],
        spread_by: &[],
        indexes: "",
        queries: (1..).zip(read("queries.sql")?.lines().map(str::to_owned)).collect(),
    };
    let file = directory.join(TABLE);
    hits::write(&file, &benchmark.schema, options.rows, options.seed).map_err(BenchError::io("write", &file))?;
    queries::measure(&benchmark, directory, &options.asked, hook, run, directory)
}
