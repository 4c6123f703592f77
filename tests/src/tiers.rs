//! A single-node coordinator whose tables can be placed on remote replica sets.

use std::time::{Duration, Instant};

use crate::client::Client;
use crate::cluster::Cluster;
use crate::server::{Server, free_port};

/// A commit notification that takes longer than this is being blocked by the test itself.
const COMMIT_NOTIFICATION_TIMEOUT: Duration = Duration::from_secs(10);

/// A coordinator and the replica sets of its other tiers.
pub struct Tiers {
    /// The coordinator, to which clients connect.
    pub coordinator: Server,
    /// The remote replica sets: one for the tier `cold`, or several for the tier `hot`.
    pub remote: Vec<Cluster>,
    /// The port on which each replica set serves its local data.
    direct_ports: Vec<u16>,
    /// The names and addresses of the replica sets, in the form of the `cluster.tiers` setting.
    pub known: Vec<String>,
}

impl Tiers {
    /// Starts a coordinator with `parameters` and one single-instance replica set for the tier `cold`.
    pub fn start(parameters: &[&str]) -> Self {
        Self::start_with(&["cold"], parameters)
    }

    /// Starts a coordinator and two replica sets for the tier `hot`.
    pub fn sharded(parameters: &[&str]) -> Self {
        Self::over(2, parameters)
    }

    /// Starts a coordinator and the given number of replica sets, possibly none, for the tier `hot`.
    pub fn over(clusters: usize, parameters: &[&str]) -> Self {
        let names: Vec<String> = (1..=clusters).map(|number| format!("hot/{number}")).collect();
        Self::start_with(&names, parameters)
    }

    /// Starts a coordinator and one replica set for each name.
    pub fn start_with(sets: &[impl AsRef<str> + Sync], parameters: &[&str]) -> Self {
        Self::start_all(sets, parameters, &[])
    }

    /// Like [`Self::start_with`], with the settings `theirs` on the replica sets.
    pub fn start_all(sets: &[impl AsRef<str> + Sync], parameters: &[&str], theirs: &[(&str, &str)]) -> Self {
        let coordinator = Server::prepare(parameters);
        let mut tiers = Self { coordinator, remote: Vec::new(), direct_ports: Vec::new(), known: Vec::new() };
        std::thread::scope(|scope| {
            let started: Vec<_> = sets.iter().map(|set| scope.spawn(|| start(set.as_ref(), theirs))).collect();
            started.into_iter().for_each(|one| tiers.add(one.join().expect("a cluster")));
        });
        tiers.reconfigure();
        tiers
    }

    /// Starts another replica set. The coordinator uses it only after [`Self::reconfigure`].
    pub fn start_replica_set(&mut self, set: &str) {
        self.add(start(set, &[]));
    }

    fn add(&mut self, (known, direct_port, cluster): (String, u16, Cluster)) {
        self.known.push(known);
        self.direct_ports.push(direct_port);
        self.remote.push(cluster);
    }

    /// Restarts the coordinator with the current list of replica sets.
    pub fn reconfigure(&mut self) {
        self.coordinator.set_parameter("cluster.tiers", &self.known.join(","));
        self.coordinator.restart().unwrap_or_else(|error| panic!("the node did not start: {error}"));
    }

    /// Connects to the local data of one replica set. Its regular port forwards clients to the coordinator.
    ///
    /// A participant learns of a commit after the client does, so this waits for pending commit notifications.
    pub fn connect_directly(&self, nth: usize) -> Client {
        self.remote[nth].leader();
        let mut client =
            Client::connect(self.direct_ports[nth]).unwrap_or_else(|error| panic!("cannot connect: {error}"));
        // An earlier release does not need this setting, and may refuse it.
        drop(client.query("set cairn.shard_access = on"));
        let mut undecided = || client.ok("select gid from pg_prepared_xacts where gid like 'cairn:%'").rows;
        let (awaited, since) = (undecided(), Instant::now());
        while undecided().iter().any(|name| awaited.contains(name)) && since.elapsed() < COMMIT_NOTIFICATION_TIMEOUT {
            std::thread::sleep(Duration::from_millis(10));
        }
        client
    }
}

/// Starts a single-instance replica set. Returns its `name=address` entry, the port for its local data, and its handle.
fn start(set: &str, parameters: &[(&str, &str)]) -> (String, u16, Cluster) {
    let mut cluster = Cluster::default();
    let mut instance = cluster.another(2);
    instance.set_parameter("instance.tier", set.split('/').next().expect("a name"));
    parameters.iter().for_each(|(name, value)| instance.set_parameter(name, value));
    let port = free_port();
    instance.set_parameter("instance.pg.read_listen", &format!("127.0.0.1:{port}"));
    instance.restart().unwrap_or_else(|error| panic!("{set} did not start: {error}"));
    cluster.instances.push(instance);
    cluster.leader();
    (format!("{set}=127.0.0.1:{}", cluster.peers[0]), port, cluster)
}
