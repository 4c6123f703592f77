//! TPC-C and TPC-H on sharded tables. Results equal those of a single node, and TPC-C's consistency conditions hold
//! across crashes.

use std::collections::BTreeSet;
use std::fmt::{Display, Write};
use std::thread;
use std::time::{Duration, Instant};

use cairn_bench_suite::server::sharded_schema;
use cairn_bench_suite::tpcc::{self, CONDITIONS, Failure, Size, Tally, Terminal};
use cairn_bench_suite::{BenchError, tpch};
use cairn_tests::{Client, Tiers, eventually, number, seed};
use rand::rngs::StdRng;
use rand::{Rng, SeedableRng};
use tpchgen::generators::{
    CustomerGenerator, LineItemGenerator, NationGenerator, OrderGenerator, PartGenerator, PartSuppGenerator,
    RegionGenerator, SupplierGenerator,
};

const SIZE: Size = Size { warehouses: 4, customers: 10, items: 100 };

fn copy(client: &mut Client, table: &str, rows: &str) {
    let (_, failure) =
        client.run_copy(&format!("copy {table} from stdin with (format csv, delimiter '|')"), Some(rows));
    assert_eq!(failure, None, "copy {table}");
}

/// Creates and loads TPC-C's tables.
fn load_tpcc(tiers: &Tiers) -> Client {
    let mut client = tiers.coordinator.connect();
    client.ok(&sharded_schema(tpcc::SCHEMA, &tpcc::BY_WAREHOUSE, tiers.remote.len()));
    let files = tempfile::tempdir().expect("a temporary directory");
    tpcc::write(files.path(), SIZE, 42).expect("files can be written");
    for table in tpcc::TABLES {
        copy(&mut client, table, &std::fs::read_to_string(files.path().join(table)).expect("it was written"));
    }
    client.ok(tpcc::INDEXES);
    client
}

/// Asserts that no row violates a consistency condition.
fn check(client: &mut Client) {
    for (condition, query) in CONDITIONS {
        eventually(60, "all replica sets respond", || match client.query(query) {
            Ok(found) => {
                assert_eq!(found.value(), "0", "consistency condition {condition}");
                true
            }
            Err(failure) => {
                assert!(["08000", "40001"].contains(&&*failure.code), "{query}\n  answered {failure}");
                false
            }
        });
    }
}

/// Runs a few transactions of each terminal serially and returns the contents of TPC-C's tables.
fn orders(tiers: &Tiers) -> Vec<Vec<Vec<Option<String>>>> {
    let mut client = load_tpcc(tiers);
    let mut tally = Tally::default();
    for warehouse in 0..4 {
        let mut terminal = Terminal::connect(tiers.coordinator.port(), "", SIZE, warehouse, 7).expect("a connection");
        (0..8).for_each(|_| terminal.transact(&mut tally).unwrap_or_else(|failure| panic!("{failure:?}")));
    }
    check(&mut client);
    // Timestamps differ between runs.
    client.ok("update orders set o_entry_d = null");
    client.ok("update history set h_date = null");
    client.ok("update order_line set ol_delivery_d = '2026-01-01' where ol_delivery_d is not null");
    tpcc::TABLES.iter().map(|table| client.ok(&format!("select * from {table} order by {table}")).rows).collect()
}

/// Returns the results of TPC-H's queries.
fn tpch_results(tiers: &Tiers) -> Vec<Vec<Vec<Option<String>>>> {
    let mut client = tiers.coordinator.connect();
    load_tpch(&mut client, tiers.remote.len());
    let answer = |(number, text): (u8, String)| {
        let (answers, failure) = client.run(&text);
        assert_eq!(failure, None, "query {number} over {} replica sets", tiers.remote.len());
        answers.into_iter().flat_map(|answer| answer.rows).collect()
    };
    tpch::benchmark().queries.into_iter().map(answer).collect()
}

