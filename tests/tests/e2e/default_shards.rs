//! Instances that are started with only `--peer` form replica sets, and `DISTRIBUTED BY` uses all of them.

use std::sync::atomic::{AtomicBool, Ordering::SeqCst};

use cairn_tests::{Client, Cluster, Server, eventually};

/// Founds a cluster with Picodata's options: the founder is its own peer.
fn found(factor: usize, sharded: Option<&str>) -> Cluster {
    let mut cluster = Cluster::default();
    let mut founder = cluster.another(factor);
    founder.set_parameter("instance.peer", &format!("127.0.0.1:{}", cluster.peers[0]));
    founder.set_parameter("cluster.election_timeout_ms", "5000");
    sharded.into_iter().for_each(|value| founder.set_parameter("cluster.tier.default.sharded", value));
    cluster.admit(founder);
    cluster
}

fn add_at_once(cluster: &mut Cluster, count: usize) {
    let mut new = Vec::from_iter((0..count).map(|_| cluster.another(0)));
    std::thread::scope(|scope| {
        for instance in &mut new {
            instance.set_parameter("cluster.election_timeout_ms", "5000");
            scope.spawn(move || instance.restart().expect("the instance joins"));
        }
    });
    cluster.instances.extend(new);
}

/// Returns a query's rows or its SQLSTATE. It uses a new session, because leaders may move.
fn ask(port: u16, query: &str) -> String {
    let answer = Client::connect(port).map(|mut client| client.query(query));
    answer.map(|answer| answer.map_or_else(|error| error.code, |rows| rows.text())).unwrap_or_default()
}

fn wait_until_even(port: u16, table: &str, sets: usize) {
    let shares = format!("select buckets, state from cairn_share where tablename = '{table}'");
    let even = vec![format!("{},balanced", 3000 / sets); sets].join(";");
    eventually(240, "the table is spread evenly", || {
        std::thread::sleep(std::time::Duration::from_millis(300));
        ask(port, &shares) == even
    });
}

fn grow_under_load(additions: &[usize]) {
    let mut cluster = found(2, None);
    cluster.connect(0).ok("create table item (id int primary key) using memtx distributed by (id);
        insert into item select generate_series(-200, -1)");
    let (port, is_done) = (cluster.instances[0].port(), std::sync::Arc::new(AtomicBool::new(false)));
    let stops = is_done.clone();
    let writer = std::thread::spawn(move || {
        let is_acknowledged = |id: &String| {
            std::thread::sleep(std::time::Duration::from_millis(100));
            ask(port, &format!("insert into item values ({id}) returning id")) == *id
        };
        Vec::from_iter((0..5_000).take_while(|_| !stops.load(SeqCst)).map(|id| id.to_string()).filter(is_acknowledged))
    });
    for count in additions {
        add_at_once(&mut cluster, *count);
        match cluster.instances.len() / 2 {
            1 => cluster.wait_until_healthy(2),
            sets => wait_until_even(port, "item", sets),
        }
    }
    is_done.store(true, SeqCst);
    let written = writer.join().expect("the writer ends");
    let count = format!("select count(*) from item where id < 0 or id in ({})", written.join(", "));
    eventually(60, "no row is lost", || ask(port, &count) == (200 + written.len()).to_string());
    println!("{} inserts\n{}", written.len(), cluster.status());
}

#[test]
fn four_instances_that_start_together_form_two_replica_sets() {
    grow_under_load(&[3]);
}

#[test]
#[ignore = "takes minutes: make rebalancing"]
fn two_four_and_eight_instances_form_one_two_and_four_replica_sets() {
    grow_under_load(&[1, 2, 4]);
}

#[test]
fn only_tables_with_the_clause_move_and_an_expelled_set_returns_its_rows() {
    let mut cluster = found(1, None);
    let (mut client, port) = (cluster.connect(0), cluster.instances[0].port());
    client
        .ok("create table old (id int primary key) distributed by (id); insert into old select generate_series(1, 20)");
    cluster.command(&["tier", "default", "--sharded", "true"]).expect("the tier is sharded");
    client.ok("create table plain (id int primary key);
        create table pinned (id int primary key) distributed by (id) in tier default;
        create table stuck (id int primary key, other plain) distributed by (id);
        create table item (id int primary key references old, code int unique) distributed by (id);
        create table event (id int) partition by list (id) distributed by (id);
        create table event_1 partition of event default;
        insert into item select id, id from old; insert into event table old");
    add_at_once(&mut cluster, 1);
    ["item", "event_1"].iter().for_each(|table| wait_until_even(port, table, 2));
    cluster.until("cannot shard public.stuck: using a table's row type");
    client.ok("alter table stuck set tier default");
    let moved = "select distinct tablename from cairn_share where tablename in ('old', 'plain', 'pinned', 'stuck', 'late') order by 1";
    assert_eq!(client.ok(moved).text(), "");
    client.ok("alter table old set tier default distributed by (id)");
    client.ok("create table late (id int) distributed by (id); insert into old select generate_series(21, 25)");
    assert_eq!(client.ok(moved).text(), "late;old");
    (21..=25).for_each(|id| assert_eq!(client.err(&format!("insert into item values ({id}, 1)")), "23505"));
    let directory = tempfile::tempdir().expect("a temporary directory");
    let backup = directory.path().join("backup");
    client.ok(&format!("backup to '{}'", backup.display()));
    cluster.command(&["expel", "default_shards_2_1"]).expect("the instance is expelled");
    eventually(240, "the replica set is removed", || !cluster.status().contains("default_shards_2_1"));
    cluster.instances[1].kill();
    let count = "select count(*) from item natural join old natural join event";
    assert_eq!(ask(port, count), "20");

    cluster = Cluster::default();
    for part in ["", "tiers/default_shards-1", "tiers/default_shards-2"] {
        let mut instance = cluster.another(1);
        instance.set_parameter("instance.peer", &format!("127.0.0.1:{}", cluster.peers[0]));
        instance.take_copy(&backup.join(part));
        cluster.admit(instance);
    }
    assert_eq!(cluster.connect(0).ok(count).text(), "20");
}

#[test]
fn an_unsharded_cluster_keeps_its_spares_whatever_its_later_configuration() {
    let mut cluster = found(2, Some("false"));
    cluster.instances[0].set_parameter("cluster.tier.default.sharded", "true");
    cluster.instances[0].restart().expect("the founder restarts");
    add_at_once(&mut cluster, 2);
    cluster.until("  spare ");
    assert!(!cluster.status().contains("default_shards"));
}

#[test]
fn a_standalone_server_loads_the_tables_of_a_sharded_default_tier() {
    let server = Server::start(&["cluster.tier.default.sharded=false", "instance.memory=true"]);
    let script = "set default_table_access_method = 'memtx DISTRIBUTED BY (id) IN TIER default_shards';
        create table item (id int); select count(*) from cairn_table where tablename = 'item' and tier is null";
    assert_eq!(server.connect().ok(script).text(), "1");
}
