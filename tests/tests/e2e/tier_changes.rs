//! Online changes of tiers, replica sets and table placement.

use std::sync::atomic::{AtomicBool, Ordering};
use std::thread;

use cairn_tests::{Client, Cluster, Tiers, eventually};

const SETS: &str =
    "select name, copies, copies_wanted, weight from cairn_replicaset where tier <> 'default' order by 1";

/// Starts an instance with a peer address and these settings.
fn join(cluster: &mut Cluster, parameters: &[(&str, &str)]) {
    let mut instance = cluster.another(1);
    // These tests expect no failover.
    instance.set_parameter("cluster.election_timeout_ms", "5000");
    parameters.iter().for_each(|(key, value)| instance.set_parameter(key, value));
    instance.restart().unwrap_or_else(|error| panic!("an instance did not start: {error}"));
    cluster.instances.push(instance);
}

/// Starts a cluster of one instance without tiers.
pub(crate) fn alone() -> Cluster {
    let mut cluster = Cluster::default();
    let mut first = cluster.another(1);
    first.set_parameter("instance.peer", &format!("127.0.0.1:{}", cluster.peers[0]));
    first.restart().unwrap_or_else(|error| panic!("the first instance did not start: {error}"));
    cluster.instances.push(first);
    cluster.wait_until_healthy(1);
    cluster
}

fn until(client: &mut Client, query: &str, wanted: &str) {
    eventually(60, &format!("{query} answers {wanted}"), || client.query(query).is_ok_and(|it| it.text() == wanted));
}

#[test]
fn a_tier_is_made_and_changed_without_a_restart() {
    let mut cluster = alone();
    let (mut client, mut early) = (cluster.connect(0), cluster.connect(0));
    client.ok("create table near (v int); insert into near values (1)");
    let mut idle = cluster.connect(0);
    idle.ok("update near set v = 1");
    assert_eq!(early.ok("begin isolation level repeatable read; select v from near").value(), "1");

    assert!(cluster.command(&["tier", "warm"]).expect("it is new").contains("replication factor of tier warm is 1."));
    (0..2).for_each(|_| join(&mut cluster, &[("instance.tier", "warm")]));
    cluster.until("warm/1: 1 copy; warm/2: 1 copy.");
    client.ok("create table item (id int primary key) distributed by (id) in tier warm");
    client.ok("begin; update near set v = 2; insert into item select generate_series(1, 3000); commit");
    assert_eq!(early.ok("select v from near").value(), "1", "the snapshot is unchanged");
    assert_eq!(early.err("select count(*) from item"), "40001", "the new replica sets cannot serve the old snapshot");
    assert_eq!(cluster.connect(2).ok("select count(*) from item").value(), "3000");
    assert_eq!(idle.ok("select count(*) from item").value(), "3000", "its last transaction knew no tiers");

    cluster.command(&["weight", "warm/2", "2"]).expect("the replica set exists");
    let shares = "select cluster, buckets, buckets_wanted from cairn_share order by 1";
    until(&mut client, shares, "warm/1,1000,1000;warm/2,2000,2000");
    assert_eq!(client.ok("select replicaset from cairn_share order by 1").text(), "warm/1;warm/2");
    let rows = "select sum(rows), max(rows) > 1.5 * min(rows) from cairn_replicaset where tier = 'warm'";
    until(&mut client, rows, "3000,t");

    // Any instance accepts the command, and the change survives a restart.
    cluster.ask(1, &["tier", "warm", "--copies", "2"]).expect("the tier exists");
    cluster.until("warm/1: 1 of 2 replicas");
    cluster.instances[0].restart().expect("the server restarts");
    join(&mut cluster, &[("instance.tier", "warm")]);
    let mut client = cluster.connect(0);
    until(&mut client, SETS, "warm/1,2,2,1;warm/2,1,2,2");
    until(&mut client, "select replicas, replication_factor from cairn_replicaset where name = 'warm/2'", "1,2");
    let instances = "select replicaset, name, role from cairn_instance join cairn_raft on instance = name order by 2";
    let all = "default_1,default_1_1,leader;warm/1,warm_1_1,leader;warm/1,warm_1_2,follower;warm/2,warm_2_1,leader";
    until(&mut client, instances, all);
    assert_eq!(client.ok("select count(*) from item").value(), "3000");

    for (command, reason) in [
        (&["tier", "warm", "--rows", "false"][..], "cannot disable row storage for tier \"warm\""),
        (&["tier", "warm", "--copies", "0"], "replication factor must be between 1 and 9"),
        (&["tier", "default", "--copies", "2"], "belongs to the primary replica set"),
        (&["tier", "a/b"], "letters, digits"),
        (&["weight", "warm/3", "1"], "replica set \"warm/3\" does not exist"),
        (&["weight", "warm/1", "5000"], "between 0 and 1000"),
    ] {
        let error = cluster.command(command).expect_err("the command is invalid");
        assert!(error.contains(reason), "{command:?}: {error}");
    }

    cluster.instances[2].kill();
    let silent = "select leader is null, copies, copies_wanted, weight from cairn_replicaset where name = 'warm/2'";
    assert_eq!(client.ok(silent).text(), "t,0,2,2");
    until(&mut client, "select name from cairn_instance where not online", "warm_2_1");
}

