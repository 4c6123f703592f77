//! Cassandra's protocol. The scripts in `tests/cql` use real drivers; raw frames cover bad input and kills.

use std::io::{self, BufRead, BufReader, Read, Write};
use std::net::{SocketAddr, TcpStream};
use std::process::{Command, Stdio};
use std::time::Duration;

use cairn_tests::server::free_port;
use cairn_tests::{Client, Cluster, Server, eventually, number, seed, tools};
use rand::rngs::StdRng;
use rand::{Rng, SeedableRng};

use crate::certificates;
use crate::fixture_objects::{SMALL_FILES, fixtures, pack, unpack};

const STARTUP: u8 = 0x01;
const QUERY: u8 = 0x07;
const EXECUTE: u8 = 0x0A;
const PROTOCOL_ERROR: i32 = 0x000A;
const OVERLOADED: i32 = 0x1001;
const READ_TIMEOUT: i32 = 0x1200;
const SYNTAX_ERROR: i32 = 0x2000;
const INVALID: i32 = 0x2200;
const UNPREPARED: i32 = 0x2500;
const ON_WORKERS: [&str; 2] = ["instance.cores=3", "settings.cairn.parallel_writes=on"];
const KEYSPACE: &str = "CREATE KEYSPACE k WITH replication = {'class': 'SimpleStrategy', 'replication_factor': 1}";

/// Starts a prepared server with a CQL listener.
fn start(mut server: Server) -> (Server, SocketAddr) {
    let address = SocketAddr::from(([127, 0, 0, 1], free_port()));
    server.set_parameter("instance.cql.listen", &address.to_string());
    server.restart().unwrap();
    (server, address)
}

/// Starts three instances. They have the same port, because some drivers require that.
fn start_cluster() -> (Cluster, [SocketAddr; 3]) {
    let (mut cluster, port) = (Cluster::default(), free_port());
    let addresses = [1u8, 2, 3].map(|host| SocketAddr::from(([127, 0, 0, host], port)));
    for address in addresses {
        let mut instance = cluster.another(3);
        instance.set_parameter("instance.cql.listen", &address.to_string());
        instance.set_parameter("cluster.election_timeout_ms", "3000");
        cluster.admit(instance);
    }
    cluster.wait_until_healthy(3);
    eventually(60, "all listeners are registered", || {
        cluster.connect(0).query("select count(*) from cql$cluster.instances").is_ok_and(|answer| answer.text() == "3")
    });
    (cluster, addresses)
}

fn client(server: &Server, address: SocketAddr, mut command: Command) -> Command {
    command.env("CQL_HOST", address.ip().to_string()).env("CQL_PORT", address.port().to_string());
    server.client_command(command)
}

fn python(name: &str) -> Command {
    let mut command = Command::new(tools::python());
    command.arg("-B").arg(format!("cql/{name}.py")).env("PYTHONPATH", "drivers");
    command
}

fn model(name: &str) -> Command {
    let mut command = python(name);
    command.env("CAIRN_SEED", seed().to_string()).env("CAIRN_STATEMENTS", number("CAIRN_STATEMENTS", 600).to_string());
    command
}

fn run(server: &Server, address: SocketAddr, command: Command) {
    assert!(client(server, address, command).status().unwrap().success(), "{}", server.stderr());
}

#[test]
fn statements_give_the_expected_answers() {
    let (server, address) = start(Server::prepare(&[]));
    run(&server, address, python("statements"));
}

#[test]
fn random_statements_equal_a_model() {
    let (server, address) = start(Server::prepare(&["instance.durability=none"]));
    run(&server, address, model("model"));
}

#[test]
fn random_statements_on_workers_equal_a_model() {
    let (server, address) = start(Server::prepare(&[&ON_WORKERS[..], &["instance.durability=none"]].concat()));
    run(&server, address, model("model"));
    assert!(server.statements_on_workers() > 100);
}

#[test]
fn the_last_write_wins() {
    let (server, address) = start(Server::prepare(&["instance.durability=none"]));
    run(&server, address, python("timestamps"));
    run(&server, address, model("timestamp_model"));
}

