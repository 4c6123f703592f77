//! Short queries whose plans or operators do much work: recursion, grouping sets and windows.

use cairn_tests::{Client, eventually};

use super::{peak_memory, start, wait_for_workers};

/// Returns a query with 4,096 grouping sets.
fn wide_cube(aggregates: usize) -> String {
    let keys: Vec<String> = (2..14).map(|divisor| format!("i % {divisor}")).collect();
    let sums: Vec<String> = (0..aggregates).map(|term| format!("sum(i + {term})")).collect();
    format!("select {} from generate_series(1, 1000) i group by cube ({})", sums.join(", "), keys.join(", "))
}

#[test]
fn a_recursion_that_doubles_obeys_the_memory_limit() {
    let rows = "select 1 union all select unnest(array[v, v]) from t";
    for (executor, limit, terms) in [
        ("analytics", "64MB", "select 'x'::text union all select v || v from t"),
        ("analytics", "64MB", "select 'x'::bytea union all select v || v from t"),
        ("analytics", "1MB", rows),
        ("short", "1MB", rows),
    ] {
        let (server, _) = start();
        server.connect().ok(&format!("alter role ann set cairn.role_memory_limit = '{limit}'"));
        let mut ann = Client::connect_as(server.port(), "ann", "postgres").expect("a login");
        ann.ok(&format!("set cairn.executor = {executor}"));
        let before = peak_memory(&server);
        let statement = format!("with recursive t(v) as ({terms}) select count(v) from t");
        assert_eq!(ann.err(&statement), "53200", "{executor}: {terms}");
        let growth = peak_memory(&server) - before;
        assert!(growth < 256, "{growth} MiB after {executor}: {terms}");
    }
}

#[test]
fn the_plan_of_a_wide_cube_obeys_the_memory_limit() {
    let (server, mut ann) = start();
    let before = peak_memory(&server);
    ann.ok("set cairn.executor = analytics");
    assert_eq!(ann.err(&wide_cube(100)), "53200");
    assert!(peak_memory(&server) - before < 256);
}

#[test]
fn workers_stop_planning_and_grouping_at_the_timeout() {
    let (server, _) = start();
    let mut admin = server.connect();
    admin.ok("set cairn.executor = analytics; set statement_timeout = 300");
    let endless = "with recursive t(v) as (select 1 union all select v from t) select v from t group by v order by v";
    for statement in [&wide_cube(200), endless] {
        assert_eq!(admin.err(statement), "57014", "{statement}");
        wait_for_workers(&server, statement);
    }
}

#[test]
fn a_window_yields_within_a_partition() {
    let (server, _) = start();
    let (mut client, mut admin) = (server.connect(), server.connect());
    client.ok("create sequence input; create table log (id int); set cairn.executor = short");
    let frame = "rows between unbounded preceding and unbounded following exclude current row";
    let value = "case when i = 100000 then nextval('input') else i end";
    client.ask(&format!("select avg({value}) over ({frame}) from generate_series(1, 100000) i"));
    eventually(60, "the partition to be read", || admin.ok("select is_called from input").value() == "t");
    admin.ok("insert into log values (1)");
    admin.ok(&format!("select pg_cancel_backend({})", client.key.0));
    assert_eq!(client.outcome(), "57014");
}
