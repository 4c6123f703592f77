//! `measure-plugins`: a component's read by key, and the delay that misbehaving components cause for other clients.

use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::time::Instant;

use clap::Args;

use super::{pgbench, summary, write_script};
use crate::error::{BenchError, output};
use crate::pgbench::latency;
use crate::process::Background;
use crate::server::{Launch, SqlServer, query};
use crate::stats::{median, percentile};

const SETUP: &str = "create plugin probe 1.0.0; alter plugin probe migrate to 1.0.0; alter plugin probe 1.0.0 enable;
    insert into kv select n, 'value' from generate_series(0, 999) n";
const READS: u32 = 500_000;
const ROUNDS: usize = 3;
/// The arguments of the probe's function. The first call is harmless.
const CALLS: [&str; 8] = [
    "'label'",
    "'loop'",
    "'ask_forever'",
    "'allocate', '2000000000'",
    "'allocate', '60000000'",
    "'recurse'",
    "'panic'",
    "'sql_itself'",
];

/// Options of `measure-plugins`.
#[derive(Debug, Args)]
pub struct Options {
    /// The server binary.
    cairn: PathBuf,
    /// The package of the tests' plugin.
    #[arg(default_value = "tests/plugin-probe")]
    probe: PathBuf,
}

pub(super) fn measure(options: &Options, directory: &Path) -> Result<(), BenchError> {
    let server = Launch::new(&options.cairn, directory)?.start()?;
    let url = format!("postgres://postgres@127.0.0.1:{}", server.port());
    output(Command::new(&options.cairn).args(["plugin", "install", "--no-build"]).arg(&options.probe).arg(url))?;
    query(&server, SETUP)?;
    let script = write_script(directory, "\\set k random(0, 999)\nselect * from kv where k = :k")?;
    let reader = || {
        let mut command = pgbench(&server);
        command.args(["-M", "prepared", "-T", "3", "-f"]).arg(&script);
        command
    };
    let micros_per_read = |sql: String| {
        let begun = Instant::now();
        query(&server, &sql).map(|_| begun.elapsed().as_secs_f64() * 1e6 / f64::from(READS))
    };
    let (mut client, mut component, mut plpgsql) = (Vec::new(), Vec::new(), Vec::new());
    for _ in 0..ROUNDS {
        client.push(1e6 / summary(&mut reader())?.tps);
        component.push(micros_per_read(format!("select probe('read_many', '{READS}')"))?);
        plpgsql.push(micros_per_read(format!(
            "do $$ declare a bigint; b text;
             begin for i in 1..{READS} loop select * into a, b from kv where k = i % 1000; end loop; end $$"
        ))?);
    }
    println!("read by key: {:.1} us from PL/pgSQL", median(&plpgsql));
    let (client, component) = (median(&client), median(&component));
    println!(
        "read by key: {component:.1} us from a component, {client:.1} us from a client, ratio {:.2}",
        component / client
    );

    query(&server, "alter plugin probe 1.0.0 set limits.timeout_ms = '1000'")?;
    for arguments in CALLS {
        let prefix = directory.join("latency");
        let mut other = Background::spawn(reader().args(["-l", "--log-prefix"]).arg(&prefix).stdout(Stdio::null()))?;
        let mut failures = 0;
        while other.is_running() {
            failures += u32::from(query(&server, &format!("select probe({arguments})")).is_err());
        }
        let longest = percentile(&mut latency::take(&prefix)?, 1.0) / 1e3;
        println!("probe({arguments}) failed {failures} times; another client's longest read took {longest:.1} ms");
    }
    Ok(())
}
