//! `measure-interference`: latency of point reads and writes while other clients run expensive statements.
//!
//! Two pgbench clients repeat a point read followed by a point write on a small table. The expensive statements use
//! a different table, so they compete only for the server's resources. Their errors, such as timeouts, are ignored.

use std::path::{Path, PathBuf};
use std::process::Stdio;
use std::thread::sleep;
use std::time::{Duration, Instant};

use clap::Args;

use super::{pgbench, write_script};
use crate::error::BenchError;
use crate::pgbench::latency;
use crate::process::Background;
use crate::server::{Launch, SqlServer, psql, query};
use crate::stats;

const PROBE: &str = "\\set id random(1, 1000)\n\
    select v from small where id = :id;\n\
    update small set v = v + 1 where id = :id;";
const JSON: &str = "select length((('[' || repeat('1,', 30000000) || '1]')::jsonb)::text)";
const JOIN_TIMEOUT: &str = "set statement_timeout = '10s'";
const JOIN: &str = "select count(*) from big a, big b where a.s || b.s like '%k77%z%'";
const LONGEST: Duration = Duration::from_secs(60);
const POLL: Duration = Duration::from_millis(50);

/// Options of `measure-interference`.
#[derive(Debug, Args)]
pub struct Options {
    /// The server binary.
    cairn: PathBuf,
    /// The engine of both tables.
    #[arg(default_value = "memtx")]
    engine: String,
    /// Number of rows in the table that the expensive statements use.
    #[arg(long, env = "ROWS", default_value_t = 2_000_000)]
    rows: u64,
}

/// The work that runs concurrently with the probe.
struct Load<'a> {
    clients: usize,
    statements: &'a [&'a str],
    /// If set, the clients never read their results, and the load lasts for this time.
    stall: Option<Duration>,
}

pub(super) fn measure(options: &Options, directory: &Path) -> Result<(), BenchError> {
    let rows = options.rows;
    let server = Launch::new(&options.cairn, directory)?.engine(&options.engine).start()?;
    query(&server, "create table small (id int primary key, v int not null)")?;
    query(&server, "insert into small select i, 0 from generate_series(1, 1000) i")?;
    query(&server, "create table big (id int primary key, v int not null, s text not null)")?;
    query(&server, &format!("insert into big select i, 0, md5(i::text) from generate_series(1, {rows}) i"))?;
    query(&server, "checkpoint")?;
    let script = write_script(directory, PROBE)?;

    let run = |name: &str, clients: usize, statements: &[&str], stall: Option<Duration>| {
        let figures = probe(&server, &script, &Load { clients, statements, stall }, directory);
        figures.map(|figures| println!("{name:34} {figures}"))
    };
    run("no other load", 0, &[], Some(Duration::from_secs(5)))?;
    run("4 clients that do not read", 4, &["copy (select s from big a) to stdout"], Some(Duration::from_secs(10)))?;
    run(&format!("UPDATE of {rows} rows"), 1, &["update big set v = v + 1"], None)?;
    run("60 MB of JSON", 1, &[JSON], None)?;
    run("8 cross joins", 8, &[JOIN_TIMEOUT, JOIN], None)?;
    run("CREATE INDEX", 1, &["create index on big (s)"], None)?;
    run(&format!("DELETE of {rows} rows"), 1, &["delete from big"], None)
}

/// Runs the probe script until `load` ends, but at most for [`LONGEST`], and summarizes its latencies.
fn probe(server: &dyn SqlServer, script: &Path, load: &Load<'_>, directory: &Path) -> Result<String, BenchError> {
    let mut clients = Vec::new();
    for _ in 0..load.clients {
        let mut command = psql::command(server);
        command.args(load.statements.iter().flat_map(|&statement| ["-c", statement])).stderr(Stdio::null());
        // psql blocks once a pipe that is never read is full.
        command.stdout(if load.stall.is_some() { Stdio::piped() } else { Stdio::null() });
        clients.push(Background::spawn(&mut command)?);
    }
    let prefix = directory.join("latency");
    let mut command = pgbench(server);
    command.args(["-c", "2", "-T", &LONGEST.as_secs().to_string(), "-l", "--log-prefix"]).arg(&prefix);
    let mut probe = Background::spawn(command.arg("-f").arg(script).stdout(Stdio::null()).stderr(Stdio::null()))?;
    match load.stall {
        Some(time) => sleep(time),
        None => {
            let deadline = Instant::now() + LONGEST;
            while Instant::now() < deadline && clients.iter_mut().any(Background::is_running) {
                sleep(POLL);
            }
        }
    }
    drop(clients);
    // pgbench treats SIGALRM as the end of its run, and flushes its log.
    probe.stop("-ALRM")?;
    let mut micros = latency::take(&prefix)?;
    let (p99, longest) = (stats::percentile(&mut micros, 0.99) / 1e3, stats::percentile(&mut micros, 1.0) / 1e3);
    Ok(format!("99 % below {p99:7.1} ms, longest {longest:7.1} ms, {} pairs", micros.len()))
}
