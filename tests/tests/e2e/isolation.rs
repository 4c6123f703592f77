//! One script per isolation anomaly, run at each level on memtx, on vinyl and across both.
//!
//! The scripts follow Hermitage (Martin Kleppmann) and Adya's thesis. Each interleaves two or three sessions and
//! returns whether the anomaly occurred. [`ANOMALIES`] gives the weakest level that must prevent it, following section
//! 13.2 of the PostgreSQL manual. A level may be stronger than required. Items 1 and 2 are in tables `a` and `b`, which
//! are either the same table or two tables in different engines.
//!
//! The scripts themselves are tested in two ways. They must detect anomalies when validation is deliberately broken,
//! and under `make compare` they must observe every anomaly that PostgreSQL's weaker levels allow.
//!
//! A step ends when the server responds or shows the session waiting for a lock. In that case the script continues and
//! collects the result later.

use std::sync::mpsc::{self, Receiver, Sender};
use std::thread;
use std::time::{Duration, Instant};

use cairn_tests::{Answer, Client, Failure, LEVELS, Server};

const POLL: Duration = Duration::from_millis(20);
const END: Duration = Duration::from_secs(120);

/// Name, index of the weakest level that must prevent it, script.
type Anomaly = (&'static str, usize, fn(&mut World) -> bool);

const ANOMALIES: [Anomaly; 12] = [
    ("G0 write cycle", 0, g0),
    ("G1a aborted read", 0, g1a),
    ("G1b intermediate read", 0, g1b),
    ("G1c circular information flow", 0, g1c),
    ("OTV observed transaction vanishes", 0, otv),
    ("PMP predicate with many preceders", 1, pmp),
    ("P4 lost update", 1, p4),
    ("G-single read skew", 1, g_single),
    ("G2-item write skew", 2, g2_item),
    ("G2 anti-dependency cycle", 2, g2),
    ("write skew by phantom", 2, phantom_skew),
    ("read-only anomaly", 2, read_only),
];

#[test]
fn memtx() {
    must_be_isolated(["memtx", "memtx"]);
}

#[test]
fn vinyl() {
    must_be_isolated(["vinyl", "vinyl"]);
}

#[test]
fn across_both() {
    must_be_isolated(["memtx", "vinyl"]);
    must_be_isolated(["vinyl", "memtx"]);
}

/// Without validation, only locks protect a serializable transaction.
#[test]
fn without_validation_the_scripts_see_anomalies() {
    let server = Server::start(&["instance.memory=true", "instance.debug.validation=none"]);
    for engines in [["memtx", "memtx"], ["memtx", "vinyl"]] {
        let seen = seen(server.port(), engines, &["serializable"]);
        for expected in ["G2-item", "G2 ", "write skew by phantom", "read-only anomaly"] {
            assert!(seen.iter().any(|(name, _)| name.starts_with(expected)), "{expected} is not seen: {seen:?}");
        }
    }
}

/// Without range validation, phantoms are the only anomalies.
#[test]
fn without_validation_of_ranges_the_scripts_see_phantoms() {
    let server = Server::start(&["instance.memory=true", "instance.debug.validation=rows_only"]);
    for engines in [["memtx", "memtx"], ["memtx", "vinyl"]] {
        let seen = seen(server.port(), engines, &["serializable"]);
        let names: Vec<&str> = seen.iter().map(|(name, _)| *name).collect();
        assert_eq!(names, ["G2 anti-dependency cycle", "write skew by phantom"], "on {engines:?}");
    }
}

/// Each script must observe its anomaly on PostgreSQL at the levels that allow it.
#[test]
#[ignore = "needs PostgreSQL: make compare"]
fn postgresql_shows_what_its_levels_allow() {
    let port = std::env::var("CAIRN_COMPARE_PORT").expect("CAIRN_COMPARE_PORT names a PostgreSQL");
    let seen = seen(port.parse().expect("a port"), ["", ""], &LEVELS);
    for (name, prevented_from, _) in ANOMALIES {
        for (strength, level) in LEVELS.into_iter().enumerate() {
            let expected = strength < prevented_from;
            assert_eq!(seen.contains(&(name, level)), expected, "{name} at {level}");
        }
    }
}

fn must_be_isolated(engines: [&str; 2]) {
    let server = Server::start(&[]);
    let seen = seen(server.port(), engines, &LEVELS);
    let weakest = |name| ANOMALIES.iter().find(|(other, ..)| *other == name).map_or(0, |(_, level, _)| *level);
    let wrong: Vec<_> = seen.iter().filter(|(name, level)| LEVELS[weakest(*name)..].contains(level)).collect();
    assert!(wrong.is_empty(), "on {engines:?}: seen {wrong:?}");
}

/// Runs every script at these levels, and returns the observed anomalies with their levels.
fn seen(port: u16, engines: [&str; 2], levels: &[&'static str]) -> Vec<(&'static str, &'static str)> {
    let mut admin = Client::connect(port).expect("a connection");
    let mut seen = Vec::new();
    for (index, (name, _, script)) in ANOMALIES.into_iter().enumerate() {
        for (number, level) in levels.iter().enumerate() {
            let tables = create(&mut admin, engines, &format!("{}_{index}_{number}", engines.join("_")));
            if script(&mut World { port, tables, level }) {
                seen.push((name, *level));
            }
        }
    }
    seen
}

fn create(admin: &mut Client, engines: [&str; 2], suffix: &str) -> [String; 2] {
    let tables = match engines[0] == engines[1] {
        true => [format!("t{suffix}"), format!("t{suffix}")],
        false => [format!("a{suffix}"), format!("b{suffix}")],
    };
    for (number, (table, engine)) in tables.iter().zip(engines).enumerate() {
        if number == 0 || tables[0] != tables[1] {
            let using = if engine.is_empty() { String::new() } else { format!("using {engine}") };
            admin.ok(&format!("drop table if exists {table}"));
            admin.ok(&format!("create table {table} (id int primary key, value int not null) {using}"));
        }
    }
    admin.ok(&format!("insert into {} values (1, 10)", tables[0]));
    admin.ok(&format!("insert into {} values (2, 20)", tables[1]));
    tables
}

/// The server, tables and isolation level of one script run.
struct World {
    port: u16,
    tables: [String; 2],
    level: &'static str,
}

impl World {
    fn connect(&self) -> Client {
        Client::connect(self.port).expect("a connection")
    }

    /// Opens a session and begins a transaction at the script's level.
    fn begin(&self) -> Session {
        let mut session = Session::new(self.connect(), self.port, self.tables.clone());
        session.step(&format!("begin isolation level {}", self.level));
        session
    }

    /// Returns the current values of both items.
    fn items(&self) -> [String; 2] {
        let mut client = self.connect();
        let mut value = |id: usize| {
            client.ok(&format!("select value from {} where id = {id}", self.tables[id - 1])).value().to_owned()
        };
        [value(1), value(2)]
    }
}

/// A connection on its own thread, so that its statements may wait for locks.
struct Session {
    port: u16,
    process: i32,
    tables: [String; 2],
    statements: Sender<String>,
    answers: Receiver<Result<Answer, Failure>>,
    got: Vec<Result<Answer, Failure>>,
    sent: usize,
}

impl Session {
    fn new(mut client: Client, port: u16, tables: [String; 2]) -> Self {
        let process = client.key.0;
        let (statements, inbox) = mpsc::channel::<String>();
        let (outbox, answers) = mpsc::channel();
        thread::spawn(move || {
            for statement in inbox {
                if outbox.send(client.query(&statement)).is_err() {
                    return;
                }
            }
        });
        Self { port, process, tables, statements, answers, got: Vec::new(), sent: 0 }
    }

    /// Sends a statement, with `$a` and `$b` replaced by the tables, and waits until it ends or is blocked. Returns
    /// its index.
    fn step(&mut self, statement: &str) -> usize {
        let statement = statement.replace("$a", &self.tables[0]).replace("$b", &self.tables[1]);
        self.statements.send(statement).expect("the session's thread lives");
        self.sent += 1;
        let began = Instant::now();
        while self.got.len() < self.sent {
            match self.answers.recv_timeout(POLL) {
                Ok(answer) => self.got.push(answer),
                Err(_) if self.is_blocked() => break,
                Err(_) => assert!(began.elapsed() < END, "a statement neither ends nor waits for a lock"),
            }
        }
        self.sent - 1
    }

    fn is_blocked(&self) -> bool {
        let query = format!("select wait_event_type from pg_stat_activity where pid = {}", self.process);
        Client::connect(self.port).expect("a connection").ok(&query).text() == "Lock"
    }

    fn read(&mut self, id: usize) -> usize {
        self.step(&format!("select value from {} where id = {id}", ["$a", "$b"][id - 1]))
    }

    fn write(&mut self, id: usize, value: i32) -> usize {
        self.step(&format!("update {} set value = {value} where id = {id}", ["$a", "$b"][id - 1]))
    }

    /// Waits for all outstanding results.
    fn finish(&mut self) {
        while self.got.len() < self.sent {
            let answer = self.answers.recv_timeout(END).expect("a statement waits for ever");
            self.got.push(answer);
        }
        for failure in self.got.iter().filter_map(|answer| answer.as_ref().err()) {
            let expected = failure.is_retryable() || failure.code == "25P02";
            assert!(expected, "an isolation conflict answers 40001 or 40P01, not {failure}");
        }
    }

    fn commit(&mut self) {
        self.step("commit");
    }

    fn committed(&mut self) -> bool {
        self.finish();
        self.got.iter().any(|answer| answer.as_ref().is_ok_and(|answer| answer.tag == "COMMIT"))
    }

    /// Returns the result of the statement with this index, or `failed`.
    fn saw(&mut self, index: usize) -> String {
        self.finish();
        self.got[index].as_ref().map_or_else(|_| "failed".to_owned(), Answer::text)
    }
}

fn g0(world: &mut World) -> bool {
    let (mut one, mut two) = (world.begin(), world.begin());
    one.write(1, 11);
    two.write(1, 12);
    one.write(2, 21);
    one.commit();
    two.write(2, 22);
    two.commit();
    one.finish();
    two.finish();
    let items = world.items();
    items == ["11", "22"] || items == ["12", "21"]
}

fn g1a(world: &mut World) -> bool {
    let (mut one, mut two) = (world.begin(), world.begin());
    one.write(1, 101);
    let first = two.read(1);
    one.step("rollback");
    let second = two.read(1);
    two.commit();
    two.saw(first) == "101" || two.saw(second) == "101"
}

fn g1b(world: &mut World) -> bool {
    let (mut one, mut two) = (world.begin(), world.begin());
    one.write(1, 101);
    let first = two.read(1);
    one.write(1, 11);
    one.commit();
    let second = two.read(1);
    two.commit();
    two.saw(first) == "101" || two.saw(second) == "101"
}

fn g1c(world: &mut World) -> bool {
    let (mut one, mut two) = (world.begin(), world.begin());
    one.write(1, 11);
    two.write(2, 22);
    let of_two = one.read(2);
    let of_one = two.read(1);
    one.commit();
    two.commit();
    one.saw(of_two) == "22" && two.saw(of_one) == "11"
}

fn otv(world: &mut World) -> bool {
    let (mut one, mut two, mut three) = (world.begin(), world.begin(), world.begin());
    one.write(1, 11);
    one.write(2, 19);
    two.write(1, 12);
    one.commit();
    let first = three.read(1);
    two.write(2, 18);
    let second = three.read(2);
    two.commit();
    let third = three.read(2);
    let fourth = three.read(1);
    three.commit();
    let one_vanished = three.saw(first) == "11" && three.saw(second) == "20";
    let two_vanished = three.saw(third) == "18" && three.saw(fourth) != "12" && three.saw(fourth) != "failed";
    one_vanished || two_vanished
}

fn pmp(world: &mut World) -> bool {
    let (mut one, mut two) = (world.begin(), world.begin());
    let query = "select id from $b where id between 1 and 100 and value % 3 = 0";
    let first = one.step(query);
    two.step("insert into $b values (3, 30)");
    two.commit();
    let second = one.step(query);
    one.commit();
    one.saw(first).is_empty() && one.saw(second) == "3"
}

fn p4(world: &mut World) -> bool {
    let (mut one, mut two) = (world.begin(), world.begin());
    one.read(1);
    two.read(1);
    one.write(1, 11);
    two.write(1, 12);
    one.commit();
    two.commit();
    one.committed() && two.committed()
}

fn g_single(world: &mut World) -> bool {
    let (mut one, mut two) = (world.begin(), world.begin());
    let first = one.read(1);
    two.write(1, 12);
    two.write(2, 18);
    two.commit();
    let second = one.read(2);
    one.commit();
    one.saw(first) == "10" && one.saw(second) == "18"
}

fn g2_item(world: &mut World) -> bool {
    let (mut one, mut two) = (world.begin(), world.begin());
    for session in [&mut one, &mut two] {
        session.read(1);
        session.read(2);
    }
    one.write(1, 11);
    two.write(2, 21);
    one.commit();
    two.commit();
    one.committed() && two.committed()
}

fn g2(world: &mut World) -> bool {
    let (mut one, mut two) = (world.begin(), world.begin());
    for session in [&mut one, &mut two] {
        session.step("select id from $a where id between 1 and 100 and value % 3 = 0");
        session.step("select id from $b where id between 1 and 100 and value % 3 = 0");
    }
    one.step("insert into $a values (3, 30)");
    two.step("insert into $b values (4, 42)");
    one.commit();
    two.commit();
    one.committed() && two.committed()
}

fn phantom_skew(world: &mut World) -> bool {
    let (mut one, mut two) = (world.begin(), world.begin());
    one.step("select count(*) from $b where id > 1 and id < 100");
    two.step("select count(*) from $a where id > 0 and id < 100");
    one.step("insert into $a values (5, 1)");
    two.step("insert into $b values (6, 1)");
    two.commit();
    one.commit();
    one.committed() && two.committed()
}

/// Fekete, O'Neil and O'Neil (SIGMOD Record 2004): only the read-only transaction makes the history impossible.
fn read_only(world: &mut World) -> bool {
    let (mut one, mut two, mut three) = (world.begin(), world.begin(), world.begin());
    two.read(1);
    two.read(2);
    one.read(2);
    one.write(2, 40);
    one.commit();
    three.step("set transaction read only");
    let x = three.read(1);
    let y = three.read(2);
    three.commit();
    two.write(1, -1);
    two.commit();
    let saw_one_only = three.saw(x) == "10" && three.saw(y) == "40";
    one.committed() && two.committed() && three.committed() && saw_one_only
}

#[test]
fn locking_policies_lock_reads_by_key() {
    for policy in ["no-wait", "wait-die"] {
        let server = Server::start(&[
            "instance.memory=true",
            "instance.cores=1",
            &format!("instance.debug.concurrency_control={policy}"),
        ]);
        let [mut reader, mut writer] = [(); 2].map(|()| server.connect());
        reader.ok("create table t (id int primary key, n int); insert into t select generate_series(1, 1000), 0");
        reader.ok("begin; select n from t where id = 1; select n from t where id in (2, 3)");
        for id in 1..=3 {
            writer.ok("begin; update t set n = 1 where id = 4");
            assert_eq!(writer.err(&format!("update t set n = 1 where id = {id}")), "40001", "{policy}");
            writer.ok("rollback");
        }
    }
}

#[test]
fn the_optimistic_policy_enforces_constraints_without_waiting() {
    let server = Server::start(&["instance.memory=true", "instance.debug.concurrency_control=optimistic"]);
    let [mut loser, mut winner] = [(); 2].map(|()| server.connect());
    winner.ok(
        "create table parent (id int primary key, name text unique); create table child (id int references parent)",
    );
    for (lost, won) in [
        ("insert into parent values (1, 'a')", "insert into parent values (1, 'b')"),
        ("insert into parent values (2, 'c')", "insert into parent values (3, 'c')"),
        ("insert into child values (1)", "delete from parent where id = 1"),
        ("delete from parent where id = 3", "insert into child values (3)"),
    ] {
        loser.ok(&format!("begin; {lost}"));
        winner.ok(won);
        assert_eq!(loser.err("commit"), "40001", "{lost}");
    }
}

#[test]
fn under_wait_die_an_older_reader_continues_after_the_writer() {
    let server =
        Server::start(&["instance.memory=true", "instance.cores=1", "instance.debug.concurrency_control=wait-die"]);
    let [mut reader, mut writer] = [(); 2].map(|()| server.connect());
    reader.ok("create table t (id int primary key, n int); insert into t select generate_series(1, 1000), 0");
    reader.ok("set statement_timeout = '30s'");
    for (query, expected) in [("select n from t where id = 1", "1"), ("select sum(n) from t where id in (1, 2)", "2")] {
        reader.ok("begin");
        writer.ok("begin; update t set n = n + 1 where id = 1");
        thread::scope(|scope| {
            let read = scope.spawn(|| reader.ok(query));
            server.connect().until_one_waits(30);
            writer.ok("commit");
            assert_eq!(read.join().expect("the query completes").value(), expected);
        });
        reader.ok("commit");
    }
}