/// `CAIRN_ROUNDS` (1) sets how many sizes are compared with a single node.
#[test]
fn results_are_the_same_on_any_number_of_replica_sets() {
    let mut alone = None;
    for clusters in [0, 2, 1, 6].into_iter().take(1 + number("CAIRN_ROUNDS", 1) as usize) {
        let tiers = Tiers::over(clusters, &[]);
        let found = (orders(&tiers), tpch_results(&tiers));
        let (orders, tpch_results) = alone.get_or_insert_with(|| found.clone());
        for ((table, alone), spread) in tpcc::TABLES.iter().zip(orders).zip(&found.0) {
            assert!(alone == spread, "{table} over {clusters} replica sets");
        }
        for ((query, alone), spread) in (1..).zip(tpch_results).zip(&found.1) {
            assert_eq!(alone, spread, "query {query} over {clusters} replica sets");
        }
    }
}

/// Runs TPC-C while servers crash. `CAIRN_CRASHES` (2) sets the number of crashes.
#[test]
fn tpcc_stays_consistent_across_crashes() {
    let mut tiers = Tiers::sharded(&[]);
    load_tpcc(&tiers);
    let mut rng = StdRng::seed_from_u64(seed());
    for crash in 0..number("CAIRN_CRASHES", 2) {
        let (port, until) = (tiers.coordinator.port(), Instant::now() + Duration::from_secs(3));
        let terminals: Vec<_> = (0..4)
            .map(|terminal| {
                let seed = rng.random();
                thread::spawn(move || work(port, terminal, seed, until))
            })
            .collect();
        let watcher = thread::spawn(move || watch(port, until));
        thread::sleep(Duration::from_millis(rng.random_range(1_000..2_500)));
        let victim = if crash % 2 == 0 { &mut tiers.remote[1].instances[0] } else { &mut tiers.coordinator };
        victim.kill();
        victim.restart().expect("the server restarts");
        let done: u64 = terminals.into_iter().map(|terminal| terminal.join().expect("a terminal")).sum();
        let seen = watcher.join().expect("a watcher");
        println!("crash {crash}: {done} transactions, {seen} conditions held meanwhile");
        check(&mut tiers.coordinator.connect());
    }
}

/// Runs one terminal, tolerating lost connections and unreachable replica sets.
fn work(port: u16, number: usize, seed: u64, until: Instant) -> u64 {
    let mut tally = Tally::default();
    while Instant::now() < until {
        let Ok(mut terminal) = Terminal::connect(port, "", SIZE, number, seed + tally.transactions) else {
            thread::sleep(Duration::from_millis(20));
            continue;
        };
        while Instant::now() < until {
            match terminal.transact(&mut tally) {
                Ok(()) => {}
                Err(Failure::Error(BenchError::Io { .. })) => break,
                Err(Failure::Error(BenchError::Program { output, .. }))
                    if ["08", "57P", "40003"].iter().any(|state| output.starts_with(state)) =>
                {
                    break;
                }
                Err(failure) => panic!("{failure:?}"),
            }
        }
    }
    tally.transactions
}

/// Checks the consistency conditions under load. Returns the number of completed checks.
fn watch(port: u16, until: Instant) -> usize {
    let Ok(mut client) = Client::connect(port) else { return 0 };
    let mut answered = 0;
    for (condition, query) in CONDITIONS.into_iter().cycle().take_while(|_| Instant::now() < until) {
        let (answers, failure) = client.run(&format!("begin isolation level serializable; {query}; commit"));
        match failure {
            None => {
                assert_eq!(answers[1].value(), "0", "consistency condition {condition}, while others work");
                answered += 1;
            }
            Some(failure) if failure.code == "lost" => break,
            Some(failure) => {
                // The commit of a reader also has an unknown outcome if its primary is killed.
                assert!(["08000", "40001", "40003", "40P01", "57P01"].contains(&&*failure.code), "{failure}");
                client.run("rollback");
            }
        }
    }
    answered
}

