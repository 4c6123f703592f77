//! Analytical queries share one memory budget and spill to disk only when it is exhausted.

use cairn_tests::{Server, eventually};

use crate::containment::wait_for_workers;

/// A query that must hold all 60 MB of rows in memory.
const WHOLE: &str = "select ntile(2) over (order by id desc) as half, pad from wide";

#[test]
fn queries_share_one_budget_and_spill_when_it_is_exhausted() {
    // One such query fits, and leaves enough for the sorts of a join.
    let server = Server::start(&["instance.analytics.budget=265M"]);
    let mut client = server.connect();
    client.ok("create table wide as select id, repeat(md5(id::text), 10) as pad from generate_series(1, 200000) id");
    client.ok("analyze");
    let whole = format!("select sum(half), max(length(pad)) from ({WHOLE}) halves");
    assert_eq!(client.ok(&whole).text(), "300000,320");
    // A worker can release its memory after the client has the answer.
    wait_for_workers(&server, &whole);

    // An open cursor holds its memory until it is fetched further.
    let mut holders = Vec::new();
    let refused = loop {
        assert!(holders.len() < 10, "more than the budget is held");
        let mut holder = server.connect();
        match holder.query(&format!("begin; declare held cursor for {WHOLE}; fetch 1 from held")) {
            Ok(_) => holders.push(holder),
            Err(refused) => break refused,
        }
    };
    assert_eq!((refused.code.as_str(), holders.is_empty()), ("53200", false), "{refused}");
    wait_for_workers(&server, WHOLE);

    let groups = "select count(*), sum(n) from (select pad, count(*) as n from wide group by pad) groups";
    assert_eq!(client.ok(groups).text(), "200000,200000");
    wait_for_workers(&server, groups);
    assert_eq!(client.ok("select count(*) from wide a join wide b using (pad)").value(), "200000");
    let last = client.ok("select id from wide where pad = (select max(pad) from wide)").text();
    assert_eq!(client.ok("select id from wide order by pad offset 199999").text(), last);

    drop(holders);
    eventually(30, "the memory is free again", || client.query(&whole).is_ok());
}

#[test]
fn groups_of_few_rows_stay_in_memory() {
    let server = Server::start(&[]);
    let mut client = server.connect();
    client.ok(
        "create table many as select i % 450000 as key, nullif(i % 9, 0) as n, (i % 1000 / 8.0)::numeric(9,3) as price \
         from generate_series(1, 500000) i",
    );
    client.ok("analyze");
    let groups = "select key, count(*) as rows, count(n) as known, sum(n) as total, avg(price) as mean, max(n) as most, \
                  sum(price) filter (where n > 4) as dear from many group by key";
    let digest = format!(
        "select count(*), sum(rows), sum(known), sum(total), count(total), sum(mean), sum(most), sum(dear), count(dear) \
         from ({groups}) groups"
    );
    let on_threads = [(); 3].map(|()| client.ok(&digest).text());
    let plan = client.ok(&format!("explain analyze {digest}")).text();
    assert!(!plan.contains("Sort"), "{plan}");
    client.ok("set max_parallel_workers_per_gather = 0");
    let alone = client.ok(&digest).text();
    assert!(alone.starts_with("450000,500000,444445,1999995,400000,"), "{alone}");
    assert_eq!(on_threads, [alone.as_str(); 3]);
}
