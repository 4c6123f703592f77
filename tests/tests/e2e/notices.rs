//! Cairn reports where it behaves differently from PostgreSQL without an error.

use std::process::Command;

use cairn_tests::tools::{program, require};
use cairn_tests::{Client, Server};

fn notices(client: &mut Client, text: &str) -> Vec<String> {
    client.ok(text);
    client.notices.drain(..).map(|notice| notice.to_string()).collect()
}

#[test]
fn a_handler_that_catches_a_missing_feature_sends_a_warning() {
    let server = Server::start(&[]);
    let mut client = server.connect();
    let block = |statement: &str, condition: &str| format!("begin {statement}; exception when {condition} then end");
    let anonymous = |statement: &str, condition: &str| format!("do $$ {} $$", block(statement, condition));
    let missing = "execute 'load ''plpgsql'''";
    let refusal = client.query("load 'plpgsql'").expect_err("Cairn has no LOAD").message;
    let warning = [format!("01000: exception handler caught a missing feature: {refusal}")];
    for condition in ["others", "feature_not_supported", "sqlstate '0A000'"] {
        assert_eq!(notices(&mut client, &anonymous(missing, condition)), warning, "{condition}");
    }
    let body = format!("begin {}; return null; end", block(missing, "others"));
    client.ok(&format!("create function f() returns int language plpgsql as $$ {body} $$"));
    client.ok(&format!("create function g() returns trigger language plpgsql as $$ {body} $$"));
    client.ok("create table t (a int); create trigger g after insert on t for each row execute function g()");
    assert_eq!(notices(&mut client, "select f()"), warning);
    assert_eq!(notices(&mut client, "insert into t values (1)"), warning);
    assert_eq!(notices(&mut client, &anonymous("create extension no_such", "others")).len(), 1);
    // PostgreSQL raises these errors, too.
    for statement in [
        "perform 1 / 0",
        "raise feature_not_supported using message = 'this is not supported'",
        "perform array_remove('{{1}}'::int[], 1)",
        "create table u (a int check ((select true)))",
    ] {
        assert_eq!(notices(&mut client, &anonymous(statement, "others")), [""; 0], "{statement}");
    }
}

#[test]
fn setting_a_parameter_without_effect_sends_a_notice() {
    let server = Server::start(&[]);
    let mut client = server.connect();
    for (text, name) in [
        ("set deadlock_timeout = '5s'", "deadlock_timeout"),
        ("set log_statement = 'all'", "log_statement"),
        ("select set_config('Log_Lock_Waits', 'on', false)", "log_lock_waits"),
    ] {
        assert_eq!(notices(&mut client, text), [format!("00000: parameter \"{name}\" has no effect in Cairn")]);
    }
    for text in ["reset log_statement", "set log_statement = none", "set idle_session_timeout = '1h'", "set jit = off"]
    {
        assert_eq!(notices(&mut client, text), [""; 0], "{text}");
    }
    let dump = server.client_program("pg_dump").output().expect("pg_dump is installed");
    assert!(dump.status.success());
    assert_eq!(String::from_utf8_lossy(&dump.stderr), "");
}

#[test]
fn fsync_shows_the_configured_durability() {
    for (parameter, expected) in [
        ("instance.durability=sync", "on"),
        ("instance.durability=os", "off"),
        ("instance.durability=none", "off"),
        ("instance.memory=true", "off"),
    ] {
        let server = Server::start(&[parameter]);
        assert_eq!(server.connect().ok("show fsync").value(), expected, "{parameter}");
    }
}

#[test]
fn ssl_shows_whether_clients_can_use_tls() {
    assert_eq!(Server::start(&[]).connect().ok("show ssl").value(), "off");
    let directory = tempfile::tempdir().expect("a temporary directory");
    let (certificate, key) = (directory.path().join("certificate.pem"), directory.path().join("key.pem"));
    let mut openssl = Command::new(program("openssl"));
    openssl.args(["req", "-x509", "-newkey", "rsa:2048", "-nodes", "-days", "2", "-subj", "/CN=localhost"]);
    require(openssl.arg("-out").arg(&certificate).arg("-keyout").arg(&key));
    let server = Server::start(&[
        &format!("instance.pg.tls_certificate={}", certificate.display()),
        &format!("instance.pg.tls_key={}", key.display()),
    ]);
    let shown = server.psql(&["-Atc", "show ssl"]);
    assert_eq!(String::from_utf8_lossy(&shown.stdout), "on\n");
}

