//! A cluster of `cairn` processes on the local machine.

use std::path::Path;
use std::time::{Duration, Instant};

use crate::client::Client;
use crate::eventually;
use crate::server::{self, Server, free_port};

/// Timeout for an election, a join or any other membership change.
const TIMEOUT: Duration = Duration::from_secs(60);

/// The instances of one cluster. Dropping it kills them all.
#[derive(Default)]
pub struct Cluster {
    /// The instances, in the order of their first start.
    pub instances: Vec<Server>,
    /// The peer port of each instance.
    pub peers: Vec<u16>,
}

impl Cluster {
    /// Bootstraps a cluster with one instance and the given replication factor.
    pub fn bootstrap(copies: usize) -> Self {
        let mut cluster = Self::default();
        cluster.add(copies, &[]);
        cluster
    }

    /// Starts `copies` instances and waits until each is a voting replica.
    pub fn start(copies: usize) -> Self {
        Self::start_with(copies, &[])
    }

    /// Like [`Self::start`], for a test without failovers. A stalled process causes no election.
    pub fn start_stable(copies: usize) -> Self {
        Self::start_with(copies, &[("cluster.election_timeout_ms", "10000")])
    }

    /// Like [`Self::start`], with these settings on every instance.
    pub fn start_with(copies: usize, parameters: &[(&str, &str)]) -> Self {
        let mut cluster = Self::default();
        for _ in 0..copies {
            cluster.add(copies, parameters);
        }
        cluster.wait_until_healthy(copies);
        cluster
    }

    /// Starts a primary replica set of three instances and, for each tier, a separately bootstrapped replica set of
    /// `copies` instances.
    pub fn with_tiers(tiers: &[&str], copies: usize) -> (Self, Vec<Self>) {
        let remote: Vec<Self> = tiers.iter().map(|tier| Self::start_with(copies, &[("instance.tier", tier)])).collect();
        let addresses = tiers
            .iter()
            .zip(&remote)
            .flat_map(|(tier, cluster)| cluster.peers.iter().map(move |peer| format!("{tier}=127.0.0.1:{peer}")));
        (Self::start_with(3, &[("cluster.tiers", &addresses.collect::<Vec<_>>().join(","))]), remote)
    }

    /// Starts one instance that defines the tier `hot` with this replication factor. The tier has no instances yet.
    pub fn with_hot_tier(copies: u32) -> Self {
        Self::start_with(1, &[("cluster.tier.hot.replication_factor", &copies.to_string())])
    }

    /// Starts `primaries` instances and then `shards` replica sets of the tier `hot`, with one instance each. Waits until
    /// every instance serves its own clients, for which it creates the distributed table `anchor`.
    pub fn with_coordinators(primaries: usize, shards: usize) -> Self {
        // A brief stall must not cause an election, and a failover must fit in the catalog lease.
        let parameters = [("cluster.tier.hot.replication_factor", "1"), ("cluster.election_timeout_ms", "3000")];
        let mut cluster = Self::start_with(primaries, &parameters[..if primaries > 1 { 2 } else { 1 }]);
        (0..shards).for_each(|_| cluster.add_hot());
        let leader = cluster.leader();
        cluster.connect(leader).ok("create table anchor (id int primary key) distributed by (id) in tier hot");
        (0..primaries + shards).filter(|at| *at != leader).for_each(|at| drop(cluster.connect_accepted(at)));
        cluster
    }

    /// Starts a catalog instance and two shards of the tier `hot` with the server of an earlier release.
    pub fn of_release(program: &Path) -> Self {
        let (mut cluster, hot) = (Self::default(), ("instance.tier", "hot"));
        for (key, value) in [("cluster.tier.hot.replication_factor", "1"), hot, hot] {
            let mut instance = cluster.another(1);
            instance.set_program(program.to_owned());
            instance.set_parameter(key, value);
            cluster.admit(instance);
        }
        cluster.until("hot/2: 1 copy");
        cluster
    }

    /// Connects to an instance until it serves the client itself instead of relaying it to the catalog leader.
    pub fn connect_accepted(&self, instance: usize) -> Client {
        let mut client = None;
        crate::eventually(60, "the instance coordinates", || client.insert(self.connect(instance)).is_accepted());
        client.expect("a client has connected")
    }

