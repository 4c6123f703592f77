//! Statements that a naive plan would run in quadratic time. The table is large enough that such a plan exceeds a
//! limit of CPU time, which other load on the machine does not affect.

use cairn_tests::vitals::Vitals;
use cairn_tests::{Client, Server};

const ROWS: u64 = 100_000;
const CPU_SECONDS_MAX: u64 = 30;

/// Creates a table in which `v` and `s` equal the id, and `tags` holds the id and its successor. One extra row has
/// NULLs.
fn table(server: &Server, tail: &str) -> Client {
    let mut client = server.connect();
    client.ok(&format!("create table t (id int, v int, s varchar, tags int[], d date{tail}"));
    client.ok(&format!(
        "insert into t select i, i, i, array[i, i + 1], date '2000-01-01' + i from generate_series(1, {ROWS}) i"
    ));
    client.ok("insert into t values (0)");
    client.ok("analyze");
    client
}

fn assert_counts(server: &Server, client: &mut Client, cases: &[(&str, u64)]) {
    let vitals = Vitals::new(server.pid());
    for (statement, count) in cases {
        let before = vitals.cpu_seconds();
        let answer = client.ok(statement);
        assert!(vitals.cpu_seconds() < before + CPU_SECONDS_MAX, "too much work for {statement:.200}");
        let found = if answer.rows.is_empty() { answer.tag.rsplit(' ').next().expect("a tag") } else { answer.value() };
        assert_eq!(found, count.to_string(), "{statement:.200}");
    }
}

#[test]
fn membership_tests_use_lookups() {
    let server = Server::start(&[]);
    let even: Vec<String> = (1..=ROWS / 2).map(|half| (2 * half).to_string()).collect();
    let (list, half) = (even.join(","), ROWS / 2);
    assert_counts(
        &server,
        &mut table(&server, ", primary key (id))"),
        &[
            ("select count(*) from t where v not in (select 2 * v from t where id > 0)", half),
            ("select count(*) from t where v not in (select nullif(v, 2 * (v / 2)) from t)", 0),
            ("select count(*) from t where v in (select 2 * v from t) or id = 0", half + 1),
            ("select count(*) from t where (v, s) in (select v, s from t)", ROWS),
            ("select count(*) from t where (v, s) not in (select v, s from t where v % 2 = 0)", half),
            ("select count(*) from t where v >= all (select v from t where id > 0)", 1),
            ("select count(*) from t where exists (select from t)", ROWS + 1),
            (&format!("select count(*) from t where s = any ('{{{list}}}'::varchar[])"), half),
            (&format!("update t set d = d where v in ({list})"), half),
            (&format!("update t set d = d where v <> all ('{{{list}}}')"), half),
            (&format!("delete from t where v in (select -id from t order by id limit {half})"), 0),
            ("delete from t where ctid not in (select min(ctid) from t group by id / 2)", half),
        ],
    );
}

#[test]
fn semi_joins_do_not_pair_duplicate_keys() {
    let server = Server::start(&[]);
    let mut client = table(&server, ", primary key (id))");
    client.ok("set cairn.executor = analytics");
    assert_counts(
        &server,
        &mut client,
        &[
            ("select count(*) from t where v % 2 in (select 2 * (v % 2) from t)", ROWS / 2),
            ("select count(*) from t a where not exists (select from t b where b.v * 0 = a.v % 2)", ROWS / 2 + 1),
            ("select count(*) from (select v % 2 from t intersect select v * 0 from t) q", 2),
        ],
    );
}

#[test]
fn joins_use_hashing() {
    let server = Server::start(&[]);
    assert_counts(
        &server,
        &mut table(&server, ", primary key (id))"),
        &[
            ("select count(*) from t a join t b on b.id = any (a.tags)", 2 * ROWS - 1),
            ("select count(*) from t a left join t b on b.id = any (a.tags)", 2 * ROWS),
            ("select count(*) from t a where not exists (select from t b where a.id = any (b.tags))", 1),
            ("select count(*) from t a join t b on b.id = a.v or b.id = a.id", ROWS + 1),
            ("select count(*) from t a join t b on b.id = (select max(id) from t c where c.v = a.v)", ROWS),
            ("select count(*) from t a join t b on a.d = b.d::timestamp", ROWS),
            ("select count(*) from t a join t b on a.v::real = b.v", ROWS),
        ],
    );
}

#[test]
fn window_frames_and_set_functions_take_linear_time() {
    let server = Server::start(&[]);
    assert_counts(
        &server,
        &mut table(&server, ", primary key (id))"),
        &[
            (
                "select max(n) from (select count(v) over (order by id rows between 50000 preceding and 50000 following) n from t) q",
                ROWS,
            ),
            (
                "select min(n) from (select sum(v::numeric) over (order by id rows between 1 following and unbounded following) n from t) q",
                ROWS,
            ),
            ("select count(v) from unnest(array(select v from t)) v", ROWS),
            ("select count(e) from (select jsonb_agg(v) doc from t) q, jsonb_array_elements(doc) e", ROWS + 1),
        ],
    );
}

