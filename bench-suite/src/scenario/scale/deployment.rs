//! The server processes of one measurement.

use std::path::Path;
use std::time::{Duration, Instant};

use clap::ValueEnum;

use super::Options;
use super::address::Address;
use super::workload::Shards;
use crate::error::BenchError;
use crate::process::{thread_cpu, thread_cpu_since};
use crate::server::{Cairn, Launch, SqlServer, free_address};

/// The replication factor of the replicated layouts.
const REPLICAS: u32 = 3;
/// It includes the timers that fire once a second.
const IDLE_SAMPLE: Duration = Duration::from_secs(1);

/// What a shard runs on.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub enum Layout {
    /// A core of one server.
    Cores,
    /// A replica set of one instance.
    Machines,
    /// A core on each of three instances.
    ReplicatedCores,
    /// A replica set of three instances.
    ReplicatedMachines,
}

/// One sharded database, or several separate ones.
pub(super) struct Deployment {
    /// Those that get clients.
    pub(super) databases: Vec<Shards>,
    /// In a sharded database, the first has the catalog shard.
    pub(super) servers: Vec<Cairn>,
    /// The instances that have joined their replica sets.
    replicas: Vec<Cairn>,
    /// The processors that all instances use without clients. It is zero until [`Self::measure_idle_load`].
    pub(super) idle_load: f64,
}

impl Deployment {
    /// Starts `count` unsharded databases, with the settings that the shards have.
    pub(super) fn separate(cairn: &Path, options: &Options, count: u32, directory: &Path) -> Result<Self, BenchError> {
        let mut replicas = Vec::new();
        let start = |number: u32| match options.layout {
            Layout::Cores => launch(cairn, options, directory, number, 1)?.start(),
            Layout::Machines => found_cluster(launch(cairn, options, directory, number, 1)?, &free_address()?, 1),
            Layout::ReplicatedCores | Layout::ReplicatedMachines => {
                replicate(|at| launch(cairn, options, directory, number * REPLICAS + at, 1), &mut replicas)
            }
        };
        let servers: Vec<Cairn> = (0..count).map(start).collect::<Result<_, _>>()?;
        let loaded = servers.iter().take(if options.load_all { servers.len() } else { 1 });
        Ok(Self {
            databases: loaded.map(|server| Shards::unsharded(Address::of(server))).collect(),
            servers,
            replicas,
            idle_load: 0.0,
        })
    }

    pub(super) fn sharded(cairn: &Path, options: &Options, count: u32, directory: &Path) -> Result<Self, BenchError> {
        let mut replicas = Vec::new();
        let with_shards = |at| launch(cairn, options, directory, at, count).map(|own| own.args(&["--shard-per-core"]));
        let (tier, server) = match options.layout {
            Layout::Cores => ("cores", with_shards(0)?.start()?),
            Layout::ReplicatedCores => {
                let server = replicate(with_shards, &mut replicas)?;
                let is_settled = format!(
                    "SELECT sum(n) = {count} + 1 AND max(n) <= {} AND count(*) = least({count} + 1, {REPLICAS})
                     FROM (SELECT count(*) n FROM cairn_replicaset WHERE replicas = {REPLICAS} GROUP BY split_part(leader, '/', 1)) host",
                    (count + 1).div_ceil(REPLICAS)
                );
                Address::of(&server).wait_for(&is_settled, "t")?;
                ("cores", server)
            }
            Layout::Machines | Layout::ReplicatedMachines => {
                let (peer, factor) = (free_address()?, if options.layout == Layout::Machines { 1 } else { REPLICAS });
                let server = found_cluster(launch(cairn, options, directory, 0, 1)?, &peer, factor)?;
                for number in 1..=count * factor {
                    let flags = ["--iproto-listen", &free_address()?, "--tier", "hot", "--peer", &peer];
                    replicas.push(launch(cairn, options, directory, number, 1)?.args(&flags).start()?);
                    let joined = "SELECT count(*) FROM cairn_instance WHERE tier = 'hot' AND online AND NOT hosted";
                    Address::of(&server).wait_for(joined, &number.to_string())?;
                }
                let ready = "SELECT count(leader) FROM cairn_replicaset WHERE tier = 'hot' AND weight > 0";
                Address::of(&server).wait_for(ready, &count.to_string())?;
                ("hot", server)
            }
        };
        let database = Address::of(&server);
        let mut loaded = match options.layout {
            Layout::Cores => vec![database.clone(); count as usize],
            _ => database.leaders(tier)?,
        };
        if !options.load_all {
            loaded.truncate(1);
        }
        Ok(Self {
            databases: vec![Shards { database, tier: Some(tier.to_owned()), count, loaded }],
            servers: vec![server],
            replicas,
            idle_load: 0.0,
        })
    }

    /// Returns the result of `work`, and the CPU time of all instances during it.
    pub(super) fn with_cpu<T>(&self, work: impl FnOnce() -> T) -> (T, Duration) {
        let processes = self.servers.iter().chain(&self.replicas).map(Cairn::process);
        let before = Vec::from_iter(processes.map(|process| (process, thread_cpu(process))));
        let result: T = work();
        (result, before.iter().flat_map(|(process, before)| thread_cpu_since(*process, before)).sum())
    }

    /// Takes the lesser of two samples, because the first may include the end of earlier work.
    pub(super) fn measure_idle_load(&mut self) {
        let sample = || {
            let began = Instant::now();
            self.with_cpu(|| std::thread::sleep(IDLE_SAMPLE)).1.div_duration_f64(began.elapsed())
        };
        self.idle_load = sample().min(sample());
    }
}

fn launch(cairn: &Path, options: &Options, directory: &Path, number: u32, cores: u32) -> Result<Launch, BenchError> {
    let launch = Launch::new(cairn, &directory.join(number.to_string()))?;
    let settings: Vec<&str> = options.settings.iter().map(String::as_str).collect();
    Ok(launch.args(&["--cores", &cores.to_string()]).settings(&["instance.pg.busy_poll=0"]).settings(&settings))
}

/// Starts the primary replica set of a cluster whose tier `hot` has this replication factor.
fn found_cluster(launch: Launch, listen: &str, replicas: u32) -> Result<Cairn, BenchError> {
    let factor: String = format!("cluster.tier.hot.replication_factor={replicas}");
    launch.args(&["--iproto-listen", listen]).settings(&[&factor]).start()
}

/// Starts a replica set. Returns its founder, and adds the other instances to `replicas`.
fn replicate(
    instance: impl Fn(u32) -> Result<Launch, BenchError>,
    replicas: &mut Vec<Cairn>,
) -> Result<Cairn, BenchError> {
    let (peer, factor) = (free_address()?, REPLICAS.to_string());
    let founder = instance(0)?.args(&["--iproto-listen", &peer, "--init-replication-factor", &factor]).start()?;
    for at in 1..REPLICAS {
        replicas.push(instance(at)?.args(&["--iproto-listen", &free_address()?, "--peer", &peer]).start()?);
    }
    Address::of(&founder).wait_for("SELECT min(replicas) FROM cairn_replicaset", &factor)?;
    Ok(founder)
}
