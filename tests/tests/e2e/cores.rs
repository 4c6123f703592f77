//! Read-only sessions on reader cores. They see consistent snapshots that include every acknowledged commit.

use std::collections::BTreeSet;
use std::path::PathBuf;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::mpsc;
use std::thread;
use std::time::Duration;

use cairn_tests::client::failure;
use cairn_tests::frames::{bind, execute, parse_as, query, sync};
use cairn_tests::{Client, Cluster, Server, Tiers, eventually, number};

/// Enough consecutive reads for a session to be offloaded to a reader core.
const READS: usize = 300;
/// Rounds of each reader.
const ROUNDS: u64 = 1_000;
/// Each reader requests a schema change after this many rounds, by which time it has been offloaded.
const ROUNDS_BETWEEN: u64 = 200;

/// Returns the names of the server's open sockets.
fn sockets(server: &Server) -> BTreeSet<PathBuf> {
    let files = std::fs::read_dir(format!("/proc/{}/fd", server.pid())).expect("it runs").flatten();
    let names = files.filter_map(|file| std::fs::read_link(file.path()).ok());
    names.filter(|name| name.to_string_lossy().starts_with("socket:")).collect()
}

/// A lower bound for the CPU time of `READS` reads on any machine.
const SOME_READS: Duration = Duration::from_micros(500);

/// The total of two accounts between which money is transferred.
const BOTH: &str = "select a.balance + b.balance from account a, account b where a.id = 1 and b.id = 2";

fn read_often(client: &mut Client, text: &str) {
    for _ in 0..READS {
        client.ok(text);
    }
}

#[test]
fn offloaded_reads_are_current_and_consistent() {
    read_beside_writers(&Server::start(&["instance.cores=3"]));
}

#[test]
fn offloaded_reads_on_a_leader_are_current_and_consistent() {
    let cluster = without_io_offload("10000");
    read_beside_writers(&cluster.instances[cluster.leader()]);
}

/// Starts a cluster without I/O offload, so that the other cores only run reads.
fn without_io_offload(election_timeout_ms: &str) -> Cluster {
    Cluster::start_with(3, &[("instance.pg.io_offload", "off"), ("cluster.election_timeout_ms", election_timeout_ms)])
}

fn read_beside_writers(server: &Server) {
    let mut client = server.connect();
    client.ok("create table counter (id int primary key, n bigint not null)");
    client.ok("create table account (id int primary key, balance bigint not null)");
    client.ok("create table shape (id int primary key, generation bigint)");
    client.ok("insert into counter values (1, 0)");
    client.ok("insert into account values (1, 500), (2, 500)");
    client.ok("insert into shape values (1, 0)");
    let (rounds, before) = (number("CAIRN_READS", ROUNDS), server.secondary_core_cpu_time());
    let (counted, shaped, done) = (AtomicU64::default(), AtomicU64::default(), AtomicBool::default());
    let (counted, shaped, done) = (&counted, &shaped, &done);
    let goes_on = || !done.load(Ordering::SeqCst);
    let (change, changes) = mpsc::channel();
    thread::scope(|scope| {
        let connect = || server.connect();
        scope.spawn(move || {
            let mut client = connect();
            while goes_on() {
                let now = client.ok("update counter set n = n + 1 where id = 1 returning n").value().to_owned();
                counted.store(now.parse().expect("a number"), Ordering::SeqCst);
            }
        });
        scope.spawn(move || {
            let mut client = connect();
            for _ in (0..).take_while(|_| goes_on()) {
                client
                    .ok("update account set balance = balance + case id when 1 then -1 else 1 end where id in (1, 2)");
            }
        });
        scope.spawn(move || {
            let mut client = connect();
            for (generation, ()) in (1..).zip(changes) {
                match generation % 3 {
                    0 => client.ok(&format!("begin; truncate shape; insert into shape values (1, {generation}); commit")),
                    1 => client.ok(&format!("begin; drop table shape; create table shape (id int primary key, generation bigint); insert into shape values (1, {generation}); commit")),
                    _ => client.ok(&format!("alter table shape alter generation type numeric using {generation}")),
                };
                shaped.store(generation, Ordering::SeqCst);
                client.ok("vacuum");
            }
        });
        let readers: Vec<_> = std::iter::repeat_n(change, 5)
            .map(|change| {
                scope.spawn(move || {
                    let mut client = connect();
                    let value =
                        |client: &mut Client, text: &str| client.ok(text).value().parse::<u64>().expect("a number");
                    for round in 1..=rounds {
                        let known = counted.load(Ordering::SeqCst);
                        let seen = value(&mut client, "select n from counter where id = 1");
                        assert!(seen >= known, "{known} was acknowledged, but {seen} was read");
                        assert_eq!(value(&mut client, BOTH), 1_000);
                        let known = shaped.load(Ordering::SeqCst);
                        let seen = value(&mut client, "select generation::bigint from shape where id = 1");
                        assert!(seen >= known, "generation {known} was acknowledged, but {seen} was read");
                        if round % ROUNDS_BETWEEN == 0 {
                            change.send(()).expect("the DDL thread is running");
                        }
                    }
                })
            })
            .collect();
        let ended: Vec<_> = readers.into_iter().map(|reader| reader.join()).collect();
        done.store(true, Ordering::SeqCst);
        assert!(ended.into_iter().all(|reader| reader.is_ok()), "a reader has failed");
    });
    assert!(server.secondary_core_cpu_time() > before + SOME_READS, "no session was offloaded");
}

