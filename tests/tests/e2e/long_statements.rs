//! Statements over many rows. They yield to other sessions, honour cancel requests and timeouts, and work on tables
//! larger than the cache.

use std::thread;
use std::time::{Duration, Instant};

use cairn_tests::client::cancel;
use cairn_tests::{Client, Server};

const ROWS: u32 = 100_000;

/// Creates a table without indexes, so that DDL must scan all of it.
fn heap(client: &mut Client, engine: &str, rows: u32) {
    client.set_timeout(Duration::from_secs(120));
    client.ok(&format!("create table heap (id int not null, text text not null) using {engine}"));
    let step = 100_000;
    for first in (0..rows).step_by(step as usize) {
        let last = (first + step).min(rows) - 1;
        client.ok(&format!("insert into heap select i, md5(i::text) from generate_series({first}, {last}) i"));
    }
    client.ok("analyze");
}

/// Asserts that a statement fails with 57014, first by a cancel request and then by `statement_timeout`.
fn cancelled_and_timed_out(server: &Server, client: &mut Client, statement: &str) {
    // If the statement ends before the request arrives, the sleep keeps its transaction open. The timeout below has no
    // such race, and shows that the statement itself can be interrupted.
    client.ask(&format!("{statement}; select pg_sleep(600)"));
    server.connect().until_active(client.key);
    cancel(server.port(), client.key).expect("the cancel request is delivered");
    let answers = client.read_to_ready().expect("an answer");
    let error = answers.iter().find(|message| message.kind == b'E').map(|message| message.body.clone());
    let error = error.unwrap_or_else(|| panic!("not cancelled: {statement}"));
    assert_eq!(cairn_tests::client::failure(&error).code, "57014", "{statement}");
    client.ok("set statement_timeout = '5ms'");
    assert_eq!(client.err(statement), "57014", "{statement}");
    client.ok("reset statement_timeout");
}

const SCANS: [&str; 5] = [
    "create index on heap (text)",
    "alter table heap add check (length(text) = 32 and text <> 'x' and upper(text) <> text || 'y')",
    "alter table heap add primary key (id)",
    "alter table heap add column stamp float8 default random()",
    "alter table heap alter column text set not null, add unique (text)",
];

#[test]
fn ddl_over_many_rows_is_cancelled_and_times_out() {
    let server = Server::start(&[]);
    let mut client = server.connect();
    heap(&mut client, "memtx", ROWS);
    for statement in SCANS {
        cancelled_and_timed_out(&server, &mut client, statement);
    }
    // The cancelled statements have no effect.
    assert_eq!(client.ok("select count(*) from pg_indexes where tablename = 'heap'").value(), "0");
    assert_eq!(client.ok("select count(*) from heap").value(), ROWS.to_string());
    SCANS.iter().for_each(|statement| drop(client.ok(statement)));
    assert_eq!(client.ok("select id from heap where text = md5('77')").value(), "77");
    assert_eq!(client.ok("select text = md5('78') from heap where id = 78").value(), "t");
}

const WRITES: [&str; 3] = [
    "insert into heap select id + 1000000, text from heap",
    "update heap set text = text || 'x'",
    "delete from heap where id >= 0",
];

#[test]
fn writes_of_many_rows_are_cancelled_and_time_out() {
    let server = Server::start(&[]);
    let mut client = server.connect();
    heap(&mut client, "memtx", ROWS);
    for statement in WRITES {
        cancelled_and_timed_out(&server, &mut client, statement);
        assert_eq!(
            client.ok("select count(*), max(length(text)) from heap").text(),
            format!("{ROWS},32"),
            "{statement}"
        );
    }
    assert_eq!(client.ok(WRITES[0]).tag, format!("INSERT 0 {ROWS}"));
    assert_eq!(client.ok(WRITES[1]).tag, format!("UPDATE {}", 2 * ROWS));
    assert_eq!(client.ok("select count(*), min(length(text)) from heap").text(), format!("{},33", 2 * ROWS));
    assert_eq!(client.ok(WRITES[2]).tag, format!("DELETE {}", 2 * ROWS));
}