#[test]
fn the_last_write_wins_on_shards() {
    let (server, address) = start(Server::prepare(&["instance.cores=2", "instance.shard_per_core=on"]));
    run(&server, address, python("timestamps"));
}

/// The Java driver refuses a host that reports another name than its first one.
#[test]
fn every_replica_set_reports_the_name_of_the_cluster() {
    let mut cluster = Cluster::default();
    for tier in ["default", "hot"] {
        let mut instance = cluster.another(1);
        instance.set_parameter("cluster.name", "shop");
        instance.set_parameter("cluster.tier.hot.replication_factor", "1");
        instance.set_parameter("instance.tier", tier);
        let (instance, address) = start(instance);
        let mut client = RawClient::log_in(address);
        client.ask("SELECT cluster_name FROM system.local");
        assert!(client.receive_frame().unwrap().1.ends_with(b"\0\0\0\x04shop"), "{tier}");
        assert_eq!(instance.connect().ok("show cluster_name").text(), "shop");
        cluster.instances.push(instance);
    }
}

#[test]
#[ignore = "make upgrade"]
fn tables_get_write_timestamps_only_after_an_upgrade() {
    let old = std::env::var_os("CAIRN_OLD_BIN").expect("CAIRN_OLD_BIN names the earlier release");
    let (mut cluster, address) = (Cluster::default(), SocketAddr::from(([127, 0, 0, 1], free_port())));
    for _ in 0..3 {
        let mut instance = cluster.another(3);
        instance.set_program(old.clone().into());
        cluster.admit(instance);
    }
    cluster.until("All is well");
    let upgrade = |cluster: &mut Cluster, instance: usize| {
        cluster.instances[instance].terminate();
        cluster.instances[instance].set_program(cairn_tests::server::binary());
        cluster.instances[instance].restart().unwrap();
        cluster.until("All is well");
    };
    let lead = |cluster: &Cluster, name: &str| {
        eventually(90, "the instance leads", || cluster.ask(0, &["transfer-leadership", name]).is_ok());
    };
    let succeeds = |text: &str| eventually(60, text, || RawClient::log_in(address).error_code(text).is_none());
    cluster.instances[2].set_parameter("instance.cql.listen", &address.to_string());
    upgrade(&mut cluster, 2);
    succeeds(KEYSPACE);
    // The first leader runs the earlier release, and the second this one.
    for leader in ["default_1_1", "default_1_3"] {
        lead(&cluster, leader);
        succeeds(&format!("CREATE TABLE IF NOT EXISTS k.{leader} (p int PRIMARY KEY, v int)"));
        succeeds(&format!("INSERT INTO k.{leader} (p, v) VALUES (1, 1)"));
        let mut client = RawClient::log_in(address);
        assert!(client.error_code(&format!("ALTER TABLE k.{leader} WITH write_timestamps = true")).is_some());
        assert_eq!(client.error_code(&format!("SELECT writetime(v) FROM k.{leader}")), Some(INVALID));
    }
    upgrade(&mut cluster, 0);
    upgrade(&mut cluster, 1);
    succeeds("ALTER TABLE k.default_1_1 WITH write_timestamps = true");
    succeeds("SELECT writetime(v) FROM k.default_1_1");
}

#[test]
fn tables_are_distributed_over_a_tier() {
    let (server, address) = start(Server::prepare(&["instance.cores=2", "instance.shard_per_core=on"]));
    run(&server, address, model("model"));
    let placement = "select distinct tier, distributed_by from cairn_table where schemaname = 'model'";
    assert_eq!(server.connect().ok(placement).text(), "cores,{p}");
    run(&server, address, python("statements"));
}

