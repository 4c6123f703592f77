//! Time travel. The randomized tests record what was committed at many points, across DDL, restarts and failovers, and
//! then read those points in random order. `CAIRN_PAST_READS` sets the number of reads; the acceptance run has 10,000.

use cairn_tests::files::files;
use cairn_tests::{Client, Cluster, Server, eventually, number, seed};
use rand::rngs::StdRng;
use rand::{Rng, SeedableRng};

const HOUR: &str = "instance.history.seconds=3600";
const TABLES: [(&str, &str); 2] = [("m", "memtx"), ("v", "vinyl")];

fn tx(client: &mut Client) -> String {
    client.ok("select cairn_tx()").value().to_owned()
}

/// Returns a query's rows, or its SQLSTATE.
fn answer(client: &mut Client, query: &str) -> String {
    client.query(query).map_or_else(|failure| failure.code, |rows| rows.text())
}

fn assert_answers(client: &mut Client, answers: &[(&str, &str)]) {
    for (query, expected) in answers {
        assert_eq!(answer(client, query), *expected, "{query}");
    }
}

/// Queries with a place for a time travel clause: full scans, an index range, and a join across the engines.
const QUERIES: [&str; 5] = [
    "select * from m @ order by id",
    "select * from v @ order by id",
    "select id from m where n between 200 and 700 @ order by id",
    "select id from v where n between 200 and 700 @ order by id",
    "select count(*), sum(m.n - v.n) from m join v using (id) @",
];

/// The answers to [`QUERIES`] at one point, and the two clauses that name it.
struct Point {
    clauses: [String; 2],
    answers: [String; 5],
}

/// A random history and its record.
struct Recorder {
    rng: StdRng,
    points: Vec<Point>,
    names: u32,
}

impl Recorder {
    fn new(client: &mut Client) -> Self {
        TABLES.iter().for_each(|(table, engine)| drop(client.ok(&create(table, engine))));
        Self { rng: StdRng::seed_from_u64(seed()), points: Vec::new(), names: 0 }
    }

    fn write(&mut self, table: &str) -> String {
        let (id, n) = (self.rng.random_range(0..30), self.rng.random_range(0..1000));
        match self.rng.random_range(0..6) {
            0 => format!("delete from {table} where id between {id} and {id} + 3"),
            1 => format!("update {table} set n = ({n} + id) % 1000 where id % 3 = {id} % 3"),
            _ => format!(
                "insert into {table} (id, n) select i, {n} from generate_series({id}, {id} + 2) i
                 on conflict (id) do update set n = excluded.n"
            ),
        }
    }

    /// Returns the statements of one random change.
    fn change(&mut self) -> Vec<String> {
        let (table, engine) = TABLES[self.rng.random_range(0..2)];
        self.names += 1;
        let (name, both) = (format!("x{}", self.names), format!("{}; {}", self.write("m"), self.write("v")));
        match self.rng.random_range(0..40) {
            0 => vec![format!("truncate {table}")],
            1 => vec![format!("drop table {table}"), create(table, engine)],
            2 => vec![
                format!("alter table {table} add {name} int default 7"),
                both,
                format!("alter table {table} drop {name}"),
            ],
            3 => vec![
                format!("alter table {table} alter n type bigint"),
                format!("alter table {table} alter n type int"),
            ],
            4 => vec![format!("create index {name} on {table} (n)"), both, format!("drop index {name}")],
            5 => vec![format!("alter table {table} rename to {name}"), format!("alter table {name} rename to {table}")],
            6 => vec![format!("reindex table {table}")],
            7 => vec![format!("begin; {both}; truncate {table}; rollback")],
            8 => vec![format!("begin; {both}; prepare transaction '{name}'"), format!("commit prepared '{name}'")],
            9 => vec!["vacuum".to_owned()],
            10 => vec!["checkpoint".to_owned()],
            11 => vec![format!("begin; {both}; truncate {table}; {}; commit", self.write(table))],
            _ => vec![both],
        }
    }

