//! The primary replica set and the instances of its tiers find each other across membership changes.

use std::thread;
use std::time::Duration;

use cairn_tests::{Cluster, Server, Tiers, eventually};

const HOT: (&str, &str) = ("cluster.tier.hot.replication_factor", "2");

/// Starts a cluster in which instance 0 is the primary replica set and instances 1 and 2 form `hot/1`.
fn start() -> Cluster {
    let mut cluster = Cluster::start_with(1, &[HOT]);
    (0..2).for_each(|_| cluster.add_hot());
    cluster.until("All is well: 1 copy; hot/1: 2 copies.");
    cluster
}

/// Adds a replica to the primary replica set, with `peer` as its only known address.
fn add_replica(cluster: &mut Cluster, peer: usize) {
    let mut copy = cluster.another(0);
    copy.set_parameter(HOT.0, HOT.1);
    copy.set_parameter("instance.peer", &format!("127.0.0.1:{}", cluster.peers[peer]));
    cluster.admit(copy);
}

#[test]
fn primary_replica_joins_through_an_instance_of_a_tier() {
    let mut cluster = start();
    cluster.command(&["copies", "2"]).expect("it leads");
    add_replica(&mut cluster, 2);
    cluster.until("All is well: 2 copies; hot/1: 2 copies.");

    // The new replica restarts while the other is down, so it can reach only an instance of another replica set.
    cluster.instances[0].kill();
    cluster.instances[3].restart().expect("the instance restarts");
    thread::sleep(Duration::from_secs(8));
    assert!(cluster.instances[3].is_running());
    cluster.instances[0].restart().expect("the instance restarts");
    cluster.until("All is well: 2 copies; hot/1: 2 copies.");
}

#[test]
fn tier_finds_the_primary_replica_set_without_its_first_instance() {
    let mut cluster = start();
    cluster.command(&["copies", "3"]).expect("it leads");
    (0..2).for_each(|_| add_replica(&mut cluster, 0));
    cluster.wait_until_healthy(3);
    assert!(cluster.instances[0].terminate().success());
    for instance in [1, 2] {
        eventually(60, "the tier's instances find the new leader", || {
            cluster.ask(instance, &["status"]).is_ok_and(|status| status.contains("Not reached: default_1_1."))
        });
    }
}

#[test]
fn instance_that_never_finished_joining_can_be_expelled() {
    let mut cluster = Cluster::with_hot_tier(3);
    (0..2).for_each(|_| cluster.add_hot());
    cluster.until("hot/1: 2 of 3 replicas");
    cluster.instances[1..].iter_mut().for_each(Server::kill);
    let mut lost = hot_instance(&mut cluster);
    cluster.peers.pop();
    eventually(60, "it gets its place", || {
        lost.start_and_kill(Duration::from_secs(1));
        cluster.status().contains("hot_1_3")
    });
    cluster.instances[1..].iter_mut().for_each(|instance| instance.restart().expect("the instance restarts"));
    cluster.until("hot/1: Not reached: hot_1_3.");
    cluster.command(&["expel", "hot_1_3"]).expect("the instance never became a member");
    cluster.add_hot();
    cluster.until("All is well: 1 copy; hot/1: 3 copies.");
}

fn hot_instance(cluster: &mut Cluster) -> Server {
    let mut instance = cluster.another(0);
    instance.set_parameter("instance.tier", "hot");
    instance
}

fn fill(cluster: &Cluster) {
    let mut client = cluster.connect(0);
    client.ok("create table t (id int primary key) distributed by (id) in tier hot");
    client.ok("insert into t select generate_series(1, 100)");
}

fn assert_all_rows(cluster: &Cluster) {
    assert_eq!(cluster.connect(0).ok("select count(*) from t").value(), "100");
}

#[test]
fn instances_that_start_together_replace_themselves_after_losing_their_disks() {
    let mut cluster = Cluster::with_hot_tier(3);
    let mut hot: Vec<Server> = (0..3).map(|_| hot_instance(&mut cluster)).collect();
    thread::scope(|scope| {
        for instance in &mut hot {
            scope.spawn(|| instance.restart().expect("it finds its place"));
        }
    });
    cluster.until("All is well: 1 copy; hot/1: 3 copies.");
    fill(&cluster);
    for instance in &mut hot {
        instance.kill();
        std::fs::remove_dir_all(instance.data()).expect("it was there");
        instance.restart().expect("it joins anew");
        assert_all_rows(&cluster);
        cluster.until("All is well: 1 copy; hot/1: 3 copies.");
    }
    assert_all_rows(&cluster);
}

#[test]
fn the_only_instance_of_a_set_with_rows_needs_its_directory() {
    let mut cluster = Cluster::with_hot_tier(1);
    cluster.add_hot();
    cluster.until("hot/1: 1 copy");
    fill(&cluster);
    let hot = &mut cluster.instances[1];
    let (data, aside) = (hot.data(), hot.data().with_file_name("aside"));
    hot.kill();
    std::fs::rename(&data, &aside).expect("it is there");
    let reported = hot.refused();
    assert!(reported.contains("hot/1 has rows"), "{reported}");
    std::fs::remove_dir_all(&data).expect("it was made anew");
    std::fs::rename(&aside, &data).expect("it is there");
    hot.restart().expect("it has its rows");
    assert_all_rows(&cluster);

    cluster.instances[1].kill();
    std::fs::remove_dir_all(&data).expect("it is there");
    cluster.command(&["weight", "hot/1", "0"]).expect("the replica set exists");
    cluster.instances[1].restart().expect("its rows are given up");
    cluster.connect(0).ok("drop table t");
    cluster.command(&["weight", "hot/1", "1"]).expect("the replica set exists");
    fill(&cluster);
    assert_all_rows(&cluster);
}

