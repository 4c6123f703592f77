//! The planner on skewed and correlated data: its estimates, the rows that its plans read, EXPLAIN and `pg_stats`.

use cairn_tests::{Client, ENGINES, Server, eventually};
use serde_json::Value;

/// Creates 10,000 tickets. Queue 1 has 80 % of them, a city determines its country, and the oldest 3 % are archived.
fn create_tickets(client: &mut Client, engine: &str) {
    client.ok(&format!(
        "drop table if exists ticket;
         create table ticket (id int primary key, queue int, state text, at int, city int, country int, note text,
             tags int[]) using {engine};
         insert into ticket select i, case when i % 10 < 8 then 1 else 2 + i % 499 end,
             case when i <= 300 then 'archived' else 'open' end, 3 * i, i % 14, i % 7,
             case when i % 4 > 0 then 'x' end, array[case when i % 2 = 0 then 0 else i end]
         from generate_series(1, 10000) i;
         create index on ticket (queue); create index on ticket (state); create index on ticket (at);
         create index on ticket using gin (tags)"
    ));
}

fn plan(client: &mut Client, options: &str, query: &str) -> Value {
    let text = client.ok(&format!("explain (format json{options}) {query}"));
    serde_json::from_str::<Value>(text.value()).expect("valid JSON")[0]["Plan"].take()
}

fn estimate(client: &mut Client, query: &str) -> f64 {
    plan(client, "", query)["Plan Rows"].as_f64().expect("an estimate")
}

/// Returns the answer to a query, and the number of rows that it has read.
fn counted(client: &mut Client, query: &str) -> (String, u64) {
    let read = |client: &mut Client| {
        let count = client.ok("select seq_tup_read + idx_tup_fetch from pg_stat_user_tables where relname = 'ticket'");
        count.value().parse::<u64>().expect("a count")
    };
    let (before, answer) = (read(client), client.ok(query).text());
    (answer, read(client) - before)
}

/// Asserts that a query reads at most this many rows, and that it has the same answer on all executors.
fn assert_reads(client: &mut Client, query: &str, most: u64) {
    let (answer, read) = counted(client, query);
    assert!(read <= most, "{query} read {read} rows: {}", client.ok(&format!("explain analyze {query}")).text());
    for executor in ["analytics", "stepwise"] {
        client.ok(&format!("set cairn.executor = {executor}"));
        assert_eq!(client.ok(query).text(), answer, "{executor}: {query}");
    }
    client.ok("set cairn.executor = short");
}

fn check_estimates(client: &mut Client) {
    for condition in [
        "queue = 1",
        "queue = 77",
        "queue in (5, 6, 7, 8)",
        "state <> 'a = b AND c = d'",
        "state like 'arch%'",
        "state like '%chi%'",
        "state not ilike '%PE%'",
        "upper(state) like upper('%chi%')",
        "note like '%y'",
        "id < 10",
        "at between 3000 and 3300",
        "note is null",
        "note <> 'y'",
        "city = 3 and country = 3",
        "city = 3 and country = 4",
        "state = 'archived' and at < 900",
        "city = 1 or note is null",
        "tags @> '{0}'",
        "tags @> '{77}'",
    ] {
        let rows: f64 =
            client.ok(&format!("select count(*) from ticket where {condition}")).value().parse().expect("a count");
        let estimated = estimate(client, &format!("select * from ticket where {condition}"));
        assert!((estimated - rows).abs() <= 10.0 + rows / 2.0, "{condition}: {estimated} for {rows}");
    }
    assert_eq!(estimate(client, "select * from ticket"), 10_000.0);
    assert_eq!(estimate(client, "select city, count(*) from ticket group by city"), 14.0);
}

