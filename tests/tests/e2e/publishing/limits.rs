//! Large transactions, and consumers that misbehave.

use std::path::Path;

use cairn_tests::files::files;
use cairn_tests::{Client, Tiers, eventually};
use rand::SeedableRng;
use rand::distr::{Alphanumeric, SampleString};
use rand::rngs::StdRng;

use super::consumer::Consumer;
use super::slots::published;
use super::{create_slot, current_lsn, published_changes};

#[test]
fn a_load_beyond_the_transaction_memory_streams_in_order() {
    let (mut server, mut client) = published(&["instance.transaction.memory=2M"]);
    create_slot(&mut client, "s", "pgoutput");
    let pad = "x".repeat(1000);
    let rows: String = (0..6000).map(|id| format!("{id}\t{pad}\n")).collect();
    for end in
        ["rollback", "savepoint s; delete from t where id = 1; rollback to s; delete from t where id = 2; commit"]
    {
        client.ok("begin");
        assert_eq!(client.run_copy("copy t from stdin", Some(&rows)).1, None);
        client.ok(end);
    }
    server.kill();
    server.restart().unwrap();
    let changes = Consumer::start(server.port(), 0).unwrap().next().unwrap().changes;
    let expected = (0..6000).map(|id| format!("I public.t N|{id}|{pad}")).chain(["D public.t K|2|null".to_owned()]);
    assert!(changes.into_iter().map(|(_, change)| change).eq(expected));
}

#[test]
fn a_stalled_consumer_loses_its_slot_and_delays_no_writer() {
    let (mut server, mut client) = published(&[]);
    create_slot(&mut client, "s", "pgoutput");
    // This commit record is stored in a file of its own, without its timestamp.
    client.ok("insert into t select i, repeat('x', 1000000) from generate_series(1, 16) i");
    server.kill();
    server.restart().unwrap();
    let (mut client, mut stalled) = (server.connect(), Consumer::start(server.port(), 0).unwrap());
    assert_eq!(stalled.next().unwrap().changes.len(), 16);
    client.ok("update t set v = v");
    assert_eq!(client.err("select pg_drop_replication_slot('s')"), "55006");
    client.ok("alter system set max_slot_wal_keep_size = '8MB'");
    eventually(60, "the slot is lost and released", || {
        client.ok("update t set v = '' where id = 1");
        client.ok("select wal_status, active from pg_replication_slots").text() == "lost,f"
    });
    assert_eq!(std::iter::repeat_with(|| stalled.next()).find_map(Result::err).unwrap(), "55000");
    client.ok("select pg_drop_replication_slot('s')");
    create_slot(&mut client, "s", "pgoutput");
    client.ok("delete from t where id = 1");
    assert_eq!(Consumer::start(server.port(), 0).unwrap().next().unwrap().changes[0].1, "D public.t K|1|null");
}

/// Updates a row in one transaction with 9 MB of changes, which do not compress.
fn write_9_megabytes(client: &mut Client, id: &str) {
    let text = Alphanumeric.sample_string(&mut StdRng::seed_from_u64(1), 300_000);
    let again = format!("update t set v = v where id = {id};").repeat(29);
    client.ok(&format!("update t set v = '{text}' where id = {id}; {again}"));
}

/// Lets the only slot exceed its limit, and waits until the files of its changes are gone. It repeats `meanwhile`.
fn lose_slot(engines: &Path, client: &mut Client, mut meanwhile: impl FnMut()) {
    let stored = || -> u64 {
        let tables = files(&engines.join("vinyl"), "sst");
        tables.iter().filter_map(|file| Some(file.metadata().ok()?.len())).sum()
    };
    eventually(120, "the changes are on disk", || {
        client.ok("checkpoint");
        client.ok("select safe_wal_size < 10240 * 1048576.0 - 9e6 from pg_replication_slots").value() == "t"
            && stored() > 4 << 20
    });
    client.ok("alter system set max_slot_wal_keep_size = '1MB'");
    eventually(120, "the files are deleted", || {
        meanwhile();
        stored() < 1 << 20
    });
    assert_eq!(client.ok("select wal_status from pg_replication_slots").text(), "lost");
}

#[test]
fn a_lost_slot_releases_its_disk_space() {
    let (server, mut client) = published(&["instance.vinyl.write_buffer=1M"]);
    client.ok("insert into t values (1)");
    create_slot(&mut client, "s", "pgoutput");
    write_9_megabytes(&mut client, "1");
    lose_slot(&server.data(), &mut client, || {});
}

