//! Two-phase commit under concurrency and across crashes between the phases.

use std::thread;
use std::time::Duration;

use cairn_tests::{Client, ENGINES, Server, eventually};

/// Long enough for a statement to reach the row that it waits for.
const BLOCK_DELAY: Duration = Duration::from_millis(300);

fn prepare(server: &Server, gid: &str, statements: &str) {
    let mut client = server.connect();
    client.ok("begin");
    client.ok(statements);
    client.ok(&format!("prepare transaction '{gid}'"));
}

fn prepared(client: &mut Client) -> String {
    client.ok("select gid from pg_prepared_xacts order by gid").text()
}

#[test]
fn prepared_transactions_survive_crashes_and_checkpoints() {
    let mut server = Server::start(&[]);
    let mut client = server.connect();
    for engine in ENGINES {
        client.ok(&format!("create table {engine}_t (id int primary key, v int) using {engine}"));
        // A restart must not reassign the hidden row ids of a prepared transaction.
        client.ok(&format!("create table {engine}_bare (v int) using {engine}"));
        client.ok(&format!("insert into {engine}_t values (1, 1), (2, 2); insert into {engine}_bare values (0)"));
    }
    let write = |id: i32| {
        let write = |engine| {
            format!("update {engine}_t set v = v + 10 where id = {id}; insert into {engine}_bare values ({id})")
        };
        ENGINES.map(write).join(";")
    };
    prepare(&server, "kept", &write(1));
    prepare(&server, "given up", &write(2));
    for round in 0..3 {
        match round {
            0 => server.kill(),
            1 => {
                server.connect().ok("checkpoint");
                server.kill();
            }
            _ => assert!(server.terminate().success()),
        }
        server.restart().expect("a start with prepared transactions");
        let mut client = server.connect();
        assert_eq!(prepared(&mut client), "given up;kept", "round {round}");
        for engine in ENGINES {
            assert_eq!(client.ok(&format!("select id, v from {engine}_t order by id")).text(), "1,1;2,2");
            client.ok(&format!("insert into {engine}_bare values ({})", 100 + round));
            client.ok("set lock_timeout = '50ms'");
            let locked = client.err(&format!("update {engine}_t set v = 0 where id = 1"));
            assert_eq!(locked, "55P03", "round {round}, {engine}");
            assert_eq!(client.err(&format!("drop table {engine}_t")), "55P03", "round {round}, {engine}");
        }
    }
    let mut client = server.connect();
    client.ok("commit prepared 'kept'");
    client.ok("rollback prepared 'given up'");
    for _ in 0..2 {
        let mut client = server.connect();
        assert_eq!(prepared(&mut client), "");
        for engine in ENGINES {
            assert_eq!(client.ok(&format!("select id, v from {engine}_t order by id")).text(), "1,11;2,2");
            let bare = client.ok(&format!("select v from {engine}_bare order by v")).text();
            assert_eq!(bare, "0;1;100;101;102", "{engine}");
        }
        client.ok(&format!("update {}_t set v = 2 where id = 2", ENGINES[0]));
        server.kill();
        server.restart().expect("a start after the decisions");
    }
}

#[test]
fn conflicting_writers_wait_for_the_decision() {
    let server = Server::start(&[]);
    let mut client = server.connect();
    client.ok("create table t (id int primary key, v int); insert into t values (1, 1), (2, 2)");
    prepare(&server, "x", "insert into t select 3, sum(v) from t");
    // Readers are not blocked and do not see the prepared changes.
    assert_eq!(client.ok("select sum(v) from t").text(), "3");
    // Updating a row that the prepared transaction has read would invalidate its sum.
    let mut writer = server.connect();
    let waiting = thread::spawn(move || writer.ok("update t set v = 5 where id = 2"));
    thread::sleep(BLOCK_DELAY);
    assert!(!waiting.is_finished(), "it did not wait");
    assert_eq!(client.ok("select sum(v) from t").text(), "3");
    client.ok("commit prepared 'x'");
    waiting.join().expect("the writer goes on");
    assert_eq!(client.ok("select v from t order by id").text(), "1;5;3");
    // `lock_timeout` ends the wait. A prepared transaction below SERIALIZABLE does not protect its reads.
    prepare(&server, "y", "select sum(v) from t");
    client.ok("set lock_timeout = '50ms'");
    assert_eq!(client.err("update t set v = 6 where id = 2"), "55P03");
    client.ok("rollback prepared 'y'");
    prepare(&server, "z", "set transaction isolation level read committed; select sum(v) from t");
    client.ok("update t set v = 6 where id = 2");
    client.ok("commit prepared 'z'");
}