    fn record(&mut self, client: &mut Client, changes: u64) {
        for _ in 0..changes {
            for statement in self.change() {
                let (_, failure) = client.run(&statement);
                assert!(failure.is_none(), "{statement}: {failure:?}");
                let time = client.ok("select clock_timestamp()").value().to_owned();
                let clauses = [format!("before {}", tx(client)), format!("as of system time '{time}'")];
                let answers = QUERIES.map(|query| answer(client, &query.replace('@', "")));
                self.points.push(Point { clauses, answers });
            }
        }
    }

    /// Reads random points, each in one of the ways that a user can.
    fn check(&mut self, client: &mut Client, reads: u64) {
        for _ in 0..reads {
            let point = &self.points[self.rng.random_range(0..self.points.len())];
            let (clause, which) = (&point.clauses[self.rng.random_range(0..2)], self.rng.random_range(0..5));
            let query = QUERIES[which].replace('@', clause);
            let executor = ["auto", "auto", "short", "analytics"][self.rng.random_range(0..4)];
            client.ok(&format!("set cairn.executor = {executor}"));
            let found = match self.rng.random_range(0..4) {
                0 => answer(client, &query),
                1 => answer(client, &format!("select * from ({query}) past order by 1")),
                2 => match client.run_extended(&query, None) {
                    (_, Some(failure)) => failure.code,
                    (answers, None) => answers[0].text(),
                },
                _ => {
                    client.ok(&format!("begin {clause}"));
                    let found = answer(client, &QUERIES[which].replace('@', ""));
                    client.ok("rollback");
                    found
                }
            };
            assert_eq!(found, point.answers[which], "{query} with {executor}");
        }
        client.ok("reset cairn.executor");
    }
}

fn create(table: &str, engine: &str) -> String {
    format!("create table {table} (id int primary key, n int, unique (n, id)) using {engine}")
}

#[test]
fn random_points_match_the_record_across_ddl_and_restarts() {
    const ROUNDS: u64 = 4;
    let reads = number("CAIRN_PAST_READS", 400).div_ceil(ROUNDS);
    let mut server = Server::start(&[HOUR]);
    let mut recorder = Recorder::new(&mut server.connect());
    for round in 0..ROUNDS {
        recorder.record(&mut server.connect(), reads / 3);
        match round % 2 {
            0 => server.kill(),
            _ => assert!(server.terminate().success()),
        }
        server.restart().expect("a restart");
        recorder.check(&mut server.connect(), reads);
    }
}

#[test]
fn random_points_match_the_record_across_failovers() {
    let reads = number("CAIRN_PAST_READS", 400).div_ceil(8);
    let mut cluster = Cluster::start_with(3, &[("cluster.election_timeout_ms", "3000")]);
    let mut client = cluster.connect(cluster.leader());
    client.ok("alter system set cairn.history_retention = '1 hour'");
    let mut recorder = Recorder::new(&mut client);
    for _ in 0..2 {
        let leader = cluster.leader();
        recorder.record(&mut cluster.connect(leader), reads / 2);
        cluster.instances[leader].kill();
        recorder.check(&mut cluster.connect((leader + 1) % 3), reads);
        cluster.instances[leader].restart().expect("a restart");
        cluster.wait_until_healthy(3);
    }
}

#[test]
fn a_replica_that_joins_by_snapshot_has_the_history() {
    let mut cluster = Cluster::bootstrap(2);
    let mut client = cluster.connect(0);
    client.ok("alter system set cairn.history_retention = '1 hour'");
    let mut recorder = Recorder::new(&mut client);
    recorder.record(&mut client, 30);
    client.ok("checkpoint");
    recorder.record(&mut client, 30);
    let joiner = cluster.another(2);
    cluster.admit(joiner);
    cluster.wait_until_healthy(2);
    recorder.record(&mut cluster.connect(0), 5);
    cairn_tests::eventually(60, "the new replica leads", || {
        cluster.leader() == 1 || cluster.command(&["transfer-leadership"]).is_ok()
    });
    let mut client = cluster.connect(1);
    recorder.check(&mut client, number("CAIRN_PAST_READS", 400) / 4);
    assert_eq!(client.err("select 1 from pg_class as of system time '-50 min'"), "72000");
}