#[test]
fn drivers_send_statements_to_the_owner() {
    let (mut cluster, port, hot) = (Cluster::default(), free_port(), ("instance.tier", "hot"));
    for (host, (key, value)) in (1..).zip([("cluster.tier.hot.replication_factor", "1"), hot, hot]) {
        let mut instance = cluster.another(1);
        instance.set_parameter(key, value);
        instance.set_parameter("instance.cql.listen", &format!("127.0.0.{host}:{port}"));
        cluster.admit(instance);
    }
    cluster.connect(0).ok("create table anchor (id int primary key) distributed by (id) in tier hot");
    drop([1, 2].map(|instance| cluster.connect_accepted(instance)));
    run(&cluster.instances[0], SocketAddr::from(([127, 0, 0, 1], port)), python("owners"));
}

#[test]
fn cqlsh_and_the_mapper_work() {
    let (server, address) = start(Server::prepare(&[]));
    run(&server, address, python("tools"));
}

#[test]
fn logins_use_tls_roles_and_privileges() {
    let mut server = Server::prepare(&["instance.pg.auth=scram-sha-256", "instance.pg.password=secret"]);
    let (directory, mut script) = (tempfile::tempdir().unwrap(), python("logins"));
    certificates::self_signed(directory.path(), "server", "rsa:2048", "");
    certificates::configure(&mut server, "pg", directory.path(), "server");
    script.env("PGPASSWORD", "secret").env("CQL_CERTIFICATE", directory.path().join("server.pem"));
    let (server, address) = start(server);
    run(&server, address, script);
}

/// Kills the leader, which is the client's contact point, when the client prints a line, and then creates the file
/// `KILLED`. The client goes on writing, and finally checks its acknowledged writes. Returns a surviving instance.
fn survives_a_failover(cluster: &mut Cluster, addresses: [SocketAddr; 3], command: Command) -> usize {
    let (leader, directory) = (cluster.leader(), tempfile::tempdir().unwrap());
    let killed = directory.path().join("killed");
    let mut command = client(&cluster.instances[leader], addresses[leader], command);
    let mut child = command.env("KILLED", &killed).stdout(Stdio::piped()).spawn().unwrap();
    BufReader::new(child.stdout.take().unwrap()).read_line(&mut String::new()).unwrap();
    cluster.instances[leader].kill();
    std::fs::write(killed, "").unwrap();
    assert!(child.wait().unwrap().success(), "{command:?}");
    (leader + 1) % 3
}

#[test]
#[ignore = "make cql"]
fn python_programs_survive_a_failover() {
    let (mut cluster, addresses) = start_cluster();
    let survivor = survives_a_failover(&mut cluster, addresses, python("failover"));
    for script in ["statements", "tools"] {
        run(&cluster.instances[survivor], addresses[survivor], python(script));
    }
}

#[test]
#[ignore = "make cql"]
fn open_sessions_of_cqlsh_and_the_mapper_survive_a_failover() {
    let (mut cluster, addresses) = start_cluster();
    survives_a_failover(&mut cluster, addresses, python("failover_tools"));
}

#[test]
#[ignore = "make cql"]
fn the_node_and_go_drivers_survive_a_failover() {
    let (mut node, mut go) = (Command::new("node"), Command::new("go"));
    node.arg(tools::tool("node/cassandra.js"));
    go.args(["run", "cql/failover.go"]).env("GO111MODULE", "off").env("GOPATH", "/usr/share/gocode");
    for command in [node, go] {
        let (mut cluster, addresses) = start_cluster();
        survives_a_failover(&mut cluster, addresses, command);
    }
}

#[test]
#[ignore = "make cql"]
fn measure_the_cpu_time_of_an_insert() {
    let ((server, address), mut script) = (start(Server::prepare(&[])), python("insert_cpu"));
    script.env("SERVER_PID", server.pid().to_string());
    run(&server, address, script);
}

pub(crate) fn write_fixture(name: &str) {
    let ((mut server, address), mut script) = (start(Server::prepare(&SMALL_FILES)), python("fixture"));
    script.arg("write");
    run(&server, address, script);
    server.kill();
    pack(&server.data(), name);
}

