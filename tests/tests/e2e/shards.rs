//! One shard per core. Tables are sharded over cores as over replica sets, and sessions on any core can reach all rows.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::thread;
use std::time::Duration;

use cairn_tests::client::cancel;
use cairn_tests::{Client, Server, eventually, number};

/// Enough consecutive statements for a session to be offloaded to another core.
const IN_A_ROW: usize = 100;
const ACCOUNTS: u64 = 40;

pub(crate) fn start(cores: usize) -> Server {
    let cores = format!("instance.cores={cores}");
    let server = Server::start(&[&cores, "instance.shard_per_core=on", "instance.wal.segment_bytes=1M"]);
    let mut client = server.connect();
    client.ok("create table account (id int primary key, n bigint not null) distributed by (id) in tier cores");
    client.ok(&format!("insert into account select generate_series(1, {ACCOUNTS}), 0"));
    server
}

fn value(client: &mut Client, text: &str) -> u64 {
    client.ok(text).value().parse().expect("a number")
}

/// Returns a session that runs on a core other than the primary one. It retries, because some sessions are assigned to
/// the primary core.
pub(crate) fn offloaded_session(server: &Server, watcher: &mut Client) -> Client {
    let mut found = None;
    eventually(60, "a session goes to another core", || {
        let mut client = server.connect();
        for _ in 0..IN_A_ROW {
            client.ok("select n from account where id = 1");
        }
        found = is_offloaded(&mut client, watcher).then_some(client);
        found.is_some()
    });
    found.expect("the wait has succeeded")
}

/// Returns whether the session is offloaded, so that the primary core does not run its statements.
fn is_offloaded(client: &mut Client, watcher: &mut Client) -> bool {
    const ON_PRIMARY: &str = "select sum(case name when 'cairn_statement_seconds_count' then value \
                              when 'cairn_reader_core_statements_total' then -value end)::bigint from cairn_metric";
    let before = value(watcher, ON_PRIMARY);
    for _ in 0..20 {
        client.ok("select n from account where id = 1");
    }
    value(watcher, ON_PRIMARY) - before < 20
}

fn rows_by_shard(client: &mut Client) -> String {
    client.ok("select name, rows from cairn_replicaset where name like 'cores/%' order by name").text()
}

fn shards_on_disk(server: &Server) -> usize {
    std::fs::read_dir(server.data().join("cores")).expect("it was made").count()
}

fn restart_with(server: &mut Server, key: &str, value: &str) -> Client {
    assert!(server.terminate().success(), "{}", server.stderr());
    server.set_parameter(key, value);
    server.restart().expect("the server restarts");
    server.connect()
}

#[test]
fn a_directory_opens_with_another_number_of_cores() {
    const CLUSTERS: &str = "select string_agg(cluster, ' ' order by cluster) from cairn_share where buckets > 0";
    const MOVING: &str = "select count(*) from cairn_share where buckets <> buckets_wanted or buckets = 0";
    let mut server = start(2);
    server.connect().ok("update account set n = id");
    server.set_parameter("instance.shard_per_core", "auto");
    for (cores, shards) in [("3", "cores/1 cores/2 cores/3"), ("1", "cores/1"), ("2", "cores/1 cores/2")] {
        let mut client = restart_with(&mut server, "instance.cores", cores);
        eventually(120, "the rows have moved", || {
            assert_eq!(value(&mut client, "select count(*) from account where n = id"), ACCOUNTS);
            client.ok(CLUSTERS).value() == shards && value(&mut client, MOVING) == 0
        });
    }
    assert_eq!(shards_on_disk(&server), 2, "the third has gone");
    let mut client = restart_with(&mut server, "instance.shard_per_core", "off");
    assert!(client.err("create table more (id int primary key) in tier cores").starts_with("55000"));
    client.ok("alter table account set tier default");
    let mut client = restart_with(&mut server, "instance.shard_per_core", "auto");
    assert_eq!(shards_on_disk(&server), 0);
    assert_eq!(rows_by_shard(&mut client), "");
    assert_eq!(value(&mut client, "select count(*) from account where n = id"), ACCOUNTS);
}