#[test]
fn followers_retain_the_commits_right_after_history_is_turned_on() {
    let mut cluster = Cluster::start_with(3, &[("cluster.election_timeout_ms", "3000")]);
    let leader = cluster.leader();
    let mut client = cluster.connect(leader);
    client.ok("create table t (id int primary key, n int)");
    client.ok("insert into t values (1, 0)");
    client.ok("alter system set cairn.history_retention = '1 hour'");
    let first = tx(&mut client);
    (0..3).for_each(|_| drop(client.ok("update t set n = n + 1")));
    cluster.instances[leader].kill();
    assert_eq!(answer(&mut cluster.connect((leader + 1) % 3), &format!("select n from t before {first}")), "0");
}

#[test]
fn statements_combine_the_past_with_the_present() {
    let server = Server::start(&[HOUR]);
    let mut client = server.connect();
    client.ok("create table t (id int primary key, s text)");
    client.ok("insert into t values (1, 'a'), (2, 'b')");
    client.ok("create sequence q");
    let first = tx(&mut client);
    client.ok("update t set s = 'c' where id = 1");
    client.ok("delete from t where id = 2");
    client.ok("alter table t alter id type bigint");
    let answers = [
        ("select * from t @ except select * from t order by 1", "1,a;2,b"),
        ("select t.s, old.s from t join (table t @) old using (id)", "c,a"),
        ("select before.s from t before", "c"),
        ("select of.s from t as of", "c"),
        ("select s from t before cairn_tx()", "c"),
        ("select s from t as of system time now()", "c"),
        ("insert into t select * from t @ where id = 2 returning s", "b"),
        ("update t set s = old.s from (select * from t @) old where t.id = 1 and old.id = 1 returning t.s", "a"),
        ("drop table t", ""),
        ("create table t as select * from t @", ""),
        ("select * from t order by 1", "1,a;2,b"),
        ("select * from t as of system time '-2 h'", "72000"),
        ("select * from t as of system time '1 min'", "22023"),
        ("select * from t as of system time 'infinity'", "22023"),
        ("select * from t as of system time '-infinity'", "72000"),
        ("select * from t as of system time 'soon'", "22007"),
        ("select * from t as of system time null", "22004"),
        ("select * from t as of system time 5", "42804"),
        ("select * from t before 9223372036854775807", "22023"),
        ("select * from t @ where true @", "42601"),
        ("select * from t @ for update", "0A000"),
        ("select * from q @", "0A000"),
        ("select pg_sequence_last_value('q') from t @", "0A000"),
        ("select * from (select t from t @) old", "0A000"),
        ("select (select s from t old @ where old.id = t.id) from t", "0A000"),
        ("with t as (select 1) select * from (select * from t @) old", "0A000"),
        ("select * from (select * from t @) old @", "0A000"),
        ("create view w as select * from t @", "0A000"),
        ("create materialized view w as select * from t @", "0A000"),
        ("create function f() returns bigint language sql as 'select count(*) from t @'", "0A000"),
        ("do $$ begin execute 'select * from t @'; end $$", "0A000"),
        ("create database d template cairn @", "0A000"),
        ("begin @", ""),
        ("insert into t values (3, 'x')", "25006"),
        ("rollback", ""),
        ("begin @", ""),
        ("select pg_export_snapshot()", "0A000"),
        ("rollback", ""),
        ("begin @", ""),
        ("commit and chain", "0A000"),
        ("rollback", ""),
        ("select * from t order by 1", "1,a;2,b"),
    ];
    for (query, expected) in answers {
        assert_answers(&mut client, &[(&query.replace('@', &format!("before {first}")), expected)]);
    }
}

