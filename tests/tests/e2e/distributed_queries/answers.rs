//! Distributed plans, and their results compared with those over local tables.

use cairn_tests::{Client, eventually};

use super::{ALWAYS, JOIN, figures, on_workers, plan, start, two_tables};

#[test]
fn a_large_join_is_shuffled_and_a_small_one_is_fetched() {
    let cluster = two_tables(3, 6_000);
    let mut client = cluster.connect_accepted(1);
    assert_eq!(client.ok(JOIN).text(), "6000,12000");
    let shuffled = plan(&mut client, JOIN);
    println!("{shuffled}");
    assert_eq!(shuffled.matches("Shuffle").count(), 2);
    assert_eq!(figures(&shuffled, "Stage"), [3, 1, 2]);
    assert_eq!(figures(&shuffled, "Rows Sent"), [3, 6_000, 6_000]);
    assert!(figures(&shuffled, "Bytes Sent")[1] >= 6_000 * 8);

    assert!(plan(&mut client, &format!("{JOIN} where a.id < 20")).contains("are fetched"));
    client.ok("create table pairs as select a.id, b.id as other from a join b using (k)");
    assert_eq!(client.ok("select count(*) from pairs where id + other = 6001").value(), "6000");
    client.ok("begin; declare pairs cursor for select b.id from a join b using (k) order by a.id");
    assert_eq!(client.ok("move 4999 in pairs; fetch 2 from pairs").text(), "1001;1000");
    client.ok("commit; set cairn.distribute_above_rows = -1");
    assert!(plan(&mut client, JOIN).contains("are fetched"));
    assert_eq!(client.err("set cairn.distribute_above_rows = -2"), "22023");
}

#[test]
fn the_side_with_the_more_selective_filter_is_broadcast() {
    let cluster = two_tables(2, 22_000);
    let mut client = cluster.connect(0);
    client.ok(ALWAYS);
    // By their form alone, the second condition is the more selective one.
    let query = format!("{JOIN} where a.k % 1000 < 1 and b.n = 1");
    eventually(60, "a worker samples its column cache", || figures(&plan(&mut client, &query), "Rows Sent") == [2, 44]);
    assert_eq!(client.ok(&query).text(), "22,44");
}

/// Queries, each with words that its plan must contain.
const QUERIES: &[(&str, &str)] = &[
    ("Shuffle", "select a.*, b.id from a join b using (k)"),
    ("Shuffle", "select a.id, b.id from a left join b on a.k = b.k and a.id < b.id"),
    ("Shuffle", "select a.k, count(*) from a full join b on a.k = b.k group by 1"),
    ("Shuffle", "select b.k, count(*) from a left join b on a.id = b.k group by 1"),
    ("Shuffle", "select a.id, b.id from a join b on a.price = b.price"),
    ("Shuffle", "select count(*) from a join b on a.name = b.name and a.k = b.k::int8"),
    ("Shuffle", "select id from a where not exists (select from b where b.k = a.k and b.id > a.id)"),
    ("Shuffle", "select a.name, string_agg(b.name, ',' order by b.id) from a join b using (k) group by 1"),
    (
        "Shuffle",
        "select a.name, b.day, sum(a.price), count(distinct b.id) from a join b using (k) group by cube (1, 2)",
    ),
    ("Workers", "select k from a except select id from b"),
    ("Shuffle", "select a.id, rank() over (order by b.day) from a join b using (k)"),
    ("Shuffle", "select a.id, b.id from a join b using (k) order by a.price desc, 1, 2 limit 7 offset 3"),
    ("Shuffle", "select distinct on (a.name) a.name, b.id from a join b using (k) order by 1, 2 desc"),
    ("Shuffle", "select count(*) from (select from a join b using (k) limit 5) first"),
    ("Shuffle", "select count(*) from a join b using (k) where random() + a.id + b.id > 0"),
    ("Shuffle", "select a.tags[2], b.tags[:1], nullif(a.k, 3), a.day::timestamptz::text from a join b using (k)"),
    ("Shuffle", "select g.id, count(a.id) from g left join a on a.k = g.id and a.day < now() group by 1"),
    ("Broadcast", "select a.id, b.id from a join b using (k) where a.day = '2020-01-02'"),
    ("Broadcast", "select count(*) from a, b"),
    ("Broadcast", "select id from a where price > (select avg(price) from b)"),
    ("Broadcast", "select a.id from a join (select k from b order by id limit 9) first using (k)"),
    ("Workers", "select id from a where k not in (select k from b where id < 10)"),
    ("Workers", "select id from a where k not in (select k from b)"),
    ("Workers", "select g.label, a.id from a join g on g.id = a.k join b on b.k = a.id"),
    ("Workers", "select v.x, count(a.id) from (values (1), (2), (99)) v (x) left join a on a.k = x group by 1"),
    ("Workers", "select a.id, (select max(c.id) from b c where c.k = a.id + b.id) from a join b using (k)"),
    ("CTE Scan", "with s as (select k, sum(id) n from a group by k) select k from s where n = (select max(n) from s)"),
    ("CTE Scan", "with s as (select k, rank() over (order by id) from a) select * from s, s t where s.k = t.rank"),
    ("are fetched", "select a.mood, count(*) from c a join b on a.id = b.k group by 1"),
    ("are fetched", "select count(*) from a join plain.b using (k)"),
    ("are fetched", "with recursive r as (select 1 n union select k from a, r where id = n) select * from r"),
];

