//! Rebalancing keeps every row, whatever its key's type and collation and whatever constraints it violates.

use cairn_tests::server::{binary, command, free_port};
use cairn_tests::{Client, Server, Tiers, eventually, number};

use crate::check::{check, duplicate, misplace};

/// Distinct strings whose linguistic order differs from their byte order.
const WORD: &str = "left(encode(sha256(g::text::bytea), 'base64'), 12)";

const STATES: &str = "select string_agg(distinct state, ' ') from cairn_share";

#[track_caller]
fn until(client: &mut Client, query: &str, wanted: &str) {
    eventually(200, &format!("{query} returns {wanted}"), || client.query(query).is_ok_and(|it| it.text() == wanted));
}

fn until_balanced(client: &mut Client, sets: usize) {
    let query = "select string_agg(distinct state, ' '), count(distinct replicaset) from cairn_share";
    until(client, query, &format!("balanced,{sets}"));
}

fn restart_with(server: &mut Server, key: &str, value: &str) -> Client {
    server.set_parameter(key, value);
    server.restart().expect("the server starts");
    server.connect()
}

/// Shards `CAIRN_ROWS` rows by each key, which is a type and an expression of `g`, a distinct number up to 5,000. Then
/// adds a shard and removes it. The default size needs several steps for each move.
fn rows_survive(setup: &str, keys: &[(&str, &str)]) {
    let rows = number("CAIRN_ROWS", 2000).min(5000);
    let numbers = format!("(select n * 5000 / {rows} as g from generate_series(1, {rows}) n) series");
    let mut server = Server::start(&["instance.cores=2", "instance.shard_per_core=on"]);
    let mut client = server.connect();
    client.ok(setup);
    for (at, (ty, value)) in keys.iter().enumerate() {
        client.ok(&format!("create table t{at} (k {ty}, g int, primary key (k, g)) distributed by (k) in tier cores"));
        client.ok(&format!("insert into t{at} select ({value})::{ty}, g from {numbers}"));
    }
    let contents = |client: &mut Client| -> Vec<String> {
        let sum = "count(*), sum(('x' || left(md5(k::text || g), 8))::bit(32)::int)";
        let of_table = |at: usize| format!("{}: {}", keys[at].0, client.ok(&format!("select {sum} from t{at}")).text());
        (0..keys.len()).map(of_table).collect()
    };
    let before = contents(&mut client);
    for cores in [3, 2] {
        client = restart_with(&mut server, "instance.cores", &cores.to_string());
        until_balanced(&mut client, cores);
        assert_eq!(contents(&mut client), before);
        for at in 0..keys.len() {
            for row in client.ok(&format!("select quote_literal(k::text), g from t{at} where g % 250 = 0")).rows {
                let [Some(k), Some(g)] = row.as_slice() else { panic!("{row:?}") };
                assert_eq!(client.ok(&format!("select g from t{at} where k = {k} and g = {g}")).text(), *g);
            }
        }
        check(&server, &[], 0);
    }
}

#[test]
fn text_keys_of_every_collation() {
    let setup = "create collation numbers (provider = icu, locale = 'en-u-kn-true'); \
                 create domain german as text collate \"de-x-icu\"";
    let types = ["text", "text collate \"en_US\"", "text collate numbers", "german", "text collate \"POSIX\""];
    rows_survive(setup, &types.map(|ty| (ty, WORD)));
}

#[test]
fn text_keys_under_a_default_collation() {
    let setup = "create collation pg_catalog.default (locale = 'en_US.UTF-8')";
    rows_survive(setup, &[("text", WORD), ("name", WORD), ("text[]", "array[chr(40 + g % 83), g::text]")]);
}

#[test]
fn other_string_keys() {
    let keys = [
        ("varchar(20) collate \"sv-x-icu\"", WORD),
        ("char(20) collate \"en_US\"", WORD),
        ("name collate \"en_US\"", WORD),
        ("citext collate \"en_US\"", "chr(192 + g % 60) || chr(40 + g % 83) || g"),
        ("text[] collate \"en_US\"", "array[chr(40 + g % 83), nullif(g % 70, 0)::text]"),
        ("\"char\"", "g % 255 - 127"),
        ("bytea", "sha256(g::text::bytea)"),
    ];
    rows_survive("create extension citext", &keys);
}