/// The primary core finds the rows, and their shards change them by `ctid`.
#[test]
fn rows_without_a_key_are_changed_on_other_shards() {
    let server = Server::start(&["instance.cores=2", "instance.shard_per_core=on", "instance.memory=true"]);
    let mut client = table(&server, ") distributed by (id) in tier cores");
    client.ok("create table gone as select generate_series(1, 30000) id");
    client.ok("analyze");
    assert_counts(&server, &mut client, &[("delete from t using gone where gone.id = t.v", 30_000)]);
}

/// Workers that take jobs from a queue read only their own rows, so none gets a serialization failure.
#[test]
fn a_write_finds_the_rows_of_a_subquery_by_its_index() {
    const TAKE: &str =
        "update t set v = null where id in (select id from t where id >= $ order by id limit 3 for update skip locked)";
    let server = Server::start(&[]);
    let (mut one, mut other) = (table(&server, ", primary key (id))"), server.connect());
    for (worker, first) in [(&mut one, "10"), (&mut other, "90000")] {
        worker.ok("begin isolation level serializable");
        assert_eq!(worker.ok(&TAKE.replace('$', first)).tag, "UPDATE 3");
    }
    one.ok("commit");
    other.ok("commit");
}

#[test]
fn explain_names_the_executor_that_runs_a_join() {
    let server = Server::start(&[]);
    let mut client = table(&server, ", primary key (id))");
    client.ok("create table span as select i % 240 * 10 lo, i % 240 * 10 + 9 hi from generate_series(1, 720) i");
    client.ok("analyze");
    let near = "from t y where y.id between x.id - 20 and x.id + 20";
    let previous = "select v from t y where y.id < x.id order by y.id desc limit 1";
    for (query, count, executor) in [
        (format!("select count(*) from t x where id <= 3000 and v > (select avg(v) - 1 {near})"), 2981, "short"),
        (format!("select count(*) from t x where v % 10 = 0 and exists (select {near} and y.v > x.v)"), 9999, "short"),
        (format!("select count(*) from t x where v - 1 = ({previous})"), ROWS - 1, "short"),
        ("select count(*) from t x join t y on y.id between x.v and x.v + 1".to_owned(), 2 * ROWS - 1, "short"),
        ("select count(*) from span a join span b on a.lo < b.hi".to_owned(), 260_280, "analytics"),
        // The key is in each arm, as in query 19 of TPC-H.
        (
            "select count(*) from t x, t y where (x.id = y.v and x.v % 2 = 0) or (x.id = y.v and y.id % 3 = 0)"
                .to_owned(),
            66_667,
            "analytics",
        ),
        (
            "select count(*) from t join span a on id between a.lo and a.hi join span b on id between b.lo and b.hi \
             where v <= 1000"
                .to_owned(),
            9000,
            "",
        ),
    ] {
        assert_counts(&server, &mut client, &[(&query, count)]);
        let [expected, actual] = ["", "analyze"].map(|option| client.ok(&format!("explain {option} {query}")).text());
        let name = |plan: &str| plan.split(';').find(|line| line.starts_with("Executor: ")).map(str::to_owned);
        assert!(
            name(&expected) == name(&actual) && expected.contains(&format!("Executor: {executor}")),
            "{expected}\n{actual}"
        );
    }
}

#[test]
fn inequalities_connect_the_relations_of_an_analytical_join() {
    let server = Server::start(&[]);
    let mut client = server.connect();
    client.ok("create table event as select 5 at from generate_series(1, 1000);
        create table span as select i % 240 * 10 lo, i % 240 * 10 + 9 hi from generate_series(1, 720) i");
    client.ok("set cairn.executor = analytics");
    let query =
        "select count(*) from event join span a on at between a.lo and a.hi join span b on at between b.lo and b.hi";
    let plan = client.ok(&format!("explain (analyze, costs off, timing off) {query}")).text();
    assert!(plan.contains("Nested Loop  (actual rows=3000 "), "{plan}");
    assert_eq!(client.ok(query).value(), "9000");
}

#[test]
fn aggregates_collect_their_inputs_in_linear_time() {
    let server = Server::start(&[]);
    let mut client = table(&server, ")");
    client.ok("create type pair as (n int, s text);
        create function later(a pair, b pair) returns pair language sql strict as 'select b';
        create aggregate latest(pair) (sfunc = later, stype = pair); set cairn.executor = short");
    assert_counts(
        &server,
        &mut client,
        &[
            ("select cardinality(array_agg((id, s))) from t", ROWS + 1),
            ("select percentile_disc(0.5) within group (order by v) from t", ROWS / 2),
            ("select (latest((id, s)::pair)).n from t where id > 0", ROWS),
        ],
    );
}
