//! Interactions between sessions: notifications, advisory locks, lock timeouts, cancellation and databases.

use std::time::Duration;

use cairn_tests::{Client, Server};

/// Sends a statement and returns once it waits for a lock or sleeps.
fn start_waiting(server: &Server, client: &mut Client, text: &str) {
    client.ask(text);
    server.connect().until_session(client.key, "(wait_event_type = 'Lock' or wait_event = 'PgSleep')");
}

/// Reads a notification and returns its channel and payload.
fn next_notification(client: &mut Client) -> String {
    let message = client.read().expect("a message");
    assert_eq!(message.kind, b'A', "{message:?}");
    let words = message.body[4..].split(|byte| *byte == 0).take(2);
    words.map(|word| String::from_utf8_lossy(word).into_owned()).collect::<Vec<_>>().join(" ")
}

#[test]
fn notifications_come_at_commit_in_order_once_and_between_transactions() {
    let server = Server::start(&[]);
    let (mut sender, mut listener) = (server.connect(), server.connect());
    listener.ok("listen a");
    sender.ok("begin");
    for text in ["notify a, 'one'", "notify b, 'ignored'", "notify a, 'one'", "savepoint x", "notify a, 'never'"] {
        sender.ok(text);
    }
    sender.ok("rollback to x");
    sender.ok("select pg_notify('a', n::text) from generate_series(2, 3) n");
    listener.set_timeout(Duration::from_millis(300));
    assert!(listener.read().is_err(), "nothing before the commit");
    listener.set_timeout(Duration::from_secs(120));
    sender.ok("commit");
    assert_eq!([(); 3].map(|()| next_notification(&mut listener)), ["a one", "a 2", "a 3"]);
    // A listener receives notifications only after its transaction ends.
    listener.ok("begin");
    sender.ok("notify a, 'later'");
    listener.ok("select 1");
    listener.ask("commit");
    let kinds: Vec<u8> = listener.read_to_ready().expect("an answer").iter().map(|message| message.kind).collect();
    assert_eq!(kinds, b"CAZ");
    // A session receives its own notifications, and none after UNLISTEN.
    listener.ask("notify a, 'self'");
    assert_eq!(listener.read_to_ready().expect("an answer").len(), 3);
    listener.ok("unlisten *");
    sender.ok("notify a");
    listener.ask("select 1");
    assert!(listener.read_to_ready().expect("an answer").iter().all(|message| message.kind != b'A'));
}

#[test]
fn advisory_locks_are_waited_for_with_timeout_and_deadlock() {
    let server = Server::start(&[]);
    let (mut one, mut two) = (server.connect(), server.connect());
    one.ok("select pg_advisory_lock(1)");
    assert_eq!(two.ok("select pg_try_advisory_lock(1)").value(), "f");
    two.ok("set lock_timeout = '100ms'");
    assert_eq!(two.err("select pg_advisory_lock(1)"), "55P03");
    two.ok("reset lock_timeout");
    start_waiting(&server, &mut two, "select pg_advisory_lock(1)");
    let waits = "select pid, pg_blocking_pids(pid) = array[pg_backend_pid()] from pg_stat_activity where wait_event = 'advisory'";
    assert_eq!(one.ok(waits).text(), format!("{},t", two.key.0));
    one.ok("select pg_advisory_unlock(1)");
    assert_eq!(two.outcome(), "ok");
    // A deadlock between an advisory lock and a row lock.
    one.ok("create table t (id int primary key, n int)");
    one.ok("insert into t values (1, 0)");
    one.ok("begin");
    one.ok("update t set n = 1 where id = 1");
    start_waiting(&server, &mut one, "select pg_advisory_lock(1)");
    two.ok("begin");
    assert_eq!(two.err("update t set n = 2 where id = 1"), "40P01");
    two.ok("rollback");
    two.ok("select pg_advisory_unlock_all()");
    assert_eq!(one.outcome(), "ok");
    one.ok("commit");
    // Disconnecting releases the lock.
    start_waiting(&server, &mut two, "select pg_advisory_lock(1)");
    drop(one);
    assert_eq!(two.outcome(), "ok");
}

#[test]
fn advisory_lock_waiter_sees_the_holders_commit() {
    let server = Server::start(&[]);
    let (mut one, mut two) = (server.connect(), server.connect());
    one.ok("create table version (n int primary key)");
    one.ok("begin");
    one.ok("select pg_advisory_xact_lock(5)");
    one.ok("insert into version values (1)");
    two.ok("begin");
    start_waiting(&server, &mut two, "select pg_advisory_xact_lock(5)");
    one.ok("commit");
    assert_eq!(two.outcome(), "ok");
    assert_eq!(two.ok("select count(*) from version").value(), "1");
    two.ok("insert into version values (2)");
    two.ok("commit");
}

