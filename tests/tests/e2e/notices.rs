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