#[test]
fn max_prepared_transactions_is_enforced() {
    let server = Server::start(&["settings.max_prepared_transactions=1"]);
    let mut client = server.connect();
    prepare(&server, "one", "select 1");
    client.ok("begin");
    assert_eq!(client.err("prepare transaction 'two'"), "53200");
    client.ok("rollback prepared 'one'");
    assert_eq!(client.err("set max_prepared_transactions = 5"), "55P02");
}

/// The name of a participant's part of a distributed transaction, which may have been acknowledged before the decision
/// arrives.
const PART: &str = "cairn:0123456789abcdef0123456789abcdef:1";

#[test]
fn reader_of_overwritten_rows_waits_for_a_distributed_decision() {
    let server = Server::start(&[]);
    let (mut client, mut other) = (server.connect(), server.connect());
    client.ok("create table t (id int primary key, v int); insert into t values (1, 0), (2, 0)");
    for (gid, decision, outcome) in [("own", "commit", None), (PART, "rollback", None), (PART, "commit", Some("40001"))]
    {
        prepare(&server, gid, "update t set v = v + 1 where id = 1");
        client.ok("begin isolation level serializable; select v from t where id = 1; update t set v = 1 where id = 2");
        thread::scope(|scope| {
            let commit = scope.spawn(|| client.query("commit").err().map(|failure| failure.code));
            // Only a delay can show that a commit blocks. On a slow machine the test may miss a bug, but never fails
            // spuriously.
            match gid {
                PART => thread::sleep(BLOCK_DELAY),
                _ => eventually(60, "the commit does not wait for an ordinary prepared transaction", || {
                    commit.is_finished()
                }),
            }
            assert_eq!(commit.is_finished(), gid != PART);
            other.ok(&format!("{decision} prepared '{gid}'"));
            assert_eq!(commit.join().expect("it ends").as_deref(), outcome);
        });
    }
}

#[test]
fn a_schema_in_doubt_is_waited_for() {
    let cases = [
        ("create table new (id int)", "drop table if exists new", "select to_regclass('new') is null"),
        ("create table new (id int)", "alter table if exists new rename to newer", "select to_regclass('new') is null"),
        ("drop table newer", "create table newer (n int)", "select count(n) = 0 from newer"),
        ("create type mood as enum ('ok')", "create table moods (m mood)", "select count(m) = 0 from moods"),
        (
            "create table t (i int)",
            "do $$ declare n int := 7; begin insert into t values (n); end $$",
            "select i = 7 from t",
        ),
    ];
    let mut server = Server::start(&[]);
    for (prepared_ddl, next, holds) in cases {
        prepare(&server, PART, prepared_ddl);
        server.kill();
        server.restart().expect("the server restarts");
        let (mut early, mut other) = (server.connect(), server.connect());
        thread::scope(|scope| {
            scope.spawn(|| early.ok(next));
            // Give a statement that does not wait time to fail. A statement that starts after the decision also passes.
            thread::sleep(BLOCK_DELAY);
            other.ok(&format!("commit prepared '{PART}'"));
        });
        assert_eq!(other.ok(holds).value(), "t", "{next}");
    }
}

/// A prepared transaction must be resolved in its own database.
#[test]
fn pg_prepared_xacts_shows_the_database() {
    let server = Server::start(&[]);
    server.connect().ok("create database other");
    prepare(&server, "first", "select 1");
    let mut other = Client::connect_to(server.port(), "other").expect("it is there");
    other.ok("begin; prepare transaction 'other'");
    let view = "select gid from pg_prepared_xacts where database = current_database()";
    assert_eq!(server.connect().ok(view).text(), "first");
    assert_eq!(other.ok(view).text(), "other");
    assert_eq!(server.connect().ok("select database from pg_prepared_xacts where gid = 'other'").text(), "other");
}

#[test]
fn only_the_owner_or_a_superuser_resolves_a_prepared_transaction() {
    let server = Server::start(&[]);
    let mut admin = server.connect();
    admin.ok("create role ada login; create role grace login");
    let [mut ada, mut grace] =
        ["ada", "grace"].map(|user| Client::connect_as(server.port(), user, "postgres").expect("a role"));
    ada.ok("begin; prepare transaction 'one'; begin; prepare transaction 'two'");
    assert_eq!([grace.err("commit prepared 'one'"), grace.err("rollback prepared 'one'")], ["42501"; 2]);
    ada.ok("commit prepared 'one'");
    admin.ok("rollback prepared 'two'");
}