/// Creates and loads TPC-H's tables in their own schema. `CAIRN_TPCH_PERMILLE` (2) sets the scale factor in
/// thousandths.
pub(crate) fn load_tpch(client: &mut Client, sets: usize) {
    fn rows(rows: impl Iterator<Item = impl Display>) -> String {
        rows.fold(String::new(), |mut text, row| {
            let row = row.to_string();
            writeln!(text, "{}", row.strip_suffix('|').unwrap_or(&row)).expect("writing to a String cannot fail");
            text
        })
    }
    let scale = number("CAIRN_TPCH_PERMILLE", 2) as f64 / 1e3;
    let benchmark = tpch::benchmark();
    client.ok("create schema reports; set search_path = reports");
    client.ok(&sharded_schema(&benchmark.schema, benchmark.spread_by, sets));
    copy(client, "region", &rows(RegionGenerator::new(scale, 1, 1).iter()));
    copy(client, "nation", &rows(NationGenerator::new(scale, 1, 1).iter()));
    copy(client, "supplier", &rows(SupplierGenerator::new(scale, 1, 1).iter()));
    copy(client, "customer", &rows(CustomerGenerator::new(scale, 1, 1).iter()));
    copy(client, "part", &rows(PartGenerator::new(scale, 1, 1).iter()));
    // With few suppliers, the generator repeats a supplier for a part.
    let mut known = BTreeSet::new();
    let offers = PartSuppGenerator::new(scale, 1, 1);
    let offers = offers.iter().filter(|offer| known.insert((offer.ps_partkey, offer.ps_suppkey)));
    copy(client, "partsupp", &rows(offers));
    let parts = (scale * 50.0).ceil() as i32;
    for part in 1..=parts {
        copy(client, "orders", &rows(OrderGenerator::new(scale, part, parts).iter()));
        copy(client, "lineitem", &rows(LineItemGenerator::new(scale, part, parts).iter()));
    }
    client.ok(benchmark.indexes);
}

/// Queries over the tables `a`, `b` and `c`, which have the key (k, i) and a number x.
const QUERIES: &[&str] = &[
    // Shard pruning through join conditions, which is valid only if the join filters the other rows out.
    "select * from a join b on a.k = b.k and a.i = b.i where a.k = 8",
    "select * from a, b where a.k = b.k and b.k = a.i and a.i = 2",
    "select * from a left join b on a.k = b.k and a.k = 8",
    "select * from a left join b on a.k = b.k where b.k is null",
    "select * from a left join b on a.k = b.k and b.x = 1 left join c on c.k = b.k and b.k = 5",
    "select * from a left join (b join c on b.k = c.k and c.k = 5) on a.i = b.i",
    "select * from a right join b on a.k = b.k and a.k = 8",
    "select * from a full join b on a.k = b.k and a.i = b.i and a.k = 8",
    "select * from (a left join b on a.k = b.k and a.i = b.i) join c on coalesce(b.k, 8) = c.k and c.k = 8",
    "select * from a where exists (select from b where b.k = a.k and b.i = a.i) and a.k = 8",
    "select a.*, q.* from a left join lateral (select * from b where b.k = a.k order by i limit 1) q on true where a.k = 8",
    "select * from a where k = 8 union all select * from b where k = 6",
    "select * from a join b on a.k = b.k where a.k = 8 and b.k = 6",
    "select * from a join b on a.k = b.k where b.k = 8.5",
    // Colocated joins run on the shards, and the coordinator merges their results.
    "select a.k, count(*), avg(b.x), sum(a.x) / count(*) from a join b on a.k = b.k group by a.k",
    "select avg(x), avg(x::float8), sum(x) * 2 + count(*), max(x) - min(k) from a",
    "select x, avg(k) as mean from a group by x having avg(k) > 3 order by mean desc, x limit 2",
    "select i, count(*) from a where exists (select from b where b.k = a.k and b.x = a.x) group by i",
    "select count(*) from a where not exists (select from b where b.k = a.k)",
    "select count(*) from a where k not in (select k from b)",
    "select a.k, b.x from a join b using (k, i) order by a.k desc, b.x, a.i limit 5",
    // The coordinator fetches only the remote rows that can match the rows it has.
    "select * from near.a n join a on n.k = a.k where n.i = 1 and n.k < 9",
    "select * from near.a n left join a on n.k = a.k and a.i = 2 where n.i = 1 and n.k < 9",
    "select * from a left join near.a n on n.k = a.x and n.i = 1 where a.i = 2",
    "select * from near.a n where n.k = 9 and not exists (select from b where b.k = n.x and b.i = 1)",
    "select count(*) from a, b, c where a.x = b.i and b.k = c.i and a.k = 9",
    "select * from a full join b on a.x = b.k and a.i = b.i where a.k = 9 or b.k = 3",
    "select a.k, b.k from a right join b on a.x = b.k and a.i = 1 where b.i = 2 and b.k < 5",
    "select count(*) from a a1, a a2 where a1.k = a2.x",
    "select * from near.a n join b on n.x = b.x and n.k = 77",
    // Subqueries on other tables in every position.
    "select count(*) filter (where i in (select i from b where x = 1)) from a",
    "select string_agg(k::text, ',' order by (select -max(b.k * 10 + a.i) from b where b.k = a.k), k, i) from a",
    "select k, row_number() over (partition by (select max(b.x) from b where b.k = a.k) order by k, i) from a",
    "select k from a order by k, i limit (select count(*) from b where x = 1)",
    "select k from a order by k, i offset (select count(*) from b where x = 1)",
    "select a from a order by k, i limit 2",
    "select count(*) from a",
];