#[test]
fn the_limit_holds_while_a_shard_is_down() {
    let mut tiers = Tiers::sharded(&["instance.vinyl.write_buffer=1M"]);
    let mut client = tiers.coordinator.connect();
    client.ok("create table t (id int primary key, v text) distributed by (id) in tier hot");
    client.ok("insert into t select generate_series(1, 20); create publication p for table t");
    create_slot(&mut client, "s", "pgoutput");
    let id = tiers.connect_directly(0).ok("select min(id) from t").text();
    tiers.remote[1].instances[0].kill();
    write_9_megabytes(&mut client, &id);
    lose_slot(&tiers.coordinator.data(), &mut client, || {});

    tiers.remote[1].instances[0].restart().unwrap();
    eventually(120, "the shard is back", || client.query("select count(*) from t").is_ok());
    client.ok("select pg_drop_replication_slot('s')");
    eventually(120, "a slot is created", || {
        client.query("select pg_create_logical_replication_slot('s', 'pgoutput')").is_ok()
    });
    client.ok("delete from t");
    let changes = published_changes(&mut client, "s", "p");
    let count = |action: &str| changes.iter().filter(|line| line.starts_with(action)).count();
    assert_eq!((count("D "), count("U ")), (20, 0));
}

#[test]
fn the_limit_holds_while_a_transaction_is_in_doubt() {
    let mut tiers = Tiers::start_all(&["hot/1", "hot/2"], &[], &[("instance.vinyl.write_buffer", "1M")]);
    let [mut writer, mut client] = [(); 2].map(|()| tiers.coordinator.connect());
    client.ok("create table t (id int primary key, v text) distributed by (id) in tier hot; create table near ()");
    client.ok("insert into t select generate_series(1, 20); create publication p for table t");
    create_slot(&mut client, "s", "pgoutput");
    let (mut shard, prepared) = (tiers.connect_directly(0), "select count(*) from pg_prepared_xacts");
    let id = shard.ok("select min(id) from t").text();
    writer.ok("begin isolation level read committed; insert into near default values");
    writer.ok("insert into t select generate_series(21, 40)");
    tiers.remote[1].instances[0].signal(libc::SIGSTOP);
    writer.ask("commit");
    eventually(60, "hot/1 has prepared", || shard.ok(prepared).value() == "1");
    // This makes the coordinator's own prepare record durable.
    client.ok("insert into near default values");
    tiers.coordinator.kill();
    tiers.remote[1].instances[0].kill();
    tiers.coordinator.restart().unwrap();

    let mut client = tiers.coordinator.connect();
    write_9_megabytes(&mut client, &id);
    shard.ok("checkpoint");
    // A shard frees deleted rows only after its next commit.
    let mut writer = tiers.coordinator.connect();
    let write = || drop(writer.ok(&format!("update t set v = '' where id = {id}")));
    lose_slot(&tiers.remote[0].instances[0].data().join("shards/0"), &mut client, write);
    assert_eq!(shard.ok(prepared).value(), "1");
}

#[test]
fn reading_the_log_fills_no_cache() {
    let (mut server, mut client) = published(&[]);
    client.ok("insert into t values (1)");
    create_slot(&mut client, "s", "pgoutput");
    write_9_megabytes(&mut client, "1");
    client.ok("checkpoint");
    server.restart().unwrap();
    assert_eq!(Consumer::start(server.port(), 0).unwrap().next().unwrap().changes.len(), 30);
    let memory = "select value < 4e6 from cairn_metric
        where name = 'cairn_engine_memory_bytes' and labels->>'engine' = 'vinyl'";
    assert_eq!(server.connect().ok(memory).text(), "t");
}

#[test]
fn confirming_the_future_skips_nothing() {
    let (server, mut client) = published(&[]);
    create_slot(&mut client, "s", "pgoutput");
    let mut consumer = Consumer::start(server.port(), 0).unwrap();
    consumer.confirm(current_lsn(&mut client) + 100_000);
    consumer.confirm(u64::MAX);
    let connection = consumer.stop();
    assert!(connection.notices[0].message.contains("ahead of the change log"));
    client.ok("insert into t values (1)");
    let mut consumer = Consumer::start_on(connection, 0).unwrap();
    let txn = consumer.next().unwrap();
    assert_eq!((txn.changes[0].1.as_str(), txn.end), ("I public.t N|1|null", current_lsn(&mut client)));
    consumer.confirm(txn.end);
    let caught_up = "select state from pg_stat_replication r join pg_replication_slots on pid = active_pid \
        where r.flush_lsn = confirmed_flush_lsn and r.flush_lsn = pg_current_wal_lsn()";
    eventually(60, "the views show no lag", || client.ok(caught_up).text() == "streaming");
    consumer.client.send(b'd', b"r123").unwrap();
    assert_eq!(consumer.next().unwrap_err(), "08P01");
}

#[test]
fn a_silent_consumer_is_disconnected() {
    let (server, mut client) = published(&[]);
    create_slot(&mut client, "s", "pgoutput");
    let mut silent = Client::connect_for_replication(server.port(), "postgres").unwrap();
    silent.ok("set wal_sender_timeout = 100");
    assert_eq!(Consumer::start_on(silent, 0).unwrap().next().unwrap_err(), "08006");
}