#[test]
fn lock_timeout_applies_within_the_transaction_that_sets_it() {
    let server = Server::start(&[]);
    let (mut one, mut two) = (server.connect(), server.connect());
    one.ok("create table t (id int primary key, n int)");
    one.ok("insert into t values (1, 0)");
    one.ok("begin");
    one.ok("update t set n = 1 where id = 1");
    for set in ["set local lock_timeout = '100ms'", "set lock_timeout = '100ms'"] {
        two.ok("begin");
        two.ok(set);
        assert_eq!(two.err("update t set n = 2 where id = 1"), "55P03", "{set}");
        two.ok("rollback");
    }
}

#[test]
fn referential_actions_lock_their_tables_against_ddl() {
    let server = Server::start(&[]);
    let (mut writer, mut other) = (server.connect(), server.connect());
    writer.ok("create table a (id int primary key, v int);
        create table b (id int primary key references a on delete cascade on update cascade);
        create table c (b int references b on delete set null on update cascade);
        insert into a values (1, 0), (2, 0); insert into b values (1); insert into c values (1)");
    other.ok("set lock_timeout = '20ms'");
    for write in [
        "delete from a",
        "update a set id = id + 10",
        "insert into a values (1, 0) on conflict (id) do update set id = 7",
        "merge into a using (values (1)) s (id) on a.id = s.id when matched then delete",
        "with gone as (delete from a where id = 1) update a set v = 1 where id = 2",
        "explain analyze delete from a",
    ] {
        writer.ok("begin");
        writer.ok(write);
        for change in [
            "create index on c (b)",
            "alter table c set using vinyl",
            "truncate c",
            "alter table c alter b set not null",
        ] {
            assert_eq!(other.err(change), "55P03", "{change} beside {write}");
        }
        writer.ok("rollback");
    }
    // Writes that do not change keys do not lock the referencing tables.
    writer.ok("begin; update a set v = 1; insert into a values (3, 0) on conflict (id) do update set v = 2");
    other.ok("create index on c (b)");
    writer.ok("update a set id = 5 where id = 1; prepare transaction 'x'");
    assert_eq!(other.err("alter table c set using vinyl"), "55P03");
    other.ok("commit prepared 'x'");
    assert_eq!(other.ok("select b from c where b = 5").text(), "5");
}

#[test]
fn sessions_can_be_seen_cancelled_and_ended_by_others() {
    let server = Server::start(&[]);
    let (mut one, mut two) = (server.connect(), server.connect());
    two.ask("select pg_sleep(60)");
    one.until_active(two.key);
    let seen = "select state, query, application_name, client_addr from pg_stat_activity where pid <> pg_backend_pid()";
    assert_eq!(one.ok(seen).text(), "active,select pg_sleep(60),cairn-tests,127.0.0.1");
    let process = two.key.0;
    assert_eq!(one.ok(&format!("select pg_cancel_backend({process})")).value(), "t");
    assert_eq!(two.outcome(), "57014");
    two.ok("begin");
    two.ok("select 1");
    let state = format!("select state, query from pg_stat_activity where pid = {process}");
    one.until_session(two.key, "state <> 'active'");
    assert_eq!(one.ok(&state).text(), "idle in transaction,select 1");
    one.ok("select pg_terminate_backend(pid) from pg_stat_activity where pid <> pg_backend_pid()");
    assert_eq!(cairn_tests::client::failure(&two.read().expect("a termination message").body).code, "57P01");
}

#[test]
fn role_can_cancel_its_own_sessions_but_not_a_superusers() {
    let server = Server::start(&[]);
    let mut admin = server.connect();
    admin.ok("create role ann login; create role bob login; create role cop login in role pg_signal_backend");
    let connect = |user| Client::connect_as(server.port(), user, "postgres").expect("it may log in");
    let (mut ann, mut bob, mut cop, mut own) = (connect("ann"), connect("bob"), connect("cop"), connect("ann"));
    let cancel = |other: &Client| format!("select pg_cancel_backend({})", other.key.0);
    assert_eq!(bob.err(&cancel(&own)), "42501");
    assert_eq!(cop.err(&cancel(&admin)), "42501");
    assert_eq!(cop.err(&cancel(&admin).replace("cancel", "terminate")), "42501");
    for stops in [&mut ann, &mut cop] {
        start_waiting(&server, &mut own, "select pg_sleep(60)");
        assert_eq!(stops.ok(&cancel(&own)).value(), "t");
        assert_eq!(own.outcome(), "57014");
    }
    admin.ok("alter role ann superuser");
    assert_eq!(cop.err(&cancel(&own)), "42501");
    admin.ok("alter role ann nosuperuser");
    assert_eq!(cop.ok(&cancel(&own).replace("cancel", "terminate")).value(), "t");
}

/// Connects to the named database, or returns the error message.
fn connect_to(server: &Server, database: &str) -> Result<Client, String> {
    Client::connect_to(server.port(), database).map_err(|error| error.to_string())
}

#[test]
fn databases_are_separate_and_outlive_a_restart() {
    let mut server = Server::start(&[]);
    let mut main = server.connect();
    main.ok("create table t (a int)");
    main.ok("insert into t values (1)");
    main.ok("create database other");
    main.ok("alter database other set search_path = s, public");
    let mut other = connect_to(&server, "other").expect("it is there");
    assert_eq!(other.ok("select current_database()").value(), "other");
    assert_eq!(other.err("select * from t"), "42P01");
    for text in ["create schema s", "create table t (id serial primary key, b text)", "insert into t (b) values ('x')"]
    {
        other.ok(text);
    }
    assert_eq!(other.ok("select id, b from other.s.t").text(), "1,x");
    assert_eq!(main.ok("select a from postgres.public.t").text(), "1");
    assert_eq!(main.err("drop database postgres"), "55006");
    drop((main, other));
    server.restart().expect("the server restarts");
    let (mut main, mut other) = (server.connect(), connect_to(&server, "other").expect("it is still there"));
    assert_eq!(main.ok("select * from t").text(), "1");
    other.ok("insert into t (b) values ('y')");
    assert_eq!(other.ok("select b from t order by id").text(), "x;y");
    other.ok("set statement_timeout = '60s'");
    assert_eq!(other.err("drop database other"), "55006");
    drop(other);
    main.ok("drop database other");
    assert!(connect_to(&server, "other").err().expect("it is gone").starts_with("3D000"));
    main.ok("create database other");
    assert_eq!(connect_to(&server, "other").expect("a new one").err("select * from s.t"), "42P01");
    assert_eq!(main.ok("select * from t").text(), "1");
}

#[test]
fn database_created_from_a_template_is_an_independent_copy() {
    let mut server = Server::start(&[]);
    let mut main = server.connect();
    main.ok("create database source");
    let mut source = connect_to(&server, "source").expect("it is there");
    source.ok("create type mood as enum ('sad', 'glad')");
    for engine in cairn_tests::ENGINES {
        source.ok(&format!("create table {engine}_t (id serial primary key, m mood, v text unique) using {engine}"));
        source.ok(&format!("insert into {engine}_t (m, v) select 'glad', n::text from generate_series(1, 2500) n"));
    }
    source.ok("create view v as select count(*) as n from memtx_t where m = 'glad'");
    assert_eq!(main.err("create database copy template missing"), "3D000");
    drop(source);
    main.ok("create database copy template source");
    let (mut source, mut copy) =
        (connect_to(&server, "source").expect("source"), connect_to(&server, "copy").expect("copy"));
    assert_eq!(copy.ok("select n from v").value(), "2500");
    for engine in cairn_tests::ENGINES {
        let add = format!("insert into {engine}_t (m, v) values ('sad', 'new') returning id");
        assert_eq!(copy.ok(&add).value(), "2501");
        assert_eq!(copy.err(&add), "23505");
        assert_eq!(source.ok(&add).value(), "2501");
        copy.ok(&format!("delete from {engine}_t where id <= 1000"));
        assert_eq!(copy.ok(&format!("select count(*) from {engine}_t")).value(), "1501");
        assert_eq!(source.ok(&format!("select count(*) from {engine}_t")).value(), "2501");
    }
    // DDL in one database does not wait for users of the table with the same OID in the other.
    source.ok("begin; select * from memtx_t where id = 1");
    copy.ok("alter table memtx_t add column more int");
    source.ok("commit");
    source.ok("drop table memtx_t cascade");
    drop((main, source, copy));
    server.restart().expect("the server restarts");
    assert_eq!(connect_to(&server, "copy").expect("copy").ok("select count(*) from memtx_t").value(), "1501");
}

#[test]
fn deleting_a_referenced_row_waits_for_the_deletion_of_the_referencing_row() {
    let server = Server::start(&[]);
    let (mut first, mut second) = (server.connect(), server.connect());
    second.ok("set default_transaction_isolation = 'read committed'");
    for (mode, index) in [("", ""), ("", "unique"), ("deferrable initially deferred", "unique")] {
        first.ok(&format!("create table p (id int primary key); create table c (p int {index} references p {mode})"));
        first.ok("insert into p values (1); insert into c values (1)");
        for (end, left) in [("rollback", "1"), ("commit", "0")] {
            first.ok("begin; delete from c");
            second.ask("delete from p");
            server.connect().until_one_waits(30);
            first.ok(end);
            let outcome = second.outcome();
            assert_eq!(outcome == "23503", end == "rollback", "{mode} {index}: {outcome}");
            assert_eq!(first.ok("select count(*) from p").value(), left);
        }
        first.ok("drop table c, p");
    }
}
