//! Approximate search for the ten nearest vectors with an `hnsw` index, beside pgvector.
//!
//! Each subject raises `hnsw.ef_search` until it reaches the wanted recall, and is timed at that value.
//!
//! | metric | meaning |
//! |---|---|
//! | `ms` | the median time of a query |
//! | `recall` | the share of the true neighbours that the queries return |
//! | `ef_search` | the value that reached it |
//! | `build s` | the time of `CREATE INDEX` |

mod data;

use std::fs::File;
use std::io::{self, BufWriter, Write};
use std::path::Path;
use std::time::Instant;

use clap::Args;
use tokio_postgres::{Client, Error};

use crate::error::BenchError;
use crate::hook::Hook;
use crate::progress::Progress;
use crate::run::{Metric, Run};
use crate::server::{self, Subject, client, subjects};
use crate::stats;
use data::Embeddings;

const NEIGHBOURS: usize = 10;
/// The values of `hnsw.ef_search` to try, up to pgvector's maximum.
const EFFORTS: [u32; 13] = [10, 14, 20, 28, 40, 56, 80, 120, 180, 270, 400, 600, 1000];
const CAIRN_SETTINGS: &str = "set cairn.approximate_search = on";
/// pgvector builds its graph much more slowly if it does not fit in memory.
const POSTGRES_SETTINGS: &str = "set jit = off; set enable_seqscan = off; set maintenance_work_mem = '1GB'";

/// Options of the workload.
#[derive(Clone, Debug, Args)]
#[non_exhaustive]
pub struct Options {
    /// Number of vectors.
    #[arg(long, default_value_t = 200_000, value_parser = clap::value_parser!(u32).range(10..))]
    pub rows: u32,
    /// Dimensions of a vector.
    #[arg(long, default_value_t = 384)]
    pub dimensions: usize,
    /// Number of queries.
    #[arg(long, default_value_t = 100, value_parser = clap::value_parser!(u32).range(1..))]
    pub queries: u32,
    /// The recall to reach.
    #[arg(long, default_value_t = 0.95)]
    pub recall: f64,
    /// Systems to measure, as for `pgbench`.
    #[arg(long, value_delimiter = ',', default_value = "memtx,vinyl,postgres")]
    pub subjects: Vec<String>,
    /// Random seed.
    #[arg(long, default_value_t = 1)]
    pub seed: u64,
}

/// A vector to search for, with the IDs of its true neighbours.
struct Query {
    literal: String,
    neighbours: Vec<usize>,
}

/// Loads, indexes and searches the same vectors on one subject after another.
///
/// # Errors
/// If Cairn, psql or pgvector is missing, or a statement fails.
pub fn measure(options: &Options, hook: &Hook, run: &mut Run, directory: &Path) -> Result<(), BenchError> {
    let subjects = subjects::start(&options.subjects, run, directory)?;
    let file = directory.join("vectors");
    let queries = generate(options, &file).map_err(BenchError::io("write", &file))?;
    let schema =
        format!("create extension vector; create table item (id int primary key, v vector({}))", options.dimensions);
    let (runtime, progress) = (client::runtime()?, Progress::new(subjects.len()));
    for subject in &subjects {
        progress.begin(&subject.name);
        let _paused = subjects::pause_others(subject, &subjects)?;
        server::query(subject.server.as_ref(), &schema)?;
        server::copy(subject.server.as_ref(), "item", &file)?;
        hook.around(|| {
            let done = runtime.block_on(index_and_search(subject, options, &queries, run));
            done.map_err(|error| client::failed(subject, &error))
        })?;
        server::query(subject.server.as_ref(), "drop table item; drop extension vector")?;
        progress.end();
    }
    progress.finish();
    Ok(())
}

/// Writes the table's rows to `file`, and returns the queries.
fn generate(options: &Options, file: &Path) -> io::Result<Vec<Query>> {
    let mut embeddings = Embeddings::new(options.dimensions, options.seed);
    let vectors: Vec<_> = (0..options.rows).map(|_| embeddings.draw()).collect();
    let mut out = BufWriter::new(File::create(file)?);
    for (id, vector) in vectors.iter().enumerate() {
        writeln!(out, "{id}|{}", data::literal(vector))?;
    }
    out.flush()?;
    let query = |vector: &[f32]| Query {
        literal: data::literal(vector),
        neighbours: data::nearest(&vectors, vector, NEIGHBOURS),
    };
    Ok((0..options.queries).map(|_| query(&embeddings.draw())).collect())
}

async fn index_and_search(subject: &Subject, options: &Options, queries: &[Query], run: &mut Run) -> Result<(), Error> {
    let client = client::connect(subject).await?;
    client.batch_execute(if subject.engine.is_some() { CAIRN_SETTINGS } else { POSTGRES_SETTINGS }).await?;
    let begun = Instant::now();
    client.batch_execute("create index on item using hnsw (v vector_l2_ops)").await?;
    let build_seconds = begun.elapsed().as_secs_f64();
    client.batch_execute("vacuum analyze").await?;
    let case = [("vectors".to_owned(), format!("{} x {}", options.rows, options.dimensions))];
    if let Some(effort) = raise_effort(&client, queries, options.recall).await? {
        let (recall, millis) = search(&client, queries).await?;
        run.add(&case, &subject.name, &Metric::lower("ms"), millis);
        run.add(&case, &subject.name, &Metric::higher("recall"), recall);
        run.add(&case, &subject.name, &Metric::lower("ef_search"), f64::from(effort));
    } else {
        run.notes.push(format!("{} did not reach a recall of {}", subject.name, options.recall));
    }
    run.add(&case, &subject.name, &Metric::lower("build s"), build_seconds);
    Ok(())
}

/// Sets and returns the least effort that reaches `recall`.
async fn raise_effort(client: &Client, queries: &[Query], recall: f64) -> Result<Option<u32>, Error> {
    for effort in EFFORTS {
        client.batch_execute(&format!("set hnsw.ef_search = {effort}")).await?;
        if search(client, queries).await?.0 >= recall {
            return Ok(Some(effort));
        }
    }
    Ok(None)
}

/// Runs all queries, and returns their recall and their median time in milliseconds.
async fn search(client: &Client, queries: &[Query]) -> Result<(f64, f64), Error> {
    let (mut found, mut millis) = (0, Vec::new());
    for query in queries {
        let text = format!("select id from item order by v <-> '{}' limit {NEIGHBOURS}", query.literal);
        let begun = Instant::now();
        let rows = client.query_typed(&text, &[]).await?;
        millis.push(begun.elapsed().as_secs_f64() * 1e3);
        found += rows.iter().filter(|row| query.neighbours.contains(&(row.get::<_, i32>(0) as usize))).count();
    }
    Ok((found as f64 / (queries.len() * NEIGHBOURS) as f64, stats::median(&millis)))
}
