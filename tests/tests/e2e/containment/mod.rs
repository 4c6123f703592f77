//! A statement can fail, but cannot end the server, exceed its role's memory or outlive its timeout.

mod functions;
mod plans;

use std::process::Command;

use cairn_tests::{Client, Server, eventually};

/// Starts a server with limited address space, and logs in as `ann`, who has a memory quota.
fn start() -> (Server, Client) {
    let mut server = Server::prepare(&["instance.memory=true"]);
    // Otherwise freed memory stays resident for a second, and the peak depends on the machine's speed.
    server.set_environment("MIMALLOC_PURGE_DELAY", "0");
    server.restart().expect("the server starts");
    let limited = Command::new("prlimit").args(["--as=4000000000", "--pid", &server.pid().to_string()]).status();
    assert!(limited.expect("prlimit").success());
    let mut admin = server.connect();
    admin.ok("create user ann; grant create on schema public to ann; create extension pg_trgm");
    admin.ok("alter role ann set cairn.role_memory_limit = '16MB'");
    let ann = Client::connect_as(server.port(), "ann", "postgres").expect("a login");
    (server, ann)
}

/// Returns the most memory that the server has had, in MiB.
fn peak_memory(server: &Server) -> u64 {
    let status = std::fs::read_to_string(format!("/proc/{}/status", server.pid())).expect("a running server");
    let kilobytes = status.lines().find_map(|line| line.strip_prefix("VmHWM:")?.split_whitespace().next());
    kilobytes.expect("VmHWM").parse::<u64>().expect("a number") >> 10
}

/// Waits until no worker thread computes.
pub(crate) fn wait_for_workers(server: &Server, statement: &str) {
    eventually(60, &format!("the workers to stop after {statement}"), || {
        let threads = std::fs::read_dir(format!("/proc/{}/task", server.pid())).expect("a running server");
        let mut states = threads.flatten().filter_map(|task| std::fs::read_to_string(task.path().join("stat")).ok());
        !states.any(|state| state.contains("(analytics) R") || (state.contains("(tokio") && state.contains(") R ")))
    });
}

/// Waits until the session is charged no memory. A worker can release its part after the client has the answer.
fn wait_for_release(client: &mut Client) {
    eventually(60, "the memory is released", || client.ok("select pg_session_memory_usage()").value() == "0");
}

#[test]
fn unbounded_recursion_is_an_error() {
    let (_server, mut ann) = start();
    ann.ok("create domain d as int; alter domain d add check (value::d > 0)");
    ann.ok("create domain e as int; create domain f as int check (value::e > 0)");
    ann.ok("alter domain e add check (value::f > 0)");
    let nest = |step: &str| {
        format!(
            "do $$declare r record; begin select row(1) as a into r; for i in 1..2000000 loop {step}; end loop; end$$"
        )
    };
    for statement in [
        "select 1::d",
        "select array[1]::e[]",
        &nest("r := row(r)"),
        &nest("r := row(array[r])"),
        &nest("select r as a into r"),
        "with recursive t(r) as (select row(1) union all select row(r) from t) select count(r) from t",
        "select ('1' || repeat('+1', 50000))::jsonpath",
    ] {
        assert_eq!(ann.err(statement), "54001", "{statement}");
    }
}

#[test]
fn views_cannot_expand_exponentially() {
    let (_server, mut ann) = start();
    ann.ok("create view v0 as select 1 as a");
    let create = |level: u32| format!("create view v{} as table v{level} union all table v{level}", level + 1);
    let error = (0..14).find_map(|level| ann.query(&create(level)).err());
    assert_eq!(error.expect("an error").code, "54001");
    assert_eq!(ann.ok("select count(*) from v6").value(), "64");
}

