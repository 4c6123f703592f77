//! `cairn backup` and `cairn restore` accept a directory in any spelling, and `--until` only a reachable time.

use std::os::unix::fs::{MetadataExt, symlink};
use std::path::Path;
use std::process::{Child, Stdio};

use cairn_tests::{Client, Cluster, Server, eventually, server};

/// A running `cairn archive`.
struct Archiver(Child);

impl Archiver {
    fn start(cluster: &Cluster, within: &Path) -> Self {
        let mut command = server::command(&server::binary());
        command.current_dir(within).args(["archive", "archive/", "--peer", &peer(cluster)]);
        Self(command.stdout(Stdio::null()).stderr(Stdio::null()).spawn().expect("the cairn binary runs"))
    }
}

impl Drop for Archiver {
    fn drop(&mut self) {
        self.0.kill().expect("it is running");
        self.0.wait().expect("it has ended");
    }
}

fn peer(cluster: &Cluster) -> String {
    format!("127.0.0.1:{}", cluster.peers[0])
}

/// Runs `cairn` in a directory. Returns its standard output, or its standard error if it exits with 1.
fn run(within: &Path, arguments: &[&str]) -> Result<String, String> {
    let output = server::command(&server::binary()).current_dir(within).args(arguments).output();
    let output = output.expect("the cairn binary runs");
    let text = |bytes: &[u8]| String::from_utf8_lossy(bytes).into_owned();
    match output.status.code() {
        Some(0) => Ok(text(&output.stdout)),
        Some(1) => Err(text(&output.stderr)),
        _ => panic!("{output:?}"),
    }
}

/// Restores into `restored`, which must be absent after a failure.
fn restore(within: &Path, until: &str) -> Result<String, String> {
    let _ = std::fs::remove_dir_all(within.join("restored"));
    let result = run(within, &["restore", "archive", "restored", "--until", until]);
    assert_eq!(within.join("restored").exists(), result.is_ok());
    assert!(!within.join("restored.half").exists());
    result
}

fn last_reachable(error: &str) -> &str {
    let (_, time) = error.split_once("the last reachable time is ").unwrap_or_else(|| panic!("{error}"));
    time.split_once(" UTC").expect("a time zone").0
}

fn now(client: &mut Client) -> String {
    client.ok("select clock_timestamp() at time zone 'utc'").value().to_owned()
}

fn rows_in(directory: &Path) -> String {
    let mut node = Server::prepare(&[]);
    node.take_copy(&directory.canonicalize().expect("it exists"));
    node.restart().expect("it opens");
    node.connect().ok("select count(*) from t").value().to_owned()
}

/// A cluster of one instance, with one row in table `t`.
fn cluster() -> (Cluster, Client) {
    let cluster = Cluster::with_hot_tier(1);
    let mut client = cluster.connect(0);
    client.ok("create table t (id int primary key); insert into t values (1)");
    (cluster, client)
}

