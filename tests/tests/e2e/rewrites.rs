//! Caches, inlining and the choice of executor do not change an answer.

use cairn_tests::Server;

#[test]
fn column_cache_forgets_a_rolled_back_column() {
    let server = Server::start(&[]);
    let mut client = server.connect();
    client.ok("create table t as select generate_series(1, 11000) id");
    client.ok("analyze");
    client.ok("set cairn.executor = analytics");
    client.ok("select sum(id) from t");
    for (default, sum) in [("1.0", "11000.0"), ("1.00", "11000.00"), ("null", "0")] {
        client.ok(&format!("begin; alter table t add a numeric default {default}"));
        // One scan populates the cache, and the other reads it.
        for _ in 0..2 {
            assert_eq!(client.ok("select coalesce(sum(a), 0) from t").value(), sum);
        }
        client.ok("rollback");
    }
}

#[test]
fn volatile_sql_function_sees_commits_made_during_a_lock_wait() {
    let server = Server::start(&[]);
    let (mut holder, mut waiter) = (server.connect(), server.connect());
    holder.ok("create table account as select 100 amount");
    holder.ok("create function balance() returns int language sql as 'select amount from account'");
    holder.ok("begin; select pg_advisory_xact_lock(1); update account set amount = 0");
    waiter.ok("begin isolation level read committed");
    let reading = std::thread::spawn(move || waiter.ok("select pg_advisory_xact_lock(1), balance()"));
    server.connect().until_one_waits(60);
    holder.ok("commit");
    assert_eq!(reading.join().expect("an answer").rows[0][1].as_deref(), Some("0"));
}

#[test]
fn short_executor_runs_large_queries_that_analytics_refuses() {
    let server = Server::start(&[]);
    let mut client = server.connect();
    client.ok("create table t as select generate_series(1, 11000) id");
    client.ok("analyze");
    let queries = [
        "select sum((select count(*) from (select id x) a full join (select 1 x) b using (x))) - 10999 from t",
        "with recursive r (n) as (select id::numeric from t union select n from r) select count(*) from r",
        "select count(x) from t left join lateral (select id x) l on x > (select 0)",
    ];
    for query in queries {
        assert_eq!(client.ok(query).value(), "11000", "{query}");
        client.ok(&format!("begin; create table result (n) as {query}; insert into result {query}"));
        assert_eq!(client.ok("select sum(n) from result").value(), "22000", "{query}");
        client.ok(&format!("declare c cursor for {query}"));
        assert_eq!(client.ok("fetch c").value(), "11000", "{query}");
        client.ok("rollback");
    }
}

/// The corpus cannot hold this, because it is recorded with `LC_CTYPE 'C'`.
#[test]
fn ilike_maps_single_characters_on_both_executors() {
    let server = Server::start(&[]);
    let mut client = server.connect();
    client.ok("create table word as select s || ' ' || g s from unnest('{ΠΡΟΣΦΟΡΑ,İzmir,ΟΔΟΣ}'::text[]) s, \
         generate_series(1, 100) g");
    for executor in ["short", "analytics"] {
        client.ok(&format!("set cairn.executor = {executor}"));
        for pattern in ["ΠΡΟΣ%", "izmir%", "_zmir%", "%σ %"] {
            let count = client.ok(&format!("select count(*) from word where s ilike '{pattern}'"));
            assert_eq!(count.value(), "100", "{pattern} on {executor}");
        }
    }
}

#[test]
fn partition_scans_test_cheap_conditions_first() {
    let server = Server::start(&[]);
    let mut client = server.connect();
    client.ok("create table t (id int, n int) partition by range (id); create table rest partition of t default");
    client.ok("insert into t values (1, 0), (2, 1)");
    assert_eq!(client.ok("select id from t where 10 / n > 2 and n <> 0").value(), "2");
}