/// A long UPDATE yields to concurrent writers. It may restart or fail, but must never lose or repeat an update.
#[test]
fn yielding_update_uses_one_snapshot() {
    let server = Server::start(&[]);
    let mut client = server.connect();
    client.set_timeout(Duration::from_secs(120));
    for level in ["read committed", "repeatable read", "serializable"] {
        client.ok("drop table if exists counter");
        client.ok("create table counter (id int primary key, v int not null)");
        client.ok("insert into counter select i, 0 from generate_series(1, 20000) i");
        let mut others: Vec<_> = (0..2).map(|_| server.connect()).collect();
        let adder = thread::spawn({
            let mut client = server.connect();
            let level = level.to_owned();
            move || {
                client.set_timeout(Duration::from_secs(120));
                client.ok(&format!("set default_transaction_isolation = '{level}'"));
                let mut done = 0;
                for _ in 0..5 {
                    match client.query("update counter set v = v + 1") {
                        Ok(_) => done += 1,
                        Err(failure) => assert!(failure.is_retryable(), "{failure}"),
                    }
                }
                done
            }
        });
        let mut single = 0;
        while !adder.is_finished() {
            for other in &mut others {
                let id = single * 7919 % 20000 + 1;
                match other.query(&format!("update counter set v = v + 1 where id = {id}")) {
                    Ok(_) => single += 1,
                    Err(failure) => assert!(failure.is_retryable(), "{failure}"),
                }
            }
            thread::sleep(Duration::from_millis(20));
        }
        let all: i64 = adder.join().expect("the adder ends");
        let sum: i64 = client.ok("select sum(v) from counter").value().parse().expect("a number");
        assert_eq!(sum, all * 20000 + single, "{level}: {all} times all rows, {single} single rows");
    }
}

#[test]
fn other_sessions_run_during_long_ddl() {
    let server = Server::start(&[]);
    let mut client = server.connect();
    heap(&mut client, "memtx", 3 * ROWS);
    client.ok("create table small (id int primary key)");
    client.ok("insert into small values (1)");
    let mut other = server.connect();
    let walker = thread::spawn(move || {
        client.ok("begin");
        let began = Instant::now();
        client.ok(SCANS[0]);
        client.ok(SCANS[1]);
        let took = began.elapsed();
        client.ok("rollback");
        took
    });
    let mut answered = 0;
    while answered <= 20 && !walker.is_finished() {
        other.ok("select id from small where id = 1");
        answered += 1;
    }
    let took = walker.join().expect("the walk ends");
    // Without yielding, only two or three statements would complete, on any machine.
    assert!(answered > 20, "{answered} statements in {took:?}");
}

#[test]
fn ddl_and_dml_work_on_a_table_larger_than_the_cache() {
    let mut server = Server::start(&["instance.vinyl.cache=1M", "instance.vinyl.write_buffer=1M"]);
    heap(&mut server.connect(), "vinyl", 100_000);
    server.connect().ok("checkpoint");
    server.kill();
    server.restart().expect("started");
    let mut client = server.connect();
    client.set_timeout(Duration::from_secs(120));
    SCANS.iter().for_each(|statement| drop(client.ok(statement)));
    assert_eq!(client.ok("update heap set stamp = stamp / 2").tag, "UPDATE 100000");
    assert_eq!(client.ok("select id from heap where text = md5('77')").value(), "77");
    assert_eq!(client.ok("select count(*) from heap where stamp between 0 and 1").value(), "100000");
}

#[test]
fn a_scan_advances_when_old_versions_overflow_the_cache() {
    let server = Server::start(&["instance.vinyl.cache=1M", "instance.history.seconds=3600"]);
    let mut client = server.connect();
    client.set_timeout(Duration::from_secs(120));
    client.ok("create table t (id int primary key, body text) using vinyl");
    client.ok("insert into t select i, repeat(md5(i::text), 64) from generate_series(1, 1000) i");
    client.ok("update t set body = ''");
    client.ok("checkpoint");
    client.ok("check table t");
    assert_eq!(client.ok("delete from t where body = ''").tag, "DELETE 1000");
}

