//! Single-row operations and small transactions on Cairn, PostgreSQL, Redis, Tarantool and SQLite.
//!
//! pgbench can drive only the first two, so this workload has its own clients. Each is a thread that sends the next
//! operation when the previous one completes. [`crate::server::prepared`], [`crate::server::resp`] and
//! [`crate::server::iproto`] are equally minimal. All subjects sync before they acknowledge a write: Redis runs with
//! `appendfsync always`, Tarantool with `wal_mode = 'fsync'`, and SQLite with `synchronous = FULL`.
//!
//! | metric | meaning |
//! |---|---|
//! | `ops/s` | completed operations per second; a transfer between two accounts is one operation |
//! | `CPU us` | CPU time of server and clients per operation; comparable with embedded stores |
//! | `server CPU us` | CPU time of the server's processes only |
//! | `p50 us`, `p99 us` | latency of an operation, including retries |
//! | `retried` | retries after a conflict |
//! | `lost` | missing increments of the hot row, or change in the sum of all accounts; must be 0 |
//! | `skews` | write skew anomalies per 1000 transactions; must be 0 at SERIALIZABLE |
//! | `flushes`, `written B` | I/O of the whole disk per operation, including that of other programs |

mod loops;
mod redis;
mod sql;
mod tarantool;
mod workload;

pub use workload::{ACCOUNTS, BALANCE, HOLD, Operation, Workload, body};

use std::path::Path;
use std::rc::Rc;
use std::time::Duration;

use clap::Args;

use crate::disk;
use crate::error::BenchError;
use crate::hook::Hook;
use crate::interleave;
use crate::keys::unused_key_range;
use crate::process;
use crate::progress::Progress;
use crate::run::{self, Metric, Run, case_text};
use crate::server::{PauseGuard, Redis, Tarantool, subjects};
use crate::stats;
use loops::Load;
use tarantool::{Language, TarantoolStore};

/// Options of the workload.
#[derive(Clone, Debug, Args)]
pub struct Options {
    /// Operation mixes to run.
    #[arg(
        long,
        value_enum,
        value_delimiter = ',',
        default_value = "get,put,ycsb-a,ycsb-b,ycsb-c,ycsb-d,ycsb-e,ycsb-f,long-readers,hot-row,bank,write-skew"
    )]
    pub workloads: Vec<Workload>,
    /// Numbers of clients.
    #[arg(long, value_delimiter = ',', default_value = "1,8")]
    pub clients: Vec<u64>,
    /// Stores to measure: Cairn's engines, `postgres`, `redis`, `tarantool`, `sqlite`. Cairn and PostgreSQL accept an
    /// isolation level suffix, as for `pgbench`.
    #[arg(
        long,
        value_delimiter = ',',
        default_value = "memtx,vinyl,postgres,postgres-serializable,redis,tarantool,sqlite"
    )]
    pub subjects: Vec<String>,
    /// Number of 100-byte rows.
    #[arg(long, default_value_t = 100_000, value_parser = clap::value_parser!(u64).range(1..))]
    pub rows: u64,
    /// Number of rounds; each takes one sample.
    #[arg(long, default_value_t = 3)]
    pub rounds: usize,
    /// Milliseconds per sample.
    #[arg(long, default_value_t = 3000)]
    pub millis: u64,
    /// Random seed.
    #[arg(long, default_value_t = 42)]
    pub seed: u64,
}

/// A store to measure.
pub trait Store {
    /// Returns the name shown in results.
    fn name(&self) -> &str;
    /// Returns whether the store supports a workload.
    fn takes(&self, workload: Workload) -> bool;
    /// Returns the server's root process, or `None` for an embedded store.
    fn process(&self) -> Option<u32>;
    /// Opens a session.
    ///
    /// # Errors
    /// If the store refuses the connection.
    fn connect(&self) -> Result<Box<dyn Session>, BenchError>;
    /// Returns the value that verifies the workload's invariant: the hot row's counter, the sum of all accounts, or the
    /// number of write skew anomalies. Returns `None` for workloads without an invariant.
    ///
    /// # Errors
    /// If the query fails.
    fn witness(&self, workload: Workload) -> Result<Option<i64>, BenchError>;
}

/// One client's connection.
pub trait Session: Send {
    /// Performs one operation durably.
    ///
    /// # Errors
    /// If the store fails.
    fn perform(&mut self, operation: Operation<'_>) -> Result<Outcome, BenchError>;
}

/// The outcome of an operation.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Outcome {
    /// The operation completed.
    Done,
    /// The operation conflicted with another one and must be retried.
    Conflict,
}

/// Creates and loads a store in an empty directory.
pub type Open = fn(&Path, &Options) -> Result<Box<dyn Store>, BenchError>;

/// An embedded store that the calling program links.
pub struct Linked {
    /// The name accepted by `--subjects`.
    pub name: &'static str,
    /// The version that the library reports.
    pub version: String,
    /// Creates the store.
    pub open: Open,
}

