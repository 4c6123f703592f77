//! Bucket moves under faults, in stored data and across an upgrade, and tiers with more buckets.

use std::path::PathBuf;

use cairn_tests::full_disk::{FillDisk, Preloaded};
use cairn_tests::{Client, Cluster, Server, eventually, server};

use super::transfers::{SCHEMA, Transfers};
use crate::fixture_objects::{SMALL_FILES, fixtures, pack, unpack};

const FILL: &str = "insert into account select generate_series(121, 4000), 0";
const PERCENT: &str = "select min(percent) from cairn_share where tablename = 'account'";

#[track_caller]
fn until_shares(client: &mut Client, wanted: &str) {
    let query = "select buckets from cairn_share where tablename = 'account' order by replicaset";
    eventually(120, wanted, || client.query(query).is_ok_and(|found| found.text() == wanted));
}

/// Leaves the client in a block whose lock has stopped the move part of the way.
fn stop_midway(client: &mut Client) {
    eventually(120, "some rows have moved", || {
        client.ok("commit; begin isolation level read committed; lock table account in share mode");
        !["0", "100"].contains(&client.ok(PERCENT).value())
    });
}

#[track_caller]
fn assert_complete(client: &mut Client) {
    assert_eq!(client.ok("select count(*), sum(id), sum(balance) from account").text(), "4000,8002000,0");
    let keys = Vec::from_iter((1..=4000).step_by(40).map(|id| id.to_string())).join(", ");
    assert_eq!(client.ok(&format!("update account set balance = balance where id in ({keys})")).tag, "UPDATE 100");
}

#[test]
fn status_names_the_remedy_for_a_full_and_for_an_expelled_destination() {
    let mut cluster = Cluster::with_hot_tier(1);
    cluster.add_hot();
    let mut admin = cluster.connect(0);
    admin.ok(SCHEMA);
    admin.ok("alter table account add note text default repeat('x', 2000)");
    admin.ok(FILL);
    let mut destination = cluster.another(1);
    for (key, value) in [("tier", "hot"), ("wal.device", "portable"), ("wal.segment_bytes", "1M")] {
        destination.set_parameter(&format!("instance.{key}"), value);
    }
    let disk = Preloaded::new(&mut destination);
    cluster.admit(destination);
    stop_midway(&mut admin);
    disk.fill();
    admin.ok("commit");
    // An instance stops when it cannot extend its Raft log.
    for line in ["No space left on device", "cannot move rows from hot/1 to hot/2", "; the move then continues"] {
        cluster.until(line);
    }
    assert_eq!(admin.ok("update account set balance = 0 where id in (3997, 3998, 3999, 4000)").tag, "UPDATE 4");

    cluster.command(&["expel", "hot_2_1"]).expect("hot/1 can take its rows");
    cluster.until("Replica set hot/2 is expelled but still has tables: keep it running");
    cluster.instances[2].kill();
    disk.free();
    cluster.instances[2].restart().expect("there is space again");
    until_shares(&mut admin, "3000");
    assert_complete(&mut admin);
}

#[track_caller]
fn until_balanced(client: &mut Client, shares: &str) {
    let query = "select buckets from cairn_share where tablename = 'account' and not exists \
                 (select from cairn_share where state <> 'balanced') order by replicaset";
    eventually(120, shares, || client.query(query).is_ok_and(|found| found.text() == shares));
}

#[test]
fn a_cancelled_move_returns_its_rows() {
    let mut cluster = Cluster::with_coordinators(1, 2);
    let mut admin = cluster.connect(0);
    admin.ok(SCHEMA);
    admin.ok(FILL);
    let cancel = |cluster: &Cluster, tier: &[&str]| cluster.command(&[&["cancel-rebalancing"], tier].concat());
    assert!(cancel(&cluster, &[]).expect("nothing is due").contains("No buckets are moving"));
    assert!(cancel(&cluster, &["warm"]).expect_err("no such tier").contains("tier \"warm\" has no replica sets"));
    assert!(cancel(&cluster, &["default"]).expect_err("no buckets").contains("tier \"default\" is not sharded"));

    // Before the move can begin.
    let mut holder = cluster.connect_accepted(1);
    let process = holder.ok("select pg_backend_pid()").value().to_owned();
    holder.ok("begin; update account set balance = 0 where id = 4000");
    cluster.command(&["weight", "hot/2", "3"]).expect("the replica set exists");
    cluster.until(&format!("waits for the transaction of process {process} on another instance"));
    assert!(cancel(&cluster, &["hot"]).expect("a move is due").contains("hot/1=1, hot/2=1"));
    holder.ok("commit");
    until_balanced(&mut admin, "1500;1500");

    // Part of the way to a new replica set, with a crash of the catalog leader afterwards.
    cluster.add_hot();
    stop_midway(&mut admin);
    let answer = cluster.ask(1, &["cancel-rebalancing"]).expect("a shard redirects the command");
    assert!(answer.contains("hot/1=1, hot/2=1, hot/3=0"), "{answer}");
    let wanted = "select buckets, buckets_wanted from cairn_share where tablename = 'account' order by replicaset";
    assert_eq!(admin.ok(wanted).text(), "1500,1500;1500,1500;0,0");
    cluster.instances[0].kill();
    cluster.instances[0].restart().expect("the instance restarts");
    let mut admin = cluster.connect(0);
    let transfers = Transfers::start(&cluster);
    until_balanced(&mut admin, "1500;1500");
    transfers.go_on();
    transfers.check(&mut admin, &["40001", "40P01"]);
    assert_complete(&mut admin);
    assert_eq!(admin.ok("check table account").text(), "");

    admin.ok("begin isolation level read committed; lock table account in share mode");
    cluster.command(&["expel", "hot_2_1"]).expect("hot/1 can take its rows");
    assert!(cancel(&cluster, &[]).expect_err("hot/2 must be emptied").contains("\"hot/2\" is expelled"));
}

