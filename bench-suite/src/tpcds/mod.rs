//! TPC-DS: the 99 queries, with [verified results](crate::queries).
//!
//! `make bench-tpcds` runs `data.py`, which generates the data and queries with DuckDB's [`tpcds`
//! extension](https://github.com/duckdb/duckdb/tree/main/extension/tpcds). The queries have the standard wording, and
//! PostgreSQL accepts them unchanged. Columns have the specification's types, and primary keys are the only indexes.

use std::path::Path;

use crate::error::BenchError;
use crate::queries::Benchmark;

const QUERIES: u8 = 99;

/// Returns the schema, and the queries from `data/queries`, which has one file per query.
///
/// # Errors
/// If a file cannot be read.
pub fn benchmark(data: &Path) -> Result<Benchmark, BenchError> {
    let schema = include_str!("schema.sql");
    let read = |number: u8| {
        let file = data.join(format!("queries/{number:02}.sql"));
        std::fs::read_to_string(&file).map(|text| (number, text)).map_err(BenchError::io("read", &file))
    };
    Ok(Benchmark {
        schema: schema.to_owned(),
        tables: schema
            .lines()
            .filter_map(|line| Some(line.strip_prefix("create table ")?.trim_end_matches(" (").to_owned()))
            .collect(),
        spread_by: &[],
        indexes: "",
        queries: (1..=QUERIES).map(read).collect::<Result<_, _>>()?,
    })
}
