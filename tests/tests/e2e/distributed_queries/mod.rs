//! Queries that run in stages on the replica sets. A query that falls back to fetching its rows is right too, so the
//! tests also check its plan.

mod answers;
mod faults;
mod measurements;
mod transactions;

use cairn_tests::{Client, Cluster};

const ALWAYS: &str = "set cairn.distribute_above_rows = 0";

/// A join that has neither table's distribution key.
const JOIN: &str = "select count(*), sum(a.n + b.n) from a join b on a.k = b.k";

/// Starts a catalog instance, and replica sets of one instance with these settings.
fn start(shards: usize, settings: &[(&str, &str)]) -> Cluster {
    let mut cluster = Cluster::with_hot_tier(1);
    for _ in 0..shards {
        let mut instance = cluster.another(1);
        for (key, value) in settings.iter().chain(&[("instance.tier", "hot")]) {
            instance.set_parameter(key, value);
        }
        cluster.admit(instance);
    }
    cluster.connect(0).ok("create table anchor (id int primary key) distributed by (id) in tier hot");
    (1..=shards).for_each(|instance| drop(cluster.connect_accepted(instance)));
    cluster
}

/// Starts a cluster with the sharded tables `a` and `b`. Each row has `n = 1` and matches one row of the other table.
fn two_tables(shards: usize, rows: u64) -> Cluster {
    let cluster = start(shards, &[]);
    create_two_tables(&mut cluster.connect(0), rows);
    cluster
}

fn create_two_tables(client: &mut Client, rows: u64) {
    for (table, key) in [("a", "i".to_owned()), ("b", format!("{rows} + 1 - i"))] {
        client.ok(&format!("create table {table} (id int primary key, k int, n int) distributed by (id) in tier hot"));
        for first in (1..=rows).step_by(100_000) {
            let last = rows.min(first + 99_999);
            client.ok(&format!("insert into {table} select i, {key}, 1 from generate_series({first}, {last}) i"));
        }
    }
}

/// Returns the output of EXPLAIN ANALYZE.
#[track_caller]
fn plan(client: &mut Client, query: &str) -> String {
    client.ok(&format!("explain (analyze, costs off) {query}")).text().replace(';', "\n")
}

/// Returns the result of a query that must run on workers.
#[track_caller]
fn on_workers(client: &mut Client, query: &str) -> String {
    let plan = plan(client, query);
    assert!(plan.contains("Workers: "), "{query}\n{plan}");
    client.ok(query).text()
}

/// Returns the values of a property of a plan's exchanges, from the top down.
fn figures(plan: &str, label: &str) -> Vec<u64> {
    plan.lines().filter_map(|line| line.trim().strip_prefix(label)?.strip_prefix(": ")?.parse().ok()).collect()
}