/// Opens sessions, of which every second one is offloaded to the reader core.
fn readers(server: &Server, count: usize, text: &str) -> Vec<Client> {
    let before = server.secondary_core_cpu_time();
    let mut readers: Vec<Client> = (0..count).map(|_| server.connect()).collect();
    for reader in &mut readers {
        read_often(reader, text);
        read_often(reader, text);
    }
    assert!(server.secondary_core_cpu_time() > before + SOME_READS, "no session was offloaded");
    readers
}

#[test]
fn reader_cores_of_a_deposed_leader_serve_no_stale_reads() {
    const VALUE: &str = "select v from t where id = 1";
    let cluster = without_io_offload("3000");
    let leader = cluster.leader();
    let old = &cluster.instances[leader];
    old.connect().ok("create table t (id int primary key, v text); insert into t values (1, 'old')");
    let mut readers = readers(old, 8, VALUE);
    old.signal(libc::SIGSTOP);
    let change = || cluster.connect((leader + 1) % 3).query("update t set v = 'new'");
    eventually(60, "another instance becomes the leader", || change().is_ok());
    readers.iter_mut().for_each(|reader| reader.ask(VALUE));
    old.signal(libc::SIGCONT);
    for reader in &mut readers {
        let output: Vec<u8> = std::iter::from_fn(|| reader.read().ok())
            .map(|message| message.kind)
            .take_while(|kind| *kind != b'Z')
            .collect();
        assert!(!output.contains(&b'D'), "the deposed leader returned a row");
    }
    drop(readers);
    eventually(60, "a follower has no other cores", || old.secondary_core_cpu_time().is_zero());
}

#[test]
fn offloaded_reads_see_acknowledged_distributed_commits() {
    const VALUE: &str = "select n from here where id = 1";
    let tiers = Tiers::start(&["instance.cores=2", "instance.pg.io_offload=off"]);
    let mut writer = create_local_and_remote(&tiers);
    for round in 1..=20 {
        let mut readers = readers(&tiers.coordinator, 2, VALUE);
        writer.ok("update here set n = n + 1; update there set n = n + 1");
        for reader in readers.iter_mut().rev() {
            assert_eq!(reader.ok(VALUE).value(), round.to_string());
        }
    }
}