fn check_plans_follow_values(client: &mut Client) {
    client.ok("deallocate all; prepare page (int) as select id from ticket where queue = $1 order by at desc limit 10");
    for queue in [1, 77, 1, 78] {
        assert_reads(client, &format!("select id from ticket where queue = {queue} order by at desc limit 10"), 30);
        assert_reads(client, &format!("execute page ({queue})"), 30);
    }
    for tag in [77, 0] {
        assert_reads(client, &format!("select id from ticket where tags @> '{{{tag}}}' order by at desc limit 10"), 30);
    }
    for (queue, at) in [(1, 60), (77, 29_000)] {
        assert_reads(client, &format!("select count(*) from ticket where queue = {queue} and at < {at}"), 30);
    }
}

fn check_union_all(client: &mut Client) {
    let union = "select at from ticket where queue = 1 union all select id from ticket \
                 union all select city from ticket where queue = 77 union all values (null::int), (4)";
    for tail in ["order by 1 desc limit 12", "order by 1 limit 9 offset 3", "order by 1 fetch first 5 rows with ties"] {
        assert_reads(client, &format!("{union} {tail}"), 50);
        assert_reads(client, &format!("select * from ({union}) feed {tail}"), 50);
    }
}

/// The archived tickets are frequent enough for an ordered scan, but come last in its order.
fn check_fallback(client: &mut Client) {
    let query = "select id from ticket where state = 'archived' order by at desc limit 2";
    assert!(client.ok(&format!("explain analyze {query}")).text().contains("Fallback"));
    let (first, second) = (counted(client, query), counted(client, query));
    assert_eq!((first.0.as_str(), second.0.as_str()), ("300;299", "300;299"));
    assert!(second.1 < first.1 && first.1 < 4_000, "{first:?}, {second:?}");
    // The queue comes from another row, so the planner assumes an average one.
    let joined = "select t.id from ticket o join ticket t using (queue) where o.id = 1 order by t.at desc limit 5";
    assert_reads(client, joined, 4_000);
    // The ordered scan now finds one row before it loses.
    client.ok("update ticket set state = 'archived' where id = 9999");
    assert_reads(client, query, 4_000);
    assert_reads(
        client,
        "select id from (select * from ticket where state = 'archived') t order by at desc limit 2",
        4_000,
    );
    assert_reads(client, "select max(at) from ticket where state = 'archived' and id <> 9999", 4_000);
}

/// The analytics executor takes the index with the fewest matches, or none if all have many.
fn check_index_probes(client: &mut Client) {
    client.ok("set cairn.executor = analytics");
    assert_eq!(counted(client, "select count(*) from ticket where queue = 1 and at <= 300"), ("80".to_owned(), 100));
    assert_eq!(counted(client, "select count(*) from ticket where queue = 1"), ("8000".to_owned(), 10_000));
}

fn check_comparisons_with_null(client: &mut Client) {
    let join = "select count(*) from ticket a join ticket b on a.city = b.id where a.country";
    client.ok(&format!("reset cairn.executor; prepare joined (int) as {join} = $1"));
    for query in [format!("{join} = null").as_str(), "execute joined (null)"].repeat(2) {
        assert_eq!(counted(client, query), ("0".to_owned(), 0), "{query}");
        assert_eq!(client.ok("execute joined (3)").text(), "1429");
    }
}

fn check_explain_execute(client: &mut Client) {
    for (queue, index) in [(1, "ticket_at_idx"), (77, "ticket_queue_idx")] {
        let limit = plan(client, ", analyze", &format!("execute page ({queue} + 0)"));
        assert!(limit.to_string().contains(index) && limit["Actual Rows"].as_u64() > Some(0), "{limit}");
    }
    client.ok("prepare erase as delete from ticket where id = $1; explain execute erase (1); explain analyze execute erase (2);");
    assert_eq!(client.ok("select id from ticket where id <= 2").text(), "1");
    assert_eq!([client.err("explain execute missing"), client.err("explain execute page")], ["26000", "42601"]);
}