#[test]
fn instances_without_rows_take_clients_or_vote() {
    let tiers = ("cluster.tier", "{compute: {bucket_count: 0}, witness: {bucket_count: 0, can_vote: true}}");
    let mut cluster = Cluster::default();
    join(&mut cluster, &[tiers, ("cluster.default_replication_factor", "1")]);
    join(&mut cluster, &[("instance.tier", "compute")]);
    cluster.until("compute/1: 1 copy.");
    let mut client = cluster.connect(1);
    assert_eq!(client.err("create table item (id int) in tier compute"), "55000");
    client.ok("create table item (id int primary key) distributed globally; insert into item values (1)");
    assert_eq!(cluster.connect(0).ok("select id from item").value(), "1");
    until(&mut client, "select rows from cairn_replicaset where tier = 'compute'", "0");

    cluster.command(&["copies", "2"]).expect("it may keep more");
    join(&mut cluster, &[tiers]);
    join(&mut cluster, &[tiers, ("instance.tier", "witness")]);
    cluster.until("2 copies and an arbiter; compute/1: 1 copy.");
    cluster.command(&["expel", "compute_1_1"]).expect("it has nothing");
    eventually(30, "the instance is no longer listed", || !cluster.status().contains("compute_1_1"));
}

#[test]
fn replicas_are_placed_in_different_failure_domains() {
    let mut cluster = Cluster::with_hot_tier(2);
    for rack in ["rack=1", "rack=1", "rack=2"] {
        join(&mut cluster, &[("instance.tier", "hot"), ("instance.failure_domain", rack)]);
    }
    cluster.until("hot/2: 1 of 2 replicas: start more instances with --peer, in other failure domains.");
    let places = "select replicaset, failure_domain from cairn_instance where tier = 'hot' order by 1, 2";
    until(&mut cluster.connect(0), places, "hot/1,rack=1;hot/1,rack=2;hot/2,rack=1");
}

#[test]
fn view_lists_prepared_transactions_with_their_replica_set() {
    let cluster = Cluster::with_hot_tier(1);
    let mut client = cluster.connect(0);
    client.ok("create table item (id int)");
    client.ok("begin; insert into item values (1); prepare transaction 'open'");
    let shown = "select replicaset, gid, prepared <= now() from cairn_prepared";
    assert_eq!(client.ok(shown).text(), "default_1,open,t");
    client.ok("commit prepared 'open'");
    assert_eq!(client.ok(shown).text(), "");
}

