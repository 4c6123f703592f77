//! Subqueries in the join search: the rows that their plans read, their read sets, and the rows that they must not see.

use cairn_tests::{Client, ENGINES, Server};

/// Creates 10,000 rows. Ten share each value of `g`, which has an index.
fn connect(server: &Server, engine: &str) -> Client {
    let mut client = server.connect();
    client.ok(&format!(
        "drop table if exists t;
         create table t (id int primary key, g int not null, v int, a text) using {engine};
         insert into t select i, i % 1000, i % 977, 'x' || i % 7 from generate_series(1, 10000) i;
         create index on t (g)"
    ));
    client.ok("analyze t; set cairn.executor = short");
    client
}

/// Asserts the answer of a statement, and that it reads at most this many rows of `t`.
fn assert_reads(client: &mut Client, statement: &str, answer: &str, most: u64) {
    let read = |client: &mut Client| {
        let count = client.ok("select seq_tup_read + idx_tup_fetch from pg_stat_user_tables where relname = 't'");
        count.value().parse::<u64>().expect("a count")
    };
    let before = read(client);
    assert_eq!(client.ok(statement).text(), answer, "{statement}");
    let rows = read(client) - before;
    assert!(rows <= most, "{statement} read {rows} rows: {}", client.ok(&format!("explain {statement}")).text());
}

#[test]
fn the_smaller_side_drives_a_semi_join() {
    let server = Server::start(&[]);
    for engine in ENGINES {
        let mut client = connect(&server, engine);
        let related = "select x.id from t x join t y on y.id = x.g where y.a <> 'x1'";
        for (statement, answer, most) in [
            (format!("select id from t where id in ({related}) order by id limit 3").as_str(), "2;3;4", 20),
            (&format!("select id from t where id not in ({related}) order by id limit 3"), "1;8;15", 60),
            (
                "select id from t where id in (select id from t x where exists (select from t y where y.id = x.v limit 1)) order by id limit 2",
                "1;2",
                20,
            ),
            ("select count(*) from t where (a, id) in (select a, id from t where g = 7)", "10", 20),
            ("select count(*) from t where exists (select from t x where x.v = t.id and x.g = 7)", "10", 20),
            ("select count(*) from t where g = 7 and not exists (select from t x where x.id = t.v + 9900)", "5", 20),
            ("select count(*) from t where id in (select min(id) from t group by g) and g = 7", "1", 10_010),
            (
                "select count(*) from t o left join t p on p.id = o.g where exists (select from t x where x.v = p.id and x.id = 7)",
                "10",
                20,
            ),
        ] {
            assert_reads(&mut client, statement, answer, most);
        }
    }
}

#[test]
fn a_left_join_stops_at_a_match_that_is_null_rejects() {
    let server = Server::start(&[]);
    let mut client = connect(&server, "memtx");
    let first_match = "select count(*) from t x left join t y on y.g = x.v + 993 where x.id <= 10 and y.id is null";
    assert_reads(&mut client, first_match, "4", 16);
    for executor in ["short", "analytics"] {
        client.ok(&format!("set cairn.executor = {executor}"));
        // Each value of `a` has over a thousand rows.
        for from in [
            "t x left join t y on y.a = x.a || repeat('?', x.id / 10000) where y.a is null",
            "t y right join t x on y.a = x.a || repeat('?', x.id / 10000) where y.id is null",
            "t x left join t y on y.a = x.a || repeat('?', x.id / 10000) left join t z on z.id = x.v where y.a is null",
        ] {
            let query = format!("select x.id, y.v from {from}");
            let plan = client.ok(&format!("explain {query}")).text();
            assert!(plan.contains("Anti"), "{executor}: {plan}");
            assert_eq!(client.ok(&query).rows, [[Some("10000".to_owned()), None]]);
        }
    }
}

#[test]
fn workers_that_claim_rows_by_two_columns_do_not_conflict() {
    let server = Server::start(&[]);
    for engine in ENGINES {
        let (mut one, mut other) = (connect(&server, engine), server.connect());
        let claim = "update t set v = -1 where (a, id) in \
                     (select a, id from t where g = 7 order by id limit 2 for update skip locked) returning id";
        for (worker, ids) in [(&mut one, "7;1007"), (&mut other, "2007;3007")] {
            worker.ok("begin isolation level serializable");
            assert_eq!(
                worker.ok(claim).text().split(';').collect::<std::collections::BTreeSet<_>>(),
                ids.split(';').collect()
            );
        }
        one.ok("commit");
        other.ok("commit");
    }
}

#[test]
fn a_row_that_would_have_matched_conflicts() {
    let server = Server::start(&[]);
    let (mut reader, mut writer) = (connect(&server, "memtx"), server.connect());
    for (id, conflicts) in [(20_009, false), (20_007, true)] {
        reader.ok("begin; update t set v = 0 where id = 1");
        assert_eq!(
            reader
                .ok("select count(*) from t where g = 7 and not exists (select from t x where x.id = t.id + 20000)")
                .text(),
            "10"
        );
        writer.ok(&format!("insert into t values ({id}, 0)"));
        assert_eq!(reader.run("commit").1.map(|failure| failure.is_retryable()), conflicts.then_some(true));
    }
}

