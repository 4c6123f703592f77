//! A node whose tables may live on another cluster.

use std::time::{Duration, Instant};

use crate::client::Client;
use crate::cluster::Cluster;
use crate::server::{Server, free_port};

/// A decision that takes longer is held up by the test itself.
const NEWS: Duration = Duration::from_secs(10);

/// A node, and the clusters that keep other tiers of its tables.
pub struct Tiers {
    /// Where clients connect.
    pub home: Server,
    /// One that keeps tier `cold`, or several that keep tier `hot`.
    pub far: Vec<Cluster>,
    /// Where each of them shows what it has itself.
    inside: Vec<u16>,
    /// Their names and addresses, as the node is told.
    pub known: Vec<String>,
}

impl Tiers {
    /// One more cluster of one instance, for tier `cold`. `parameters` are the node's.
    pub fn start(parameters: &[&str]) -> Self {
        Self::start_with(&["cold"], parameters)
    }

    /// Two clusters for tier `hot`.
    pub fn spread(parameters: &[&str]) -> Self {
        Self::over(2, parameters)
    }

    /// So many clusters for tier `hot`; 0: the node alone.
    pub fn over(clusters: usize, parameters: &[&str]) -> Self {
        let names: Vec<String> = (1..=clusters).map(|number| format!("hot/{number}")).collect();
        Self::start_with(&names, parameters)
    }

    /// One cluster for each of these names.
    pub fn start_with(sets: &[impl AsRef<str> + Sync], parameters: &[&str]) -> Self {
        Self::start_all(sets, parameters, &[])
    }

    /// The same where the clusters have parameters, too.
    pub fn start_all(sets: &[impl AsRef<str> + Sync], parameters: &[&str], theirs: &[(&str, &str)]) -> Self {
        let home = Server::prepare(parameters);
        let mut tiers = Self { home, far: Vec::new(), inside: Vec::new(), known: Vec::new() };
        std::thread::scope(|scope| {
            let started: Vec<_> = sets.iter().map(|set| scope.spawn(|| start(set.as_ref(), theirs))).collect();
            started.into_iter().for_each(|one| tiers.add(one.join().expect("a cluster")));
        });
        tiers.learn();
        tiers
    }

    /// One more cluster for the node's tables. It does not know yet: see [`Self::learn`].
    pub fn start_cluster(&mut self, set: &str) {
        self.add(start(set, &[]));
    }

    fn add(&mut self, (known, inside, cluster): (String, u16, Cluster)) {
        self.known.push(known);
        self.inside.push(inside);
        self.far.push(cluster);
    }

    /// Starts the node anew with all clusters that it is to know.
    pub fn learn(&mut self) {
        self.home.set_parameter("cluster.tiers", &self.known.join(","));
        self.home.restart().unwrap_or_else(|error| panic!("the node did not start: {error}"));
    }

    /// A connection to one of the clusters itself. Those that come to its other port are served by `home`.
    ///
    /// A cluster hears of a commit later than the client: this waits for decisions that are on their way.
    pub fn inside(&self, nth: usize) -> Client {
        self.far[nth].leader();
        let mut client = Client::connect(self.inside[nth]).unwrap_or_else(|error| panic!("cannot connect: {error}"));
        let mut undecided = || client.ok("select gid from pg_prepared_xacts where gid like 'cairn:%'").rows;
        let (awaited, since) = (undecided(), Instant::now());
        while undecided().iter().any(|name| awaited.contains(name)) && since.elapsed() < NEWS {
            std::thread::sleep(Duration::from_millis(10));
        }
        client
    }
}

/// A cluster of one instance: its name and address, where it shows what it has itself, and the cluster.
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
