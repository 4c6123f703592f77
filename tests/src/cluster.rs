//! Several instances that keep the same data.

use std::path::Path;
use std::time::{Duration, Instant};

use crate::client::Client;
use crate::eventually;
use crate::server::{self, Server, free_port};

/// Longest time for an election, a join, or anything else that instances agree on.
const PATIENCE: Duration = Duration::from_secs(60);

/// The instances of one cluster. Dropping it kills them all.
#[derive(Default)]
pub struct Cluster {
    /// The instances, in the order in which they were started first.
    pub instances: Vec<Server>,
    /// Where they listen for each other.
    pub peers: Vec<u16>,
}

impl Cluster {
    /// The first instance of a cluster that wants so many copies.
    pub fn found(copies: usize) -> Self {
        let mut cluster = Self::default();
        cluster.add(copies, &[]);
        cluster
    }

    /// Starts so many instances and waits until each has a copy and a vote.
    pub fn start(copies: usize) -> Self {
        Self::start_with(copies, &[])
    }

    /// The same, each with these parameters.
    pub fn start_with(copies: usize, parameters: &[(&str, &str)]) -> Self {
        let mut cluster = Self::default();
        for _ in 0..copies {
            cluster.add(copies, parameters);
        }
        cluster.until_well(copies);
        cluster
    }

    /// A database with three copies, and for each of these tiers a cluster of its own with so many.
    pub fn with_tiers(tiers: &[&str], copies: usize) -> (Self, Vec<Self>) {
        let far: Vec<Self> = tiers.iter().map(|tier| Self::start_with(copies, &[("instance.tier", tier)])).collect();
        let addresses = tiers
            .iter()
            .zip(&far)
            .flat_map(|(tier, cluster)| cluster.peers.iter().map(move |peer| format!("{tier}=127.0.0.1:{peer}")));
        (Self::start_with(3, &[("cluster.tiers", &addresses.collect::<Vec<_>>().join(","))]), far)
    }

    /// One instance with a tier `hot`, whose rows are kept so many times. Its instances have still to come.
    pub fn with_hot_tier(copies: u32) -> Self {
        Self::start_with(1, &[("cluster.tier.hot.replication_factor", &copies.to_string())])
    }

    /// Starts what a backup holds of such a cluster: its own data, and one instance for each cluster of the tier.
    pub fn of_copy(backup: &Path, sets: u32) -> Self {
        let mut cluster = Self::default();
        for number in 0..=sets {
            let mut instance = cluster.another(1);
            let (key, value, part) = match number {
                0 => ("cluster.tier.hot.replication_factor", "1", backup.to_owned()),
                _ => ("instance.tier", "hot", backup.join(format!("tiers/hot-{number}"))),
            };
            instance.set_parameter(key, value);
            instance.take_copy(&part);
            instance.restart().unwrap_or_else(|error| panic!("{} does not open: {error}", part.display()));
            cluster.instances.push(instance);
        }
        cluster
    }

    /// Starts an instance of tier `hot`, as a user does: it knows nothing but an address.
    pub fn add_hot(&mut self) {
        self.add(1, &[("instance.tier", "hot")]);
    }

    fn add(&mut self, copies: usize, parameters: &[(&str, &str)]) {
        let mut instance = self.another(copies);
        parameters.iter().for_each(|(key, value)| instance.set_parameter(key, value));
        self.admit(instance);
    }

    /// Starts [another](Self::another) instance.
    pub fn admit(&mut self, mut instance: Server) {
        instance.restart().unwrap_or_else(|error| panic!("an instance did not start: {error}"));
        self.instances.push(instance);
    }

    /// An instance that does not run yet and will join this cluster, or found it so that it keeps so many copies.
    pub fn another(&mut self, copies: usize) -> Server {
        let peer = free_port();
        let mut instance = Server::prepare(&[]);
        instance.set_parameter("instance.iproto.listen", &format!("127.0.0.1:{peer}"));
        // In every second one another core reads and writes the sockets.
        instance.set_parameter("instance.cores", "2");
        instance.set_parameter("instance.pg.carriers", if self.peers.len().is_multiple_of(2) { "on" } else { "off" });
        match self.peers.first() {
            Some(first) => instance.set_parameter("instance.peer", &format!("127.0.0.1:{first}")),
            None => instance.set_parameter("cluster.default_replication_factor", &copies.to_string()),
        }
        self.peers.push(peer);
        instance
    }