#[test]
fn a_greater_bucket_count_splits_buckets_without_moving_rows() {
    let mut cluster = Cluster::with_coordinators(1, 2);
    let mut admin = cluster.connect(0);
    admin.ok(SCHEMA);
    admin.ok("create table slot (id int primary key) with (distribution_hash = redis) distributed by (id) in tier hot");
    admin.ok("insert into slot select id from account");
    let buckets = |parts: u32| {
        format!(
            "select cairn_bucket('account', id) / {parts}, cairn_bucket('slot', id) from generate_series(1, 120) id"
        )
    };
    let before = admin.ok(&buckets(1)).text();
    cluster.instances[0].terminate();
    cluster.instances[0].set_parameter("cluster.tier.hot.bucket_count", "60000");
    cluster.instances[0].restart().expect("the count is accepted");
    let mut admin = cluster.connect(0);
    until_shares(&mut admin, "30000;30000");
    assert_eq!(admin.ok(&buckets(20)).text(), before);
    assert_eq!(admin.ok("select bucket_count from _pico_tier where name = 'hot'").value(), "60000");
    // The drivers' tests have the same key.
    assert_eq!(admin.ok("select cairn_bucket('account', 1)").value(), "36235");

    cluster.command(&["weight", "hot/2", "6"]).expect("the replica set exists");
    until_shares(&mut admin, "8572;51428");
    for (table, ends) in [("account", "8571;59999"), ("slot", "428;2999")] {
        assert_eq!(admin.ok(&format!("select last_bucket from cairn_shard_map('{table}')")).text(), ends);
        assert_eq!(admin.ok(&format!("check table {table}")).text(), "");
        assert_eq!(cluster.connect(1).ok(&format!("select count(*) from {table}")).value(), "120");
    }
}

fn per_core(cores: &str) -> Server {
    let mut server = Server::prepare(&[&SMALL_FILES[..], &["instance.shard_per_core=on"]].concat());
    server.set_parameter("instance.cores", cores);
    server
}

/// Writes a server that was killed while it grew from two shards to eight.
pub(crate) fn write_fixture(name: &str) {
    let mut server = per_core("2");
    if name != "buckets-1" {
        server.set_parameter("settings.cairn.bucket_counts", "cores=60000");
    }
    server.restart().expect("the server starts");
    server.connect().ok(&format!("{}; {FILL}", SCHEMA.replace("hot", "cores")));
    server.terminate();
    server.set_parameter("instance.cores", "8");
    server.restart().expect("the server starts");
    let mut holder = server.connect();
    stop_midway(&mut holder);
    server.kill();
    pack(&server.data(), name);
}

#[test]
fn stored_moves_continue() {
    for (fixture, share) in fixtures("buckets-1").iter().zip(["375"]).chain(fixtures("buckets-2").iter().zip(["7500"]))
    {
        let mut server = per_core("8");
        unpack(fixture, &server.data());
        server.restart().expect("the directory opens");
        let client = &mut server.connect();
        assert_complete(client);
        until_shares(client, &[share; 8].join(";"));
        client.ok("drop table transfer");
        server.kill();
        server.restart().expect("the directory opens again");
        assert_complete(&mut server.connect());
        assert_eq!(server.connect().ok("check table account").text(), "");
    }
}

#[test]
#[ignore = "needs b8eb0740: make upgrade-protocols"]
fn moves_continue_through_a_rolling_upgrade() {
    let old = PathBuf::from(std::env::var_os("CAIRN_OLD_BIN").expect("CAIRN_OLD_BIN names the earlier release"));
    let mut cluster = Cluster::of_release(&old);
    cluster.connect(0).ok(&format!("{SCHEMA}; {FILL}"));
    let transfers = Transfers::start(&cluster);
    // The old leader begins two moves, the new one a third beside an old instance, and the fourth has cursors.
    for (instance, weight, shares) in
        [(1, "2", "1000;2000"), (0, "1", "1500;1500"), (2, "2", "1000;2000"), (2, "1", "1500;1500")]
    {
        transfers.go_on();
        let mut holder = cluster.connect(0);
        cluster.command(&["weight", "hot/2", weight]).expect("the replica set exists");
        stop_midway(&mut holder);
        cluster.instances[instance].kill();
        cluster.instances[instance].set_program(server::binary());
        cluster.instances[instance].restart().expect("the new release opens the directory");
        drop(holder);
        transfers.follow(&cluster);
        until_shares(&mut cluster.connect(0), shares);
    }
    let mut admin = cluster.connect(0);
    transfers.check(&mut admin, &["40001", "40003", "40P01", "57P01", "08000", "08006", "lost"]);
    assert_complete(&mut admin);
    assert_eq!(admin.ok("check table account").text(), "");
}
