//! `cairn check` and CHECK TABLE, on intact tables and on planted damage.

use std::sync::atomic::{AtomicBool, Ordering};

use cairn_tests::server::{binary, command};
use cairn_tests::{Client, ENGINES, Server, Tiers};

/// Returns the exit code and the output of `cairn check`.
fn check_target(target: &str, options: &[&str]) -> (i32, String) {
    let output = command(&binary()).args(["check", target]).args(options).output().expect("cairn runs");
    let text = String::from_utf8_lossy(&[output.stdout, output.stderr].concat()).into_owned();
    (output.status.code().expect("an exit code"), text)
}

/// Runs `cairn check` on all databases of a server, requires this exit code, and returns the output.
#[track_caller]
pub(crate) fn check(server: &Server, options: &[&str], code: i32) -> String {
    let (found, output) = check_target(&format!("postgres://postgres@127.0.0.1:{}", server.port()), options);
    assert_eq!(found, code, "{output}");
    output
}

/// Moves the rows of a table that satisfy a condition between two replica sets, bypassing the coordinator. Returns
/// their number.
pub(crate) fn misplace(tiers: &Tiers, (from, to): (usize, usize), table: &str, condition: &str) -> usize {
    let rows = duplicate(tiers, (from, to), table, condition);
    tiers.connect_directly(from).ok(&format!("delete from {table} where {condition}"));
    rows
}

/// Like [`misplace`], but leaves the originals.
pub(crate) fn duplicate(tiers: &Tiers, (from, to): (usize, usize), table: &str, condition: &str) -> usize {
    let rows =
        tiers.connect_directly(from).ok(&format!("copy (select * from {table} where {condition}) to stdout")).copied;
    let (_, failure) = tiers.connect_directly(to).run_copy(&format!("copy {table} from stdin"), Some(&rows));
    assert!(failure.is_none() && !rows.is_empty(), "{failure:?}");
    rows.lines().count()
}

/// A function that is not immutable. Indexes that are built with `app.damaged` on have wrong entries for 1 to 7.
const FUNCTION: &str = "create function f(n int) returns int immutable language sql \
    as $$select case when n <= 7 and current_setting('app.damaged', true) = 'on' then -n else n end$$";

#[test]
fn damage_is_found_in_every_kind_of_index() {
    let mut server = Server::start(&[]);
    server.connect().ok("create database other");
    let mut client = Client::connect_to(server.port(), "other").expect("a connection");
    client.ok(FUNCTION);
    for engine in ENGINES {
        client.ok(&format!(
            "create table {engine} (id int primary key, n int unique deferrable, word text collate \"en_US\" unique, \
                 constraint {engine}_excluded exclude (f(n) with =)) using {engine};
             insert into {engine} select g, g, nullif(md5(g::text), md5('9')) from generate_series(1, 1200) g;
             create index on {engine} (word desc);
             create index {engine}_btree on {engine} (f(n));
             create index {engine}_hash on {engine} using hash (f(n));
             create unique index {engine}_unique on {engine} (f(n));
             create index {engine}_partial on {engine} (id) where f(n) < 0 or n > 600;
             create index {engine}_gin on {engine} using gin ((array[f(n), 0, 0]))"
        ));
    }
    assert_eq!(check(&server, &[], 0), "Tables checked: 2, damaged: 0.\n");
    client.ok("set app.damaged = on; reindex table memtx; reindex table vinyl");
    check(&server, &["-d", "postgres"], 0);
    server.terminate();
    let (code, output) = check_target(&server.data().to_string_lossy(), &[]);
    assert_eq!(code, 3, "{output}");
    for engine in ENGINES {
        for kind in ["excluded", "btree", "hash", "unique", "partial", "gin"] {
            let missing = format!("missing_entries (7): rows are missing from index \"{engine}_{kind}\"");
            assert_eq!(output.contains(&missing), kind != "partial", "{kind}: {output}");
            assert!(output.contains(&format!("extra_entries (7): entries of index \"{engine}_{kind}\"")), "{output}");
        }
    }
    server.restart().expect("the server starts");
    let mut client = Client::connect_to(server.port(), "other").expect("a connection");
    client.ok("reindex table memtx; reindex table vinyl");
    check(&server, &[], 0);
    client.ok("create role plain; set role plain");
    assert_eq!(client.err("check table memtx"), "42501");
    client.ok("reset role; begin");
    assert_eq!(client.err("check table memtx"), "25001");
}

