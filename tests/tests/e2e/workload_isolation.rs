//! Workload isolation. Long statements and clients that do not read their results must not block other sessions.

use std::thread::{self, JoinHandle};
use std::time::Duration;

use cairn_tests::client::{cancel, failure};
use cairn_tests::vitals::Vitals;
use cairn_tests::{Client, Server};

use crate::containment::wait_for_workers;

/// Starts a server with a small table for key lookups and a larger one for joins.
fn prepared() -> (Server, Client) {
    // A slow fsync would look like a blocked core.
    let server = Server::start(&["instance.memory=true"]);
    let mut client = server.connect();
    client.ok("create table small (id int primary key, v int not null)");
    client.ok("insert into small select i, 0 from generate_series(1, 1000) i");
    client.ok("create table big (id int primary key, s text not null)");
    client.ok("insert into big select i, md5(i::text) from generate_series(1, 20000) i");
    client.ok("analyze");
    (server, client)
}

/// Counts the rounds of small statements that complete while `busy` is running.
fn served_beside(client: &mut Client, busy: &JoinHandle<()>) -> usize {
    let mut rounds = 0;
    while !busy.is_finished() {
        client.ok("select v from small where id = 7");
        client.ok("update small set v = v + 1 where id = 8");
        rounds += 1;
        if rounds % 20 == 0 {
            client.ok("select v % 7, count(*) from small group by 1");
            thread::sleep(Duration::from_millis(50));
        }
    }
    rounds
}

/// Runs `work` on its own connection and thread.
fn beside(server: &Server, work: impl FnOnce(&mut Client) + Send + 'static) -> JoinHandle<()> {
    let mut client = server.connect();
    client.set_timeout(Duration::from_secs(300));
    thread::spawn(move || work(&mut client))
}

#[test]
fn clients_that_do_not_read_block_no_others() {
    let (server, mut client) = prepared();
    let mut lazy: Vec<Client> = (0..8).map(|_| server.connect()).collect();
    for reader in &mut lazy {
        reader.ask("select repeat('x', 1000) from generate_series(1, 100000)");
    }
    assert_eq!(client.ok("select count(*) from pg_class where relname = 'small'").value(), "1");
    assert_eq!(client.ok("select count(*) from big where s like '%'").value(), "20000");
    // A slow client eventually receives all rows.
    let rows = lazy[0].read_to_ready().expect("the answer").iter().filter(|message| message.kind == b'D').count();
    assert_eq!(rows, 100_000);
}

/// Locks and sequences need the primary core, but the worker pool finds the rows if that would take long.
#[test]
fn long_queries_with_locks_or_sequences_do_not_block_the_core() {
    let (server, mut client) = prepared();
    client.ok("create sequence s");
    client.ok("create table copy (n bigint, s text)");
    client.ok("set statement_timeout = '300ms'");
    for endless in [
        "select a.id from big a, big b where a.id + b.id = -1 for update",
        "select nextval('s') from big a, big b where a.id + b.id = -1",
        "insert into copy select nextval('s'), a.s from big a, big b where a.id + b.id = -1",
        "set cairn.executor = short; select a.id from big a, big b where a.id + b.id = -1",
    ] {
        assert_eq!(client.err(endless), "57014", "{endless}");
    }
    client.ok("reset cairn.executor");
    client.ok("reset statement_timeout");
    client.ok("alter sequence s restart");
    let pairs = "big a join big b on a.id = b.id + 10000";
    client.ok(&format!("insert into copy select nextval('s') * 2, a.s from {pairs}"));
    assert_eq!(client.ok("select count(*), min(n), max(n), count(distinct s) from copy").text(), "10000,2,20000,10000");
    let last = client.ok(&format!("select nextval('s') + b.id, a.id from {pairs} order by a.id desc limit 2"));
    assert_eq!(last.text(), "20001,20000;20001,19999");
    client.ok("begin");
    let locked = client.ok(&format!("select a.id from {pairs} where a.id % 5000 = 0 order by a.id for update of a"));
    assert_eq!(locked.text(), "15000;20000");
    let mut other = server.connect();
    assert_eq!(other.err("select 1 from big where id = 15000 for update nowait"), "55P03");
    assert_eq!(other.ok("select 1 from big where id = 5000 for update nowait").text(), "1");
    client.ok("commit");
}

const JOIN: &str = "select count(*) from big a, big b where a.s || b.s like '%k77%z%'";

#[test]
fn endless_queries_share_the_processors() {
    let (server, mut client) = prepared();
    let mut joins: Vec<Client> = (0..8).map(|_| server.connect()).collect();
    for join in &mut joins {
        join.ask(JOIN);
    }
    for _ in 0..5 {
        assert_eq!(client.ok("select count(*) from big where s like '%'").value(), "20000");
    }
    for join in &mut joins {
        client.until_active(join.key);
        cancel(server.port(), join.key).expect("the cancel request is delivered");
        let answers = join.read_to_ready().expect("an answer");
        let error = answers.iter().find(|message| message.kind == b'E').expect("it was cancelled");
        assert_eq!(failure(&error.body).code, "57014");
    }
    // The worker threads of cancelled queries also stop.
    wait_for_workers(&server, JOIN);
}

