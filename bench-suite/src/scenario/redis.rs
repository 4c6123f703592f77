//! `measure-redis`: `redis-benchmark` against Cairn, and against Redis with `appendfsync always`.

use std::path::{Path, PathBuf};
use std::process::Command;

use clap::Args;

use super::field;
use crate::error::{BenchError, output};
use crate::server::{Launch, Persistence, Redis, free_address};
use crate::stats::{median, ratios};

const ROUNDS: usize = 5;
/// The command, the number of connections and the number of requests.
const CASES: [(&str, u32, u32); 5] =
    [("set", 50, 50_000), ("set", 1, 3000), ("get", 50, 100_000), ("get", 1, 20_000), ("lpush", 50, 20_000)];

/// Options of `measure-redis`.
#[derive(Debug, Args)]
pub struct Options {
    /// The server binary.
    cairn: PathBuf,
}

pub(super) fn measure(options: &Options, directory: &Path) -> Result<(), BenchError> {
    let (address, redis) = (free_address()?, Redis::start(directory, Persistence::Log)?);
    let _cairn = Launch::new(&options.cairn, directory)?.args(&["--redis-listen", &address]).start()?;
    for case @ (command, connections, _) in CASES {
        let (mut ours, mut theirs) = (Vec::new(), Vec::new());
        for _ in 0..ROUNDS {
            ours.push(rate(&address, case)?);
            theirs.push(rate(&format!("127.0.0.1:{}", redis.port()), case)?);
        }
        let (ratio, ours, theirs) = (median(&ratios(&ours, &theirs)), median(&ours), median(&theirs));
        println!("{command}, {connections} connections: Cairn {ours:.0}/s, Redis {theirs:.0}/s, ratio {ratio:.2}");
    }
    Ok(())
}

fn rate(address: &str, (command, connections, requests): (&str, u32, u32)) -> Result<f64, BenchError> {
    let arguments = format!("-u redis://{address} -t {command} -c {connections} -n {requests} -r 10000 --csv");
    let text = output(Command::new("redis-benchmark").args(arguments.split(' ')))?;
    let rate = text.lines().last().and_then(|line| field(&line.replace(['"', ','], " "), 1));
    rate.ok_or(BenchError::Program { program: "redis-benchmark".to_owned(), output: text })
}