#[test]
fn a_table_changes_its_tier_and_its_engine_while_it_is_written() {
    let mut cluster = Cluster::with_hot_tier(1);
    cluster.command(&["tier", "cold"]).expect("it is new");
    ["hot", "hot", "cold"].into_iter().for_each(|tier| join(&mut cluster, &[("instance.tier", tier)]));
    cluster.until("hot/1: 1 copy; hot/2: 1 copy; cold/1: 1 copy.");
    let (mut client, mut writer) = (cluster.connect(0), cluster.connect(0));
    client.ok("create table item (id int primary key, v int) distributed by (id) in tier hot");
    client.ok("insert into item select i, 0 from generate_series(0, 2999) i");
    let stop = AtomicBool::new(false);
    let written = thread::scope(|scope| {
        let writes = scope.spawn(|| {
            let mut written = 0;
            while !stop.load(Ordering::Relaxed) {
                match writer.query(&format!("update item set v = v + 1 where id = {}", written * 7 % 3000)) {
                    Ok(answer) => {
                        assert_eq!(answer.tag, "UPDATE 1");
                        written += 1;
                    }
                    Err(failure) => assert_eq!(failure.code, "40001", "{}", failure.message),
                }
                thread::sleep(std::time::Duration::from_millis(5));
            }
            written
        });
        let changes =
            ["set using vinyl", "set tier cold"].map(|change| client.query(&format!("alter table item {change}")));
        stop.store(true, Ordering::Relaxed);
        changes.into_iter().for_each(|done| drop(done.expect("the table changes")));
        writes.join().expect("the thread does not panic")
    });
    assert_eq!(client.ok("select engine, tier, clusters from cairn_table").text(), "vinyl,cold,{cold/1}");
    assert_eq!(client.ok("select replicasets from cairn_table").text(), "{cold/1}");
    assert_eq!(client.ok("select count(*), sum(v) from item").text(), format!("3000,{written}"));
}

#[test]
fn row_can_be_referenced_as_soon_as_it_is_acknowledged() {
    let mut cluster = Cluster::with_hot_tier(1);
    (0..2).for_each(|_| cluster.add_hot());
    cluster.until("hot/1: 1 copy; hot/2: 1 copy.");
    let mut client = cluster.connect(0);
    client.ok("create table parent (name varchar(9) primary key, mail text unique) distributed by (name) in tier hot");
    client.ok(
        "create table child (id int primary key, parent varchar(9) references parent) distributed by (id) in tier hot",
    );
    for id in 0..60 {
        client.ok(&format!("insert into parent values ('p{id}', 'm{id}')"));
        client.ok(&format!("insert into child values ({id}, 'p{id}')"));
    }
    let plan = client.ok("explain select * from parent where name = 'p7'").text();
    assert!(plan.contains("(replica sets: 1 of 2, buckets: 1 of 3000)"), "{plan}");
}

#[test]
fn every_database_can_have_sharded_tables() {
    let tiers = Tiers::sharded(&[]);
    let mut client = tiers.coordinator.connect();
    let connect = |name| Client::connect_to(tiers.coordinator.port(), name).expect("it is there");
    let there =
        |nth| tiers.connect_directly(nth).ok("select count(*) from pg_database where datname like 'cairn%'").text();
    let create = "create table item (id int primary key) distributed by (id) in tier hot";
    client.ok("create database shop");
    connect("shop").ok(&format!("{create}; insert into item select generate_series(1, 100)"));

    client.ok("alter database shop rename to store");
    client.ok("create database shop");
    connect("shop").ok(&format!("{create}; insert into item values (7)"));
    assert_eq!(connect("store").ok("select count(*) from item").value(), "100");
    assert_eq!(connect("shop").ok("select count(*) from item").value(), "1");
    let sizes = "select n_live_tup, pg_table_size(relid) > 100 from pg_stat_user_tables";
    until(&mut connect("store"), sizes, "100,t");
    assert_eq!(client.err("create database twin template store"), "0A000");

    assert_eq!([there(0), there(1)], ["2", "2"]);
    client.ok("drop database store");
    assert_eq!([there(0), there(1)], ["1", "1"]);
    assert_eq!(connect("shop").ok("select id from item").value(), "7");
}

