//! A data directory that is renamed, removed, or opened by several programs in turn.

use std::fs;
use std::path::Path;

use cairn_tests::{Cluster, Server, eventually};

use crate::shell::{cairn, succeeds};

fn sql(data: &Path, statement: &str) -> String {
    let mut command = cairn(data.parent().expect("a parent"), &["sql", "-qAtc", statement]);
    succeeds(command.arg(data)).trim_end().to_owned()
}

#[test]
fn a_renamed_directory_and_its_replacement_stay_intact() {
    let sharded = ["instance.cores=2", "instance.shard_per_core=on"];
    for (parameters, placement) in [(&[][..], ""), (&sharded[..], "distributed by (id) in tier cores")] {
        let mut server = Server::start(parameters);
        let (mut client, old) = (server.connect(), server.data().with_file_name("old"));
        client.ok(&format!("create table m (id int primary key) {placement}"));
        client.ok(&format!("create table v (id int primary key) using vinyl {placement}"));
        fs::rename(server.data(), &old).expect("a rename");
        sql(&server.data(), "create table u using vinyl as select 2 as n");
        client.ok("insert into m select generate_series(1, 1000); insert into v table m");
        assert!(Path::new(client.ok("backup").rows[0][0].as_deref().expect("a path")).starts_with(&old));
        assert!(server.terminate().success(), "{}", server.stderr());
        assert!(!old.join("admin.sock").exists());
        assert_eq!(sql(&old, "select count(*), to_regclass('u') from m join v using (id)"), "1000|");
        assert_eq!(sql(&server.data(), "select n, to_regclass('m') from u"), "2|");
    }
}

#[test]
fn no_commit_is_acknowledged_after_the_directory_is_removed() {
    for durability in ["instance.durability=sync", "instance.durability=os"] {
        let mut server = Server::start(&[durability]);
        let mut client = server.connect();
        client.ok("create table t (n int)");
        // The server may still be creating its next WAL segment.
        eventually(60, "the directory is removed", || fs::remove_dir_all(server.data()).is_ok());
        sql(&server.data(), "create table u as select 2");
        let reply = client.send(b'Q', b"insert into t values (1)\0").and_then(|()| client.read_to_ready());
        assert!(!reply.is_ok_and(|messages| messages.iter().all(|message| message.kind != b'E')));
        assert_eq!(server.wait_for_end().code(), Some(1));
        assert!(server.stderr().contains("was removed"), "{}", server.stderr());
        assert_eq!(sql(&server.data(), "table u"), "2");
    }
}

#[test]
fn an_embedded_database_starts_vinyl_for_its_first_row() {
    for first_use in [Some("insert into v values (0); delete from v"), Some("select lo_from_bytea(0, 'x')"), None] {
        let mut server = Server::prepare(&[]);
        let (data, mut tar) = (server.data(), std::process::Command::new("tar"));
        fs::create_dir(&data).expect("a new directory");
        assert!(tar.args(["-xzf", "fixtures/embedded-1.tar.gz", "-C"]).arg(&data).status().expect("tar").success());
        assert_eq!(sql(&data, "create table w (id int) using vinyl; table m union all table v"), "1");
        if let Some(statement) = first_use {
            sql(&data, statement);
        }
        assert_eq!(data.join("vinyl/CURRENT").exists(), first_use.is_some());
        server.restart().expect("the server opens the directory");
        server.connect().ok("insert into v table m; insert into w table v");
        server.kill();
        assert_eq!(sql(&data, "select count(*) from v join w using (id)"), "1");
    }
}

#[test]
fn errors_name_the_real_path_of_a_file() {
    let mut server = Server::start(&[]);
    assert!(server.terminate().success());
    fs::write(server.data().join("vinyl/VINYL"), "other").expect("a write");
    let message = server.refused();
    assert!(message.contains("/data/vinyl") && !message.contains("/proc/"), "{message}");
}

#[test]
fn a_directory_keeps_its_history_until_a_program_is_configured_otherwise() {
    let mut server = Server::prepare(&[]);
    let (data, file) = (server.data(), server.data().join("HISTORY"));
    let mark = sql(&data, "create table t as select 7; select cairn_tx(); delete from t");
    let past = format!("select * from t before {mark}");
    // The second start finds the directory as earlier releases leave it.
    for _ in 0..2 {
        server.restart().expect("a start");
        assert!(server.terminate().success());
        assert_eq!(sql(&data, &past), "7");
        assert_eq!(fs::read_to_string(&file).expect("the file"), "seconds 3600\nmemory 0\n");
        fs::remove_file(&file).expect("a removal");
    }
    server.set_parameter("instance.history.seconds", "86400");
    server.restart().expect("a start");
    assert!(server.terminate().success());
    assert_eq!(sql(&data, "show cairn.history_retention"), "1d");
    server.set_parameter("instance.history.seconds", "0");
    server.restart().expect("a start");
    assert_eq!(server.connect().err(&past), "72000");
}

#[test]
fn sequences_continue_without_a_gap_after_a_clean_stop() {
    let sharded = ["instance.cores=2", "instance.shard_per_core=on"];
    for parameters in [&[][..], &sharded[..]] {
        let mut server = Server::start(parameters);
        let mut client = server.connect();
        client.ok("create table t (id serial primary key); create sequence down increment -5; create sequence unused");
        client.ok("create sequence short maxvalue 9; create temporary sequence own; select nextval('own')");
        for round in 1..=3 {
            for step in 1..=5 {
                let id = client.ok("insert into t default values returning id");
                assert_eq!(id.value(), (5 * (round - 1) + step).to_string());
            }
            let values = client.ok("select nextval('down') || ' ' || nextval('short')");
            assert_eq!(values.value(), format!("{} {round}", 4 - 5 * round));
            assert!(server.terminate().success(), "{}", server.stderr());
            server.restart().expect("the server starts");
            client = server.connect();
        }
        assert_eq!(client.ok("select nextval('unused')").value(), "1");
        client.ok("insert into t default values");
        server.kill();
        server.restart().expect("the server starts");
        let is_new = server.connect().ok("insert into t default values returning id > 16");
        assert_eq!(is_new.value(), "t", "a crash must not repeat a value");
    }
    let directory = tempfile::tempdir().expect("a directory");
    let data = directory.path().join("embedded");
    sql(&data, "create sequence s");
    assert_eq!([(); 2].map(|()| sql(&data, "select nextval('s')")), ["1", "2"]);
}

#[test]
fn sequences_continue_without_a_gap_after_a_clean_stop_of_a_replica() {
    let mut cluster = Cluster::bootstrap(1);
    assert_eq!(cluster.connect(0).ok("create sequence s; select nextval('s')").value(), "1");
    assert!(cluster.instances[0].terminate().success());
    cluster.instances[0].restart().expect("the instance starts");
    assert_eq!(cluster.connect(0).ok("select nextval('s')").value(), "2");
}
