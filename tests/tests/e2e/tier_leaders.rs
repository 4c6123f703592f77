//! Coordinator fencing. Only the current leader of the primary replica set can commit on participants, and a frozen
//! leader blocks no other session.

use std::io::ErrorKind;
use std::time::Duration;

use cairn_tests::server::free_port;
use cairn_tests::{Client, Cluster, Server, Tiers, eventually};

fn signal_all(cluster: &Cluster, signal: i32) {
    cluster.instances.iter().for_each(|instance| instance.signal(signal));
}

/// Freezes the leader during eight transactions that have each inserted one remote row. Returns their clients.
fn stop_leader_of_writers(old: &Server) -> Vec<Client> {
    old.connect().ok("create table t (id int primary key) in tier cold");
    let begin = |id: u32| {
        let mut writer = old.connect();
        writer.ok(&format!("begin isolation level read committed; insert into t values ({id})"));
        writer
    };
    let writers = (0..8).map(begin).collect();
    old.signal(libc::SIGSTOP);
    writers
}

/// This statement waits for all eight transactions and fails if any has committed.
const SAME_ROWS: &str = "insert into t select generate_series(0, 7)";

fn until_another_leads(primary: &Cluster, old: usize) -> Client {
    let other = || primary.connect((old + 1) % 3);
    eventually(60, "another instance becomes the leader", || {
        other().query("create table if not exists here ()").is_ok()
    });
    other()
}

#[test]
fn frozen_coordinator_keeps_no_remote_locks() {
    let (primary, _far) = Cluster::with_tiers(&["cold"], 2);
    let leader = primary.leader();
    let _writers = stop_leader_of_writers(&primary.instances[leader]);
    until_another_leads(&primary, leader).ok(SAME_ROWS);
}

#[test]
fn deposed_coordinator_cannot_commit_on_participants() {
    let (primary, remote) = Cluster::with_tiers(&["cold"], 2);
    let (leader, old) = (primary.leader(), &primary.instances[primary.leader()]);
    let mut writers = stop_leader_of_writers(old);
    // Freeze the participant, so that the new leader cannot terminate the old remote sessions first.
    signal_all(&remote[0], libc::SIGSTOP);
    let mut other = until_another_leads(&primary, leader);
    writers.iter_mut().for_each(|writer| writer.ask("commit"));
    old.signal(libc::SIGCONT);
    writers.iter_mut().for_each(|writer| drop(writer.read()));
    signal_all(&remote[0], libc::SIGCONT);
    eventually(60, "the tier answers", || other.query("table t").is_ok());
    other.ok(SAME_ROWS);
}

#[test]
fn frozen_participant_leader_is_not_waited_for() {
    let (primary, remote) = Cluster::with_tiers(&["cold"], 3);
    let cold = &remote[0];
    let mut client = primary.connect(0);
    client.ok("create table t (id int primary key) in tier cold");
    client.ok("begin; insert into t values (1)");
    cold.instances[cold.leader()].signal(libc::SIGSTOP);
    assert_eq!(client.err("insert into t values (2)"), "40001");
    client.ok("rollback");
    // Such a transaction needs the new leader for its snapshot.
    primary.connect(0).ok("begin isolation level repeatable read; insert into t values (1); commit");
}

#[test]
fn a_snapshot_waits_for_a_replica_set_that_pauses_briefly() {
    let tiers = Tiers::start(&[]);
    let (mut client, cold) = (tiers.coordinator.connect(), &tiers.remote[0].instances[0]);
    client.ok("create table t (id int primary key) in tier cold");
    client.ok("begin isolation level repeatable read; table t; commit");
    cold.signal(libc::SIGSTOP);
    client.ask("begin isolation level repeatable read; table t; commit");
    std::thread::sleep(Duration::from_millis(1200));
    cold.signal(libc::SIGCONT);
    assert_eq!(client.outcome(), "ok");
}

#[test]
fn statements_wait_for_the_next_leader_of_a_tier() {
    let (primary, mut remote) = Cluster::with_tiers(&["cold"], 3);
    let (cold, mut client) = (&mut remote[0], primary.connect(0));
    client.ok("create table t (id int primary key) in tier cold");
    let leader = cold.leader();
    cold.instances[leader].kill();
    primary.connect(0).ok("insert into t values (1)");
    cold.instances[leader].restart().expect("the instance restarts");
    cold.wait_until_healthy(3);

    // This time the session has a connection to the old leader, but has not begun its transaction on it.
    client.ok("table t");
    cold.instances[cold.leader()].signal(libc::SIGSTOP);
    assert_eq!(client.err("begin; insert into t values (2)"), "40001");
    client.ok("rollback; insert into t values (2)");

    cold.instances.iter_mut().for_each(Server::kill);
    assert_eq!(primary.connect(0).err("table t"), "08000");
}

#[test]
fn client_forwarded_by_a_tier_to_a_frozen_leader_is_disconnected() {
    let (primary, remote) = Cluster::with_tiers(&["cold"], 2);
    let leader = primary.leader();
    primary.connect(leader).ok("create table t (id int primary key) in tier cold");
    let mut before = remote[0].connect(0);
    before.ok("table t");
    primary.instances[leader].signal(libc::SIGSTOP);
    before.set_timeout(Duration::from_secs(120));
    before.ask("select 1");
    until_another_leads(&primary, leader);
    let mut after = remote[0].connect(0);
    let ended = before.read().err().map(|error| error.kind());
    assert!(matches!(ended, Some(ErrorKind::UnexpectedEof | ErrorKind::ConnectionReset)), "{ended:?}");
    after.ok("table t");
}

#[test]
fn follower_read_does_not_abort_a_prepared_transaction() {
    // An election would abort the transaction.
    let stable = ("cluster.election_timeout_ms", "5000");
    let remote = ["cold", "slow"].map(|tier| Cluster::start_with(2, &[("instance.tier", tier), stable]));
    let tiers = format!("cold=127.0.0.1:{},slow=127.0.0.1:{}", remote[0].peers[0], remote[1].peers[0]);
    let mut primary = Cluster::start_with(3, &[("cluster.tiers", tiers.as_str()), stable]);
    let (leader, port) = (primary.leader(), free_port());
    let follower = &mut primary.instances[(leader + 1) % 3];
    follower.set_parameter("instance.pg.read_listen", &format!("127.0.0.1:{port}"));
    follower.kill();
    follower.restart().expect("the instance restarts");
    primary.wait_until_healthy(3);
    let mut writer = primary.connect(leader);
    writer.ok("create table t (id int primary key) in tier cold; create table u (id int primary key) in tier slow");
    writer.ok("create table last ()");
    let mut reader = Client::connect(port).expect("it takes readers");
    eventually(60, "the follower has the tables", || reader.query("table last").is_ok());

    writer.ok("begin; insert into t values (1); insert into u values (1)");
    signal_all(&remote[1], libc::SIGSTOP);
    writer.ask("commit");
    let mut cold = remote[0].connect(0);
    eventually(60, "one participant has prepared", || cold.ok("select count(*) from pg_prepared_xacts").value() == "1");
    assert_eq!(reader.ok("select count(*) from t where id = 2").value(), "0");
    signal_all(&remote[1], libc::SIGCONT);
    assert_eq!(writer.outcome(), "ok");
    assert_eq!(writer.ok("select (select count(*) from t) + (select count(*) from u)").value(), "2");
}
