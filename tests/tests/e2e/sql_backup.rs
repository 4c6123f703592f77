//! The BACKUP statement on a standalone server, with per-core shards, and in a cluster.

use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};

use cairn_tests::client::cancel;
use cairn_tests::{Client, Cluster, Server, eventually};

fn backup(client: &mut Client, statement: &str) -> PathBuf {
    let answer = client.ok(statement);
    assert_eq!(answer.tag, "BACKUP");
    answer.rows[0][0].as_deref().expect("a path").into()
}

fn open(backup: &Path, parameters: &[&str]) -> Server {
    let mut server = Server::prepare(parameters);
    server.take_copy(backup);
    server.restart().unwrap_or_else(|error| panic!("the backup does not open: {error}"));
    server
}

/// Takes backups while a client increments all rows of two tables in one transaction. Each must have all commits that
/// preceded it, and no partial one.
fn assert_consistent(parameters: &[&str], placement: &str) {
    let server = Server::start(parameters);
    let mut client = server.connect();
    client.ok("create table a (id int primary key, n int) using memtx");
    client.ok(&format!("create table b (id int primary key, n int) using vinyl {placement}"));
    client.ok("insert into a values (0, 0); insert into b select generate_series(1, 20), 0");
    let (stop, commits) = (AtomicBool::new(false), AtomicU64::new(0));
    let backups: Vec<_> = std::thread::scope(|scope| {
        scope.spawn(|| {
            let mut writer = server.connect();
            while !stop.load(Ordering::SeqCst) {
                if writer.query("update a set n = n + 1; update b set n = n + 1").is_ok() {
                    commits.fetch_add(1, Ordering::SeqCst);
                }
            }
        });
        eventually(60, "the writer commits", || commits.load(Ordering::SeqCst) > 0);
        let taken = (0..3).map(|_| (commits.load(Ordering::SeqCst), client.query("backup"))).collect();
        stop.store(true, Ordering::SeqCst);
        taken
    });
    client.ok("drop table a, b");
    for (before, answer) in backups {
        let path = PathBuf::from(answer.expect("a backup").rows[0][0].as_deref().expect("a path"));
        assert_eq!(path.parent(), Some(&*server.data().join("backup")));
        let copy = open(&path, parameters);
        let mut client = copy.connect();
        let check = format!("select count(*), min(n) = max(n), min(n) >= {before} from (table a union all table b) t");
        assert_eq!(client.ok(&check).text(), "21,t,t");
        client.ok("update b set n = 0");
    }
}

#[test]
fn a_standalone_backup_is_consistent() {
    assert_consistent(&[], "");
}

#[test]
fn a_backup_includes_per_core_shards() {
    assert_consistent(&["instance.cores=2", "instance.shard_per_core=on"], "distributed by (id) in tier cores");
}

#[test]
fn an_in_memory_database_is_saved_with_its_roles_and_settings() {
    let (server, directory) = (Server::start(&["instance.memory=true"]), tempfile::tempdir().expect("a directory"));
    let mut client = server.connect();
    client.ok("create table t (id serial primary key, name text unique); insert into t (name) values ('a')");
    client.ok("create user alice; create temp table scratch as select 1");
    client.ok("create database other");
    client.ok("alter system set lock_timeout = '2s'");
    assert_eq!(client.err("backup"), "55000");
    let path = backup(&mut client, &format!("backup to '{}'", directory.path().display()));
    let mut copy = open(&path, &[]);
    copy.connect().ok("insert into t (name) values ('b'); create table u using vinyl as select 1");
    copy.restart().expect("a restart");
    let mut client = Client::connect_as(copy.port(), "alice", "other").expect("a login");
    assert_eq!(client.ok("show lock_timeout").value(), "2s");
    assert_eq!(copy.connect().ok("select name from t, u order by id").text(), "a;b");
}

#[test]
fn failed_backups_leave_nothing_behind() {
    let mut server = Server::start(&[]);
    let (mut client, mut other) = (server.connect(), server.connect());
    let directory = server.data().join("backup");
    assert_eq!(backup(&mut client, "backup to 'first' wait applied globally"), directory.join("first"));
    assert!(client.run_extended("backup to 'second'", None).1.is_none());
    assert_eq!(client.err("backup to 'first'"), "58P02");
    assert_eq!(client.err("backup to 'first/FORMAT/below'"), "58030");
    assert_eq!(client.err("backup to ''"), "22023");
    assert_eq!(client.err("select 1; backup"), "25001");
    assert_eq!(client.ok("create table backup (backup int); select count(backup) backup from backup").value(), "0");

    other.ok("begin; create user alice");
    client.ask("backup to 'third'");
    server.connect().until_one_waits(60);
    cancel(server.port(), client.key).expect("a cancel request");
    assert_eq!(client.outcome(), "57014");
    other.ok("commit");
    // This timeout expires at an arbitrary step of the copy.
    client.ok("create table large using vinyl as select generate_series(1, 50000)");
    client.ok("set statement_timeout = 20");
    let is_complete = client.query("backup to 'fourth'").is_ok();
    backup(&mut other, "backup to 'fifth'");
    assert!(!directory.join("third").exists() && !directory.join("fourth.half").exists());
    assert!(!is_complete || directory.join("fourth").exists());
    other.ok("set role alice");
    assert_eq!(other.err("backup"), "42501");

    server.set_parameter("instance.pg.files", "off");
    server.restart().expect("a restart");
    assert_eq!(server.connect().err("backup to 'sixth'"), "42501");
    backup(&mut server.connect(), "backup");
}

#[test]
fn a_cluster_is_backed_up_with_its_tiers() {
    let mut cluster = Cluster::with_hot_tier(1);
    cluster.add_hot();
    cluster.until("hot/1: 1 copy");
    let mut client = cluster.connect(0);
    client.ok("create table local as select 7");
    assert_eq!(open(&backup(&mut client, "backup"), &[]).connect().ok("table local").value(), "7");
    client.ok("create table t (id int primary key) distributed by (id) in tier hot");
    client.ok("insert into t select generate_series(1, 100)");
    let restored = Cluster::from_backup(&backup(&mut client, "backup"), 1);
    eventually(60, "all rows are readable", || {
        restored.connect(0).query("select count(*) from t, local").is_ok_and(|answer| answer.value() == "100")
    });
}