#[test]
fn a_revoke_without_effect_sends_a_warning() {
    let server = Server::start(&[]);
    let mut client = server.connect();
    for objects in ["function lower(text)", "language sql", "all functions in schema public, pg_catalog"] {
        let sent = notices(&mut client, &format!("revoke all on {objects} from public"));
        assert_eq!(sent, ["01000: REVOKE on built-in objects has no effect in Cairn"], "{objects}");
    }
    assert!(notices(&mut client, "revoke all on all functions in schema public from public").is_empty());
}

#[test]
fn stored_settings_and_options_without_effect_are_reported() {
    let server =
        Server::start(&["settings.log_statement=ddl", "settings.shared_buffers=1GB", "settings.lock_timeout=9s"]);
    let log = server.stderr();
    let reported = |name: &str| log.contains(&format!("parameter \"{name}\" has no effect"));
    assert_eq!(["log_statement", "shared_buffers", "lock_timeout"].map(reported), [true, true, false], "{log}");
    let mut client = server.connect();
    client.ok("create role app; create table t (id int primary key)");
    for (text, subject) in [
        ("alter role app set log_statement = 'all'", "parameter \"log_statement\""),
        ("alter database postgres set work_mem = '1GB'", "parameter \"work_mem\""),
        ("create function f() returns int set enable_seqscan = off return 1", "parameter \"enable_seqscan\""),
        ("alter function f set work_mem = '1GB'", "parameter \"work_mem\""),
        ("cluster t using t_pkey", "CLUSTER"),
        ("cluster", "CLUSTER"),
        ("explain (analyze, buffers, wal off) table t", "EXPLAIN option BUFFERS"),
    ] {
        let sent = notices(&mut client, text);
        assert!(sent.len() == 1 && sent[0].starts_with(&format!("00000: {subject} has no effect")), "{text}: {sent:?}");
    }
    for text in ["alter role app set lock_timeout = 5", "alter role app reset log_statement", "select f()"] {
        assert_eq!(notices(&mut client, text), [""; 0], "{text}");
    }
}

#[test]
fn explain_omits_the_times_that_are_switched_off() {
    let server = Server::start(&[]);
    let mut client = server.connect();
    client.ok("prepare p as select 1");
    for statement in ["select 1", "execute p"] {
        let mut explain = |options: &str| client.ok(&format!("/* why */ explain ({options}) {statement}")).text();
        let plain = explain("analyze, costs off, timing off, summary off");
        assert_eq!(plain, "Result  (actual rows=1 loops=1);Executor: short");
        assert!(!explain("analyze, timing off, summary off, format json").contains("Time"));
        assert!(explain("analyze, timing off").contains("Execution Time"));
        assert!(explain("summary").contains("Planning Time"));
    }
}

#[test]
fn settings_of_the_instance_show_its_configuration() {
    for sharding in ["instance.shard_per_core=off", "instance.shard_per_core=on"] {
        let server = Server::start(&["instance.cores=2", sharding, "instance.checkpoint.log_bytes=256M"]);
        let mut client = server.connect();
        client.ok("create user ann; create table t (id int primary key) distributed by (id)");
        let (port, directory) = (server.port().to_string(), server.data().display().to_string());
        for (name, value) in
            [("port", &*port), ("data_directory", &directory), ("checkpoint_timeout", "1h"), ("max_wal_size", "256MB")]
        {
            client.ok("select from t where id = 1; select from t where id = 2");
            assert_eq!(client.ok(&format!("show {name}")).value(), value);
        }
        let mut ann = Client::connect_as(server.port(), "ann", "postgres").expect("a login");
        assert_eq!(ann.ok("select setting from pg_settings where name = 'data_directory'").value(), "");
    }
}