#[test]
fn tables_of_released_versions_open_and_survive_a_dump() {
    for fixture in fixtures("cql-") {
        let server = Server::prepare(&SMALL_FILES);
        unpack(&fixture, &server.data());
        let (server, address) = start(server);
        run(&server, address, python("fixture"));
        let dump = tempfile::NamedTempFile::new().unwrap();
        assert!(server.client_program("pg_dump").arg("-f").arg(dump.path()).status().unwrap().success());
        server.connect().ok("drop schema stored cascade");
        let restored = server.psql(&["-v", "ON_ERROR_STOP=1", "-f", dump.path().to_str().unwrap()]);
        assert!(restored.status.success(), "{restored:?}");
        let mut conversion = python("fixture");
        conversion.arg("convert");
        run(&server, address, conversion);
    }
}

fn with_length(bytes: &[u8]) -> Vec<u8> {
    [&(bytes.len() as u32).to_be_bytes()[..], bytes].concat()
}

fn frame(stream: u8, opcode: u8, body: &[u8]) -> Vec<u8> {
    [vec![4, 0, 0, stream, opcode], with_length(body)].concat()
}

/// Returns the body of a query. `options` starts with the flags.
fn query(text: &str, options: &[u8]) -> Vec<u8> {
    [with_length(text.as_bytes()), vec![0, 1], options.to_vec()].concat()
}

struct RawClient(TcpStream);

impl RawClient {
    fn open(address: SocketAddr) -> Self {
        let socket = TcpStream::connect(address).unwrap();
        socket.set_read_timeout(Some(Duration::from_secs(120))).unwrap();
        Self(socket)
    }

    fn log_in(address: SocketAddr) -> Self {
        let mut client = Self::open(address);
        let options = b"\0\x02\0\x0bCQL_VERSION\0\x053.0.0\0\x0bCOMPRESSION\0\x03lz4";
        assert_eq!(client.exchange(&frame(0, STARTUP, options)), None);
        client
    }

    /// Returns the header and the body of the next response.
    fn receive_frame(&mut self) -> io::Result<([u8; 9], Vec<u8>)> {
        let mut header = [0u8; 9];
        self.0.read_exact(&mut header)?;
        let mut body = vec![0u8; u32::from_be_bytes(header[5..].try_into().unwrap()) as usize];
        self.0.read_exact(&mut body)?;
        Ok((header, body))
    }

    /// Returns the stream of the next response, and its error code if it has one.
    fn receive(&mut self) -> io::Result<(u8, Option<i32>)> {
        let (header, body) = self.receive_frame()?;
        Ok((header[3], (header[4] == 0).then(|| i32::from_be_bytes(body[..4].try_into().unwrap()))))
    }

    fn exchange(&mut self, bytes: &[u8]) -> Option<i32> {
        self.0.write_all(bytes).unwrap();
        self.receive().unwrap().1
    }

    fn ask(&mut self, text: &str) {
        self.0.write_all(&frame(0, QUERY, &query(text, &[0]))).unwrap();
    }

    fn error_code(&mut self, text: &str) -> Option<i32> {
        self.ask(text);
        self.receive().unwrap().1
    }

    fn ok(&mut self, text: &str) {
        assert_eq!(self.error_code(text), None, "{text}");
    }
}

