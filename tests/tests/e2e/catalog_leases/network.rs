//! A private network, in which the kernel can drop the packets between instances.
//!
//! A test runs itself again in a new network namespace, which routes between one further namespace for each instance.
//! It never changes the machine's own network. Clients reach the instances through Unix sockets, which no partition
//! affects.

use std::io::{self, Read};
use std::net::{Shutdown, TcpListener};
use std::os::unix::fs::PermissionsExt;
use std::os::unix::net::UnixStream;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};
use std::{fs, thread};

use cairn_tests::Server;
use cairn_tests::server::{binary, command};

/// Set in the process that has its own namespace.
const IS_ROUTER: &str = "PARTITION_TEST_ROUTER";

/// The namespaces of a cluster's instances.
pub(super) struct Network {
    namespaces: Vec<Namespace>,
    pub(super) directory: tempfile::TempDir,
}

impl Network {
    /// Returns `None` after running the calling test in a new namespace, and the network in that process.
    pub(super) fn enter(instances: usize) -> Option<Self> {
        if std::env::var_os(IS_ROUTER).is_none() {
            let (mut again, test) = (Command::new("unshare"), thread::current());
            again.args(["--map-root-user", "--net"]).arg(std::env::current_exe().expect("the test has a path"));
            again.args([test.name().expect("a test"), "--exact", "--ignored", "--nocapture"]).env(IS_ROUTER, "1");
            assert!(again.status().expect("unshare can be run").success());
            return None;
        }
        shell("test -z \"$(ip route)\"; ip link set lo up; echo 1 > /proc/sys/net/ipv4/ip_forward");
        // A reverse path filter would make every partition symmetric.
        shell("for kind in all default; do echo 0 > /proc/sys/net/ipv4/conf/$kind/rp_filter; done");
        let directory = tempfile::tempdir().expect("a temporary directory");
        write(&directory.path().join("secret"), "a secret for the instances of one test");
        Some(Self { namespaces: (0..instances).map(Namespace::create).collect(), directory })
    }

    /// Starts an instance. The first founds the cluster.
    pub(super) fn start(&self, instance: usize, parameters: &[&str]) -> Server {
        let (directory, prefix) = (self.directory.path(), self.namespaces[instance].prefix());
        let program = directory.join(format!("cairn-{instance}"));
        write(&program, &format!("#!/bin/sh\nexec {prefix} '{}' \"$@\"\n", binary().display()));
        let mut server = Server::prepare_program(program, &[&["instance.cores=1"], parameters].concat());
        server.set_parameter("instance.iproto.listen", &peer(instance));
        server.set_parameter("instance.pg.socket_dirs", &directory.display().to_string());
        server.set_parameter("cluster.secret_file", &directory.join("secret").display().to_string());
        if instance > 0 {
            server.set_parameter("instance.peer", &peer(0));
        }
        server.restart().expect("the instance starts");
        relay_clients(server.port(), directory.join(format!(".s.PGSQL.{}", server.port())));
        server
    }

    /// Returns the output of a `cairn` command that the router sends to an instance.
    pub(super) fn ask(&self, instance: usize, arguments: &[&str]) -> String {
        let mut cairn = command(&binary());
        cairn
            .args(arguments)
            .args(["--peer", &peer(instance), "--secret-file"])
            .arg(self.directory.path().join("secret"));
        let output = cairn.output().expect("the cairn binary can be run");
        String::from_utf8_lossy(&[output.stdout, output.stderr].concat()).into_owned()
    }
}

/// Drops the packets from the first instance of each pair to the second, until it is dropped itself.
pub(super) struct Partition(Vec<(usize, usize)>);

impl Partition {
    pub(super) fn between(senders: &[usize], receivers: &[usize], is_one_way: bool) -> Self {
        let pairs = senders.iter().flat_map(|from| receivers.iter().map(move |to| (*from, *to)));
        let pairs = pairs.flat_map(|(from, to)| [Some((from, to)), (!is_one_way).then_some((to, from))]).flatten();
        let partition = Self(pairs.collect());
        partition.change_rules("add");
        partition
    }

    fn change_rules(&self, verb: &str) {
        let rule = |(from, to): &(usize, usize)| {
            format!("ip rule {verb} from {} to {} blackhole", address(*from), address(*to))
        };
        shell(&self.0.iter().map(rule).collect::<Vec<_>>().join("; "));
    }
}

impl Drop for Partition {
    fn drop(&mut self) {
        self.change_rules("delete");
    }
}

fn peer(instance: usize) -> String {
    format!("{}:3301", address(instance))
}

fn shell(script: &str) {
    let output = Command::new("sh").args(["-ec", script]).output().expect("sh can be run");
    assert!(output.status.success(), "{script}: {output:?}");
}

pub(super) fn address(instance: usize) -> String {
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
