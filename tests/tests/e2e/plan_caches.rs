//! Cached plans follow the session's state: over the extended protocol, between sessions, on reader cores and on
//! shards. `sql/plan_invalidation.sql` covers SQL's PREPARE and PL/pgSQL.

use cairn_tests::client::failure;
use cairn_tests::frames::{bind_binary, execute, parse_as, sync};
use cairn_tests::{Client, Server, Tiers};

/// More reads in a row than a session runs before it moves to a reader core.
const READS: usize = 400;

const CORES: [&str; 2] = ["instance.cores=3", "instance.pg.io_offload=off"];

fn prepare(client: &mut Client, name: &str, text: &str) {
    client.write(&[parse_as(name, text, &[]), sync()].concat()).expect("sent");
    assert_eq!(client.outcome(), "ok", "{text}");
}

/// Executes a named statement that returns one text value. Returns that value, or the SQLSTATE.
fn run(client: &mut Client, name: &str) -> String {
    client.write(&[bind_binary("", name, &[]), execute(0), sync()].concat()).expect("sent");
    let messages = client.read_to_ready().expect("an answer");
    let value = messages.iter().find_map(|message| match message.kind {
        b'E' => Some(failure(&message.body).code),
        b'D' => Some(String::from_utf8_lossy(&message.body[6..]).into_owned()),
        _ => None,
    });
    value.unwrap_or_default()
}

/// Repeats a read until the session has been offered to every core.
fn assert_reads(client: &mut Client, name: &str, expected: &str) {
    for _ in 0..READS {
        assert_eq!(run(client, name), expected, "{name}");
    }
}

fn tenants_are_separate(server: &Server, placement: &str) {
    let mut admin = server.connect();
    for tenant in ["a", "b"] {
        admin.ok(&format!("create schema {tenant}"));
        admin.ok(&format!("create table {tenant}.t (id int primary key, v text) {placement}"));
        admin.ok(&format!("insert into {tenant}.t values (1, '{tenant}')"));
    }
    let mut client = server.connect();
    client.ok("set search_path = a");
    prepare(&mut client, "read", "select v from t where id = 1");
    prepare(&mut client, "scan", "select max(v) from t");
    prepare(&mut client, "write", "update t set v = v || '+' where id = 1 returning v");
    for tenant in ["b", "a", "b"] {
        client.ok(&format!("set search_path = {tenant}"));
        assert_eq!(run(&mut client, "scan"), tenant);
        assert_reads(&mut client, "read", tenant);
    }
    assert_eq!(run(&mut client, "write"), "b+");
    assert_eq!(admin.ok("select a.t.v, b.t.v from a.t, b.t").text(), "a,b+");

    // Another session creates a table earlier in the path.
    admin.ok("create schema early");
    client.ok("set search_path = early, a");
    assert_reads(&mut client, "read", "a");
    admin.ok(&format!("create table early.t (id int primary key, v text) {placement}"));
    admin.ok("insert into early.t values (1, 'early')");
    assert_reads(&mut client, "read", "early");
}

#[test]
fn named_statements_follow_the_search_path_on_every_core() {
    tenants_are_separate(&Server::start(&CORES), "");
}

#[test]
fn named_statements_follow_the_search_path_on_shards() {
    tenants_are_separate(&Tiers::sharded(&[]).coordinator, "distributed by (id) in tier hot");
    let server = Server::start(&["instance.cores=2", "instance.shard_per_core=on", "instance.memory=true"]);
    tenants_are_separate(&server, "distributed by (id) in tier cores");
}

#[test]
fn reader_cores_keep_the_meaning_of_a_prepared_statement() {
    let server = Server::start(&CORES);
    let mut setup = server.connect();
    setup.ok("create table t (id int primary key, day date, v text)");
    setup.ok("insert into t values (1, '2020-01-02', 'January')");
    setup.ok("create schema other");
    setup.ok("create table other.t (id int primary key, day date, v int)");
    // New sessions are assigned to the cores in turn.
    for _ in 0..3 {
        let mut client = server.connect();
        prepare(&mut client, "date", "select v from t where id = 1 and day = '01/02/2020'");
        prepare(&mut client, "backslash", r"select 'a\n' from public.t where id = 1");
        prepare(&mut client, "column", "select v from t where id = 1");
        client.ok("set datestyle = 'ISO, DMY'; set standard_conforming_strings = off");
        assert_reads(&mut client, "backslash", r"a\n");
        assert_reads(&mut client, "date", "January");
        client.ok("set search_path = other");
        assert_reads(&mut client, "backslash", r"a\n");
        assert_eq!(run(&mut client, "column"), "0A000", "its result type has changed");
    }
}

#[test]
fn sessions_do_not_share_bound_definitions() {
    let server = Server::start(&[]);
    let mut clients = [server.connect(), server.connect()];
    for (number, client) in clients.iter_mut().enumerate() {
        client.ok("create temp table own (n int)");
        client.ok(&format!("insert into pg_temp.own values ({number})"));
    }
    for (number, client) in clients.iter_mut().enumerate() {
        assert_eq!(client.ok("select n from own").text(), number.to_string());
    }
    let [client, _] = &mut clients;
    prepare(client, "create", "create table later (n int)");
    client.ok("create schema chosen; set search_path = chosen; set default_table_access_method = vinyl");
    assert_eq!(run(client, "create"), "");
    let found = "select relnamespace::regnamespace, amname from pg_class c join pg_am a on a.oid = c.relam
        where relname = 'later'";
    assert_eq!(client.ok(found).text(), "chosen,vinyl");
}