#[test]
fn dropping_a_role_passes_on_only_plain_cql_objects() {
    let (server, address) = start(Server::prepare(&[]));
    let (mut cql, mut sql) = (RawClient::log_in(address), server.connect());
    cql.ok(KEYSPACE);
    cql.ok("CREATE TYPE k.u (a int)");
    cql.ok("CREATE TABLE k.t (p int, c int, s int STATIC, m map<int, int>, u frozen<u>, PRIMARY KEY (p, c))");
    cql.ok("CREATE INDEX ON k.t (keys(m))");
    cql.ok("CREATE ROLE temp");
    sql.ok("create function f(int) returns int immutable return $1; create domain d as int check (value > 0);
        create function g() returns trigger language plpgsql as 'begin return new; end';
        alter schema k owner to temp; alter table k.t owner to temp; alter table k.t$static owner to temp;
        alter table k.t$tombstones owner to temp;
        alter domain k.u$type owner to temp; alter default privileges for role temp grant select on tables to public");
    for (plant, remove) in [
        ("create function k.who() returns name security definer return current_user", "drop function k.who"),
        ("create view k.v as select 1", "drop view k.v"),
        ("create table k.plain (id int primary key)", "drop table k.plain"),
        (
            "create trigger g before insert on k.t$static for each row execute function g()",
            "drop trigger g on k.t$static",
        ),
        ("alter table k.t add constraint c check (f(p) > 0)", "alter table k.t drop constraint c"),
        ("alter table k.t alter c set default f(1)", "alter table k.t alter c drop default"),
        ("alter table k.t add extra d", "alter table k.t drop extra"),
        ("create index i on k.t (f(c))", "drop index k.i"),
        ("alter domain k.u$type add constraint c check (f(1) > 0)", "alter domain k.u$type drop constraint c"),
        ("select lo_create(7)", "select lo_unlink(7)"),
    ] {
        sql.ok(&format!("set role temp; {plant}; reset role"));
        assert_eq!(cql.exchange(&frame(0, QUERY, &query("DROP ROLE temp", &[0]))), Some(INVALID), "{plant}");
        assert_eq!(sql.ok("select tableowner from pg_tables where tablename = 't'").value(), "temp");
        sql.ok(remove);
    }
    cql.ok("DROP ROLE temp");
    cql.ok("DROP ROLE IF EXISTS temp");
    assert_eq!(
        sql.ok("select tableowner, count(*) from pg_tables where schemaname = 'k' group by 1").text(),
        "postgres,3"
    );
}

/// Starts a server and runs CQL statements on it.
pub(crate) fn start_with(statements: &[&str]) -> (Server, impl FnMut(&str) + use<>) {
    let (server, address) = start(Server::prepare(&[]));
    let mut client = RawClient::log_in(address);
    [&[KEYSPACE], statements].concat().into_iter().for_each(|text| client.ok(text));
    (server, move |text: &str| client.ok(text))
}

#[test]
fn bad_input_gets_an_error_and_the_server_goes_on() {
    let (_server, address) = start(Server::prepare(&[]));
    let mut client = RawClient::log_in(address);
    client.ok(KEYSPACE);
    client.ok("CREATE TABLE k.t (k int PRIMARY KEY, l list<int>)");
    let update = |list: &[u8]| query("UPDATE k.t SET l = ? WHERE k = 1", &[vec![1, 0, 1], with_length(list)].concat());
    let valid = update(&[0, 0, 0, 1, 0, 0, 0, 4, 0, 0, 0, 7]);
    let mut cases = vec![
        (update(&[0x7F, 0xFF, 0xFF, 0xFF]), INVALID),
        (update(&[0, 0, 0, 1, 0x7F, 0xFF, 0xFF, 0xFF]), INVALID),
        (query("SELECT * FROM k.t WHERE k = ?", &[0]), INVALID),
        (query("SELECT * FROM k.t", &[vec![8], with_length(&[1; 36])].concat()), PROTOCOL_ERROR),
        (query("SELECT 'unterminated", &[0]), SYNTAX_ERROR),
        (query(&format!("CREATE TYPE k.u (a {}", "list<".repeat(10_000)), &[0]), INVALID),
    ];
    let nested =
        ["(", "[", "{", "f(", "- ", "1 + ", "a.", "(int) "].map(|level| format!("SELECT {}", level.repeat(10_000)));
    cases.extend(nested.map(|text| (query(&text, &[0]), INVALID)));
    cases.extend((0..valid.len()).map(|length| (valid[..length].to_vec(), PROTOCOL_ERROR)));
    for (at, (body, code)) in cases.into_iter().enumerate() {
        assert_eq!(client.exchange(&frame(0, QUERY, &body)), Some(code), "case {at}");
    }
    assert_eq!(client.exchange(&frame(0, EXECUTE, &[0, 1, 9, 0, 1, 0])), Some(UNPREPARED));
    assert_eq!(client.exchange(&frame(0, 0x55, &[])), Some(PROTOCOL_ERROR));
    assert_eq!(RawClient::open(address).exchange(&frame(0, QUERY, &valid)), Some(PROTOCOL_ERROR));
    // A length of 2 GiB, the same after decompression, and another version.
    let fatal: [&[u8]; 3] = [
        &[4, 0, 0, 0, QUERY, 0x80, 0, 0, 0],
        &[4, 1, 0, 0, QUERY, 0, 0, 0, 4, 0x80, 0, 0, 0],
        &[5, 0, 0, 0, QUERY, 0, 0, 0, 0],
    ];
    for bytes in fatal {
        let mut other = RawClient::log_in(address);
        assert_eq!(other.exchange(bytes), Some(PROTOCOL_ERROR));
        assert_eq!(other.receive().unwrap_err().kind(), io::ErrorKind::UnexpectedEof);
    }
    RawClient::log_in(address).0.write_all(&frame(0, QUERY, &valid)[..20]).unwrap();
    assert_eq!(client.exchange(&frame(0, QUERY, &valid)), None);
}

#[test]
fn a_blocked_write_delays_only_later_writes_to_its_partition() {
    let (server, address) = start(Server::prepare(&[]));
    let (mut client, mut sql) = (RawClient::log_in(address), server.connect());
    client.ok(KEYSPACE);
    client.ok("CREATE TABLE k.t (p int, c int, PRIMARY KEY (p, c))");
    sql.ok("begin; insert into k.t values (1, 1)");
    let texts = ["INSERT INTO k.t (p, c) VALUES (1, 1)", "INSERT INTO k.t (p, c) VALUES (1, 2)", "SELECT c FROM k.t"];
    for (text, stream) in texts.into_iter().zip(0u8..) {
        client.0.write_all(&frame(stream, QUERY, &query(text, &[0]))).unwrap();
    }
    assert_eq!(client.receive().unwrap(), (2, None));
    sql.ok("rollback");
    assert_eq!([client.receive().unwrap(), client.receive().unwrap()], [(0, None), (1, None)]);
}

#[test]
fn clients_that_do_not_log_in_are_disconnected() {
    let (_server, address) = start(Server::prepare(&["instance.pg.authentication_timeout=3"]));
    let (mut member, mut silent) = (RawClient::log_in(address), RawClient::open(address));
    silent.0.set_read_timeout(Some(Duration::from_secs(30))).unwrap();
    assert_eq!(silent.receive().unwrap_err().kind(), io::ErrorKind::UnexpectedEof);
    member.ok(KEYSPACE);
}

#[test]
fn ddl_waits_only_for_its_own_table() {
    let (server, address) = start(Server::prepare(&[]));
    let ([mut first, mut second, mut third], mut sql) = ([address; 3].map(RawClient::log_in), server.connect());
    sql.ok("create user ann");
    let mut ann = Client::connect_as(server.port(), "ann", "postgres").unwrap();
    for function in ["pg_advisory_lock", "pg_try_advisory_xact_lock_shared"] {
        assert_eq!(ann.err(&format!("select {function}(hashtext('cql'), 1)")), "42501");
    }
    first.ok(KEYSPACE);
    first.ok("CREATE TABLE k.t (p int PRIMARY KEY)");
    sql.ok("begin; lock k.t");
    first.ask("ALTER TABLE k.t ADD a int");
    second.ask("ALTER TABLE k.t ADD b int");
    let (mut observer, waiting) = (server.connect(), "select count(*) >= 2 from pg_locks where not granted");
    eventually(60, "both statements wait", || observer.ok(waiting).value() == "t");
    third.ok("CREATE TABLE k.u (p int PRIMARY KEY)");
    sql.ok("commit");
    assert_eq!([first.receive().unwrap().1, second.receive().unwrap().1], [None; 2]);
    third.ok("INSERT INTO k.t (p, a, b) VALUES (1, 2, 3)");
    for number in 0..5 {
        let text = format!("CREATE TABLE IF NOT EXISTS k.t{number} (p int PRIMARY KEY)");
        first.ask(&text);
        second.ok(&text);
        assert_eq!(first.receive().unwrap().1, None);
    }
}

#[test]
fn expressions_obey_the_timeout_and_the_quota() {
    let (server, address) = start(Server::prepare(&[]));
    let (mut client, mut sql) = (RawClient::log_in(address), server.connect());
    client.ok(KEYSPACE);
    client.ok("CREATE TABLE k.t (p int PRIMARY KEY, v text)");
    sql.ok("insert into k.t (p, v) values (1, repeat('\"', 1000000))");
    let nested = |depth: usize, operand: &str| format!("{}{operand}{}", "toJson(".repeat(depth), ")".repeat(depth));
    client.ok(&format!("SELECT {} FROM k.t", nested(2, "v")));
    sql.ok("alter role postgres set cairn.role_memory_limit = '16MB'");
    let mut limited = RawClient::log_in(address);
    for text in [
        format!("SELECT {} FROM k.t", nested(30, "v")),
        format!("SELECT JSON {} FROM k.t", ["v"; 40].join(", ")),
        format!("SELECT {} FROM k.t", ["v"; 40].join(", ")),
        format!("SELECT count({}) FROM k.t", nested(29, "v")),
        format!("SELECT p FROM k.t WHERE v = {} ALLOW FILTERING", nested(30, "'a'")),
        format!("UPDATE k.t SET v = {} WHERE p = 2", nested(30, "'a'")),
    ] {
        assert_eq!(limited.error_code(&text), Some(OVERLOADED), "{text}");
    }
    sql.ok("alter role postgres reset all; alter role postgres set statement_timeout = 500");
    let slow = format!("SELECT count({}) FROM k.t", nested(6, "v"));
    sql.ok("insert into k.t (p, v) select g, v from k.t, generate_series(2, 50) g");
    assert_eq!(RawClient::log_in(address).error_code(&slow), Some(READ_TIMEOUT));
    crate::containment::wait_for_workers(&server, &slow);
}

#[test]
fn kills_lose_no_acknowledged_write_and_split_no_batch() {
    kill_during_writes(&SMALL_FILES);
}

#[test]
fn kills_lose_no_acknowledged_write_of_a_worker() {
    kill_during_writes(&[&SMALL_FILES[..], &ON_WORKERS[..]].concat());
}

fn kill_during_writes(parameters: &[&str]) {
    let ((mut server, address), mut random) = (start(Server::prepare(parameters)), StdRng::seed_from_u64(seed()));
    RawClient::log_in(address).ok(KEYSPACE);
    RawClient::log_in(address).ok("CREATE TABLE k.t (p int, id int, PRIMARY KEY (p, id))");
    let mut acknowledged = Vec::<String>::new();
    for round in 0..number("CAIRN_KILLS", 3) {
        let (mut client, id) = (RawClient::log_in(address), |stream: u8| 1000 * round + u64::from(stream));
        for stream in 0..200u8 {
            let insert = |p: u8| format!("INSERT INTO k.t (p, id) VALUES ({p}, {})", id(stream));
            let text = if random.random() {
                insert(0)
            } else {
                format!("BEGIN BATCH {} {} APPLY BATCH", insert(1), insert(2))
            };
            client.0.write_all(&frame(stream, QUERY, &query(&text, &[0]))).unwrap();
        }
        let mut replies: Vec<_> = (0..random.random_range(1..100)).map(|_| client.receive().unwrap()).collect();
        server.kill();
        replies.extend(std::iter::from_fn(|| client.receive().ok()));
        assert!(replies.iter().all(|reply| reply.1.is_none()), "{replies:?}");
        acknowledged.extend(replies.iter().map(|reply| id(reply.0).to_string()));
        server.restart().unwrap();
    }
    let lost = format!("select unnest('{{{}}}'::int[]) except select id from k.t", acknowledged.join(","));
    assert_eq!(server.connect().ok(&lost).text(), "");
    assert_eq!(server.connect().ok("select id from k.t where p > 0 group by id having count(*) <> 2").text(), "");
}
