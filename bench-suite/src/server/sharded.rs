//! Cairn with tables sharded over several replica sets. The subject `memtx/2` has two.

use std::path::Path;
use std::time::{Duration, Instant};

use super::{Cairn, SqlServer, binary, cluster, ports};
use crate::error::BenchError;

/// How long to wait for a replica set to elect a leader.
const ELECTION: Duration = Duration::from_secs(60);

/// A coordinator and the replica sets that store its rows. Process metrics cover only the coordinator.
#[derive(Debug)]
pub struct Sharded {
    coordinator: Cairn,
    clusters: Vec<Cairn>,
}

impl Sharded {
    /// Starts the coordinator and `clusters` replica sets of one instance each, in subdirectories of `directory`.
    ///
    /// # Errors
    /// If there is no binary or an instance does not start.
    pub fn start(directory: &Path, engine: &str, clusters: usize) -> Result<Self, BenchError> {
        let place = |name: String| {
            let place = directory.join(name);
            std::fs::create_dir_all(&place).map_err(BenchError::io("create", &place)).map(|()| place)
        };
        let (mut replica_sets, mut addresses) = (Vec::new(), Vec::new());
        for number in 1..=clusters {
            let peer = ports::free_address()?;
            let listen = format!("instance.iproto.listen={peer}");
            // A replication factor above 1 makes the instance run as a replica set.
            let settings = [&listen, "instance.tier=hot", "cluster.default_replication_factor=2"];
            replica_sets.push(Cairn::start_with(&place(format!("hot{number}"))?, engine, &settings)?);
            wait_for_leader(&peer)?;
            addresses.push(format!("hot/{number}={peer}"));
        }
        let tiers = format!("cluster.tiers={}", addresses.join(","));
        Ok(Self {
            coordinator: Cairn::start_with(&place("home".to_owned())?, engine, &[&tiers])?,
            clusters: replica_sets,
        })
    }
}

fn wait_for_leader(peer: &str) -> Result<(), BenchError> {
    let deadline = Instant::now() + ELECTION;
    loop {
        match cluster::status(&binary()?, peer) {
            Ok(status) if status.contains("  leader") => return Ok(()),
            status if Instant::now() > deadline => return status.map(|_| ()),
            _ => std::thread::sleep(Duration::from_millis(100)),
        }
    }
}

impl SqlServer for Sharded {
    fn port(&self) -> u16 {
        self.coordinator.port()
    }

    fn socket_directory(&self) -> &Path {
        self.coordinator.socket_directory()
    }

    fn process(&self) -> u32 {
        self.coordinator.process()
    }

    fn version(&self) -> String {
        self.coordinator.version()
    }

    fn session_options(&self) -> &str {
        self.coordinator.session_options()
    }

    fn clusters(&self) -> usize {
        self.clusters.len()
    }
}

/// Adapts `CREATE TABLE` statements to `clusters` replica sets. Tables in `by` are sharded by the given column, and the
/// others become global tables.
///
/// # Panics
/// If `schema` contains other statements.
#[must_use]
pub fn sharded_schema(schema: &str, by: &[(&str, &str)], clusters: usize) -> String {
    let spread = |table: &str| {
        let name = table.split_whitespace().nth(2).expect("create table NAME");
        match by.iter().find(|(spread, _)| *spread == name) {
            Some((_, column)) => format!("{table} distributed by ({column}) in tier hot;"),
            None => format!("{table} distributed globally;"),
        }
    };
    match clusters {
        0 => schema.to_owned(),
        _ => schema.split(';').filter(|table| !table.trim().is_empty()).map(spread).collect(),
    }
}