    /// An instance is lost for good. It is sent away, and a new one that is prepared so takes its place.
    pub fn replace(&mut self, lost: usize, prepare: impl FnOnce(&mut Server)) {
        let (status, address) = (self.status(), format!("127.0.0.1:{} ", self.peers[lost]));
        let line = status.lines().find(|line| line.contains(&address)).expect("the cluster knows it");
        let name = line.split(' ').next().expect("a name");
        self.instances[lost].kill();
        let other = (lost + 1) % self.instances.len();
        eventually(60, "it is sent away", || {
            // Where the answer is lost, the next look shows what has become of it.
            let _ = self.ask(other, &["expel", name]);
            self.ask(other, &["status"]).is_ok_and(|status| !status.contains(&address))
        });
        let mut new = self.another(0);
        new.set_parameter("instance.peer", &format!("127.0.0.1:{}", self.peers[other]));
        prepare(&mut new);
        self.admit(new);
        self.peers.swap_remove(lost);
        self.instances.swap_remove(lost);
    }

    /// What `cairn status` prints, asked of any instance that answers.
    pub fn status(&self) -> String {
        self.peers.iter().find_map(|peer| ask(*peer, &["status"]).ok()).unwrap_or_default()
    }

    /// Runs `cairn` with these arguments for this cluster. An error is what it says.
    pub fn command(&self, arguments: &[&str]) -> Result<String, String> {
        self.ask(self.leader(), arguments)
    }

    /// The same, asking this instance.
    pub fn ask(&self, instance: usize, arguments: &[&str]) -> Result<String, String> {
        ask(self.peers[instance], arguments)
    }

    /// Waits until all is well with so many copies.
    pub fn until_well(&self, copies: usize) {
        self.until(&format!("All is well: {copies} cop"));
    }

    /// Waits until `cairn status` says this.
    pub fn until(&self, wanted: &str) {
        let deadline = Instant::now() + PATIENCE;
        loop {
            let status = self.status();
            if status.contains(wanted) {
                return;
            }
            assert!(Instant::now() < deadline, "waited for {wanted:?}, but:\n{status}");
            std::thread::sleep(Duration::from_millis(200));
        }
    }

    /// Which instance leads.
    pub fn leader(&self) -> usize {
        self.leaders()[0]
    }

    /// The same with those that lead replica sets: at least one.
    pub fn leaders(&self) -> Vec<usize> {
        let deadline = Instant::now() + PATIENCE;
        loop {
            let status = self.status();
            let leads = |(nth, peer): (usize, &u16)| {
                let address = format!("127.0.0.1:{peer} ");
                status.lines().any(|line| line.contains("  leader") && line.contains(&address)).then_some(nth)
            };
            let leaders: Vec<usize> = self.peers.iter().enumerate().filter_map(leads).collect();
            if !leaders.is_empty() {
                return leaders;
            }
            assert!(Instant::now() < deadline, "nobody leads:\n{status}");
            std::thread::sleep(Duration::from_millis(100));
        }
    }

    /// A connection through this instance, whoever leads, as soon as there is one.
    pub fn connect(&self, instance: usize) -> Client {
        let deadline = Instant::now() + PATIENCE;
        loop {
            match self.instances[instance].try_connect() {
                Ok(client) => return client,
                Err(error) => assert!(Instant::now() < deadline, "cannot connect: {error}"),
            }
            std::thread::sleep(Duration::from_millis(50));
        }
    }
}

/// Runs a command of `cairn` that asks the instance at this port.
fn ask(peer: u16, arguments: &[&str]) -> Result<String, String> {
    let peer = format!("127.0.0.1:{peer}");
    let output = server::command(&server::binary()).args(arguments).args(["--peer", &peer]).output();
    let output = output.expect("the cairn binary can be run");
    let text = |bytes: &[u8]| String::from_utf8_lossy(bytes).into_owned();
    if output.status.success() { Ok(text(&output.stdout)) } else { Err(text(&output.stderr)) }
}
