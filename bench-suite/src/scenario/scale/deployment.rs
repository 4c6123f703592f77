//! The server processes of one measurement.

use std::path::Path;
use std::time::{Duration, Instant};

use clap::ValueEnum;

use super::Options;
use crate::error::BenchError;
use crate::scenario::HEALTHY_TIMEOUT;
use crate::server::{Cairn, Launch, free_address, query};

/// What a shard runs on.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub enum Layout {
    /// A core of one server.
    Cores,
    /// A replica set of one instance.
    Machines,
}

/// One sharded database, or several separate ones.
pub(super) struct Deployment {
    pub(super) layout: Layout,
    pub(super) shards: u32,
    /// The tier of the sharded tables. Separate databases have none.
    pub(super) tier: Option<&'static str>,
    /// In a sharded database, the first has the catalog shard.
    pub(super) servers: Vec<Cairn>,
}

impl Deployment {
    /// Starts `count` unsharded databases, with the settings that the shards have.
    pub(super) fn separate(cairn: &Path, options: &Options, count: u32, directory: &Path) -> Result<Self, BenchError> {
        let layout = options.layout;
        let start = |number: u32| match layout {
            Layout::Cores => launch(cairn, options, directory, number, 1)?.start(),
            Layout::Machines => found_cluster(launch(cairn, options, directory, number, 1)?, &free_address()?),
        };
        Ok(Self { layout, shards: count, tier: None, servers: (0..count).map(start).collect::<Result<_, _>>()? })
    }

    pub(super) fn sharded(cairn: &Path, options: &Options, shards: u32, directory: &Path) -> Result<Self, BenchError> {
        let layout = options.layout;
        if layout == Layout::Cores {
            let server = launch(cairn, options, directory, 0, shards)?.args(&["--shard-per-core"]).start()?;
            return Ok(Self { layout, shards, tier: Some("cores"), servers: vec![server] });
        }
        let peer = free_address()?;
        let mut servers = vec![found_cluster(launch(cairn, options, directory, 0, 1)?, &peer)?];
        for number in 1..=shards {
            let listen = free_address()?;
            let flags = ["--iproto-listen", &listen, "--tier", "hot", "--peer", &peer];
            servers.push(launch(cairn, options, directory, number, 1)?.args(&flags).start()?);
            let ready = "SELECT count(leader) FROM cairn_replicaset WHERE tier = 'hot' AND weight > 0";
            wait_for(&servers[0], ready, &number.to_string())?;
        }
        Ok(Self { layout, shards, tier: Some("hot"), servers })
    }

    /// Returns one server of each database.
    pub(super) fn databases(&self) -> &[Cairn] {
        if self.tier.is_some() { &self.servers[..1] } else { &self.servers }
    }

    /// Returns the servers that clients connect to: the owner of each shard, or the one that has them all.
    pub(super) fn owners(&self) -> &[Cairn] {
        &self.servers[self.servers.len().saturating_sub(self.shards as usize)..]
    }
}

fn launch(cairn: &Path, options: &Options, directory: &Path, number: u32, cores: u32) -> Result<Launch, BenchError> {
    let launch = Launch::new(cairn, &directory.join(number.to_string()))?;
    let settings: Vec<&str> = options.settings.iter().map(String::as_str).collect();
    Ok(launch.args(&["--cores", &cores.to_string()]).settings(&["instance.pg.busy_poll=0"]).settings(&settings))
}

fn found_cluster(launch: Launch, listen: &str) -> Result<Cairn, BenchError> {
    launch.args(&["--iproto-listen", listen]).settings(&["cluster.tier.hot.replication_factor=1"]).start()
}

/// Repeats a query until its output starts with `expected`.
pub(super) fn wait_for(server: &Cairn, sql: &str, expected: &str) -> Result<(), BenchError> {
    let deadline = Instant::now() + HEALTHY_TIMEOUT;
    loop {
        let output = query(server, sql)?;
        if output.starts_with(expected) {
            return Ok(());
        }
        if Instant::now() > deadline {
            return Err(BenchError::Program { program: sql.to_owned(), output });
        }
        std::thread::sleep(Duration::from_millis(100));
    }
}
