//! `measure-cluster`: idle cost, messages per commit, failover time and throughput of three replicas on one machine.
//!
//! The throughput is compared with that of PostgreSQL with one synchronous standby, if its server is installed. A run
//! takes about two minutes, plus a few seconds per failover.

use std::path::{Path, PathBuf};
use std::process::Command;
use std::thread::sleep;
use std::time::{Duration, Instant};

use clap::Args;

use super::{
    CREATE_PROBE, HEALTHY_TIMEOUT, INSERT_PROBE, field, initialize_pgbench, pgbench, read, summary, write_script,
};
use crate::error::{BenchError, output};
use crate::server::{Cluster, Postgres, SqlServer, query};
use crate::{process, stats};

const REPLICAS: u32 = 3;
const IDLE: Duration = Duration::from_secs(10);
const RETRY_PAUSE: Duration = Duration::from_millis(10);

/// Options of `measure-cluster`.
#[derive(Debug, Args)]
pub struct Options {
    /// The server binary.
    cairn: PathBuf,
    /// How often to kill the leader. A quarter as many planned shutdowns follow.
    #[arg(default_value_t = 20, value_parser = clap::value_parser!(u32).range(1..))]
    kills: u32,
    /// Duration of each pgbench run, in seconds.
    #[arg(long, env = "SECONDS_EACH", default_value_t = 10, value_parser = clap::value_parser!(u64).range(1..))]
    seconds: u64,
}

pub(super) fn measure(options: &Options, directory: &Path) -> Result<(), BenchError> {
    let mut cluster = Cluster::replicated(&options.cairn, directory, REPLICAS, &[], HEALTHY_TIMEOUT)?;
    query(cluster.server(0), CREATE_PROBE)?;
    idle(&cluster)?;
    messages(&cluster, options.seconds, directory)?;
    println!("leader killed: {}", failovers(&mut cluster, "-KILL", options.kills)?);
    println!("leader stopped as planned: {}", failovers(&mut cluster, "-TERM", options.kills.div_ceil(4))?);
    throughput(cluster.server(cluster.leader()?), options.seconds, directory)
}

fn idle(cluster: &Cluster) -> Result<(), BenchError> {
    let cpu = || cluster.servers().map(|server| process::usage_of_tree(server.process()).cpu).sum::<Duration>();
    let (packets_before, cpu_before) = (loopback_packets()?, cpu());
    sleep(IDLE);
    let packets = (loopback_packets()? - packets_before) / IDLE.as_secs_f64();
    let percent = 100.0 * cpu().saturating_sub(cpu_before).div_duration_f64(IDLE * REPLICAS);
    println!("idle: {packets:.0} packets per second in total, {percent:.2} % of a CPU per instance");
    Ok(())
}

/// Returns the number of packets that the loopback interface has received, from all programs.
fn loopback_packets() -> Result<f64, BenchError> {
    let text = read(Path::new("/proc/net/dev"))?;
    let counters = text.lines().find_map(|line| line.trim_start().strip_prefix("lo:"));
    counters.and_then(|counters| field(counters, 1)).ok_or_else(|| BenchError::parse("the loopback interface", &text))
}

fn messages(cluster: &Cluster, seconds: u64, directory: &Path) -> Result<(), BenchError> {
    let script = write_script(directory, INSERT_PROBE)?;
    let leader = cluster.server(cluster.leader()?);
    for clients in ["1", "64"] {
        let before = peer_segments(cluster)?;
        let mut command = pgbench(leader);
        command.args(["-c", clients, "-T", &seconds.to_string(), "-f"]).arg(&script);
        let commits = summary(&mut command)?.transactions;
        let messages = peer_segments(cluster)?.saturating_sub(before) as f64 / commits as f64;
        println!("{clients} clients: {messages:.3} messages per commit, {} commits per second", commits / seconds);
    }
    Ok(())
}

/// Returns the number of TCP segments with data that the instances have sent to each other on their open connections.
fn peer_segments(cluster: &Cluster) -> Result<u64, BenchError> {
    let ports: Vec<String> = cluster.peer_ports().map(|port| format!("sport = :{port} or dport = :{port}")).collect();
    let text = output(Command::new("ss").arg("-tinH").arg(format!("( {} )", ports.join(" or "))))?;
    Ok(text.split_whitespace().filter_map(|word| word.strip_prefix("data_segs_out:")?.parse::<u64>().ok()).sum())
}

/// Sends `signal` to the leader `count` times, and summarizes the times until the next write succeeds.
fn failovers(cluster: &mut Cluster, signal: &str, count: u32) -> Result<String, BenchError> {
    let mut millis = Vec::new();
    for _ in 0..count {
        let leader = cluster.leader()?;
        cluster.server_mut(leader).background().signal(signal)?;
        let begun = Instant::now();
        while let Err(error) = cluster.query_any(INSERT_PROBE) {
            if begun.elapsed() > HEALTHY_TIMEOUT {
                return Err(error);
            }
            sleep(RETRY_PAUSE);
        }
        millis.push(begun.elapsed().as_secs_f64() * 1e3);
        cluster.restart(leader)?;
        cluster.wait_until_healthy("", HEALTHY_TIMEOUT)?;
    }
    let (median, worst) = (stats::percentile(&mut millis, 0.5), stats::percentile(&mut millis, 1.0));
    Ok(format!("median {median:.0} ms, worst {worst:.0} ms of {count}"))
}

fn throughput(leader: &dyn SqlServer, seconds: u64, directory: &Path) -> Result<(), BenchError> {
    let tps = |server: &dyn SqlServer| {
        summary(pgbench(server).args(["-N", "-M", "prepared", "-c", "8", "-T", &seconds.to_string()]))
            .map(|summary| summary.tps)
    };
    initialize_pgbench(leader, 1)?;
    let primary = match Postgres::start(&directory.join("primary")) {
        Err(BenchError::Missing(_)) => {
            println!("three replicas: {:.0} transactions per second (pgbench -N, 8 clients)", tps(leader)?);
            return Ok(());
        }
        started => started?,
    };
    let _standby = primary.start_synchronous_standby(&directory.join("standby"))?;
    initialize_pgbench(&primary, 1)?;
    for round in 1..=3 {
        let (cairn, postgres) = (tps(leader)?, tps(&primary)?);
        println!(
            "round {round}, pgbench -N, 8 clients: three replicas {cairn:.0}, \
             PostgreSQL with one synchronous standby {postgres:.0} transactions per second"
        );
    }
    Ok(())
}
