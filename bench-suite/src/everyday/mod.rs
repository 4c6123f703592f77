//! Everyday analytical queries over TPC-H's data, with [verified results](crate::queries): top-N, window functions,
//! percentiles, DISTINCT aggregates, patterns, and date, text and numeric functions. TPC-H's own queries have few of
//! these.

use std::path::Path;

use clap::Args;

use crate::error::BenchError;
use crate::hook::Hook;
use crate::queries::{self, Benchmark};
use crate::run::Run;
use crate::tpch;

/// Options of the workload.
#[derive(Clone, Debug, Args)]
// clap names a group after its struct, and the flattened struct has the same name.
#[group(skip)]
pub struct Options {
    /// TPC-H's scale factor, roughly in gigabytes.
    #[arg(long, default_value_t = 0.5)]
    pub scale: f64,
    /// Queries and servers to measure.
    #[command(flatten)]
    pub asked: queries::Options,
}

/// Returns the schema and the queries. Only the tables that they read are loaded, without secondary indexes.
#[must_use]
pub fn benchmark() -> Benchmark {
    Benchmark {
        tables: ["customer", "part", "orders", "lineitem"].map(str::to_owned).to_vec(),
        indexes: "",
        queries: queries::numbered(include_str!("queries.sql")),
        ..tpch::benchmark()
    }
}

/// Generates the rows, loads all servers and runs each query in interleaved rounds.
///
/// # Errors
/// If the rows cannot be written, and as [`queries::measure`].
pub fn measure(options: &Options, hook: &Hook, run: &mut Run, directory: &Path) -> Result<(), BenchError> {
    let data = directory.join("tables");
    tpch::data::write(&data, options.scale)?;
    queries::measure(&benchmark(), &data, &options.asked, hook, run, directory)
}
