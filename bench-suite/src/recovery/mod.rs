//! Crash recovery time: loads a table, kills the server with SIGKILL, restarts it and reads a row.
//!
//! In state `image` all rows are in the last checkpoint. In state `log` all rows were written after it and must be
//! replayed. Rows have about 100 bytes of random hexadecimal digits. Redis uses an RDB file written by `SAVE` for
//! `image`, and an append-only file synced before each reply for `log`.
//!
//! - `checkpoint MB/s`: row bytes written per second by `CHECKPOINT`, in state `image`.
//! - `first answer s`: time from starting the program to the result of a single-row query.
//! - `in memory s`: time until all rows are in memory. For memtx and Redis this is the time of the first result.
//!   PostgreSQL runs `pg_prewarm` on the table and its index. vinyl has no such figure.
//! - `rows/s`: rows divided by `in memory s`, or else by `first answer s`.
//! - `lost rows`: rows missing after recovery; must be 0.

mod redis;
mod rows;
mod sql;
mod subject;

use std::path::Path;
use std::time::Instant;

use clap::{Args, ValueEnum};

use crate::error::BenchError;
use crate::hook::Hook;
use crate::interleave;
use crate::progress::Progress;
use crate::run::{self, Metric, Run};
use subject::{Kind, Recoverable};

/// Size of a row: the key, the text and their delimiters.
const ROW_BYTES: u64 = 100;

/// Options of the workload.
#[derive(Clone, Debug, Args)]
pub struct Options {
    /// Sizes of the table in millions of bytes.
    #[arg(long, value_delimiter = ',', default_value = "1000")]
    pub megabytes: Vec<u64>,
    /// Where the rows are stored at the time of the crash.
    #[arg(long, value_enum, value_delimiter = ',', default_value = "image,log")]
    pub states: Vec<State>,
    /// Servers to measure: `postgres`, `redis` or the name of a Cairn engine.
    #[arg(long, value_delimiter = ',', default_value = "memtx,vinyl,postgres,redis")]
    pub subjects: Vec<String>,
    /// Number of rounds; each reloads the table and takes one sample.
    #[arg(long, default_value_t = 3)]
    pub rounds: usize,
    /// Random seed for the rows.
    #[arg(long, default_value_t = 42)]
    pub seed: u64,
}

/// Where the rows are when the server is killed.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub enum State {
    /// In the last checkpoint.
    Image,
    /// Only in the log.
    Log,
}

/// Crashes every subject in every state.
///
/// # Errors
/// If Cairn or psql is missing, or a server does not restart.
pub fn measure(options: &Options, hook: &Hook, run: &mut Run, directory: &Path) -> Result<(), BenchError> {
    let kinds = subject::installed(&options.subjects, run);
    let steps = options.megabytes.len() * options.states.len() * options.rounds * kinds.len();
    let progress = Progress::new(steps);
    for &megabytes in &options.megabytes {
        for &state in &options.states {
            let name = if state == State::Image { "image" } else { "log" };
            let case = [("state", name.to_owned()), ("MB", megabytes.to_string())];
            let case = case.map(|(key, value)| (key.to_owned(), value));
            hook.around(|| {
                for round in 0..options.rounds {
                    for kind in interleave::order(kinds.len(), round).map(|place| &kinds[place]) {
                        progress.begin(&format!("{}, {}", run::case_text(&case), kind.name()));
                        let rows = megabytes * 1_000_000 / ROW_BYTES;
                        one(kind, (state, &case), rows, options.seed, run, directory)?;
                        progress.end();
                    }
                }
                Ok(())
            })?;
        }
    }
    progress.finish();
    Ok(())
}

/// Measures one crash. Repeats it after CPU steal if the next restart has the same work to do.
fn one(
    kind: &Kind,
    (state, case): (State, &[(String, String)]),
    rows: u64,
    seed: u64,
    run: &mut Run,
    directory: &Path,
) -> Result<(), BenchError> {
    let data_directory = tempfile::Builder::new()
        .permissions(std::os::unix::fs::PermissionsExt::from_mode(0o755))
        .tempdir_in(directory)
        .map_err(BenchError::io("create a directory in", directory))?;
    let server = kind.create(data_directory.path(), state)?;
    server.prepare(state)?;
    server.load(rows, seed, data_directory.path())?;
    if state == State::Image {
        let seconds = timed(|| server.checkpoint())?;
        let rate = (rows * ROW_BYTES) as f64 / 1e6 / seconds;
        run.add(case, &kind.name(), &Metric::higher("checkpoint MB/s"), rate);
    }
    let mut running = Some(server);
    let mut start = |run: &mut Run| {
        running.take().into_iter().for_each(subject::crash);
        let server = restart(kind, state, rows, data_directory.path(), |metric, value| {
            run.add(case, &kind.name(), &metric, value)
        })?;
        running = Some(server);
        Ok(())
    };
    // Some servers checkpoint after replaying the log, so a repeated restart in state `log` would do less work.
    if state == State::Image { run.undisturbed(start) } else { start(run) }
}

/// Restarts the server and measures the time until its rows are available.
fn restart(
    kind: &Kind,
    state: State,
    rows: u64,
    data_directory: &Path,
    mut add: impl FnMut(Metric, f64),
) -> Result<Box<dyn Recoverable>, BenchError> {
    let begun = Instant::now();
    let server = kind.open(data_directory, state)?;
    server.read_row(rows / 2)?;
    let first = begun.elapsed().as_secs_f64();
    add(Metric::lower("first answer s"), first);
    let warm = server.warm()?.then(|| begun.elapsed().as_secs_f64());
    if let Some(seconds) = warm {
        add(Metric::lower("in memory s"), seconds);
    }
    add(Metric::higher("rows/s"), rows as f64 / warm.unwrap_or(first));
    add(Metric::lower("lost rows"), rows.abs_diff(server.count()?) as f64);
    Ok(server)
}

fn timed(work: impl FnOnce() -> Result<(), BenchError>) -> Result<f64, BenchError> {
    let begun = Instant::now();
    work()?;
    Ok(begun.elapsed().as_secs_f64())
}
