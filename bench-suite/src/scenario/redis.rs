//! `measure-redis`: the CPU time and memory of Cairn and of Redis with `appendfsync always`, under `redis-benchmark`.

use std::io::{BufRead, BufReader, Write};
use std::net::TcpStream;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::{Duration, Instant};

use clap::Args;

use crate::error::{BenchError, output};
use crate::process::{resident_memory_bytes, thread_cpu, thread_cpu_since};
use crate::server::{Launch, Persistence, Redis, SqlServer, free_address};

const TESTS: &str = "ping_inline ping_mbulk set get incr lpush rpush lpop rpop sadd hset spop zadd zpopmin mset";
const RANGES: [u32; 4] = [100, 300, 500, 600];
const UNLINKED_COPIES: usize = 9;
/// Each command adds one key or member.
const SHAPES: [(&str, &str); 5] = [
    ("string", "set key:__rand_int__ __rand_int__:__rand_int__"),
    ("hash of five fields", "hset key:__rand_int__ name __rand_int__ city Lisbon age 41 plan basic visits 7"),
    ("list element", "rpush list job:__rand_int__"),
    ("set member", "sadd set user:__rand_int__"),
    ("sorted set member", "zadd zset __rand_int__ user:__rand_int__"),
];

/// Options of `measure-redis`.
#[derive(Debug, Args)]
pub struct Options {
    /// The server binary.
    cairn: PathBuf,
    /// Runs only one part.
    #[arg(long, value_parser = ["cpu", "ranks", "memory"])]
    only: Option<String>,
}

struct Target {
    address: String,
    process: u32,
}

impl Target {
    fn run(&self, program: &str, arguments: &str) -> Result<(), BenchError> {
        let url = format!("redis://{}", self.address);
        output(Command::new(program).args(["-u", url.as_str()]).args(arguments.split(' '))).map(drop)
    }

    /// Returns the server's CPU time for each request, in microseconds.
    fn cpu(&self, requests: u32, arguments: &str) -> Result<f64, BenchError> {
        let before = thread_cpu(self.process);
        self.run("redis-benchmark", &format!("-q -n {requests} {arguments}"))?;
        Ok(thread_cpu_since(self.process, &before).iter().sum::<Duration>().as_secs_f64() * 1e6 / f64::from(requests))
    }

    /// Returns the median latency of `UNLINK` on copies of a key, in microseconds. Both servers free the members later.
    fn unlink_latency(&self, key: &str) -> std::io::Result<f64> {
        let mut stream = BufReader::new(TcpStream::connect(&self.address)?);
        let mut time = |command: String| -> std::io::Result<Duration> {
            let (started, mut reply) = (Instant::now(), String::new());
            stream.get_mut().write_all(command.as_bytes())?;
            stream.read_line(&mut reply)?;
            if reply == ":1\r\n" { Ok(started.elapsed()) } else { Err(std::io::Error::other(reply)) }
        };
        (0..UNLINKED_COPIES).try_for_each(|copy| time(format!("copy {key} copy:{copy}\r\n")).map(drop))?;
        std::thread::sleep(Duration::from_secs(1));
        let times = (0..UNLINKED_COPIES).map(|copy| time(format!("unlink copy:{copy}\r\n")));
        let mut times = times.collect::<std::io::Result<Vec<_>>>()?;
        times.sort_unstable();
        Ok(times[UNLINKED_COPIES / 2].as_secs_f64() * 1e6)
    }

    /// Returns the growth of the server's resident memory, in bytes.
    fn growth(&self, requests: u32, arguments: &str) -> Result<f64, BenchError> {
        let resident = || resident_memory_bytes(self.process).unwrap_or(0) as f64;
        let before = resident();
        self.cpu(requests, &format!("-r 2000000000 -P 16 {arguments}"))?;
        std::thread::sleep(Duration::from_secs(1));
        Ok(resident() - before)
    }
}