#[test]
fn a_target_directory_is_accepted_in_any_spelling() {
    let (cluster, _) = cluster();
    let directory = tempfile::tempdir().expect("a temporary directory");
    let (archive, peer) = (directory.path().join("archive/"), peer(&cluster));
    let archiver = Archiver::start(&cluster, directory.path());
    eventually(60, "the archive begins", || run(directory.path(), &["restore", "archive/", "first"]).is_ok());
    drop(archiver);

    for command in [&["backup", "--peer", &peer][..], &["restore", archive.to_str().expect("UTF-8")]] {
        let base = directory.path().join(command[0]);
        for existing in ["empty", "current", "linked", "interrupted/.half/data"] {
            std::fs::create_dir_all(base.join(existing)).expect("it can be created");
        }
        symlink("linked", base.join("link")).expect("it can be created");
        symlink("nowhere", base.join("dangling")).expect("it can be created");
        let inode = |name: &str| base.join(name).metadata().expect("it exists").ino();
        let before = inode("current");
        for (within, target) in
            [("", "slash/"), ("", "./deep//er/."), ("", "empty/"), ("", "link"), ("", "interrupted"), ("current", ".")]
        {
            let result = run(&base.join(within), &[command, &[target]].concat());
            assert!(result.is_ok(), "{command:?} {target}: {result:?}");
            let written = base.join(within).join(target);
            assert!(written.join("FORMAT").exists() && !written.join(".half").exists(), "{command:?} {target}");
        }
        assert_eq!(inode("current"), before, "an existing directory is filled, not replaced");
        assert_eq!([rows_in(&base.join("slash")), rows_in(&base.join("link"))], ["1", "1"]);
        for (target, reason) in
            [("slash/", "is not empty"), ("dangling", "symbolic link"), ("slash/FORMAT", "cannot write")]
        {
            let refused = run(&base, &[command, &[target]].concat()).expect_err("it cannot be a target");
            assert!(refused.contains(reason), "{command:?} {target}: {refused}");
        }
    }

    drop(cluster);
    run(directory.path(), &["backup", "--peer", &peer, "failed/"]).expect_err("the cluster is down");
    assert!(!directory.path().join("failed").exists() && !directory.path().join("failed.half").exists());
}

#[test]
fn a_time_after_the_end_or_in_a_gap_is_refused() {
    let (mut cluster, mut client) = cluster();
    let directory = tempfile::tempdir().expect("a temporary directory");
    let within = directory.path();
    let archiver = Archiver::start(&cluster, within);
    eventually(60, "the archive begins", || run(within, &["restore", "archive", "first"]).is_ok());
    for _ in ["before any commit", "after a commit"] {
        let idle = now(&mut client);
        eventually(60, "a time without a later commit becomes reachable", || restore(within, &idle).is_ok());
        client.ok("insert into t values (2) on conflict do nothing");
    }
    drop(archiver);

    client.ok("insert into t values (3)");
    let missed = now(&mut client);
    for until in [missed.as_str(), "2099-01-01", "infinity"] {
        let refused = restore(within, until).expect_err("the archiver was stopped");
        assert!(refused.contains("omit --until"), "{refused}");
        restore(within, last_reachable(&refused)).expect("the time in the message is reachable");
    }
    assert_eq!(rows_in(&within.join("restored")), "2");
    run(within, &["restore", "archive", "end"]).expect("the end of the archive is always reachable");

    // After a checkpoint and a restart the leader lacks the missed entries, so the archiver takes a new base backup.
    client.ok("insert into t values (4)");
    assert!(cluster.instances[0].terminate().success());
    cluster.instances[0].restart().expect("the server restarts");
    let resumed = now(&mut cluster.connect(0));
    let _archiver = Archiver::start(&cluster, within);
    eventually(60, "the archive continues", || restore(within, &resumed).is_ok());
    let refused = restore(within, &missed).expect_err("row 3 is in no WAL of the archive");
    assert!(refused.contains("has a gap until"), "{refused}");
}

#[test]
fn a_time_that_one_replica_set_does_not_reach_is_refused() {
    let (mut cluster, mut client) = cluster();
    cluster.add_hot();
    cluster.until("hot/1: 1 copy.");
    client.ok("create table sharded (id int primary key) distributed by (id) in tier hot");
    let directory = tempfile::tempdir().expect("a temporary directory");
    let within = directory.path();
    let _archiver = Archiver::start(&cluster, within);
    eventually(60, "the archive begins", || run(within, &["restore", "archive", "first"]).is_ok());
    client.ok("insert into sharded values (1)");
    let archived = now(&mut client);
    eventually(60, "both replica sets are archived", || restore(within, &archived).is_ok());

    cluster.instances[1].kill();
    client.ok("insert into t values (2)");
    let refused = restore(within, &now(&mut client)).expect_err("hot/1 has no backup point for this time");
    restore(within, last_reachable(&refused)).expect("the time in the message is reachable");
}