#[test]
fn numeric_keys() {
    let special = "coalesce((array['NaN', 'Infinity', '-Infinity', '-0'])[g % 9], ((g - 2500) / 8.0)::text)";
    let keys = [
        ("bool", "g % 2"),
        ("int2", "g - 2500"),
        ("int4", "g - 2500"),
        ("int8", "(g - 2500) * 1e15"),
        ("oid", "g * 800000::int8"),
        ("float4", special),
        ("float8", special),
        ("numeric", special),
        ("money", "g - 2500"),
    ];
    rows_survive("select", &keys);
}

#[test]
fn time_keys() {
    let instant = "timestamp '2000-01-01' + (g - 2500) * interval '25:01:01'";
    let keys = [
        ("date", instant),
        ("time", instant),
        ("timestamp", instant),
        ("timestamptz", instant),
        ("timetz", "(time '0:00' + g * interval '17 s')::text || '+' || g % 12"),
        ("interval", "make_interval(0, g % 7, 0, g % 91 - 45, g % 50)"),
    ];
    rows_survive("select", &keys);
}

#[test]
fn identifier_keys() {
    let keys = [
        ("uuid", "md5(g::text)"),
        ("inet", "g % 250 || '.0.0.' || g / 250 || '/' || 8 + g % 25"),
        ("macaddr", "left(md5(g::text), 12)"),
        ("varbit", "substring(g::bit(16) from 1 + g % 7)"),
        ("ltree", "'a' || g % 13 || '.B' || g"),
    ];
    rows_survive("create extension ltree", &keys);
}

#[test]
fn structured_keys() {
    let keys = [
        ("mood", "(array['sad', 'fine', 'glad', 'calm'])[1 + g % 4]"),
        ("jsonb", "format((array['%s', '\"%s\"', '[%s]', '{\"%s\": 1}', '[]', 'null', '[1, %s]'])[1 + g % 7], g)"),
        ("int[]", "array_fill(nullif(g % 99, 0), array[g % 4], array[g % 3])"),
        ("numrange", "numrange(nullif(g % 9, 0), 8 + g % 500)"),
        ("int4multirange", "int4multirange(int4range(0, g % 9), int4range(20, 20 + g))"),
    ];
    rows_survive(
        "create type mood as enum ('sad', 'fine', 'glad'); alter type mood add value 'calm' before 'fine'",
        &keys,
    );
}

#[test]
fn rows_that_violate_unvalidated_constraints_move() {
    let mut tiers = Tiers::sharded(&["cluster.weights=hot/2=0"]);
    let mut client = tiers.coordinator.connect();
    client.ok("create domain amount as int; create type pair as (a amount, b int)");
    client.ok("create table t (id int, n int, d amount, p pair) distributed by (id) in tier hot");
    client.ok("insert into t select g, 0, 0, row(0, 0)::pair from generate_series(1, 700) g");
    client.ok("alter table t add check (n > 0) not valid, add check (1 / n >= 0) not valid");
    client.ok("alter domain amount add check (value > 0) not valid");
    client = restart_with(&mut tiers.coordinator, "cluster.weights", "hot/2=1");
    until_balanced(&mut client, 2);
    for change in ["set tier default", "set tier hot distributed by (id)", "alter id type bigint", "add s serial"] {
        client.ok(&format!("alter table t {change}"));
        assert_eq!(client.ok("select count(*) from t").value(), "700");
        assert_eq!(client.err("insert into t values (1, 0, 1)"), "23514");
        assert_eq!(client.err("update t set n = 1, d = 0"), "23514");
    }
}

#[test]
fn rows_without_a_distribution_key_survive_their_replica_set() {
    let mut tiers = Tiers::sharded(&["cluster.weights=hot/2=0"]);
    let mut client = tiers.coordinator.connect();
    client.ok("create table t (k int) distributed by (k) in tier hot");
    client.ok("insert into t select case when g % 3 > 0 then g end from generate_series(1, 1800) g");
    client = restart_with(&mut tiers.coordinator, "cluster.weights", "hot/1=0");
    until(&mut client, "select replicaset, state from cairn_share", "hot/2,balanced");
    assert_eq!(client.ok("select count(*), count(k) from t").text(), "1800,1200");
    check(&tiers.coordinator, &[], 0);
}

