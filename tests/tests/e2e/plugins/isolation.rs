//! What a handler shares with its caller, and what a package must prove before it runs.

use cairn_tests::{Client, Server};

use super::{answers, exchange, fails, install, listen_for_http, probe_files, start};

#[test]
fn a_handler_has_its_own_settings() {
    let (server, mut admin, _) = start();
    admin.ok("create role ann login; create schema own authorization ann; insert into kv values (1, 'real');
              alter function probe security definer; grant usage on schema own to public;
              create function shown(date) returns text language plugin as 'probe.echo';
              create function shown(timestamptz) returns text language plugin as 'probe.echo';
              create function shown(interval) returns text language plugin as 'probe.echo';
              create function parsed(text) returns date language plugin as 'probe.echo';
              create function german(date) returns text language plugin set datestyle = german as 'probe.echo'");
    let ann = &mut Client::connect_as(server.port(), "ann", "cairn").expect("a session");
    ann.ok("create temp table kv (k bigint primary key, v text); insert into kv values (1, 'temporary');
            create table own.kv (like kv including all); grant all on kv, own.kv to public");
    for path in ["''", "own", "pg_temp, public"] {
        ann.ok(&format!("set search_path = {path}"));
        answers(ann, &[("select public.probe('get', '1'), public.probe('sql', 'table kv')", "1,real,1,real")]);
    }
    ann.ok("set datestyle = 'SQL, DMY'; set timezone = 'Asia/Tokyo'; set intervalstyle = iso_8601; set app.id = 7");
    let noon = "select shown(timestamptz '2026-01-02 12:00Z')";
    answers(
        ann,
        &[
            (
                "select shown(date '2026-01-02'), shown(interval '1 day'), german('2026-01-02')",
                "2026-01-02,1 day,02.01.2026",
            ),
            (noon, "2026-01-02 12:00:00+00"),
            ("select parsed('01/02/2026')", "02/01/2026"),
            ("select probe('sql', $$select make_date(2026, 1, 2), current_setting('app.id')$$)", "2026-01-02,7"),
        ],
    );
    admin.ok("alter role plugin_probe set timezone = 'Europe/Berlin'");
    answers(ann, &[(noon, "2026-01-02 13:00:00+01")]);

    let all = "select current_setting('search_path'), current_setting('lock_timeout'), current_setting('app.id')";
    let before = admin.ok(&format!("set app.id = 1; {all}")).text();
    admin.ok("create table late (id int); grant insert on late to public;
              create function late() returns trigger language plpgsql as $$ begin
                  insert into public.kv values (2, current_user); set search_path = x; return null; end $$;
              create constraint trigger late after insert on late initially deferred for each row execute function late()");
    admin.ok("select probe('sql', $$select set_config('search_path', 'x', false), set_config('app.id', '2', false),
              set_config('lock_timeout', '1s', false)$$), probe('sql', 'insert into late values (1)')");
    answers(&mut admin, &[(all, &before), ("select v from kv where k = 2", "plugin_probe")]);

    admin.ok("grant pg_read_all_data, pg_write_all_data to ann");
    for statement in [
        "table _pico_plugin_config",
        "copy cairn_plugin.files to stdout",
        "update cairn_plugin.versions set config = '{}'",
        "delete from cairn_plugin._pico_plugin_migration",
        "insert into cairn_plugin.jobs values ('probe', 'once', 'infinity')",
    ] {
        fails(ann, statement, "42501", "permission denied");
    }
    answers(ann, &[("select name from _pico_plugin", "probe"), ("select count(*) from public.kv", "2")]);

    for (result, handler) in [("int", "missing"), ("int", "double"), ("trigger", "act")] {
        admin.ok(&format!("create function f() returns {result} language plugin as 'probe.{handler}'"));
        fails(&mut admin, "alter plugin probe 1.0.0 enable", "42883", handler);
        admin.ok("drop function f");
    }
    admin.ok("create function f() returns trigger language plugin as 'probe.double'");
    admin.ok("alter plugin probe 1.0.0 enable");
}

#[test]
fn a_truncated_component_is_invalid() {
    let server = Server::start(&[]);
    let client = &mut server.connect();
    install(&server, &probe_files("1.0.0")).expect("the package installs");
    for length in [50_000, 9_000, 100, 3] {
        let mut files = probe_files("1.0.0");
        files[2].1.truncate(length);
        let error = install(&server, &files).expect_err("a refusal");
        assert!(error.contains("probe.wasm: invalid WebAssembly"), "{error}");
        // An earlier release may have installed it.
        client.ok(&format!("update cairn_plugin.files set bytes = substr(bytes, 1, {length}) where path ~ 'wasm'"));
        fails(client, "create plugin probe 1.0.0", "42P13", "invalid WebAssembly");
    }
}

/// Its function (event 0), endpoint (8) and RPC method (9) run `CALL w()`. The first two then call the method.
const RELAY: &str = r#"(module
    (import "cairn:plugin/host@0.1.0" "ask" (func $ask (param i32 i32 i32 i64 i32 i32 i32 i32 i32 i32 i32 i32 i32)))
    (memory (export "memory") 1)
    (data (i32.const 256) "CALL w()main")
    (global $free (mut i32) (i32.const 1024))
    (func (export "cabi_realloc") (param i32 i32 i32 i32) (result i32)
        (global.get $free)
        (global.set $free (i32.add (global.get $free) (i32.const 1024))))
    (func $request (param $kind i32) (param $text i32) (param $length i32)
        (call $ask (local.get $kind) (local.get $text) (local.get $length) (i64.const 0) (i32.const 0) (i32.const 0)
            (i32.const 0) (i32.const 0) (i32.const 0) (i32.const 0) (i32.const 0) (i32.const 0) (i32.const 128)))
    (func (export "handle") (param $args i32) (result i32) (local $event i32)
        (local.set $event (i32.load8_u offset=8 (local.get $args)))
        (global.set $free (i32.const 1024))
        (if (i32.lt_u (i32.sub (local.get $event) (i32.const 1)) (i32.const 7)) (then (return (i32.const 0))))
        (call $request (i32.const 1) (i32.const 256) (i32.const 8))
        (if (i32.ne (local.get $event) (i32.const 9)) (then (call $request (i32.const 9) (i32.const 264) (i32.const 4))))
        (i32.const 128)))"#;

#[test]
fn an_rpc_that_waits_for_its_caller_is_a_deadlock() {
    for shards in ["off", "on"] {
        let mut server = Server::prepare(&["instance.cores=2", &format!("instance.shard_per_core={shards}")]);
        let port = listen_for_http(&mut server);
        server.restart().expect("the server starts");
        let manifest = "{name: relay, version: 1.0.0, component: c.wat, services: [{name: main, http: /}]}";
        install(&server, &[("manifest.yaml", manifest), ("c.wat", RELAY)]).expect("the package installs");
        let client = &mut server.connect();
        if shards == "on" {
            client.ok("set default_table_access_method = 'memtx DISTRIBUTED BY PRIMARY KEY IN TIER cores'");
        }
        client.ok("create table t (id int primary key, n int); insert into t values (1, 0); grant all on t to public;
                   create procedure w() language sql as 'update t set n = n + 1 where id = 1';
                   create function relay() returns void language plugin as 'relay.f'");
        client.ok("create plugin relay 1.0.0; alter plugin relay 1.0.0 add service main to tier default;
                   alter plugin relay 1.0.0 enable");
        fails(client, "select relay()", "40P01", "deadlock detected");
        let response = exchange(port, "GET /plugin/relay/", "");
        assert!(response.contains("deadlock detected"), "{response}");
        answers(client, &[("update t set n = n returning n", "0")]);
        client.ok("create or replace procedure w() language sql as 'insert into t values (pg_backend_pid())'");
        client.ok("select relay()");
        answers(client, &[("select count(*) from t", "3")]);
    }
}
