//! An autocommit point read takes no table lock, so DDL can replace its table while it waits for a row.

use std::sync::atomic::{AtomicBool, Ordering};
use std::thread;

use cairn_tests::{Server, number};

use crate::concurrent_ddl::SHARDED;

const READERS: u64 = 6;

/// Repeats `changes` while other sessions read the ids up to `rows`. Each read finds its row or fails with 40001.
fn assert_reads_survive(server: &Server, rows: u64, changes: &[&str]) {
    let (mut client, all) = (server.connect(), changes.repeat(number("CAIRN_ROUNDS", 20) as usize));
    let is_done = AtomicBool::new(false);
    let read = |mut id: u64| {
        let mut reader = server.connect();
        while !is_done.load(Ordering::Relaxed) {
            id = (id + 37) % rows;
            match reader.query(&format!("select id from t where id = {id}")) {
                Ok(answer) => assert_eq!(answer.text(), id.to_string()),
                Err(failure) => assert_eq!(failure.code, "40001", "{failure}"),
            }
        }
    };
    thread::scope(|scope| {
        for reader in 0..READERS {
            scope.spawn(move || read(reader * rows / READERS));
        }
        let changed = all.iter().try_for_each(|change| client.query(change).map(drop));
        is_done.store(true, Ordering::Relaxed);
        changed.expect("the changes succeed");
    });
}

#[test]
fn a_read_from_disk_survives_truncation() {
    let server = Server::start(&["instance.cores=1", "instance.vinyl.cache=1M"]);
    let fill = "insert into t select generate_series(0, 999), repeat('x', 1500)";
    server.connect().ok(&format!("create table t (id int primary key, v text) using vinyl; {fill}"));
    assert_reads_survive(&server, 1000, &["checkpoint", &format!("truncate t; {fill}")]);
}

#[test]
fn a_read_that_waits_for_a_distributed_commit_survives_a_move() {
    let server = Server::start(&SHARDED);
    server.connect().ok("create table t (id int primary key); insert into t select generate_series(0, 49)");
    assert_reads_survive(&server, 50, &["alter table t set tier cores", "alter table t set tier default"]);
}
