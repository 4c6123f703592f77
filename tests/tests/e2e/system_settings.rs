//! ALTER SYSTEM: its effect on running sessions, its precedence, its durability and its errors.

use cairn_tests::{Client, Cluster, Server, eventually};

fn lock_timeout(client: &mut Client) -> String {
    client.ok("select setting, source from pg_settings where name = 'lock_timeout'").text()
}

#[test]
fn values_apply_at_once_by_precedence_and_survive_a_crash() {
    let mut server = Server::start(&["settings.lock_timeout=1s"]);
    let (mut admin, mut other) = (server.connect(), server.connect());
    admin.ok("create user alice; alter role alice set lock_timeout = '3s'");
    let mut alice = Client::connect_as(server.port(), "alice", "postgres").expect("a login");
    assert_eq!(lock_timeout(&mut other), "1000,configuration file");
    assert_eq!(admin.ok("alter system set lock_timeout = '2s'").tag, "ALTER SYSTEM");
    assert_eq!([&mut admin, &mut other].map(lock_timeout), ["2000,system", "2000,system"]);
    assert_eq!(lock_timeout(&mut alice), "3000,user");

    other.ok("set lock_timeout = '9s'");
    assert!(admin.run_extended("alter system set lock_timeout to 4000 for all tiers", None).1.is_none());
    assert_eq!(lock_timeout(&mut other), "9000,session");
    other.ok("reset lock_timeout");
    assert_eq!(lock_timeout(&mut other), "4000,system");
    assert_eq!(alice.ok("select key, value from _pico_db_config").text(), r#"lock_timeout,"4s""#);
    assert_eq!(admin.ok("select count(*) from pg_db_role_setting").value(), "1");

    // The client is told of a reported parameter, and Parse already sees a new search path.
    admin.ok("alter system set timezone = 'Asia/Tokyo'");
    other.ask("select 1");
    let messages = other.read_to_ready().expect("an answer");
    assert!(messages.iter().any(|message| message.kind == b'S' && message.body == b"TimeZone\0Asia/Tokyo\0"));
    admin.ok("create schema app; create table app.t ()");
    admin.ok("alter system set search_path = app, public");
    assert!(other.run_extended("select * from t", None).1.is_none());

    admin.ok("alter system set default_transaction_read_only = on");
    server.restart().expect("a restart");
    let (mut admin, mut other) = (server.connect(), server.connect());
    assert_eq!(lock_timeout(&mut other), "4000,system");
    assert_eq!(other.err("create table u ()"), "25006");
    admin.ok("alter system set lock_timeout = default");
    assert_eq!(lock_timeout(&mut other), "1000,configuration file");
    admin.ok("alter system reset all");
    other.ok("create table u ()");
    assert_eq!(other.ok("show timezone").value(), "UTC");
}

#[test]
fn invalid_commands_change_nothing() {
    let server = Server::start(&[]);
    let mut admin = server.connect();
    let refused = [
        ("set no_such = 1", "42704"),
        ("reset no_such", "42704"),
        ("set my.own = 1", "42704"),
        ("set lock_timeout = 'soon'", "22023"),
        ("set lock_timeout = 1, 2", "22023"),
        ("set default_table_access_method = paper", "22023"),
        ("set server_version = '1'", "55P02"),
        ("set role = postgres", "55P02"),
        ("set session_authorization = postgres", "55P02"),
        ("set shared_buffers = '1GB'", "0A000"),
        ("set sql_motion_row_max = 10000", "0A000"),
        ("set lock_timeout = 1 for tier hot", "0A000"),
        ("reset all; select 1", "25001"),
        ("", "42601"),
    ];
    for (rest, code) in refused {
        assert_eq!(admin.err(&format!("alter system {rest}")), code, "{rest}");
    }
    admin.ok("create user alice createrole createdb; set role alice");
    assert_eq!(admin.err("alter system set lock_timeout = 1"), "42501");
    assert_eq!(admin.err("alter system reset all"), "42501");
    assert_eq!(admin.ok("select count(*) from _pico_db_config").value(), "0");
}

#[test]
fn sessions_on_reader_cores_and_shards_apply_the_values() {
    let server = Server::start(&["instance.cores=2", "instance.shard_per_core=on"]);
    let mut admin = server.connect();
    admin.ok("create table local (id int primary key, data bytea); insert into local values (1, 'a')");
    admin.ok("create table sharded (id int primary key, data bytea) distributed by (id) in tier cores");
    admin.ok("insert into sharded values (1, 'a')");
    let queries = ["select data from local where id = 1", "select data::text from sharded where id = 1"];
    // Sessions are offloaded in turn, after a series of reads.
    let mut readers = [0, 0, 1, 1].map(|at| (server.connect(), queries[at]));
    for (reader, query) in &mut readers {
        (0..300).for_each(|_| assert_eq!(reader.ok(query).value(), "\\x61"));
    }
    admin.ok("alter system set bytea_output = escape");
    for (reader, query) in &mut readers {
        assert_eq!(reader.ok(query).value(), "a");
    }
}

#[test]
fn values_are_replicated() {
    let mut cluster = Cluster::start(3);
    let leader = cluster.leader();
    let follower = (leader + 1) % 3;
    cluster.connect(follower).ok("alter system set lock_timeout = '2s'");
    cluster.instances[leader].kill();
    eventually(60, "the new leader has the value", || {
        let shown = cluster.instances[follower].try_connect().map(|mut client| client.query("show lock_timeout"));
        matches!(shown, Ok(Ok(shown)) if shown.value() == "2s")
    });
}

#[test]
fn history_limits_are_system_settings() {
    let mut server = Server::start(&["instance.history.seconds=90", "instance.history.memory=8M"]);
    let state = |client: &mut Client| {
        let settings = "select setting, source from pg_settings where name like 'cairn.history%' order by name";
        let effective = "select retention, bytes_max from cairn_history";
        format!("{} {}", client.ok(settings).text(), client.ok(effective).text())
    };
    let configured = "8MB,configuration file;90s,configuration file 00:01:30,8388608";
    let (mut admin, mut other) = (server.connect(), server.connect());
    assert_eq!(state(&mut other), configured);
    admin.ok("alter system set CAIRN.History_Retention = '2 hours' for all tiers");
    assert!(admin.run_extended("alter system set cairn.history_memory = '1024kB'", None).1.is_none());
    assert_eq!(other.ok("show cairn.history_retention").value(), "2h");
    assert_eq!(other.err("set cairn.history_retention = 0"), "55P02");
    assert_eq!(other.err("alter role all set cairn.history_memory = '1MB'"), "55P02");
    server.restart().expect("a restart");
    let mut admin = server.connect();
    assert_eq!(state(&mut admin), "1MB,system;2h,system 02:00:00,1048576");
    admin.ok("alter system reset all");
    assert_eq!(state(&mut admin), configured);
    server.set_parameter("settings.cairn.history_retention", "1h");
    assert!(server.refused().contains("instance.history.seconds"));
}
