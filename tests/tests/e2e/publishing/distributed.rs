//! Publishing distributed tables.

use cairn_tests::{Client, Server, Tiers, eventually, number};

use super::kills::Ledger;
use super::{create_slot, current_lsn, published_changes, text_changes};

const ON_CORES: &str = "distributed by (id) in tier cores";

fn two_shards() -> (Server, Client) {
    let server = Server::start(&["instance.cores=2", "instance.shard_per_core=on", "instance.wal.segment_bytes=1M"]);
    let client = server.connect();
    (server, client)
}

#[test]
fn a_distributed_table_has_the_changes_of_a_local_one() {
    let steps = [
        "begin; insert into t values (2, 'a'); insert into note values (1); insert into t values (3, 'b');
         savepoint s; delete from t where id = 2; rollback to s; insert into t values (4, 'c');
         select pg_logical_emit_message(true, 'x', 'y'); insert into t values (5, 'd'); update t set v = 'e' where id = 2; commit",
        "do $$ begin for i in 2..5 loop update t set id = id + 10 where id = i; end loop; end $$",
        "insert into t values (6, 'f'); alter table t add m mood default 'ok'; update t set v = 'g' where id = 12;
         alter table t rename v to w; update t set w = 'h' where id = 13; alter table t rename to u; delete from u where id = 6",
        "alter table u replica identity full; update u set w = repeat('long', 400000) where id = 14",
        "insert into note values (2); select pg_logical_emit_message(true, 'x', repeat('large', 1000000));
         insert into u values (7); insert into u values (8); notify done",
        "alter publication p set table note, u where (w = 'in'); update u set w = 'in' where id = 12; delete from u where id = 13",
        "insert into u values (20, 'in'); truncate u; insert into u values (20, 'in')",
        "alter publication p drop table u; insert into u values (21, 'in')",
    ];
    let [local, distributed] = [false, true].map(|is_distributed| {
        let (_server, mut client) = two_shards();
        client.ok("create type mood as enum ('ok'); create table note (id int primary key)");
        client.ok("create table t (old int, id int primary key, v text); insert into t (id) values (1); alter table t drop old");
        client.ok("create publication p for table t, note");
        create_slot(&mut client, "s", "pgoutput");
        if is_distributed {
            client.ok("alter table t set tier cores");
        }
        steps.map(|step| {
            client.ok(step);
            published_changes(&mut client, "s", "p")
        })
    });
    assert!(local[0].len() >= 9, "{:?}", local[0]);
    for ((step, local), distributed) in steps.iter().zip(local).zip(distributed) {
        assert!(local == distributed, "{step}\n{:.2000}\n{:.2000}", local.join(";"), distributed.join(";"));
    }
}

#[test]
fn shards_capture_only_what_is_published_and_check_the_replica_identity() {
    let (_server, mut client) = two_shards();
    let state = |client: &mut Client, text: &str| client.query(text).unwrap_err().code;
    client.ok(&format!("create table t (id int not null) {ON_CORES}"));
    assert_eq!(state(&mut client, "select pg_create_logical_replication_slot('s', 'test_decoding')"), "0A000");
    assert_eq!(state(&mut client, "alter table t set (cairn.capture = 'null')"), "22023");
    client.ok("create publication p for all tables");
    client.ok("insert into t values (1)");
    assert_eq!(state(&mut client, "delete from t"), "55000");
    create_slot(&mut client, "s", "test_decoding");
    assert_eq!(state(&mut client, "drop publication p"), "0A000");

    let before = current_lsn(&mut client);
    client.ok("insert into t values (2)");
    assert!(current_lsn(&mut client) > before);
    client.ok("alter table t set tier default");
    client.ok("insert into t values (3)");
    let inserted = [2, 3].map(|id| format!("BEGIN;table public.t: INSERT: id[integer]:{id};COMMIT"));
    assert_eq!(text_changes(&mut client, "s").join(";"), inserted.join(";"));
}

