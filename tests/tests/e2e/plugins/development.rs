//! What a plugin's author relies on: WASI, subtransactions, other origins and `cairn plugin dev`.

use cairn_tests::server::{binary, command};
use cairn_tests::{Client, Server, eventually};
use tempfile::TempDir;

use super::{answers, cairn, exchange, fails, package, start};
use crate::shell::KillOnDrop;

const CODE: &str = include_str!("script.wat");
const MANIFEST: &str = "name: script\nversion: 1.0.0\ncomponent: code.wat\nmigration: [init.sql]
services: [{name: s, default_configuration: {size: 1}}]";
const MIGRATION: &str = "-- pico.UP
CREATE TABLE t (k int PRIMARY KEY);
CREATE FUNCTION script(a text = NULL, b text = NULL, c text = NULL, d text = NULL, e text = NULL, f text = NULL)
RETURNS bigint LANGUAGE plugin AS 'script.run';";
const BEGIN: &str = "BEGIN SUBTRANSACTION";
const COMMIT: &str = "COMMIT SUBTRANSACTION";
const ROLLBACK: &str = "ROLLBACK SUBTRANSACTION";
const KEYS: &str = "select string_agg(k::text, ' ' order by k) from t";

fn start_script() -> (Server, Client, TempDir) {
    let server = Server::start(&["instance.memory=true"]);
    let project = package(&[("manifest.yaml", MANIFEST), ("init.sql", MIGRATION), ("code.wat", CODE)]);
    cairn(&server, project.path(), &["plugin", "dev", "--once", "--set", "s.size=7"]).expect("the plugin is enabled");
    let client = server.connect();
    (server, client, project)
}

/// Returns a call that runs these statements. A number stands for its insertion.
fn script(steps: &[&str]) -> String {
    let statement =
        |step: &&str| step.parse::<i32>().map_or(step.to_string(), |key| format!("insert into t values ({key})"));
    format!("select script('{}')", steps.iter().map(statement).collect::<Vec<_>>().join("', '"))
}

#[test]
fn wasi_gives_output_and_the_time() {
    let (server, mut client, _project) = start_script();
    let call = "select abs(script(E'select\\n12345') / 1e9 - extract(epoch from now())) < 3600";
    assert_eq!(client.ok(call).value(), "t");
    eventually(30, "both lines are logged", || {
        ["text=\"select\"", "text=\"12345\""].iter().all(|line| server.stderr().contains(line))
    });
}

#[test]
fn a_subtransaction_recovers_from_an_error() {
    let (_server, mut client, _project) = start_script();
    client.ok(&script(&["1", BEGIN, "2", "1", ROLLBACK, "3"]));
    client.ok(&script(&[BEGIN, "4", BEGIN, "4", ROLLBACK, COMMIT]));
    client.ok(&format!("{} from generate_series(1, 3)", script(&[BEGIN, "9", "nonsense", ROLLBACK])));
    fails(&mut client, &script(&[BEGIN, "5", "1", COMMIT]), "23505", "t_pkey");
    fails(&mut client, &script(&["1", ROLLBACK]), "23505", "t_pkey");
    fails(&mut client, &script(&[BEGIN, "6"]), "2D000", "subtransaction");
    let nested = script(&[ROLLBACK]).replace('\'', "''");
    fails(&mut client, &script(&[BEGIN, "7", &nested, COMMIT]), "3B001", "no open subtransaction");
    assert_eq!(client.ok(KEYS).value(), "1 3 4");
}

#[test]
fn dev_replaces_code_and_keeps_data_and_settings() {
    let (server, mut client, project) = start_script();
    client.ok(&script(&["1"]));
    let write = |name: &str, text: &str| std::fs::write(project.path().join(name), text).expect(name);
    let clock = "(drop (call $time (i32.const 0) (i64.const 0) (i32.const 152)))";
    let returning = |number: i64| CODE.replace(clock, &format!("(i64.store (i32.const 152) (i64.const {number}))"));
    let deploy = || cairn(&server, project.path(), &["plugin", "dev", "--once"]);
    write("code.wat", &returning(2));
    write("more.sql", "-- pico.UP\nINSERT INTO t VALUES (2);");
    write("manifest.yaml", &MANIFEST.replace("init.sql", "init.sql, more.sql"));
    deploy().expect("the code is replaced");
    let state = [("select script()", "2"), (KEYS, "1 2"), ("select value from _pico_plugin_config", "7")];
    answers(&mut client, &state);

    write("code.wat", "(module)");
    assert!(deploy().expect_err("it exports nothing").contains("invalid WebAssembly"));
    answers(&mut client, &state);

    write("code.wat", &returning(3));
    let mut watcher = server.client_command(command(&binary()));
    let _watcher = KillOnDrop(watcher.current_dir(project.path()).args(["plugin", "dev"]).spawn().expect("cairn"));
    eventually(60, "the watcher has deployed", || client.ok("select script()").value() == "3");
    write("code.wat", &returning(4));
    eventually(60, "the watcher has reloaded", || client.ok("select script()").value() == "4");
}

#[test]
fn only_listed_origins_reach_an_endpoint() {
    let (_server, mut client, port) = start();
    // The last header takes the protocol version that `exchange` appends.
    let send = |start: &str, headers: &str| exchange(port, &format!("{start} HTTP/1.0\r\n{headers}\r\nX-Rest:"), "1");
    let (increment, page) = ("POST /plugin/probe/increment", "Origin: https://app.example");
    assert!(send(increment, page).contains(" 403 "));
    assert!(send(increment, "Host: localhost\r\nOrigin: http://localhost").contains(" 200 "));
    fails(&mut client, "alter plugin probe 1.0.0 set limits.origins = 'app.example'", "22023", "origin");
    client.ok("alter plugin probe 1.0.0 set limits.origins = 'http://a.example, https://app.example'");
    assert!(send(increment, page).contains("access-control-allow-origin: https://app.example"));
    let preflight = send("OPTIONS /plugin/probe/increment", &format!("{page}\r\nAccess-Control-Request-Method: PUT"));
    assert!(preflight.contains(" 204 ") && preflight.contains("access-control-allow-methods: PUT"), "{preflight}");
    assert!(send(increment, "Origin: https://other.example").contains(" 403 "));
    assert!(send("GET /metrics", page).contains(" 403 "));
    assert_eq!(client.ok("select v from kv").value(), "2");
}
