//! User-defined routines, where the SQL corpus cannot compare them with PostgreSQL: plans, limits and remote tables.

use cairn_tests::{Server, Tiers};

#[test]
fn a_call_that_is_not_volatile_can_be_an_index_key() {
    let server = Server::start(&[]);
    let mut client = server.connect();
    client
        .ok("create table t (id int primary key); insert into t select generate_series(1, 200); create sequence calls");
    for (volatility, calls_max) in [("immutable", 2), ("stable", 2), ("volatile", 200)] {
        client.ok(&format!(
            "create or replace function f(n int) returns int language sql {volatility}
             as 'select nextval(''calls''); select n + 1'; alter sequence calls restart"
        ));
        assert_eq!(client.ok("select id from t where id = f(5)").text(), "6");
        assert!(client.ok("explain select id from t where id = f(5)").text().contains("(id = f(5))"));
        let calls: u32 = client.ok("select last_value from calls").value().parse().expect("a number");
        assert!(calls <= calls_max && (calls == 200) == (volatility == "volatile"), "{volatility}: {calls} calls");
    }
}

#[test]
fn recursion_is_limited_by_the_stack() {
    let server = Server::start(&[]);
    let mut client = server.connect();
    client.ok("create table t (n int);
        create function by_sql(n int) returns int language sql
            as 'select 1; select case when n = 0 then 0 else 1 + by_sql(n - 1) end';
        create function by_plpgsql(n int) returns int language plpgsql
            as 'begin perform from t; if n = 0 then return 0; end if; return 1 + by_plpgsql(n - 1); end'");
    // An unoptimized build uses about 200 KB of stack per call.
    let depth = if cairn_tests::server::is_optimized() { "500" } else { "100" };
    for function in ["by_sql", "by_plpgsql"] {
        assert_eq!(client.ok(&format!("select {function}({depth})")).text(), depth);
        assert_eq!(client.err(&format!("select {function}(-1)")), "54001");
        assert_eq!(client.ok(&format!("select {function}(3)")).text(), "3");
    }
}

#[test]
fn definitions_refuse_functions_that_they_cannot_evaluate() {
    let server = Server::start(&[]);
    let mut client = server.connect();
    client.ok("create table t (n int); insert into t values (1);
        create function reads(n int) returns int language sql immutable as 'select count(*)::int + $1 from t';
        create function inner_part(n int) returns int language sql immutable as 'select n + 1';
        create function outer_part(n int) returns int language sql immutable as 'select inner_part(n)';
        create index on t (outer_part(n))");
    for refused in [
        "create index on t (reads(n))",
        "create index on t (n) where reads(n) > 0",
        "alter table t add g int generated always as (reads(n)) stored",
        "create domain d as int check (reads(value) > 0)",
        "alter function inner_part rename to other",
        "create aggregate a(int) (sfunc = int4pl, stype = int, msfunc = int4pl)",
    ] {
        assert_eq!(client.err(refused), "0A000", "{refused}");
    }
    client.ok("create or replace function inner_part(n int) returns int language sql immutable as 'select n + 5'");
    assert_eq!(client.ok("select n from t where outer_part(n) = 6").text(), "1");
    client.ok("alter function outer_part rename to renamed; update t set n = 2");
    assert_eq!(client.ok("select n from t where renamed(n) = 7").text(), "2");
}

#[test]
fn routines_use_remote_tables() {
    let tiers = Tiers::sharded(&[]);
    let mut client = tiers.coordinator.connect();
    client.ok("create function seven() returns int language sql immutable as 'select 7';
        create function twice(n int) returns int language sql immutable as 'select 1; select 2 * n';
        create table t (id int primary key, a int default seven(), b int default twice(4)) distributed by (id) in tier hot;
        create function add(key int) returns t language sql as 'insert into t (id) values (key) returning *';
        create procedure change(key int, inout n int) language sql as 'update t set a = n where id = key returning a + 1'");
    client.ok("insert into t (id) values (1), (2)");
    client.ok("insert into t (id, b) values (3, 8)");
    assert_eq!(client.ok("select (add(4)).a").text(), "7");
    assert_eq!(client.ok("call change(2, 20)").text(), "21");
    assert_eq!(client.ok("select id from t where id = twice(1) and a = 20").text(), "2");
    client.ok("update t set a = default where id = 2");
    client.ok("alter table t add c int default seven(), add d int default twice(1)");
    assert_eq!(client.ok("select count(*) from t where (a, b, c, d) = (7, 8, 7, 2)").text(), "4");
    client.ok("create table local (id int primary key, g int generated always as (seven()) stored)");
    client.ok("alter table t add check (a <= seven()); create index on t ((a + seven()))");
    client.ok("alter table t add g int generated always as (seven()) stored");
    client.ok("alter table local set tier hot");
    assert_eq!(client.err("update t set a = 8"), "23514");
    assert_eq!(client.ok("select sum(g) from t where a + seven() = 14").text(), "28");
    assert_eq!(client.ok("insert into local values (1) returning g").text(), "7");
}
