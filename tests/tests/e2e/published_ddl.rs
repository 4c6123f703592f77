//! A publication with `ddl = true`: its subscriber ends up with the same schema, roles and rows.

use cairn_tests::{Client, Server, eventually};

struct Pair {
    publisher: Server,
    subscriber: Server,
}

impl Pair {
    fn start(parameters: &[&str]) -> Self {
        let (publisher, subscriber) = (Server::start(parameters), Server::start(parameters));
        publisher.connect().ok("CREATE PUBLICATION everything FOR ALL TABLES WITH (ddl = true)");
        let url = format!("postgres://postgres@127.0.0.1:{}/postgres", publisher.port());
        subscriber.connect().ok(&format!("CREATE SUBSCRIPTION s CONNECTION '{url}' PUBLICATION everything WITH (ddl)"));
        let (mut client, state) = (publisher.connect(), "SELECT state FROM pg_stat_replication");
        eventually(120, "the subscriber follows", || client.ok(state).text() == "streaming");
        Self { publisher, subscriber }
    }

    /// Returns a session of the subscriber once it has applied everything.
    fn catch_up(&self) -> Client {
        self.publisher.connect().ok("CREATE TABLE done ()");
        let mut client = self.subscriber.connect();
        eventually(120, "the subscriber has caught up", || client.query("TABLE done").is_ok());
        client
    }
}

/// Returns the sorted lines of a dump. Sequence positions are left out, because a subscriber has whole reservations.
fn dump(server: &Server) -> Vec<String> {
    let output = server.client_program("pg_dump").args(["--no-publications", "--no-subscriptions"]).output().unwrap();
    assert!(output.status.success(), "{output:?}");
    let text = String::from_utf8(output.stdout).unwrap();
    let lines = text.lines().filter(|line| !line.contains("pg_catalog.setval") && !line.contains("restrict "));
    let mut lines: Vec<String> = lines.map(str::to_owned).collect();
    lines.sort();
    lines
}

#[test]
fn definitions_and_computed_values_arrive() {
    let pair = Pair::start(&[]);
    let output = pair.publisher.psql(&["-v", "ON_ERROR_STOP=1", "-f", "tests/e2e/published_ddl.sql"]);
    assert!(output.status.success(), "{output:?}");
    let mut copy = pair.catch_up();
    let (expected, found) = (dump(&pair.publisher), dump(&pair.subscriber));
    let differing: Vec<_> =
        expected.iter().chain(&found).filter(|line| expected.contains(line) != found.contains(line)).collect();
    assert!(expected == found, "{differing:#?}");

    let mut original = pair.publisher.connect();
    let sequences = original
        .ok("SELECT oid::regclass FROM pg_class WHERE relkind = 'S' AND relpersistence = 'p' AND oid >= 16384")
        .text();
    for sequence in sequences.split(';') {
        let next =
            |client: &mut Client| client.ok(&format!("SELECT nextval('{sequence}')")).value().parse::<i64>().unwrap();
        let ahead = next(&mut copy) - next(&mut original);
        assert!((0..=33).contains(&ahead), "{sequence} is {ahead} ahead");
    }
    // The default would use a sequence that ends with the session.
    original.ok("CREATE TEMP TABLE own (n serial)");
    original.ok("CREATE FUNCTION pg_temp.f(int) RETURNS boolean LANGUAGE sql AS 'SELECT true'");
    original.ok("ALTER TABLE own ADD CHECK (pg_temp.f(n))");
    for included in ["DEFAULTS", "CONSTRAINTS"] {
        assert_eq!(original.err(&format!("CREATE TABLE t (LIKE own INCLUDING {included})")), "0A000");
    }
}

#[test]
fn sharded_tables_arrive_or_the_statement_is_refused() {
    let pair = Pair::start(&["instance.cores=3", "instance.shard_per_core=on"]);
    let mut original = pair.publisher.connect();
    original.ok("CREATE TABLE t (id serial PRIMARY KEY) DISTRIBUTED BY (id) IN TIER cores");
    original.ok("INSERT INTO t SELECT FROM generate_series(1, 50)");
    original.ok("ALTER TABLE t ADD at timestamptz DEFAULT now(), ADD later timestamptz DEFAULT statement_timestamp()");
    assert_eq!(original.err("ALTER TABLE t ADD noise float8 DEFAULT random()"), "0A000");
    original.ok("INSERT INTO t DEFAULT VALUES");
    original.ok("CREATE TABLE u AS SELECT id, random() FROM t");
    let (mut copy, rows) = (pair.catch_up(), "SELECT * FROM t FULL JOIN u USING (id) ORDER BY id");
    assert_eq!(copy.ok(rows).text(), original.ok(rows).text());
    assert_eq!(copy.ok("SELECT nextval('t_id_seq') > (SELECT max(id) FROM t)").value(), "t");
}

#[test]
fn roles_arrive_without_their_passwords() {
    let pair = Pair::start(&[]);
    let mut original = pair.publisher.connect();
    original.ok("SELECT pg_create_logical_replication_slot('observer', 'pgoutput')");
    original.ok("CREATE ROLE ann LOGIN PASSWORD 'sesame'; CREATE ROLE staff; CREATE ROLE gone; GRANT staff TO ann");
    original.ok("ALTER ROLE staff RENAME TO crew; DROP ROLE gone; ALTER ROLE ann SET work_mem = '7MB'");
    original.ok("BEGIN; CREATE ROLE never; ROLLBACK");
    original.ok("CREATE DATABASE other");
    Client::connect_as(pair.publisher.port(), "ann", "other")
        .unwrap()
        .ok("ALTER ROLE SESSION_USER PASSWORD 'sesame 2'");
    let roles = "SELECT rolname, a.rolpassword, r.rolconfig, pg_has_role(rolname, 'crew', 'member')
        FROM pg_authid a JOIN pg_roles r USING (rolname) WHERE a.oid >= 16384 ORDER BY 1";
    assert_eq!(pair.catch_up().ok(roles).text(), original.ok(roles).text());
    let stream = "SELECT encode(data, 'escape') FROM pg_logical_slot_peek_binary_changes('observer', NULL, NULL,
        'proto_version', '1', 'publication_names', 'everything', 'messages', 'true')";
    let stream = original.ok(stream).text();
    assert!(stream.contains("SCRAM-SHA-256$") && !stream.contains("sesame"), "{stream}");
}
