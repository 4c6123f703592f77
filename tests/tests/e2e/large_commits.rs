//! Commits of many megabytes. Their records are stored in separate files that the WAL references.

use std::path::PathBuf;
use std::time::Duration;

use cairn_tests::{Client, Server, eventually, files};

const ROWS: u32 = 100_000;

fn large(server: &Server) -> Vec<PathBuf> {
    files::files(&server.data().join("log"), "large")
}

/// Fills two tables in one transaction of about 15 MB.
fn filled(server: &Server) -> Client {
    let mut client = server.connect();
    client.set_timeout(Duration::from_secs(120));
    client.ok("create table warm (id int primary key, s text not null)");
    client.ok("create table cold (id int primary key, s text not null) using vinyl");
    client.ok("begin");
    for table in ["warm", "cold"] {
        client.ok(&format!("insert into {table} select i, repeat('x', 60) from generate_series(1, {ROWS}) i"));
    }
    client.ok("commit");
    client
}

/// Checkpoints until the file is deleted, which requires every engine to have applied its commit.
fn checkpoint(server: &Server) {
    let mut client = server.connect();
    eventually(60, "a checkpoint deletes the file", || {
        client.ok("checkpoint");
        large(server).is_empty()
    });
}

fn check(server: &Server, when: &str) {
    let mut client = server.connect();
    client.set_timeout(Duration::from_secs(120));
    for table in ["warm", "cold"] {
        let found = client.ok(&format!("select count(*), sum(length(s)) from {table}")).text();
        assert_eq!(found, format!("{ROWS},{}", ROWS * 60 - 59), "{table} {when}");
    }
}

#[test]
fn large_commit_survives_a_crash_and_a_checkpoint_deletes_its_file() {
    let mut server = Server::start(&[]);
    let mut client = filled(&server);
    assert_eq!(large(&server).len(), 1);
    // Ordinary records follow the large one.
    client.ok("update warm set s = 'y' where id = 7");
    client.ok("update cold set s = 'y' where id = 7");
    check(&server, "at once");
    server.kill();
    server.restart().expect("started");
    check(&server, "after a crash");
    checkpoint(&server);
    server.kill();
    server.restart().expect("started");
    check(&server, "after a checkpoint and a crash");
}

#[test]
fn a_large_commit_that_failed_leaves_nothing() {
    let mut server = Server::start(&[]);
    let mut client = filled(&server);
    checkpoint(&server);
    client.ok("begin isolation level serializable");
    client.ok("select s from warm where id = 1");
    client.ok("update cold set s = 'z'");
    server.connect().ok("update warm set s = 'y' where id = 1");
    assert_eq!(client.err("commit"), "40001");
    client.ok("update warm set s = 'x' || s where id = 1");
    assert_eq!(client.ok("select s from warm where id = 1").value(), "xy");
    server.kill();
    server.restart().expect("started");
    assert_eq!(large(&server), Vec::<PathBuf>::new());
    assert_eq!(server.connect().ok("select count(*) from cold where s = 'z'").value(), "0");
}

#[test]
fn a_missing_or_damaged_file_refuses_the_start() {
    let mut server = Server::start(&[]);
    drop(filled(&server));
    let file = large(&server).pop().expect("a file");
    server.kill();
    files::flip(&file, 5_000_000, 1);
    assert!(server.refused().contains(".large: it is damaged"));
    files::flip(&file, 5_000_000, 1);
    let hidden = file.with_extension("hidden");
    std::fs::rename(&file, &hidden).expect("renamed");
    assert!(server.refused().contains(".large"));
    std::fs::rename(&hidden, &file).expect("renamed");
    server.restart().expect("started");
    assert_eq!(server.connect().ok("select count(*) from cold").value(), ROWS.to_string());
}