fn create_tables(client: &mut Client, schema: &str, [sharded, global]: [&str; 2]) {
    client.ok(&format!("create schema {schema}; set search_path = {schema}"));
    client.ok(&format!("create table g (id int primary key, label text) {global}"));
    client.ok("insert into g select i * 3, 'label ' || i from generate_series(1, 30) i");
    client.ok(&format!("create table c (id int primary key, mood public.mood) {sharded}"));
    client.ok("insert into c values (1, 'sad'), (2, 'glad'), (3, 'glad')");
    for (table, scale) in [("a", 1), ("b", 2)] {
        let columns = "id int primary key, gone int, k int, price numeric, name text, day date, tags int[]";
        client.ok(&format!("create table {table} ({columns}) {sharded}; alter table {table} drop gone"));
        client.ok(&format!(
            "insert into {table} select i, nullif(i * 7 * {scale} % 60, 0), round(i % 50 / 2.0, {scale}), \
             repeat('name', i % 6), date '2020-01-01' + i % 9, array[i, null] from generate_series(1, 150) i"
        ));
    }
}

#[test]
fn results_equal_those_of_local_tables() {
    let cluster = start(3, &[]);
    let (mut plain, mut sharded) = (cluster.connect(0), cluster.connect_accepted(2));
    plain.ok("create type mood as enum ('sad', 'glad'); set timezone = 'Asia/Tokyo'");
    create_tables(&mut plain, "sharded", ["distributed by (id) in tier hot", "distributed globally"]);
    create_tables(&mut plain, "plain", ["", ""]);
    sharded.ok(&format!("{ALWAYS}; set search_path = sharded; set timezone = 'Asia/Tokyo'"));
    let colocated = "select stddev(b.k) from a join b using (id) join g on g.id = a.k";
    eventually(60, "the global table has replicas", || plan(&mut sharded, colocated).contains("Workers"));
    assert_eq!(figures(&plan(&mut sharded, colocated), "Stage"), [1]);
    let mut wrong = Vec::new();
    for (words, query) in QUERIES {
        let [expected, found] = [&mut plain, &mut sharded].map(|client| {
            let mut rows = client.ok(query).rows;
            if !query.contains("offset") {
                rows.sort();
            }
            rows
        });
        let plan = plan(&mut sharded, query);
        if found != expected || !plan.contains(words) {
            wrong.push(format!("{query}\nhas the right rows: {}\n{plan}", found == expected));
        }
    }
    assert!(wrong.is_empty(), "{}", wrong.join("\n\n"));
}

#[test]
fn privileges_policies_and_partitions_apply() {
    let cluster = two_tables(2, 200);
    let mut client = cluster.connect(0);
    client.ok(ALWAYS);
    client.ok("create table p (id int, k int) partition by range (k) distributed by (id) in tier hot");
    client.ok("create table p1 partition of p for values from (0) to (50); create table p2 partition of p default");
    client.ok("insert into p select id, k from b");
    assert_eq!(on_workers(&mut client, "select count(*), sum(p.id) from p join a using (k)"), "200,20100");

    client.ok("create role reader; grant select on a to reader; alter table b enable row level security");
    client.ok("create policy own on b using (current_user = 'reader' and id % 4 = current_setting('app.tenant')::int)");
    client.ok("set role reader; set app.tenant = 1");
    assert_eq!(client.err(JOIN), "42501");
    client.ok("reset role; grant select on b to reader; set role reader");
    assert_eq!(on_workers(&mut client, JOIN), "50,100");
    // The condition would fail for rows that the policy hides.
    assert_eq!(on_workers(&mut client, &format!("{JOIN} where 1 / (b.id % 4) = 1")), "50,100");
}