#[test]
fn a_start_that_could_lose_rows_is_refused() {
    let mut server = start(2);
    server.kill();
    let refusal = |server: &mut Server, key: &str, [wrong, right]: [&str; 2]| {
        server.set_parameter(key, wrong);
        let error = server.refused();
        server.set_parameter(key, right);
        error
    };
    assert!(refusal(&mut server, "instance.durability", ["os", "sync"]).contains("instance.durability must be sync"));
    let (second, aside) = (server.data().join("cores/2"), server.data().join("aside"));
    std::fs::rename(&second, &aside).expect("moved");
    assert!(server.refused().contains("cores/2 is missing"));
    std::fs::rename(&aside, &second).expect("moved back");
    server.restart().expect("nothing was harmed");
    assert_eq!(value(&mut server.connect(), "select count(*) from account"), ACCOUNTS);
}

#[test]
fn autocommit_statements_on_a_coordinator_reach_their_shards() {
    let server = start(2);
    let mut watcher = server.connect();
    let mut client = offloaded_session(&server, &mut watcher);
    for id in 101..=110 {
        assert_eq!(client.ok(&format!("insert into account values ({id}, 1)")).tag, "INSERT 0 1");
        assert!(client.err(&format!("insert into account values ({id}, 1)")).starts_with("23505"));
        let failure = client.run_extended(&format!("update account set n = null where id = {id}"), None).1;
        assert_eq!(failure.expect("it is refused").code, "23502");
        let upsert = format!("insert into account values ({id}, 1) on conflict (id) do update set n = 5 returning n");
        assert_eq!(value(&mut client, &upsert), 5);
        assert_eq!(value(&mut client, &format!("update account set n = n + 1 where id = {id} returning n")), 6);
    }
    assert_eq!(client.ok("delete from account where id = 110").tag, "DELETE 1");
    assert!(is_offloaded(&mut client, &mut watcher), "the session stayed offloaded");
    for id in 101..110 {
        assert_eq!(
            value(&mut watcher, &format!("select n from account where id = {id}")),
            6,
            "the row is on the right shard"
        );
    }
    assert_eq!(value(&mut client, "select count(*) from account"), ACCOUNTS + 9);
    let many = "select g from account, generate_series(1, 2500) g where id = 1";
    assert_eq!(offloaded_session(&server, &mut watcher).ok(many).rows.len(), 2_500);
}

#[test]
fn a_statement_on_a_coordinator_waits_for_locks() {
    const CHANGE: &str = "update account set n = n + 1 where id = 1";
    let server = start(2);
    let (mut watcher, mut holder) = (server.connect(), server.connect());
    for (round, lock) in (0..).zip(["lock table account", "select from account where id = 1 for update"]) {
        let mut client = offloaded_session(&server, &mut watcher);
        holder.ok(&format!("begin isolation level read committed; {lock}"));
        client.ask(CHANGE);
        client.set_timeout(Duration::from_millis(300));
        assert!(client.read().is_err(), "it has not waited for {lock}");
        client.set_timeout(Duration::from_secs(60));
        assert_eq!(value(&mut holder, "select n from account where id = 1"), round);
        holder.ok("commit");
        client.read_to_ready().expect("an answer");
        assert_eq!(value(&mut holder, "select n from account where id = 1"), round + 1);
    }
}

#[test]
fn a_statement_on_a_coordinator_can_be_cancelled() {
    let server = start(2);
    let mut client = offloaded_session(&server, &mut server.connect());
    client.ask("select count(*) from account, generate_series(1, 100000) a, generate_series(1, 10000000) b where id = 1 and a + b = n");
    client.set_timeout(Duration::from_millis(200));
    let mut first = None;
    eventually(60, "it ends", || {
        cancel(server.port(), client.key).expect("sent");
        first = client.read().ok().filter(|message| message.kind == b'E');
        first.is_some()
    });
    assert_eq!(cairn_tests::client::failure(&first.expect("it has ended").body).code, "57014");
}

const CHANGES: [&str; 3] = [
    "update account set n = n + 1 where id = 1",
    "update account set n = n + 1 where id = 1 returning n",
    "begin; update account set n = n + 1 where id = 1; commit",
];

#[test]
fn cancelled_write_has_no_effect() {
    let server = start(1);
    let (mut client, mut holder, mut watcher) = (server.connect(), server.connect(), server.connect());
    for change in CHANGES {
        holder.ok("begin; update account set n = n + 100 where id = 1");
        client.ask(change);
        watcher.until_one_waits(60);
        cancel(server.port(), client.key).expect("sent");
        assert_eq!(client.outcome(), "57014", "{change}");
        client.ok("rollback");
        holder.ok("rollback");
        assert_eq!(value(&mut watcher, "select n from account where id = 1 for update"), 0, "{change}");
    }
}