#[test]
fn a_published_key_cannot_pass_between_shards_in_one_statement() {
    let (_server, mut client) = two_shards();
    // In `keyed`, the primary key has a global index.
    client.ok(&format!("create table t (id int primary key, v int) {ON_CORES}"));
    client.ok(&format!("create table keyed (id int, v int primary key) {ON_CORES}"));
    client.ok(&format!("create table pair (id int, v int, primary key (id, v)) {ON_CORES}"));
    for table in ["t", "keyed", "pair"] {
        client.ok(&format!("insert into {table} select n, n from generate_series(1, 40) n"));
    }
    let other =
        "select min(n) from generate_series(1, 40) n, cairn_locate('t', n) a, cairn_locate('t', 1) b where a <> b";
    let sum = 1 + client.query(other).unwrap().text().parse::<i32>().unwrap();
    let swap = |table: &str, column: &str| {
        format!("update {table} set {column} = {sum} - {column} where {column} in (1, {sum} - 1)")
    };
    client.ok(&swap("t", "id"));
    client.ok("create publication p for all tables");
    let merge = format!(
        "merge into t using (values (1), ({sum} - 1)) s (k) on id = k when matched then update set id = {sum} - id"
    );
    for text in [swap("t", "id"), swap("keyed", "v"), merge] {
        assert_eq!(client.query(&text).unwrap_err().code, "0A000", "{text}");
    }
    assert_eq!(client.query(&format!("update t set id = {sum} - 1 where id = 1")).unwrap_err().code, "23505");
    client.ok(&swap("pair", "id"));
    client.ok("update t set id = -id; update t set id = 1 - id; update keyed set id = id + 1, v = v");
    client.ok("alter publication p set (publish = 'insert')");
    client.ok("update t set id = -id; update t set id = -1 - id");
    client.ok(&swap("t", "id"));
}

#[test]
fn the_snapshot_of_a_new_slot_covers_all_shards() {
    let tiers = Tiers::sharded(&[]);
    let mut client = tiers.coordinator.connect();
    client.ok("create table t (id int primary key) distributed by (id) in tier hot; create publication p for table t");
    client.ok("insert into t select generate_series(1, 10)");
    let mut exporter = Client::connect_for_replication(tiers.coordinator.port(), "postgres").unwrap();
    let snapshot = exporter.ok("CREATE_REPLICATION_SLOT s LOGICAL pgoutput").rows[0][2].clone().unwrap();
    client.ok("insert into t select generate_series(11, 30)");
    client.ok(&format!("begin isolation level repeatable read; set transaction snapshot '{snapshot}'"));
    assert_eq!(client.ok("select count(*) from t").value(), "10");
    client.ok("commit");
    assert_eq!(published_changes(&mut client, "s", "p").iter().filter(|line| line.starts_with("I ")).count(), 20);
}

#[test]
fn transfers_stay_whole_through_crashes_and_rebalancing() {
    let mut tiers = Tiers::sharded(&[]);
    let mut ledger = Ledger::create(&mut tiers.coordinator.connect(), "distributed by (id) in tier hot");
    for round in 0..number("CAIRN_CRASHES", 2) as usize {
        let port = tiers.coordinator.port();
        let victim = tiers.remote.get_mut((round + 1) % 3).map_or(&mut tiers.coordinator, |set| &mut set.instances[0]);
        ledger.under_transfers(port, || victim.kill());
        victim.restart().unwrap();
    }
    tiers.start_replica_set("hot/3");
    tiers.reconfigure();
    let mut client = tiers.coordinator.connect();
    // A moved row would repeat its version.
    ledger.under_transfers(tiers.coordinator.port(), || {
        eventually(120, "the rows have moved", || {
            client.ok("select count(*) from cairn_share where buckets = 1000").value() == "3"
        });
    });
    ledger.check(tiers.coordinator.port());
}

#[test]
fn a_single_shard_writer_sends_no_message() {
    let (server, mut client) = two_shards();
    let mut ledger = Ledger::create(&mut client, ON_CORES);
    let (mut writer, messages) = (server.connect(), "select sum(messages) from cairn_stat_shards");
    eventually(120, "the session runs on the row's core", || {
        let before = client.ok(messages).text();
        for _ in 0..20 {
            writer.ok("update account set version = version + 1 where id = 1");
        }
        client.ok(messages).text() == before
    });
    ledger.check(server.port());
}
