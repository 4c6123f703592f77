//! Transfers while the kernel drops the packets between instances (`make partitions`).
//!
//! The test runs itself again in a new network namespace, which routes between one further namespace for each instance.
//! It never changes the machine's own network. Clients reach the instances through Unix sockets, which no partition
//! affects. `CAIRN_ROUNDS` is the number of partitions, and `CAIRN_SEED` repeats their choice.

use std::io::{self, Read};
use std::net::{Shutdown, TcpListener};
use std::os::unix::fs::PermissionsExt;
use std::os::unix::net::UnixStream;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};
use std::time::Duration;
use std::{fs, thread};

use cairn_tests::server::binary;
use cairn_tests::{Cluster, Server, eventually, number, seed};
use rand::rngs::StdRng;
use rand::seq::SliceRandom;
use rand::{Rng, SeedableRng};

use super::transfers::{SCHEMA, Transfers};

const TEST: &str = "catalog_leases::network_partitions::transfers_survive_network_partitions";
/// Set in the process that has its own namespace.
const IS_ROUTER: &str = "PARTITION_TEST_ROUTER";
/// The primary replica set and two shards, with three instances each.
const INSTANCES: usize = 9;

fn shell(script: &str) {
    let output = Command::new("sh").args(["-ec", script]).output().expect("sh can be run");
    assert!(output.status.success(), "{script}: {output:?}");
}

fn address(instance: usize) -> String {
    format!("10.73.{instance}.2")
}

/// A process that keeps a network namespace alive.
struct Namespace(Child);

impl Namespace {
    fn create(instance: usize) -> Self {
        let mut holder = Command::new("unshare");
        holder.args(["--net", "sh", "-c", "echo; exec cat"]).stdin(Stdio::piped()).stdout(Stdio::piped());
        let mut namespace = Self(holder.spawn().expect("unshare can be run"));
        namespace.0.stdout.as_mut().expect("piped").read_exact(&mut [0]).expect("the namespace exists");
        let (process, inside, own) = (namespace.0.id(), namespace.prefix(), address(instance));
        shell(&format!(
            "ip link add name veth{instance} type veth peer name eth0 netns {process}
             ip address add 10.73.{instance}.1/24 dev veth{instance}; ip link set veth{instance} up
             {inside} sh -ec 'ip link set lo up; ip address add {own}/24 dev eth0; ip link set eth0 up
                              ip route add default via 10.73.{instance}.1'"
        ));
        namespace
    }

    /// Returns the words that run a command in the namespace.
    fn prefix(&self) -> String {
        format!("nsenter --target {} --net", self.0.id())
    }

    fn start(&self, instance: usize, directory: &Path) -> Server {
        let program = directory.join(format!("cairn-{instance}"));
        write(&program, &format!("#!/bin/sh\nexec {} '{}' \"$@\"\n", self.prefix(), binary().display()));
        let mut server =
            Server::prepare_program(program, &["instance.cores=1", "cluster.tier.hot.replication_factor=3"]);
        server.set_parameter("instance.iproto.listen", &format!("{}:3301", address(instance)));
        server.set_parameter("instance.pg.socket_dirs", &directory.display().to_string());
        server.set_parameter("cluster.secret_file", &directory.join("secret").display().to_string());
        server.set_parameter("instance.tier", if instance < 3 { "default" } else { "hot" });
        match instance {
            0 => server.set_parameter("cluster.default_replication_factor", "3"),
            _ => server.set_parameter("instance.peer", &format!("{}:3301", address(0))),
        }
        server.restart().expect("the instance starts");
        relay_clients(server.port(), directory.join(format!(".s.PGSQL.{}", server.port())));
        server
    }
}

impl Drop for Namespace {
    fn drop(&mut self) {
        // This closes its input first.
        self.0.wait().expect("the process ends");
    }
}

fn write(path: &Path, text: &str) {
    fs::write(path, text).expect("a file");
    fs::set_permissions(path, fs::Permissions::from_mode(0o700)).expect("the file exists");
}