/// Cancel requests arrive continuously, so some may hit a commit in progress. Either side may win each race.
#[test]
fn write_that_races_with_a_cancel_reports_its_true_outcome() {
    let server = start(1);
    let mut client = server.connect();
    let (key, port, done) = (client.key, server.port(), &AtomicBool::default());
    let mut outcomes: BTreeMap<String, u64> = BTreeMap::new();
    thread::scope(|scope| {
        scope.spawn(move || {
            for pause in (0..40).cycle().take_while(|_| !done.load(Ordering::SeqCst)) {
                cancel(port, key).expect("sent");
                // Vary the pause so that requests hit every stage of a statement.
                thread::sleep(Duration::from_micros(pause * pause * 20));
            }
        });
        for change in CHANGES.iter().cycle().take(600) {
            let outcome = client.query(change).map_or_else(|failure| failure.code, |_| "done".to_owned());
            *outcomes.entry(outcome).or_default() += 1;
            // A cancelled transaction block is still open.
            while client.query("rollback").is_err_and(|failure| failure.code == "57014") {}
        }
        done.store(true, Ordering::SeqCst);
    });
    let count = |outcome: &str| outcomes.get(outcome).copied().unwrap_or(0);
    assert_eq!(count("done") + count("57014") + count("40001") + count("40003"), 600, "{outcomes:?}");
    let found = value(&mut server.connect(), "select n from account where id = 1");
    // A disk stall can outlast the wait for a cancelled commit, whose outcome is then unknown.
    assert!((count("done")..=count("done") + count("40003")).contains(&found), "{found} happened: {outcomes:?}");
}

#[test]
fn results_of_any_size_have_the_right_row_count() {
    let server = start(2);
    let mut client = server.connect();
    client.ok("create table entry (id int, line int, primary key (id, line)) distributed by (id) in tier cores");
    for (rows, [begin, end]) in [0, 999, 1_000, 1_001, 2_000, 5_500]
        .into_iter()
        .flat_map(|rows| [(rows, ["", ""]), (rows, ["begin", "commit"])])
    {
        client.ok(begin);
        for (tag, statement) in [
            ("INSERT 0", &*format!("insert into entry select 1, generate_series(1, {rows}) returning line")),
            ("SELECT", "select line from entry where id = 1"),
            ("SELECT", "select line from entry"),
            ("SELECT", "select line from entry where id = 1 for update"),
            ("UPDATE", "update entry set line = -line returning line"),
            ("DELETE", "delete from entry where id = 1 returning line"),
        ] {
            let answer = client.ok(statement);
            assert_eq!((answer.rows.len(), answer.tag), (rows, format!("{tag} {rows}")), "{begin} {statement}");
        }
        client.ok(end);
    }
    let fails = "select 1 / (30000 - g) from account, generate_series(1, 50000) g where id = 1";
    assert!(client.err(fails).starts_with("22012"));
    assert_eq!(value(&mut client, "select count(*) from account where id = 1"), 1);
}

/// Writers on all cores increment their own rows, while another session updates all rows, alters the table and migrates
/// it.
#[test]
fn nothing_is_missed_lost_or_doubled_while_the_table_changes() {
    const CHANGES: [&str; 5] = [
        "update account set n = n + 1000000",
        "alter table account alter n type numeric",
        "alter table account set tier default",
        "alter table account set tier cores distributed by (id)",
        "alter table account alter n type bigint",
    ];
    let mut server = start(3);
    let (all, done) = (&AtomicU64::default(), &AtomicBool::default());
    let counts: [AtomicU64; 6] = Default::default();
    thread::scope(|scope| {
        let server = &server;
        let count = |(id, count): (u64, _)| scope.spawn(move || count_up(server.connect(), id, count, all, done));
        let writers: Vec<_> = (1..).zip(&counts).map(count).collect();
        let mut client = server.connect();
        let least = || counts.iter().map(|count| count.load(Ordering::SeqCst)).min().expect("the list is not empty");
        for change in CHANGES.iter().cycle().take(number("CAIRN_CHANGES", 6) as usize) {
            let wanted = least() + IN_A_ROW as u64;
            // Avoid `eventually`, because its panic would leave the writers running.
            while least() < wanted && writers.iter().all(|writer| !writer.is_finished()) {
                thread::sleep(Duration::from_millis(10));
            }
            while let Err(failure) = client.query(change) {
                done.fetch_or(!failure.is_retryable(), Ordering::SeqCst);
                assert!(failure.is_retryable(), "{change}: {failure:?}");
            }
            all.fetch_add(u64::from(*change == CHANGES[0]), Ordering::SeqCst);
        }
        done.store(true, Ordering::SeqCst);
    });
    server.kill();
    server.restart().expect("the server restarts");
    for (id, count) in (1..).zip(&counts) {
        let expected = all.load(Ordering::SeqCst) * 1_000_000 + count.load(Ordering::SeqCst);
        assert_eq!(value(&mut server.connect(), &format!("select n from account where id = {id}")), expected);
    }
}