#[test]
fn repair_moves_misplaced_rows_and_keeps_duplicates() {
    let tiers = Tiers::sharded(&[]);
    let (server, mut client) = (&tiers.coordinator, tiers.coordinator.connect());
    client.ok("create table item (id int primary key, n int unique) distributed by (id) in tier hot");
    client.ok("create table log (id int, n int) distributed by (id) in tier hot");
    client.ok("create table tag (id int unique) distributed by (id) in tier hot");
    client.ok("insert into item select g, g from generate_series(1, 2500) g");
    client.ok("insert into log select g % 50, 0 from generate_series(1, 200) g");
    client.ok("insert into tag select generate_series(1, 40)");
    check(server, &[], 0);
    let id = tiers.connect_directly(0).ok("select min(id) from item").text();
    let moved = misplace(&tiers, (0, 1), "item", "id > 1000");
    misplace(&tiers, (1, 0), "log", "true");
    misplace(&tiers, (0, 1), "tag", "id > 20");
    for table in ["item", "tag"] {
        duplicate(&tiers, (0, 1), table, &format!("id = {id}"));
    }
    let listed = format!("item on hot/2: duplicate (1): key (id)=({id}) also exists on hot/1");
    let output = check(server, &[], 3);
    assert!(output.contains(&format!("item on hot/2: misplaced ({moved})")) && output.contains(&listed), "{output}");

    let output = check(server, &["--repair"], 3);
    assert!(output.contains(&format!("item on hot/2: moved ({moved})")) && output.contains(&listed), "{output}");
    assert!(output.contains("tag on hot/2: duplicate (1)") && output.contains("damaged: 2."), "{output}");
    let counts = "select (select count(*) from item), (select count(*) from log), (select count(*) from tag)";
    assert_eq!(client.ok(counts).text(), "2501,200,41");

    client.ok(&format!("delete from item where id = {id}; delete from tag where id = {id}"));
    // Both rows of the duplicate shared one entry of the global index.
    let output = check(server, &["--repair"], 3);
    assert!(output.contains("missing_entries (1): rows are missing from the global index"), "{output}");
    client.ok("reindex table item");
    check(server, &[], 0);
    assert_eq!(client.ok(counts).text(), "2500,200,40");

    let mut shard = tiers.connect_directly(0);
    shard.ok(FUNCTION);
    shard.ok(&format!("set app.damaged = on; create index on log (f(id)); delete from item where id = {id}"));
    let output = check(server, &[], 3);
    assert!(output.contains("extra_entries (1): entries of the global index"), "{output}");
    assert!(output.contains("log on hot/1: missing_entries"), "{output}");
}

#[test]
fn concurrent_writes_are_not_reported_as_damage() {
    let server = Server::start(&["instance.cores=2", "instance.shard_per_core=on", "instance.memory=true"]);
    let mut client = server.connect();
    let tables = [("plain", ""), ("sharded", "distributed by (id) in tier cores")];
    for (table, place) in tables {
        client.ok(&format!("create table {table} (id int primary key, n int unique, tags int[]) {place}"));
        client.ok(&format!("create index on {table} using gin (tags)"));
        client.ok(&format!("insert into {table} select g, g, array[g] from generate_series(1, 2000) g"));
    }
    let (stops, mut writer) = (AtomicBool::new(false), server.connect());
    let findings = std::thread::scope(|scope| {
        scope.spawn(|| {
            for id in (1_u32..).take_while(|id| *id == 1 || !stops.load(Ordering::Relaxed)) {
                for (table, _) in tables {
                    writer.ok(&format!("update {table} set id = id + 2000, n = -n, tags = array[n] where id = {id}"));
                }
            }
        });
        let url = format!("postgres://postgres@127.0.0.1:{}", server.port());
        let findings = [(); 3].map(|()| check_target(&url, &[]));
        stops.store(true, Ordering::Relaxed);
        findings
    });
    assert!(findings.iter().all(|(code, _)| *code == 0), "{findings:?}");
    assert_ne!(client.ok("select min(id) from sharded").value(), "1");
}