fn relay_clients(port: u16, socket: PathBuf) {
    let listener = TcpListener::bind(("127.0.0.1", port)).expect("the port is free");
    thread::spawn(move || -> io::Result<()> {
        loop {
            let (mut client, mut server) = (listener.accept()?.0, UnixStream::connect(&socket)?);
            let (mut requests, mut onward) = (client.try_clone()?, server.try_clone()?);
            thread::spawn(move || (io::copy(&mut requests, &mut onward), onward.shutdown(Shutdown::Both)));
            thread::spawn(move || (io::copy(&mut server, &mut client), client.shutdown(Shutdown::Both)));
        }
    });
}

/// Chooses the senders and receivers whose packets are dropped.
fn choose_partition(rng: &mut StdRng, round: u64) -> Vec<(usize, usize)> {
    let mut instances: Vec<usize> = (0..INSTANCES).collect();
    // The first partition cuts off the primary replica set.
    let size = if round == 0 { 3 } else { rng.random_range(1..INSTANCES) };
    if round > 0 {
        instances.shuffle(rng);
    }
    let ((senders, receivers), is_one_way) = (instances.split_at(size), round % 2 == 1);
    println!("{senders:?} cannot reach {receivers:?}{}", if is_one_way { "" } else { ", nor the reverse" });
    let pairs = senders.iter().flat_map(|from| receivers.iter().map(move |to| (*from, *to)));
    pairs.flat_map(|(from, to)| [Some((from, to)), (!is_one_way).then_some((to, from))]).flatten().collect()
}

fn change_rules(verb: &str, pairs: &[(usize, usize)]) {
    let rule =
        |(from, to): &(usize, usize)| format!("ip rule {verb} from {} to {} blackhole", address(*from), address(*to));
    shell(&pairs.iter().map(rule).collect::<Vec<_>>().join("; "));
}

#[test]
#[ignore = "needs network namespaces: make partitions"]
fn transfers_survive_network_partitions() {
    if std::env::var_os(IS_ROUTER).is_none() {
        let mut again = Command::new("unshare");
        again.args(["--map-root-user", "--net"]).arg(std::env::current_exe().expect("the test has a path"));
        again.args([TEST, "--exact", "--ignored", "--nocapture"]).env(IS_ROUTER, "1");
        return assert!(again.status().expect("unshare can be run").success());
    }
    shell("test -z \"$(ip route)\"; ip link set lo up; echo 1 > /proc/sys/net/ipv4/ip_forward");
    // A reverse path filter would make every partition symmetric.
    shell("for kind in all default; do echo 0 > /proc/sys/net/ipv4/conf/$kind/rp_filter; done");
    let directory = tempfile::tempdir().expect("a temporary directory");
    write(&directory.path().join("secret"), "a secret for the instances of one test");
    let namespaces: Vec<Namespace> = (0..INSTANCES).map(Namespace::create).collect();
    let mut cluster = Cluster::default();
    cluster.instances.extend(namespaces.iter().enumerate().map(|(at, it)| it.start(at, directory.path())));
    cluster.connect(0).ok(SCHEMA);
    cluster.connect(0).ok("create table note (id int)");
    (3..INSTANCES).for_each(|instance| drop(cluster.connect_accepted(instance)));
    let (transfers, mut rng) = (Transfers::start(&cluster), StdRng::seed_from_u64(seed()));
    for round in 0..number("CAIRN_ROUNDS", 10) {
        transfers.go_on();
        // This block has been handed over with its participants, and commits during the partition.
        let mut handed = cluster.connect(rng.random_range(3..INSTANCES));
        handed.run("begin; update account set balance = balance + 1 where id > 100; insert into note values (1)");
        let pairs = choose_partition(&mut rng, round);
        change_rules("add", &pairs);
        handed.ask("commit");
        // Some partitions outlast the catalog lease.
        thread::sleep(Duration::from_secs(rng.random_range(2..25)));
        change_rules("delete", &pairs);
        for instance in 0..INSTANCES {
            eventually(120, "every instance commits again", || {
                cluster.connect(instance).query("update account set balance = balance where id > 100").is_ok()
            });
        }
    }
    transfers.go_on();
    let mut client = cluster.connect(0);
    transfers.check(&mut client, &["40001", "40P01", "40003", "08000", "57P01", "lost"]);
    assert_eq!(
        client.ok("select id from account where id > 100 and balance <> (select count(*) from note)").text(),
        ""
    );
}
