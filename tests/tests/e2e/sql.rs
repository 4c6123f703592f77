//! The differential SQL corpus. `sql/*.sql` runs on memtx and vinyl and on each executor, and must match the results
//! recorded from PostgreSQL 15, or for `pg18_*.sql` from PostgreSQL 18.
//!
//! `make record` runs the statements on PostgreSQL and writes `.out` files with the notices, column names and type
//! OIDs, rows and tag, or with the error's SQLSTATE, position, message, detail and hint. The analytics executor may return
//! 0A000 when it is forced. `CAIRN_CORPUS_MODE` selects one mode. Each pass is a test. Five passes read every
//! file. The others read a [`part`], unless `make corpus` runs them.

use std::path::PathBuf;

use cairn_tests::corpus::{Statement, files, part};
use cairn_tests::corpus_runner::{CORES, SHARDED, STEPWISE, compare, compare_on_one_server, compare_with, record};
use cairn_tests::excuses::Excuses;
use cairn_tests::{Cluster, Server, Tiers, eventually, number};

#[test]
fn answers_are_those_of_postgresql() {
    if let Ok(port) = std::env::var("CAIRN_RECORD_PORT") {
        return record(port.parse().expect("CAIRN_RECORD_PORT is a port"));
    }
    compare_on_one_server("memtx", "auto", &files());
}

#[test]
fn answers_are_those_of_postgresql_memtx_stepwise() {
    compare_on_one_server("memtx", STEPWISE, &files());
}

#[test]
fn answers_are_those_of_postgresql_memtx_analytics() {
    compare_on_one_server("memtx", "analytics", &files());
}

#[test]
fn answers_are_those_of_postgresql_memtx_extended() {
    compare_on_one_server("memtx", "extended", &part(0));
}

/// `CAIRN_ALL_PARTS` runs the whole corpus.
#[test]
fn answers_are_those_of_postgresql_on_a_worker_core() {
    let server = Server::start(&["instance.cores=3", "settings.cairn.parallel_writes=on"]);
    let is_whole = std::env::var_os("CAIRN_ALL_PARTS").is_some();
    compare(|| server.connect(), "memtx", "auto", &if is_whole { files() } else { part(1) });
    compare(|| server.connect(), "vinyl", "extended", &part(3));
}

#[test]
fn answers_are_those_of_postgresql_without_fast_paths() {
    let server = Server::start(&["settings.cairn.fast_paths=off"]);
    assert_eq!(server.connect().ok("show cairn.fast_paths").text(), "off");
    compare(|| server.connect(), "memtx", "auto", &part(2));
    compare(|| server.connect(), "memtx", "extended", &part(4));
}

#[test]
fn answers_are_those_of_postgresql_vinyl_auto() {
    compare_on_one_server("vinyl", "auto", &files());
}

#[test]
fn answers_are_those_of_postgresql_vinyl_stepwise() {
    compare_on_one_server("vinyl", STEPWISE, &part(1));
}

#[test]
fn answers_are_those_of_postgresql_vinyl_analytics() {
    compare_on_one_server("vinyl", "analytics", &part(2));
}

#[test]
fn answers_are_those_of_postgresql_vinyl_extended() {
    compare_on_one_server("vinyl", "extended", &part(3));
}

#[test]
fn answers_are_those_of_postgresql_on_one_core_memtx() {
    compare_on_one_core("memtx", &part(4));
}

#[test]
fn answers_are_those_of_postgresql_on_one_core_vinyl() {
    compare_on_one_core("vinyl", &part(5));
}

#[test]
fn answers_are_the_same_on_three_instances_memtx() {
    compare_on_three_instances("memtx", &part(0));
}

#[test]
fn answers_are_the_same_on_three_instances_vinyl() {
    compare_on_three_instances("vinyl", &part(1));
}

fn compare_on_one_core(engine: &str, files: &[PathBuf]) {
    let server = Server::start(&["instance.cores=1"]);
    compare(|| server.connect(), engine, "auto", files);
}

fn compare_on_three_instances(engine: &str, files: &[PathBuf]) {
    let cluster = Cluster::start_stable(3);
    let follower = (cluster.leader() + 1) % 3;
    compare(|| cluster.connect(follower), engine, "auto", files);
}

