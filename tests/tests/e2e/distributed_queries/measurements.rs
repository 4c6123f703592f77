//! How four replica sets share the work. The tests check results and row counts, and print CPU times.

use std::thread;
use std::time::Duration;

use cairn_bench_suite::process::usage_of_tree;
use cairn_bench_suite::tpch;
use cairn_tests::{Client, Server, eventually, number};

use super::{ALWAYS, JOIN, figures, plan, start, two_tables};
use crate::sharded_tpc::load_tpch;

const SETS: usize = 4;

/// Returns the result of `work`, and the milliseconds of CPU time that each server used meanwhile.
fn with_cpu<T>(servers: &[Server], work: impl FnOnce() -> T) -> (T, Vec<u128>) {
    let cpu = || servers.iter().map(|server| usage_of_tree(server.pid()).cpu).collect::<Vec<Duration>>();
    let (before, result) = (cpu(), work());
    (result, cpu().into_iter().zip(before).map(|(now, before)| now.saturating_sub(before).as_millis()).collect())
}

fn rows(client: &mut Client, text: &str) -> Vec<Vec<Option<String>>> {
    let statements = text.split(';').filter(|statement| !statement.trim().is_empty());
    statements.flat_map(|statement| client.ok(statement).rows).collect()
}

/// `CAIRN_TPCH_PERMILLE` (2) sets the scale factor in thousandths, and `CAIRN_ROUNDS` (1) the runs of all queries. The
/// first one fills the column caches. From 100 thousandths, the default threshold decides which queries are distributed.
#[test]
fn tpch_equals_a_single_node() {
    let (node, cluster) = ([Server::start(&[])], start(SETS, &[]));
    let (mut alone, mut sharded) = (node[0].connect(), cluster.connect(0));
    thread::scope(|scope| {
        for (client, sets) in [(&mut alone, 0), (&mut sharded, SETS)] {
            client.set_timeout(Duration::from_secs(600));
            scope.spawn(move || load_tpch(client, sets));
        }
    });
    sharded.ok(ALWAYS);
    let global = "select stddev(s_acctbal) from supplier, nation, region where s_nationkey = n_nationkey";
    eventually(60, "the global tables have replicas", || plan(&mut sharded, global).contains("Workers"));
    let queries = tpch::benchmark().queries;
    if number("CAIRN_TPCH_PERMILLE", 2) >= 100 {
        sharded.ok("reset cairn.distribute_above_rows");
    }
    sharded.ok("set client_min_messages = debug1");
    sharded.notices.clear();
    for round in 1..=number("CAIRN_ROUNDS", 1) {
        println!("round {round}, CPU ms: query, single node, [coordinator, replica sets]");
        let (mut single, mut totals) = (0, [0; SETS + 1]);
        for (query, text) in &queries {
            let (expected, one) = with_cpu(&node, || rows(&mut alone, text));
            let (found, each) = with_cpu(&cluster.instances, || rows(&mut sharded, text));
            assert!(found == expected, "query {query} returns other rows than a single node");
            let refusal = sharded.notices.iter().find(|notice| notice.code == "0A000");
            assert_eq!(refusal, None, "query {query} is not distributed");
            println!("{query:>5} {:>6} {each:>6?}", one[0]);
            single += one[0];
            totals.iter_mut().zip(each).for_each(|(total, own)| *total += own);
        }
        let busiest = totals.into_iter().max().unwrap_or(0) as f64 / single as f64;
        println!("total {single:>6} {totals:>6?}: the busiest process uses {busiest:.2} of a single node's time");
    }
}

/// `CAIRN_ROWS` (1,000,000) sets the size of each table.
#[test]
#[ignore = "a measurement: make distributed-queries"]
fn few_rows_of_a_large_join_reach_the_coordinator() {
    let size = number("CAIRN_ROWS", 1_000_000);
    let cluster = two_tables(SETS, size);
    let mut client = cluster.connect(0);
    assert_eq!(figures(&plan(&mut client, JOIN), "Rows Sent"), [SETS as u64, size, size]);
    let run = || (0..10).for_each(|_| assert_eq!(client.ok(JOIN).text(), format!("{size},{}", 2 * size)));
    let ((), each) = with_cpu(&cluster.instances, run);
    let share = 100 * each.iter().max().unwrap_or(&0) / each.iter().sum::<u128>().max(1);
    println!("CPU ms of ten joins, coordinator first: {each:?}; the busiest process has {share}%");
}