#[test]
fn stale_global_table_replica_is_rebuilt() {
    const JOINED: &str = "select v from far join small using (id)";
    let mut tiers = Tiers::start(&[]);
    let mut client = tiers.coordinator.connect();
    client.ok(
        "create table small (id int primary key, v text) distributed globally; insert into small values (1, 'old')",
    );
    let has_copy = |tiers: &Tiers| tiers.connect_directly(0).query("select v from small").is_ok();
    eventually(60, "the replica set has a replica of the table", || has_copy(&tiers));
    // Wait for the catalog lock. The replica is registered once that is released.
    client.ok("create table later (id int)");
    tiers.coordinator.set_parameter("cluster.tiers", "");
    tiers.coordinator.kill();
    tiers.coordinator.restart().expect("it starts without the cluster");
    let mut client = tiers.coordinator.connect();
    eventually(60, "the table can be changed", || client.query("update small set v = 'new'").is_ok());
    tiers.coordinator.kill();
    tiers.reconfigure();
    let mut client = tiers.coordinator.connect();
    client.ok("create table far (id int primary key) in tier cold");
    client.ok("insert into far values (1)");
    eventually(60, "the copy is new", || {
        assert_eq!(client.ok(JOINED).value(), "new");
        tiers.connect_directly(0).query("select v from small").is_ok_and(|copy| copy.text() == "new")
    });
}

#[test]
fn leftover_remote_table_does_not_block_a_rename() {
    let mut tiers = Tiers::start(&[]);
    let mut client = tiers.coordinator.connect();
    client.ok("create schema next; create table one (id int primary key) distributed globally; \
               create table next.one (id int primary key) distributed globally");
    eventually(60, "the replica set has replicas of the tables", || {
        tiers.connect_directly(0).query("select from one, next.one").is_ok()
    });
    // Wait until the coordinator has durably registered the replicas.
    client.ok("create table later (id int)");
    tiers.coordinator.set_parameter("cluster.tiers", "");
    tiers.coordinator.restart().expect("it starts without the cluster");
    let mut client = tiers.coordinator.connect();
    eventually(60, "the tables are dropped only on the coordinator", || {
        client.query("drop table one, next.one").is_ok()
    });
    tiers.reconfigure();

    let mut client = tiers.coordinator.connect();
    tiers.connect_directly(0).ok("create table theirs as select 7 as id");
    client.ok("create table new (id int primary key) in tier cold; insert into new values (1)");
    assert_eq!(client.err("alter table new rename to theirs"), "42P07");
    client.ok("alter table new rename to one; alter table one set schema next");
    assert_eq!(client.ok("select id from next.one").value(), "1");
    assert_eq!(tiers.connect_directly(0).ok("select id from theirs").value(), "7");
}

/// A transaction with NOTIFY cannot be prepared on the coordinator, which therefore commits after the participants have
/// prepared.
#[test]
fn distributed_transaction_with_notify_is_atomic() {
    let tiers = Tiers::start(&[]);
    let [mut client, mut other] = [(); 2].map(|()| tiers.coordinator.connect());
    client.ok("create table here (n int); create table there (n int) in tier cold; insert into there values (1)");
    client.ok("begin; table here; drop table there; notify chan");
    other.ok("insert into here values (1)");
    assert_eq!(client.err("commit"), "40001");
    assert_eq!(client.ok("table there").text(), "1");
    client.ok("begin; alter table there add m int; update there set m = 2; notify chan; commit");
    assert_eq!(other.ok("table there").text(), "1,2");
}