/// Creates the tables `a`, `b` and `c`, locally in the schema `near` and sharded in the schema `far`.
fn three_tables(tiers: &Tiers) -> Client {
    let mut client = tiers.coordinator.connect();
    for (schema, place) in [("near", ""), ("far", "distributed by (k) in tier hot")] {
        client.ok(&format!("create schema {schema}; set search_path = {schema}"));
        for (number, table) in ["a", "b", "c"].iter().enumerate() {
            client.ok(&format!("create table {table} (k int, i int, x int, primary key (k, i)) {place}"));
            client.ok(&format!(
                "insert into {table} select k, i, k * i * {number} % 5 from generate_series(1, 12) k, generate_series(1, 3) i \
                 where (k + {number}) % 4 > 0"
            ));
        }
    }
    client
}

#[test]
fn sharded_queries_match_local_ones() {
    let tiers = Tiers::sharded(&[]);
    let mut client = three_tables(&tiers);
    for query in QUERIES {
        let [mut near, mut far] = ["near", "far"].map(|schema| {
            client.ok(&format!("set search_path = {schema}"));
            client.ok(query).rows
        });
        if !query.contains("order by") {
            near.sort();
            far.sort();
        }
        assert_eq!(near, far, "{query}");
    }

    // Writes can also have subqueries on sharded tables.
    let all = client.ok("select count(*) from b").value().to_owned();
    let row = "insert into near.a values (1, 1, 0) on conflict (k, i) do update set x = (select count(*) from b)";
    assert_eq!(client.ok(&format!("{row} returning x")).value(), all);
    assert_eq!(client.ok("delete from near.a where k = 1 and i = 1 returning (select count(*) from b)").value(), all);
    client.ok("begin");
    assert_eq!(client.ok(&format!("{} returning x", row.replace("near.a", "a"))).value(), all);
    client.ok("rollback");

    // Concurrent DDL on other tables does not affect a query.
    thread::scope(|scope| {
        let mut other = tiers.coordinator.connect();
        let until = Instant::now() + Duration::from_secs(1);
        scope.spawn(move || {
            while Instant::now() < until {
                other.ok("create table passing (id int)");
                other.ok("drop table passing");
            }
        });
        while Instant::now() < until {
            assert_eq!(client.ok("select count(*) from a join b on a.x = b.k").value(), "0");
            client.ok("create table taken as select a.x from a join b on a.x = b.k; drop table taken");
        }
    });
}

#[test]
fn transactions_see_what_was_committed_before_them() {
    let tiers = Tiers::sharded(&[]);
    let mut client = three_tables(&tiers);
    for level in cairn_tests::LEVELS {
        for round in 0..15 {
            // The second transaction first accesses the replica set for a different row.
            let text = format!(
                "begin isolation level {level}; update a set x = {round} where k = 1; update near.a set x = {round}; commit; \
                 begin isolation level {level}; select x from a where k = 2; select x from a where k = 1 and i = 1"
            );
            assert_eq!(client.ok(&text).value(), round.to_string(), "{level}");
            client.ok("update a set x = x + 1 where k = 1; commit");
        }
    }
}