/// Every table is remote, and sharded by its primary key if it has one. Without ORDER BY, rows may therefore come in
/// any order.
#[test]
fn answers_are_the_same_on_sharded_tables() {
    let tiers = Tiers::sharded(&[]);
    compare(|| tiers.coordinator.connect(), "memtx", SHARDED, &part(3));
}

/// The limits in `docs/user/sharding.md` name each form that is marked `-- in one place`.
#[test]
fn few_statements_are_exempt() {
    let texts: Vec<_> = files().iter().map(|file| std::fs::read_to_string(file).expect("a corpus file")).collect();
    let mut excuses = Excuses::default();
    for (directive, ceiling) in [("refused", 26), ("in one place", 8), ("scan order", 17), ("any order", 2)] {
        let directive = format!("-- {directive}");
        let marked = texts.iter().flat_map(|text| text.lines()).filter(|line| line.starts_with(&directive)).count();
        excuses.limit(&directive, marked, ceiling);
    }
    excuses.check();
}

/// A third shard receives its rows after a third of each file, and gives them up after two thirds. Transaction blocks,
/// DO and CALL begin only between moves, because a move may fail them with 40001. So does PREPARE: a move invalidates
/// plans, and as in PostgreSQL their literals are then read with the current settings.
#[test]
#[ignore = "takes minutes: make corpus"]
fn answers_are_the_same_while_a_shard_is_added_and_removed() {
    const UNFINISHED: &str = "select count(*) from cairn_share where state <> 'balanced'";
    let cluster = Cluster::with_coordinators(1, 3);
    let (mut admin, mut weight) = (cluster.connect(0), "1");
    let resize = |statement: &Statement, progress: f64| {
        let wanted = if (0.33..0.67).contains(&progress) { "1" } else { "0" };
        let mut unfinished = || admin.ok(UNFINISHED).text();
        if wanted != weight {
            eventually(120, "the previous move ends", || unfinished() == "0");
            cluster.command(&["weight", "hot/3", wanted]).expect("the replica set exists");
            weight = wanted;
        }
        if ["begin", "start", "do", "call", "prepare"]
            .iter()
            .any(|word| statement.text.to_ascii_lowercase().starts_with(word))
        {
            eventually(120, "the move ends", || unfinished() == "0");
        }
    };
    compare_with(|| cluster.connect(0), "memtx", SHARDED, &part(0), resize);
}

#[test]
fn answers_are_the_same_where_each_core_has_a_shard() {
    let server = Server::start(&["instance.cores=2", "instance.shard_per_core=on", "instance.memory=true"]);
    compare(|| server.connect(), "memtx", CORES, &files());
}

#[test]
fn answers_are_the_same_after_a_handover_at_the_first_statement() {
    compare_with_handover(1);
}

/// `CAIRN_HANDOVERS` is the highest position.
#[test]
fn answers_are_the_same_after_a_handover_at_a_later_statement() {
    (2..=number("CAIRN_HANDOVERS", 2)).for_each(compare_with_handover);
}

#[test]
fn answers_are_the_same_after_a_handover_on_demand() {
    compare_with_handover(1_000);
}

/// Every transaction starts on a shard's core, and is handed over before its statement number `position`, or earlier if
/// it needs the catalog shard.
fn compare_with_handover(position: u64) {
    let server = Server::start(&["instance.cores=2", "instance.shard_per_core=on", "instance.memory=true"]);
    let connect = || {
        let mut client = server.connect();
        client.ok(&format!("set cairn.handover_position = {position}"));
        client
    };
    compare(connect, "memtx", CORES, &part(position));
    let sum = |column| server.connect().ok(&format!("select sum({column}) from cairn_stat_shards")).text();
    println!("position {position}: {} hand-overs, {} local", sum("handovers"), sum("local_transactions"));
    assert_ne!(sum("handovers"), "0");
}

/// The client connects to an instance of a shard. Position 0 hands over only on demand. `CAIRN_HANDOVERS` is the highest
/// position.
#[test]
#[ignore = "takes minutes: make handovers"]
fn answers_are_the_same_after_a_handover_over_the_network() {
    for position in 0..=number("CAIRN_HANDOVERS", 4) {
        let cluster = Cluster::with_coordinators(1, 2);
        let connect = || {
            let mut client = cluster.connect_accepted(1);
            client.ok(&format!("set cairn.handover_position = {}", if position == 0 { 1_000 } else { position }));
            client
        };
        compare(connect, "memtx", SHARDED, &files());
    }
}