/// Runs `work` on a new Cairn and a new Redis.
fn with_servers(
    options: &Options,
    directory: &Path,
    work: impl FnOnce(&[Target; 2]) -> Result<(), BenchError>,
) -> Result<(), BenchError> {
    let address = free_address()?;
    // Polling would count idle time as CPU time.
    let arguments = ["--redis-listen", address.as_str(), "-c", "instance.pg.busy_poll=0"];
    let cairn = Launch::new(&options.cairn, directory)?.args(&arguments).start()?;
    let redis = Redis::start(directory, Persistence::Log)?;
    let targets = [
        Target { address, process: cairn.process() },
        Target { address: format!("127.0.0.1:{}", redis.port()), process: redis.process() },
    ];
    targets.iter().try_for_each(|target| target.cpu(10_000, "-P 16 -t set").map(drop))?;
    work(&targets)
}

/// Prints a figure of both servers, and returns its ratio.
fn compare(
    [cairn, redis]: &[Target; 2],
    label: &str,
    figure: impl Fn(&Target) -> Result<f64, BenchError>,
) -> Result<f64, BenchError> {
    let (ours, theirs) = (figure(cairn)?, figure(redis)?);
    println!("{label}: Cairn {ours:.1}, Redis {theirs:.1}, ratio {:.2}", ours / theirs);
    Ok(ours / theirs)
}

fn measure_cpu(targets: &[Target; 2]) -> Result<(), BenchError> {
    for (depth, requests) in [(1, 30_000), (16, 120_000)] {
        let mut logarithms = Vec::new();
        targets.iter().try_for_each(|target| target.cpu(1000, "rpush range xxx").map(drop))?;
        let ranges = RANGES.map(|count| (format!("lrange range 0 {}", count - 1), requests / 5));
        for (test, requests) in TESTS.split(' ').map(|test| (format!("-t {test}"), requests)).chain(ranges) {
            let arguments = format!("-r 10000 -P {depth} {test}");
            logarithms
                .push(compare(targets, &format!("{arguments}, µs"), |target| target.cpu(requests, &arguments))?.ln());
        }
        println!("-P {depth}: geometric mean {:.2}", (logarithms.iter().sum::<f64>() / logarithms.len() as f64).exp());
    }
    Ok(())
}

fn measure_ranks(targets: &[Target; 2]) -> Result<(), BenchError> {
    for members in [10_000, 100_000] {
        for target in targets {
            target.run("redis-cli", "flushall")?;
            target.cpu(members, "-r 2000000000 -P 16 zadd z __rand_int__ __rand_int__")?;
            target.cpu(members, "-P 16 rpush l element")?;
            target.run("redis-cli", "zadd z 1000000000 middle")?;
        }
        let middle = members / 2;
        let renames = "eval redis.call('rename','z','t');redis.call('rename','t','z') 0".to_owned();
        for command in
            ["zrank z middle".to_owned(), format!("zrange z {middle} {middle}"), format!("lindex l {middle}"), renames]
        {
            compare(targets, &format!("{members} members, {command}, µs"), |target| {
                target.cpu(3000, &format!("-c 1 {command}"))
            })?;
        }
        compare(targets, &format!("{members} members, latency of unlink, µs"), |target| {
            target.unlink_latency("z").map_err(BenchError::io("time UNLINK on", Path::new(&target.address)))
        })?;
    }
    Ok(())
}

pub(super) fn measure(options: &Options, directory: &Path) -> Result<(), BenchError> {
    let wants = |part: &str| options.only.as_deref().is_none_or(|only| only == part);
    if wants("cpu") {
        with_servers(options, &directory.join("cpu"), measure_cpu)?;
    }
    if wants("ranks") {
        with_servers(options, &directory.join("ranks"), measure_ranks)?;
    }
    if !wants("memory") {
        return Ok(());
    }
    for (index, (shape, command)) in SHAPES.into_iter().enumerate() {
        let count: u32 = if shape == "list element" { 2_000_000 } else { 400_000 };
        with_servers(options, &directory.join(index.to_string()), |targets| {
            compare(targets, &format!("{shape}, bytes"), |target| Ok(target.growth(count, command)? / f64::from(count)))
                .map(drop)
        })?;
    }
    with_servers(options, &directory.join("limit"), |targets| {
        let growth = |target: &Target| -> Result<f64, BenchError> {
            target.run("redis-cli", "config set maxmemory 20mb maxmemory-policy allkeys-lru")?;
            Ok(target.growth(200_000, "-d 1000 -t set")? / 1e6)
        };
        compare(targets, "growth under maxmemory 20mb, MB", growth).map(drop)
    })
}