/// Starts a move of 3,000 rows from `hot/1` to `hot/2`, which a planted constraint stops before its end.
fn stopped_move(weights: &str) -> Tiers {
    let mut tiers = Tiers::sharded(&[]);
    let mut client = tiers.coordinator.connect();
    client.ok("create table t (k text collate \"en_US\" primary key) distributed by (k) in tier hot");
    client.ok(&format!("insert into t select {WORD} from generate_series(1, 3000) g"));
    let mut target = tiers.connect_directly(1);
    target.ok("create table present as table t");
    let last = target.ok("select string_agg(quote_literal(k), ',') from t where k like 'z%'").text();
    target.ok(&format!("create unique index obstacle on t (left(k, 1)) where k like 'z%' and k not in ({last})"));
    client = restart_with(&mut tiers.coordinator, "cluster.weights", weights);
    until(&mut client, STATES, "failed");
    tiers
}

/// Selects some of the rows that [`stopped_move`] has moved.
const MOVED: &str = "k collate \"C\" < 'A' and k not in (table present)";

#[test]
fn a_resumed_move_collects_the_rows_that_were_skipped() {
    let mut tiers = stopped_move("hot/2=9");
    misplace(&tiers, (1, 0), "t", MOVED);
    tiers.reconfigure();
    tiers.connect_directly(1).ok("drop index obstacle");
    let mut client = tiers.coordinator.connect();
    until_balanced(&mut client, 2);
    assert_eq!(client.ok("insert into t table t on conflict do nothing").tag, "INSERT 0 0");
    assert_eq!(client.ok("select count(*) from t").value(), "3000");
    check(&tiers.coordinator, &[], 0);
}

#[test]
fn a_table_that_has_rows_is_not_dropped() {
    let tiers = stopped_move("hot/1=0");
    misplace(&tiers, (1, 0), "t", MOVED);
    let key = tiers.connect_directly(1).ok("select quote_literal(min(k collate \"C\")) from t").text();
    duplicate(&tiers, (1, 0), "t", &format!("k = {key}"));
    tiers.connect_directly(1).ok("drop index obstacle");
    let mut client = tiers.coordinator.connect();
    until(&mut tiers.connect_directly(0), "select count(*) from t", "1");
    until(&mut client, STATES, "failed");
    assert_eq!(client.ok("select count(*) from t").value(), "3001");
    client.ok(&format!("delete from t where k = {key}"));
    until_balanced(&mut client, 1);
    assert_eq!(client.ok("select count(*) from t").value(), "3000");
}

#[test]
fn a_global_table_that_cannot_be_replicated_makes_the_status_degraded() {
    let peer = format!("127.0.0.1:{}", free_port());
    let tiers = Tiers::sharded(&[&format!("instance.iproto.listen={peer}"), "cluster.tier.own.replication_factor=1"]);
    let mut client = tiers.coordinator.connect();
    let status = || command(&binary()).args(["status", "--check", "--peer", &peer]).output().expect("cairn runs");
    let reports_failure = || String::from_utf8_lossy(&status().stdout).contains("fails and is being retried");
    tiers.connect_directly(0).ok("create table taken ()");
    client.ok("create table taken (id int primary key) distributed globally");
    eventually(120, "the status reports the failure", reports_failure);
    assert_eq!(status().status.code(), Some(3));
    tiers.connect_directly(0).ok("drop table taken");
    eventually(120, "the failure is gone", || !reports_failure());
}

#[test]
fn rows_stay_on_their_source_if_the_destination_changes_them() {
    const TOTAL: &str = "select count(*), sum(n) from t";
    let mut tiers = Tiers::sharded(&[]);
    tiers.coordinator.connect().ok("create table t (id int primary key, n numeric) distributed by (id) in tier hot;
        insert into t select generate_series(1, 100), 1.5");
    tiers.connect_directly(1).ok("delete from t; alter table t alter n type numeric(5, 0)");
    let before = tiers.coordinator.connect().ok(TOTAL).text();
    let mut client = restart_with(&mut tiers.coordinator, "cluster.weights", "hot/2=9");
    until(&mut client, STATES, "failed");
    assert_eq!(client.ok(TOTAL).text(), before);
    tiers.connect_directly(1).ok("alter table t alter n type numeric");
    until_balanced(&mut client, 2);
    assert_eq!(client.ok(TOTAL).text(), before);
}