/// The planner expects 20 rows of `many`.
#[test]
fn an_input_that_repeats_is_hashed_or_cached_while_it_runs() {
    let server = Server::start(&[]);
    let mut client = connect(&server, "memtx");
    let many = "generate_series(1, length(repeat('x', 20000))) i";
    for (statement, answer, most) in [
        (format!("select count(*) from {many} where exists (select from t where g = i % 1000 and v < 0)"), "0", 30_000),
        (
            format!("select sum(n) from {many} join (select g, count(v) n from t group by g) c on g = i % 1000"),
            "200000",
            30_000,
        ),
        ("select sum((select count(v) from t x where x.a = t.a)) from t where id <= 700".to_owned(), "1000000", 31_000),
        (
            "select sum((select count(v) from t x where x.id <= t.g)) from t where g in (100, 200)".to_owned(),
            "3000",
            400,
        ),
        (
            format!("select count(*) from {many} where i = 0 or exists (select from t where g = i % 1000 and v < 0)"),
            "0",
            30_000,
        ),
    ] {
        assert_reads(&mut client, &statement, answer, most);
    }
    let plan = client.ok("explain analyze with recursive walk (at, depth) as (select generate_series(1, length(repeat('x', 500))), 0 union all
         (with level as (select * from walk) select x.at, x.depth + 1 from level x
          where x.depth < 2 and (x.at < 0 or not exists (select from level y where y.at = -x.at)))) select count(*) from walk");
    let loops = |line: &str| line.rsplit_once("loops=")?.1.trim_end_matches(')').parse::<u64>().ok();
    let text = plan.text();
    let scans: u64 = text.split(';').filter(|line| line.contains("CTE Scan on level")).filter_map(loops).sum();
    assert!((1..20).contains(&scans), "{text}");
}

#[test]
fn joins_skip_the_rows_that_cannot_matter() {
    let server = Server::start(&[]);
    let mut client = connect(&server, "memtx");
    for (statement, answer, most) in [
        ("select count(*) from t left join t x on x.id = t.v left join t y on y.id = x.v where t.g = 7", "10", 10),
        ("select count(*) from t join t x on x.v = t.v where x.g = 7 and x.a = 'none'", "0", 20),
        ("select count(*) from t where id > 5 and id >= 9991 and id < 20000", "10", 10),
    ] {
        assert_reads(&mut client, statement, answer, most);
    }
    // The best order takes one table of the subquery, then the parent's, and then the other.
    let mixed = "select count(*) from (select x.id, x.v, y.g from t x, t y where x.id = 7) s join t z on z.id = s.v and z.g = s.g";
    assert!(!client.ok(&format!("explain {mixed}")).text().contains("s."));
    assert_reads(&mut client, mixed, "10", 12);
}

/// A lookup by a hidden row's key would show that key to the function in the subquery.
#[test]
fn a_subquery_gets_no_key_of_a_hidden_row() {
    let server = Server::start(&[]);
    let mut client = connect(&server, "memtx");
    client.ok("create table allowed (id int primary key); insert into allowed select generate_series(100, 5000);
         create table secret (id int primary key, k int); insert into secret values (1, 13), (100, 14);
         create view shown with (security_barrier) as select * from secret where id in (select id from allowed);
         create role reader; grant all on t, allowed, secret, shown to reader;
         alter table secret enable row level security;
         create policy visible on secret using (id in (select id from allowed));
         analyze; set role reader");
    for statement in [
        "update secret set id = id where k in (select id from t where v >= 0)",
        "update shown set id = id where k in (select id from t where v >= 0)",
        "select from secret where k in (select id from t where v >= 0) for update",
    ] {
        let plan = client.ok(&format!("explain {statement}")).text();
        assert!(!plan.contains("Semi Join") && !plan.contains("secret.k = t.id"), "{plan}");
        assert!(client.ok(statement).tag.ends_with(" 1"), "{statement}");
    }
}

/// The analytics executor would spend more time on planning these than the core spends on running them.
#[test]
fn small_joins_and_pages_with_subqueries_stay_on_the_core() {
    let server = Server::start(&[]);
    let mut client = connect(&server, "memtx");
    client.ok("reset cairn.executor");
    for query in [
        "select count(*) from t a join t b on b.id = a.v join t c on c.id = b.v join t d on d.id = c.v where a.id <= 1500",
        "select (select sum(x.v) from t x where x.g = t.v) from t where id <= 1500 order by v, id limit 10",
    ] {
        let plan = client.ok(&format!("explain analyze {query}")).text();
        assert!(plan.contains("Executor: short"), "{plan}");
    }
}
