//! The storage parameter `distribution_hash`.

use cairn_tests::Server;

use crate::fixture_objects::{SMALL_FILES, fixtures, pack, unpack};

fn prepare() -> Server {
    Server::prepare(&[&SMALL_FILES[..], &["instance.cores=2", "instance.shard_per_core=on"][..]].concat())
}

/// Fills tables that differ only in their hash functions.
fn start() -> Server {
    let mut server = prepare();
    server.restart().expect("the server starts");
    let mut client = server.connect();
    client.ok("create table plain (k text primary key) distributed by (k) in tier cores");
    client.ok("insert into plain select n || '{' || n % 7 || '}' from generate_series(1, 60) n");
    for hash in ["redis", "cassandra"] {
        client.ok(&format!(
            "create table {hash} (k text primary key references plain on delete cascade) \
             distributed by (k) in tier cores with (distribution_hash = {hash})"
        ));
        client.ok(&format!("insert into {hash} select k from plain"));
    }
    server
}

pub(crate) fn write_fixture(name: &str) {
    let mut server = start();
    server.kill();
    pack(&server.data(), name);
}

#[test]
fn tables_with_different_hashes_are_not_colocated() {
    let server = start();
    let mut client = server.connect();
    assert_eq!(client.ok("select count(distinct cairn_bucket('redis', k)) from redis").value(), "7");
    // Redis gives these keys the slots 12182, 12182 and 8363.
    let buckets =
        "select cairn_bucket('redis', 'foo'), cairn_bucket('redis', '{foo}{bar}'), cairn_bucket('redis', 'foo{}{bar}')";
    assert_eq!(client.ok(buckets).text(), "2230,2230,1531");
    client.ok("delete from plain where k like '%{0}'");
    for tables in ["redis", "plain natural join redis", "redis natural join cassandra"] {
        assert_eq!(client.ok(&format!("select count(*) from {tables}")).value(), "52", "{tables}");
    }
    client.ok("create table tree (k text) partition by list (k); create table leaf partition of tree default");
    for (change, state) in [
        ("redis reset (distribution_hash)", "0A000"),
        ("plain set (distribution_hash = redis)", "0A000"),
        ("leaf set (distribution_hash = redis)", "0A000"),
        ("plain set (distribution_hash = md5)", "22023"),
    ] {
        assert_eq!(client.err(&format!("alter table {change}")), state, "{change}");
    }
    let dump = server.client_program("pg_dump").arg("-s").output().expect("pg_dump runs").stdout;
    assert!(String::from_utf8_lossy(&dump).contains("IN TIER cores WITH (distribution_hash = 'redis')"));
}

#[test]
fn rows_of_released_versions_are_found_by_key() {
    for fixture in &fixtures("hashes-") {
        let mut server = prepare();
        unpack(fixture, &server.data());
        server.restart().expect("the directory opens");
        let mut client = server.connect();
        for (table, number) in ["redis", "cassandra"].into_iter().cycle().zip(1..=60) {
            let key = format!("{number}{{{}}}", number % 7);
            assert_eq!(client.ok(&format!("select k from {table} where k = '{key}'")).text(), key);
        }
    }
}