#[test]
fn the_past_has_the_current_privileges() {
    let server = Server::start(&[HOUR]);
    let mut admin = server.connect();
    let setup = "create role ada; create role bob; create table revoked (i int); create table granted (i int);
        create table dropped (i int); alter table dropped owner to ada; grant select on revoked, dropped to bob";
    assert!(admin.run(setup).1.is_none());
    let then = tx(&mut admin);
    assert!(
        admin.run("revoke all on revoked from bob; grant select on granted to bob; drop table dropped").1.is_none()
    );
    for (role, table, expected) in
        [("bob", "revoked", "42501"), ("bob", "granted", "0"), ("bob", "dropped", "42501"), ("ada", "dropped", "0")]
    {
        admin.ok(&format!("set role {role}"));
        assert_answers(&mut admin, &[(&format!("select count(*) from {table} before {then}"), expected)]);
    }
    assert_eq!(admin.err("alter system set cairn.history_retention = 0"), "42501");
}

#[test]
fn current_grants_do_not_cover_earlier_definitions() {
    let server = Server::start(&[HOUR]);
    let mut client = server.connect();
    client.ok("create role bob; create table secret as select 7 as n;
        create view narrowed as table secret; create view invoked as table secret; create view same as table secret;
        create function peek() returns int language sql security definer as 'table secret'");
    let then = tx(&mut client);
    client.ok("create or replace view narrowed as select * from secret where false;
        alter view invoked set (security_invoker = true); grant select on narrowed, invoked, same to bob;
        create or replace function peek() returns int language sql as 'select 0'");
    client.ok("set role bob");
    for (source, expected) in
        [("n from narrowed", "42501"), ("n from invoked", "42501"), ("peek() from same", "42501"), ("n from same", "7")]
    {
        assert_answers(&mut client, &[(&format!("select {source} before {then}"), expected)]);
    }
}

#[test]
fn history_ends_at_its_limits_and_an_open_transaction_outlives_them() {
    let server = Server::start(&[]);
    let (mut client, mut reader) = (server.connect(), server.connect());
    assert_eq!(client.err("select 1 from pg_class as of system time '-1 s'"), "72000");
    assert_eq!(client.err("alter system set cairn.history_retention = '-1 h'"), "22023");
    client.ok("alter system set cairn.history_retention = '1 day'");
    client.ok("alter system set cairn.history_memory = '1MB'");
    client.ok("create table t as select i, repeat('x', 1000) s from generate_series(1, 100) i");
    let then = tx(&mut client);
    let query = format!("select min(i) from t before {then}");
    reader.ok(&format!("begin before {then}"));
    eventually(60, "the memory limit shortens the history", || {
        client.ok("update t set i = i + 1");
        answer(&mut client, &query) == "72000"
    });
    assert_answers(&mut client, &[("select retention, bytes <= bytes_max from cairn_history", "24:00:00,t")]);
    client.ok("drop table t");
    client.ok("alter system reset cairn.history_retention");
    client.ok("vacuum");
    assert_answers(&mut reader, &[("select min(i), count(*) from t", "1,100")]);
    assert_answers(&mut client, &[("select oldest is null from cairn_history", "t")]);
}

#[test]
fn history_gives_way_to_writes_when_memory_is_short() {
    let server = Server::start(&[HOUR, "instance.memtx.memory=16M", "instance.history.memory=1G"]);
    let mut client = server.connect();
    for round in 0..8 {
        let create = "create table t as select i, repeat('x', 1000) from generate_series(1, 4000) i";
        eventually(30, &format!("table {round} fits"), || client.query(create).is_ok());
        client.ok("drop table t");
    }
}

#[test]
fn a_damaged_history_file_is_refused_and_can_be_removed() {
    let mut server = Server::start(&[HOUR]);
    let mut client = server.connect();
    client.ok("create table t as select 1 i");
    let then = tx(&mut client);
    client.ok("update t set i = 2");
    drop(client);
    assert!(server.terminate().success());
    let path = files(&server.data().join("memtx"), "history").pop().expect("a history file");
    let mut bytes = std::fs::read(&path).expect("read");
    *bytes.last_mut().expect("a checksum") ^= 1;
    std::fs::write(&path, bytes).expect("write");
    assert!(server.refused().contains("Remove the file"));
    std::fs::remove_file(&path).expect("remove");
    server.restart().expect("a restart");
    assert_answers(&mut server.connect(), &[("table t", "2"), (&format!("table t before {then}"), "72000")]);
}