/// Returns statements that would occupy the core for a second or more if they did not yield.
fn long_statements() -> Vec<(&'static str, String)> {
    let values: Vec<String> = (0..100_000).map(|i| format!("({i}, 'row {i}')")).collect();
    let json: Vec<String> = (0..200_000).map(|i| format!("{{\"number\": {i}, \"text\": \"{i}\"}}")).collect();
    let json = format!("[{}]", json.join(","));
    vec![
        ("an expression", "select length(regexp_replace(repeat('ab ', 3000000), 'b', 'c', 'g'))".to_owned()),
        (
            "an expression in a write",
            "update wide set s = left(regexp_replace(repeat('ab ', 5000000), 'b', 'c', 'g'), 3000000) where id = 1"
                .to_owned(),
        ),
        ("a long text", format!("insert into many values {}", values.join(","))),
        ("a large document", format!("insert into docs values (1, '{json}')")),
        ("an update of many rows", "update rows set text = text || 'x'".to_owned()),
        ("a foreign key", "insert into child select i, i % 1000 + 1 from generate_series(1, 200000) i".to_owned()),
        ("a key that very many rows refer to", "update one set id = 2".to_owned()),
        ("the end of that key", "delete from one where id = 2".to_owned()),
    ]
}

#[test]
fn long_statement_yields_the_core() {
    let (server, mut client) = prepared();
    client.ok("create table wide (id int primary key, s text)");
    client.ok("insert into wide values (1, 'x')");
    client.ok("create table many (id int primary key, s text)");
    client.ok("create table docs (id int primary key, doc jsonb)");
    client.ok("create table rows (id int primary key, text text)");
    client.ok("insert into rows select i, 'x' from generate_series(1, 300000) i");
    client.ok("create table child (id int primary key, parent int references small)");
    client.ok("create table one (id int primary key)");
    client.ok("insert into one values (1)");
    client.ok("create table follower (id int primary key, one int references one on update cascade on delete cascade)");
    client.ok("create index on follower (one)");
    client.ok("insert into follower select i, 1 from generate_series(1, 100000) i");
    client.ok("analyze");
    for (what, statement) in long_statements() {
        let busy = beside(&server, move |client| drop(client.ok(&statement)));
        let short = served_beside(&mut client, &busy);
        busy.join().unwrap_or_else(|_| panic!("{what} failed"));
        // If the core were blocked, only two or three would complete.
        assert!(short > 3, "{short} beside {what}");
    }
    assert_eq!(client.ok("select length(s) from wide").value(), "3000000");
    assert_eq!(client.ok("select count(*), max(s) from many").text(), "100000,row 99999");
    assert_eq!(client.ok("select jsonb_array_length(doc) from docs").value(), "200000");
    assert_eq!(client.ok("select count(*) from child").value(), "200000");
    assert_eq!(client.ok("select count(*) from follower").value(), "0");
}

#[test]
fn long_statement_can_be_cancelled() {
    let (server, mut client) = prepared();
    for statement in ["select length(regexp_replace(repeat('ab ', 30000000), 'b', 'c', 'g'))", JOIN] {
        client.ask(&format!("{statement}; select pg_sleep(600)"));
        server.connect().until_active(client.key);
        cancel(server.port(), client.key).expect("the cancel request is delivered");
        let answers = client.read_to_ready().expect("an answer");
        let error = answers.iter().find(|message| message.kind == b'E').expect("it was cancelled");
        assert_eq!(failure(&error.body).code, "57014", "{statement}");
        client.ok("set statement_timeout = '50ms'");
        assert_eq!(client.err(statement), "57014", "{statement}");
        client.ok("reset statement_timeout");
    }
}

#[test]
fn cursors_take_rows_as_they_are_fetched() {
    let (server, mut client) = prepared();
    let query = "select i, repeat('x', 1000) from generate_series(1, 500000) i";
    for level in ["read committed", "serializable"] {
        client.ok(&format!("begin isolation level {level}"));
        client.ok("select count(*) from big where s like '%'");
        let vitals = Vitals::new(server.pid());
        let before = vitals.memory_bytes();
        client.ok(&format!("declare c cursor for {query}"));
        assert_eq!(client.ok("fetch 2 from c").rows.len(), 2);
        assert_eq!(client.ok("fetch relative 3 from c").rows[0][0].as_deref(), Some("5"));
        assert_eq!(client.ok("move 100000 from c").tag, "MOVE 100000");
        assert_eq!(client.ok("fetch from c").rows[0][0].as_deref(), Some("100006"));
        let grown = vitals.memory_bytes().saturating_sub(before);
        assert!(grown < 200 << 20, "{grown} bytes more for a result of 500 MB");
        client.ok("commit");
    }
}

/// A cursor reads the snapshot of its DECLARE, regardless of later commits.
#[test]
fn cursors_see_one_snapshot() {
    let (server, mut client) = prepared();
    let mut other = server.connect();
    for level in ["read committed", "repeatable read", "serializable"] {
        client.ok("update small set v = 0");
        client.ok(&format!("begin isolation level {level}"));
        client.ok("declare c cursor for select id, v from small where v + id > 0 order by id");
        assert_eq!(client.ok("fetch from c").text(), "1,0");
        other.ok("update small set v = 1");
        other.ok("vacuum");
        client.ok("select count(*) from big");
        let rows = client.ok("fetch all from c").rows;
        assert_eq!(rows.len(), 999, "{level}");
        assert!(rows.iter().all(|row| row[1].as_deref() == Some("0")), "{level}");
        client.ok("commit");
    }
}

/// A cursor's reads belong to the read set of a serializable transaction, even if it is still open.
#[test]
fn cursor_reads_are_validated() {
    let (server, mut client) = prepared();
    let mut other = server.connect();
    client.ok("begin isolation level serializable");
    client.ok("declare c cursor for select id, v from small where v + id > 0 order by id");
    assert_eq!(client.ok("fetch from c").text(), "1,0");
    other.ok("update small set v = 5 where id = 1");
    other.ok("update big set s = 'x' where id = 1");
    let written = client.query("update big set s = s || 'y' where id = 1").and_then(|_| client.query("commit"));
    assert_eq!(written.expect_err("it read what has changed").code, "40001");
}