#[test]
fn configured_replica_set_without_its_data_is_rejected() {
    let mut tiers = Tiers::sharded(&[]);
    let create = |name: &str| format!("create table {name} (id int primary key) distributed by (id) in tier hot");
    tiers.coordinator.connect().ok(&format!("{}; insert into t select generate_series(1, 100)", create("t")));
    let hot = &mut tiers.remote[1].instances[0];
    let (data, aside) = (hot.data(), hot.data().with_file_name("aside"));
    hot.kill();
    std::fs::rename(&data, &aside).expect("it is there");
    hot.restart().expect("the instance starts with an empty directory");
    for _ in ["while the database runs", "after its start"] {
        for statement in [create("lost").as_str(), "select count(*) from t"] {
            let error = tiers.coordinator.connect().query(statement).expect_err("the rows would not stay");
            assert!(error.code == "08000" && error.message.contains("none of the database's tables"), "{error:?}");
        }
        tiers.reconfigure();
    }

    let hot = &mut tiers.remote[1].instances[0];
    hot.kill();
    std::fs::remove_dir_all(&data).expect("it was made anew");
    std::fs::rename(&aside, &data).expect("it is there");
    hot.restart().expect("it has its rows");
    // The kill may have left the insert's part in doubt, and a read that meets it can fail with 40001.
    eventually(60, "the rows are readable", || tiers.coordinator.connect().query("select count(*) from t").is_ok());
    assert_eq!(tiers.coordinator.connect().ok("select count(*) from t").value(), "100");

    let hot = &mut tiers.remote[1].instances[0];
    hot.kill();
    std::fs::remove_dir_all(&data).expect("it is there");
    hot.restart().expect("the instance starts with an empty directory");
    tiers.coordinator.set_parameter("cluster.weights", "hot/2=0");
    tiers.reconfigure();
    tiers.coordinator.connect().ok("drop table t");
    tiers.coordinator.set_parameter("cluster.weights", "hot/2=1");
    tiers.reconfigure();
    tiers.coordinator.connect().ok(&format!("{}; insert into t select generate_series(1, 100)", create("t")));
    assert_eq!(tiers.coordinator.connect().ok("select count(*) from t").value(), "100");
}

/// The coordinator crashes before it logs the outcome, so it still expects the table that `hot/1` has dropped.
#[test]
fn in_doubt_drop_of_the_last_table_is_resolved() {
    let mut tiers = Tiers::sharded(&[]);
    let [mut client, mut other] = [(); 2].map(|()| tiers.coordinator.connect());
    let create = "create table t (id int primary key) distributed by (id) in tier hot";
    client.ok(create);
    client.ok("create table near ()");
    let (mut shard, prepared) = (tiers.connect_directly(0), "select gid from pg_prepared_xacts");
    client.ok("begin; drop table t");
    tiers.remote[1].instances[0].signal(libc::SIGSTOP);
    client.ask("commit");
    eventually(60, "hot/1 has prepared", || !shard.ok(prepared).rows.is_empty());
    // This makes the coordinator's own prepare record durable.
    other.ok("insert into near default values");
    tiers.coordinator.kill();
    tiers.remote[1].instances[0].signal(libc::SIGCONT);
    let gid = shard.ok(prepared).text();
    shard.ok(&format!("commit prepared '{gid}'"));

    tiers.reconfigure();
    let mut client = tiers.coordinator.connect();
    client.ok(&format!("{create}; insert into t select generate_series(1, 100)"));
    assert_eq!(client.ok("select count(*) from t").value(), "100");
}

fn with_two_sets() -> Cluster {
    let mut cluster = Cluster::with_hot_tier(1);
    (0..2).for_each(|_| cluster.add_hot());
    cluster.until("hot/2: 1 copy");
    cluster
}

/// Expels `hot_2_1` and leaves its process running.
fn expel_second_set(cluster: &Cluster) {
    cluster.command(&["expel", "hot_2_1"]).expect("hot/1 takes its rows");
    eventually(60, "it has left", || !cluster.status().contains("hot_2_1"));
}

#[test]
fn session_distinguishes_a_removed_replica_set_from_a_new_one_of_the_same_name() {
    let mut cluster = with_two_sets();
    let mut client = cluster.connect(0);
    client.ok("create table old (id int primary key) distributed by (id) in tier hot; drop table old");
    expel_second_set(&cluster);
    cluster.add_hot();
    cluster.until("All is well: 1 copy; hot/1: 1 copy; hot/2: 1 copy.");
    client.ok("create table t (id int primary key) distributed by (id) in tier hot");
    client.ok("insert into t select generate_series(1, 100)");
    assert_all_rows(&cluster);
}

/// A replica set in the transaction's snapshot takes part in its commit only if a statement has used it.
#[test]
fn removed_replica_set_takes_no_part_in_a_commit() {
    let cluster = with_two_sets();
    let mut client = cluster.connect(0);
    client.ok("create table t (id int primary key, n int unique) distributed by (id) in tier hot");
    client.ok("create table near (id int)");
    client.ok("begin isolation level repeatable read; insert into near values (1)");
    expel_second_set(&cluster);
    client.ok("commit");
    client.ok("begin isolation level repeatable read; insert into near values (2); commit");
    assert_eq!(client.ok("select id from near order by id").text(), "1;2");
}