fn count_up(mut client: Client, id: u64, count: &AtomicU64, all: &AtomicU64, done: &AtomicBool) {
    while !done.load(Ordering::SeqCst) {
        let known = all.load(Ordering::SeqCst);
        match client.query(&format!("update account set n = n + 1 where id = {id} returning n::bigint")) {
            Ok(answer) => {
                let seen: u64 = answer.value().parse().expect("a number");
                assert_eq!(seen % 1_000_000, count.fetch_add(1, Ordering::SeqCst) + 1);
                assert!(seen / 1_000_000 >= known, "an acknowledged commit is not visible");
            }
            Err(failure) => assert!(failure.is_retryable(), "{failure:?}"),
        }
    }
}

#[test]
fn offloaded_session_sees_acknowledged_cross_shard_commits() {
    let server = start(2);
    let mut writer = server.connect();
    let changes: String = (1..=ACCOUNTS).map(|id| format!("update account set n = n + 1 where id = {id};")).collect();
    for round in 1..=10 {
        let mut reader = offloaded_session(&server, &mut writer);
        writer.ok(&format!("begin isolation level read committed; {changes} commit"));
        assert_eq!(value(&mut reader, &format!("select n from account where id = {round}")), round);
    }
}

#[test]
fn cross_shard_updates_are_atomic_across_crashes() {
    let mut server = start(2);
    let mut answered = 0;
    for _ in 0..number("CAIRN_CRASHES", 3) {
        let (mut client, mut last) = (server.connect(), server.connect());
        for _ in 0..20 {
            client.ok("update account set n = n + 1");
            answered += 1;
        }
        last.ask("update account set n = n + 1");
        server.kill();
        server.restart().expect("the server restarts");
        let mut client = server.connect();
        assert_eq!(value(&mut client, "select count(distinct n) from account"), 1);
        let found = value(&mut client, "select max(n) from account");
        assert!(found == answered || found == answered + 1, "{answered} were acknowledged, {found} were applied");
        answered = found;
    }
}

#[test]
fn a_coordinator_follows_schema_privileges() {
    let server = start(3);
    let mut admin = server.connect();
    admin.ok("create role app login; grant all on account to app; create schema closed");
    admin.ok("create table closed.account (id int primary key, n bigint) distributed by (id) in tier cores");
    admin.ok("insert into closed.account values (1, -1); grant all on closed.account to app");
    admin.ok("alter role app set search_path = closed, public");
    let mut found = None;
    eventually(60, "a session goes to another core", || {
        let mut client = Client::connect_as(server.port(), "app", "postgres").expect("a connection");
        for _ in 0..IN_A_ROW {
            assert_eq!(client.ok("select n from account where id = 1").value(), "0");
        }
        found = is_offloaded(&mut client, &mut admin).then_some(client);
        found.is_some()
    });
    let mut client = found.expect("the wait has succeeded");
    for (change, expected) in [
        ("grant usage on schema closed to app", "-1"),
        ("revoke usage on schema closed from app", "0"),
        ("create role reader; grant usage on schema closed to reader; grant reader to app", "-1"),
        ("revoke reader from app", "0"),
    ] {
        admin.ok(change);
        for _ in 0..IN_A_ROW {
            let (answers, failure) = client.run_extended("select n from account where id = 1", None);
            assert_eq!((answers[0].value(), failure), (expected, None), "{change}");
        }
    }
    client.ok("update account set n = 5 where id = 1");
    assert_eq!(admin.ok("select n from closed.account").value(), "-1");
    assert_eq!(admin.ok("select n from public.account where id = 1").value(), "5");
}

#[test]
fn ordinary_work_and_a_clean_shutdown_log_no_warning() {
    let mut server = Server::start(&["instance.cores=3", "instance.shard_per_core=on"]);
    server.connect().ok("create database other");
    let mut client = Client::connect_to(server.port(), "other").expect("a connection");
    client.ok("create table t (id int primary key) distributed by (id); insert into t select generate_series(1, 30)");
    assert!(server.terminate().success());
    let log = server.stderr();
    assert!(log.lines().all(|line| !line.contains("WARN") || line.contains("unoptimized")), "{log}");
}
