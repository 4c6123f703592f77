//! What a session takes along to the catalog leader and back.

use cairn_tests::client::{cancel, frame};
use cairn_tests::eventually;
use cairn_tests::frames::{bind, execute, parse, query};

use super::Bank;

#[test]
fn a_session_keeps_its_state_across_handovers() {
    let mut bank = Bank::start(1);
    participants_and_savepoints(&mut bank);
    prepared_statements(&mut bank);
    pipelines(&mut bank);
    catalog_objects(&mut bank);
}

fn participants_and_savepoints(bank: &mut Bank) {
    for (end, setting, balances) in [("rollback", ",", ["0", "0"]), ("commit", ",kept", ["1", "1"])] {
        let mut client = bank.cluster.connect_accepted(1);
        let before = bank.handovers();
        let both = format!("{}; {}", bank.deposit(0), bank.deposit(1));
        let show = "select current_setting('app.local'), current_setting('app.session')";
        client.ok("begin; set local app.local = 'outer'; set app.session = 'kept'");
        let identity = client.ok("select pg_backend_pid(), now(), inet_client_port()").text();
        client.ok(&both);
        client.ok("savepoint s; set local app.local = 'inner'");
        client.ok(&both);
        client.ok("set transaction read only");
        assert_eq!(bank.handovers(), before);
        assert_eq!(client.ok("select count(*) from note").text(), "0");
        assert_eq!(client.ok("select pg_backend_pid(), now(), inet_client_port()").text(), identity);
        assert_eq!(client.ok(show).text(), "inner,kept");
        assert_eq!(client.err("insert into note (body) values ('refused')"), "25006");
        client.ok("rollback to s");
        assert_eq!(client.ok(show).text(), "outer,kept");
        let id = client.ok("insert into note (body) values ('written') returning id").text();
        client.ok(end);
        assert_eq!(client.ok(show).text(), setting);
        assert_eq!(client.ok("select lastval()").text(), id);
        assert_eq!(bank.balances(), balances);
        assert_eq!(bank.handovers(), before + 1);
    }
}

fn prepared_statements(bank: &mut Bank) {
    let mut client = bank.cluster.connect_accepted(1);
    bank.admin.ok("create table brief (id int primary key) distributed by (id) in tier hot");
    client.ok("set timezone = 'Asia/Tokyo'");
    client.ok("prepare noon as select extract(epoch from timestamptz '1970-01-01 12:00')::int");
    client.ok("set timezone = 'UTC'");
    assert_eq!(client.ok("select from note; execute noon").text(), "10800");
    assert_eq!(client.ok("execute noon").text(), "10800");

    let mut client = bank.cluster.connect_accepted(1);
    client.ok("prepare all_brief as select * from brief");
    bank.admin.ok("alter table brief add extra int");
    assert_eq!(client.err("execute all_brief"), "0A000");
    bank.admin.ok("drop table brief");
    assert_eq!(client.err("execute all_brief"), "42P01");
    bank.admin.ok("create table brief as select 7 as id");
    assert_eq!(client.ok("execute all_brief").text(), "7");
}

/// The session returns while later messages are on their way to the catalog leader.
fn pipelines(bank: &mut Bank) {
    let mut client = bank.cluster.connect_accepted(1);
    let round = [query("insert into note (body) values ('piped')"), query(&bank.deposit(0)), query(&bank.deposit(1))];
    client.write(&round.concat().repeat(30)).expect("sent");
    (0..90).for_each(|_| assert_eq!(client.outcome(), "ok"));
    assert_eq!(bank.balances(), ["31", "31"]);
    let lines = format!("{}\n", "x".repeat(1_000)).repeat(1_000);
    assert_eq!(client.run_copy("copy note (body) from stdin", Some(&lines)).1, None);
    assert_eq!(client.ok("copy (select body from note where body like 'x%') to stdout").copied, lines);
    assert_eq!(client.ok("select count(*) from note where body = 'piped'").text(), "30");

    // The type byte of the instances' own messages is as invalid from a client as any other unknown one.
    client.ok("begin; delete from note");
    client.write(&frame(b'~', &[0])).expect("sent");
    assert_eq!(cairn_tests::client::failure(&client.read().expect("an error").body).code, "08P01");
    assert_eq!(bank.admin.ok("delete from note").tag, "DELETE 1031");
}