#[test]
fn nested_composite_types_are_visited_once() {
    let server = Server::start(&["instance.cores=2", "instance.shard_per_core=on", "instance.history.seconds=600"]);
    let mut client = server.connect();
    client.ok(
        "create domain d as int; create domain other as int; create type c0 as (a d); create type spare as (a int)",
    );
    for level in 1..=60 {
        client.ok(&format!("create type c{level} as (a c{0}, b c{0}[])", level - 1));
    }
    client.ok("create table t (c c60); insert into t values (null); alter type c0 add attribute b int");
    client.ok("alter type spare add attribute b int; alter domain other add check (value > 0)");
    assert_eq!(client.err("alter domain d add check (value > 0)"), "0A000");
    assert_eq!(client.err("alter type c0 add attribute c c60"), "42P16");
    client.ok("create table sharded (id int primary key, c c60) distributed by (id); insert into sharded values (1)");
    client.ok("create collation blind (provider = icu, locale = 'und-u-ks-level2', deterministic = false)");
    client.ok("select distinct c, c = c, c < c from t order by c");
    client.ok("select c from t as of system time '-1 microsecond'");
}

#[test]
fn functions_of_constants_cannot_expand_exponentially() {
    let (_server, mut ann) = start();
    ann.ok("create function f0(x int) returns int immutable return x");
    for level in 0..30 {
        let next = level + 1;
        ann.ok(&format!("create function f{next}(x int) returns int immutable return f{level}(x) + f{level}(x)"));
    }
    assert_eq!(ann.err("select f30(0)"), "54001");
    assert_eq!(ann.ok("select f8(1)").value(), "256");
}

#[test]
fn memory_is_charged_before_it_grows_large() {
    let (server, mut ann) = start();
    ann.ok("create table t (v text); insert into t values (repeat('x', 50000))");
    let rows = "returns setof text language plpgsql as $$begin loop return next repeat('x', 50000); end loop; end$$";
    ann.ok(&format!("create function rows_of() {rows}"));
    ann.ok(
        "create function noisy() returns void language plpgsql as $$begin raise notice '%', repeat('x', 50000); end$$",
    );
    ann.ok(
        "create function grow(t text) returns int language plpgsql as $$begin perform 1; return grow(t || 1); end$$",
    );
    let wide: Vec<String> = (0..200).map(|column| format!("repeat('x', 5000000 + {column})")).collect();
    let before = peak_memory(&server);
    for executor in ["auto", "short"] {
        ann.ok(&format!("set cairn.executor = {executor}"));
        for statement in [
            "select length(regexp_replace(repeat('x', 50000), 'x', repeat('y', 50000), 'g'))",
            "select length(replace(v, 'x', v)) from t",
            "update t set v = replace(v, 'x', v)",
            "create index on t (length(replace(v, 'x', v)))",
            "select format('%1000000000s', 'x')",
            "select string_to_array(repeat('x', 8000000), null)",
            "select count(*) from string_to_table(repeat('x', 8000000), null)",
            "select array_fill(v, array[50000]) from t",
            "select array_to_string(array_fill(1, array[50000]), v) from t",
            "select array_fill('x'::text, array[1000])::char(1000000)[]",
            "select repeat('x', 1000000 + i) from generate_series(1, 5000) i",
            &format!("select {}", wide.join(", ")),
            "do $$declare a int[] := '{1}'; begin loop a := a || a; end loop; end$$",
            "do $$declare a text := 'x'; begin loop a := a || a; end loop; end$$",
            "do $$declare a bytea := 'x'; begin loop a := a || a; end loop; end$$",
            "do $$declare a varbit := '1'; begin loop a := a || a; end loop; end$$",
            "do $$declare a bytea := 'x'; begin loop a := overlay(a placing a from 1 for 0); end loop; end$$",
            "do $$declare a path := '[(0,0),(1,1)]'; begin loop a := a + a; end loop; end$$",
            "do $$declare a text[] := '{}'; begin loop a := a || repeat('x', 50000); end loop; end$$",
            "do $$declare a text[]; begin loop begin a := a || repeat('x', 50000); exception when others then end; end loop; end$$",
            "do $$begin loop raise notice '%', repeat('x', 1000000); end loop; end$$",
            "select noisy() from generate_series(1, 100000)",
            "select count(*) from rows_of()",
            "select grow(repeat('x', 2000000))",
            "select polygon(100000000, circle '<(0,0),1>')",
            "select ('[' || repeat('1e100000,', 6000) || '0]')::jsonb",
            "select length(string_agg(repeat('x', 1000000), '')) from generate_series(1, 8000)",
            "select cardinality(array_agg(repeat('x', 1000000) order by i)) from generate_series(1, 8000) i",
            "do $$begin execute 'select 1 in (' || repeat('1,', 2000000) || '1)'; end$$",
        ] {
            assert_eq!(ann.err(statement), "53200", "{executor}: {statement}");
            let growth = peak_memory(&server) - before;
            assert!(growth < 256, "{growth} MiB after {executor}: {statement}");
            wait_for_release(&mut ann);
        }
    }
    // Memory that a loop frees again does not add up.
    ann.ok("do $$declare a text; begin for i in 1..50 loop a := repeat('x', 2000000) || i; end loop; end$$");
    wait_for_release(&mut ann);
}