    /// Restores a backup of such a cluster, with one instance for the primary replica set and one for each of the
    /// `sets` replica sets of the tier.
    pub fn from_backup(backup: &Path, sets: u32) -> Self {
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

    /// Starts an instance of the tier `hot` that is configured only with its tier and a peer address.
    pub fn add_hot(&mut self) {
        self.add(1, &[("instance.tier", "hot")]);
    }

    fn add(&mut self, copies: usize, parameters: &[(&str, &str)]) {
        let mut instance = self.another(copies);
        parameters.iter().for_each(|(key, value)| instance.set_parameter(key, value));
        self.admit(instance);
    }

    /// Starts an instance returned by [`Self::another`] and adds it to the list.
    pub fn admit(&mut self, mut instance: Server) {
        instance.restart().unwrap_or_else(|error| panic!("an instance did not start: {error}"));
        self.instances.push(instance);
    }

    /// Configures a new instance without starting it. It will join this cluster or, if it is the first, bootstrap it
    /// with the replication factor `copies`.
    pub fn another(&mut self, copies: usize) -> Server {
        let peer = free_port();
        let mut instance = Server::prepare(&[]);
        instance.set_parameter("instance.iproto.listen", &format!("127.0.0.1:{peer}"));
        // Every second instance offloads socket I/O to another core.
        instance.set_parameter("instance.cores", "2");
        instance.set_parameter("instance.pg.io_offload", if self.peers.len().is_multiple_of(2) { "on" } else { "off" });
        match self.peers.first() {
            Some(first) => instance.set_parameter("instance.peer", &format!("127.0.0.1:{first}")),
            None => instance.set_parameter("cluster.default_replication_factor", &copies.to_string()),
        }
        self.peers.push(peer);
        instance
    }

    /// Kills and expels the instance `lost`, and starts a replacement configured by `prepare`.
    pub fn replace(&mut self, lost: usize, prepare: impl FnOnce(&mut Server)) {
        let (status, address) = (self.status(), format!("127.0.0.1:{} ", self.peers[lost]));
        let line = status.lines().find(|line| line.contains(&address)).expect("the instance is a member");
        let name = line.split(' ').next().expect("a name");
        self.instances[lost].kill();
        let other = (lost + 1) % self.instances.len();
        eventually(60, "the instance is expelled", || {
            // The response may be lost, so `cairn status` decides whether the command succeeded.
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

    /// Returns the output of `cairn status` from the first instance that responds.
    pub fn status(&self) -> String {
        self.peers.iter().find_map(|peer| ask(*peer, &["status"]).ok()).unwrap_or_default()
    }

    /// Runs a `cairn` command against the leader. Returns its standard output, or its standard error on failure.
    pub fn command(&self, arguments: &[&str]) -> Result<String, String> {
        self.ask(self.leader(), arguments)
    }

    /// Like [`Self::command`], against the given instance.
    pub fn ask(&self, instance: usize, arguments: &[&str]) -> Result<String, String> {
        ask(self.peers[instance], arguments)
    }

    /// Waits until `cairn status` reports a healthy cluster with this number of replicas.
    pub fn wait_until_healthy(&self, copies: usize) {
        self.until(&format!("All is well: {copies} cop"));
    }

    /// Waits until `cairn status` reports no problem other than clocks that differ.
    pub fn wait_until_healthy_but_for_clocks(&self) {
        self.until_status("no problem but clocks", |status| {
            let verdict = status.trim_end().rsplit_once("\n\n").map_or("?", |(_, verdict)| verdict);
            verdict.lines().all(|line| line.starts_with("All is well") || line.starts_with("The clock of "))
        });
    }

    /// Waits until the output of `cairn status` contains `wanted`.
    pub fn until(&self, wanted: &str) {
        self.until_status(wanted, |status| status.contains(wanted));
    }

    fn until_status(&self, wanted: &str, holds: impl Fn(&str) -> bool) {
        let deadline = Instant::now() + TIMEOUT;
        loop {
            let status = self.status();
            if holds(&status) {
                return;
            }
            assert!(Instant::now() < deadline, "waited for {wanted:?}, but:\n{status}");
            std::thread::sleep(Duration::from_millis(200));
        }
    }

    /// Returns the index of the leader.
    pub fn leader(&self) -> usize {
        self.leaders()[0]
    }

    /// Waits until there is a leader, and returns the indexes of the leaders of all replica sets.
    pub fn leaders(&self) -> Vec<usize> {
        let deadline = Instant::now() + TIMEOUT;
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
            assert!(Instant::now() < deadline, "no leader was elected:\n{status}");
            std::thread::sleep(Duration::from_millis(100));
        }
    }

    /// Connects through the given instance, which need not be the leader. Retries until the timeout.
    pub fn connect(&self, instance: usize) -> Client {
        let deadline = Instant::now() + TIMEOUT;
        loop {
            match self.instances[instance].try_connect() {
                Ok(client) => return client,
                Err(error) => assert!(Instant::now() < deadline, "cannot connect: {error}"),
            }
            std::thread::sleep(Duration::from_millis(50));
        }
    }
}

/// Runs a `cairn` command against the instance with this peer port.
fn ask(peer: u16, arguments: &[&str]) -> Result<String, String> {
    let peer = format!("127.0.0.1:{peer}");
    let output = server::command(&server::binary()).args(arguments).args(["--peer", &peer]).output();
    let output = output.expect("the cairn binary can be run");
    let text = |bytes: &[u8]| String::from_utf8_lossy(bytes).into_owned();
    if output.status.success() { Ok(text(&output.stdout)) } else { Err(text(&output.stderr)) }
}