/// Starts a server whose vinyl cache is small, and whose history retains deleted rows.
fn with_small_cache() -> (Server, Client) {
    let server = Server::start(&["instance.vinyl.cache=1M", "instance.history.seconds=3600"]);
    let mut client = server.connect();
    client.set_timeout(Duration::from_secs(120));
    (server, client)
}

#[test]
fn scans_pass_deleted_rows_that_overflow_the_cache() {
    let (mut server, mut client) = with_small_cache();
    client.ok("create table parent (id int primary key); insert into parent values (1), (2)");
    client.ok("create table t (id int primary key, parent int references parent, body text) using vinyl");
    client.ok("insert into t select i, 1, repeat(md5(i::text), 64) from generate_series(1, 2000) i");
    client.ok("create table keyless (id int, body text) using vinyl");
    client.ok("insert into keyless select id, body from t order by id");
    client.ok("delete from t where id between 3 and 1000; delete from keyless where id > 1");
    client.ok("checkpoint");
    server.kill();
    server.restart().expect("started");
    let mut client = server.connect();
    client.set_timeout(Duration::from_secs(120));
    assert_eq!(client.ok("select id from t where id < 1001 order by id desc limit 1 for update").value(), "2");
    assert_eq!(client.ok("delete from parent where id = 2").tag, "DELETE 1");
    client.ok("insert into keyless values (2, '')");
    assert_eq!(client.ok("select sum(id) from keyless").value(), "3");
    client.ok("create index on t (parent)");
    client.ok("check table t");
    client.ok("begin; delete from t where id between 1001 and 1999");
    assert_eq!(client.ok("update t set body = ''").tag, "UPDATE 3");
}

#[test]
fn rows_larger_than_the_cache_are_read_and_updated() {
    let (_server, mut client) = with_small_cache();
    client.ok("create table t (id int primary key, n int, body text) using vinyl");
    client.ok("insert into t select i, 0, repeat(md5(i::text), 50000) from generate_series(1, 4) i");
    client.ok("checkpoint");
    assert_eq!(client.ok("update t set n = 1 where id = 2 returning octet_length(body)").value(), "1600000");
    client.ok("alter table t add check (n < 2)");
    assert_eq!(client.ok("delete from t where n = 0").tag, "DELETE 3");
}

/// The statement is suspended for each function call, and none of the calls blocks.
#[test]
fn statement_with_many_function_calls_is_cancelled_and_times_out() {
    let server = Server::start(&[]);
    let mut client = server.connect();
    heap(&mut client, "memtx", 100_000);
    client.ok("select lo_from_bytea(77, 'abc')");
    let statement = "select id from heap group by id having length(lo_get(77)) > 0";
    cancelled_and_timed_out(&server, &mut client, statement);
}

#[test]
fn blocked_write_does_not_repeat_function_side_effects() {
    let server = Server::start(&[]);
    let (mut writer, mut holder) = (server.connect(), server.connect());
    writer.set_timeout(Duration::from_secs(120));
    writer.ok("create table counter (id int primary key, v int not null); create table log (id int)");
    writer.ok("insert into counter select i, 0 from generate_series(1, 1100) i");
    writer.ok(
        "create function one(x int) returns int language plpgsql as 'begin insert into log values (x); return 1; end'",
    );
    writer.ok("set default_transaction_isolation = 'read committed'");
    holder.ok("begin; select from counter where id = 1100 for update");
    let write = "update counter set v = v + one(id)";
    writer.ask(write);
    server.connect().until_one_waits(120);
    holder.ok("commit");
    assert_eq!(writer.outcome(), "ok");
    assert_eq!(writer.ok("select min(v), max(v), (select count(*) from log) from counter").text(), "1,1,1100");
}
