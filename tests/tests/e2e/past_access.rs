//! Time travel after privileges and definitions have changed, and with large results.

use cairn_tests::server::{binary, command};
use cairn_tests::{Client, Server};

/// Runs `then`, and `later` after it. Returns the transaction id between them.
fn history(then: &str, later: &str) -> (Server, Client, String) {
    let server = Server::start(&["instance.history.seconds=3600"]);
    let mut admin = server.connect();
    admin.set_timeout(std::time::Duration::from_secs(300));
    admin.ok(then);
    let mark = admin.ok("select cairn_tx()").text();
    admin.ok(later);
    (server, admin, mark)
}

#[test]
fn the_past_does_not_restore_withdrawn_access() {
    let (server, mut admin, mark) = history(
        "create role ann login; create table t as select 1 as n; create table moved as table t;
         create view inner_view as table t; create view middle as table inner_view;
         create view outer_view as table middle; create view same as table t;
         create function visible(int) returns bool language sql as 'select true';
         create function indirect(int) returns bool language plpgsql as 'begin return visible($1); end';
         create view filtered as select n from t where indirect(n);
         create function plain() returns int security definer language sql as 'select n from inner_view';
         create function bound() returns int security definer return (select n from inner_view);
         create function dynamic() returns setof int security definer language plpgsql
             as $$ begin return query execute 'table inner' || '_view'; end $$;
         create function unchanged() returns int security definer language sql as 'select n from same';
         create function gone() returns int return 1;
         grant select on outer_view, same, filtered, moved to ann",
        "create or replace view inner_view as select n from t where n > 1;
         create or replace function visible(int) returns bool language sql as 'select false';
         create schema closed; alter table moved set schema closed; alter function gone set schema closed",
    );
    let mut ann = Client::connect_as(server.port(), "ann", "cairn").expect("a session");
    let count = |source: &str| format!("select count(*) from {source} before {mark}");
    for source in ["outer_view", "filtered", "plain()", "bound()", "dynamic()", "moved", "gone()"] {
        assert_eq!(ann.err(&count(source)), "42501", "{source}");
        assert_eq!(admin.ok(&count(source)).value(), "1", "{source}");
    }
    ann.ok(&format!("begin before {mark}"));
    assert_eq!(ann.err("copy moved to stdout"), "42501");
    ann.ok("rollback");
    admin.ok("grant usage on schema closed to ann");
    for source in ["same", "unchanged()", "indirect(1)", "moved", "gone()"] {
        assert_eq!(ann.ok(&count(source)).value(), "1", "{source}");
    }
}

#[test]
fn a_dump_of_the_past_has_the_policies_of_its_time() {
    let (server, _, mark) = history(
        "create role bob; create table t (a int); create table u (a int); alter table t enable row level security;
         create policy earlier on t using (a = 1); create policy of_bob on t to bob using (true)",
        "drop policy earlier on t; drop policy of_bob on t; drop role bob; alter table t add b int;
         create policy later on t using (b = 1); alter table u enable row level security",
    );
    let output = server.client_command(command(&binary())).args(["dump", "--as-of", &mark]).output().expect("cairn");
    let dump = String::from_utf8_lossy(&output.stdout);
    let lines: Vec<_> = dump.lines().filter(|line| line.contains("POLICY") || line.contains("ROW LEVEL")).collect();
    assert!(output.status.success() && lines.len() == 2, "{output:?}");
    assert!(dump.contains("POLICY earlier") && dump.contains("public.t ENABLE ROW LEVEL"), "{dump}");
}

#[test]
fn a_dropped_table_of_over_two_million_values_is_restored() {
    let columns: String = (1..40).map(|number| format!(", i as c{number}")).collect();
    let create = format!("create table t as select i{columns} from generate_series(1, 51000) i");
    let (_server, mut admin, mark) = history(&create, "drop table t");
    admin.ok(&format!("create table t as select * from t before {mark}"));
    assert_eq!(admin.ok("select count(*), sum(c39) from t").text(), "51000,1300525500");
    admin.ok("create table u (position serial, i int)");
    admin.ok(&format!("insert into u (i) select i from t where i <= 11000 before {mark} order by i desc"));
    assert_eq!(admin.ok("select count(*) from u where position + i = 11001").value(), "11000");
}
