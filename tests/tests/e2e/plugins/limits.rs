//! Misbehaving components, and the limits on tables and hosts.

use std::io::{BufRead, BufReader};
use std::net::TcpListener;

use cairn_tests::eventually;

use super::*;

#[test]
fn a_misbehaving_handler_fails_alone() {
    let (server, mut client, port) = start();
    for (call, code, text) in [
        ("'allocate', '2000000000'", "53200", "limits.memory_mb"),
        ("'recurse'", "38000", "wasm trap"),
        ("'panic', 'the reason'", "38000", "the reason"),
        ("'sql_itself'", "54001", "infinite recursion"),
        ("'rpc_itself'", "54001", "nested"),
    ] {
        let failure = fails(&mut client, &format!("select probe('increment', '1'), probe({call})"), code, text);
        assert!(failure.message.contains("plugin \"probe\" 1.0.0"), "{failure:?}");
    }
    fails(&mut client, "select probe('sql', 'select generate_series(1, 20000)')", "54000", "in parts");
    client.ok("alter plugin probe 1.0.0 set limits.memory_mb = '128'; select probe('allocate', '100000000')");
    let mut other = server.connect();
    for action in ["loop", "ask_forever"] {
        // Another client is served while the handler runs.
        client.ask(&format!("select probe('{action}')"));
        let cancel =
            "select pg_cancel_backend(pid) from pg_stat_activity where state = 'active' and query like 'select probe%'";
        eventually(30, "the call runs", || other.ok(cancel).text() == "t");
        assert_eq!(client.outcome(), "57014");
        fails(
            &mut client,
            &format!("set statement_timeout = 100; select probe('{action}')"),
            "57014",
            "statement timeout",
        );
    }
    client.ok("alter plugin probe 1.0.0 set limits.timeout_ms = '200'");
    fails(&mut client, "select probe('loop')", "57014", "limits.timeout_ms");
    fails(&mut client, "select probe('sql', 'select pg_sleep(1000)')", "57014", "limits.timeout_ms");
    for (action, argument) in [("loop", ""), ("ask_forever", ""), ("sql", "insert into kv select 1, pg_sleep(1000)")] {
        assert!(post(port, action, argument).starts_with("504"), "{action}");
    }
    client.ok("alter plugin probe 1.0.0 set limits.timeout_ms = '30000'");
    assert_eq!(post(port, "increment", "1"), "200 1");
}

#[test]
fn an_invalid_component_is_refused_with_its_name() {
    let server = Server::start(&[]);
    let client = &mut server.connect();
    // The result is at address 0. The data makes it a text of one byte at address 64.
    let invalid_text = r#"(data (i32.const 8) "\01") (data (i32.const 16) "\04") (data (i32.const 24) "\40\00\00\00\01")
        (data (i32.const 64) "\ff")"#;
    for (part, code, text) in [
        (r#"(import "wasi_snapshot_preview1" "fd_write" (func))"#, "42P13", "fd_write"),
        ("(func $start unreachable) (start $start)", "38000", "unreachable"),
        ("(table 200000000 funcref)", "53200", "64 MiB"),
        (invalid_text, "38000", "utf-8"),
    ] {
        let module = format!(
            r#"(module {part} (memory (export "memory") 1)
                (func (export "cabi_realloc") (param i32 i32 i32 i32) (result i32) i32.const 1024)
                (func (export "handle") (param i32) (result i32) i32.const 0))"#
        );
        install(&server, &[("manifest.yaml", "{name: bad, version: 0.1.0, component: c.wat}"), ("c.wat", &module)])
            .expect(part);
        let failure = fails(client, "create plugin bad 0.1.0; alter plugin bad 0.1.0 enable", code, text);
        assert!(failure.message.contains("plugin \"bad\" 0.1.0") && !failure.hint.is_empty(), "{failure:?}");
        client.ok("drop plugin if exists bad 0.1.0");
    }
}

#[test]
fn a_plugin_reaches_only_granted_tables_and_hosts() {
    let (_server, mut client, port) = start();
    let client = &mut client;
    client.ok("create table secret as select 7; create role app; grant all on schema public to app");
    for sql in ["table secret", "table cairn_plugin.versions", "select set_config('role', 'none', false)"] {
        fails(client, &format!("select probe('sql', $${sql}$$)"), "42501", "");
        assert!(post(port, "sql", sql).contains("42501"), "{sql}");
    }
    for sql in ["reset role", "commit", "create table t ()"] {
        fails(client, &format!("select probe('sql', '{sql}')"), "0A000", "");
    }
    answers(
        client,
        &[
            ("grant select on secret to plugin_probe; select probe('sql', 'table secret')", "7"),
            ("set role app; select probe('sql', 'select current_user'), count(*) from _pico_plugin", "app,1"),
        ],
    );
    for sql in [
        "select probe('get', '1')",
        "create function f(text, text) returns text language plugin as 'probe.act'",
        "alter plugin probe 1.0.0 disable",
        "table _pico_plugin_config",
    ] {
        fails(client, sql, "42501", "");
    }
    client.ok("reset role; alter role plugin_probe superuser");
    fails(client, "select probe('label')", "42501", "NOSUPERUSER");
    client.ok("alter role plugin_probe nosuperuser");

    let mock = TcpListener::bind("127.0.0.1:0").expect("a port");
    let address = mock.local_addr().expect("an address");
    let fetch = format!("select probe('fetch', 'http://{address}/')");
    fails(client, "alter plugin probe 1.0.0 set limits.hosts = 'localhost'", "22023", "manifest");
    for hosts in ["", "127.0.0.1"] {
        fails(
            client,
            &format!("alter plugin probe 1.0.0 set limits.hosts = '{hosts}'; {fetch}"),
            "42501",
            "limits.hosts",
        );
    }
    client.ok(&format!("alter plugin probe 1.0.0 set limits.hosts = '{address}'"));
    let served = std::thread::spawn(move || {
        let (mut stream, _) = mock.accept().expect("a request");
        BufReader::new(&stream).lines().map_while(Result::ok).find(String::is_empty);
        stream
            .write_all(b"HTTP/1.1 302 Found\r\nLocation: /next\r\nContent-Length: 5\r\n\r\nmoved")
            .expect("a response");
    });
    assert_eq!(client.ok(&fetch).value(), "302 moved");
    served.join().expect("the mock");
}