#[test]
fn results_of_a_window_aggregate_are_charged() {
    let (server, mut ann) = start();
    let before = peak_memory(&server);
    let running = "select string_agg(repeat('x', 100), '') over (order by i) s from generate_series(1, 4000) i";
    for executor in ["short", "analytics"] {
        ann.ok(&format!("set cairn.executor = {executor}"));
        assert_eq!(ann.err(&format!("select max(length(s)) from ({running}) t")), "53200", "{executor}");
        assert!(peak_memory(&server) - before < 256, "{executor}");
    }
}

#[test]
fn notifications_and_settings_are_charged() {
    let (_server, mut ann) = start();
    let (notify, set) = ("pg_notify('c', i || repeat('x', 7000))", "set_config('a.b', repeat('x', 99000) || i, false)");
    for (call, count) in [(notify, 4000), (set, 300)] {
        assert_eq!(ann.err(&format!("select count({call}) from generate_series(1, {count}) i")), "53200", "{call}");
        let body = format!("for i in 1..{count} loop perform {call}; end loop");
        assert_eq!(ann.err(&format!("do $$begin {body}; end$$")), "53200", "{call}");
        wait_for_release(&mut ann);
        assert_eq!(ann.ok(&format!("select count({call}) from generate_series(1, 20) i")).value(), "20");
    }
}

#[test]
fn a_call_without_a_quota_fails_before_the_address_space_ends() {
    let (server, _) = start();
    let statement = "select length(regexp_replace(repeat('x', 50000), 'x', repeat('y', 50000), 'g'))";
    assert_eq!(server.connect().err(statement), "53200");
}

#[test]
fn long_calls_leave_the_core_and_stop_when_cancelled() {
    let (server, mut ann) = start();
    let mut admin = server.connect();
    admin.ok("create table log (id int)");
    ann.ok("create table words as select string_agg(left(md5(i::text), 6), ' ') as v from generate_series(1, 9000) i");
    for statement in [
        "select sum(word_similarity(v, v || i)) from words, generate_series(1, 100) i",
        "select repeat('a', 4000000) like '%' || repeat('a', 2000000) || 'b'",
        "update words set v = translate(repeat('a', 4000000), repeat('b', 1000000), '')",
        "select jsonb_path_exists('[1]', ('$' || repeat('[0,0]', 60) || '.a')::jsonpath)",
    ] {
        ann.ask(statement);
        let active = "select count(*) from pg_stat_activity where usename = 'ann' and state = 'active'";
        eventually(60, "the statement to start", || admin.ok(active).value() == "1");
        admin.ok("insert into log values (1)");
        admin.ok(&format!("select pg_cancel_backend({})", ann.key.0));
        assert_eq!(ann.outcome(), "57014", "{statement}");
        // The next run needs most of the quota.
        wait_for_release(&mut ann);
        ann.ok("set statement_timeout = 300");
        assert_eq!(ann.err(statement), "57014", "{statement}");
        ann.ok("reset statement_timeout");
        wait_for_workers(&server, statement);
    }
}