#[test]
fn no_core_reads_rows_of_an_in_doubt_transaction() {
    let mut tiers = Tiers::start(&["instance.cores=2"]);
    let (mut writer, mut other) = (create_local_and_remote(&tiers), tiers.coordinator.connect());
    other.ok("create table certain (id int primary key)");
    writer.ok("begin; update here set n = 1; update there set n = 1");
    tiers.remote[0].instances[0].signal(libc::SIGSTOP);
    writer.ask("commit");
    eventually(60, "the coordinator has prepared", || {
        other.ok("select count(*) from pg_prepared_xacts").value() == "1"
    });
    other.ok("insert into certain values (1)");
    tiers.coordinator.kill();
    tiers.coordinator.restart().expect("the server restarts");
    for _ in 0..2 {
        let mut reader = tiers.coordinator.connect();
        reader.ok("set default_transaction_isolation = 'read committed'");
        read_often(&mut reader, "select id from certain where id = 1");
        reader.ask("select n from here where id = 1");
        reader.set_timeout(Duration::from_secs(1));
        assert!(reader.read().is_err(), "the read must wait for the in-doubt transaction");
    }
}

/// Creates one local and one remote table, each with a row.
fn create_local_and_remote(tiers: &Tiers) -> Client {
    let mut client = tiers.coordinator.connect();
    for (name, place) in [("here", ""), ("there", "in tier cold")] {
        client.ok(&format!("create table {name} (id int primary key, n int) {place}"));
        client.ok(&format!("insert into {name} values (1, 0)"));
    }
    client
}

#[test]
fn session_state_moves_between_cores() {
    let server = Server::start(&["instance.cores=2"]);
    let mut first = server.connect();
    first.ok("create table day (id int primary key, d date)");
    first.ok("insert into day values (1, '2026-02-01')");
    // Cores are assigned in turn, so the first reader stays and the second is offloaded.
    read_often(&mut first, "select d from day where id = 1");
    let mut client = server.connect();
    client.ok("set datestyle = 'German'");
    client.ok("prepare here as select d from day where d > $1");
    let before = server.secondary_core_cpu_time();
    read_often(&mut client, "select d from day where id = 1");
    for _ in 0..READS {
        assert_eq!(client.ok("select d from day where id = 1").value(), "01.02.2026");
    }
    assert!(server.secondary_core_cpu_time() > before + SOME_READS, "the session was not offloaded");
    // A statement prepared on the reader core works on both cores.
    let mut messages = [
        parse_as("there", "select d from day where id = 1", &[]),
        parse_as("", "select d + 1 from day where id = 1", &[]),
        sync(),
    ]
    .concat();
    messages.extend([bind(), execute(0), sync()].concat());
    client.write(&messages).expect("sent");
    assert!(client.read_to_ready().is_ok());
    let rows =
        |messages: &[cairn_tests::client::Message]| messages.iter().filter(|message| message.kind == b'D').count();
    assert_eq!(rows(&client.read_to_ready().expect("an answer")), 1);
    // `pg_stat_activity` shows the offloaded session.
    let seen = "select query from pg_stat_activity where query like 'select d + 1%'";
    assert_eq!(first.ok(seen).value(), "select d + 1 from day where id = 1");
    // These statements need the primary core, so the session moves back with all its state.
    assert_eq!(client.ok("select count(*) from pg_prepared_statements where name in ('here', 'there')").value(), "2");
    assert_eq!(client.ok("execute here('2026-01-01')").value(), "01.02.2026");
    assert_eq!(client.ok("insert into day values (2, '2026-03-01') returning d").value(), "01.03.2026");
    // Errors and transactions behave the same on an offloaded session.
    read_often(&mut client, "select d from day where id = 1");
    assert!(client.err("select 1 / (d - d) from day where id = 1").starts_with("22012"));
    read_often(&mut client, "select d from day where id = 1");
    client.ok("begin");
    client.ok("delete from day");
    assert_eq!(client.ok("select count(*) from day").value(), "0");
    client.ok("rollback");
    assert_eq!(client.ok("select count(*) from day").value(), "2");
}

