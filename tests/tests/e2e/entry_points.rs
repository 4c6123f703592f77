//! Every way into a cluster, on every kind of instance, reaches whole tables. No client reaches a shard's part.

use std::io::{Read, Write};
use std::net::{Shutdown, TcpListener, TcpStream};
use std::os::unix::net::UnixStream;
use std::path::PathBuf;

use cairn_tests::server::free_port;
use cairn_tests::{Client, Cluster, Server, Tiers, eventually};
use serde_json::{Value, json};

use crate::feature_matrix;

/// Returns a port that relays one connection to a Unix socket.
fn port_of(socket: PathBuf) -> u16 {
    let listener = TcpListener::bind("127.0.0.1:0").expect("a free port");
    let port = listener.local_addr().expect("an address").port();
    std::thread::spawn(move || {
        let (client, server) = (listener.accept().expect("a client").0, UnixStream::connect(socket).expect("a socket"));
        client.set_nodelay(true).expect("the option is set");
        std::thread::scope(|scope| {
            scope.spawn(|| std::io::copy(&mut &server, &mut &client));
            drop((std::io::copy(&mut &client, &mut &server), server.shutdown(Shutdown::Both)));
        });
    });
    port
}

fn query_over_http(port: u16, sql: &str) -> Value {
    let (mut stream, body) = (TcpStream::connect(("127.0.0.1", port)).expect("a connection"), json!({"sql": sql}));
    let (body, mut response) = (body.to_string(), String::new());
    let head = format!("Connection: close\r\nHost: localhost:{port}\r\nContent-Length: {}", body.len());
    write!(stream, "POST /v1/query HTTP/1.1\r\n{head}\r\n\r\n{body}").expect("the request is sent");
    stream.read_to_string(&mut response).expect("a response");
    serde_json::from_str(response.split_once("\r\n\r\n").expect("a head and a body").1).expect("JSON")
}

/// The listeners of an instance besides its ordinary port.
struct Listeners {
    read: u16,
    http: u16,
    sockets: tempfile::TempDir,
}

impl Listeners {
    fn prepare(instance: &mut Server) -> Self {
        let own = Self { read: free_port(), http: free_port(), sockets: tempfile::tempdir().expect("a directory") };
        instance.set_parameter("instance.pg.read_listen", &format!("127.0.0.1:{}", own.read));
        instance.set_parameter("instance.http_listen", &format!("127.0.0.1:{}", own.http));
        instance.set_parameter("instance.pg.socket_dirs", &own.sockets.path().display().to_string());
        instance.set_parameter("instance.history.seconds", "3600");
        own
    }

    fn check(&self, instance: &Server, next_id: &mut i32) {
        let socket = self.sockets.path().join(format!(".s.PGSQL.{}", instance.port()));
        for port in [instance.port(), self.read, port_of(socket), port_of(instance.data().join("admin.sock"))] {
            feature_matrix::check(Client::connect(port).expect("the listener takes clients"));
        }
        let ids = format!("generate_series({next_id}, {})", *next_id + 19);
        *next_id += 20;
        query_over_http(self.http, &format!("insert into item select {ids}"));
        assert_eq!(query_over_http(self.http, "select count(*) from item")["rows"], json!([[*next_id]]));
    }
}

/// Starts a primary instance with `first` and `others` more with `rest`, and uses every listener of each.
fn check_every_listener(first: (&str, &str), rest: (&str, &str), others: usize, placement: &str) {
    let (mut cluster, mut listeners) = (Cluster::default(), Vec::new());
    for (key, value) in std::iter::once(first).chain(std::iter::repeat_n(rest, others)) {
        let mut instance = cluster.another(1);
        instance.set_parameter(key, value);
        listeners.push(Listeners::prepare(&mut instance));
        cluster.admit(instance);
    }
    let mut admin = cluster.connect(0);
    admin.ok(&format!("create table item (id int primary key) {placement}"));
    let shares = "select count(*), bool_and(state = 'balanced') from cairn_share where tablename = 'item'";
    eventually(120, "two shards share the table", || admin.ok(shares).text() == "2,t");
    feature_matrix::create(&mut admin, placement);
    let mut next_id = 0;
    listeners.iter().zip(&cluster.instances).for_each(|(own, instance)| own.check(instance, &mut next_id));
    (0..next_id).for_each(|id| assert_eq!(admin.ok(&format!("select count(*) from item where id = {id}")).text(), "1"));
}

#[test]
fn every_listener_of_a_tier_serves_whole_tables() {
    let (factor, hot) = (("cluster.tier.hot.replication_factor", "1"), ("instance.tier", "hot"));
    check_every_listener(factor, hot, 2, "distributed by (id) in tier hot");
}

#[test]
fn every_listener_of_the_default_tier_serves_whole_tables() {
    let sharded = ("cluster.tier.default.sharded", "true");
    check_every_listener(sharded, ("instance.tier", "default"), 1, "distributed by (id)");
}

#[test]
fn a_client_of_an_external_replica_set_uses_only_its_own_tables() {
    let tiers = Tiers::sharded(&[]);
    tiers.coordinator.connect().ok("create table item (id int primary key) distributed by (id) in tier hot;
        insert into item select generate_series(1, 50)");
    let mut direct = tiers.connect_directly(0);
    let stored = direct.ok("select count(*) from item").text();
    direct.ok("reset cairn.shard_access; create table own as select 1 as id; create view through as table item;
        create function counted() returns bigint language plpgsql as 'begin return count(*) from item; end'");
    for statement in [
        "select count(*) from item",
        "select from item where id = 1",
        "begin; table item",
        "table through",
        "select counted()",
        "copy item to stdout",
        "copy item from stdin",
        "create table part as table item",
        "insert into item values (51)",
        "update item set id = -id",
        "delete from item",
        "merge into item using own on false when not matched then insert values (52)",
        "truncate item",
        "alter table item add n int",
        "drop table item cascade",
    ] {
        let failure = direct.run_copy(statement, Some("53\n")).1;
        assert_eq!(failure.map(|failure| failure.code).as_deref(), Some("55000"), "{statement}");
        direct.ok("rollback");
    }
    assert_eq!(direct.err("create role app; set role app; set cairn.shard_access = on"), "42501");
    assert_eq!(direct.ok("table own").text(), "1");
    assert_eq!(direct.ok("set cairn.shard_access = on; select count(*) from item").text(), stored);
}
