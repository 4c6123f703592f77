//! Failure scenarios that exposed bugs in other databases: crashes, pauses and leader changes.

use std::collections::BTreeSet;
use std::io::ErrorKind;
use std::sync::atomic::{AtomicBool, AtomicI64, AtomicUsize, Ordering};
use std::thread;
use std::time::Duration;

use cairn_tests::server::free_port;
use cairn_tests::{Client, Cluster, ENGINES, eventually, seed};
use rand::rngs::StdRng;
use rand::{Rng, SeedableRng};

#[test]
fn leader_crashes_while_sending_a_snapshot() {
    let mut rng = StdRng::seed_from_u64(seed());
    let mut cluster = Cluster::start(3);
    let mut client = cluster.connect(0);
    for engine in ENGINES {
        let rows = "select n, repeat(md5(n::text), 10) from generate_series(1, 10000) n";
        client.ok(&format!("create table {engine}_t (id int primary key, v text) using {engine}"));
        client.ok(&format!("insert into {engine}_t {rows}"));
    }
    let leader = cluster.leader();
    let addresses: Vec<String> = cluster.peers.iter().map(|peer| format!("127.0.0.1:{peer}")).collect();
    let mut joiner = cluster.another(0);
    let port = free_port();
    joiner.set_parameter("instance.peer", &addresses.join(","));
    joiner.set_parameter("instance.pg.read_listen", &format!("127.0.0.1:{port}"));
    let image = joiner.data().join("shards/0.new");
    thread::scope(|scope| {
        let joins = scope.spawn(|| joiner.restart());
        // The directory exists only during the transfer.
        eventually(60, "the first rows arrive", || image.exists() || joins.is_finished());
        thread::sleep(Duration::from_millis(rng.random_range(0..200)));
        cluster.instances[leader].signal(libc::SIGKILL);
        joins.join().expect("the thread does not panic").expect("the next leader sends them all");
    });
    cluster.instances[leader].restart().expect("the instance restarts");
    cluster.wait_until_healthy(3);
    for engine in ENGINES {
        let sum = format!("select count(*), sum(id) from {engine}_t where v = repeat(md5(id::text), 10)");
        let has_all = |client: &mut Client| client.query(&sum).is_ok_and(|found| found.text() == "10000,50005000");
        eventually(60, "the new instance has all rows", || Client::connect(port).is_ok_and(|mut it| has_all(&mut it)));
    }
}

#[test]
fn client_forwarded_to_a_frozen_leader_is_disconnected() {
    let cluster = Cluster::start(3);
    let leader = cluster.leader();
    let mut client = cluster.connect((leader + 1) % 3);
    cluster.instances[leader].signal(libc::SIGSTOP);
    client.set_timeout(Duration::from_secs(120));
    client.ask("select 1");
    let ended = client.read().err().map(|error| error.kind());
    assert!(matches!(ended, Some(ErrorKind::UnexpectedEof | ErrorKind::ConnectionReset)), "{ended:?}");
}

#[test]
fn lock_holder_on_a_deposed_leader_is_terminated() {
    let cluster = Cluster::start(3);
    let leader = cluster.leader();
    let mut before = cluster.instances[leader].connect();
    before.ok("select pg_advisory_lock(1)");
    cluster.instances[leader].signal(libc::SIGSTOP);
    let mut after = cluster.connect((leader + 1) % 3);
    after.ok("select pg_advisory_lock(1)");
    cluster.instances[leader].signal(libc::SIGCONT);
    let commits =
        before.query("select count(*) from pg_locks where locktype = 'advisory'").expect_err("its lock is gone");
    assert!(["57P01", "lost"].contains(&commits.code.as_str()), "{commits}");
    assert_eq!(after.ok("select pg_advisory_unlock(1)").value(), "t");
}

/// Inserts numbers into a table once it exists. Returns those that were acknowledged.
fn insert(
    cluster: &Cluster,
    through: usize,
    table: &str,
    next: &AtomicI64,
    commits: &AtomicUsize,
    stop: &AtomicBool,
) -> Vec<i64> {
    let mut answered = Vec::new();
    let mut client: Option<Client> = None;
    while !stop.load(Ordering::Relaxed) {
        let Some(connection) = &mut client else {
            client = cluster.instances[through].try_connect().ok();
            thread::sleep(Duration::from_millis(5));
            continue;
        };
        let id = next.fetch_add(1, Ordering::Relaxed);
        match connection.query(&format!("insert into {table} (id) values ({id})")) {
            Ok(_) => {
                answered.push(id);
                commits.fetch_add(1, Ordering::Relaxed);
            }
            // The table does not exist yet, or the insert conflicted.
            Err(failure) if ["42P01", "40001"].contains(&failure.code.as_str()) => {}
            Err(_) => client = None,
        }
    }
    answered
}

#[test]
fn inserts_race_with_ddl() {
    let mut cluster = Cluster::start(3);
    for (round, engine) in ENGINES.into_iter().enumerate() {
        let (next, commits, stop) = (AtomicI64::new(0), AtomicUsize::new(0), AtomicBool::new(false));
        let table = format!("race_{round}");
        let wait_for_commits = || {
            let before = commits.load(Ordering::Relaxed);
            eventually(60, "rows are written", || commits.load(Ordering::Relaxed) > before + 10);
        };
        let leader = cluster.leader();
        let answered: BTreeSet<i64> = thread::scope(|scope| {
            let writers: Vec<_> = (0..3)
                .map(|through| {
                    let (cluster, table, next, commits, stop) = (&cluster, &table, &next, &commits, &stop);
                    scope.spawn(move || insert(cluster, through, table, next, commits, stop))
                })
                .collect();
            let change = |text: &str| cluster.connect(round % 3).ok(text);
            change(&format!("create table {table} (id int primary key, old text default 'x') using {engine}"));
            wait_for_commits();
            change(&format!("alter table {table} add column v int not null default 7"));
            wait_for_commits();
            change(&format!("alter table {table} drop column old; create unique index on {table} (id, v)"));
            if round == 1 {
                cluster.instances[leader].signal(libc::SIGTERM);
            }
            wait_for_commits();
            stop.store(true, Ordering::Relaxed);
            writers.into_iter().flat_map(|writer| writer.join().expect("the thread does not panic")).collect()
        });
        if round == 1 {
            cluster.instances[leader].restart().expect("the instance restarts");
            cluster.wait_until_healthy(3);
        }
        let rows = cluster.connect(0).ok(&format!("select id from {table} where v = 7"));
        let rows: BTreeSet<i64> =
            rows.rows.iter().map(|row| row[0].as_ref().expect("a key").parse().expect("a number")).collect();
        let lost: Vec<_> = answered.difference(&rows).collect();
        assert!(lost.is_empty(), "{table}: answered rows are lost or lack a column: {lost:?}");
        // Each broken connection may have committed one unacknowledged row.
        assert!(rows.len() <= answered.len() + 3, "{table}: {} rows, {} answers", rows.len(), answered.len());
    }
}