fn catalog_objects(bank: &mut Bank) {
    let mut client = bank.cluster.connect_accepted(2);
    client.ok("listen orders; create temp table own as select 1 as id; select pg_advisory_lock(5)");
    client.ok(&bank.deposit(1));
    assert_eq!(client.ok("table own").text(), "1");
    assert_eq!(bank.admin.ok("notify orders; select pg_try_advisory_lock(5)").text(), "f");
    assert_eq!(client.read().expect("a notification").kind, b'A');
    drop(client);
    bank.admin.ok("select pg_advisory_lock(5)");

    let mut client = bank.cluster.connect_accepted(2);
    bank.admin.ok("alter system set lock_timeout = '77s'");
    assert_eq!(client.ok("show lock_timeout").text(), "77s");
}

#[test]
fn a_cancel_request_follows_the_session() {
    let mut bank = Bank::start(1);
    bank.admin.ok("select pg_advisory_lock(1)");
    let [mut client, mut other] = [1, 1].map(|instance| bank.cluster.connect_accepted(instance));
    // The delegate stays open, so the next hand-over begins without an answer from the leader.
    client.ok("select from note");
    bank.cluster.instances[0].signal(libc::SIGSTOP);
    client.ask("select pg_advisory_lock(1)");
    // One thread serves both clients, so the statement has begun after these round trips.
    (0..3).for_each(|_| drop(other.ok("select 1")));
    cancel(bank.cluster.instances[1].port(), client.key).expect("sent");
    bank.cluster.instances[0].signal(libc::SIGCONT);
    assert_eq!(client.outcome(), "57014");
    client.ok("select from note");
}

#[test]
fn a_cancel_request_reaches_a_statement_that_returns_from_the_leader() {
    let bank = Bank::start(1);
    let (mut other, port) = (bank.cluster.connect_accepted(1), bank.cluster.instances[1].port());
    for is_running in [true, false] {
        let mut client = bank.cluster.connect_accepted(1);
        // The session stays with its delegate until the block's first statement.
        client.write(&[query("select from note"), query("begin")].concat()).expect("sent");
        assert_eq!([client.outcome(), client.outcome()], ["ok", "ok"]);
        if is_running {
            bank.cluster.instances[0].signal(libc::SIGSTOP);
            client.ask(&bank.deposit(0));
        }
        (0..3).for_each(|_| drop(other.ok("select 1")));
        cancel(port, client.key).expect("sent");
        (0..3).for_each(|_| drop(other.ok("select 1")));
        match is_running {
            true => bank.cluster.instances[0].signal(libc::SIGCONT),
            false => client.ask(&bank.deposit(0)),
        }
        assert_eq!(client.outcome(), if is_running { "57014" } else { "ok" });
    }
}

#[test]
fn a_client_that_leaves_during_a_statement_causes_no_warning() {
    let mut bank = Bank::start(1);
    let mut client = bank.cluster.connect_accepted(1);
    client.write(&[parse("select from note"), bind(), execute(0), frame(b'H', b"")].concat()).expect("sent");
    while client.read().expect("a response").kind != b'C' {}
    let session = format!("select from pg_stat_activity where pid = {}", client.key.0);
    drop(client);
    eventually(60, "the session has ended", || bank.admin.ok(&session).rows.is_empty());
    assert!(bank.cluster.instances[1].terminate().success());
    let log = bank.cluster.instances[1].stderr();
    assert!(!log.contains("catalog leader was lost"), "{log}");
}