#[test]
fn webassembly_compiles_within_limits_and_runs_in_little_address_space() {
    let (server, mut ann) = start();
    let create = |rest: &str| {
        let export = "(func (export \"f\") (result i32) (drop (memory.grow (i32.const 200))) (memory.size))";
        format!("create function f() returns int language wasm as '(module (memory 1) {export} {rest})'")
    };
    let loops = |count: usize| format!("(func {})", "(loop)".repeat(count));
    assert_eq!(server.connect().err(&create(&loops(100_000))), "54000");
    ann.ok(&create(""));
    assert_eq!(ann.ok("select f()").value(), "201");
    ann.ok("drop function f");
    let mut admin = server.connect();
    admin.ok("set statement_timeout = 300");
    assert_eq!(admin.err(&create(&loops(1000).repeat(200))), "57014");
    wait_for_workers(&server, "a compilation");
}

#[test]
fn greek_verbs_have_stems() {
    let (_server, mut ann) = start();
    ann.ok("create table t (v text); insert into t values ('αντιθέτε'); create index on t using gin (to_tsvector('greek', v))");
    let found = ann
        .ok("select to_tsvector('greek', v) from t where to_tsvector('greek', v) @@ to_tsquery('greek', 'αντιθέτε')");
    assert_eq!(found.value(), "'αντιθετ':1");
}

#[test]
fn a_slow_trigger_does_not_delay_the_expiry_of_other_tables() {
    let (server, mut ann) = start();
    for (table, seconds) in [("slow", 3600), ("fast", 0)] {
        ann.ok(&format!(
            "create table {table} (id int primary key, ends timestamptz) with (expires = 'ends');
             create sequence {table}_deletions;
             create function {table}() returns trigger language plpgsql as
               $$begin perform nextval('public.{table}_deletions'); perform pg_sleep({seconds}); return old; end$$;
             create trigger deleting before delete on {table} for each row execute function {table}();
             insert into {table} values (1, now())"
        ));
        let (mut admin, deleted) = (server.connect(), format!("select is_called from {table}_deletions"));
        eventually(40, &format!("a deletion from {table}"), || admin.ok(&deleted).value() == "t");
    }
}

#[test]
fn nested_statements_share_the_timeout() {
    let (_server, mut ann) = start();
    ann.ok("create function descend(n int) returns int language plpgsql as
              $$begin perform pg_sleep(0.02); return descend(n + 1 / sign(200 - n)::int); end$$");
    ann.ok("set statement_timeout = 500");
    assert_eq!(ann.err("select descend(1)"), "57014");
}

#[test]
fn joins_copy_wide_rows_in_small_batches() {
    let (server, mut ann) = start();
    ann.ok("create table wide as select 1 as k, repeat('x', 500000)::bytea as b; set cairn.executor = analytics");
    let before = peak_memory(&server);
    for condition in ["true", "k = sign(i)::int", "k <= i"] {
        let query = format!("select sum(get_byte(b, i)) from wide join generate_series(1, 1000) i on {condition}");
        assert_eq!(ann.ok(&query).value(), "120000");
        assert!(peak_memory(&server) - before < 256, "{query}");
        wait_for_release(&mut ann);
    }
}

#[test]
fn filling_a_table_from_small_batches_times_out() {
    let (_server, mut ann) = start();
    ann.ok("set statement_timeout = 300");
    assert_eq!(ann.err("create table t as select v from repeat('x', 2500000) v, generate_series(1, 400)"), "57014");
}