#[test]
fn plans_follow_skewed_and_correlated_values() {
    let server = Server::start(&[]);
    for engine in ENGINES {
        let mut client = server.connect();
        create_tickets(&mut client, engine);
        client.ok("analyze ticket");
        check_estimates(&mut client);
        client.ok("set cairn.executor = short");
        check_plans_follow_values(&mut client);
        check_union_all(&mut client);
        check_fallback(&mut client);
        check_index_probes(&mut client);
        check_comparisons_with_null(&mut client);
        check_explain_execute(&mut client);
    }
}

/// Adds 1,000 people, of whom each owns ten tickets by `at`, and watches three.
fn create_people(client: &mut Client) {
    create_tickets(client, "memtx");
    client.ok("create table person (id int primary key, name text unique, team int);
         insert into person select i, md5(i::text), i % 50 from generate_series(1, 1000) i;
         create table watch (person int, ticket int, primary key (ticket, person)); create index on watch (person);
         insert into watch select 1 + i % 1000, i from generate_series(1, 3000) i;
         alter table ticket add owner int; update ticket set owner = 1 + id % 1000; create index on ticket (owner)");
    client.ok("analyze");
    client.ok("set cairn.executor = short");
}

fn plan_text(client: &mut Client, query: &str) -> String {
    client.ok(&format!("explain {query}")).text()
}

#[test]
fn a_join_starts_with_its_selective_condition() {
    let server = Server::start(&[]);
    let client = &mut server.connect();
    create_people(client);
    // A write has no second plan that could correct its estimates.
    for condition in ["p.name like '%c4ca4%'", "p.name ilike '%C4CA4%'", "p.id in (998, 999)", "p.id between 7 and 8"] {
        let page =
            format!("select t.id from ticket t join person p on p.id = t.owner where {condition} order by 1 limit 25");
        let (_, read) = counted(client, &format!("update ticket set city = city where id in ({page})"));
        assert!(read <= 60, "{page} read {read} rows");
    }
    let watched = "select from ticket t join person p on p.team = t.city
                   join watch w on (w.person, w.ticket) = (p.id, t.id)";
    assert!(estimate(client, watched) < 3_000.0);
    let joined = "select from ticket t join person p on p.id = t.city where p.id = 99";
    assert!(estimate(client, joined) < 100.0, "the constant also restricts the column without an index");
}

#[test]
fn an_or_does_not_hide_the_cost_of_an_index() {
    let server = Server::start(&[]);
    let client = &mut server.connect();
    create_people(client);
    assert_reads(
        client,
        "select count(*) from person p join ticket t on t.city = p.id where p.team < 9 or t.id = 5",
        10_000,
    );
    let listed = "select count(name) from person where id = 1 or id in (select owner from ticket where city < 9)";
    assert_reads(client, listed, 10_000);
    let few = "select count(note) from ticket where id = 1 or id in (select id from person where team = 3)";
    assert_reads(client, few, 21);
}

#[test]
fn a_scan_replaces_lookups_of_most_rows() {
    let server = Server::start(&[]);
    let client = &mut server.connect();
    create_people(client);
    client.ok("prepare since (int) as select sum(city) from ticket where at > $1;
         prepare named (text) as select count(team) from person where name like $1");
    for (query, is_scan) in [
        ("execute since (3000)", true),
        ("execute since (29000)", false),
        ("select city from ticket where at > 9000 limit 1", false),
        ("select city from ticket where at > 9000 order by at", false),
        ("update ticket set city = 0 where at > 3000", false),
        ("execute named ('%c4ca')", true),
        ("execute named ('c4ca%')", false),
    ] {
        let plan = plan_text(client, query);
        assert_eq!(plan.contains("Seq Scan"), is_scan, "{query}: {plan}");
    }
    let unwatched =
        "select count(*) from ticket t left join watch w on w.ticket = t.id and w.person < 3 where w is null";
    assert!(plan_text(client, unwatched).contains("Hash Left Join"));
    assert_reads(client, unwatched, 10_000);
}

#[test]
fn a_query_that_cannot_have_rows_reads_none() {
    let server = Server::start(&[]);
    let client = &mut server.connect();
    create_people(client);
    let annotated = "select sum((select count(*) from ticket t where t.owner = p.id and t.owner = 5)) from person p";
    assert_reads(client, annotated, 10);
    client.ok(
        "reset cairn.executor; prepare twice (int, int) as select count(*) from ticket where city = $1 and city = $2",
    );
    for (values, answer, read) in [("1, 2", "0", 0), ("1, 1", "715", 10_000), ("1, null", "0", 0), ("2, 1", "0", 0)] {
        let found = counted(client, &format!("execute twice ({values})"));
        assert!(found.0 == answer && found.1 <= 2 * read, "{values}: {found:?}");
    }
    client.ok("create table big as select i % 1000 as person from generate_series(1, 30000) i");
    client.ok("analyze big");
    let empty = "explain analyze select count(b.person) from person p left join big b on b.person = p.id
                 where p.team = 3 and p.id % 50 > 9";
    assert!(client.ok(empty).text().contains("Executor: short"));
}

#[test]
fn a_partition_is_read_by_the_index_of_the_rarer_value() {
    let server = Server::start(&[]);
    let mut client = server.connect();
    client.ok("create table parent (day int, a int, b int) partition by list (day);
         create table ticket partition of parent for values in (1);
         create index on parent (a); create index on parent (b);
         insert into parent select 1, greatest(i, 2000), least(i, 100) from generate_series(1, 2100) i");
    client.ok("analyze parent; set cairn.executor = short");
    for (a, b) in [(2_000, 5), (2_050, 100)] {
        assert_reads(&mut client, &format!("select count(*) from parent where a = {a} and b = {b}"), 1);
    }
}

#[test]
fn range_partitions_are_started_in_the_order_of_their_bounds() {
    let server = Server::start(&[]);
    let mut client = server.connect();
    client.ok("create table parent (at int, n int) partition by range (at); create index on parent (at, n);
         create table late partition of parent for values from (70) to (95);
         create table ticket partition of parent for values from (30) to (50);
         create table empty partition of parent for values from (200) to (300);
         create table early partition of parent for values from (5) to (20);
         create table nested partition of parent for values from (50) to (60) partition by list (n);
         create table one partition of nested for values in (1); create table two partition of nested default;
         create table other partition of parent default;
         insert into parent select nullif(i, 0), n from generate_series(0, 99) i, generate_series(1, 2) n;
         set cairn.executor = short");
    for order in ["at, n", "at desc, n desc"] {
        assert_reads(&mut client, &format!("select * from parent order by {order} limit 20"), 0);
        assert_reads(&mut client, &format!("select * from parent order by {order} limit 190"), 40);
        assert_reads(&mut client, &format!("select * from parent where at > 40 and at < 80 order by {order}"), 18);
    }
    client.ok("analyze parent");
    assert_eq!(estimate(&mut client, "select * from parent where at >= 35 and at < 50"), 30.0);
}

#[test]
fn a_skip_scan_serves_the_second_column_of_an_index() {
    let server = Server::start(&[]);
    for engine in ENGINES {
        let mut client = server.connect();
        client.ok(&format!(
            "drop table if exists ticket;
             create table ticket (tenant int, id int, kind text, at int, primary key (tenant, id)) using {engine};
             create index on ticket (kind desc, at desc);
             insert into ticket select 2147483647 - i % 3, i / 3, nullif(repeat('k', i % 4), 'kk'), nullif(i, 5)
             from generate_series(1, 2400) i"
        ));
        client.ok("analyze ticket; set cairn.executor = short");
        for clauses in [
            "id = 7 order by tenant",
            "id in (9, 7, null) order by tenant desc, id desc offset 3",
            "id > 797 order by tenant, id limit 5",
            "at between 3 and 11 order by kind, at",
            "at < 9 order by kind desc, at desc",
            "at is null",
        ] {
            assert_reads(&mut client, &format!("select * from ticket where {clauses}"), 9);
        }
        client.ok("begin; update ticket set at = 0 where id = 7");
        server.connect().ok("insert into ticket values (1, 7)");
        assert_eq!(client.err("commit"), "40001", "a new value of the first column is a phantom");
    }
}

/// On vinyl, one cursor reads the rows of an index scan, and those between them.
#[test]
fn only_the_returned_rows_of_a_read_ahead_conflict() {
    let server = Server::start(&[]);
    let (mut reader, mut writer) = (server.connect(), server.connect());
    writer.ok("create table t (id int primary key, k int, n int) using vinyl; create index on t (k);
         insert into t select i, i % 2, 0 from generate_series(1, 400) i");
    writer.ok("checkpoint");
    for (id, conflicts) in [(100, false), (101, true)] {
        reader.ok("begin; update t set n = 7 where id = 51");
        assert_eq!(reader.ok("select count(n), sum(n * id) from t where k = 1").text(), "200,357");
        writer.ok(&format!("update t set n = 1 where id = {id}"));
        assert_eq!(reader.run("commit").1.map(|failure| failure.is_retryable()), conflicts.then_some(true));
    }
}

#[test]
fn literals_match_indexes_and_keep_their_meaning_in_shared_plans() {
    let server = Server::start(&[]);
    let mut client = server.connect();
    client.ok(
        "create table ticket as select i as id, 's' || i as s, point(i / 2, 0) as p from generate_series(1, 500) i;
         create index on ticket (substr(s, 2)); create index on ticket (id) where s = 's8'; set cairn.executor = short",
    );
    assert_reads(&mut client, "select * from ticket where substr(s, 2) = '7'", 1);
    assert_reads(&mut client, "select * from (select s from ticket) t where substr(s, 2) = '7'", 1);
    assert_reads(&mut client, "select * from ticket where id > 0 and s = 's8'", 1);
    for (x, ids) in [(3, "7;6"), (9, "19;18")] {
        assert_eq!(
            client.ok(&format!("select id from ticket order by p <-> point({x}, 0), 1 desc limit 2")).text(),
            ids
        );
    }
    for (zone, hour) in [("UTC", "12"), ("Asia/Tokyo", "03")] {
        client.ok(&format!("set time zone '{zone}'"));
        let time = client.ok("select timestamptz '2026-01-01 12:00'at time zone 'UTC'").text();
        assert_eq!(time, format!("2026-01-01 {hour}:00:00"));
    }
}

#[test]
fn only_the_loading_transaction_plans_for_its_uncommitted_rows() {
    let server = Server::start(&[]);
    let (mut loader, mut other) = (server.connect(), server.connect());
    loader.ok("create table t (id int primary key, s text); insert into t values (0, 'x')");
    loader.ok("analyze t");
    loader.ok("begin; insert into t select i, md5(i::text) from generate_series(1, 3000) i");
    assert_eq!((estimate(&mut loader, "table t"), estimate(&mut other, "table t")), (3_001.0, 1.0));
    loader.ok("rollback");
    assert_eq!(estimate(&mut loader, "table t"), 1.0);
}

#[test]
fn analyze_samples_the_shards() {
    let server = Server::start(&["instance.cores=2", "instance.shard_per_core=on"]);
    let mut client = server.connect();
    client.ok(r#"create table "T" (id int primary key, a int, b int) distributed by (id) in tier cores;
        create index by_a on "T" (a); create index by_b on "T" (b)"#);
    client.ok(r#"insert into "T" select i, greatest(i, 500), least(i, 100) from generate_series(1, 600) i"#);
    client.ok(r#"analyze "T""#);
    for (a, b, index) in [(500, 5, "by_b"), (550, 100, "by_a")] {
        let plan = client.ok(&format!(r#"explain select * from "T" where a = {a} and b = {b}"#)).text();
        assert!(plan.contains(index), "{plan}");
    }
    client.ok(r#"begin; alter table "T" add c int; delete from "T"; analyze; rollback"#);
}

#[test]
fn a_table_in_use_is_sampled_without_analyze() {
    let mut server = Server::start(&[]);
    let mut client = server.connect();
    client.ok("create table t as select i as id, greatest(i, 2700) as n from generate_series(1, 3000) i");
    eventually(60, "the table is sampled", || estimate(&mut client, "select * from t where n = 2700") > 2_500.0);
    assert_eq!(client.ok("select most_common_vals from pg_stats where attname = 'n'").text(), "{2700}");
    server.kill();
    server.restart().expect("a restart");
    let mut client = server.connect();
    client.ok("select * from t where n = 1");
    eventually(60, "one use has started a sample", || client.ok("select count(*) from pg_stats").text() == "2");
}

#[test]
fn explain_keeps_names_whole_and_measures_each_operator() {
    let server = Server::start(&[]);
    let mut client = server.connect();
    client.ok(r#"create table "order items" as select i as id, 'x' as s from generate_series(1, 500) i"#);
    client.ok("analyze");
    let query = "select * from \"order items\" o where id <= 30 and s <> 'a\nb' order by id limit 3";
    let limit = plan(&mut client, ", analyze", query);
    let scan = &limit["Plans"][0]["Plans"][0];
    assert!(scan["Relation Name"] == "order items" && scan["Alias"] == "o", "{limit}");
    assert!(scan["Plan Rows"] == 30 && scan["Actual Rows"] == 30 && limit["Actual Rows"] == 3, "{limit}");
    assert!(client.ok(&format!("explain {query}")).text().contains("Seq Scan on \"order items\" o  (cost="));
    client.ok("set cairn.executor = analytics");
    let count = plan(&mut client, "", "select count(*) from \"order items\" where id <= 40");
    assert!(count["Plans"][0]["Relation Name"] == "order items" && count["Plans"][0]["Plan Rows"] == 40, "{count}");
}

#[test]
fn a_scan_of_many_rows_hashes_the_small_table_that_it_joins() {
    let server = Server::start(&[]);
    let mut client = server.connect();
    create_tickets(&mut client, "memtx");
    client.ok("create table city (id int primary key, name char(9), rate numeric);
         insert into city select i, nullif('city ' || i / 2, 'city 0'), round(i / 3, i % 3) from generate_series(1, 99) i;
         analyze ticket, city; set cairn.executor = short");
    let hashed = |client: &mut Client, query: &str| {
        let text = client.ok(&format!("explain {query}")).text();
        text.split_once("Hash Cond").map(|(_, input)| input.contains("on city"))
    };
    for join in ["join", "left join"] {
        let from = format!("from ticket t {join} city c on c.id = t.city");
        assert_eq!(hashed(&mut client, &format!("select name {from}")), Some(true), "{join}");
        for few in ["where t.id < 50", "limit 5", "order by t.id limit 5"] {
            assert_eq!(hashed(&mut client, &format!("select name {from} {few}")), None, "{join} {few}");
        }
        for keys in ["name", "name, t.id / 100", "rollup (t.id / 7, name)", "rate"] {
            let groups = format!("select count(*) n, sum(t.id) s {from} group by {keys}");
            assert_reads(&mut client, &format!("select count(*), sum(n * s) from ({groups}) g"), 10_000);
        }
    }
}

#[test]
fn pg_stats_shows_only_what_a_role_may_read() {
    let server = Server::start(&[]);
    let mut client = server.connect();
    client.ok("create table t (id int primary key, s text); create role reader;
         insert into t values (1, 'a b'), (2, 'a b'), (3, 'c'), (4, 'd'), (5, null)");
    client.ok("analyze t");
    let all = "select attname, null_frac, n_distinct, coalesce(most_common_vals::text, '-'), \
               coalesce(most_common_freqs::text, '-'), histogram_bounds, correlation from pg_stats order by 1";
    assert_eq!(client.ok(all).text(), r#"id,0,-1,-,-,{1,2,3,4,5},1;s,0.2,-0.6,{"a b"},{0.4},{c,d},1"#);
    for (change, visible) in [
        ("grant insert on t to reader", ""),
        ("grant select (id) on t to reader", "id"),
        ("grant select on t to reader", "id;s"),
        ("alter table t enable row level security", ""),
        ("alter role reader bypassrls", "id;s"),
    ] {
        client.ok(&format!("reset role; {change}; set role reader"));
        assert_eq!(client.ok("select attname from pg_stats order by 1").text(), visible, "{change}");
    }
}

#[test]
fn contradictory_conditions_read_nothing() {
    let server = Server::start(&[]);
    let mut client = server.connect();
    create_tickets(&mut client, "memtx");
    client.ok("create type level as enum ('low', 'mid', 'high'); alter table ticket add level level default 'low',
         add serial bigint default 1");
    client.ok("analyze; set cairn.executor = short");
    // Both texts of a pair share a cached statement, and only the first is contradictory.
    for (never, sometimes) in [
        ("city = 3 and city in (4, 5)", "city = 4 and city in (4, 5)"),
        ("serial = 2 and serial in (1, 3)", "serial = 1 and serial in (1, 3)"),
        ("note = 'x' and note <> 'x'", "note = 'x' and note <> 'y'"),
        ("level = 'low' and level = 'mid'", "level = 'low' and level = 'low'"),
        ("level = 'low' and level in ('mid', 'high')", "level = 'low' and level in ('mid', 'low')"),
        ("city > 9 and city < 4", "city > 4 and city < 9"),
        ("city = 3 and (city is null or city > 3)", "city = 4 and (city is null or city > 3)"),
    ] {
        for (condition, most) in [(never, 0), (sometimes, 10_000), (never, 0)] {
            assert_reads(&mut client, &format!("select count(*) from ticket where {condition}"), most);
        }
    }
}

#[test]
fn a_constant_in_a_subquery_restricts_the_outer_query() {
    let server = Server::start(&[]);
    let mut client = server.connect();
    create_tickets(&mut client, "memtx");
    client.ok("analyze; set cairn.executor = short");
    for test in [
        "exists (select from ticket b where b.city = a.id and b.city = 3)",
        "id in (select city from ticket where city = 3)",
    ] {
        assert_reads(&mut client, &format!("select id from ticket a where {test} and note is null"), 5);
        assert_reads(&mut client, &format!("select count(*) from ticket a where not ({test})"), 20_000);
    }
}

/// As in [`check_fallback`], the ordered scan finds the archived tickets last.
#[test]
fn a_subquery_of_a_write_has_a_fallback() {
    let server = Server::start(&[]);
    let mut client = server.connect();
    create_tickets(&mut client, "memtx");
    client.ok("analyze; set cairn.executor = short");
    let newest = "select id from ticket where state = 'archived' order by at desc limit 2";
    for (write, ids) in [("update ticket set note = 'y'", "299;300"), ("delete from ticket", "299;300")] {
        let (answer, read) = counted(&mut client, &format!("{write} where id in ({newest}) returning id"));
        assert!(answer == ids && read < 3_000, "{write}: {answer} after {read} rows");
    }
}

/// The analytics executor would test every pair of tickets in a city.
#[test]
fn a_search_for_duplicates_stays_on_the_short_executor() {
    let server = Server::start(&[]);
    let mut client = server.connect();
    create_tickets(&mut client, "memtx");
    client.ok("insert into ticket (id, city) select i, i % 14 from generate_series(10001, 30000) i");
    client.ok("analyze");
    for (test, count) in [("exists", "30000"), ("not exists", "0")] {
        let query = format!(
            "select count(*) from ticket a where {test} (select from ticket b where b.city = a.city and b.id <> a.id)"
        );
        let plan = client.ok(&format!("explain analyze {query}")).text();
        assert!(plan.contains("Executor: short"), "{plan}");
        assert_eq!(client.ok(&query).text(), count);
    }
}

/// Returns the most rows that any scan of a plan has returned in one run.
fn most_scanned(plan: &Value) -> f64 {
    let own = plan["Relation Name"].as_str().and(plan["Actual Rows"].as_f64()).unwrap_or(0.0);
    plan["Plans"].as_array().into_iter().flatten().map(most_scanned).fold(own, f64::max)
}

#[test]
fn joins_and_sorts_filter_their_scans() {
    let server = Server::start(&[]);
    let mut client = server.connect();
    for engine in ENGINES {
        create_tickets(&mut client, engine);
        client.ok("alter table ticket add twin int; update ticket set twin = id");
        client.ok("analyze; set cairn.executor = short");
        for query in [
            "select count(*) from ticket a join ticket b on a.twin = b.twin where b.queue = 77",
            "select count(b.id) from ticket a left join ticket b on a.twin = b.twin where a.queue = 77",
            "select a.id, b.id from ticket a left join ticket b on a.twin = b.twin order by a.id limit 5",
            "select id from ticket order by twin limit 5",
            "select id from ticket order by twin desc limit 5",
            "select * from (select a.twin from ticket a join ticket b on b.id = a.id where b.city > 0 union all select 1) u \
             order by 1 desc limit 5",
            "select (select count(*) from ticket b where b.twin = a.id) from ticket a where a.id <= 2",
            "select distinct a.id from ticket a join ticket b on b.queue = a.id order by 1 limit 1",
            "with recursive up (n) as (select 9000 union all select n + 1 from up where n < 9010) \
             select id from ticket where twin in (select n from up) order by id limit 5",
        ] {
            let rows = most_scanned(&plan(&mut client, ", analyze", query));
            assert!(
                (1.0..1_000.0).contains(&rows),
                "{query}: {}",
                client.ok(&format!("explain analyze {query}")).text()
            );
        }
    }
}

#[test]
fn an_equality_prefers_a_btree_to_a_trigram_index() {
    let server = Server::start(&[]);
    let mut client = server.connect();
    client.ok("create extension pg_trgm; create table run (id int primary key, name text);
         insert into run select i, md5((i % 50)::text) from generate_series(1, 5000) i;
         create index on run using gin (name gin_trgm_ops); create index by_name on run (name)");
    client.ok("analyze; set cairn.executor = short");
    let plan = plan_text(&mut client, "select * from run where name = 'c4ca4238a0b923820dcc509a6f75849b'");
    assert!(plan.contains("by_name"), "{plan}");
}

/// A NULL in the guard does not end an AND, so the row must be rejected before the join.
#[test]
fn the_arms_of_an_or_guard_the_key_of_an_outer_join() {
    let server = Server::start(&[]);
    let mut client = server.connect();
    client.ok("create table r (kind int, ref text); insert into r values (1, '1'), (null, 'x'), (2, '7')");
    client.ok("create table t (id int, parent int); insert into t values (1, 1), (2, 7), (3, 3)");
    let on = "(r.kind = 1 and t.id = r.ref::int) or (r.kind = 2 and t.parent = r.ref::int)";
    for from in ["t left join r", "r right join t"] {
        assert_eq!(client.ok(&format!("select count(*), count(kind) from {from} on {on}")).text(), "3,2");
    }
}

#[test]
fn explain_refuses_the_statements_that_store_a_query() {
    let server = Server::start(&[]);
    let mut client = server.connect();
    client.ok("create materialized view m as select 1 with no data");
    for statement in [
        "declare c cursor for select 1",
        "create table t as select 1",
        "select 1 into t",
        "create materialized view t as select 1",
        "refresh materialized view m",
    ] {
        assert_eq!(client.err(&format!("explain analyze {statement}")), "0A000", "{statement}");
    }
    assert_eq!(client.ok("select to_regclass('t') is null and not ispopulated from pg_matviews").value(), "t");
}
