//! Instances that are started with only `--peer` form replica sets, and `DISTRIBUTED BY` uses all of them.

use std::sync::atomic::{AtomicBool, Ordering::SeqCst};

use cairn_tests::full_disk::{FillDisk, Preloaded};
use cairn_tests::{Client, Cluster, Server, eventually};

use crate::replicated_shards::retried;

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

#[test]
fn only_a_new_directory_shards_over_its_cores_without_in_tier() {
    const PLACED: &str =
        "create table item (id int primary key) distributed by (id); create table plain (id int primary key);
        select tablename, replicaset from cairn_share where replicaset like 'cores%' order by 2";
    for (first_start, expected) in [
        (&["instance.shard_per_core=on"][..], "item,cores/1;item,cores/2"),
        (&["instance.shard_per_core=on", "cluster.tier.default.sharded=false"], ""),
        (&[], ""),
    ] {
        let mut server = Server::start(&[first_start, &["instance.cores=2"]].concat());
        server.set_parameter("instance.shard_per_core", "on");
        server.restart().expect("the server restarts");
        assert_eq!(server.connect().ok(PLACED).text(), expected, "{first_start:?}");
    }
}

#[test]
#[ignore = "make rebalancing"]
fn status_names_a_full_destination_and_a_set_can_be_expelled_during_the_move() {
    let mut cluster = found(1, Some("true"));
    let port = cluster.instances[0].port();
    add_at_once(&mut cluster, 1);
    cluster.connect(0).ok("create table item (id int primary key, pad text) distributed by (id)");
    wait_until_even(port, "item", 2);
    cluster.connect(0).ok("insert into item select id, repeat(md5(id::text), 60) from generate_series(1, 10000) id");
    let mut third = cluster.another(0);
    third.set_parameter("instance.wal.device", "portable");
    third.set_parameter("instance.wal.segment_bytes", "1M");
    let disk = Preloaded::new(&mut third);
    cluster.admit(third);
    disk.fill();
    cluster.until("default_shards_3_1 stopped");
    let status = cluster.status();
    assert!(status.contains("No space left on device"), "{status}");
    println!("{status}");

    cluster.command(&["expel", "default_shards_2_1"]).expect("a source is expelled");
    disk.free();
    cluster.instances[2].restart().expect("the destination restarts");
    eventually(240, "the replica set is removed", || !cluster.status().contains("default_shards_2_1"));
    cluster.instances[1].kill();
    wait_until_even(port, "item", 2);
    assert_eq!(
        ask(port, "select count(*), count(distinct id) from item where pad = repeat(md5(id::text), 60)"),
        "10000,10000"
    );
    assert!(!cluster.status().contains("stopped"));
}

#[test]
#[ignore = "make cluster-size"]
fn transfers_balance_on_thirty_two_instances() {
    const TRANSFERS: usize = 20;
    let mut cluster = found(2, None);
    [7, 8, 8, 8].into_iter().for_each(|count| add_at_once(&mut cluster, count));
    cluster.until("; default_shards/16: 2 copies.");
    let first = &cluster.instances[0];
    retried(
        first,
        "create table if not exists account (id int primary key, balance int) distributed by (id);
        create table if not exists receipt (id int primary key) distributed by (id);
        insert into account select generate_series(0, 999), 0 on conflict do nothing",
    );
    assert_eq!(retried(first, "select count(*) from cairn_share where buckets in (187, 188)"), "32");
    // Four clients each use eight instances in turn. A receipt makes the retry of a transfer harmless.
    let transfer_through = |instance: usize| {
        for id in instance * TRANSFERS..(instance + 1) * TRANSFERS {
            let transfer = format!(
                "insert into receipt values ({id});
                update account set balance = balance - 1 where id = {};
                update account set balance = balance + 1 where id = {} returning 'done'",
                id * 7 % 500,
                500 + id * 11 % 500
            );
            eventually(120, "a transfer commits", || {
                matches!(ask(cluster.instances[instance].port(), &transfer).as_str(), "done" | "23505")
            });
        }
        assert_eq!(retried(&cluster.instances[instance], "select count(*), sum(balance) from account"), "1000,0");
    };
    std::thread::scope(|scope| {
        for client in 0..4 {
            scope.spawn(move || (client..32).step_by(4).for_each(transfer_through));
        }
    });
    let totals = "select sum(balance), (select count(*) from receipt) from account where id >= 500";
    assert_eq!(retried(first, totals), format!("{0},{0}", 32 * TRANSFERS));
}

#[test]
fn every_read_port_serves_whole_tables() {
    let mut cluster = found(1, Some("true"));
    let (mut joiner, read_port) = (cluster.another(0), cairn_tests::server::free_port());
    joiner.set_parameter("instance.pg.read_listen", &format!("127.0.0.1:{read_port}"));
    cluster.admit(joiner);
    let port = cluster.instances[0].port();
    cluster.connect(0).ok("create table t (id int primary key) distributed by (id)");
    wait_until_even(port, "t", 2);
    cluster.connect(0).ok("insert into t select generate_series(1, 50)");
    let mut reader = Client::connect(read_port).expect("the read port takes clients");
    assert_eq!(reader.ok("select count(*) from t").text(), "50");
    reader.ok("insert into t select generate_series(300, 319)");
    let mut client = cluster.connect(0);
    (300..320).for_each(|id| assert_eq!(client.ok(&format!("select count(*) from t where id = {id}")).text(), "1"));
}
