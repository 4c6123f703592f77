//! Statements give the same answers wherever their tables are stored.
//!
//! The corpus compares these files with PostgreSQL on local tables and on tables that are all sharded by primary key.
//! This module runs them with the remaining placements, and compares with local tables on the same server.

use std::path::Path;

use cairn_tests::corpus::statements;
use cairn_tests::{Client, Server, Tiers, eventually};

const FILES: [&str; 6] =
    ["write_forms", "exception_blocks", "remote_names", "coordinator_values", "key_updates", "retype_indexed"];
/// The tables that those files are mainly about. Other tables refer to them or are joined with them.
const MAIN_TABLES: [&str; 5] = ["k", "corpus.t", "counter", "p", "person"];

const SHARDED: &str = "distributed by (id) in tier hot";
const GLOBAL: &str = "distributed globally";

/// Runs a corpus file with one placement clause for its main table and one for the others. Returns each statement with
/// its answer.
fn run(tiers: &Tiers, file: &str, (main, others): (&str, &str)) -> Vec<String> {
    let mut client = tiers.coordinator.connect();
    client.ok("drop schema if exists corpus cascade; create schema corpus; set search_path = corpus");
    let (mut answers, mut global) = (Vec::new(), None);
    for statement in statements(Path::new(&format!("sql/{file}.sql"))) {
        let created = statement.text.strip_prefix("create table ").and_then(|rest| rest.split(' ').next());
        let clause = created.map_or("", |table| if MAIN_TABLES.contains(&table) { main } else { others });
        let (results, failure) = client.run_copy(&format!("{} {clause}", statement.text), statement.data.as_deref());
        if let Some(table) = created.filter(|_| clause == GLOBAL) {
            let name = format!("corpus.{}", table.trim_start_matches("corpus."));
            let has_replica = |nth| tiers.connect_directly(nth).query(&format!("select from {name}")).is_ok();
            eventually(60, "the global table is replicated", || (0..2).all(has_replica));
            global = Some(name);
        }
        let mut rows: Vec<_> = results.iter().flat_map(|result| result.rows.clone()).collect();
        if !statement.text.contains("order by") {
            rows.sort();
        }
        let tags: Vec<_> = results.iter().map(|result| &result.tag).collect();
        answers.push(format!("{}\n{tags:?} {rows:?} {:?}", statement.text, failure.map(|failure| failure.code)));
    }
    let query = global.map(|name| format!("select * from {name} order by id"));
    if let Some((query, Ok(rows))) = query.as_ref().map(|query| (query, client.query(query))) {
        for nth in 0..2 {
            assert_eq!(tiers.connect_directly(nth).ok(query).text(), rows.text(), "{file}: replica {nth} differs");
        }
    }
    answers
}

fn compare_with_local_tables(placement: (&str, &str)) {
    let tiers = Tiers::sharded(&[]);
    let mut differences = String::new();
    for file in FILES {
        let (expected, actual) = (run(&tiers, file, ("", "")), run(&tiers, file, placement));
        for (expected, actual) in expected.iter().zip(&actual).filter(|(expected, actual)| expected != actual) {
            differences += &format!("--- {file}\nexpected: {expected}\nactual: {actual}\n");
        }
    }
    assert!(differences.is_empty(), "{differences}");
}

#[test]
fn unsharded_tables_in_a_tier() {
    compare_with_local_tables(("in tier hot", "in tier hot"));
}

#[test]
fn a_global_table_beside_sharded_tables() {
    compare_with_local_tables((GLOBAL, SHARDED));
}

#[test]
fn a_local_table_beside_sharded_tables() {
    compare_with_local_tables(("", SHARDED));
}

/// The handler runs while the transaction is still open, so another session sees which locks remain.
fn check_locks_are_released(connect: impl Fn() -> Client, placement: &str) {
    let (mut holder, mut other) = (connect(), connect());
    holder.ok(&format!("create table locked (id int primary key, word text unique) {placement}"));
    holder.ok("insert into locked select g, 'w' || g from generate_series(1, 8) g");
    holder.ok("begin isolation level read committed; select from locked where id = 1 for update");
    for work in [
        "perform from locked for update",
        "update locked set word = 'new' || id",
        "insert into locked values (9, 'new9')",
        "lock table locked",
    ] {
        holder.ok(&format!("do $$ begin {work}; raise exception 'undo'; exception when others then null; end $$"));
        other.ok("begin isolation level read committed; set local lock_timeout = '30s'");
        assert_eq!(other.ok("select from locked where id > 1 for update nowait").rows.len(), 7, "{work}");
        other.ok("insert into locked values (9, 'new9'), (10, 'new2')");
        assert_eq!(other.err("select from locked where id = 1 for update nowait"), "55P03", "{work}");
        other.ok("rollback");
    }
    // A lock error that a shard raises can be caught, too.
    other.ok("do $$ begin perform from locked for update nowait; \
              exception when lock_not_available then update locked set word = 'caught' where id = 2; end $$");
    holder.ok("commit");
    assert_eq!(holder.ok("select id from locked where word !~ '^w'").text(), "2");
    holder.ok("drop table locked");
}

#[test]
fn a_caught_error_releases_locks_on_shards() {
    let tiers = Tiers::sharded(&[]);
    for placement in [SHARDED, "in tier hot"] {
        check_locks_are_released(|| tiers.coordinator.connect(), placement);
    }
    let server = Server::start(&["instance.cores=2", "instance.shard_per_core=on"]);
    check_locks_are_released(|| server.connect(), "distributed by (id) in tier cores");
}