#[test]
fn offloaded_session_can_be_terminated() {
    let server = Server::start(&["instance.cores=2"]);
    let mut first = server.connect();
    first.ok("create table t (id int primary key, v int)");
    first.ok("insert into t values (1, 1)");
    read_often(&mut first, "select v from t where id = 1");
    let mut client = server.connect();
    read_often(&mut client, "select v from t where id = 1");
    read_often(&mut client, "select v from t where id = 1");
    let process = client.key.0;
    assert_eq!(first.ok(&format!("select pg_terminate_backend({process})")).value(), "t");
    // A query that races with the termination may still succeed.
    eventually(60, "the session ends", || client.query("select v from t where id = 1").is_err());
    let mut another = server.connect();
    read_often(&mut another, "select v from t where id = 1");
    read_often(&mut another, "select v from t where id = 1");
    drop(another);
    let others = "select count(*) from pg_stat_activity where pid <> pg_backend_pid()";
    eventually(10, "the other sessions are gone", || first.ok(others).value() == "0");
}

#[test]
fn partial_message_blocks_no_other_session() {
    let server = Server::start(&["instance.cores=2"]);
    let mut client = server.connect();
    client.ok("create table t (id int primary key)");
    let message = query("select id from t where id = 1");
    let (half, rest) = message.split_at(message.len() / 2);
    client.write(half).unwrap();
    for _ in 0..READS {
        // The server always has half of the next message when it responds.
        client.write(&[rest, half].concat()).unwrap();
        client.read_to_ready().unwrap();
    }
    server.connect().ok("select 1");
    client.write(rest).unwrap();
    client.read_to_ready().unwrap();
}

#[test]
fn connection_with_offloaded_io_behaves_normally() {
    let server = Server::start(&["instance.cores=2", "instance.pg.io_offload=on"]);
    let mut client = server.connect();
    client.ok("create table t (id int primary key, v text)");
    let before = server.secondary_core_cpu_time();
    // Transfer much more than the buffers between the cores hold, in both directions.
    let rows: String = (1..=20_000).map(|id| format!("{id}\t{}\n", "x".repeat(100))).collect();
    assert_eq!(client.run_copy("copy t from stdin", Some(&rows)).1, None);
    assert!(client.ok("copy t to stdout").copied == rows, "COPY returned different rows");
    assert!(server.secondary_core_cpu_time() > before + SOME_READS, "socket I/O was not offloaded");
    // The connection returns to the primary core to be offloaded for reads, and its I/O is offloaded again afterwards.
    for round in 0..3 {
        read_often(&mut client, "select v from t where id = 1");
        client.ok(&format!("update t set v = '{round}' where id = 1"));
        assert_eq!(client.ok("select v from t where id = 1").value(), round.to_string());
    }
    let mut other = server.connect();
    other.ok("select 1");
    client.ok("listen chan");
    other.ok("notify chan, 'now'");
    assert_eq!(client.read().unwrap().kind, b'A', "a notification while it waits");
    other.ok(&format!("select pg_terminate_backend({})", client.key.0));
    assert_eq!(failure(&client.read().unwrap().body).code, "57P01", "the termination message");
    let others = "select count(*) from pg_stat_activity where pid <> pg_backend_pid()";
    drop(server.connect());
    eventually(10, "the other sessions are gone", || other.ok(others).value() == "0");
    // The sockets of those sessions may still be closing.
    let before = sockets(&server);
    let mut deaf = server.connect();
    deaf.ok("select 1");
    deaf.write(&query("select repeat('x', 1000) from generate_series(1, 100000)")).unwrap();
    eventually(10, "the client that does not read is connected", || other.ok(others).value() == "1");
    other.ok(&format!("select pg_terminate_backend({})", deaf.key.0));
    eventually(20, "its socket is closed", || sockets(&server).is_subset(&before));
}