/// Starts and loads all stores, runs every case and adds the results to `run`.
///
/// # Errors
/// If Cairn is missing or a store fails. A missing peer only adds a note.
pub fn measure(
    options: &Options,
    linked: &[Linked],
    hook: &Hook,
    run: &mut Run,
    directory: &Path,
) -> Result<(), BenchError> {
    let stores = start(options, linked, run, directory)?;
    let progress = Progress::new(options.workloads.len() * options.clients.len() * options.rounds);
    for &workload in &options.workloads {
        for &clients in &options.clients {
            let case = [("workload", workload.name().to_owned()), ("clients", clients.to_string())];
            let case = case.map(|(key, value)| (key.to_owned(), value));
            hook.around(|| {
                for round in 0..options.rounds {
                    progress.begin(&case_text(&case));
                    for place in interleave::order(stores.len(), round) {
                        if stores[place].takes(workload) {
                            let load = Load {
                                workload,
                                clients,
                                rows: options.rows,
                                new_keys: unused_key_range(),
                                time: Duration::from_millis(options.millis),
                                seed: options.seed + round as u64,
                            };
                            let servers = stores.iter().filter_map(|store| store.process());
                            let _paused = PauseGuard::new(stores[place].process(), servers)?;
                            run.undisturbed(|run| one(stores[place].as_ref(), load, &case, run, directory))?;
                        }
                    }
                    progress.end();
                }
                Ok(())
            })?;
        }
    }
    progress.finish();
    Ok(())
}

/// Starts the stores in `options`: first the SQL servers, then the other servers and embedded stores.
fn start(
    options: &Options,
    linked: &[Linked],
    run: &mut Run,
    directory: &Path,
) -> Result<Vec<Box<dyn Store>>, BenchError> {
    let other = |name: &&String| ["redis", "tarantool"].contains(&name.as_str());
    let links = |name: &str| linked.iter().find(|linked| linked.name == name);
    let names: Vec<String> =
        options.subjects.iter().filter(|name| !other(name) && links(name).is_none()).cloned().collect();
    let mut stores: Vec<Box<dyn Store>> = Vec::new();
    for subject in subjects::start(&names, run, directory)? {
        sql::load(&subject, options)?;
        stores.push(Box::new(subject));
    }
    for name in options.subjects.iter().filter(|name| other(name) || links(name).is_some()) {
        let place = directory.join(name);
        std::fs::create_dir_all(&place).map_err(BenchError::io("create", &place))?;
        let (started, version) = match links(name) {
            Some(linked) => ((linked.open)(&place, options).map(|store| vec![store]), linked.version.clone()),
            None if name == "redis" => {
                (redis::start(&place, options).map(|redis| vec![Box::new(redis) as _]), version(Redis::version()))
            }
            None => (tarantool::start(&place, options).map(both_languages), version(Tarantool::version())),
        };
        match started {
            Ok(started) => {
                run.subjects.extend(started.iter().map(|store| run::Subject {
                    name: store.name().to_owned(),
                    version: version.clone(),
                    peer: true,
                }));
                stores.extend(started);
            }
            Err(BenchError::Missing(what)) => run.notes.push(format!("{name} was skipped: {what} is not installed")),
            Err(error) => return Err(error),
        }
    }
    Ok(stores)
}

/// Returns the version, or an empty string. A missing program is reported when it is started.
fn version(message: Result<String, BenchError>) -> String {
    message.unwrap_or_default()
}

fn both_languages(server: Tarantool) -> Vec<Box<dyn Store>> {
    let server = Rc::new(server);
    [Language::Requests, Language::Sql]
        .map(|language| Box::new(TarantoolStore { server: server.clone(), language }) as Box<dyn Store>)
        .into()
}

/// Measures one round of one case on one store.
fn one(
    store: &dyn Store,
    load: Load,
    case: &[(String, String)],
    run: &mut Run,
    directory: &Path,
) -> Result<(), BenchError> {
    let server_cpu = || store.process().map_or(Duration::ZERO, |id| process::usage_of_tree(id).cpu);
    let value_before = store.witness(load.workload)?;
    let (server, own, disk) = (server_cpu(), process::own_cpu(), disk::counters(directory));
    // Add the store's name, which some errors lack.
    let named = |error: BenchError| BenchError::Program { program: store.name().to_owned(), output: error.to_string() };
    let mut tally = loops::run(store, load).map_err(named)?;
    let (server, own) = (server_cpu().saturating_sub(server), process::own_cpu().saturating_sub(own));
    let disk = disk.zip(disk::counters(directory));
    let value_after = store.witness(load.workload)?;
    let done = tally.done as f64;
    let micros = |time: Duration| time.as_secs_f64() * 1e6 / done;
    let mut add = |metric: Metric, value: f64| run.add(case, store.name(), &metric, value);
    add(Metric::higher("ops/s"), done / tally.seconds);
    add(Metric::lower("CPU us"), micros(server + own));
    if store.process().is_some() {
        add(Metric::lower("server CPU us"), micros(server));
    }
    add(Metric::lower("p50 us"), stats::percentile(&mut tally.latencies, 0.5));
    add(Metric::lower("p99 us"), stats::percentile(&mut tally.latencies, 0.99));
    add(Metric::lower("retried"), tally.retried as f64);
    if let Some((value_before, value_after)) = value_before.zip(value_after) {
        let change = (value_after - value_before).unsigned_abs();
        match load.workload {
            Workload::HotRow => add(Metric::lower("lost"), change.abs_diff(tally.done) as f64),
            Workload::WriteSkew => add(Metric::lower("skews"), change as f64 * 1000.0 / done),
            _ => add(Metric::lower("lost"), change as f64),
        }
    }
    if let Some((before, after)) = disk {
        add(Metric::lower("flushes"), after.flushes.saturating_sub(before.flushes) as f64 / done);
        add(Metric::lower("written B"), after.bytes_written.saturating_sub(before.bytes_written) as f64 / done);
    }
    Ok(())
}
